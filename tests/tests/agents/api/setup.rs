//! A setup that would make funds inaccessible or stop all agents is rejected before it reaches the channel. A signature
//! that does not count produces a warning.

use prost::Message as _;
use services::modules::relay;
use services::wire::setup::Setup;
use tokio::runtime::Runtime;

use super::*;

#[test]
fn setup_stranding_stake_or_stopping_agents_is_rejected() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let mut bank = members.agent("bank");
    bank.launch();
    bank.wait_until_ready();
    runtime.block_on(async {
        begin(&members, &bank)
            .await
            .expect("the setup and the initial funding should succeed");
        let mut api = api(&bank).await;
        issue(&mut api, account(&members, "bank"), 100)
            .await
            .expect("money");
    });
    bank.succeed(&["relay", "stake", EURO, "30", "--key", "stake"]);

    let refused = submit(&runtime, &members, &bank, |next| {
        next.modules.retain(|module| module.name != relay::NAME);
    });
    for part in ["`relay`", "30 eur", "next: "] {
        assert!(refused.message().contains(part), "{refused}");
    }
    let refused = submit(&runtime, &members, &bank, |next| next.modules[0].version = 99);
    for part in ["version 99 of `all modules`", "next: "] {
        assert!(refused.message().contains(part), "{refused}");
    }
}

#[test]
fn ineffective_signature_is_added_with_warning() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let mut bank = members.agent("bank");
    bank.launch();
    bank.wait_until_ready();
    let settings = members.settings("bank");
    let file = settings.folder.join("setup.yaml");
    std::fs::write(&file, bank.run(&["setup", "make"]).stdout).expect("a file");
    let users = settings
        .folder
        .with_file_name("crypto/peerOrganizations/bank.example/users");
    for (user, msp_id, counts) in [
        ("Admin", "bank", true),
        ("User1", "bank", false),
        ("Admin", "bnak", false),
    ] {
        let msp = users.join(format!("{user}@bank.example/msp"));
        let [file, connection, msp] =
            [&file, &settings.connection, &msp].map(|path| path.to_str().expect("text"));
        let output = bank.run(&[
            "setup", "sign", file, "-c", connection, "--msp-id", msp_id, "--msp", msp,
        ]);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{stderr}");
        assert!(
            stderr.contains("\nsequence: "),
            "the setup is not shown: {stderr}"
        );
        assert_eq!(
            stderr.contains("does not count"),
            !counts,
            "{user} of {msp_id}: {stderr}"
        );
    }
}

/// Submits an edited setup and returns the rejection.
fn submit(runtime: &Runtime, members: &Members, bank: &Agent, edit: impl FnOnce(&mut Setup)) -> Status {
    let mut signed = members.setup(&["bank"]);
    let mut next = Setup::decode(signed.body.clone()).expect("a setup");
    edit(&mut next);
    signed.body = next.encode_to_vec().into();
    let request = SubmitSetupRequest {
        setup: Some(signed),
        ..SubmitSetupRequest::default()
    };
    let submitted = runtime.block_on(async { api(bank).await.submit_setup(request).await });
    submitted.expect_err("it would do harm")
}
