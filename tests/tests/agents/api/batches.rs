//! Concurrent orders share blocks, and their keys survive a restore.

use std::collections::BTreeSet;

use futures::future::join_all;
use ordain_agent::api::v1::TransferRequest;
use ordain_agent::api::{OUTCOME, RECEIPT};
use services::Code;
use services::modules::RulesVersion;
use services::wire::asset::{AssetMessage, Issue, asset_message};

use super::keys::{output, words};
use super::*;

fn transfer(to: &str, amount: u64, key: String) -> RunOnceRequest {
    let mut transfer = TransferRequest::default();
    (transfer.asset, transfer.to, transfer.amount) = (EURO.to_owned(), to.to_owned(), amount);
    let mut request = RunOnceRequest::default();
    (request.key, request.operation) = (key, Some(Operation::Transfer(transfer)));
    request
}

#[test]
fn concurrent_transfers_share_blocks_and_have_their_own_outcomes() {
    const CALLS: u64 = 900;
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [_bank, north, _south]) = start(&runtime);
    north.succeed(&words("relay stake eur 1 --key funded"));
    let south = account(&members, "south");
    let call_all = || {
        runtime.block_on(async {
            let api = api(&north).await;
            let calls = (0..CALLS).map(|number| {
                let amount = if number % 100 == 50 { MONEY } else { 1 };
                let (mut api, request) = (api.clone(), transfer(&south, amount, number.to_string()));
                async move { api.run_once(request).await }
            });
            let results = join_all(calls).await.into_iter();
            let receipts = results.map(|result| match result {
                Ok(done) => Ok(done
                    .metadata()
                    .get(RECEIPT)
                    .expect("a receipt")
                    .as_bytes()
                    .to_vec()),
                Err(status) => Err(status.metadata().get(OUTCOME).expect("an outcome").clone()),
            });
            receipts.collect::<Vec<_>>()
        })
    };
    let results = call_all();
    for (number, result) in results.iter().enumerate() {
        let failure = result
            .as_ref()
            .err()
            .map(|outcome| outcome.to_str().expect("text"));
        assert_eq!(failure, (number % 100 == 50).then_some("failed"), "call {number}");
    }
    let messages = results.iter().flatten().collect::<BTreeSet<_>>().len();
    assert!(messages < 90, "{CALLS} transfers took {messages} messages");
    assert_eq!(call_all(), results);
    let all = runtime.block_on(async { balances(&members, &mut api(&north).await).await });
    assert_eq!(all.expect("the balances"), [0, MONEY - 892, 891]);
}

/// Runs `commands` between a backup and a restore of the bank's agent, and returns their output.
fn lose_keys(runtime: &Runtime, rules: RulesVersion, commands: &[&str]) -> (Members, Agent, Vec<String>) {
    let mut members = Members::new();
    runtime.block_on(members.start());
    let mut bank = members.agent("bank");
    bank.launch();
    bank.wait_until_ready();
    let setup = SubmitSetupRequest {
        setup: Some(members.edited_setup(&["bank"], |setup| rules.name_in(setup))),
        ..SubmitSetupRequest::default()
    };
    let submitted = runtime.block_on(async { api(&bank).await.submit_setup(setup).await });
    submitted.expect("the setup should be accepted");
    bank.succeed(&words("asset issue eur 1000 --key funds"));
    bank.succeed(&words("asset redeem eur 1 --to DE02 --key before"));
    let folder = tempfile::tempdir().expect("a folder");
    let backup = folder.path().join("backup").display().to_string();
    bank.succeed(&["backup", &backup]);
    let printed = commands
        .iter()
        .map(|command| output(&bank, &words(command)))
        .collect();
    bank.kill();
    bank.wipe();
    bank.succeed(&["restore", &backup]);
    bank.launch();
    bank.wait_until_ready();
    (members, bank, printed)
}

const ORDERS: [&str; 4] = [
    "asset issue eur 500 --key issue",
    "asset redeem eur 20 --to DE02 --key redeem",
    "relay stake eur 300 --key stake",
    "relay unstake eur 100 --key unstake",
];

fn balance(runtime: &Runtime, members: &Members, bank: &Agent) -> u64 {
    let all = runtime.block_on(async { balances(members, &mut api(bank).await).await });
    all.expect("the balances")[0]
}

#[test]
fn restored_agent_learns_its_keys_from_the_blocks() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, mut bank, printed) = lose_keys(&runtime, RulesVersion::NEWEST, &ORDERS);
    let changed = bank.fail(&words("asset issue eur 501 --key issue"));
    assert!(changed.contains("other arguments"), "{changed}");
    let folder = tempfile::tempdir().expect("a folder");
    let snapshot = folder.path().join("snapshot").display().to_string();
    // An import drops the replica's records of the keys.
    bank.succeed(&["state", "export", &snapshot]);
    bank.kill();
    bank.succeed(&["state", "import", &snapshot]);
    bank.launch();
    bank.wait_until_ready();
    assert_eq!(ORDERS.map(|command| output(&bank, &words(command))), printed[..]);
    bank.succeed(&words("asset redeem eur 20 --to DE02 --key other"));
    assert_eq!(balance(&runtime, &members, &bank), 1259);
}

#[test]
fn restored_agent_on_older_rules_repeats_nothing_until_it_is_reconciled() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, bank, _) = lose_keys(&runtime, RulesVersion::V3, &ORDERS);
    let status = |command: &str| bank.run(&words(command)).status.code();
    assert_eq!(ORDERS.map(status), [Some(5); 4]);
    assert_eq!(status("asset redeem eur 1 --to DE02 --key after"), Some(0));
    assert_eq!(status("asset redeem eur 20 --to DE02 --key similar"), Some(5));
    let doctor = || String::from_utf8(bank.run(&["doctor"]).stdout).expect("text");
    assert!(doctor().contains("restore --reconciled"));

    bank.succeed(&["restore", "--reconciled"]);
    assert!(!doctor().contains("restore --reconciled"));
    assert_eq!(ORDERS.map(status), [Some(5); 4]);
    assert_eq!(status("asset redeem eur 20 --to DE02 --key new"), Some(0));
    assert_eq!(balance(&runtime, &members, &bank), 1258);
}

#[test]
fn skipped_issue_numbers_block_no_account() {
    let runtime = Runtime::new().expect("the runtime should start");
    runtime.block_on(async {
        let mut members = Members::new();
        members.start().await;
        let bank = members.member("bank").await;
        bank.setup(members.setup(&["bank"])).await.expect("a setup");
        let far_ahead = Issue {
            asset: EURO.to_owned(),
            number: u32::MAX.into(),
            account: bank.account().to_bytes(),
            amount: 1,
        };
        let kind = Some(asset_message::Kind::Issue(far_ahead));
        let rejected = bank
            .submitter()
            .submit(b"skip", "asset", &AssetMessage { kind })
            .await;
        assert_eq!(rejected.expect("a result"), Code::OldNumber);
        let issued = timeout(TIMEOUT, bank.issue(EURO, bank.account(), 5)).await;
        assert_eq!(issued.expect("no delay").expect("a result"), Code::Ok);
    });
}
