//! Every command of the agent that prints another member's text escapes it. The rules allow only visible ASCII in the
//! names of assets, services, modules and resolution types, and in the addresses of suppliers.

use serde_json::Value;
use services::wire::setup::Voter;
use tests::fixture::command::{CONTROL_TEXT, assert_escaped, ended_with, stderr};

use super::keys::{output, words};
use super::*;

#[track_caller]
fn assert_all_escaped(agent: &Agent, commands: &[&str]) {
    for command in commands {
        assert_escaped(command, &ended_with(0, &agent.run(&words(command))));
    }
}

#[test]
fn note_is_escaped() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, north, south]) = start(&runtime);
    let payee = account(&members, "south");
    north.succeed(&[
        "asset",
        "transfer",
        EURO,
        "1",
        "--to",
        &payee,
        "--new-account",
        "--note",
        CONTROL_TEXT,
        "--key",
        "note",
    ]);
    runtime.block_on(until("south has the transfer", async || {
        output(&south, &["statement"]).contains(r"\u{1b}[8m")
    }));
    assert_all_escaped(&south, &["statement --json"]);
    // In a pipe, CSV keeps the line break of a quoted field.
    assert_escaped(
        "statement",
        &output(&south, &["statement"]).replace("\nforged\"", "\""),
    );
    let json = output(&south, &["statement", "--json"]);
    let booking: Value = serde_json::from_str(json.lines().last().expect("a booking")).expect("JSON");
    assert_eq!(booking["note"], CONTROL_TEXT);
    assert_escaped("an error", &stderr(&south.run(&["balance", CONTROL_TEXT])));
}

#[test]
fn unit_and_resolution_are_escaped() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut members = Members::new();
    runtime.block_on(members.start());
    let [mut bank, mut south] = ["bank", "south"].map(|name| members.agent(name));
    for agent in [&mut bank, &mut south] {
        agent.launch();
        agent.wait_until_ready();
    }
    let setup = members.edited_setup(&["bank"], |setup| {
        CONTROL_TEXT.clone_into(&mut setup.assets[0].unit);
        let voter = |name: &str| Voter {
            organisation: name.to_owned(),
            power: 1,
            ..Voter::default()
        };
        setup.voters = ["bank", "south"].map(voter).into();
    });
    let request = SubmitSetupRequest {
        setup: Some(setup),
        ..SubmitSetupRequest::default()
    };
    let submitted = runtime.block_on(async { api(&bank).await.submit_setup(request).await });
    submitted.expect("the setup should be accepted");

    // A value with ASCII controls would be shown in hexadecimal.
    let value = format!("value={}", CONTROL_TEXT.replace(char::is_control, ""));
    let vote = ["resolutions", "vote", "kv_set", "key=rate", &value, "--json"];
    runtime.block_on(until("the setup is active", async || {
        bank.run(&vote).status.success()
    }));
    let resolution: Value = serde_json::from_str(&output(&bank, &vote)).expect("JSON");
    let id = resolution["id"].as_str().expect("an ID");
    let show = format!("resolutions show {id}");
    runtime.block_on(until("south has the resolution", async || {
        south.run(&words(&show)).status.success()
    }));
    let commands = [
        "asset list",
        "asset list --json",
        "setup show",
        "setup show --json",
        &show,
    ];
    assert_all_escaped(&south, &commands);
    south.succeed(&["resolutions", "vote", id]);
    runtime.block_on(until("the value is set", async || {
        south.run(&words("resolutions value rate")).status.success()
    }));
    assert_all_escaped(
        &south,
        &["resolutions value rate", "resolutions value rate --json"],
    );
}
