//! A member with many payment channels, whose agent is a separate process.
//!
//! ```text
//! first run: the agent applies all opens and guards the channels ──> it exits ──> a partner registers an old state
//! second run, measured: from startup until the latest state is in a block
//! ```

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use bytes::Bytes;
use devnet::process::READY;
use devnet::{Log, Process};
use prost::Message as _;
use rustix::process::Signal;
use sdk::broadcast::{Acknowledge, BroadcastOptions, submit_all};
use sdk::connection_file::ConnectionFile;
use services::account::AccountKey;
use services::fold::{Code, Writes};
use services::member::{Member, MemberSettings, OWN};
use services::modules::settlement;
use services::modules::settlement::states::CLOSE;
use services::payments::record_key;
use services::replica::Replica;
use services::store::Store;
use services::wire::payments::Pair as Record;
use services::wire::settlement::settlement_message::Kind;
use services::wire::settlement::{Close, Closer, Part, Register, SettlementMessage};
use tests::fixture::binaries;
use tests::fixture::cpu::CpuTimes;
use tests::fixture::members::EURO;
use tests::fixture::{memory, ports};
use tokio::time::{Instant, sleep, timeout};

use super::pair::{FIRST, Pair};
use super::{channel, row};

const CHANNELS: u64 = 10_000;
/// Key seed for the partner, which is the same in all payment channels.
const PARTNER: [u8; 32] = [200; 32];
/// Number of blocks whose cost is measured.
const BLOCKS: u32 = 60;
const TIMEOUT: Duration = Duration::from_secs(30);
/// Interval over which an agent is checked for idleness, and the CPU time that it may use in that interval.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const REST: Duration = Duration::from_millis(25);

pub(crate) async fn run() {
    let (members, bank) = channel().await;
    let partner = AccountKey::from_seed(PARTNER);
    let issued = bank.issue(EURO, partner.account(), FIRST * CHANNELS).await;
    assert_eq!(issued.expect("the request should get a response"), Code::Ok);
    let (busy, idle) = (members.settings("north"), members.settings("south"));
    let tag = *bank.replica().channel();
    let pair = |number| Pair::new(&tag, [partner.clone(), busy.key.clone()], number);
    let pairs: Vec<Pair> = (0..CHANNELS).map(pair).collect();
    open(&busy, &pairs).await;
    let folder = busy.folder.join(bank.channel().as_str());
    write_records(&folder, &pairs).await;
    let agent = start(&busy);
    rest(&agent).await;
    stop(&agent);

    // The agent processes the payment channels in this order.
    let last = pairs
        .iter()
        .max_by(|a, b| a.id.cmp(&b.id))
        .expect("the list should not be empty");
    register_old(&bank, &partner, last).await;
    let started_at = Instant::now();
    let agent = start(&busy);
    let responded = wait_until_refuted(bank.replica(), &last.id);
    timeout(TIMEOUT, responded).await.expect("the agent answers");
    row(
        &format!(
            "start of an agent with {CHANNELS} guarded payment channels, until an old state is answered"
        ),
        &format!("{:.2} s", started_at.elapsed().as_secs_f64()),
        "2 s",
    );
    rest(&agent).await;
    let megabytes = |bytes| bytes / 1_000_000;
    row(
        "its memory",
        &format!(
            "{} MB, {} at most since its start",
            megabytes(memory::resident_bytes(agent.id())),
            megabytes(memory::peak_bytes(agent.id()))
        ),
        "300 MB",
    );
    let other = start(&idle);
    rest(&other).await;
    let [with, without] = block_cost(&bank, &members.settings("bank"), [&agent, &other]).await;
    row(
        "CPU time of an agent for a block",
        &format!("{with:.2?}"),
        &format!("as with no payment channel: {without:.2?}"),
    );
}

/// Opens all payment channels on the ordering channel.
async fn open(settings: &MemberSettings, pairs: &[Pair]) {
    let file = ConnectionFile::read(&settings.connection).expect("a connection file");
    let (signer, targets) = (
        file.signer().expect("an identity"),
        file.targets().expect("a node"),
    );
    let connection = targets[0].connect().await.expect("the node serves");
    let options = BroadcastOptions {
        acknowledge: Some(Acknowledge::Committed),
        in_flight_max: 1000,
    };
    let open = |pair: &Pair| signer.message(settlement::NAME, pair.open()).bytes;
    let ordered = submit_all(&connection, options, pairs.iter().map(open)).await;
    assert_eq!(ordered.expect("all envelopes should be ordered"), CHANNELS);
}

/// Writes the records that the member would have after some payments.
async fn write_records(folder: &Path, pairs: &[Pair]) {
    let record = |pair: &Pair| {
        let record = Record {
            params: Some(pair.params.clone()),
            part: Part::Follower.into(),
            complete: Some(pair.state(2, FIRST)),
            ..Record::default()
        };
        (record_key(&pair.id), Some(record.encode_to_vec()))
    };
    fs::create_dir_all(folder).expect("a folder");
    let store = Store::open(&folder.join(OWN)).expect("a store");
    let records: Writes = pairs.iter().map(record).collect();
    store
        .write(records)
        .await
        .expect("the disk should have free space");
}

/// Closes a payment channel as the partner, with an outdated state.
async fn register_old(bank: &Member, partner: &AccountKey, pair: &Pair) {
    let close = Close { id: pair.id.clone() }.encode_to_vec();
    let closer = Closer {
        part: Part::Leader.into(),
        signature: partner.sign(CLOSE, bank.replica().channel(), &close),
    };
    let register = Register {
        id: pair.id.clone(),
        closer: Some(closer),
        ledger: Some(pair.state(1, 1)),
        subs: Vec::new(),
    };
    let message = SettlementMessage {
        kind: Some(Kind::Register(register)),
    };
    let submitted = bank.submitter().submit(b"old", settlement::NAME, &message).await;
    assert_eq!(submitted.expect("the request should get a response"), Code::Ok);
}

/// Waits until the newest state is registered in the dispute.
async fn wait_until_refuted(replica: &Replica, id: &Bytes) {
    let mut position = replica.position();
    loop {
        position.mark_unchanged();
        let channel = replica.read(|state| settlement::payment_channel(state, id));
        let dispute = channel
            .expect("the state should be readable")
            .and_then(|channel| channel.dispute);
        let newest = dispute.and_then(|dispute| dispute.ledger);
        if newest.is_some_and(|newest| newest.version == 2) {
            return;
        }
        position.changed().await.expect("the replica should keep running");
    }
}

/// Starts a member's agent, connected only to its ordering channel.
fn start(settings: &MemberSettings) -> Process {
    let folder = &settings.folder;
    let text = format!(
        "
Folder: .
API: {{ListenAddress: 127.0.0.1:{}}}
Operations: {{ListenAddress: 127.0.0.1:{}}}
Channel: {{Connection: connection.json}}
",
        ports::free(),
        ports::free()
    );
    fs::write(folder.join("agent.yaml"), text).expect("settings");
    fs::write(folder.join("account.key"), hex::encode(settings.key.seed())).expect("a key");
    let mut command = Command::new(binaries::agent());
    command
        .arg("--config")
        .arg(folder.join("agent.yaml"))
        .stdin(Stdio::null());
    let log = Log::append(&folder.join("agent.log")).expect("a log");
    Process::start(command, log).expect("the agent starts")
}

fn stop(agent: &Process) {
    agent
        .signal(Signal::TERM)
        .expect("the child process should accept signals");
    let ended = agent
        .wait_for_end(TIMEOUT)
        .expect("the child's status should be readable");
    assert!(
        ended.is_some(),
        "the process did not exit:\n{}",
        agent.log().text()
    );
}

/// Waits until an agent is ready and idle.
async fn rest(agent: &Process) {
    assert!(
        agent.wait_for(READY, TIMEOUT),
        "the process did not become ready:\n{}",
        agent.log().text()
    );
    let end = Instant::now() + TIMEOUT;
    loop {
        let before = CpuTimes::for_process(agent.id());
        sleep(POLL_INTERVAL).await;
        if CpuTimes::for_process(agent.id()).since(&before).total() < REST {
            return;
        }
        assert!(Instant::now() < end, "the agent did not become idle");
    }
}

/// Returns the CPU time that each of two agents uses for the same blocks.
async fn block_cost(bank: &Member, settings: &MemberSettings, agents: [&Process; 2]) -> [Duration; 2] {
    let client = sdk::Client::open(&settings.connection).expect("a connection file");
    let height = || bank.replica().position().borrow().height;
    let before = agents.map(|agent| CpuTimes::for_process(agent.id()));
    let first = height();
    for _ in 0..BLOCKS {
        client
            .submit("of no module")
            .await
            .expect("the envelope should be ordered");
    }
    let blocks = u32::try_from(height() - first)
        .expect("the count should be small")
        .max(1);
    [0, 1].map(|index: usize| {
        let used = CpuTimes::for_process(agents[index].id()).since(&before[index]);
        used.total() / blocks
    })
}
