//! Commands that have to wait report why they are waiting, and then report the outcome of the payment.

use ordain_agent::api::v1::PaymentChannel;
use tokio::runtime::Runtime;

use super::*;

/// Returns south's balance in the payment channel, as south reports it.
async fn received(south: &Agent) -> u64 {
    let response = api(south)
        .await
        .list_payment_channels(ChannelRequest::default())
        .await;
    let channels = response
        .expect("the request should get a response")
        .into_inner()
        .payment_channels;
    channels.first().map_or(0, |channel| channel.balances[0].own)
}

/// Waits until the agent reports its payment channel in the expected condition.
async fn until_listed(agent: &Agent, what: &str, holds: impl Fn(&PaymentChannel) -> bool) {
    until(what, async || {
        let listed = api(agent)
            .await
            .list_payment_channels(ChannelRequest::default())
            .await;
        listed.is_ok_and(|listed| listed.get_ref().payment_channels.iter().any(&holds))
    })
    .await;
}

#[test]
fn payment_to_unresponsive_partner_reports_its_outcome() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (_members, mut agents) = start(&runtime);
    runtime.block_on(open(&agents[1], "south", [DEPOSIT, 0]));
    // A command reports progress only after two seconds and before its timeout.
    let send = |amount| {
        [
            "payment",
            "send",
            "south",
            amount,
            "--key",
            amount,
            "--timeout",
            "6s",
        ]
    };

    agents[2].pause();
    let hangs = agents[1].fail(&send("5"));
    assert!(
        hangs.contains("waiting: the partner has not responded yet"),
        "{hangs}"
    );
    assert!(hangs.contains("repeat the command with --key"), "{hangs}");
    runtime.block_on(until_listed(&agents[1], "the abandoned payment", |channel| {
        !channel.pending.is_empty()
    }));
    let in_flight = "a payment of 5 eur to south";
    let listed = String::from_utf8(agents[1].run(&["payment", "list"]).stdout).expect("text");
    assert!(listed.contains(&format!("in flight: {in_flight}")), "{listed}");
    agents[2].resume();
    runtime.block_on(until("it is paid", async || received(&agents[2]).await == 5));

    agents[2].kill();
    runtime.block_on(until_listed(&agents[1], "the lost connection", |channel| {
        channel.waits_for.contains("is not connected")
    }));
    let is_off = agents[1].fail(&send("7"));
    assert!(
        is_off.contains("waiting: the agent of south is not connected"),
        "{is_off}"
    );
    agents[2].launch();
    agents[2].wait_until_ready();
    agents[1].succeed(&["payment", "send", "south", "7", "--key", "7"]);
    runtime.block_on(until("it is paid once", async || {
        received(&agents[2]).await == 12
    }));

    agents[2].pause();
    let (status, stderr) = agents[1].spawn_until_waiting(&send("2")).interrupt();
    assert!(
        status == Some(4) && stderr.contains("repeat the command with --key"),
        "{stderr}"
    );
    let waiting = agents[1].spawn_until_waiting(&send("2"));
    agents[1].kill();
    let (status, stderr) = waiting.finish();
    assert!(
        status == Some(4) && stderr.contains("repeat the command with --key"),
        "{stderr}"
    );

    agents[1].launch();
    agents[1].wait_until_ready();
    agents[2].resume();
    runtime.block_on(until("it is paid after the restart", async || {
        let listed = agents[1].run(&["payment", "list"]);
        let is_listed = String::from_utf8_lossy(&listed.stdout).contains("in flight");
        received(&agents[2]).await == 14 && listed.status.success() && !is_listed
    }));
}
