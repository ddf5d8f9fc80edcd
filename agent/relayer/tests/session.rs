//! Tests a full session under the real channel rules. The session is opened by a gateway, then served, claimed,
//! challenged, proven and paid.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use client::crypto::{KeyType, ManifestOrg, OrgKind, OrgSpec};
use client::genesis::BatchSpec;
use client::genesis::ConsensusKind;
use devnet::network::{self, ChannelCapability, NetworkSpec, NodeSpec, Organisation};
use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use prost::Message;
use protos::{ChannelId, SealedBlock};
use relayer::asset::Amount;
use relayer::channel::{Channel as _, ChannelError, MemberChannel, Open};
use relayer::gateway::{GatewayParts, GatewaySettings};
use relayer::mining::EveryRelay;
use relayer::proxy::{BackEndSettings, HttpProxy, RelayerProxySettings};
use relayer::sessions::{LoggedSessions, RelayerSessionsManagerSettings, SessionsParts};
use relayer::{ListenerSettings, RelayMeter, RelayMiner, Relays, StartStop as _};
use sdk::connection_file::OrdererAddresses;
use sdk::{Client, ConnectionFile, Options};
use services::account::Purpose;
use services::modules::{Rules, asset, relay, setup};
use services::replica::Replica;
use services::store::Store;
use services::submit::Submitter;
use services::tasks::TaskGroup;
use services::wire::asset::{AssetMessage, Issue, Order, asset_message};
use services::wire::relay::relay_message::Kind;
use services::wire::relay::{Offer, OpenSession, Outcome, RelayMessage, SetService, Stake};
use services::wire::setup::{Asset, Issuer, Setup, SetupMessage, SignedSetup, Windows, setup_message};
use services::{AccountKey, Code, ticker};
use settings::Listen;
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

const ORGANISATION: &str = "bank";
const EURO: &str = "eur";
const SERVICE: &str = "weather";
const PRICE: u64 = 3;
const REQUESTS: u64 = 20;
const TIMEOUT: Duration = Duration::from_mins(1);

/// An agent that holds both the application's and the supplier's keys.
#[derive(Clone)]
struct Agent {
    replica: Replica,
    submitter: Submitter,
}

impl Agent {
    async fn start(folder: &TempDir, task_group: &TaskGroup) -> Self {
        let organisation = |name: &str, kind| Organisation {
            msp_id: name.to_owned(),
            identities: OrgSpec::new(kind, &format!("{name}.example"), KeyType::Ed25519).with_users(1),
        };
        let spec = NetworkSpec {
            channel: ChannelId::parse(CHANNEL).unwrap(),
            orderers: organisation("orderers", OrgKind::Orderer),
            clients: vec![organisation(ORGANISATION, OrgKind::Peer)],
            nodes: vec![NodeSpec {
                name: "o1".to_owned(),
                folder: PathBuf::from("o1"),
                address: "localhost:7050".parse().unwrap(),
                admin_port: 7051,
                operations_port: 7052,
            }],
            consensus: ConsensusKind::Solo,
            capability: ChannelCapability::default(),
            batch: BatchSpec::default(),
            head: "",
        };
        network::make(folder.path(), &spec, SystemTime::now()).unwrap();
        let genesis = std::fs::read(network::genesis_file(folder.path())).unwrap();
        let genesis = SealedBlock::from_bytes(genesis.into()).unwrap();
        let blocks = vec![genesis.clone()];
        let (_orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
        let client = client(folder, address);
        let store = |name: &str| Store::open(&folder.path().join(name)).unwrap();
        let replica = Replica::start(
            None,
            client.clone(),
            &genesis,
            Rules::default(),
            store("state.redb"),
            task_group,
        );
        let replica = replica.unwrap();
        let own = store("messages.redb");
        let submitter = Submitter::start(client.clone(), replica.clone(), own, task_group.clone()).unwrap();
        let ticking = replica.clone();
        task_group.spawn(async move { ticker::run(client, ticking, ORGANISATION).await });
        Self { replica, submitter }
    }

    /// Sets up 50 ms beats and windows of a few beats.
    async fn set_up(&self, folder: &TempDir) {
        let windows = Windows {
            relay_session_ms: 1500,
            relay_grace_ms: 200,
            relay_claim_ms: 1000,
            relay_challenge_ms: 1000,
            relay_proof_ms: 1000,
            ..setup::defaults().windows.unwrap()
        };
        let issuer = Issuer {
            organisation: ORGANISATION.to_owned(),
            limit: 1_000_000,
        };
        let setup = Setup {
            interval_ms: 50,
            tickers: vec![ORGANISATION.to_owned()],
            windows: Some(windows),
            assets: vec![Asset {
                name: EURO.to_owned(),
                unit: "EUR 0.01".to_owned(),
                source: Some(services::wire::setup::asset::Source::Issuer(issuer)),
            }],
            ..setup::defaults()
        };
        let listed = ManifestOrg {
            kind: OrgKind::Peer,
            msp_id: ORGANISATION.to_owned(),
            domain: format!("{ORGANISATION}.example"),
            nodes: Vec::new(),
        };
        let paths = listed.paths(&folder.path().join("crypto"));
        let msp = paths.user_msp(&paths.admin_name());
        let administrator = sdk::msp_folder::signing_identity(&msp, ORGANISATION).unwrap();
        let body = Bytes::from(setup.encode_to_vec());
        let signed = SignedSetup {
            signatures: vec![setup::sign(&administrator, self.replica.channel(), &body)],
            body,
        };
        let message = SetupMessage {
            kind: Some(setup_message::Kind::Setup(signed)),
        };
        self.submit(b"setup", setup::NAME, &message).await;
    }

    async fn submit(&self, key: &[u8], module: &str, message: &impl Message) {
        let code = self.submitter.submit(key, module, message).await.unwrap();
        assert_eq!(code, Code::Ok, "{}", key.escape_ascii());
    }

    async fn issue(&self, number: u64, key: &AccountKey, amount: u64) {
        let issue = Issue {
            asset: EURO.to_owned(),
            number,
            account: key.account().to_bytes(),
            amount,
        };
        let message = AssetMessage {
            kind: Some(asset_message::Kind::Issue(issue)),
        };
        self.submit(format!("issue/{number}").as_bytes(), asset::NAME, &message)
            .await;
    }

    async fn order<B: Message>(
        &self,
        key: &AccountKey,
        purpose: Purpose,
        body: impl FnOnce(u64) -> B,
        kind: impl FnOnce(Order) -> Kind,
    ) {
        let account = key.account();
        let number = self.replica.read(|state| asset::next_order(state, account));
        let number = number.unwrap();
        let body = Bytes::from(body(number).encode_to_vec());
        let order = Order {
            account: account.to_bytes(),
            signature: key.sign(purpose, self.replica.channel(), &body),
            body,
        };
        let message = RelayMessage {
            kind: Some(kind(order)),
        };
        self.submit(format!("{account}/{number}").as_bytes(), relay::NAME, &message)
            .await;
    }

    async fn stake(&self, key: &AccountKey, amount: u64) {
        let stake = |number| Stake {
            number,
            asset: EURO.to_owned(),
            amount,
        };
        self.order(key, relay::STAKE, stake, Kind::Stake).await;
    }

    /// Returns an application's channel.
    fn channel(&self, key: &AccountKey) -> MemberChannel {
        let (agent, key) = (self.clone(), key.clone());
        let open: Open = Arc::new(move |opening| {
            let (agent, key) = (agent.clone(), key.clone());
            Box::pin(async move {
                let body = |number| OpenSession { number, ..opening };
                agent
                    .order(&key, relay::OPEN_SESSION, body, Kind::OpenSession)
                    .await;
                Ok::<_, ChannelError>(Code::Ok)
            })
        });
        MemberChannel::of_parts(self.replica.clone(), self.submitter.clone(), open)
    }
}

/// Creates a client that acts as a user of the bank and accepts unsigned blocks.
fn client(folder: &TempDir, orderer: SocketAddr) -> Client {
    let file = ConnectionFile::read(&network::connection_file(folder.path())).unwrap();
    let orderer = OrdererAddresses {
        address: orderer.to_string(),
        ..OrdererAddresses::default()
    };
    let file = ConnectionFile {
        genesis: None,
        tls: None,
        orderers: vec![orderer],
        ..file
    };
    Client::new(&file, Options::default()).unwrap()
}

/// Starts a server that responds to every request with `sun`.
async fn back_end() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let service = service_fn(|_: Request<hyper::body::Incoming>| async {
                Ok::<_, Infallible>(Response::new(Full::new(Bytes::from_static(b"sun"))))
            });
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
    format!("http://{address}")
}

#[tokio::test(flavor = "multi_thread")]
async fn session_is_served_claimed_challenged_proven_and_paid() {
    let played = timeout(TIMEOUT, play()).await;
    assert!(played.is_ok(), "it does not come to an end within {TIMEOUT:?}");
}

async fn play() {
    let (folder, task_group) = (tempfile::tempdir().unwrap(), TaskGroup::default());
    let agent = Agent::start(&folder, &task_group).await;
    agent.set_up(&folder).await;
    let [application, supplier] = [1, 2].map(|number| AccountKey::from_seed([number; 32]));
    for (number, key) in (0..).zip([&application, &supplier]) {
        agent.issue(number, key, 1000).await;
        agent.stake(key, 1000).await;
    }
    let channel = Arc::new(agent.channel(&application));
    let records = Store::open(&folder.path().join("relays.redb")).unwrap();
    let miner = supply(&agent, &channel, &supplier, (&folder, &records)).await;

    let parts = GatewayParts {
        channel: Arc::clone(&channel) as _,
        key: application.clone(),
        records,
    };
    let settings = GatewaySettings {
        price_max: Ok(Amount::new(EURO, PRICE)),
        challenge_above: Some(Amount::new(EURO, 0)), // challenge every claim
        calls_loopback: true,
        ..GatewaySettings::new(SERVICE)
    };
    let relays = Relays::start(parts, settings).unwrap();
    for _ in 0..REQUESTS {
        let request = Request::get("/today").body(Bytes::new()).unwrap();
        let response = relays.send(request).await.unwrap();
        assert_eq!(response.into_body().collect().await.unwrap().to_bytes(), "sun");
    }
    let session = channel.sessions_of(application.account()).unwrap().remove(0);
    let settled = loop {
        if let Some(settled) = channel.outcome(&session.id, supplier.account()).unwrap() {
            break settled;
        }
        sleep(Duration::from_millis(10)).await;
    };
    assert_eq!(
        (settled.outcome(), settled.paid),
        (Outcome::Paid, REQUESTS * PRICE)
    );
    let account = supplier.account();
    let balance = agent.replica.read(|state| asset::balance(state, account, EURO));
    assert_eq!(balance.unwrap(), REQUESTS * PRICE);
    relays.stop().await.unwrap();
    miner.stop(CancellationToken::new()).await.unwrap();
    task_group.end().await;
}

/// Sets the service's price and starts serving it.
async fn supply(
    agent: &Agent,
    channel: &Arc<MemberChannel>,
    key: &AccountKey,
    (folder, records): (&TempDir, &Store),
) -> RelayMiner {
    let set = |number| SetService {
        number,
        service: SERVICE.to_owned(),
        asset: EURO.to_owned(),
        price: PRICE,
        bond: 100,
    };
    agent.order(key, relay::SET_SERVICE, set, Kind::SetService).await;
    let meter = RelayMeter::new(Arc::clone(channel) as _, key.account());
    let url = back_end().await;
    let listen = Listen::parse("127.0.0.1:0").unwrap();
    let service = BackEndSettings {
        price_min: Ok(Amount::new(EURO, PRICE)),
        ..BackEndSettings::new(&url)
    };
    let settings = RelayerProxySettings {
        listeners: vec![ListenerSettings::new(listen)],
        services: BTreeMap::from([(SERVICE.to_owned(), service)]),
        ..RelayerProxySettings::default()
    };
    let proxy = HttpProxy::new(Arc::clone(channel) as _, key.clone(), meter.clone(), settings);
    let proxy = Arc::new(proxy.unwrap());
    let parts = SessionsParts {
        channel: Arc::clone(channel) as _,
        key: key.clone(),
        records: records.clone(),
        folder: folder.path().join("relays"),
        meter,
    };
    let sessions = LoggedSessions::new(parts, RelayerSessionsManagerSettings::default());
    let miner = RelayMiner::new(Arc::clone(&proxy) as _, Arc::new(EveryRelay), Arc::new(sessions));
    miner.start(CancellationToken::new()).await.unwrap();
    let offer = |number| Offer {
        number,
        service: SERVICE.to_owned(),
        address: format!("http://{}", proxy.addresses()[0]),
    };
    agent.order(key, relay::OFFER, offer, Kind::Offer).await;
    miner
}
