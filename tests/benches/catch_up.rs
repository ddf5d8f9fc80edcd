//! Measures how fast a node catches up from one and from three sources: `cargo bench -p tests --bench catch_up`.
//!
//! Three nodes with the same ledger serve Deliver over TLS in this process. A fourth pulls the whole chain into its own
//! ledger on the same disk, verifying every block and syncing every group of blocks. All nodes share the machine's
//! CPUs, so more sources help only if a single source is the bottleneck. The configurations alternate, and each run and
//! the median are printed. Nothing is asserted.
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `ORDAIN_BENCH_BLOCKS` | 10000 | blocks to fetch |
//! | `ORDAIN_BENCH_BLOCK_KIB` | 100 | block size; blocks contain signed envelopes with 700 bytes of payload each |
//! | `ORDAIN_BENCH_ROUNDS` | 3 | runs with each number of sources |

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use client::Address;
use client::crypto::KeyType;
use consensus::consenters;
use ledger::{LedgerFactory, LedgerOptions};
use orderer::cluster::catchup::Puller;
use orderer::cluster::catchup::driver::{Job, NoWatcher, drive};
use orderer::cluster::catchup::endpoints::Endpoint;
use orderer::cluster::catchup::plan::Goal;
use orderer::config::Config;
use orderer::multichannel::refused::Reports;
use orderer::multichannel::{ChannelLedger, NodeContext};
use orderer::server::Node;
use orderer::tls::OwnPairs;
use protos::{Height, SealedBlock};
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::variables::number;
use tests::fixture::{chain, cpu, ports};

const SOURCES: usize = 3;

/// `cargo bench` passes `--bench`. Without that flag, as under `cargo test --all-targets`, the benchmark is skipped
/// because it writes gigabytes of data.
fn main() {
    if !std::env::args().any(|argument| argument == "--bench") {
        return;
    }
    let blocks = number("ORDAIN_BENCH_BLOCKS", 10_000);
    let kib = number("ORDAIN_BENCH_BLOCK_KIB", 100);
    let rounds = number("ORDAIN_BENCH_ROUNDS", 3);
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    runtime.block_on(async {
        for key in [KeyType::Ed25519, KeyType::P256] {
            let world = World::start(key, blocks, kib).await;
            println!(
                "{key:?}: {blocks} blocks, {:.1} MB; load average {}",
                world.megabytes,
                cpu::load_average()
            );
            let mut rates = BTreeMap::<usize, Vec<f64>>::new();
            for round in 0..rounds {
                for sources in [1, SOURCES] {
                    let rate = world.fetch(round, sources).await;
                    println!("  {sources} source(s): {rate:.0} MB/s");
                    rates.entry(sources).or_default().push(rate);
                }
            }
            for (sources, mut rates) in rates {
                rates.sort_by(f64::total_cmp);
                println!(
                    "  median of {sources} source(s): {:.0} MB/s",
                    rates[rates.len() / 2]
                );
            }
            world.stop().await;
        }
    });
}

struct World {
    network: Network,
    folder: PathBuf,
    nodes: Vec<Node>,
    endpoints: Vec<Endpoint>,
    height: Height,
    megabytes: f64,
}

impl World {
    async fn start(key: KeyType, blocks: u64, kib: usize) -> Self {
        let network = Network::new(&NetworkSpec {
            key,
            ..NetworkSpec::default()
        });
        let folder = network.data_folder().with_file_name("catch-up");
        let first = folder.join("source-0");
        let bytes = chain::write(&network, &first, blocks, &envelopes(&network, kib));
        let [msp, tls] = network.node_folders();
        let ca = fs::read(tls.join("ca.crt")).expect("the CA should be readable");
        let ca = pem::parse(ca).expect("a certificate").into_contents();
        let (mut nodes, mut endpoints) = (Vec::new(), Vec::new());
        for source in 0..SOURCES {
            let data = folder.join(format!("source-{source}"));
            if source > 0 {
                link_segments(&first.join("chains"), &data.join("chains"));
            }
            let port = ports::free();
            let config = source_config(&msp, &tls, &data, port);
            nodes.push(Node::start(&config, Arc::default()).await.expect("a source"));
            let address: Address = format!("127.0.0.1:{port}")
                .parse()
                .expect("the address should be valid");
            endpoints.push(Endpoint {
                address,
                root_cas: vec![Bytes::from(ca.clone())],
            });
        }
        Self {
            network,
            folder,
            nodes,
            endpoints,
            height: Height(blocks),
            megabytes: megabytes(bytes),
        }
    }

    /// Fetches the whole chain into an empty ledger and returns the rate in MB/s.
    async fn fetch(&self, round: usize, sources: usize) -> f64 {
        let data = self.folder.join(format!("fetched-{round}-{sources}"));
        let factory = LedgerFactory::open(LedgerOptions::at(&data)).expect("a data folder");
        let channel = self.network.channel().clone();
        let mut store = factory.open_channel(&channel).expect("a ledger");
        let genesis = SealedBlock::seal(self.network.genesis()).expect("a block");
        store.append(&genesis).expect("block 0");
        store.sync().expect("block 0");
        let identity = Arc::new(self.network.node_identity());
        let node = NodeContext::standalone(Arc::clone(&identity), Reports::below(&data), consenters(None));
        let ledger = ChannelLedger::open(channel, store, None, &Arc::new(node)).expect("a channel");
        let [msp, tls] = self.network.node_folders();
        let config = puller_config(&msp, &tls, &data);
        let own = OwnPairs::read(&config.general).expect("TLS files");
        let job = Job {
            puller: Arc::new(Puller::load(&config.general, &own, identity).expect("TLS files")),
            appender: Arc::clone(&ledger) as _,
            goal: Goal::Through(self.height.tip().expect("a block")),
            endpoints: Some(self.endpoints[..sources].to_vec()),
            anchor: None,
            has_quorum: false,
        };
        let started_at = Instant::now();
        drive(job, &mut NoWatcher).await.expect("all blocks");
        let rate = self.megabytes / started_at.elapsed().as_secs_f64();
        assert_eq!(ledger.reader().height(), self.height);
        drop(ledger);
        fs::remove_dir_all(&data).expect("the folder should be removable");
        rate
    }

    async fn stop(self) {
        for node in self.nodes {
            node.stop().await;
        }
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "megabytes are reported without fractions"
)]
fn megabytes(bytes: usize) -> f64 {
    bytes as f64 / 1e6
}

/// Builds the envelopes for a block of this size.
fn envelopes(network: &Network, kib: usize) -> Vec<Bytes> {
    let signer = network.signer();
    let payload = || Bytes::from((0..700).map(|_| rand::random()).collect::<Vec<u8>>());
    let one = signer.transaction(payload()).bytes.len();
    let count = (kib << 10).div_ceil(one);
    (0..count).map(|_| signer.transaction(payload()).bytes).collect()
}

/// Hard-links the segment files, which is safe because nothing is appended to them.
fn link_segments(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(from).expect("a folder") {
        let path = entry.expect("the folder entry should be readable").path();
        let name = to.join(path.file_name().expect("a name"));
        if path.is_dir() {
            link_segments(&path, &name);
        } else {
            fs::hard_link(&path, &name).expect("a link");
        }
    }
}

fn source_config(msp: &Path, tls: &Path, data: &Path, port: u16) -> Config {
    let (msp, tls, data) = (msp.display(), tls.display(), data.display());
    parse(&format!(
        "
General:
  ListenAddress: 127.0.0.1
  ListenPort: {port}
  TLS: {{Enabled: true, PrivateKey: {tls}/server.key, Certificate: {tls}/server.crt, RootCAs: [{tls}/ca.crt]}}
  LocalMSPDir: {msp}
  LocalMSPID: OrdererMSP
FileLedger: {{Location: {data}}}
Admin: {{ListenAddress: 127.0.0.1:0}}
"
    ))
}

/// Configures a node without a client listener. The node shares its certificate with the sources, and would otherwise
/// mistake them for itself.
fn puller_config(msp: &Path, tls: &Path, data: &Path) -> Config {
    let (msp, tls, data) = (msp.display(), tls.display(), data.display());
    parse(&format!(
        "
General:
  Cluster: {{ClientCertificate: {tls}/server.crt, ClientPrivateKey: {tls}/server.key}}
  LocalMSPDir: {msp}
  LocalMSPID: OrdererMSP
FileLedger: {{Location: {data}}}
"
    ))
}

fn parse(text: &str) -> Config {
    Config::parse(Path::new("/etc/orderer.yaml"), text, &BTreeMap::new()).expect("settings")
}
