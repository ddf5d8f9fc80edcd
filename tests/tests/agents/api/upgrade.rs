//! Agents of the previous release (`ORDAIN_OLD_AGENT`) and of this build pay and guard each other during a rolling upgrade.

use std::fs;

use serde_json::Value;
use tests::fixture::command::copy;
use tests::fixture::variables;

use services::modules::RulesVersion;

use super::swaps::{CHANNELS, Market, OFFER, listed, restart, words};
use super::*;

const GUARD: usize = 0;
const NORTH: usize = 1;
const SOUTH: usize = 2;

fn payment(command: &str) -> Vec<&str> {
    ["--channel", CHANNELS[0], "payment"]
        .into_iter()
        .chain(command.split(' '))
        .collect()
}

/// Returns the registered version of each of the agent's closed channels.
fn registered(agent: &Agent) -> Vec<u64> {
    let outputs = CHANNELS.map(|channel| {
        agent
            .run(&["--channel", channel, "payment", "closed", "--json"])
            .stdout
    });
    let text = String::from_utf8(outputs.concat()).expect("text");
    let rows = text
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    rows.map(|row| row["version"].as_u64().expect("a version"))
        .collect()
}

/// Whether the agent reports that its payment channel or its swap channel lacks a guard's confirmation.
fn lacks_confirmation(agent: &Agent) -> [bool; 2] {
    let payments = agent.run(&payment("list --json")).stdout;
    let swap = listed(agent)[0]["trouble"].to_string();
    [
        String::from_utf8_lossy(&payments).contains("guard"),
        swap.contains("guard"),
    ]
}

/// Restarts the guard without its records, and waits until north's running agent has sent its states again.
async fn lose_guards_records(market: &mut Market, launch: impl Fn(&mut Agent)) {
    let [guard, north, _] = &mut market.agents;
    guard.kill();
    until("north misses its guard", async || {
        lacks_confirmation(north) == [true; 2]
    })
    .await;
    fs::remove_dir_all(guard.records()).expect("removed");
    launch(guard);
    guard.wait_until_ready();
    until("the guard confirms again", async || {
        lacks_confirmation(north) == [false; 2]
    })
    .await;
}

/// Upgrades these agents one at a time, with a payment and an exchange after each. If north is upgraded, its guard then
/// loses its records. Finally, south closes both channels with
/// version 0 while north is offline.
async fn upgrade_and_cheat(upgraded: &[usize]) {
    let old = variables::path("ORDAIN_OLD_AGENT")
        .expect("ORDAIN_OLD_AGENT should be the ordain-agent of the previous release");
    let mut market = Market::start_with(RulesVersion::V3, |agent| agent.launch_binary(&old)).await;
    market.open().await;
    market.agents[NORTH].succeed(&payment(
        "open south eur --own 50 --window 3s --timeout 60s --key open",
    ));
    let south = &mut market.agents[SOUTH];
    let (records, first) = (south.records(), south.records().with_file_name("first"));
    south.kill();
    copy(&records, &first);
    south.launch_binary(&old);
    south.wait_until_ready();

    for (version, index) in (1..).zip(upgraded) {
        restart(&mut market.agents[*index]);
        let north = &market.agents[NORTH];
        north.succeed(&payment(&keyed("send south 5 --timeout 60s")));
        // An old agent selects a swap channel only by its ID.
        let offer = OFFER.replace("south", listed(north)[0]["id"].as_str().expect("an id"));
        until("north makes an offer", async || {
            north.run(&words(&keyed(&offer))).status.success()
        })
        .await;
        market.accept().await;
        until("north's guard has the exchange", async || {
            let swap = &listed(north)[0];
            swap["version"] == version && swap["trouble"].as_str().is_none_or(str::is_empty)
        })
        .await;
    }

    let is_guard_old = !upgraded.contains(&GUARD);
    if upgraded.contains(&NORTH) {
        let launch = |guard: &mut Agent| {
            if is_guard_old {
                guard.launch_binary(&old);
            } else {
                guard.launch();
            }
        };
        lose_guards_records(&mut market, launch).await;
    }
    let north = account(&market.channels[0], "north");
    market.agents[NORTH..].iter_mut().for_each(Agent::kill);
    fs::remove_dir_all(&records).expect("removed");
    copy(&first, &records);
    let settings = records.with_file_name("agent.yaml");
    let unguarded = fs::read_to_string(&settings)
        .expect("settings")
        .replace("Guards:", "#");
    fs::write(settings, unguarded).expect("settings");
    let south = &mut market.agents[SOUTH];
    south.launch();
    south.wait_until_ready();
    south.succeed(&payment(&format!("close {north} --timeout 120s")));
    south.succeed(&words(&format!("close {north}")));
    let rounds = upgraded.len() as u64;
    until("the guard refutes", async || registered(south) == [rounds; 3]).await;
    market.agents[NORTH].launch();
    market.agents[NORTH].wait_until_ready();
    market.wait_for_balances([105 * rounds, 300 * rounds]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs ORDAIN_OLD_AGENT"]
async fn old_guard_defends_upgraded_members() {
    upgrade_and_cheat(&[NORTH, SOUTH]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs ORDAIN_OLD_AGENT"]
async fn upgraded_guard_defends_old_members() {
    upgrade_and_cheat(&[GUARD]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs ORDAIN_OLD_AGENT"]
async fn guard_is_upgraded_between_its_members() {
    upgrade_and_cheat(&[SOUTH, GUARD, NORTH]).await;
}
