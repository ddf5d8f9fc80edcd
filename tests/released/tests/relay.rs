//! The relay server and the session tree of `docs/services/extensions.md`.

#[path = "../programs/session_tree.rs"]
mod session_tree;

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use client::ConnectionFile;
use client::msp_folder::signing_identity;
use devnet::members::{self, MemberFiles};
use devnet::{Log, Node, Process, network, ports};
use prost::Message as _;
use protos::ChannelId;
use relayer::channel::{Channel as _, MemberChannel};
use relayer::relay::{PayloadHash, RelayRequest, RelayResponse, hash_before_more};
use relayer::sessions::{LoggedTrees, TreeError};
use relayer::{MinedRelay, SessionTrees as _};
use services::member::{Member, MemberSettings, Terms, WithoutGuard};
use services::modules::{Rules, relay, setup};
use services::wire::relay::relay_message::Kind;
use services::wire::relay::{OpenSession, RelayMessage, Request, Response, SessionHeader, Signed, Stake};
use services::wire::setup::asset::Source;
use services::wire::setup::{Asset, Issuer, Setup, SignedSetup, Windows};
use services::{Account, AccountKey, Code};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const EUR: &str = "eur";
const PRICE: u64 = 2;

#[test]
fn claimed_tree_proves_its_closest_leaf_after_reopening() {
    let (folder, supplier, header) = (
        tempfile::tempdir().unwrap(),
        Account([1; 32]),
        SessionHeader::default(),
    );
    let relay = |number| MinedRelay {
        relay: Default::default(),
        bytes: vec![number].into(),
        hash: [number; 32],
    };
    let mut tree = LoggedTrees::new(folder.path(), supplier).create(&header).unwrap();
    let root = session_tree::claim(&mut *tree, &[1, 2, 3].map(relay), 10).unwrap();
    assert_eq!((root.count(), root.sum()), (3, 30));
    assert!(matches!(tree.start_claiming(), Err(TreeError::AlreadyClaiming)));
    let path = PayloadHash::of(&[2; 32]);
    let proof = session_tree::prove(folder.path(), (&header, supplier), root, &path).unwrap();
    assert_eq!(proof.value, [2]);
}

async fn until<T>(what: &str, mut found: impl AsyncFnMut() -> Option<T>) -> T {
    let waiting = timeout(Duration::from_secs(60), async {
        loop {
            if let Some(found) = found().await {
                return found;
            }
            sleep(Duration::from_millis(20)).await;
        }
    });
    waiting.await.unwrap_or_else(|_| panic!("timed out: {what}"))
}

async fn start_node(folder: &Path) -> Node {
    let node = Node::start(Path::new(env!("CARGO_BIN_EXE_consenter")), "node", folder)
        .await
        .unwrap();
    let genesis = Bytes::from(fs::read(network::genesis_file(folder)).unwrap());
    let admins = ConnectionFile::read(&network::connection_file(folder))
        .unwrap()
        .admins();
    admins.unwrap()[0].join(genesis).await.unwrap();
    node
}

/// The buyer, which also ticks and issues money.
async fn start_bank(files: &[MemberFiles]) -> Member {
    let settings = MemberSettings {
        connection: files[0].connection.clone(),
        folder: files[0].folder.join("agent"),
        key: AccountKey::generate(),
        listen: None,
        tls: None,
        partners: Default::default(),
        guards: Vec::new(),
        guard_for: Vec::new(),
        without_guard: WithoutGuard::GoOn,
        terms: Terms::default(),
    };
    let bank = Member::start(settings, Rules::default()).await.unwrap();
    let issuer = Issuer {
        organisation: "bank".to_owned(),
        limit: 1000,
    };
    let setup = Setup {
        interval_ms: 200,
        tickers: vec!["bank".to_owned()],
        windows: Some(Windows {
            payment_min_ms: 200,
            payment_max_ms: 60_000,
            relay_session_ms: 8000,
            relay_grace_ms: 1000,
            relay_claim_ms: 4000,
            relay_challenge_ms: 200,
            relay_proof_ms: 200,
            ..Windows::default()
        }),
        assets: vec![Asset {
            name: EUR.to_owned(),
            unit: "EUR 0.01".to_owned(),
            source: Some(Source::Issuer(issuer)),
        }],
        ..setup::defaults()
    };
    let body = Bytes::from(setup.encode_to_vec());
    let sign = |files: &MemberFiles| {
        let administrator = signing_identity(&files.admin_msp, &files.name).unwrap();
        setup::sign(&administrator, bank.replica().channel(), &body)
    };
    let signatures = files.iter().map(sign).collect();
    assert_eq!(
        bank.setup(SignedSetup { body, signatures }).await.unwrap(),
        Code::Ok
    );
    bank
}

/// Starts the program, which offers its service at `address`. Returns it with its account.
async fn start_shop(files: &MemberFiles, bank: &Member, address: &str) -> (Process, Account) {
    let file = files.folder.join("agent.yaml");
    let text = format!(
        "\
API: {{ListenAddress: '127.0.0.1:{}'}}
Operations: {{ListenAddress: '127.0.0.1:{}'}}
Channel: {{Connection: {}}}
Relay: {{Services: ['numbers=custom:counter:{address}'], LowestPrices: ['numbers=eur={PRICE}']}}
",
        ports::free().unwrap(),
        ports::free().unwrap(),
        files.connection.display()
    );
    fs::write(&file, text).unwrap();
    let command = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_relay_server"));
        command
            .arg("--config")
            .arg(&file)
            .args(line.split_whitespace())
            .stdin(Stdio::null());
        command
    };
    let account = String::from_utf8(command("account").output().unwrap().stdout).unwrap();
    let account: Account = account.trim().parse().unwrap();
    assert_eq!(bank.issue(EUR, account, 100).await.unwrap(), Code::Ok);
    let shop = Process::start(command(""), Log::append(&files.folder.join("agent.log")).unwrap()).unwrap();
    for line in [
        format!("relay service set numbers eur --price {PRICE} --bond 10"),
        "relay stake eur 100 --key stake".to_owned(),
        format!("relay offer numbers tcp://{address} --piece 16KB"),
    ] {
        until(&line, async || {
            assert_eq!(shop.ended().unwrap(), None, "{}", shop.log().text());
            command(&line).status().unwrap().success().then_some(())
        })
        .await;
    }
    (shop, account)
}

async fn open_session(bank: &Member, shop: Account) -> SessionHeader {
    assert_eq!(bank.issue(EUR, bank.account(), 100).await.unwrap(), Code::Ok);
    let stake = |number| Stake {
        number,
        asset: EUR.to_owned(),
        amount: 100,
    };
    let message = |order| RelayMessage {
        kind: Some(Kind::Stake(order)),
    };
    assert_eq!(bank.order(relay::STAKE, stake, message).await.unwrap(), Code::Ok);
    let opening = OpenSession {
        service: "numbers".to_owned(),
        suppliers: vec![shop.to_bytes()],
        ..OpenSession::default()
    };
    let channel = MemberChannel::new(bank);
    assert_eq!(channel.open_session(opening).await.unwrap(), Code::Ok);
    channel.sessions_of(bank.account()).unwrap().remove(0)
}

/// Buys one piece and verifies its signature. Returns its data, and whether more follows. None if the request is refused.
async fn buy(address: &str, bank: &Member, request: Request, payload: &str) -> Option<(Vec<u8>, bool)> {
    let (tag, shop) = (
        bank.replica().channel(),
        Account::from_bytes(&request.supplier).unwrap(),
    );
    let request = RelayRequest::sign(bank.key(), tag, request);
    let mut socket = TcpStream::connect(address).await.unwrap();
    for frame in [&request.signed.encode_to_vec()[..], payload.as_bytes()] {
        socket.write_u32(frame.len().try_into().unwrap()).await.unwrap();
        socket.write_all(frame).await.unwrap();
    }
    let mut data = Vec::new();
    let (kind, end) = loop {
        let mut frame = vec![0; socket.read_u32().await.unwrap() as usize];
        socket.read_exact(&mut frame).await.unwrap();
        match frame.remove(0) {
            b'D' => data.extend(frame),
            b'X' => return None,
            kind => break (kind, frame),
        }
    };
    let signed = Signed::decode(&end[..]).unwrap();
    let response = RelayResponse {
        response: Response::decode(signed.body.clone()).unwrap(),
        signed,
    };
    let (hash, has_more) = (PayloadHash::of(&[b"200\n", &data[..]].concat()), kind == b'M');
    let hash = if has_more { hash_before_more(&hash) } else { hash };
    assert!(response.answers(&request.hash(), &hash, shop, tag));
    Some((data, has_more))
}

#[tokio::test(flavor = "multi_thread")]
async fn custom_server_in_the_agent_is_paid_for_each_piece() {
    let folder = tempfile::tempdir().unwrap();
    let files = members::make(
        folder.path(),
        &ChannelId::parse("demo").unwrap(),
        &["bank", "shop"],
    )
    .unwrap();
    let node = start_node(folder.path()).await;
    let bank = start_bank(&files).await;
    let address = format!("127.0.0.1:{}", ports::free().unwrap());
    let (_shop, account) = start_shop(&files[1], &bank, &address).await;
    let session = open_session(&bank, account).await;

    let mut answer = Vec::new();
    for (number, payload) in (0..).zip(["8000", "next 0\n", "next 1\n"]) {
        let request = Request {
            session: session.id.clone(),
            supplier: account.to_bytes(),
            number,
            payload_hash: Bytes::copy_from_slice(&PayloadHash::of(payload.as_bytes())),
        };
        let (data, has_more) = until(payload, async || {
            buy(&address, &bank, request.clone(), payload).await
        })
        .await;
        assert_eq!(has_more, number < 2);
        answer.extend(data);
    }
    let mut expected = String::new();
    (0..8000).for_each(|number| writeln!(expected, "{number}").unwrap());
    assert_eq!(answer, expected.as_bytes());

    let channel = MemberChannel::new(&bank);
    let settled = until("the session is settled", async || {
        channel.outcome(&session.id, account).unwrap()
    })
    .await;
    assert_eq!(settled.paid, 3 * PRICE);
    bank.stop().await;
    node.stop().await.unwrap();
}
