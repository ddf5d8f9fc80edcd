//! Runs `docs/operating/users.md` and `certificates.md` for one member with generated CAs and one with OpenSSL CAs.

use crate::runbook::{Runbook, free_address, read_page};

const OWN_KEY: &str = "Keep the key on the user's machine";
const ADMIT: &str = "Admit a member without nodes";
const RENEW: &str = "Renew certificates from your own CA";
const NEW_KEYS: &str = "New keys";
const OWN_NEW_KEYS: &str = "New keys with your own CA";
const READ_ONLY: &str = "Make a user read-only";
const RENEW_GENERATED: &str = "Renew generated certificates";
const SUCCEED: &str = "Replace an administrator";

fn open(nodes: usize, command: &str) -> Runbook {
    let mut book = Runbook::open("users.md", nodes)
        .with_page("certificates.md")
        .with_page("members.md")
        .with_other_members();
    book.run(include_str!("routine.sh"));
    book.run(command);
    book
}

#[test]
#[ignore = "needs openssl"]
fn unfit_certificates_are_named_and_file_forms_accepted() {
    open(0, "unfit_certificates_and_file_forms");
}

#[test]
#[ignore = "needs openssl"]
fn rotated_cas_install_and_renewals_keep_names() {
    open(0, "rotated_cas_and_names");
}

#[test]
#[ignore = "needs curl, jq and openssl"]
fn raft_administrators_are_succeeded_and_lists_replaced() {
    succeed(open(2, "CA_KEY=rsa:2048; found etcdraft 1 2"), &[1]);
}

#[test]
#[ignore = "needs curl, jq and openssl"]
fn bft_administrators_are_succeeded_and_lists_replaced() {
    succeed(open(4, "CA_KEY=rsa:2048; found bft 1,2 3,4"), &[1, 2]);
}

/// The bank's administrator loses its directory, and the carrier's leaves. Each member has `nodes`.
fn succeed(mut book: Runbook, nodes: &[u32]) {
    let check = format!("check_succession {}", nodes.len());
    book.run("create_second_channel; keep_copy_of User1 bank.test; [ $(admits $ROOT/leaver) = 0 ]");
    book.run("NAME=Admin; keep_copy_of Admin bank.test; rm -r crypto/*/*/users/Admin@bank.test");
    book.follow(SUCCEED, 1);
    book.run("mkdir ../older; cp -a crypto *.json *.block ../older");
    assert!(book.follow(SUCCEED, 2).contains("--user User1"));
    book.follow(SUCCEED, 3);
    book.run("for file in ../older/connection*.json; do until refused \"$REVOKED\" write_as $file; do sleep 0.2; done; done");
    restart(&mut book, nodes);
    book.run(&check);
    book.verify(SUCCEED, 5);
    book.run("refused 'that user is revoked' ordain network add-user Admin --admin");
    book.follow("Add a user", 1);
    book.run("follow_as_alice; rm -r users/alice; NAME=alice");
    book.follow("Revoke a user", 1);
    book.run("check_alice_is_revoked");

    book.run("as_member carrier; NAME=Admin; keep_copy_of Admin carrier.test");
    book.run("ordain network add-user carol --admin --csr; install_for carol");
    book.follow("With your own CA", 0);
    restart(&mut book, nodes);
    book.run(&check);
    book.run("complete_lists_replace_each_other");
}

fn restart(book: &mut Runbook, nodes: &[u32]) {
    for node in nodes {
        book.follow_on(&[*node], SUCCEED, 4);
        book.run("order; await_ready");
    }
}

/// Returns the manual's commands for nodes that admit every certificate of the TLS CA.
fn documented_conversion() -> String {
    let page = read_page("security.md");
    let (_, section) = page
        .split_once("# Admit only administrators\n")
        .expect("the heading");
    let (_, block) = section.split_once("```sh\n").expect("a block");
    block.split_once("```").expect("its end").0.to_owned()
}

#[test]
#[ignore = "needs curl"]
fn sole_operator_converts_nodes_and_replaces_administrators() {
    let mut book = open(
        1,
        "start_network; ordain channel create second; order --channel second",
    );
    book.run(
        "sed -i s/admins.crt/ca.crt/ orderer1/orderer.yaml; rm -r orderer1/tls/admins.crt crypto/*/*/issued
         systemctl restart orderer; await_ready; NAME=Admin
         ordain network add-user erin --admin; MSP_ID=Org1MSP",
    );
    book.follow("Revoke a user", 1);
    book.run("ordain config set-anchor-peers Org1MSP peer.test:7051 --yes");
    book.run("MSP_ID=OrdererMSP; keep_copy_of Admin example.com; ordain network add-user carol --admin --org $MSP_ID");
    book.run("ordain config revoke $MSP_ID --user Admin --yes 2> ../warnings; grep admit-only-administrators ../warnings");
    book.run("[ $(admits $ROOT/leaver) = 2 ]");
    book.run(&documented_conversion());
    restart(&mut book, &[1]);
    book.run("check_succession 1; remote_successor_revokes");
}

#[test]
#[ignore = "needs openssl"]
fn handed_over_users_are_renewed_and_revoked() {
    let mut book = open(2, "found etcdraft 1 2; as_member carrier; renew_handed_over_user");
    book.follow("With your own CA", 0);
    book.run("for version in laptop renewed; do refused revoked write_as ../$version/connection.json; done");
    book.run("as_member bank; generated_ca_renews_handed_over_user");
}

#[test]
#[ignore = "needs openssl"]
fn read_only_user_cannot_write_or_endorse() {
    let mut book = open(2, "found etcdraft 1 2; admit_readers");
    book.follow(READ_ONLY, 2);
    book.follow_failing(READ_ONLY, 3, 1);
    book.run("openssl x509 -noout -subject -in users/alice/msp/signcerts/* | grep 'OU *= *client'");
}

#[test]
#[ignore = "needs curl and openssl"]
fn member_renews_a_node_and_gives_it_a_new_key() {
    let mut book = open(3, "found etcdraft 1,2 3; on_node 1; shorten_tls_certificate");
    book.follow("Renew a node's certificates", 1);
    book.run(
        "until ordain doctor > ../doctor.log 2>&1 && ! grep -q expires ../doctor.log; do sleep 0.2; done",
    );
    book.run(
        "mkdir -p ../exposed/tls; for kind in crt key; do cp orderer1/tls/server.$kind ../exposed/tls/client.$kind; done
         [ $(admits ../exposed) = 2 ]",
    );
    book.follow(NEW_KEYS, 1);
    book.follow(NEW_KEYS, 2);
    book.run("ln -s ../bank/updates ../carrier/updates; as_member carrier");
    book.follow(NEW_KEYS, 3);
    book.run("as_member bank");
    book.follow(NEW_KEYS, 4);
    book.follow(NEW_KEYS, 5);
    book.run("order; await_ready; until [ $(admits ../exposed) = 0 ]; do sleep 0.2; done");
    book.follow("Refresh a connection file", 0);
}

#[test]
fn revocation_names_the_channels_that_it_misses() {
    open(1, "start_network; revocation_acts_wherever_it_can");
}

#[test]
fn lists_of_nodes_follow_other_administrators() {
    let mut book = open(1, "start_network");
    book.run(&format!("other_administrators_leave {}", free_address()));
}

#[test]
fn revocations_outlast_plans_and_ca_replacement() {
    open(1, "revocations_outlast_plans_and_ca_replacement");
}

#[test]
fn system_channel_gets_revocations_and_stops_add_node() {
    open(2, "beside_a_system_channel");
}

#[test]
#[ignore = "needs openssl"]
fn users_are_added_and_revoked_on_every_channel() {
    let mut book = open(2, "found etcdraft 1 2; create_second_channel; mkdir $VAULT");
    book.follow("Keep generated CAs offline", 0);
    book.follow("Add a user", 1);
    book.follow("Add a user", 2);
    for step in 1..=3 {
        book.follow(OWN_KEY, step);
    }
    book.run("write_as users/bob/connection.json; [ ! -e users/bob/tls/client.crt ]");
    book.run("ordain network add-user carol --admin; (cd users/carol; ordain channel list)");
    book.run("ordain network add-user pay --agent agent.test:9051; [ -e users/pay/agent.yaml ]");

    book.run(
        "mv $VAULT $VAULT.offline
         refused 'stored offline' ordain network add-user dave; [ ! -e users/dave ]
         refused 'stored offline' ordain network add-node --only-files; [ ! -e orderer2 ]
         refused 'stored offline' ordain config revoke bank --user alice --yes
         refused 'stored offline' ordain crypto renew orderer1
         ordain network export; follow_as_alice; mv $VAULT.offline $VAULT",
    );
    book.follow("Revoke a user", 1);
    book.run("check_alice_is_revoked");
    book.follow_failing("Revoke a user", 2, 1);
    assert!(!book.repeat("Revoke a user", 1).contains("is in block"));
    book.run(&format!("revocation_tolerates_a_stopped_node {}", free_address()));
    book.run("ordain config revoke bank --user User1 --yes; refused 'is revoked' ordain doctor; refused revoked write_as connection.json");
    book.run("(cd users/carol; order)");

    book.run(
        "as_member carrier; refused 'pass --csr' ordain network add-user alice
         ordain network add-user alice --csr; sign_requests
         ordain network export --certificates requests/ca/alice*.pem; follow_as_alice
         issue ca requests/ca/alice@carrier.test.csr -days 400
         ordain network export --certificates requests/ca/alice*.pem",
    );
    book.follow("With your own CA", 0);
    book.run(
        "check_alice_is_revoked; ordain crypto renew --csr; [ ! -e requests/ca/alice@carrier.test.csr ]",
    );
    book.run("requests_get_only_what_is_granted; earlier_certificate_is_reported; renewed_ca_gets_a_plan");
}

#[test]
#[ignore = "needs openssl"]
fn members_grow_by_an_auditor_and_a_node() {
    let mut book = open(3, "found etcdraft 1 2; cd $ROOT");
    book.follow(ADMIT, 1);
    book.run(
        "as_member audit
         ordain network assemble ../bank/bank.json --output ../other | grep 'AuditMSP  no nodes'
         as_member bank; refused 'has nodes' ordain config add-member ../carrier/carrier.json --read-only --dry-run",
    );
    book.follow(ADMIT, 2);
    book.run("as_member carrier");
    book.follow(ADMIT, 3);
    book.run("as_member audit");
    book.follow(ADMIT, 4);
    book.run("check_auditor_only_reads; as_member carrier; add_node_with_own_ca");
}

#[test]
#[ignore = "needs faketime and openssl"]
fn raft_members_renew_before_and_after_expiry() {
    renew(open(3, "CA_KEY=rsa:2048; found etcdraft 1 2,3"), &[1]);
}

#[test]
#[ignore = "needs faketime and openssl"]
fn bft_members_renew_before_and_after_expiry() {
    renew(open(4, "CA_KEY=rsa:2048; found bft 1,2 3,4"), &[1, 2]);
}

/// The channel has no quorum without the carrier, whose certificates last 365 days.
fn renew(mut book: Runbook, bank_nodes: &[u32]) {
    book.run("ordain network add-user alice; move_to_day 300; as_member carrier; order");
    renew_with_old_keys(&mut book);
    book.run("order; move_to_day 400; order; await_ready; on_node 1");

    book.follow(OWN_NEW_KEYS, 1);
    book.run("cp orderer1/tls/server.key ../first.key; cp -rL orderer1/msp ../exposed; sign_requests");
    book.follow(OWN_NEW_KEYS, 2);
    rotate(&mut book, 1);
    book.run("refused differ cmp orderer1/tls/server.key ../first.key");
    book.follow(OWN_NEW_KEYS, 4);
    book.run("refused \"$REVOKED\" write_as connection.json --msp ../exposed; order; await_ready");

    book.run("move_to_day 800; ordain crypto renew --csr --new-key; sign_requests");
    assert!(book.repeat(OWN_NEW_KEYS, 2).contains("run this command again"));
    book.follow_on(&[1, 2], RENEW, 3);
    book.run("order; await_ready");
    assert!(book.follow(OWN_NEW_KEYS, 2).contains("ordain config rotate"));
    rotate(&mut book, 1);
    book.follow_on(&[2], NEW_KEYS, 2);
    rotate(&mut book, 2);

    book.run("move_to_day 3700");
    renew_with_old_keys(&mut book);
    book.run("as_member bank; ORG_MSP=$(echo crypto/*/*/msp)");
    book.follow(RENEW_GENERATED, 1);
    book.follow_on(bank_nodes, RENEW_GENERATED, 2);
    book.run("order; await_ready");
    book.follow(RENEW_GENERATED, 3);
    book.verify(RENEW_GENERATED, 4);
    book.run("cd users/alice; order");
}

fn renew_with_old_keys(book: &mut Runbook) {
    book.follow(RENEW, 1);
    book.run("sign_requests");
    book.follow(RENEW, 2);
    book.follow_on(&[1, 2], RENEW, 3);
}

fn rotate(book: &mut Runbook, node: u32) {
    book.run("on_behalf_of bank");
    book.follow(NEW_KEYS, 3);
    book.run(&format!("as_member carrier; on_node {node}"));
    book.follow(NEW_KEYS, 4);
    book.follow(OWN_NEW_KEYS, 3);
    book.run("order; await_ready");
}
