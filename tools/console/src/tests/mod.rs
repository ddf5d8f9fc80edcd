//! Tests the whole API in-process, against chains recorded from Fabric orderers.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use axum::Router;
use axum::body::Body;
use axum::http::{Request, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use client::crypto::{self, KeyType, OrgKind, OrgSpec};
use fakeorderer::{CHANNEL, FakeOrderer, Faults};
use futures::StreamExt as _;
use protos::{BlockNumber, SealedBlock};
use sdk::connection_file::{IdentityFiles, OrdererAddresses};
use sdk::envelope::EnvelopeSigner;
use serde_json::{Value, json};
use tempfile::TempDir;
use tower::ServiceExt as _;

use super::*;

mod dates;
mod messages;
mod source;

const TIMEOUT: Duration = Duration::from_secs(20);

fn recorded(channel: &str, count: usize) -> Vec<SealedBlock> {
    fakeorderer::recorded(&format!("ecdsa/chain/{channel}"))[..count].to_vec()
}

fn options(folder: &TempDir, channel: &str, address: &str) -> Options {
    let org = OrgSpec::new(OrgKind::Peer, "org1.test", KeyType::Ed25519).with_users(1);
    let made = crypto::make(folder.path(), &[org], SystemTime::now()).unwrap();
    Options {
        connection: ConnectionFile {
            channel: channel.to_owned(),
            genesis: None,
            identity: IdentityFiles {
                msp_id: "Org1MSP".to_owned(),
                msp: made[0].user_msp("User1@org1.test"),
            },
            identities: Vec::new(),
            tls: None,
            admin_tls: None,
            operations_tls: None,
            orderers: vec![OrdererAddresses {
                address: address.to_owned(),
                ..OrdererAddresses::default()
            }],
        },
        is_pinned: false,
        service: DeliverService::Orderer,
        load_listeners: |_| Some(Listeners::default()),
        listen: Listen::parse("127.0.0.1:0").unwrap(),
        tls: None,
        names: Vec::new(),
        cache: folder.path().join("cache"),
    }
}

pub(crate) fn signer() -> EnvelopeSigner {
    let folder = tempfile::tempdir().unwrap();
    options(&folder, CHANNEL, "127.0.0.1:1")
        .connection
        .signer()
        .unwrap()
}

/// Builds a chain that has a genesis block without a config, followed by one block for each list of payloads.
fn chain(blocks: &[&[&[u8]]]) -> Vec<SealedBlock> {
    let signer = signer();
    let mut chain = vec![SealedBlock::seal(&protos::block::next(BlockNumber(0), &[0; 32], vec![])).unwrap()];
    for (number, payloads) in (1..).zip(blocks) {
        let entries = payloads
            .iter()
            .map(|data| signer.transaction(Bytes::copy_from_slice(data)).bytes);
        let block = protos::block::next(
            BlockNumber(number),
            chain.last().unwrap().hash(),
            entries.collect(),
        );
        chain.push(SealedBlock::seal(&block).unwrap());
    }
    chain
}

/// A browser that has opened the link.
struct Browser {
    router: Router,
    cookie: String,
    _folder: TempDir,
}

impl Browser {
    async fn open(channel: &str, blocks: Vec<SealedBlock>, faults: Faults) -> Self {
        let (_orderer, address) = FakeOrderer::start_with_blocks(faults, channel, blocks).await;
        Self::open_at(channel, address).await
    }

    async fn open_at(channel: &str, address: SocketAddr) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let console = Console::open(options(&folder, channel, &address.to_string()))
            .await
            .unwrap();
        tokio::spawn(live::run(
            Arc::clone(&console.channels.default),
            console.channels.cache.clone(),
        ));
        let router = routes::router(console.channels, console.guard);
        let query = console.link.split_once('?').unwrap().1;
        let request = request(&format!("/blocks/1?{query}"), "");
        let response = router.clone().oneshot(request).await.unwrap();
        assert_eq!(response.status(), StatusCode::SEE_OTHER);
        assert_eq!(
            response.headers()["location"],
            "./../blocks/1",
            "the token leaves the address"
        );
        let cookie = response.headers()["set-cookie"].to_str().unwrap();
        let cookie = cookie.split(';').next().unwrap().to_owned();
        Self {
            router,
            cookie,
            _folder: folder,
        }
    }

    async fn request(&self, path: &str) -> Response {
        let response = self.router.clone().oneshot(request(path, &self.cookie));
        tokio::time::timeout(TIMEOUT, response)
            .await
            .expect("an answer")
            .unwrap()
    }

    async fn json(&self, path: &str) -> (StatusCode, Value) {
        let response = self.request(path).await;
        let status = response.status();
        (status, serde_json::from_slice(&body(response).await).unwrap())
    }

    async fn get(&self, path: &str) -> Value {
        let (status, value) = self.json(path).await;
        assert_eq!(status, StatusCode::OK, "{path}: {value}");
        value
    }

    /// Continues a search to the end of its range. Returns all hits and the number of missing blocks.
    async fn search(&self, query: &str, from: u64) -> (Vec<Value>, u64) {
        let (mut hits, mut missing) = (Vec::new(), 0);
        let mut next = json!({ "from": from, "envelope": 0 });
        while !next.is_null() {
            let page = self
                .get(&format!(
                    "/api/search?{query}&from={}&envelope={}",
                    next["from"], next["envelope"]
                ))
                .await;
            hits.extend_from_slice(list(&page["hits"]));
            missing += page["missing"].as_u64().unwrap();
            next = page["next"].clone();
        }
        (hits, missing)
    }

    /// Waits until the overview satisfies `is_reached`.
    async fn wait_for(&self, is_reached: impl Fn(&Value) -> bool) {
        let reached = async {
            while !is_reached(&self.get("/api/overview").await) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, reached).await.expect("an overview");
    }
}

fn request(path: &str, cookie: &str) -> Request<Body> {
    let request = Request::get(path)
        .header("host", "127.0.0.1:8420")
        .header("cookie", cookie);
    request.body(Body::empty()).unwrap()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap()
}

async fn body(response: Response) -> Bytes {
    axum::body::to_bytes(response.into_body(), 64 << 20)
        .await
        .unwrap()
}

#[tokio::test]
async fn fabric_blocks_show_valid_links_data_and_signatures() {
    for (channel, count) in [("raft-three", 5), ("bft-four", 4)] {
        let browser = Browser::open(channel, recorded(channel, count), Faults::default()).await;
        let overview = browser.get("/api/overview").await;
        assert_eq!(
            json!([overview["height"], overview["identity"]]),
            json!([count, "Org1MSP"])
        );
        let page = browser.get("/api/blocks?count=2").await;
        assert_eq!(
            json!([page["blocks"][0]["number"], page["next"]]),
            json!([count - 1, count - 2])
        );
        for number in 0..count {
            let block = browser.get(&format!("/api/blocks/{number}")).await;
            for check in ["link", "data", "signed"] {
                assert_eq!(block[check]["ok"], true, "{channel} {number}: {}", block[check]);
            }
            let needs_one_key = block["signed"]["text"].to_string().contains("One orderer's key");
            assert_eq!(needs_one_key, number > 0 && channel == "raft-three");
            let signatures = list(&block["signatures"]);
            assert_eq!(signatures.is_empty(), number == 0);
            assert!(
                signatures.iter().all(|one| one["mspId"] == "OrdererMSP"),
                "{signatures:?}"
            );
            assert_eq!(block["items"][0]["verdict"]["kind"], "ordered");
        }
        let envelope = browser.get("/api/blocks/1/envelopes/0").await;
        assert_eq!(envelope["signature"]["ok"], true, "{}", envelope["signature"]);
    }
}

#[tokio::test]
async fn blocks_and_transactions_are_found_and_filtered() {
    let blocks = recorded("raft-three", 5);
    let browser = Browser::open("raft-three", blocks.clone(), Faults::default()).await;
    let is_indexed = |overview: &Value| overview["index"]["to"] == 5;
    browser.wait_for(is_indexed).await;
    let hash = hex::encode(blocks[2].hash());
    assert_eq!(browser.get(&format!("/api/find?text={hash}")).await["block"], 2);
    assert_eq!(
        browser.get(&format!("/api/find?text={}", &hash[..12])).await["block"],
        2
    );
    assert_eq!(browser.get("/api/find?text=3").await["block"], 3);
    let envelopes = browser.get("/api/blocks/1/envelopes").await;
    let with_id = list(&envelopes["items"])
        .iter()
        .find(|item| item["txId"].is_string())
        .unwrap();
    let path = format!("/api/find?text={}", with_id["txId"].as_str().unwrap());
    let found = browser.get(&path).await;
    assert_eq!(
        json!([found["block"], found["envelope"]]),
        json!([1, with_id["index"]])
    );
    let config = browser.get("/api/blocks?type=Config").await;
    let numbers: Vec<&Value> = list(&config["blocks"])
        .iter()
        .map(|block| &block["number"])
        .collect();
    assert_eq!(json!([numbers, config["searched"]]), json!([[3, 0], 5]));
    for (text, status) in [("99", 404_u16), (&*"0".repeat(64), 404), ("nothing", 400)] {
        let (found, response) = browser.json(&format!("/api/find?text={text}")).await;
        assert_eq!(found, status, "{text}");
        assert!(response["error"].is_string() && response["next"].is_string());
    }
}

#[tokio::test]
async fn config_and_changes_are_described() {
    let browser = Browser::open("raft-three", recorded("raft-three", 5), Faults::default()).await;
    let config = browser.get("/api/config").await;
    assert_eq!(
        json!([config["block"], config["consensus"]]),
        json!([3, "etcdraft"])
    );
    assert_eq!(list(&config["consenters"]).len(), 3);
    assert!(config["consenters"][0]["daysLeft"].as_i64().unwrap() > 0);
    let tasks = list(&config["tasks"]);
    let add = tasks
        .iter()
        .find(|task| task["task"] == "add or remove an organisation");
    let administrators = "an administrator of Org1MSP and an administrator of Org2MSP";
    assert_eq!(add.unwrap()["sentence"], administrators);
    assert!(list(&config["policies"]).len() > tasks.len());
    let changes = browser.get("/api/config/changes").await;
    let (newest, first) = (&changes["changes"][0], &changes["changes"][1]);
    assert_eq!(json!([newest["block"], first["block"]]), json!([3, 0]));
    assert!(!list(&newest["changes"]).is_empty());
    assert!(newest["by"][0].as_str().unwrap().contains("MSP"), "{changes}");
    assert_eq!(browser.get("/api/blocks/3").await["configChange"], *newest);
    assert_eq!(
        newest["signers"],
        browser.get("/api/blocks/3/envelopes/0").await["updateSigners"]
    );
    let row = browser.get("/api/blocks/3/envelopes/0").await;
    let subject = row["updateSigners"][0]["subject"].as_str().unwrap();
    assert!(subject.contains("OU=admin"), "{row}");
    assert_eq!(browser.get("/api/blocks/2").await["configChange"], Value::Null);
    let older = browser.get("/api/config/changes?before=3").await;
    assert_eq!(list(&older["changes"]).len(), 1);
}

#[tokio::test]
async fn hostile_blocks_are_shown_and_do_not_verify() {
    const LARGE: usize = 10 << 20;
    let genesis = recorded("raft-three", 1).remove(0);
    let entries = vec![
        Bytes::from(vec![0xff; LARGE]),
        Bytes::from("<script>alert(1)</script>\u{202e}"),
        Bytes::new(),
        Bytes::from_static(&[0x0a, 0xff, 0xff, 0xff, 0xff, 0x0f]),
    ];
    let block = protos::block::next(BlockNumber(1), &[7; 32], entries);
    let blocks = vec![genesis, SealedBlock::seal(&block).unwrap()];
    let browser = Browser::open("raft-three", blocks, Faults::default()).await;
    let block = browser.get("/api/blocks/1").await;
    assert_eq!(
        json!([block["link"]["ok"], block["signed"]["ok"]]),
        json!([false, false])
    );
    assert_eq!(block["types"]["unreadable"], 4);
    let large = browser.get("/api/blocks/1/envelopes/0").await;
    assert_eq!(large["payload"], json!({ "kind": "large", "bytes": LARGE }));
    let download = browser.request("/api/blocks/1/envelopes/0/bytes").await;
    let disposition = download.headers()["content-disposition"].to_str().unwrap();
    assert!(disposition.starts_with("attachment"), "{disposition}");
    assert_eq!(body(download).await.len(), LARGE);
    assert_eq!(
        browser.get("/api/blocks/1/envelopes/1").await["payload"],
        json!({ "kind": "text", "text": "<script>alert(1)</script>\u{202e}" })
    );
    assert_eq!(
        browser.json("/api/blocks/1/envelopes/4").await.0,
        StatusCode::NOT_FOUND
    );
}

#[tokio::test]
async fn missing_block_error_suggests_other_sources() {
    let faults = Faults {
        deliver_status: Some(404),
        ..Faults::default()
    };
    let browser = Browser::open("raft-three", recorded("raft-three", 1), faults).await;
    let (status, response) = browser.json("/api/blocks/5").await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    assert!(
        response["next"].as_str().unwrap().contains("backup"),
        "{response}"
    );
}

#[tokio::test]
async fn new_blocks_are_sent_as_events() {
    let browser = Browser::open("raft-three", recorded("raft-three", 5), Faults::default()).await;
    let mut events = browser
        .request("/api/events")
        .await
        .into_body()
        .into_data_stream();
    let received = async {
        let mut text = String::new();
        while !text.contains("event: block") || !text.contains("\"number\":4") {
            let chunk = events.next().await.expect("an event").unwrap();
            text.push_str(std::str::from_utf8(&chunk).unwrap());
        }
    };
    tokio::time::timeout(TIMEOUT, received)
        .await
        .expect("the newest block");
    let live = browser.get("/api/live").await;
    assert_eq!(live["newest"]["number"], 4);
    assert!(live["problem"].is_null(), "{live}");
}

#[tokio::test]
async fn live_state_reports_that_no_node_serves_blocks() {
    let faults = Faults {
        deliver_status: Some(403),
        ..Faults::default()
    };
    let browser = Browser::open("raft-three", recorded("raft-three", 1), faults).await;
    // The overview waits for the first attempt to read the channel.
    assert_eq!(
        browser.json("/api/overview").await.0,
        StatusCode::SERVICE_UNAVAILABLE
    );
    let live = browser.get("/api/live").await;
    let text = |field: &str| live["problem"][field].as_str().unwrap();
    assert!(text("error").contains("any node"), "{live}");
    assert!(text("next").contains("ordain doctor"), "{live}");
}

#[tokio::test]
async fn recovered_node_becomes_fresh_while_blocks_arrive() {
    let genesis = protos::block::next(BlockNumber(0), &[0; 32], vec![]);
    let blocks = vec![SealedBlock::seal(&genesis).unwrap()];
    let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
    orderer.is_idle.store(true, Ordering::SeqCst);
    let browser = Browser::open_at(CHANNEL, address).await;
    browser.wait_for(|overview| overview["stale"] == true).await;
    let ordering = async {
        for _ in 0..400 {
            orderer.append(vec![]);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    orderer.is_idle.store(false, Ordering::SeqCst);
    tokio::select! {
        () = ordering => panic!("it still counts as stale"),
        () = browser.wait_for(|overview| overview["stale"] == false) => {}
    }
}

#[tokio::test]
async fn cookie_is_required_for_data_but_not_page() {
    let browser = Browser::open("raft-three", recorded("raft-three", 1), Faults::default()).await;
    let ask = async |request: Request<Body>| browser.router.clone().oneshot(request).await.unwrap();
    for path in [
        "/api/overview",
        "/api/blocks/0/bytes",
        "/api/events",
        "/api/nothing",
    ] {
        let refused = ask(request(path, "")).await;
        assert_eq!(refused.status(), StatusCode::UNAUTHORIZED, "{path}");
    }
    for path in ["/", "/blocks/7", "/config"] {
        let page = ask(request(path, "")).await;
        assert_eq!(page.status(), StatusCode::OK, "{path}");
        let policy = page.headers()["content-security-policy"].to_str().unwrap();
        assert!(
            policy.starts_with("default-src 'self';") && !policy.contains("unsafe"),
            "{policy}"
        );
        assert!(
            page.headers()["content-type"]
                .to_str()
                .unwrap()
                .starts_with("text/html")
        );
    }
    assert_eq!(
        ask(request("/assets/missing.js", "")).await.status(),
        StatusCode::NOT_FOUND
    );
    for (path, kind) in [
        ("/?token=old", "text/html"),
        ("/api/live?token=old", "application/json"),
    ] {
        let refused = ask(request(path, "")).await;
        assert_eq!(refused.status(), StatusCode::UNAUTHORIZED);
        assert!(
            refused.headers()["content-type"]
                .to_str()
                .unwrap()
                .starts_with(kind)
        );
        assert!(!refused.headers().contains_key("set-cookie"));
    }
    let mut other_name = request("/", "");
    other_name
        .headers_mut()
        .insert("host", "evil.test".parse().unwrap());
    assert_eq!(ask(other_name).await.status(), StatusCode::MISDIRECTED_REQUEST);
}

#[tokio::test]
async fn non_loopback_console_requires_tls() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options {
        listen: Listen::parse("192.0.2.1:0").unwrap(),
        ..options(&folder, "test", "127.0.0.1:1")
    };
    let refused = Console::open(options).await.unwrap_err();
    assert!(matches!(refused, Error::NeedsTls { .. }), "{refused}");
}

#[tokio::test]
async fn channel_parameter_selects_another_channel() {
    let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain(&[])).await;
    orderer.set_blocks("second", &chain(&[&[b"other"]]));
    let browser = Browser::open_at(CHANNEL, address).await;
    let overview = browser.get("/api/overview?channel=second").await;
    assert_eq!(
        json!([overview["channel"], overview["height"]]),
        json!(["second", 2])
    );
    assert_eq!(browser.get("/api/overview").await["height"], 1);
    let listed = browser.get("/api/channels").await;
    assert_eq!(
        listed,
        json!({ "default": CHANNEL, "channels": ["second", CHANNEL] })
    );
    assert_eq!(
        browser.json("/api/overview?channel=No%20Name").await.0,
        StatusCode::BAD_REQUEST
    );
}

#[tokio::test]
async fn ids_are_found_while_many_channels_are_open() {
    let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, chain(&[])).await;
    let blocks = chain(&[&[b"pears"]]);
    let names = ["a", "b", "c", "d", "e", "f"];
    for name in names {
        orderer.set_blocks(name, &blocks);
    }
    let browser = Browser::open_at(CHANNEL, address).await;
    for name in names.repeat(2) {
        let path = format!("/api/find?channel={name}&text={}", hex::encode(blocks[1].hash()));
        let mut response = browser.json(&path).await;
        while response.0 == StatusCode::SERVICE_UNAVAILABLE {
            response = browser.json(&path).await;
        }
        assert_eq!(response.1["block"], 1, "{response:?}");
    }
    assert_eq!(list(&browser.get("/api/channels").await["channels"]).len(), 7);
}

#[tokio::test]
async fn replaced_chain_discards_cached_blocks_and_the_index() {
    let (old, new) = (chain(&[&[b"old"]]), chain(&[&[b"new"], &[b"newer"]]));
    let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, old.clone()).await;
    let browser = Browser::open_at(CHANNEL, address).await;
    let preview = async || browser.get("/api/blocks/1/envelopes").await["items"][0]["preview"].clone();
    browser.wait_for(|overview| overview["index"]["to"] == 2).await;
    assert_eq!(preview().await, "old");
    orderer.set_blocks(CHANNEL, &new);
    browser
        .wait_for(|overview| overview["height"] == 3 && overview["index"]["to"] == 3)
        .await;
    assert_eq!(preview().await, "new");
    for (block, status) in [(&old[1], StatusCode::NOT_FOUND), (&new[1], StatusCode::OK)] {
        assert_eq!(
            browser
                .json(&format!("/api/find?text={}", hex::encode(block.hash())))
                .await
                .0,
            status
        );
    }
    assert_eq!(list(&browser.get("/api/activity").await["blocks"]).len(), 3);
}

#[tokio::test]
async fn page_files_stay_below_a_path_prefix() {
    let browser = Browser::open(CHANNEL, chain(&[]), Faults::default()).await;
    for (path, prefix, script) in [
        ("/", None, "./console.js"),
        ("/channels/a.b/blocks/1", None, "./../../../console.js"),
        ("/blocks/1", Some("/ledger/"), "/ledger/console.js"),
        ("/", Some("//other.test"), "./console.js"),
        ("/", Some("/\"><b>"), "./console.js"),
    ] {
        let mut request = request(path, "");
        if let Some(prefix) = prefix {
            request
                .headers_mut()
                .insert("x-forwarded-prefix", prefix.parse().unwrap());
        }
        let page = body(browser.router.clone().oneshot(request).await.unwrap()).await;
        let page = String::from_utf8_lossy(&page);
        assert!(page.contains(&format!("src=\"{script}\"")), "{page}");
    }
}

#[tokio::test]
async fn upload_is_refused_only_above_ten_mebibytes() {
    let browser = Browser::open(CHANNEL, chain(&[&[b"a"]]), Faults::default()).await;
    for more in [0, 1] {
        let mut upload = request("/api/config/explain", &browser.cookie);
        (*upload.method_mut(), *upload.body_mut()) =
            (axum::http::Method::POST, vec![0; (10 << 20) + more].into());
        let status = browser.router.clone().oneshot(upload).await.unwrap().status();
        assert_eq!(status == StatusCode::PAYLOAD_TOO_LARGE, more == 1, "{status}");
    }
}
