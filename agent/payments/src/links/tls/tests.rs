use std::fs;
use std::path::Path;
use std::time::SystemTime;

use client::crypto::{self, KeyType, OrgKind, OrgPaths, OrgSpec};
use client::genesis::{BatchSpec, ConsensusSpec, GenesisOrg, GenesisSpec};
use protos::ChannelId;
use state::account::ChannelTag;
use state::tasks::TaskGroup;
use state::testing::key;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};

use super::*;
use crate::links::{Links, ServeGuarded};

/// Creates an organisation with one agent. The CAs of all these organisations have the same subject.
fn organisation(folder: &Path, name: &str) -> (GenesisOrg, OrgPaths) {
    let spec = OrgSpec::new(OrgKind::Orderer, "example", KeyType::Ed25519).with_node("agent", &["127.0.0.1"]);
    let made = crypto::make(&folder.join(name), &[spec], SystemTime::now());
    let paths = made.unwrap().remove(0);
    let listed = GenesisOrg {
        name: name.to_owned(),
        msp_id: name.to_owned(),
        msp_folder: paths.msp(),
        endpoints: vec!["127.0.0.1:7050".parse().unwrap()],
    };
    (listed, paths)
}

#[tokio::test]
async fn copied_ca_does_not_capture_the_owners_agents() {
    let folder = tempfile::tempdir().unwrap();
    let [(first, faulty), (second, correct)] = ["A", "B"].map(|name| organisation(folder.path(), name));
    let files = |paths: &OrgPaths| paths.node_tls("agent.example");
    fs::copy(
        files(&correct).join("ca.crt"),
        faulty.msp().join("tlscacerts/copy.pem"),
    )
    .unwrap();
    let genesis = GenesisSpec {
        channel: ChannelId::parse("test").unwrap(),
        orderer_orgs: vec![first, second],
        application_orgs: Vec::new(),
        consensus: ConsensusSpec::Solo,
        batch: BatchSpec::default(),
    };
    let config = Bundle::from_block(&genesis.block(SystemTime::now()).unwrap()).unwrap();
    let (_config, config) = watch::channel(Arc::new(config));
    let tasks = TaskGroup::default();
    let agent = |paths: &OrgPaths, stated: &str, number: u8| {
        let tls = MemberTls {
            certificate: files(paths).join("server.crt"),
            key: files(paths).join("server.key"),
            ca: files(paths).join("ca.crt"),
        };
        let channel = ChannelTag([1; 32]);
        Links::new(
            stated,
            tasks.clone(),
            key(number),
            channel,
            Some(tls),
            config.clone(),
        )
        .0
    };
    let (sender, mut identified) = mpsc::unbounded_channel();
    let serve: ServeGuarded = Arc::new(move |_, organisation, _| {
        sender.send(organisation).unwrap();
        Box::pin(async {})
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    agent(&correct, "B", 1).listen(listener, &serve).unwrap();
    for (paths, stated, expected) in [
        (&correct, "B", "B"),
        (&correct, "", "A or B"),
        (&faulty, "A", "A"),
        (&faulty, "B", "A"),
        (&faulty, "A or B", "A"),
        (&faulty, "", "A"),
    ] {
        let _connection = agent(paths, stated, 2).dial_guard(&address).await.unwrap();
        assert_eq!(identified.recv().await.unwrap(), expected, "{stated:?}");
    }
    tasks.end().await;
}

#[test]
fn guard_narrows_an_ambiguous_organisation_to_those_served() {
    let guard_for = ["B", "C"].map(str::to_owned);
    for (organisation, expected) in [
        ("B", Some("B")),
        ("A", None),
        ("A or B", Some("B")),
        ("A or B or C", Some("B or C")),
    ] {
        assert_eq!(guarded_as(organisation, &guard_for).as_deref(), expected);
    }
}
