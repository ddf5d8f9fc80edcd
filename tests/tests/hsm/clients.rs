//! `ordain` and an agent, with `pkcs11.yaml` in their MSP folders.

use std::fs;

use client::crypto::KeyType;
use sdk::{Address, ConnectionFile};
use tests::fixture::agent::Agent;
use tests::fixture::clients::until;
use tests::fixture::cluster::check::TIMEOUT;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::assert_has;
use tests::fixture::http::Caller;
use tests::fixture::members::{EURO, Members, set_up};

use crate::softhsm::{PIN, SoftHsm};

/// The administrator, the client and the node share one token.
#[tokio::test(flavor = "multi_thread")]
async fn ordain_signs_updates_and_envelopes_with_token_keys() {
    let hsm = SoftHsm::behind_proxy(0);
    let mut cluster = Cluster::new(&ClusterSpec {
        key: KeyType::P256,
        ..ClusterSpec::with_members(1)
    });
    hsm.take_key(&cluster.node_msp(0));
    hsm.configure(&mut cluster.members[0].node);
    for msp in [cluster.admin_msp(), cluster.client_msp()] {
        hsm.take_key(&msp);
        hsm.name_in(&msp, PIN);
    }
    cluster.launch(&[0]);
    cluster.join(&[0]).await;
    cluster.leader().await;

    cluster.configure(0, &["set-batch", "--absolute-bytes", "5000000"]);
    cluster.until_height(0, 2).await;
    fs::write(cluster.folder().join("data"), "from the token").unwrap();
    let connection = cluster.connection_file(0).display().to_string();
    let broadcast = || cluster.ordain(&["broadcast", "-c", &connection, "data"]);
    let output = broadcast();
    assert!(output.status.success(), "{output:?}");
    cluster.until_height(0, 3).await;

    hsm.name_in(&cluster.client_msp(), &format!("{PIN}7"));
    let output = broadcast();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{stderr}");
    assert_has(&stderr, "pkcs11.yaml: token \"ForOrdain\" rejected the PIN");
    assert!(!stderr.contains(PIN), "{stderr}");
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_keeps_unsigned_message_across_kill() {
    let (hsm, mut members) = (SoftHsm::behind_proxy(0), Members::new());
    members.start().await;
    let north = members.member("north").await;
    set_up(&members, &north, &["north"]).await;
    let file = ConnectionFile::read(&members.settings("bank").connection).unwrap();
    hsm.take_key(&file.identity.msp);
    hsm.name_in(&file.identity.msp, PIN);
    let mut bank = members.agent("bank");
    bank.launch();
    bank.wait_until_ready();
    let balance = |bank: &Agent| String::from_utf8(bank.run(&["balance", "--json"]).stdout).unwrap();
    bank.succeed(&["asset", "issue", EURO, "7000000", "--key", "first"]);
    assert_has(&balance(&bank), "7000000");

    let operations: Address = bank.operations().to_string().parse().unwrap();
    let caller = Caller::plain(&operations);
    for (amount, sum, is_killed) in [("10", "7000010", false), ("200", "7000210", true)] {
        hsm.unplug();
        let mut issue = bank.spawn(&["asset", "issue", EURO, amount, "--key", amount]);
        let statement = || String::from_utf8(bank.run(&["statement"]).stdout).unwrap();
        until("a message that waits", TIMEOUT, || {
            statement().contains("open issue")
        })
        .await;
        let (status, body) = caller.get("/readyz").await.unwrap();
        assert_eq!(status, 503, "{body}");
        assert_has(&body, "HSM signing failed");
        if is_killed {
            bank.kill();
            hsm.plug_in();
            bank.launch();
            bank.wait_until_ready();
        } else {
            hsm.plug_in();
        }
        until("the money", TIMEOUT, || balance(&bank).contains(sum)).await;
        assert!(issue.wait().unwrap().success() || is_killed);
    }
    assert!(!bank.log().contains(PIN));
}
