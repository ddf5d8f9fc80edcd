//! Openings and payments are repeated with their keys after a timeout, a crash or a restore.

use std::path::Path;

use tests::fixture::process::Node;
use tokio::runtime::Runtime;

use super::keys::{output, restart, words};
use super::*;

const OPEN: &str = "payment open south eur --own 1000 --window 2s --timeout 60s";
const FAILED: Option<i32> = Some(1);
const UNDECIDED: Option<i32> = Some(4);
const UNKNOWN: Option<i32> = Some(5);

fn status(agent: &Agent, command: &str) -> Option<i32> {
    agent.run(&words(command)).status.code()
}

/// Starts the agents, and returns once north can open payment channels with south.
fn connected(runtime: &Runtime) -> (Members, [Agent; 3]) {
    let (members, agents) = start(runtime);
    runtime.block_on(open(&agents[1], "south", [1, 0]));
    agents[1].succeed(&words("payment finish south"));
    runtime.block_on(until("it has ended", async || has_none(&agents[1]).await));
    (members, agents)
}

/// Waits until north has no payment channel, and has paid exactly this amount.
fn assert_paid(runtime: &Runtime, members: &Members, north: &Agent, amount: u64) {
    runtime.block_on(until("all are paid out", async || has_none(north).await));
    let all = runtime.block_on(async { balances(members, &mut api(north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY - amount, amount]);
}

fn restore(agent: &mut Agent, backup: &str) {
    agent.kill();
    agent.wipe();
    agent.succeed(&["restore", backup]);
    agent.launch();
    agent.wait_until_ready();
}

fn back_up(agent: &Agent, folder: &Path) -> String {
    let backup = folder.join("backup").to_str().expect("text").to_owned();
    agent.succeed(&["backup", &backup]);
    backup
}

#[test]
fn repeated_opening_returns_the_first_id_after_a_timeout_and_a_crash() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (mut members, [_bank, mut north, _south]) = connected(&runtime);
    let open = format!("{OPEN} --key first");
    members.nodes().for_each(Node::kill);
    assert_eq!(status(&north, &open.replace("60s", "2s")), UNDECIDED);
    members.nodes().for_each(Node::start);
    restart(&mut north);
    runtime.block_on(until("it opens", async || status(&north, &open) == Some(0)));
    let id = output(&north, &words(&open));
    assert!(
        north
            .fail(&words(&open.replace("1000", "999")))
            .contains("other arguments")
    );

    let open_sub = words("payment sub open south eur --own 100 --key sub");
    let sub = output(&north, &open_sub);
    restart(&mut north);
    assert_eq!(output(&north, &open_sub), sub);
    north.succeed(&["payment", "sub", "settle", "south", sub.trim()]);
    north.succeed(&words("payment finish south"));
    assert_eq!(
        [output(&north, &words(&open)), output(&north, &open_sub)],
        [id, sub]
    );
    assert_paid(&runtime, &members, &north, 0);
}

#[test]
fn opening_that_was_withdrawn_in_a_crash_is_offered_again() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, mut north, mut south]) = connected(&runtime);
    let open = format!("{OPEN} --key first");
    south.pause();
    assert_eq!(status(&north, &open.replace("60s", "2s")), UNDECIDED);
    // North signs only after it has asked south about its guards.
    runtime.block_on(until("north has signed", async || !has_none(&north).await));
    south.kill();
    restart(&mut north);
    assert_eq!(
        status(&north, &open),
        UNDECIDED,
        "the partner may have the signature"
    );
    assert!(
        north
            .fail(&words(&open.replace("1000", "999")))
            .contains("other arguments")
    );
    south.launch();
    runtime.block_on(until("it opens", async || status(&north, &open) == Some(0)));
    north.succeed(&words("payment send south 5 --key tea"));
    north.succeed(&words("payment finish south"));
    assert_paid(&runtime, &members, &north, 5);
}

#[test]
fn stream_pays_each_key_once_and_refuses_payments_without_one() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, north, _south]) = start(&runtime);
    let id = runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    let payments = [
        ("a", 1),
        ("b", 20),
        ("a", 1),
        ("", 300),
        ("b", 4000),
        ("c", MONEY),
    ];
    let request = PayRequest {
        id,
        payments: Vec::from(payments.map(|(key, amount)| Payment {
            key: key.to_owned(),
            amount,
            ..Payment::default()
        })),
        ..PayRequest::default()
    };
    let pay_twice = async || {
        let responses = api(&north)
            .await
            .pay(stream::iter(vec![request.clone(); 2]))
            .await;
        let mut responses = responses.expect("responses").into_inner();
        for _ in 0..2 {
            let response = responses.message().await.expect("results").expect("a response");
            let causes = ["", "", "", "key is missing", "other arguments", "insufficient"];
            assert_eq!(response.results.len(), causes.len());
            for (result, cause) in response.results.iter().zip(causes) {
                let error = &result.error;
                assert!(
                    error.contains(cause) && error.is_empty() == cause.is_empty(),
                    "{error}"
                );
            }
        }
    };
    runtime.block_on(pay_twice());
    let oversized = PayRequest {
        payments: vec![request.payments[0].clone(); 10_001],
        ..request.clone()
    };
    runtime.block_on(async {
        let responses = api(&north).await.pay(stream::iter([oversized])).await;
        let refusal = responses.expect("responses").into_inner().message().await;
        let refusal = refusal.expect_err("a paid key should get no result");
        assert!(refusal.metadata().get("ordain-outcome").is_none(), "{refusal}");
    });
    north.succeed(&words("payment finish south"));
    runtime.block_on(pay_twice());
    assert_paid(&runtime, &members, &north, 21);
}

/// The payment channel is opened before or after the backup, and is finished or not when the disk is lost.
#[test]
fn payments_after_the_backup_are_unknown_and_not_made_again() {
    for (is_in_backup, is_finished) in [(true, false), (true, true), (false, false), (false, true)] {
        let runtime = Runtime::new().expect("the runtime should start");
        let (members, [_bank, mut north, south]) = connected(&runtime);
        let (open, folder) = (
            format!("{OPEN} --key first"),
            tempfile::tempdir().expect("a folder"),
        );
        if is_in_backup {
            north.succeed(&words(&open));
        }
        let backup = back_up(&north, folder.path());
        let id = output(&north, &words(&open));
        let invoice = output(&south, &words("payment request eur 70"));
        let pay_invoice = format!("payment send south 70 --invoice {}", invoice.trim());
        let commands = ["payment send south 5 --key tea", &pay_invoice];
        for command in commands {
            north.succeed(&words(command));
        }
        if is_finished {
            north.succeed(&words("payment finish south"));
        }

        restore(&mut north, &backup);
        assert_eq!(output(&north, &words(&open)), id);
        assert_paid(&runtime, &members, &north, 75);
        runtime.block_on(super::open(&north, "south", [1000, 0]));
        for command in commands {
            assert_eq!(status(&north, command), UNKNOWN, "{command}");
        }
        north.succeed(&words("restore --reconciled"));
        assert_eq!(commands.map(|command| status(&north, command)), [UNKNOWN, FAILED]);
        restart(&mut north);
        north.succeed(&words("payment send south 100 --key new --timeout 60s"));
        north.succeed(&words("payment finish south"));
        assert_paid(&runtime, &members, &north, 175);
    }
}

#[test]
fn restored_agent_does_not_trust_its_partner_to_show_all_payments() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, mut north, mut south]) = connected(&runtime);
    let id = runtime.block_on(open(&north, "south", [1000, 0]));
    north.succeed(&words("payment send south 50 --key before"));
    let folder = tempfile::tempdir().expect("a folder");
    let backup = back_up(&north, folder.path());
    south.succeed(&["payment", "send", &id, "20", "--key", "refund"]);
    south.kill();
    restore(&mut north, &backup);
    let pay = "payment send south 5 --key after";
    assert_eq!(
        status(&north, pay),
        UNDECIDED,
        "only the partner knows the newest state"
    );
    south.launch();
    assert_paid(&runtime, &members, &north, 30);
    runtime.block_on(open(&north, "south", [1000, 0]));
    assert_eq!(status(&north, pay), UNKNOWN);
    north.succeed(&words("restore --reconciled"));
    north.succeed(&words("payment send south 5 --key new"));
    north.succeed(&words("payment finish south"));
    assert_paid(&runtime, &members, &north, 35);
}

#[test]
fn order_that_was_cancelled_after_the_backup_is_not_sent() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (mut members, [_bank, mut north, _south]) = start(&runtime);
    let transfer = format!(
        "asset transfer eur 20 --to {} --new-account",
        account(&members, "south")
    );
    north.succeed(&words(&format!("{transfer} --key april")));
    // A new agent has no stream to which it could write an order.
    north.kill();
    members.nodes().for_each(Node::kill);
    north.launch();
    runtime.block_on(until("it serves", async || {
        transport(north.api()).await.is_some()
    }));
    let transfer = format!("{transfer} --key may");
    let pending = north.spawn_until_waiting(&words(&transfer));
    let folder = tempfile::tempdir().expect("a folder");
    let backup = back_up(&north, folder.path());
    let (_, stderr) = pending.interrupt();
    assert!(stderr.contains("cancelled"), "{stderr}");

    members.nodes().for_each(Node::start);
    restore(&mut north, &backup);
    north.succeed(&words("restore --reconciled"));
    assert_paid(&runtime, &members, &north, 20);
}
