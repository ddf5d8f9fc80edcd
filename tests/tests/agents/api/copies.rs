//! A stale copy of an agent's folder that replaces the original or runs alongside it.

use ordain_agent::api::v1::{GetStatusRequest, ReadPaymentsRequest};
use serde_json::Value;
use tests::fixture::command::copy;
use tokio::runtime::Runtime;

use super::*;

/// Starts the agents of all members and opens a payment channel between north and south.
fn start(runtime: &Runtime) -> (Members, [Agent; 3], String) {
    let (members, agents) = super::start(runtime);
    let id = runtime.block_on(open(&agents[1], "south", [DEPOSIT, 0]));
    (members, agents, id)
}

/// Returns the problems that an agent reports.
async fn findings(agent: &Agent) -> String {
    let response = api(agent).await.get_status(GetStatusRequest {}).await;
    let channels = response.expect("a status").into_inner().channels.into_iter();
    let findings = channels.flat_map(|channel| channel.findings);
    findings.map(|finding| finding.what + "\n").collect()
}

/// Attempts to pay 5, and returns the reason for any failure.
async fn pay_five(agent: &Agent, id: &str) -> String {
    let payment = Payment {
        amount: 5,
        reference: "order 17".into(),
        key: random_key(),
        ..Payment::default()
    };
    let request = PayRequest {
        id: id.to_owned(),
        payments: vec![payment],
        ..PayRequest::default()
    };
    let mut api = api(agent).await;
    let paying = async {
        let responses = api.pay(stream::iter([request])).await;
        let response = responses.expect("answers").into_inner().message().await;
        match response {
            Ok(response) => response.expect("the request should get a response").results[0]
                .error
                .clone(),
            Err(status) => format!(
                "{:?}: {}",
                status.metadata().get("ordain-outcome"),
                status.message()
            ),
        }
    };
    timeout(TIMEOUT, paying)
        .await
        .expect("the response should arrive in time")
}

#[test]
fn stale_copy_closes_with_newest_state_and_pays_again() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, mut agents, id) = start(&runtime);
    let folder = tempfile::tempdir().expect("a folder");
    let (records, old) = (agents[1].records(), folder.path().join("old"));
    assert_eq!(runtime.block_on(pay_five(&agents[1], &id)), "");
    agents[1].kill();
    copy(&records, &old);
    agents[1].launch();
    agents[1].wait_until_ready();
    for _ in 0..3 {
        assert_eq!(runtime.block_on(pay_five(&agents[1], &id)), "");
    }
    agents[1].kill();
    std::fs::remove_dir_all(&records).expect("removed");
    copy(&old, &records);
    agents[1].launch();
    agents[1].wait_until_ready();
    runtime.block_on(async {
        let north = &agents[1];
        let is_reported = async || findings(north).await.contains("an old copy");
        until("the agent reports outdated records", is_reported).await;
        let repeated = north.run(&["payment", "send", &id, "5", "--key", "lost"]);
        assert_eq!(repeated.status.code(), Some(5), "{repeated:?}");
        north.succeed(&["restore", "--reconciled"]);
        assert!(pay_five(north, &id).await.contains("payment open"));
        let id = open(north, "south", [DEPOSIT / 2, 0]).await;
        assert_eq!(pay_five(north, &id).await, "");
        let mut north = api(north).await;
        let received = async || {
            balances(&members, &mut north.clone())
                .await
                .is_ok_and(|all| all[2] == 20)
        };
        until("the newest state is paid out", received).await;
        assert_eq!(balances(&members, &mut north).await.expect("balances")[2], 20);
    });
}

#[test]
fn concurrent_copy_is_reported_and_cannot_pay() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, mut agents, id) = start(&runtime);
    let folder = tempfile::tempdir().expect("a folder");
    agents[1].kill();
    copy(&agents[1].records(), folder.path());
    agents[1].launch();
    agents[1].wait_until_ready();
    assert_eq!(runtime.block_on(pay_five(&agents[1], &id)), "");
    let mut second = members.second_agent("north", folder.path());
    second.launch();
    second.wait_until_ready();
    runtime.block_on(async {
        let is_reported = async || {
            findings(&second)
                .await
                .contains("another agent with this account's key is connected to")
        };
        until("the copy detects the running original", is_reported).await;
        let refusal = pay_five(&second, &id).await;
        assert!(
            refusal.contains("another agent") && refusal.contains("undecided"),
            "{refusal}"
        );
        assert_eq!(
            pay_five(&agents[1], &id).await,
            "",
            "the original should keep working"
        );
        let is_reported = async || {
            findings(&agents[1])
                .await
                .contains("another agent with this account's key")
        };
        until("the original detects the copy", is_reported).await;
    });
}

#[test]
fn trial_restore_closes_nothing_while_original_runs() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, agents, id) = start(&runtime);
    let folder = tempfile::tempdir().expect("a folder");
    let backup = folder.path().join("backup");
    let backup = backup.to_str().expect("text");
    agents[1].succeed(&["backup", backup]);
    assert_eq!(runtime.block_on(pay_five(&agents[1], &id)), "");
    let mut trial = members.second_agent("north", folder.path());
    std::fs::create_dir(trial.records()).expect("a folder");
    trial.wipe();
    trial.succeed(&["restore", backup]);
    trial.launch();
    trial.wait_until_ready();
    runtime.block_on(async {
        let is_reported = async || {
            findings(&trial)
                .await
                .contains("this agent will not make payments or close channels with that partner")
        };
        until("the restored agent detects the other instance", is_reported).await;
        assert_eq!(pay_five(&agents[1], &id).await, "", "nothing was closed");
    });
}

/// South's application is offline when the payments arrive, and its agent restarts before the application reads them.
#[test]
fn payments_can_be_read_by_number_after_a_restart() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (_members, mut agents, id) = start(&runtime);
    for _ in 0..3 {
        assert_eq!(runtime.block_on(pay_five(&agents[1], &id)), "");
    }
    agents[2].kill();
    agents[2].launch();
    agents[2].wait_until_ready();
    let listed = agents[2].run(&["payment", "list", "--json"]).stdout;
    let listed: Value = serde_json::from_slice(&listed).expect("JSON");
    let newest = listed["newest_payments"].as_array().expect("payments");
    assert_eq!(newest.len(), 3);
    for (number, payment) in newest.iter().enumerate() {
        assert_eq!(payment["number"], number);
        assert_eq!(payment["reference"], "order 17");
    }
    runtime.block_on(async {
        let request = ReadPaymentsRequest {
            first: 1,
            ..ReadPaymentsRequest::default()
        };
        let responses = api(&agents[2]).await.read_payments(request).await;
        let mut responses = responses.expect("payments").into_inner();
        let payments = responses
            .message()
            .await
            .expect("the request should get a response")
            .expect("payments")
            .payments;
        let numbers: Vec<_> = payments.iter().filter_map(|payment| payment.number).collect();
        assert_eq!(numbers, [1, 2]);
        assert!(payments.iter().all(|payment| payment.reference == "order 17"));
        assert!(responses.message().await.expect("an end").is_none());
    });
}

/// Returns the numbers of the payments that `payment received` prints with these arguments.
fn received(agent: &Agent, arguments: &[&str]) -> Vec<u64> {
    let output = agent.run(&[&["payment", "received"], arguments].concat());
    assert!(output.status.success(), "{output:?}");
    let rows = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    rows.map(|row| row.expect("JSON")["number"].as_u64().expect("a number"))
        .collect()
}

/// The backup is taken before the agent's first start, and restored twice.
#[test]
fn reader_resumes_from_its_position_after_each_restore() {
    let runtime = Runtime::new().expect("the runtime should start");
    let folder = tempfile::tempdir().expect("a folder");
    let backup = folder.path().join("backup");
    let backup = backup.to_str().expect("text");
    let (members, mut agents, id) = start(&runtime);
    let unused = members.second_agent("south", folder.path());
    unused.succeed(&["backup", backup]);
    assert_eq!(runtime.block_on(pay_five(&agents[1], &id)), "");
    let mut position = 1;
    for stream in ["received", "closed"] {
        let error = agents[2].fail(&["payment", stream, "--first", "2"]);
        assert!(error.contains("cannot read from number 2"), "{error}");
    }
    for _ in 0..2 {
        agents[2].kill();
        agents[2].wipe();
        agents[2].succeed(&["restore", backup]);
        agents[2].launch();
        agents[2].wait_until_ready();
        let first = position.to_string();
        assert_eq!(received(&agents[2], &["--first", &first]), [0; 0]);
        let new = runtime.block_on(async {
            let id = open(&agents[1], "south", [10, 0]).await;
            assert_eq!(pay_five(&agents[1], &id).await, "");
            let is_reported = async || !received(&agents[2], &["--first", &first]).is_empty();
            until("the reader gets the payment", is_reported).await;
            received(&agents[2], &["--first", &first])
        });
        assert_eq!(received(&agents[2], &["--newest", "1"]), new);
        position = new[0] + 1;
    }
}

/// What happens to the payment channel that reveals south's old copy.
#[derive(Clone, Copy)]
enum Evidence {
    NewerState,
    UnknownChannel,
    NewerPayout,
    UnknownPayout,
}

#[test]
fn detected_old_copy_reuses_no_payment_number() {
    let runtime = Runtime::new().expect("the runtime should start");
    for evidence in [
        Evidence::NewerState,
        Evidence::UnknownChannel,
        Evidence::NewerPayout,
        Evidence::UnknownPayout,
    ] {
        let (_members, [_bank, north, mut south], mut id) = start(&runtime);
        let folder = tempfile::tempdir().expect("a folder");
        let (records, old) = (south.records(), folder.path().join("old"));
        south.kill();
        copy(&records, &old);
        south.launch();
        south.wait_until_ready();
        if matches!(evidence, Evidence::UnknownChannel | Evidence::UnknownPayout) {
            id = runtime.block_on(open(&north, "south", [20, 0]));
        }
        for _ in 0..2 {
            assert_eq!(runtime.block_on(pay_five(&north, &id)), "");
        }
        if matches!(evidence, Evidence::NewerPayout | Evidence::UnknownPayout) {
            north.succeed(&["payment", "finish", &id]);
        }
        south.kill();
        std::fs::remove_dir_all(&records).expect("removed");
        copy(&old, &records);
        south.launch();
        south.wait_until_ready();
        runtime.block_on(async {
            let resumes = async || {
                south
                    .run(&["payment", "received", "--first", "2"])
                    .status
                    .success()
            };
            until("the reader's position is valid again", resumes).await;
            let id = open(&north, "south", [10, 0]).await;
            assert_eq!(pay_five(&north, &id).await, "");
            let is_reported = async || received(&south, &["--first", "2"]).len() == 1;
            until("the reader gets the payment", is_reported).await;
        });
    }
}
