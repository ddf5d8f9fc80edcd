//! Runs the procedures of `docs/operating/upgrade.md` on three nodes while a client submits envelopes.
//!
//! Both packages are placeholders for the current binary, so this tests the rolling restart and not a change of version.

use crate::runbook::Runbook;

const PACKAGES: &str = r#"
touch new.deb previous.deb
PACKAGE=new.deb PREVIOUS_PACKAGE=previous.deb
dpkg() { test "$1" = --install && test -f "$2"; }
"#;
const START_CLIENT: &str = r#"
touch acknowledged
while [ ! -e enough ]; do
    echo line | ordain broadcast --acknowledge committed >> acknowledged 2>> client.log || sleep 0.1
done &
CLIENT=$!
await_progress() {
    GOAL=$(($(wc -l < acknowledged) + 3))
    until [ "$(wc -l < acknowledged)" -ge $GOAL ]; do sleep 0.2; done
}
await_progress
"#;
const LIST_LEADER_LAST: &str = r"
for node in 1 2 3; do
    on_node $node
    echo $(ordain channel info --admin $ADMIN | grep -c ', leads in term') $node
done | sort | cut -d ' ' -f 2
";
const CHECK_ACKNOWLEDGED: &str = r"
touch enough
wait $CLIENT
for node in 1 2 3; do
    on_node $node
    order --orderer $NODE
    ordain deliver --orderer $NODE --json > chain.json
    for id in $(cat acknowledged); do grep -q $id chain.json; done
done
";
const STOP_THIRD_NODE: &str = r"
on_node 3
systemctl stop orderer
on_node 2
order --orderer $NODE
";

#[test]
fn rolling_upgrade_and_rollback_lose_no_acknowledged_envelope() {
    let mut book = Runbook::open("upgrade.md", 3);
    book.run("start_network");
    book.run(PACKAGES);
    book.run(START_CLIENT);
    book.follow("Before the upgrade", 2);
    book.verify("Before the upgrade", 3);
    let nodes = book.run(LIST_LEADER_LAST);
    for node in nodes.lines() {
        book.run(&format!("on_node {node}"));
        book.follow("Upgrade each node", 1);
        book.follow("Upgrade each node", 2);
        book.follow("Upgrade each node", 3);
        book.verify("Upgrade each node", 4);
        book.run("await_progress");
    }
    for node in nodes.lines() {
        book.run(&format!("on_node {node}"));
        book.follow("Roll back", 1);
        book.verify_all_well("Roll back", 2, 3);
        book.run("await_progress");
    }
    book.run(CHECK_ACKNOWLEDGED);
    book.run(STOP_THIRD_NODE);
    book.follow_failing("Can a node stop?", 0, 3);
    book.run("for node in 1 2; do on_node $node; systemctl stop orderer; done");
    for node in 1..=3 {
        let log = book.folder().join(format!("net/orderer{node}/orderer.log"));
        let log = std::fs::read_to_string(log).expect("a log");
        let error = log.lines().find(|line| line.contains("ERRO"));
        assert_eq!(error, None, "node {node}");
        assert_eq!(
            log.matches("Received signal: 15 (terminated)").count(),
            3,
            "node {node}"
        );
    }
    book.finish();
}
