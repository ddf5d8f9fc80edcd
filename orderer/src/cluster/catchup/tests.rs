use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use configtx::Bundle;
use consensus::{BlockSource as _, Member};
use futures::FutureExt as _;
use futures::future::pending;
use logging::console::{Console, ConsoleLayer};
use logging::format::Format;
use logging::spec::Spec;
use parking_lot::Mutex;
use protos::{BlockNumber, ConsenterId, Height};
use tokio::net::TcpListener;
use tracing_subscriber::layer::SubscriberExt as _;

use super::driver::{Job, NoWatcher, Watcher, drive};
use super::endpoints::Endpoint;
use super::plan::Goal;
use super::testing::{
    Chain, Fault, MemoryLedger, TestOrderer, in_time, orderers, puller, puller_without_timeout, raft_genesis,
};
use super::{ChannelSource, Puller};
use crate::config::Config;
use crate::testing;
use crate::tls::OwnPairs;
use crate::tls::testing::{Authority, Files, Pair};

#[tokio::test(flavor = "multi_thread")]
async fn stalled_fetch_ends_with_the_available_blocks() {
    let (chain, _orderers) = orderers(10, &[Fault::None]).await;
    let ledger = MemoryLedger::with_genesis(&chain);
    let source = ChannelSource::new(puller(testing::orderer()), ledger.clone());
    in_time(source.try_catch_up(BlockNumber(20))).await.unwrap();
    assert_eq!(ledger.blocks(), chain.blocks());
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_from_byzantine_source_are_not_stored() {
    let (chain, orderers) = orderers(800, &[Fault::None, Fault::Byzantine, Fault::None]).await;
    let ledger = MemoryLedger::with_genesis(&chain);
    let source = ChannelSource::new(puller(testing::orderer()), ledger.clone());
    in_time(source.catch_up(BlockNumber(799))).await.unwrap();
    assert_eq!(ledger.blocks(), chain.blocks());
    for honest in [&orderers[0], &orderers[2]] {
        assert!(honest.sent() > 100, "both give blocks: {}", honest.sent());
    }
    assert!(orderers[1].sent() > 0, "the faulty source should be queried");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_honest_source_is_enough_to_reach_the_newest_block_through_config_blocks() {
    let (chain, orderers) = orderers(60, &[Fault::None, Fault::Byzantine, Fault::None]).await;
    let ledger = MemoryLedger::with_genesis(&chain);
    orderers[2].kill();
    chain.reconfigure("3s");
    chain.grow(20, 10);
    chain.reconfigure("4s");
    chain.grow(20, 10);
    let source = ChannelSource::new(puller(testing::orderer()), ledger.clone());
    let search = || source.catch_up_to_newest(pending().boxed());
    for grown in [0, 5] {
        chain.grow(grown, 10);
        in_time(search()).await.unwrap();
        assert_eq!(ledger.blocks(), chain.blocks());
    }
    in_time(search()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_search_keeps_received_blocks() {
    let (chain, _orderers) = orderers(60, &[Fault::None, Fault::SilentFrom(0)]).await;
    let ledger = MemoryLedger::with_genesis(&chain);
    let source = ChannelSource::new(puller_without_timeout(testing::orderer()), ledger.clone());
    let growing = ledger.clone();
    let enough = async move { testing::until(|| growing.blocks().len() == 60).await };
    in_time(source.catch_up_to_newest(enough.boxed())).await.unwrap();
    assert_eq!(ledger.blocks(), chain.blocks());
}

#[tokio::test(flavor = "multi_thread")]
async fn extra_endpoints_can_reveal_blocks_but_not_report_a_new_channel() {
    let (chain, orderers) = orderers(1, &[Fault::None; 5]).await;
    let ledger = MemoryLedger::with_blocks(&[raft_genesis(&orderers)]);
    let source = ChannelSource::new(puller_without_timeout(testing::orderer()), ledger);
    assert_eq!(in_time(source.heights(Vec::new())).await.endpoints.len(), 3);
    chain.grow(1, 10);
    assert_eq!(in_time(source.heights(Vec::new())).await.endpoints.len(), 5);
}

/// Describes the orderer as a consenter, for ledger comparison.
fn member(orderer: &TestOrderer) -> Member {
    Member {
        id: ConsenterId(1),
        host: orderer.address.ip().to_string(),
        port: orderer.address.port(),
        client_tls_cert: Bytes::new(),
        server_tls_cert: Bytes::new(),
        identity: None,
    }
}

/// Returns a source that has queried the last of the orderers, which is unlisted and serves a signed divergent chain.
async fn source_after_query_of_unlisted_orderer() -> (ChannelSource, Vec<TestOrderer>) {
    let (chain, mut orderers) = orderers(9, &[Fault::None]).await;
    let divergent = chain.fork();
    divergent.reconfigure("3s");
    divergent.grow(20, 10);
    chain.grow(3, 20);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    orderers.push(TestOrderer::serve(listener, &divergent, Fault::None));
    let source = ChannelSource::new(puller(testing::orderer()), MemoryLedger::holding(&chain));
    in_time(source.heights(vec![member(&orderers[1])])).await;
    (source, orderers)
}

#[tokio::test(flavor = "multi_thread")]
async fn queried_but_unlisted_orderer_supplies_no_config() {
    let (source, orderers) = source_after_query_of_unlisted_orderer().await;
    orderers[0].kill();
    let config = in_time(source.newest_config()).await;
    assert_eq!(config.and_then(|block| block.header), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn queried_but_unlisted_orderer_causes_no_fork_error() {
    let (source, _orderers) = source_after_query_of_unlisted_orderer().await;
    // No listed orderer has block 20, so the fetch must keep waiting.
    let fetch = tokio::time::timeout(Duration::from_secs(2), source.catch_up(BlockNumber(20)));
    fetch.await.unwrap_err();
}

/// Returns the orderers' chain and a local chain that diverges at block 301.
async fn forked() -> (Arc<Chain>, Vec<TestOrderer>, Arc<Chain>) {
    let (chain, orderers) = orderers(301, &[Fault::None]).await;
    let own = chain.fork();
    chain.reconfigure("3s");
    chain.grow(100, 10);
    own.grow(20, 20);
    own.reconfigure("4s");
    (chain, orderers, own)
}

#[tokio::test(flavor = "multi_thread")]
async fn two_signed_blocks_of_one_number_prove_a_fork() {
    let (chain, orderers, own) = forked().await;
    let source = ChannelSource::new(
        puller_without_timeout(testing::orderer()),
        MemoryLedger::holding(&own),
    );
    let fork = in_time(source.find_fork(member(&orderers[0]))).await.unwrap();
    assert_eq!(fork.number, BlockNumber(301));
    assert_eq!(
        (fork.own, fork.other),
        (*own.blocks()[301].hash(), *chain.blocks()[301].hash())
    );
    assert_eq!(fork.source, orderers[0].address.to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn fork_is_proven_on_a_pruned_ledger() {
    let (_chain, orderers, own) = forked().await;
    let ledger = MemoryLedger::holding(&own);
    *ledger.pruned.lock() = 1..290;
    let source = ChannelSource::new(puller_without_timeout(testing::orderer()), ledger);
    let fork = in_time(source.find_fork(member(&orderers[0]))).await.unwrap();
    assert_eq!(fork.number, BlockNumber(301));
}

#[tokio::test(flavor = "multi_thread")]
async fn forked_silent_member_does_not_stop_the_leader() {
    let (_chain, orderers, own) = forked().await;
    let source = ChannelSource::new(puller(testing::orderer()), MemoryLedger::holding(&own));
    let silent = vec![member(&orderers[0])];
    assert_eq!(in_time(source.find_forced_recovery(silent)).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn pulling_forked_chain_fails_with_both_hashes() {
    let (chain, _orderers, own) = forked().await;
    let ledger = MemoryLedger::holding(&own);
    let source = ChannelSource::new(puller(testing::orderer()), ledger.clone());
    let error = in_time(source.catch_up(BlockNumber(400))).await.unwrap_err();
    assert_eq!(error.number, BlockNumber(322));
    for hash in [own.blocks()[301].hash(), chain.blocks()[301].hash()] {
        assert!(error.reason.contains(&hex::encode(hash)), "{error}");
    }
    assert!(error.reason.contains("block 301 has hash"), "{error}");
    assert_eq!(ledger.blocks(), own.blocks());
}

#[tokio::test(flavor = "multi_thread")]
async fn unverified_claim_does_not_prove_a_fork() {
    let (chain, orderers) = orderers(60, &[Fault::None, Fault::Byzantine]).await;
    let source = ChannelSource::new(puller(testing::orderer()), MemoryLedger::holding(&chain));
    for orderer in &orderers {
        assert_eq!(in_time(source.find_fork(member(orderer))).await, None);
    }
}

/// The channel was removed and recreated while that orderer was offline.
#[tokio::test(flavor = "multi_thread")]
async fn older_channel_with_same_name_is_not_a_fork() {
    let (_chain, orderers) = orderers(60, &[Fault::None]).await;
    let own = Chain::new(Vec::new());
    own.grow(20, 10);
    let source = ChannelSource::new(puller(testing::orderer()), MemoryLedger::holding(&own));
    assert_eq!(in_time(source.find_fork(member(&orderers[0]))).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn fetch_completes_after_source_is_killed() {
    let (chain, orderers) = orderers(1500, &[Fault::None, Fault::None]).await;
    let ledger = MemoryLedger::with_genesis(&chain);
    let source = ChannelSource::new(puller(testing::orderer()), ledger.clone());
    let killed = ledger.clone();
    let caught_up = tokio::spawn(source.catch_up(BlockNumber(1499)));
    testing::until(|| killed.blocks().len() > 100).await;
    orderers[0].kill();
    in_time(caught_up).await.unwrap().unwrap();
    assert_eq!(ledger.blocks(), chain.blocks());
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_source_does_not_block_the_fetch() {
    let (chain, _orderers) = orderers(400, &[Fault::SilentFrom(0), Fault::None, Fault::SilentFrom(7)]).await;
    let ledger = MemoryLedger::with_genesis(&chain);
    let source = ChannelSource::new(puller(testing::orderer()), ledger.clone());
    in_time(source.catch_up(BlockNumber(399))).await.unwrap();
    assert_eq!(ledger.blocks(), chain.blocks());
}

#[tokio::test(flavor = "multi_thread")]
async fn heights_include_only_responding_sources() {
    let (chain, orderers) = orderers(9, &[Fault::None, Fault::None, Fault::None]).await;
    orderers[1].kill();
    let source = ChannelSource::new(
        puller_without_timeout(testing::orderer()),
        MemoryLedger::with_genesis(&chain),
    );
    let heights = in_time(source.heights(Vec::new())).await;
    assert_eq!(heights.endpoints, [Height(9), Height(9)]);
    let config = in_time(source.newest_config()).await.unwrap();
    assert_eq!(config, chain.genesis().decode().unwrap());
}

/// Returns a puller that uses `pair` for `General.TLS`, and therefore as its client certificate.
fn puller_over_tls(files: &Files, pair: &Pair) -> Arc<Puller> {
    let (certificate, key) = (
        files.write("own.crt", &pair.certificate),
        files.write("own.key", &pair.key),
    );
    let text = format!(
        "
General:
  TLS: {{Enabled: true, Certificate: {}, PrivateKey: {}}}
  LocalMSPID: OrdererMSP
  Cluster: {{ReplicationPullTimeout: 1s, ReplicationRetryTimeout: 1s}}
",
        certificate.display(),
        key.display()
    );
    let config = Config::parse(Path::new("/etc/orderer.yaml"), &text, &BTreeMap::new()).unwrap();
    let own = OwnPairs::read(&config.general).unwrap();
    Arc::new(Puller::load(&config.general, &own, Arc::new(testing::orderer())).unwrap())
}

/// The errors reported by a fetch.
#[derive(Default)]
struct ReportedErrors(Arc<Mutex<Vec<Option<String>>>>);

impl Watcher for ReportedErrors {
    fn config_applied(&mut self, _number: BlockNumber, _config: &Arc<Bundle>) -> bool {
        true
    }

    fn report_error(&mut self, error: Option<String>) {
        self.0.lock().push(error);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn mutual_tls_fetch_skips_own_endpoint_by_certificate() {
    let ca = Authority::new("orderers");
    let (theirs, ours) = (ca.issue("theirs"), ca.issue("ours"));
    let files = Files::new(&theirs);
    let chain = Chain::new(Vec::new());
    chain.grow(49, 5000);
    let settings = files.settings(true, &[ca.pem()]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let orderer = TestOrderer::serve_over(listener, &chain, Fault::None, Some(&settings));
    let job = |puller, ledger| Job {
        puller,
        appender: ledger,
        goal: Goal::Through(BlockNumber(49)),
        endpoints: Some(vec![Endpoint {
            address: orderer.address.to_string().parse().unwrap(),
            root_cas: vec![pem::parse(ca.pem()).unwrap().into_contents().into()],
            is_consenter: false,
            is_counted: true,
        }]),
        anchor: None,
        has_quorum: false,
    };
    let ledger = MemoryLedger::with_genesis(&chain);
    let fetch = job(puller_over_tls(&files, &ours), ledger.clone());
    in_time(drive(fetch, &mut NoWatcher)).await.unwrap();
    assert_eq!(ledger.blocks(), chain.blocks());

    let ledger = MemoryLedger::with_genesis(&chain);
    let fetch = job(puller_over_tls(&files, &theirs), ledger.clone());
    let mut errors = ReportedErrors::default();
    let reported = Arc::clone(&errors.0);
    let fetching = tokio::spawn(async move { drive(fetch, &mut errors).await });
    let has_error = || reported.lock().last().is_some_and(Option::is_some);
    in_time(testing::until(has_error)).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(!fetching.is_finished(), "it waits for others to come");
    fetching.abort();
    let reported = reported.lock().pop().flatten();
    assert_eq!(
        reported.as_deref(),
        Some("the channel's config lists no other orderer")
    );
    assert_eq!(ledger.blocks().len(), 1);
}

#[derive(Clone, Default)]
struct Lines(Arc<Mutex<Vec<u8>>>);

impl Write for Lines {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

impl Lines {
    fn text(&self) -> String {
        String::from_utf8(self.0.lock().clone()).unwrap()
    }
}

#[tokio::test]
async fn forbidden_node_logs_once_per_source_and_retries() {
    let lines = Lines::default();
    let console = Arc::new(Console::new(
        Spec::parse("").unwrap(),
        Format::parse("", false).unwrap(),
        Box::new(lines.clone()),
    ));
    let subscriber = tracing_subscriber::registry().with(ConsoleLayer(console));
    let _logging = tracing::subscriber::set_default(subscriber);
    let (chain, orderers) = orderers(9, &[Fault::None, Fault::None]).await;
    let ledger = MemoryLedger::with_genesis(&chain);
    let source = ChannelSource::new(puller_without_timeout(testing::non_member()), ledger.clone());
    let both_refused = testing::until(|| lines.text().matches("status:FORBIDDEN").count() >= orderers.len());
    let time_for_retries = tokio::time::sleep(Duration::from_secs(2));
    tokio::select! {
        outcome = source.catch_up(BlockNumber(8)) => panic!("the fetch should keep retrying: {outcome:?}"),
        ((), ()) = futures::future::join(both_refused, time_for_retries) => {}
    }
    assert_eq!(ledger.blocks().len(), 1);
    let text = lines.text();
    for orderer in &orderers {
        let line = format!(
            "Received status:FORBIDDEN from {}: forbidden pulling the channel channel=ch",
            orderer.address
        );
        assert_eq!(text.matches(&line).count(), 1, "{text}");
    }
    assert!(!text.contains("ERRO"), "{text}");
    assert!(
        text.contains("WARN [orderer.common.cluster.replication]"),
        "{text}"
    );
}
