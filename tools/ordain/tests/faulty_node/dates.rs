//! Reads ranges of dates from nodes and from backups (`docs/spec/time.md` §5).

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
