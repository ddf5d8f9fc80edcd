//! Runs the procedures of `docs/operating/bft.md`. `consenters.rs` runs the procedures that need a different network.

use crate::runbook::Runbook;

#[test]
fn bft_runbooks_survive_a_leader_crash_and_change_members() {
    let mut book = Runbook::open("bft.md", 4);
    book.follow("Create a BFT network", 0);

    book.run("kill -9 $(cat orderer1.pid)");
    book.run("echo 'without node 1' | ordain broadcast --acknowledge committed");
    book.follow_failing("The leader fails", 1, 3);
    book.run("start_node 1; until ordain status --once > status.log 2>&1; do sleep 0.2; done");
    book.verify("The leader fails", 3);

    book.run("NODE4=$(address address 4)");
    book.run(
        "ordain config remove-consenter $NODE4 --yes
         ordain config add-consenter $NODE4 --tls-cert orderer4/tls/server.crt --yes \\
             --identity OrdererMSP:orderer4/msp/signcerts/orderer4.example.com-cert.pem
         echo hello | ordain broadcast --acknowledge committed",
    );
    book.follow("Tuning the options", 0);
    book.finish_except("From Raft to BFT");
}
