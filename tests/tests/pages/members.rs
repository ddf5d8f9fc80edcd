//! Runs `docs/operating/members.md` and `replace-ca.md`. Each organisation uses only its own keys and admin listeners.

use std::sync::mpsc::{self, TryRecvError};
use std::time::Duration;

use crate::runbook::{Runbook, free_address};

/// Leaves CPU time for the tests that run in parallel.
const LOAD_INTERVAL: Duration = Duration::from_millis(100);
const SIGN: &str = "Review and sign a plan";
const ADMIT: &str = "Admit an organisation";
const REMOVE: &str = "Remove an organisation";
const CREATE: &str = "Create another channel";
const REPLACE: &str = "Procedure";
const STOPPED: &str = "If the command stops for the peers";

fn consortium(page: &str, consensus: &str) -> Runbook {
    let mut book = Runbook::open(page, 7);
    book.run(include_str!("members.sh"));
    book.run(&format!("found_channel {consensus}"));
    book
}

fn follow_as(book: &mut Runbook, members: &[u32], heading: &str, number: u32) {
    for member in members {
        book.run(&format!("as_member {member}"));
        book.follow(heading, number);
    }
}

/// Runs `procedure` while long-lived clients of two members submit. Every submission must succeed.
fn under_load(book: &mut Runbook, procedure: impl FnOnce(&mut Runbook)) {
    let files = ["org1", "org2"].map(|member| book.folder().join(member).join("connection.json"));
    let (running, stopped) = mpsc::channel::<()>();
    let load = std::thread::spawn(move || {
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let clients = files.map(|file| sdk::Client::open(file).unwrap());
            let round = || futures::future::try_join_all(clients.iter().map(|client| client.submit("load")));
            while stopped.try_recv() == Err(TryRecvError::Empty) {
                round().await.unwrap();
                tokio::time::sleep(LOAD_INTERVAL).await;
            }
            round().await.unwrap();
        });
    });
    procedure(book);
    drop(running);
    load.join().expect("no submission should fail");
}

fn change_members(consensus: &str) {
    let mut book = consortium("members.md", consensus);
    under_load(&mut book, |book| {
        let created = book.run("start_member 4 6-7");
        let fingerprint = created
            .lines()
            .find(|line| line.starts_with("fingerprint"))
            .unwrap();
        let review = book.follow(ADMIT, 1);
        assert!(
            review.contains(fingerprint) && review.contains("Org4MSP 2)"),
            "{review}"
        );
        follow_as(book, &[2], SIGN, 0);
        // Two signatures would suffice for the first step.
        book.run("refused 'signatures are missing' config submit $PLAN --yes");
        follow_as(book, &[3], SIGN, 0);
        follow_as(book, &[1], ADMIT, 3);
        book.run("ordain config add-member $MEMBER --dry-run | grep 'step 2 of 2'");
        follow_as(book, &[4], ADMIT, 4);
        book.run("ordain config fetch");
        book.follow(ADMIT, 5);
        book.run("order");
        if consensus == "etcdraft" {
            book.run("claim_leaving_nodes");
        }

        follow_as(book, &[1], CREATE, 1);
        book.run("with_previous_hash > forged; refused 'not a copy' config sign forged");
        book.run("refused 'not a copy' config submit forged --yes");
        // Member 4 joins without signing.
        follow_as(book, &[2], SIGN, 0);
        follow_as(book, &[1], CREATE, 3);
        book.repeat(CREATE, 3);
        follow_as(book, &[2, 4], CREATE, 3);
        book.run("order --channel second");
        book.run("as_member 3; refused 'not a member' config submit $PLAN --yes");
        admit_to_second_channel(book);
        book.run("ordain channel create third --plan ../third.plan");

        book.run("as_member 1");
        let review = book.follow(REMOVE, 1);
        assert!(review.contains("Org4MSP is also a member of second"), "{review}");
        follow_as(book, &[2, 3], SIGN, 0);
        let removal = book.follow(REMOVE, 3);
        let tolerated = if consensus == "bft" { 2 } else { 3 };
        let warning = format!("down from {tolerated} of 7");
        assert_eq!(removal.matches(&warning).count(), 1, "{removal}");
        book.run("as_member 1");
        book.repeat(REMOVE, 3);
        book.run("refused 'no member Org4MSP' config remove-member Org4MSP --dry-run");
        book.run("refused 'not a copy' config sign ../third.plan");
        // A signer without a connection cannot check the copy.
        book.run("(cd /; ordain config sign $ROOT/third.plan --sign-as Org1MSP=$(echo $ROOT/org1/crypto/*/*/users/Admin*/msp))");
        book.run("refused 'not a copy' config submit ../third.plan --yes");
        book.run(
            "as_member 4; until ordain status --once 2>&1 | grep -q 'if it was removed'; do sleep 0.2; done",
        );
    });
    book.finish_except("Admit a member without nodes");
}

/// The connection file has no genesis block of this channel, from which to learn the other members' nodes.
fn admit_to_second_channel(book: &mut Runbook) {
    book.run("as_member 1; ordain config add-member ../org3/Org3MSP.json --channel second --output $PLAN");
    follow_as(book, &[2, 4], SIGN, 0);
    book.run("ordain config submit $PLAN --yes");
    book.run("as_member 3; cp ../org1/second.block .");
    book.run("ordain config submit $PLAN --yes; order --channel second");
}

fn replace_ca(book: &mut Runbook) {
    book.run("as_member 1; cp -rL crypto/*/*/users/User1*/msp ../old-user; add_application");
    book.run("ordain channel create second --plan $PLAN --without Org3MSP");
    book.run("as_member 2; ordain config sign $PLAN; ordain config submit $PLAN --yes");
    book.run("as_member 1; ordain config submit $PLAN --yes; order --channel second");
    under_load(book, |book| {
        follow_as(book, &[1], REPLACE, 1);
        book.run("refused 'still from an old CA' config replace-ca --finish --yes");
        follow_as(book, &[3, 2], REPLACE, 2);
        // A signer that submits the plan early must do no harm.
        book.run("if ordain channel info | grep -q 'BFT member'; then refused 'must restart' config submit $PLAN --yes; fi");
        book.run("ordain config submit $PLAN --yes --peers-restarted");
        follow_as(book, &[1], STOPPED, 0);
        follow_as(book, &[1], REPLACE, 3);
        for node in [1, 2] {
            book.run("refused 'still uses a certificate' config replace-ca --finish --yes");
            book.follow_on(&[node], REPLACE, 4);
            book.run("await_ready");
        }
        book.follow(REPLACE, 5);
    });
    for channel in ["mychannel", "second"] {
        book.run(&format!("order --channel {channel}"));
        book.run(&format!(
            "refused FORBIDDEN config fetch --channel {channel} --msp ../old-user"
        ));
    }
    book.run("check_application; ordain backup -o verified.blocks");
}

#[test]
fn raft_members_change_under_load() {
    change_members("etcdraft");
}

#[test]
fn bft_members_change_under_load() {
    change_members("bft");
}

/// Members 1 and 2 have two nodes each, and member 3 has one.
fn remove_obstructing_member(book: &mut Runbook, leaving: u32) {
    let other = if leaving == 2 { 3 } else { 2 };
    book.run(&format!("as_member {leaving}; obstruct Org{leaving}MSP"));
    book.run(&format!(
        "as_member 1; ordain config remove-member Org{leaving}MSP --output $PLAN"
    ));
    follow_as(book, &[other], SIGN, 0);
    book.run(&format!(
        "as_member {leaving}; change_own_policy Org{leaving}MSP Later"
    ));
    follow_as(book, &[1], REMOVE, 3);
    book.run("order; ordain config fetch > config.json");
    book.run(&format!("if grep Org{leaving}MSP config.json; then false; fi"));
}

#[test]
fn raft_member_cannot_obstruct_its_removal() {
    remove_obstructing_member(&mut consortium("members.md", "etcdraft"), 2);
}

#[test]
fn bft_member_cannot_obstruct_its_removal() {
    remove_obstructing_member(&mut consortium("members.md", "bft"), 3);
}

#[test]
fn separate_organisations_migrate_to_bft_with_a_plan() {
    let mut book = consortium("members.md", "etcdraft");
    book.run("as_member 1; ordain config migrate-to-bft --output $PLAN");
    book.run("refused 'signatures are missing' config submit $PLAN --yes");
    follow_as(&mut book, &[2], SIGN, 0);
    // Another member resumes the plan in maintenance mode.
    book.run("sed '/^    \"/{x;s/^/x/;/xx/{x;d};x;s/,$//}' $PLAN > first.plan; ordain config submit first.plan --yes");
    book.run("as_member 3; ordain config submit $PLAN --yes | grep 'step 1 of 3: no longer pending'");
    book.run("order; ordain channel info | grep 'BFT member'");
}

#[test]
fn plan_with_a_failing_later_step_changes_nothing() {
    let mut book = consortium("members.md", "etcdraft");
    book.run("as_member 1; ordain config fetch > ../before.json");
    book.run("ordain config remove-member Org2MSP --output $PLAN");
    follow_as(&mut book, &[3], SIGN, 0);
    book.run("as_member 2; refused 'step 2 of 2: .* would not satisfy' config submit $PLAN --yes");

    book.run("start_member 4 6; as_member 1; ordain config add-member $MEMBER --output $PLAN");
    follow_as(&mut book, &[2, 3], SIGN, 0);
    book.run("for NODE_DIR in $ROOT/org2/orderer?; do systemctl stop orderer; done; as_member 1");
    book.run("until ordain config explain $PLAN 2>&1 | grep 'is not active'; do sleep 0.2; done");
    book.run("refused 'step 2 of 2: .* quorum' config submit $PLAN --yes --wait-max 1s");
    book.run("ordain config fetch | cmp - ../before.json");
}

#[test]
fn raft_ca_is_replaced_in_two_channels_under_load() {
    let mut book = consortium("replace-ca.md", "etcdraft");
    replace_ca(&mut book);
    book.finish();
}

#[test]
fn bft_ca_is_replaced_in_two_channels_under_load() {
    let mut book = consortium("replace-ca.md", "bft");
    replace_ca(&mut book);
    book.finish();
}

#[test]
#[ignore = "needs Fabric's peer in ORDAIN_PEER"]
fn fabric_peer_follows_a_ca_replacement() {
    for consensus in ["etcdraft", "bft"] {
        let mut book = consortium("replace-ca.md", consensus);
        book.run(include_str!("peer.sh"));
        let address = free_address();
        book.run(&format!(
            "as_member 2; start_peer {address} Org2MSP crypto/*/*/users/Admin*/msp orderer1/tls $GENESIS"
        ));
        replace_ca(&mut book);
        book.run("await_peer");
    }
}

/// On Raft, the peer must also accept the configs with the placeholder organisation.
#[test]
#[ignore = "needs Fabric's peer in ORDAIN_PEER"]
fn fabric_peer_follows_a_removal() {
    for (consensus, leaving) in [("etcdraft", 2), ("bft", 3)] {
        let mut book = consortium("members.md", consensus);
        book.run(include_str!("peer.sh"));
        let address = free_address();
        book.run(&format!(
            "as_member 1; start_peer {address} Org1MSP crypto/*/*/users/Admin*/msp orderer1/tls $GENESIS"
        ));
        remove_obstructing_member(&mut book, leaving);
        book.run("await_peer");
    }
}
