//! Agents on a channel whose only orderer has pruned the old blocks.

use tests::fixture::command::{ended_with, ordain};
use tokio::runtime::Runtime;

use super::*;

/// Starts the node and the agents listed in `names`, beginning with the bank, and funds north.
fn start<const N: usize>(runtime: &Runtime, names: [&str; N]) -> (Members, [Agent; N]) {
    let mut members = Members::new();
    members
        .node
        .set_variable("ORDERER_FILELEDGER_SEGMENTSIZE", "4 KB");
    runtime.block_on(members.start());
    let mut agents = names.map(|name| members.agent(name));
    agents.iter_mut().for_each(Agent::launch);
    agents.iter().for_each(Agent::wait_until_ready);
    runtime
        .block_on(begin(&members, &agents[0]))
        .expect("the setup and the initial funding should succeed");
    (members, agents)
}

/// Fills some segments, and prunes all but the newest one.
fn prune(members: &Members, bank: &Agent) {
    for _ in 0..6 {
        bank.succeed(&["asset", "issue", EURO, "1", "--key", &random_key()]);
    }
    let prune = ["channel", "prune", "members", "--older-than", "0s", "--last-copy"];
    ended_with(0, &ordain(&members.connection(), &prune));
}

/// Runs a command and returns its stdout and stderr.
fn printed(agent: &Agent, arguments: &[&str]) -> String {
    let output = agent.run(arguments);
    String::from_utf8([output.stdout, output.stderr].concat()).expect("text")
}

#[test]
fn restored_agent_recovers_its_payments_on_a_pruned_channel() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [bank, mut north, _south]) = start(&runtime, MEMBERS);
    runtime.block_on(open(&north, "south", [DEPOSIT, 0]));
    prune(&members, &bank);
    let folder = tempfile::tempdir().expect("a folder");
    let backup = folder.path().join("backup");
    let backup = backup.to_str().expect("text");
    north.succeed(&["payment", "send", "south", "7", "--key", "tea"]);
    runtime.block_on(until("north has the last issue", async || {
        let seen = balances(&members, &mut api(&north).await).await;
        seen.is_ok_and(|[bank, ..]| bank == 6)
    }));
    north.succeed(&["backup", backup]);

    let refusal = north.fail(&["state", "rebuild"]);
    assert!(refusal.contains("the orderers have pruned block"), "{refusal}");
    let findings = printed(&north, &["doctor"]);
    assert!(findings.contains("cannot be rebuilt"), "{findings}");

    north.kill();
    north.wipe();
    north.succeed(&["restore", backup]);
    north.launch();
    north.wait_until_ready();
    runtime.block_on(until("the payment channel is paid out", async || {
        let seen = balances(&members, &mut api(&north).await).await;
        seen.is_ok_and(|seen| seen == [6, MONEY - 7, 7])
    }));
    let statement = printed(&north, &["statement", "--from", "2020-01-01"]);
    assert!(
        statement.contains(",issue,") && !statement.contains("missing"),
        "{statement}"
    );
}

#[test]
fn new_agent_starts_from_another_members_verified_snapshot() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [bank]) = start(&runtime, ["bank"]);
    prune(&members, &bank);
    let folder = tempfile::tempdir().expect("a folder");
    let snapshot = folder.path().join("state.snapshot");
    let snapshot = snapshot.to_str().expect("text");
    bank.succeed(&["state", "export", snapshot]);

    let mut north = members.agent("north");
    north.launch();
    runtime.block_on(until("the doctor recommends an import", async || {
        let findings = printed(&north, &["doctor"]);
        findings.contains("the agent cannot continue") && !findings.contains("setup make")
    }));
    let refusal = north.fail(&["state", "import", snapshot]);
    assert!(refusal.contains("stop the agent first"), "{refusal}");
    north.kill();
    let imported = printed(&north, &["state", "import", snapshot]);
    assert!(imported.contains("confirmed by bank"), "{imported}");

    north.launch();
    north.wait_until_ready();
    north.succeed(&[
        "asset",
        "transfer",
        EURO,
        "5",
        "--to",
        &account(&members, "bank"),
        "--key",
        "rent",
    ]);
    let seen = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(seen.expect("balances"), [11, MONEY - 5, 0]);
    let statement = north.run(&["statement"]);
    let [rows, error] = [&statement.stdout, &statement.stderr].map(|text| String::from_utf8_lossy(text));
    assert!(
        !statement.status.success() && error.contains("are missing"),
        "{error}"
    );
    assert!(rows.contains(&account(&members, "bank")), "{rows}");
    north.succeed(&["statement", "--from", "2999-01-01", "--to", "2999-01-31"]);
}
