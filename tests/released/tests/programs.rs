//! Runs the programs of `docs/build-on-ordain.md` together. The custom consenter orders the channel that the others use.

#[path = "../programs/application.rs"]
mod application;
#[path = "../programs/arbitrator.rs"]
mod arbitrator;
#[path = "../programs/game.rs"]
#[allow(dead_code, reason = "the suite `agents` runs it")]
mod game;
#[path = "../programs/listener.rs"]
#[allow(dead_code, reason = "it runs as a program; the members here have its rules")]
mod listener;
#[path = "../programs/log.rs"]
mod log;
#[path = "../programs/multi_ledger.rs"]
#[allow(dead_code, reason = "the suite `agents` runs it")]
mod multi_ledger;
#[path = "../programs/relays.rs"]
mod relays;
#[path = "../programs/resolver.rs"]
mod resolver;
#[path = "../programs/watcher.rs"]
mod watcher;

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use client::ConnectionFile;
use client::crypto::{Manifest, OrgKind};
use client::msp_folder::signing_identity;
use devnet::members::{self, MemberFiles};
use devnet::{Log, Node, Process, network, ports};
use prost::Message as _;
use protos::ChannelId;
use relayer::channel::{Channel as _, MemberChannel};
use relayer::relay::{PayloadHash, RelayRequest};
use relayer::{RelayMiner, StartStop as _};
use services::account::Purpose;
use services::arbitrator::{CloseEvent, CloseKind};
use services::fold::beats;
use services::member::{Member, MemberSettings, MemberTls, Opening, Terms, WithoutGuard};
use services::modules::settlement::states::{CLOSE, LEDGER_STATE, OPEN, channel_id};
use services::modules::{asset, relay, settlement, setup};
use services::watch::{AdjudicatorEventKind, Ct, SignedState};
use services::wire::relay::relay_message::Kind as RelayKind;
use services::wire::relay::{Offer, OpenSession, RelayMessage, Request, SessionHeader, SetService, Stake};
use services::wire::settlement::settlement_message::Kind;
use services::wire::settlement::{
    Balances, Close, Closer, LedgerState, Open, Params, Part, Register, SettlementMessage, Signed,
};
use services::wire::setup::asset::Source;
use services::wire::setup::{Asset, Issuer, Setup, SignedSetup, Voter, Windows};
use services::{AccountKey, Code};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

const CHANNEL: &str = "demo";
/// The bank's and the shop's agents run in this process. The dock runs the `listener` binary.
const MEMBERS: [&str; 3] = ["bank", "shop", "dock"];
const EUR: &str = "eur";
const INTERVAL: Duration = Duration::from_millis(200);
/// How long members have to refute an old state.
const WINDOW: Duration = Duration::from_secs(5);
/// Timeout for every wait, long enough for a busy machine.
const TIME_MAX: Duration = Duration::from_secs(60);

async fn until(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let waiting = timeout(TIME_MAX, async {
        while !is_so().await {
            sleep(Duration::from_millis(20)).await;
        }
    });
    waiting.await.unwrap_or_else(|_| panic!("timed out: {what}"));
}

/// Replaces the genesis block of the network in `folder`.
fn make_genesis(folder: &Path) {
    let crypto = folder.join("crypto");
    let tree = Manifest::read(&crypto).unwrap();
    let orderers = tree
        .organisations
        .iter()
        .filter(|org| org.kind == OrgKind::Orderer);
    let connection = ConnectionFile::read(&network::connection_file(folder)).unwrap();
    let nodes = orderers.flat_map(|org| &org.nodes).zip(&connection.orderers);
    let made = Command::new(env!("CARGO_BIN_EXE_genesis"))
        .arg(&crypto)
        .arg(CHANNEL)
        .arg(network::genesis_file(folder))
        .args(nodes.map(|(name, node)| format!("{name}={}", node.address)))
        .status();
    assert!(made.unwrap().success());
}

async fn start(folder: &Path, node: &str) -> Node {
    let program = Path::new(env!("CARGO_BIN_EXE_consenter"));
    Node::start(program, node, &folder.join(node)).await.unwrap()
}

/// The first node orders blocks before and after a restart. The second node replicates and verifies them.
async fn order(folder: &Path) -> [Node; 2] {
    make_genesis(folder);
    let [first, second] = [start(folder, "orderer1").await, start(folder, "orderer2").await];
    let file = network::connection_file(folder);
    let admins = ConnectionFile::read(&file).unwrap().admins().unwrap();
    let genesis = Bytes::from(fs::read(network::genesis_file(folder)).unwrap());
    for (admin, relation) in admins.iter().zip(["consenter", "follower"]) {
        let joined = admin.join(genesis.clone()).await.unwrap();
        assert_eq!(joined.consensus_relation.as_str(), relation);
    }
    let before = application::run(&file).await.unwrap();
    first.stop().await.unwrap();
    let first = start(folder, "orderer1").await;
    let after = application::run(&file).await.unwrap();
    assert_eq!((before.block, after.block), (1, 2));
    let channel = ChannelId::parse(CHANNEL).unwrap();
    until("the second node has all blocks", async || {
        admins[1].info(&channel).await.unwrap().height == 3
    })
    .await;
    [first, second]
}

fn settings(files: &MemberFiles, partners: &[MemberFiles]) -> MemberSettings {
    let [certificate, key] = files.tls.clone();
    let address = |other: &MemberFiles| (other.name.clone(), other.listen.to_string());
    MemberSettings {
        connection: files.connection.clone(),
        folder: files.folder.join("agent"),
        key: AccountKey::generate(),
        listen: Some(files.listen),
        tls: Some(MemberTls {
            certificate,
            key,
            ca: files.ca.clone(),
        }),
        partners: partners.iter().map(address).collect(),
        guards: Vec::new(),
        guard_for: Vec::new(),
        without_guard: WithoutGuard::GoOn,
        terms: Terms {
            shortest_window: Duration::ZERO,
            ..Terms::default()
        },
    }
}

/// The bank issues euros, and the dock is the only voter on arrivals.
fn setup_of(member: &Member, files: &[MemberFiles]) -> SignedSetup {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap();
    let issuer = Issuer {
        organisation: "bank".to_owned(),
        limit: 1_000_000,
    };
    let mut setup = Setup {
        interval_ms: millis(INTERVAL),
        tickers: vec!["bank".to_owned()],
        voters: vec![Voter {
            organisation: "dock".to_owned(),
            power: 1,
            ..Voter::default()
        }],
        windows: Some(Windows {
            payment_min_ms: millis(INTERVAL),
            payment_max_ms: millis(TIME_MAX),
            relay_session_ms: 8000,
            relay_grace_ms: 1000,
            relay_claim_ms: 4000,
            relay_challenge_ms: 1000,
            relay_proof_ms: 1000,
            ..Windows::default()
        }),
        assets: vec![Asset {
            name: EUR.to_owned(),
            unit: "EUR 0.01".to_owned(),
            source: Some(Source::Issuer(issuer)),
        }],
        ..setup::defaults()
    };
    setup.modules.push(services::wire::setup::Module {
        name: "parcels".to_owned(),
        version: 1,
    });
    let body = Bytes::from(setup.encode_to_vec());
    let sign = |files: &MemberFiles| {
        let administrator = signing_identity(&files.admin_msp, &files.name).unwrap();
        setup::sign(&administrator, member.replica().channel(), &body)
    };
    SignedSetup {
        signatures: files.iter().map(sign).collect(),
        body,
    }
}

/// Starts the dock's agent, which reports a parcel, and waits until the other members see it. Then collects the parcel
/// through its API.
async fn hear_of_a_parcel(dock: &MemberFiles, other: &Member) {
    let text = format!(
        "\
API: {{ListenAddress: '127.0.0.1:{}'}}
Operations: {{ListenAddress: '127.0.0.1:{}'}}
Channel: {{Connection: {}, Listeners: {{parcels: {{}}}}}}
",
        ports::free().unwrap(),
        ports::free().unwrap(),
        dock.connection.display()
    );
    let file = dock.folder.join("agent.yaml");
    fs::write(&file, text).unwrap();
    let command = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_listener"));
        command.arg("--config").arg(&file).stdin(Stdio::null());
        command
    };
    assert!(command().arg("account").status().unwrap().success());
    let log = Log::append(&dock.folder.join("agent.log")).unwrap();
    let agent = Process::start(command(), log).unwrap();
    until("the parcel arrives", async || {
        assert_eq!(agent.ended().unwrap(), None, "{}", agent.log().text());
        let arrived = other
            .replica()
            .read(|state| state.read_of::<u64>("parcels", b"arrived/parcel 17"));
        arrived.unwrap().is_some()
    })
    .await;
    let module = |arguments: &[&str]| {
        let output = command().arg("module").args(arguments).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let message = dock.folder.join("message");
    for (parcel, code) in [
        ("parcel 17", "OK"),
        ("parcel 17", "SAME"),
        ("parcel 18", "UNKNOWN"),
    ] {
        fs::write(&message, parcel).unwrap();
        let printed = module(&["send", "parcels", message.to_str().unwrap()]);
        assert!(printed.contains(code), "{printed}");
    }
    let collected = module(&["get", "parcels", "collected/parcel 17"]);
    assert_eq!(String::decode(collected.as_bytes()).unwrap(), "dock");
}

/// Closes a payment channel between the two members. The bank's resolver and logs have their files in `folder`.
async fn close_alone(bank: &Member, folder: &Path) {
    until("the agents meet", async || {
        bank.payments().account_of("shop").is_some()
    })
    .await;
    let opening = Opening {
        partner: "shop".to_owned(),
        asset: EUR.to_owned(),
        own: 100,
        theirs: 0,
        window: WINDOW,
    };
    let events = timeout(TIME_MAX, arbitrator::run(bank, opening)).await;
    let events = events.unwrap().unwrap();
    assert!(
        matches!(events[..], [CloseEvent::Local { .. }, .., CloseEvent::Resolved]),
        "{events:?}"
    );
    let closed = bank.arbitrator().history().list(0, 1).unwrap().remove(0);
    assert_eq!(
        (closed.kind(), closed.contracts[0].amount),
        (CloseKind::Local, 100)
    );
    for end in ["receipt", "closed"] {
        assert!(folder.join(format!("{:x}.{end}", closed.id)).exists(), "{end}");
    }
}

async fn stake(member: &Member) {
    let stake = |number| Stake {
        number,
        asset: EUR.to_owned(),
        amount: 10,
    };
    let message = |order| RelayMessage {
        kind: Some(RelayKind::Stake(order)),
    };
    let staked = member.order(relay::STAKE, stake, message).await;
    assert_eq!(staked.unwrap(), Code::Ok);
}

/// The shop offers its service, and the bank opens a session with it.
async fn open_session(bank: &Member, shop: &Member) -> SessionHeader {
    assert_eq!(bank.issue(EUR, shop.account(), 10).await.unwrap(), Code::Ok);
    let service = "capitals".to_owned();
    let set = |number| SetService {
        number,
        service: service.clone(),
        asset: EUR.to_owned(),
        price: 1,
        bond: 1,
    };
    let message = |order| RelayMessage {
        kind: Some(RelayKind::SetService(order)),
    };
    let set = shop.order(relay::SET_SERVICE, set, message).await;
    assert_eq!(set.unwrap(), Code::Ok);
    stake(shop).await;
    stake(bank).await;
    let offer = |number| Offer {
        number,
        service: service.clone(),
        address: "queue".to_owned(),
    };
    let message = |order| RelayMessage {
        kind: Some(RelayKind::Offer(order)),
    };
    let offered = shop.order(relay::OFFER, offer, message).await;
    assert_eq!(offered.unwrap(), Code::Ok);
    let (buyer, seller) = (MemberChannel::new(bank), MemberChannel::new(shop));
    let opening = OpenSession {
        suppliers: vec![shop.account().to_bytes()],
        service,
        ..OpenSession::default()
    };
    assert_eq!(buyer.open_session(opening).await.unwrap(), Code::Ok);
    let session = buyer.sessions_of(bank.account()).unwrap().remove(0);
    until("the shop knows the session", async || {
        seller.session(&session.id).unwrap().is_some()
    })
    .await;
    session
}

/// The shop serves a request of the bank, for which it is paid when the session is over.
async fn sell(bank: &Member, shop: &Member, folder: &Path) -> (SessionHeader, RelayMiner) {
    let (miner, admission) = relays::start(shop, &folder.join("relays")).await.unwrap();
    let session = open_session(bank, shop).await;
    let request = Request {
        session: session.id.clone(),
        supplier: shop.account().to_bytes(),
        number: 0,
        payload_hash: Bytes::copy_from_slice(&PayloadHash::of(b"hello")),
    };
    let tag = bank.replica().channel();
    let request = RelayRequest::sign(bank.key(), tag, request);
    let (reply, answer) = oneshot::channel();
    relays::serve(&admission, request.signed.clone(), "hello", reply).unwrap();
    let (text, response) = answer.await.unwrap();
    assert_eq!(text, "HELLO");
    let payload_hash = PayloadHash::of(text.as_bytes());
    assert!(response.answers(&request.hash(), &payload_hash, shop.account(), tag));
    let (reply, _) = oneshot::channel();
    let again = relays::serve(&admission, request.signed, "hello", reply);
    assert!(again.unwrap_err().to_string().contains("served already"));
    (session, miner)
}

/// A payment channel between two accounts that belong to no agent.
struct Pair {
    leader: AccountKey,
    follower: AccountKey,
    params: Params,
}

impl Pair {
    async fn open(bank: &Member) -> Self {
        let [leader, follower] = [(); 2].map(|()| AccountKey::generate());
        let issued = bank.issue(EUR, leader.account(), 100).await.unwrap();
        assert_eq!(issued, Code::Ok);
        let setup = bank.replica().read(setup::current).unwrap();
        let params = Params {
            channel: Bytes::copy_from_slice(&bank.replica().channel().0),
            leader: leader.account().to_bytes(),
            follower: follower.account().to_bytes(),
            assets: vec![EUR.to_owned()],
            first: Some(balances(0)),
            window: beats(&setup, WINDOW),
            open_until: bank.replica().position().borrow().beat + beats(&setup, TIME_MAX),
            ..Params::default()
        };
        let pair = Self {
            leader,
            follower,
            params,
        };
        let signed = pair.sign(bank, OPEN, &pair.params);
        let open = Kind::Open(Open { params: Some(signed) });
        assert_eq!(submit(bank, open).await, Code::Ok);
        pair
    }

    fn sign(&self, member: &Member, purpose: Purpose, body: &impl prost::Message) -> Signed {
        let (tag, body) = (member.replica().channel(), Bytes::from(body.encode_to_vec()));
        Signed {
            leader: self.leader.sign(purpose, tag, &body),
            follower: self.follower.sign(purpose, tag, &body),
            body,
        }
    }

    /// The state in which the follower has `paid`. Its version is the same number.
    fn state(&self, member: &Member, paid: u64) -> Signed {
        let state = LedgerState {
            version: paid,
            balances: Some(balances(paid)),
            ..self.params.first_state()
        };
        self.sign(member, LEDGER_STATE, &state)
    }
}

fn balances(paid: u64) -> Balances {
    Balances {
        leader: vec![100 - paid],
        follower: vec![paid],
    }
}

async fn submit(member: &Member, kind: Kind) -> Code {
    let message = SettlementMessage { kind: Some(kind) };
    let key = message.encode_to_vec();
    let submitted = member.submitter().submit(&key, settlement::NAME, &message);
    submitted.await.unwrap()
}

/// The leader closes with state 1, which favours it, although state 40 exists.
async fn answer_an_old_state(bank: &Member, shop: &Member) {
    let pair = Pair::open(bank).await;
    let id = channel_id(&pair.params);
    let close = Close { id: id.clone() }.encode_to_vec();
    let register = Kind::Register(Register {
        closer: Some(Closer {
            part: Part::Leader.into(),
            signature: pair.leader.sign(CLOSE, bank.replica().channel(), &close),
        }),
        ledger: Some(pair.state(bank, 1)),
        id,
        ..Register::default()
    });
    let first = SignedState {
        params: pair.params.clone(),
        sub: None,
        state: Some(pair.state(bank, 1)),
    };
    let watching = timeout(TIME_MAX, watcher::run(bank, first, pair.state(bank, 40)));
    let (seen, cheated) = tokio::join!(watching, submit(shop, register));
    assert_eq!(cheated, Code::Ok);
    let seen = seen.unwrap().unwrap();
    let answer = seen.iter().find(|event| event.version == 40);
    assert!(matches!(
        answer.unwrap().kind,
        AdjudicatorEventKind::Registered { .. }
    ));
    let follower = pair.follower.account();
    let has = bank.replica().read(|state| asset::balance(state, follower, EUR));
    assert_eq!(has.unwrap(), 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn example_programs_work_as_documented() {
    let folder = tempfile::tempdir().unwrap();
    let channel = ChannelId::parse(CHANNEL).unwrap();
    let files = members::make_with_nodes(folder.path(), &channel, &MEMBERS, 2).unwrap();
    let nodes = order(folder.path()).await;

    let rules = || listener::rules().unwrap();
    let shop = Member::start(settings(&files[1], &[]), rules()).await.unwrap();
    let bank = arbitrator::start(settings(&files[0], &files[1..2]), rules(), folder.path())
        .await
        .unwrap();
    assert_eq!(bank.setup(setup_of(&bank, &files)).await.unwrap(), Code::Ok);
    assert_eq!(bank.issue(EUR, bank.account(), 1000).await.unwrap(), Code::Ok);
    let (session, miner) = sell(&bank, &shop, folder.path()).await;
    close_alone(&bank, folder.path()).await;
    answer_an_old_state(&bank, &shop).await;
    hear_of_a_parcel(&files[2], &bank).await;

    let channel = MemberChannel::new(&bank);
    until("the shop is paid for its request", async || {
        let settled = channel.outcome(&session.id, shop.account()).unwrap();
        settled.is_some_and(|settled| settled.paid == 1)
    })
    .await;
    miner.stop(Ct::new()).await.unwrap();

    bank.stop().await;
    shop.stop().await;
    for node in nodes {
        node.stop().await.unwrap();
    }
}
