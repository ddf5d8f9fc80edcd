//! Swap channels through the CLI, with agents that follow two channels. Both channels have an asset `eur`.

use std::process::Command;

use serde_json::Value;
use services::modules::{RulesVersion, swap_channel};
use services::wire::setup::Module;
use tests::fixture::binaries;
use tokio::runtime::Runtime;

use super::*;

pub(super) const CHANNELS: [&str; 2] = ["paris", "rome"];
const OPEN: &str = "open south --own paris/eur=1000 --theirs rome/eur=2000 --window 3s --timeout 60s";
pub(super) const OFFER: &str = "offer south --give paris/eur=100 --get rome/eur=300";

#[test]
fn swap_demo_survives_cheating_and_offline_partners() {
    let output = Command::new(binaries::agent()).args(["demo", "--swap"]).output();
    let output = output.expect("the program starts");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stdout}{error}");
    let lines: Vec<Vec<_>> = stdout
        .lines()
        .map(|line| line.split_whitespace().collect())
        .collect();
    for line in [
        ["customer", "EUR", "500.00", "USD", "650.00"],
        ["shop", "EUR", "500.00", "USD", "550.00"],
    ] {
        assert!(lines.contains(&line.to_vec()), "{stdout}");
    }
}

pub(super) fn words(command: &str) -> Vec<&str> {
    ["swap"].into_iter().chain(command.split(' ')).collect()
}

pub(super) fn listed(agent: &Agent) -> Vec<Value> {
    let list: Value = serde_json::from_slice(&agent.run(&words("list --json")).stdout).expect("JSON");
    list["swap_channels"].as_array().expect("a list").clone()
}

pub(super) fn restart(agent: &mut Agent) {
    agent.kill();
    agent.launch();
    agent.wait_until_ready();
}

/// The bank sends ticks on both channels and acts as the guard for the other two members.
pub(super) struct Market {
    pub(super) agents: [Agent; 3],
    pub(super) channels: [Members; 2],
}

impl Market {
    pub(super) async fn start() -> Self {
        Self::start_with(RulesVersion::NEWEST, Agent::launch).await
    }

    pub(super) async fn start_with(rules: RulesVersion, launch: impl Fn(&mut Agent)) -> Self {
        let mut channels = CHANNELS.map(|name| Members::with_channel(name, 1));
        for members in &mut channels {
            members.start().await;
        }
        let guard = channels[0]
            .settings("bank")
            .listen
            .expect("the address should be valid");
        let mut agents = MEMBERS.map(|name| {
            let agent = channels[0].agent(name);
            match name {
                "bank" => agent.append_settings("  GuardFor: [north, south]\n"),
                _ => agent.wait_for_guards(&[guard]),
            }
            agent.follow_too(&channels[1].settings(name));
            agent
        });
        agents.iter_mut().for_each(launch);
        agents.iter().for_each(Agent::wait_until_ready);
        let mut bank = api(&agents[0]).await;
        for ((members, channel), owner) in channels.iter().zip(CHANNELS).zip(["north", "south"]) {
            let setup = members.edited_setup(&["bank"], |setup| {
                let name = swap_channel::NAME.to_owned();
                setup.modules.push(Module { name, version: 1 });
                rules.name_in(setup);
            });
            let request = SubmitSetupRequest {
                channel: channel.to_owned(),
                setup: Some(setup),
            };
            bank.submit_setup(request).await.expect("a setup");
            let issue = IssueRequest {
                channel: channel.to_owned(),
                asset: EURO.to_owned(),
                account: account(members, owner),
                amount: MONEY,
                ..IssueRequest::default()
            };
            run_once(&mut bank, Operation::Issue(issue)).await.expect("money");
        }
        let market = Self { agents, channels };
        market.wait_for_balances([0, 0]).await;
        market
    }

    /// Waits until both members' balances reflect north's payment on `paris` and south's payment on `rome`.
    pub(super) async fn wait_for_balances(&self, [north, south]: [u64; 2]) {
        let expected = [
            ("north", [MONEY - north, south]),
            ("south", [north, MONEY - south]),
        ];
        for agent in &self.agents[1..] {
            for (name, amounts) in expected {
                for (channel, amount) in CHANNELS.into_iter().zip(amounts) {
                    let request = ListBalancesRequest {
                        channel: channel.to_owned(),
                        account: account(&self.channels[0], name),
                    };
                    let has_it = async || {
                        let response = api(agent).await.list_balances(request.clone()).await;
                        let balances = response.expect("balances").into_inner().balances;
                        balances.first().map_or(0, |balance| balance.amount) == amount
                    };
                    until(&format!("{name} has {amount} in {channel}"), has_it).await;
                }
            }
            until("no swap channel is left", async || listed(agent).is_empty()).await;
        }
    }

    pub(super) async fn open(&self) {
        let [_, north, south] = &self.agents;
        until("it opens", async || {
            let output = north.run(&words(&keyed(OPEN)));
            let error = String::from_utf8_lossy(&output.stderr);
            assert!(
                output.status.success() || error.contains("is not connected"),
                "{error}"
            );
            output.status.success()
        })
        .await;
        until("south sees it", async || listed(south)[0]["stage"] == "open").await;
    }

    pub(super) async fn accept(&self) {
        let south = &self.agents[2];
        until("the offer comes", async || {
            !listed(south)[0]["partners_offer"].is_null()
        })
        .await;
        let id = listed(south)[0]["id"].as_str().expect("an id").to_owned();
        let other = format!("accept {id} --give rome/eur=299 --get paris/eur=100");
        assert!(
            south
                .fail(&words(&keyed(&other)))
                .contains("is not currently offering")
        );
        south.succeed(&words(&keyed(&other.replace("eur=299", "eur=300"))));
    }
}

#[test]
fn swaps_survive_killed_agents_restore_and_declined_opening() {
    Runtime::new().expect("the runtime should start").block_on(async {
        let mut market = Market::start().await;
        market.open().await;
        let north = &market.agents[1];
        for (command, expected) in [
            (
                "offer south --give eur=1 --get rome/eur=1 --key a",
                "specify the channel as well",
            ),
            (
                "offer south --give paris/eur=1001 --get rome/eur=1 --key b",
                "must not exceed",
            ),
            (
                "open south --own paris/eur=1 --theirs paris/eur=1 --key c",
                "two different ordering channels",
            ),
            ("withdraw south", "has no pending offer"),
        ] {
            let error = north.fail(&words(command));
            assert!(error.contains(expected), "{command}: {error}");
        }
        north.succeed(&words(&keyed(OFFER)));
        market.agents[1..].iter_mut().for_each(restart);
        market.accept().await;
        restart(&mut market.agents[2]);
        market.agents[1].succeed(&words("finish south --timeout 60s"));
        market.wait_for_balances([100, 300]).await;
        let scraper = market.agents[1].scraper();
        for channel in CHANNELS {
            let series =
                format!(r#"ordain_agent_closed_payment_channels{{channel="{channel}",kind="cooperative"}}"#);
            until("the close is counted", async || {
                scraper.scrape().get(&series) == Some(1.0)
            })
            .await;
        }

        let declined = market.agents[1].fail(&words(&keyed(&OPEN.replace("2000", "1000001"))));
        assert!(declined.contains("Channel.Accept"), "{declined}");
        market.wait_for_balances([100, 300]).await;

        market.open().await;
        let folder = tempfile::tempdir().expect("a folder");
        let backup = folder.path().join("backup");
        let backup = backup.to_str().expect("text");
        market.agents[2].succeed(&["backup", backup]);
        market.agents[1].succeed(&words(&keyed(OFFER)));
        market.accept().await;
        let south = &mut market.agents[2];
        south.kill();
        south.wipe();
        south.succeed(&["restore", backup]);
        south.launch();
        south.wait_until_ready();
        market.wait_for_balances([200, 600]).await;
    });
}

#[test]
fn repeated_swap_commands_move_money_once_even_after_a_restore() {
    Runtime::new().expect("the runtime should start").block_on(async {
        let mut market = Market::start().await;
        let folder = tempfile::tempdir().expect("a folder");
        let backup = folder.path().join("backup");
        let backup = backup.to_str().expect("text");
        // The first swap channel shows that the agents are connected.
        market.open().await;
        market.agents[1].succeed(&words("finish south --timeout 60s"));
        market.wait_for_balances([0, 0]).await;
        market.agents[1].succeed(&["backup", backup]);

        let north_account = account(&market.channels[0], "north");
        let accept = format!("accept {north_account} --give rome/eur=300 --get paris/eur=100 --key deal");
        let (open, offer) = (format!("{OPEN} --key open"), format!("{OFFER} --key deal"));
        let [_, north, south] = &mut market.agents;
        let id = keys::output(north, &words(&open));
        until("south sees it", async || listed(south)[0]["stage"] == "open").await;
        for _ in 0..2 {
            assert_eq!(keys::output(north, &words(&open)), id);
            north.succeed(&words(&offer));
            let has_offer = |swap: &Value| !swap["partners_offer"].is_null() || swap["version"] == 1;
            until("the offer comes", async || has_offer(&listed(south)[0])).await;
            assert_eq!(keys::output(south, &words(&accept)), "exchanged; state 1\n");
        }
        until("north has the exchange", async || {
            listed(north)[0]["version"] == 1
        })
        .await;
        assert!(listed(north)[0]["own_offer"].is_null());

        north.kill();
        north.wipe();
        north.succeed(&["restore", backup]);
        north.launch();
        north.wait_until_ready();
        // The payout takes eight windows, because the leader was restored.
        wait::until("it is paid out", 4 * TIMEOUT, async || listed(south).is_empty()).await;
        market.wait_for_balances([100, 300]).await;
        let north = &market.agents[1];
        assert_eq!(keys::output(north, &words(&open)), id);
        assert_eq!(north.run(&words(&offer)).status.code(), Some(5));
        market.wait_for_balances([100, 300]).await;

        // This time, the swap channel has ended before the restore.
        let north = &mut market.agents[1];
        north.kill();
        north.wipe();
        north.succeed(&["restore", backup]);
        north.launch();
        north.wait_until_ready();
        wait::until("north has caught up", 4 * TIMEOUT, async || {
            north.run(&words(&open)).status.success()
        })
        .await;
        market.open().await;
        assert_eq!(market.agents[1].run(&words(&offer)).status.code(), Some(5));
    });
}

#[test]
fn swap_channel_without_guards_only_finishes() {
    Runtime::new().expect("the runtime should start").block_on(async {
        let mut market = Market::start().await;
        market.open().await;
        market.agents[1].succeed(&words(&format!("{OFFER} --key deal")));
        market.accept().await;
        market.agents[2].wait_for_guards(&[]);
        restart(&mut market.agents[2]);
        let [_, north, south] = &market.agents;
        let to_north = |command: &str, key| {
            format!("{command} --key {key}").replace("south", &account(&market.channels[0], "north"))
        };
        let corrected = "`Channel.WithoutGuard: go on`";
        assert!(south.fail(&words(&to_north(OFFER, "offer"))).contains(corrected));
        north.succeed(&words("finish south --timeout 60s"));
        market.wait_for_balances([100, 300]).await;
        for refused in [
            north.fail(&words(&format!("{OPEN} --key refused"))),
            south.fail(&words(&to_north(OPEN, "open"))),
        ] {
            assert!(refused.contains(corrected), "{refused}");
        }
        assert!(String::from_utf8_lossy(&south.run(&["doctor"]).stdout).contains(corrected));
    });
}
