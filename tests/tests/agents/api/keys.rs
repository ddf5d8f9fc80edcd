//! Commands with a key, and identical commands that run at the same time.

use tests::fixture::process::Node;
use tokio::runtime::Runtime;

use super::*;

pub(super) fn output(agent: &Agent, arguments: &[&str]) -> String {
    let output = agent.run(arguments);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// An exit status, and the JSON field `outcome`.
type Outcome = (i32, Option<&'static str>);
const FAILED: Outcome = (1, None);
const UNDECIDED: Outcome = (4, Some("undecided"));

fn assert_outcome(agent: &Agent, command: &str, (status, field): Outcome) {
    let output = agent.run(&command.split(' ').chain(["--json"]).collect::<Vec<_>>());
    let stderr = String::from_utf8_lossy(&output.stderr);
    let error = stderr
        .lines()
        .last()
        .unwrap_or_else(|| panic!("{command}: {output:?}"));
    let error: serde_json::Value = serde_json::from_str(error).expect("JSON");
    assert_eq!(
        (output.status.code(), error["outcome"].as_str()),
        (Some(status), field),
        "{command}: {stderr}"
    );
}

pub(super) fn restart(agent: &mut Agent) {
    agent.kill();
    agent.launch();
    agent.wait_until_ready();
}

#[test]
fn repeated_key_returns_the_first_outcome_after_a_crash() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, mut north, south]) = start(&runtime);
    let id = runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    let transfer = |amount, key| ["asset", "transfer", "eur", amount, "--to", "south", "--key", key];
    let first = output(&north, &transfer("500", "rent"));
    assert!(north.fail(&transfer("1500000", "house")).contains("POOR"));
    south.pause();
    let pay = ["payment", "send", "south", "7", "--key", "coffee"];
    let waiting = north.spawn_until_waiting(&pay);
    restart(&mut north);
    let (_, advice) = waiting.finish();
    assert!(advice.contains("--key \"coffee\""), "{advice}");
    south.resume();

    north.succeed(&pay);
    north.succeed(&["payment", "finish", &id]);
    north.succeed(&pay);
    assert_eq!(output(&north, &transfer("500", "rent")), first);
    assert!(north.fail(&transfer("501", "rent")).contains("other arguments"));
    // The account has the funds now.
    assert!(north.fail(&transfer("1500000", "house")).contains("POOR"));
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY - 507, 507]);
}

#[test]
fn queued_transfer_is_listed_and_ctrl_c_cancels_only_its_own() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (mut members, [_bank, mut north, _south]) = start(&runtime);
    let south = account(&members, "south");
    north.succeed(&[
        "asset",
        "transfer",
        "eur",
        "1",
        "--to",
        &south,
        "--new-account",
        "--key",
        "zeroth",
    ]);
    // A new agent has no stream to which it could write an order.
    north.kill();
    members.nodes().for_each(Node::kill);
    north.launch();
    runtime.block_on(until("it serves", async || {
        transport(north.api()).await.is_some()
    }));
    let transfer = |note, key| {
        [
            "asset", "transfer", "eur", "20", "--to", &south, "--note", note, "--key", key,
        ]
    };
    let first = north.spawn_until_waiting(&transfer("may", "first"));
    let queued = north.spawn_until_waiting(&transfer("june", "second"));
    let twin = north.spawn_until_waiting(&transfer("may", "twin"));
    for command in [twin, queued] {
        let (status, stderr) = command.interrupt();
        assert!(status == Some(130) && stderr.contains("cancelled"), "{stderr}");
    }

    members.nodes().for_each(Node::start);
    let (status, stderr) = first.finish();
    assert_eq!(status, Some(0), "{stderr}");
    assert!(!output(&north, &["payment", "list"]).contains("open:"));
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY - 21, 21]);
}

#[test]
fn script_can_tell_the_outcomes_apart() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, mut north, south]) = start(&runtime);
    let id = runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    let succeed = |command: &str| north.succeed(&command.split(' ').collect::<Vec<_>>());
    assert_outcome(&north, "payment send south 99999999 --key house", FAILED);
    assert_outcome(&north, "relay stake eur 99999999 --key stake", FAILED);
    south.pause();
    assert_outcome(&north, "payment send south 1 --key tea --timeout 6s", UNDECIDED);
    let with_key = "payment send south 10 --reference 17 --key 17";
    assert_outcome(&north, &format!("{with_key} --timeout 6s"), UNDECIDED);
    south.resume();
    succeed("payment send south 110 --reference 17 --key other");
    succeed("payment send south 1 --key tea");
    succeed(with_key);
    succeed(&format!("payment finish {id}"));
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY - 121, 121]);

    north.kill();
    assert_outcome(&north, with_key, UNDECIDED);
}

pub(super) fn words(command: &str) -> Vec<&str> {
    command.split(' ').collect()
}

#[test]
fn payments_with_different_keys_may_have_equal_amounts() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, mut north, south]) = start(&runtime);
    let id = runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    south.pause();
    let pay = |arguments: &str| format!("payment send south {arguments}");
    let abandon = |agent: &Agent, arguments| agent.spawn_until_waiting(&words(&pay(arguments))).interrupt();
    for arguments in [
        "7 --key seven",
        "250 --key a",
        "250 --key b",
        "10 --reference 17 --key c",
    ] {
        abandon(&north, arguments);
    }
    restart(&mut north);
    abandon(&north, "250 --key d");

    south.resume();
    for key in ["a", "b", "d"] {
        north.succeed(&words(&pay(&format!("250 --key {key} --timeout 2m"))));
    }
    assert_outcome(&north, &format!("payment finish {}", &id[..7]), FAILED);
    north.succeed(&["payment", "finish", &id[..8]]);
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY - 767, 767]);
}

#[test]
fn transfers_with_different_keys_may_have_equal_amounts() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (mut members, [_bank, north, _south]) = start(&runtime);
    let south = account(&members, "south");
    let transfer = |arguments| format!("asset transfer eur {arguments} --to {south} --new-account");
    north.succeed(&words(&transfer("1 --key first")));
    members.nodes().for_each(Node::kill);
    let pending = [
        "20 --key a",
        "20 --key b",
        "20 --key c",
        "7 --key e",
        "5 --note may --key d",
    ]
    .map(|arguments| north.spawn_until_waiting(&words(&transfer(arguments))));
    members.nodes().for_each(Node::start);
    for command in pending {
        let (status, stderr) = command.finish();
        assert_eq!(status, Some(0), "{stderr}");
    }
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY - 73, 73]);
}

#[test]
fn timeout_ends_every_command_of_a_frozen_agent() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (_members, [_bank, north, south]) = start(&runtime);
    runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    south.pause();
    let sent = north.spawn_until_waiting(&words("payment send south 5 --key sent --timeout 15s"));
    north.pause();
    // The connection's keepalive would end a command with another error.
    let assert_timeout = |(status, stderr): (Option<i32>, String), expected| {
        assert!(
            status == Some(expected) && stderr.contains("timed out after"),
            "{status:?}: {stderr}"
        );
    };
    for (command, status) in [
        ("payment send south 5 --key tea", 4),
        ("payment open south eur --own 5 --key tea", 4),
        ("payment sub open south eur --own 5 --key tea", 4),
        ("payment finish south", 1),
        ("payment close south", 1),
        ("swap open south --own eur=5 --key tea", 4),
        ("swap accept south --give eur=5 --get usd=5 --key tea", 4),
        ("swap finish south", 1),
        ("payment send south 5 --invoice 00", 4),
        ("swap offer south --give eur=5 --get usd=5 --key tea", 4),
        ("swap withdraw south", 1),
        ("swap close south", 1),
        ("asset issue eur 5 --key rent", 4),
        ("asset transfer eur 5 --to south --key rent", 4),
        ("asset redeem eur 5 --to DE02 --key rent", 4),
        ("relay stake eur 5 --key rent", 4),
        ("relay unstake eur 5 --key rent", 4),
        ("module send notes /dev/null", 1),
    ] {
        let output = north.run(&words(&format!("{command} --timeout 1ms")));
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_timeout((output.status.code(), format!("{command}: {stderr}")), status);
    }
    // This timeout expires after connecting, during the lookup.
    assert!(
        north
            .fail(&words("payment finish south --timeout 3s"))
            .contains("timed out after")
    );
    let (status, stderr) = sent.finish();
    assert!(stderr.contains("repeat the command with --key"), "{stderr}");
    assert_timeout((status, stderr), 4);
}

#[test]
fn command_without_a_key_sends_nothing_after_its_timeout() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, north, _south]) = start(&runtime);
    runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    for command in ["payment close south", "payment finish south"] {
        let output = north.run(&words(&format!("{command} --timeout 1ms")));
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{command}: {stderr}");
        assert!(stderr.contains("timed out after"), "{command}: {stderr}");
    }
    north.succeed(&words("payment finish south"));
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY, 0]);
}

#[test]
fn order_that_times_out_is_undecided_and_executed_once() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (mut members, [_bank, north, _south]) = start(&runtime);
    let transfer = |arguments| {
        format!(
            "asset transfer eur {arguments} --to {}",
            account(&members, "south")
        )
    };
    let (first, rent) = (transfer("1 --new-account --key first"), transfer("20 --key rent"));
    north.succeed(&words(&first));
    members.nodes().for_each(Node::kill);
    for command in [&rent, "relay stake eur 99999999 --key stake"] {
        assert_outcome(&north, &format!("{command} --timeout 6s"), UNDECIDED);
    }
    members.nodes().for_each(Node::start);
    north.succeed(&words(&rent));
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY - 21, 21]);
}

#[test]
fn queued_payment_stays_listed_after_a_crash() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, mut north, south]) = start(&runtime);
    runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    south.pause();
    for command in ["payment send south 5 --key a", "payment send south 70 --key b"] {
        north.spawn_until_waiting(&words(command)).interrupt();
    }
    restart(&mut north);
    let listed = output(&north, &["payment", "list"]);
    assert!(listed.contains("in flight: a payment of 70 eur"), "{listed}");
    south.resume();
    north.succeed(&words("payment finish south --timeout 2m"));
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY - 75, 75]);
}

#[test]
fn script_without_a_key_is_refused_and_shown_the_corrected_command() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, north, _south]) = start(&runtime);
    runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    for command in [
        "payment send south 5",
        "payment open south eur --own 5",
        "payment sub open south eur --own 5",
        "swap open south --own eur=5",
        "swap offer south --give a=5 --get b=5",
        "swap accept south --give a=5 --get b=5",
        "asset issue eur 5",
        "asset transfer eur 5 --to south",
        "asset redeem eur 5 --to DE02",
        "relay stake eur 5",
        "relay unstake eur 5",
    ] {
        let output = north.run(&words(command));
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{command}: {stderr}");
        let corrected = format!("{command} --key order-17");
        assert!(stderr.replace('\'', "").contains(&corrected), "{stderr}");
    }
    north.succeed(&words("payment finish south"));
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY, 0]);
}
