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

#[test]
fn refused_agent_is_advised_to_check_its_identity() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let (path, mut bank) = (members.settings("bank").connection, members.agent("bank"));
    let mut file = sdk::ConnectionFile::read(&path).expect("a connection file");
    file.identity.msp_id = "bnak".to_owned();
    file.write(&path).expect("a file");
    bank.launch();
    bank.wait_until_ready();
    // The command and the running agent each report their own refusal.
    runtime.block_on(until("both findings have the advice", async || {
        let findings = String::from_utf8(bank.run(&["doctor"]).stdout).expect("text");
        findings.matches("next: check `identity`").count() == 2
    }));
}

#[test]
fn replaced_certificates_are_reloaded_or_need_a_restart() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let (settings, mut bank) = (members.settings("bank"), members.agent("bank"));
    bank.launch();
    bank.wait_until_ready();
    let expired = testca::Authority::new("ca").issue_between("bank", 2020, 2021);
    let file = sdk::ConnectionFile::read(&settings.connection).expect("a connection file");
    let tls = settings.tls.expect("TLS files");
    std::fs::write(file.identity.msp.join("signcerts/0.pem"), &expired.certificate).expect("a file");
    std::fs::write(tls.certificate, &expired.certificate).expect("a file");
    std::fs::write(tls.key, &expired.key).expect("a file");
    runtime.block_on(until("the reload", async || {
        bank.log().contains("certificate of the partner listener")
    }));
    let findings = String::from_utf8(bank.run(&["doctor", "--json"]).stdout).expect("text");
    for code in ["agent_certificate_expired", "agent_restart_required"] {
        assert!(findings.contains(code), "{findings}");
    }
}

#[test]
fn relay_cas_are_reported_as_loaded() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let file = members.settings("bank").connection.with_file_name("back-end.pem");
    let write = |until| {
        let trusted = testca::Authority::new("ca").issue_between("back-end", 2020, until);
        std::fs::write(&file, trusted.certificate).expect("a file");
    };
    write(2021);
    let mut bank = members.agent("bank");
    bank.append_settings(&format!("\nRelay:\n  TLS:\n    RootCAs: [{}]\n", file.display()));
    bank.launch();
    bank.wait_until_ready();
    write(2099);
    let findings = String::from_utf8(bank.run(&["doctor", "--json"]).stdout).expect("text");
    for text in ["back-end.pem", "agent_restart_required"] {
        assert!(findings.contains(text), "{findings}");
    }
}

#[test]
fn agent_outlives_its_only_listed_orderer() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::with_nodes(3);
    runtime.block_on(members.start());
    let path = members.settings("bank").connection;
    let mut file = sdk::ConnectionFile::read(&path).expect("a connection file");
    file.orderers.truncate(1);
    file.write(&path).expect("a file");
    members.node.kill();
    let mut bank = members.agent("bank");
    let operations = Caller::plain(&bank.operations().to_string().parse().expect("an address"));
    bank.launch();
    bank.wait_until_ready();
    runtime.block_on(until("the gate opens", async || {
        operations.get("/readyz").await.expect("a response").0 == 200
    }));
}

#[test]
fn partner_whose_ca_is_only_in_the_channel_config_is_reachable() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let mut south = members.agent("south");
    south.launch();
    south.wait_until_ready();
    let stdout = String::from_utf8(members.agent("north").run(&["doctor", "--json"]).stdout).expect("text");
    assert!(
        stdout.contains("partner south") && !stdout.contains("peer_unreachable"),
        "{stdout}"
    );
}
