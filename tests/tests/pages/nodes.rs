//! Runs `docs/operating/nodes.md` with two channels.

use crate::runbook::Runbook;

const ADD: &str = "Add a node";
const REMOVE: &str = "Remove or replace a node";
const TAKE_OVER: &str = "Replace a node at the same address";
const MOVE: &str = "Move or rename a node";

fn open(nodes: usize, commands: &str) -> Runbook {
    let mut book = Runbook::open("nodes.md", nodes).with_other_members();
    book.run(include_str!("nodes.sh"));
    book.run(commands);
    book
}

/// Creates node `number` of the current member at the spare address `position`, and starts it.
fn create_node(book: &mut Runbook, number: u32, position: u32) {
    book.run(&format!("NEW_NODE=$(spare {position})"));
    book.follow(ADD, 1);
    book.run(&format!(
        "if [ -d requests ]; then install_certificates; fi; select_node {number} $NEW_NODE"
    ));
    book.follow(ADD, 2);
}

/// Has shop sign the plan of bank, submits it with the given step, and returns the review.
fn sign_and_submit(book: &mut Runbook, heading: &str, number: u32) -> String {
    book.run("as_member shop");
    let review = book.follow(ADD, 4);
    book.run("as_member bank");
    let submitted = book.follow(heading, number);
    assert!(!submitted.contains("== "), "{submitted}");
    review
}

fn change_nodes(setup: &str) {
    let mut book = open(8, setup);
    book.run("cp bank.json ../outdated.json");
    create_node(&mut book, 2, 5);
    book.run("NODE=$(spare 1)");
    let written = book.follow(REMOVE, 1);
    assert!(
        written.contains("second, step 1 of ") && !written.contains("== "),
        "{written}"
    );
    book.run(
        "ordain config update-member --remove $NODE --dry-run --verbose | grep 'server TLS' > /dev/null",
    );
    // The auditor is in one channel.
    book.run("as_member audit");
    assert!(book.follow(ADD, 4).contains("steps for second are skipped"));
    assert!(sign_and_submit(&mut book, REMOVE, 2).contains("server TLS"));
    book.repeat(REMOVE, 2);
    book.run("select_node 1 $NODE; systemctl stop orderer; check_nodes $(spare 5) $(spare 1)");
    book.run("refused 'may have been added later' ordain config update-member ../outdated.json --dry-run");

    book.run("select_node 2 $(spare 5); NEW_NODE=127.0.0.2:$(spare 6 | cut -d : -f 2); MOVED=$NEW_NODE");
    book.follow(MOVE, 1);
    book.run("install_certificates");
    book.follow(MOVE, 2);
    book.follow(MOVE, 3);
    sign_and_submit(&mut book, MOVE, 4);
    book.run("check_nodes $MOVED $(spare 5)");

    book.run("NODE=$MOVED");
    book.follow(REMOVE, 1);
    sign_and_submit(&mut book, REMOVE, 2);
    book.run("systemctl stop orderer; order --channel second -c users/alice/connection.json");
    book.run("ordain config fetch | grep -c '\"bank\": {' | grep -x 1");

    create_node(&mut book, 3, 7);
    book.follow(ADD, 3);
    sign_and_submit(&mut book, ADD, 5);
    book.run("for channel in mychannel second; do lists $channel $NEW_NODE; order --channel $channel; done");
}

/// The plan replaces a dead node, and then the read-only auditor gets a node and gives it up.
fn replace_dead_node_and_equip_auditor(consensus: &str) {
    let mut book = open(6, &format!("found {consensus}"));
    book.run("select_node 1 $(spare 1); systemctl stop orderer; rm -r orderer1");
    create_node(&mut book, 2, 5);
    book.run("NODE=$(spare 1)");
    book.follow(REMOVE, 1);
    sign_and_submit(&mut book, REMOVE, 2);
    book.run("check_nodes $(spare 5) $(spare 1); leave_second_channel $(spare 5); as_member audit");

    create_node(&mut book, 1, 6);
    book.follow(ADD, 3);
    book.run("as_member bank");
    assert!(book.follow(ADD, 4).contains("audit is read-only"));
    book.run("as_member shop; ordain config submit $PLAN --sign --yes | grep 'waits for the operator'");
    book.run("as_member audit");
    book.follow(ADD, 5);
    book.run("lists mychannel $NODE; await_ready; echo x | refused FORBIDDEN ordain broadcast");

    book.follow(REMOVE, 1);
    book.run("as_member bank");
    book.follow(ADD, 4);
    book.run("as_member audit");
    book.follow(REMOVE, 2);
    book.run("systemctl stop orderer; ordain config fetch | grep -c '\"audit\": {' | grep -x 1");
}

#[test]
fn raft_member_replaces_moves_removes_and_adds_nodes() {
    change_nodes("found etcdraft");
}

#[test]
fn bft_member_replaces_moves_removes_and_adds_nodes() {
    change_nodes("found bft");
}

#[test]
#[ignore = "needs openssl"]
fn raft_member_with_rsa_cas_changes_nodes() {
    change_nodes("use_rsa_cas; found etcdraft");
}

#[test]
#[ignore = "needs openssl"]
fn bft_member_with_rsa_cas_changes_nodes() {
    change_nodes("use_rsa_cas; found bft");
}

#[test]
fn dead_raft_node_is_replaced_and_auditor_gets_one() {
    replace_dead_node_and_equip_auditor("etcdraft");
}

#[test]
fn dead_bft_node_is_replaced_and_auditor_gets_one() {
    replace_dead_node_and_equip_auditor("bft");
}

/// `steps` is the number of updates for each channel.
fn replace_at_the_same_address_and_revoke(consensus: &str, steps: usize) {
    let setup = format!("found {consensus}; select_node 1 $(spare 1); systemctl stop orderer");
    let mut book = open(4, &setup);
    book.run("mv orderer1 ../lost");
    book.follow(TAKE_OVER, 1);
    book.run("select_node 2 $NODE; systemctl start orderer");
    let written = book.follow(TAKE_OVER, 2);
    assert!(!written.contains("last step"), "{written}");
    assert!(
        written.contains(&format!("mychannel, step 1 of {steps}:")),
        "{written}"
    );
    sign_and_submit(&mut book, REMOVE, 2);
    book.verify(REMOVE, 4);
    book.run("echo x | refused 'revoked\\|FORBIDDEN' ordain broadcast --msp ../lost/msp");
    book.run("MSP_ID=bank; NODE_DIR=../lost");
    book.follow(REMOVE, 3);
}

#[test]
fn member_replaces_a_node_at_its_address_and_revokes_it() {
    replace_at_the_same_address_and_revoke("etcdraft", 3);
}

#[test]
fn bft_node_is_replaced_at_its_address_in_one_update() {
    replace_at_the_same_address_and_revoke("bft", 2);
}

#[test]
fn one_operator_reuses_an_address_and_moves_but_cannot_copy_a_node() {
    let mut book = open(5, "found_alone");
    for task in ["reuse_address", "move_node", "copy_node"] {
        book.run(task);
    }
}

#[test]
fn newest_consenter_can_be_replaced_at_its_address() {
    open(4, "found_alone; reuse_address").run("reuse_address_again");
}

#[test]
fn repeated_replacement_revokes_the_superseded_node() {
    open(4, "found_alone; replace_without_the_ca_first");
}

#[test]
fn plan_revokes_a_node_that_no_channel_keeps() {
    open(4, "found_alone; discard_node").run("retire_node");
}

#[test]
fn plan_revokes_no_certificate_that_is_in_use() {
    open(4, "found_alone; keep_used_certificates");
}

#[test]
fn files_of_other_members_are_not_trusted() {
    let mut book = open(5, "found etcdraft");
    for task in ["append_step", "admit_again", "join_unknown_channel"] {
        book.run(task);
    }
}

#[test]
fn one_of_two_consenters_cannot_move() {
    open(3, "found_pair; needed_node_cannot_move");
}

#[test]
fn replace_consenter_needs_evidence_of_a_move() {
    open(4, "found_alone; move_with_replace_consenter");
}

#[test]
fn revocation_skips_a_channel_that_the_member_has_left() {
    open(4, "found etcdraft; revoke_after_leaving_second_channel");
}

#[test]
fn corrected_move_of_a_sole_node_leaves_one_address() {
    open(3, "corrected_move $(spare 2) $(spare 3)");
}

#[test]
fn both_members_learn_of_a_last_copy() {
    open(
        2,
        "export ORDERER_FILELEDGER_SEGMENTSIZE='16 KB'; found_pair; last_copy_is_reported",
    );
}

#[test]
fn doctor_shows_a_dead_node_as_one_problem() {
    open(3, "start_network; dead_node_is_one_problem");
}
