//! Reads ranges of dates from nodes and from backups (`docs/spec/time.md` §5).

use protos::wire::orderer::ConsensusType;
use serde_json::Value;

use super::*;

const DAY_MILLIS: u64 = 86_400_000;
const NODES: &str = "-c connection.json";
const BACKUP: &str = "--backup all.blocks --genesis genesis.block";

/// Appends two blocks at noon of each of these days of January 1970. Consenter 1 signs the time `faulty`, if there is one.
fn with_days(
    mut chain: SignedChain,
    days: impl IntoIterator<Item = u64>,
    faulty: Option<u64>,
) -> SignedChain {
    for day in days {
        let noon = day * DAY_MILLIS - DAY_MILLIS / 2;
        chain.times = [faulty.unwrap_or(noon), noon, noon, noon];
        chain = chain.with_data(2, "entry");
    }
    chain
}

impl Network {
    fn serve_and_back_up(&self, chain: &SignedChain) {
        self.serve(&chain.blocks, &chain.blocks);
        succeed(self.folder.path(), "backup -c connection.json -o all.blocks");
    }

    fn delivered(&self, arguments: &str) -> Vec<Value> {
        let printed = succeed(self.folder.path(), &format!("deliver {arguments}"));
        printed
            .lines()
            .map(|line| serde_json::from_str(line).unwrap())
            .collect()
    }

    fn numbers(&self, arguments: &str) -> Vec<u64> {
        let blocks = self.delivered(arguments);
        blocks
            .iter()
            .map(|block| block["number"].as_u64().unwrap())
            .collect()
    }

    /// Asserts that the command fails before it prints a block.
    fn assert_refuses(&self, arguments: &str, status: i32, reason: &str) {
        let output = ordain(self.folder.path(), &format!("deliver {arguments}"));
        let error = stderr(&output);
        assert_eq!(output.status.code(), Some(status), "{arguments}: {error}");
        assert!(
            output.stdout.is_empty() && error.contains(reason),
            "{arguments}: {error}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dates_select_the_same_blocks_despite_a_byzantine_signer() {
    let network = Network::start().await;
    let chain = with_days(network.raft.bft_from_genesis(), [1, 2], Some(900 * DAY_MILLIS));
    network.serve_and_back_up(&with_days(chain.with_updates(1), [4, 5], Some(1)));
    for source in [NODES, BACKUP] {
        let numbers = |range| network.numbers(&format!("{source} {range}"));
        assert_eq!(numbers("--from 1970-01-02 --to 1970-01-04"), [3, 4, 5, 6, 7]);
        assert_eq!(numbers("--from 1970-01-03 --to 1970-01-03"), [0; 0]);
        assert_eq!(numbers("--from 1970-01-05T13:00+01:00"), [8, 9]);
        assert_eq!(numbers("--to 1970-01-01T12:00"), [0, 1, 2]);
        network.assert_refuses(&format!("{source} --from 01/02/1970"), 2, "2027-01-31");
        network.assert_refuses(
            &format!("{source} --from 1970-01-02 --to 1970-01-01"),
            2,
            "later than",
        );
    }
    network.assert_refuses(&format!("{NODES} --from 2999-01-01 --follow"), 2, "in the future");
    let blocks = network.delivered(NODES);
    assert_eq!(blocks, network.delivered(BACKUP));
    assert_eq!(blocks[0]["time"], Value::Null);
    assert_eq!(blocks[9]["time"], "1970-01-05T12:00:00.000Z");
}

#[tokio::test(flavor = "multi_thread")]
async fn boundary_among_untimed_blocks_is_refused() {
    let network = Network::start().await;
    network.serve_and_back_up(&with_days(network.raft.clone().with_data(5, "old"), 2..=4, None));
    for source in [NODES, BACKUP] {
        network.assert_refuses(&format!("{source} --from 1970-01-02"), 1, "within blocks 1 to 5");
        assert_eq!(
            network.numbers(&format!("{source} --from 1970-01-03 --to 1970-01-03")),
            [8, 9]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn former_raft_key_cannot_redate_the_blocks_of_a_bft_channel() {
    let network = Network::start().await;
    let before = with_days(network.raft.clone(), [1], None);
    let real = with_days(before.clone().migrated(), 2..=4, None);
    network.serve(&with_days(before, 20..=24, None).blocks, &real.blocks);
    let range = "--from 1970-01-03 --to 1970-01-03";
    assert_eq!(network.numbers(&format!("{NODES} {range}")), [6, 7]);
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_backup_cannot_pass_for_a_whole_range() {
    let network = Network::start().await;
    let folder = network.folder.path();
    network.serve_and_back_up(&with_days(network.raft.clone(), 1..=3, None));
    let report = "complete up to block 6 and 1970-01-03T12:00:00.000Z";
    assert!(stderr(&ordain(folder, &format!("deliver {BACKUP}"))).contains(report));
    for range in [
        "--to 1970-01-03",
        "--from 1970-01-04",
        "--to 7",
        "--from 7",
        "--from next",
    ] {
        network.assert_refuses(&format!("{BACKUP} {range}"), 1, "may lack blocks");
    }
    let other = format!("--backup all.blocks --genesis {}", "0".repeat(64));
    network.assert_refuses(&other, 1, "another genesis block");

    let mut bytes = fs::read(folder.join("all.blocks")).unwrap();
    fs::write(folder.join("all.blocks"), &bytes[..bytes.len() - 20]).unwrap();
    let torn = ordain(folder, &format!("deliver {BACKUP}"));
    assert!(!torn.status.success() && stderr(&torn).contains("ends within block 6"));
    assert_eq!(
        network.numbers(&format!("{BACKUP} --from 1970-01-02 --to 1970-01-02")),
        [3, 4]
    );

    let time = bytes.windows(4).rposition(|marker| marker == b"time").unwrap();
    bytes[time + 7] ^= 1;
    fs::write(folder.join("all.blocks"), bytes).unwrap();
    network.assert_refuses(BACKUP, 1, "invalid signatures on block 6");
}

/// Appends one block for each of these times.
fn with_times(mut chain: SignedChain, times: &[u64]) -> SignedChain {
    for time in times {
        chain.times = [*time; 4];
        chain = chain.with_data(1, "entry");
    }
    chain
}

#[tokio::test(flavor = "multi_thread")]
async fn redated_raft_blocks_cannot_hide_a_bft_range() {
    let network = Network::start().await;
    let raft = with_days(network.raft.clone(), 20..=25, None);
    network.serve_and_back_up(&with_days(raft.migrated(), 2..=4, None));
    for source in [NODES, BACKUP] {
        let range = format!("{source} --from 1970-01-03 --to 1970-01-03");
        assert_eq!(network.numbers(&range), [16, 17]);
        let notes = stderr(&ordain(network.folder.path(), &format!("deliver {range}")));
        assert!(!notes.contains("one orderer's key"), "{notes}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn range_that_rests_on_one_key_says_so() {
    let network = Network::start().await;
    network.serve_and_back_up(&with_days(network.raft.clone(), 1..=3, None));
    let notes = |range| {
        stderr(&ordain(
            network.folder.path(),
            &format!("deliver {BACKUP} {range}"),
        ))
    };
    assert!(notes("--to newest").contains("one orderer's key"));
    let dated = notes("--to 1970-01-02");
    assert!(dated.contains("one orderer's key"), "{dated}");
    assert!(
        dated.contains("before block 5, which is dated 1970-01-03T12:00"),
        "{dated}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn block_from_the_future_does_not_end_a_range() {
    let network = Network::start().await;
    network.serve_and_back_up(&with_days(network.raft.clone(), [1, 400_000], None));
    for source in [NODES, BACKUP] {
        network.assert_refuses(&format!("{source} --to 1970-01-31"), 1, "within blocks 3 to 4");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bft_times_that_decrease_across_a_date_are_refused() {
    let network = Network::start().await;
    let day = DAY_MILLIS;
    let times = [1, day + 700, day - 100, day - 700, day + 900, 2 * day];
    network.serve_and_back_up(&with_times(network.raft.bft_from_genesis(), &times));
    for source in [NODES, BACKUP] {
        network.assert_refuses(&format!("{source} --to 1970-01-01"), 1, "within blocks 2 to 4");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_node_does_not_start_a_range_before_its_date() {
    let network = Network::start().await;
    let chain = with_days(network.raft.bft_from_genesis(), 1..=4, None);
    network.serve(&chain.blocks[..3], &chain.blocks);
    assert_eq!(
        network.numbers(&format!("{NODES} --from 1970-01-04 --to 8")),
        [7, 8]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn node_cannot_blank_times_by_removing_signatures() {
    let network = Network::start().await;
    for chain in [network.raft.clone(), network.raft.bft_from_genesis()] {
        let chain = with_days(chain, 1..=3, None);
        network.serve(&SignedChain::without_signatures(&chain.blocks, 3), &chain.blocks);
        assert_eq!(network.delivered(NODES)[3]["time"], "1970-01-02T12:00:00.000Z");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_that_ends_in_zeros_is_read() {
    let network = Network::start().await;
    network.serve_and_back_up(&with_days(network.raft.clone(), [1], None));
    let path = network.folder.path().join("all.blocks");
    fs::write(&path, [fs::read(&path).unwrap(), vec![0; 100]].concat()).unwrap();
    assert_eq!(network.numbers(BACKUP), [0, 1, 2]);
}

fn set_maintenance(chain: &mut SignedChain, is_on: bool) {
    chain.update(|config| {
        let groups = &mut config.channel_group.as_mut().unwrap().groups;
        let values = &mut groups.get_mut("Orderer").unwrap().values;
        let value = &mut values.get_mut("ConsensusType").unwrap().value;
        let mut consensus = ConsensusType::decode(value.clone()).unwrap();
        consensus.state = is_on.into();
        *value = consensus.encode_to_vec().into();
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn minute_that_repeats_after_a_reset_is_not_cut_short() {
    let network = Network::start().await;
    let at = |seconds: u64| DAY_MILLIS + seconds * 1_000;
    let mut chain = with_times(network.raft.clone(), &[0, 10, 20, 40, 45, 50, 55, 300].map(at));
    set_maintenance(&mut chain, true);
    chain.times = [at(0); 4];
    set_maintenance(&mut chain, false);
    network.serve_and_back_up(&with_times(chain, &[20, 40].map(at)));
    let numbers = network.numbers(&format!("{BACKUP} --to 1970-01-02T00:00:30"));
    assert_eq!(numbers.last(), Some(&11));
}
