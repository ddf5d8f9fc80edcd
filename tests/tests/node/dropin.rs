//! Single-node behaviour that tools and scripts rely on (`docs/spec/dropin.md`) and that no other suite covers.

use std::collections::BTreeSet;
use std::fs;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use client::crypto::{self, KeyType, OrgKind, OrgPaths, OrgSpec};
use protos::SealedBlock;
use sdk::Address;
use sdk::broadcast::{Acknowledge, BroadcastOptions, submit_all};
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use tests::fixture::clients::commit;
use tests::fixture::cpu::CpuTimes;
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::process::Node;

/// Timeout for any step, allowing for a busy machine.
const TIMEOUT: Duration = Duration::from_mins(1);
/// Longer than the ten-year validity of certificates.
const LONG_AGO: Duration = Duration::from_hours(11 * 365 * 24);
/// State of a listening socket in `/proc/net/tcp`.
const LISTENING: &str = "0A";
const LOCALHOST: Ipv4Addr = Ipv4Addr::LOCALHOST;

async fn chain(network: &Network, signer: EnvelopeSigner) -> Vec<SealedBlock> {
    let seek = Seek::range(Position::Oldest, Position::Newest);
    let mut stream = DeliverStream::new(&network.connect().await, signer, seek, Resume::NEVER);
    let mut blocks = Vec::new();
    while let Some(block) = stream.next().await.expect("a block") {
        blocks.push(block);
    }
    blocks
}

/// Returns the addresses that a process listens on, according to the kernel.
fn listeners(node: &Node) -> BTreeSet<String> {
    let process = Path::new("/proc").join(node.id().to_string());
    let links = fs::read_dir(process.join("fd")).expect("its open files");
    let links = links.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    let sockets: BTreeSet<String> = links.map(|link| link.to_string_lossy().into_owned()).collect();
    let mut found = BTreeSet::new();
    for table in ["net/tcp", "net/tcp6"] {
        let text = fs::read_to_string(process.join(table)).expect("its sockets");
        for line in text.lines().skip(1) {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let is_its = sockets.contains(&format!("socket:[{}]", fields[9]));
            if fields[3] == LISTENING && is_its {
                found.insert(fields[1].to_owned());
            }
        }
    }
    found
}

/// Formats an address as in `/proc/net/tcp`.
fn as_the_kernel_writes(address: SocketAddrV4) -> String {
    let ip = u32::from_ne_bytes(address.ip().octets());
    format!("{ip:08X}:{:04X}", address.port())
}

#[test]
fn node_listens_only_on_configured_addresses() {
    let mut network = Network::new(&NetworkSpec::default());
    network.node.start();
    let addresses = [
        network.address(),
        network.admin_address(),
        network.operations_address(),
    ];
    let ports = addresses.map(Address::port);
    let expected_addresses = ports.map(|port| as_the_kernel_writes(SocketAddrV4::new(LOCALHOST, port)));
    assert_eq!(listeners(&network.node), BTreeSet::from(expected_addresses));
}

/// Generates a copy of the orderer organisation with the same names and expired certificates.
fn expired_twin(network: &Network) -> OrgPaths {
    let org = OrgSpec::new(OrgKind::Orderer, "orderers.example", KeyType::Ed25519);
    let org = org.with_node("o1", &["localhost", "127.0.0.1"]);
    let folder = network.node.folder().join("expired");
    let made = crypto::make(&folder, &[org], SystemTime::now() - LONG_AGO);
    made.expect("identities").remove(0)
}

#[test]
fn node_starts_with_expired_tls_certificate() {
    let mut network = Network::new(&NetworkSpec::default());
    let [msp, tls] = network.node_folders();
    let twin = expired_twin(&network);
    for file in ["server.crt", "server.key"] {
        fs::copy(twin.node_tls("o1.orderers.example").join(file), tls.join(file)).expect("copied");
    }
    let admin = twin.user_msp(&twin.admin_name()).join("signcerts");
    copy_files(&admin, &msp.join("admincerts"));
    network.node.start();
    assert_warned(&network.node, "server.crt");
}

/// Asserts that a WARN line contains `text`.
fn assert_warned(node: &Node, text: &str) {
    let log = node.log();
    let mut warnings = log.lines().filter(|line| line.contains(" WARN "));
    assert!(
        warnings.any(|line| line.contains(text)),
        "no warning of {text}:\n{log}"
    );
}

#[test]
fn node_starts_with_expired_signing_certificate() {
    let mut network = Network::new(&NetworkSpec::default());
    let [msp, _] = network.node_folders();
    let twin = expired_twin(&network).node_msp("o1.orderers.example");
    for part in ["signcerts", "keystore"] {
        fs::remove_dir_all(msp.join(part)).expect("removed");
        copy_files(&twin.join(part), &msp.join(part));
    }
    network.node.start();
}

/// Copies the files of a folder into a new folder.
fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder");
    for entry in fs::read_dir(from).expect("files") {
        let entry = entry.expect("the folder entry should be readable");
        fs::copy(entry.path(), to.join(entry.file_name())).expect("copied");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_signer_is_accepted_without_expiry_checks() {
    let spec = NetworkSpec {
        has_expired_org: true,
        ..NetworkSpec::default()
    };
    let mut network = Network::new(&spec);
    let folder = network.node.folder().to_owned();
    let name = "ORDERER_GENERAL_AUTHENTICATION_NOEXPIRATIONCHECKS";
    network.node = Node::new(&folder).with_variable(name, "true");
    network.node.start();
    network.join().await;
    let expired = network.expired_signer();
    let envelope = expired.transaction(Bytes::from_static(b"late")).bytes;
    commit(&network.connect().await, vec![envelope])
        .await
        .expect("the envelope should be accepted");
    assert_eq!(chain(&network, expired).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn resent_envelope_is_ordered_again() {
    let mut network = Network::new(&NetworkSpec::default());
    network.node.start();
    network.join().await;
    let envelope = network.signer().transaction(Bytes::from_static(b"again")).bytes;
    for _ in 0..2 {
        commit(&network.connect().await, vec![envelope.clone()])
            .await
            .expect("the envelope should be ordered");
    }
    let blocks = chain(&network, network.signer()).await;
    let entries: Vec<_> = blocks[1..]
        .iter()
        .map(|block| block.decode().expect("a block"))
        .collect();
    let data = entries
        .iter()
        .flat_map(|block| block.data.clone().unwrap_or_default().data);
    assert_eq!(data.filter(|entry| *entry == envelope).count(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn join_is_logged() {
    let mut network = Network::new(&NetworkSpec::default());
    network.node.start();
    network.join().await;
    let expected = "Created and started new channel fixture";
    network.node.wait_for(expected, TIMEOUT);
    let log = network.node.log();
    let offset = |text: &str| log.find(text).unwrap_or_else(|| panic!("no {text:?} in\n{log}"));
    assert!(offset("Joining channel fixture") < offset(expected), "{log}");
}

/// Number of connections, and number of envelopes that each connection sends sequentially.
const CONNECTIONS: usize = 50;
const ENVELOPES_EACH: usize = 100;

/// `docs/spec/dropin.md` §7: each envelope gets its own block.
#[tokio::test(flavor = "multi_thread")]
async fn fifty_sequential_clients_exceed_500_envelopes_per_second() {
    let mut spec = NetworkSpec::default();
    spec.batch.max_message_count = 1;
    let mut network = Network::new(&spec);
    network.node.start();
    network.join().await;
    let mut clients = Vec::new();
    for _ in 0..CONNECTIONS {
        let signer = network.signer();
        let envelopes = (0..ENVELOPES_EACH).map(|_| signer.transaction(Bytes::from_static(b"small")).bytes);
        clients.push((network.connect().await, envelopes.collect::<Vec<_>>()));
    }
    let node = network.node.id();
    let (used, waited) = (CpuTimes::for_process(node), CpuTimes::waits_for_process(node));
    let started_at = Instant::now();
    let streams: Vec<_> = clients
        .into_iter()
        .map(|(connection, envelopes)| {
            tokio::spawn(async move {
                let one_at_a_time = BroadcastOptions {
                    acknowledge: Some(Acknowledge::Accepted),
                    in_flight_max: 1,
                };
                submit_all(&connection, one_at_a_time, envelopes).await
            })
        })
        .collect();
    for stream in streams {
        let responded = stream
            .await
            .expect("no task should panic")
            .expect("all are accepted");
        assert_eq!(responded, ENVELOPES_EACH as u64);
    }
    let elapsed = started_at.elapsed();
    let used = CpuTimes::for_process(node).since(&used).total();
    let waited = CpuTimes::waits_for_process(node).since(&waited).longest();
    // The requirement assumes two free cores. Waiting for a CPU does not count, but the node's work must fit on them.
    let elapsed = elapsed.saturating_sub(waited).max(used / 2);
    let sent = u32::try_from(CONNECTIONS * ENVELOPES_EACH).expect("a count");
    let rate = f64::from(sent) / elapsed.as_secs_f64();
    assert!(rate > 500.0, "{rate:.0} a second");
    let height = u64::from(sent) + 1;
    let deadline = Instant::now() + TIMEOUT;
    while network
        .admin()
        .info(network.channel())
        .await
        .expect("the request should get a response")
        .height
        < height
    {
        assert!(Instant::now() < deadline, "not all of them are blocks");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
