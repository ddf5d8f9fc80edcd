//! Agents whose settings lack a limit, or have one without an asset.

use std::fs;

use super::*;

/// Restarts the agent with one text in its settings replaced.
fn restart_with(agent: &mut Agent, old: &str, new: &str) {
    let file = agent.records().with_file_name("agent.yaml");
    let settings = fs::read_to_string(&file).expect("settings");
    assert!(settings.contains(old), "{settings}");
    agent.kill();
    fs::write(file, settings.replace(old, new)).expect("settings");
    agent.launch();
    agent.wait_until_ready();
}

fn assert_explained(agent: &Agent, corrected: &str) {
    for command in ["status", "doctor"] {
        let printed = String::from_utf8_lossy(&agent.run(&[command]).stdout).into_owned();
        assert!(printed.contains(corrected), "{command}: {printed}");
    }
    assert!(agent.log().contains(corrected));
}

#[test]
fn bare_limits_stop_new_requests_but_sessions_settle() {
    let runtime = Runtime::new().expect("the runtime should start");
    let mut market = Market::start(&runtime, 1);
    let get = |client: &Caller| runtime.block_on(client.get("/today")).expect("a response");
    runtime.block_on(until("a request is served", async || {
        let response = market.client.get("/today").await;
        response.is_ok_and(|(status, _)| status == 200)
    }));
    runtime.block_on(until("the session is claimed", async || {
        !parts(&market.bank).is_empty()
    }));

    restart_with(&mut market.south, "weather=eur=3", "weather=3");
    let corrected = "`Relay.LowestPrices: [weather=eur=3]`";
    for _ in 0..3 {
        let (status, text) = get(&market.client);
        assert!(status >= 502 && text.contains(corrected), "{status}: {text}");
    }
    assert_explained(&market.south, corrected);

    restart_with(&mut market.north, "HighestPrice: eur=3", "HighestPrice: 4");
    let corrected = "`Relay.Gateway.HighestPrice: eur=4`";
    let (status, text) = get(&market.client);
    assert!(status == 503 && text.contains(corrected), "{status}: {text}");
    assert_explained(&market.north, corrected);
    let refused = market.north.fail(&["relay", "gateway", SERVICE]);
    assert!(refused.contains("--highest-price eur=3"), "{refused}");

    runtime.block_on(until("the sessions are settled", async || market.is_settled()));
    market.check_money(PRICE);
}
