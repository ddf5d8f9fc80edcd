//! Runs the commands of `docs/operating/migrate.md`. A hand-back creates the volume, so Fabric itself is not needed.

use crate::runbook::Runbook;

const TAKE_OVER: &str = "ORDERER_FILELEDGER_FABRICDATA=take-over";

#[test]
fn page_commands_take_over_tune_and_hand_back_a_node() {
    let mut book = Runbook::open("migrate.md", 1);
    book.run(&format!("{TAKE_OVER} start_network; order"));
    book.run("systemctl stop orderer; orderer ledger hand-back --fabric-version 3; rm -r $DATA/_ordain");
    book.run("mkdir $DATA/index; touch $DATA/index/CURRENT $DATA/index/LOCK");
    book.follow("Take over a node", 1);
    book.follow("Take over a node", 2);
    book.run(&format!("{TAKE_OVER} systemctl start orderer"));
    book.verify("Take over a node", 4);
    book.follow("After the migration", 3);
    book.run("systemctl stop orderer; rm -r $DATA/chains/?Ordain*");
    book.follow("If files were deleted", 0);
    let settings = [1, 2, 4]
        .map(|step| book.follow("After the migration", step))
        .concat();
    assert!(!settings.contains("do not match any key"), "{settings}");
    book.run("systemctl start orderer; order; ordain deliver > before");
    book.follow("Go back to Fabric", 1);
    book.follow("Free the disk space", 0);
    book.follow("Go back to Fabric", 2);
    book.run(&format!(
        "rm -r $DATA/_ordain; {TAKE_OVER} systemctl start orderer"
    ));
    book.verify("Take over a node", 4);
    book.run("ordain deliver | cmp before");
    book.finish();
}

#[test]
fn system_channel_creates_channels_after_a_round_trip() {
    for consensus in ["solo", "etcdraft"] {
        let mut book = Runbook::open("migrate.md", 1);
        book.run(&format!("CONSENSUS={consensus}"));
        book.run(include_str!("system_network.sh"));
        book.run("on_node 1");
        for (name, version) in [("mychannel", "--fabric-version 2.5"), ("second", "")] {
            book.run(&format!("{TAKE_OVER} systemctl start orderer"));
            book.run("until ordain channel list > list.log 2>&1; do sleep 0.2; done");
            book.run(&format!(
                "ordain channel create {name}; order; systemctl stop orderer"
            ));
            book.run(&format!(
                "orderer ledger hand-back {version}; rm -r $DATA/_ordain"
            ));
            // The ledger identifies the system channel, also without Fabric 2.5's default for this setting.
            book.run("export ORDERER_GENERAL_BOOTSTRAPMETHOD=none");
        }
    }
}
