//! The reports of `doctor`, `/readyz` and other commands.

use tests::fixture::http::Caller;
use tokio::runtime::Runtime;

use super::*;

#[test]
fn guard_doctor_reports_unknown_organisation() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let mut bank = members.agent("bank");
    bank.append_settings("  GuardFor: [north, suoth]\n");
    bank.launch();
    bank.wait_until_ready();
    let stdout = String::from_utf8(bank.run(&["doctor", "--json"]).stdout).expect("text");
    assert!(stdout.contains("Channel.GuardFor lists suoth"), "{stdout}");
    assert!(!stdout.contains("Channel.GuardFor lists north"), "{stdout}");
}

#[test]
fn agent_without_its_only_orderer_warns_and_is_not_ready() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let mut bank = members.agent("bank");
    let operations = Caller::plain(
        &bank
            .operations()
            .to_string()
            .parse()
            .expect("the address should be valid"),
    );
    let status = async || operations.get("/readyz").await.expect("a response").0;
    bank.launch();
    bank.wait_until_ready();
    runtime.block_on(until("the gate opens", async || status().await == 200));
    let current = bank.run(&["balance"]);
    assert_eq!(String::from_utf8_lossy(&current.stderr), "");
    let findings = String::from_utf8(bank.run(&["doctor"]).stdout).expect("text");
    assert!(findings.contains("the file lists only one orderer"), "{findings}");

    bank.kill();
    members.node.kill();
    bank.launch();
    bank.wait_until_ready();
    let stale = bank.run(&["balance"]);
    assert_eq!((stale.status, stale.stdout), (current.status, current.stdout));
    let warning = String::from_utf8_lossy(&stale.stderr);
    assert!(warning.contains("may be out of date"), "{warning}");
    assert_eq!(runtime.block_on(status()), 503);

    members.node.start();
    runtime.block_on(until("the gate opens again", async || status().await == 200));
}
