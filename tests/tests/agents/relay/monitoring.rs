//! A session without faults: a replayed request counts once, and monitoring reports the session's progress.

use std::collections::BTreeSet;
use std::path::Path;

use http::{Method, Uri};
use relayer::relay::{PayloadHash, RelayRequest};
use services::wire::relay::Request;
use tests::fixture::metrics::Scrape;

use super::*;

/// Number of requests sent through the gateway.
const REQUESTS: u64 = 30;
/// A request number far above those that the gateway assigns.
const NUMBER: u64 = 1_000_000;
/// Number of times the same request is sent.
const AGAIN: usize = 5;
const PAGE: &str = "reference/agent-metrics.md";
const DASHBOARD: &str = "operating/grafana-agent.json";

impl Market {
    /// Signs a request as north's gateway would.
    fn sign(&self, path: &str) -> RelayRequest {
        let sessions = self
            .bank
            .replica()
            .read(|state| relay::sessions_of(state, self.supplier(), 1));
        let session = sessions
            .expect("the state should be readable")
            .pop()
            .expect("a session");
        let uri: Uri = path.parse().expect("a path");
        let request = Request {
            session: session.id,
            supplier: self.supplier().to_bytes(),
            number: NUMBER,
            payload_hash: Bytes::copy_from_slice(&PayloadHash::of_request(&Method::GET, &uri).end()),
        };
        RelayRequest::sign(&self.members.settings("north").key, &self.members.tag(), request)
    }

    /// Returns the status of each response.
    async fn send_again_and_again(&self) -> Vec<u16> {
        let signed = self.sign("/today");
        let caller = Caller::plain(&self.miner.parse().expect("the address should be valid"));
        let caller = caller.with_header("ordain-relay", signed.header());
        let mut statuses = Vec::new();
        for _ in 0..AGAIN {
            let (status, text) = caller
                .get("/today")
                .await
                .expect("the request should get a response");
            assert!(status == 200 || text.contains("was served already"), "{text}");
            statuses.push(status);
        }
        statuses
    }
}

fn docs(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Extracts the agent metric names from a text.
fn names_in(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let names = words.filter(|word| word.starts_with("ordain_agent_") || word.starts_with("process_"));
    names.map(str::to_owned).collect()
}

/// Returns the metric names used in the dashboard's queries.
fn dashboard() -> BTreeSet<String> {
    let dashboard: serde_json::Value = serde_json::from_str(&docs(DASHBOARD)).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels").iter();
    let targets = panels.filter_map(|panel| panel["targets"].as_array()).flatten();
    let queries = targets.map(|target| target["expr"].as_str().expect("a query"));
    queries.flat_map(names_in).collect()
}

fn check_names(scrapes: &[Scrape]) {
    let shown: BTreeSet<String> = scrapes.iter().flat_map(Scrape::names).collect();
    let mut explained = names_in(&docs(PAGE));
    // These series need voters and listeners, which this market does not have.
    explained
        .retain(|name| name != "ordain_agent_missing_votes" && !name.starts_with("ordain_agent_listener_"));
    let asked = dashboard();
    assert!(asked.len() > 10, "{asked:?}");
    let alerts = names_in(&docs("operating/alerts-agent.yaml"));
    for (source, names) in [
        ("the alerts", &alerts),
        ("the pages", &explained),
        (DASHBOARD, &asked),
    ] {
        let missing: Vec<_> = names.difference(&shown).collect();
        assert!(
            missing.is_empty(),
            "{source} name metrics that no agent exports: {missing:?}"
        );
    }
    let unknown = shown.difference(&explained);
    let unknown: Vec<_> = unknown
        .filter(|name| name.starts_with("ordain_agent_relay_"))
        .collect();
    assert!(unknown.is_empty(), "no page explains {unknown:?}");
}

#[test]
fn replayed_request_counts_once_and_appears_in_monitoring() {
    let runtime = Runtime::new().expect("the runtime should start");
    let market = Market::start(&runtime, 1);
    let (is_good, client) = (|response: &(u16, String)| response.0 == 200, &market.client);
    runtime.block_on(async {
        until("the gateway has a session", async || {
            client
                .get("/today")
                .await
                .is_ok_and(|response| is_good(&response))
        })
        .await;
        for _ in 1..REQUESTS {
            assert!(is_good(
                &client
                    .get("/today")
                    .await
                    .expect("the request should get a response")
            ));
        }
        until("the bank knows of the session", async || !market.is_settled()).await;
        assert_eq!(market.send_again_and_again().await, [200, 409, 409, 409, 409]);
        let seen = sessions(&market.south)
            .await
            .expect("the request should get a response");
        assert_eq!(
            (seen[0].stage.as_str(), seen[0].role.as_str()),
            ("active", "supplier")
        );
        assert!(seen[0].left_ms > 0);
    });
    market.south.succeed(&["relay", "status"]);
    runtime.block_on(until("the session is settled", async || market.is_settled()));

    let parts = parts(&market.bank);
    assert_eq!((parts.len(), parts[0].count), (1, REQUESTS + 1));
    assert_eq!(parts[0].outcome(), Some(Outcome::Paid));
    let income = (REQUESTS + 1) * PRICE;
    market.check_money(income);
    let series = format!("ordain_agent_relay_income{{asset=\"{EURO}\",channel=\"members\"}}");
    let south = market.south.scraper();
    let south = south.wait_for("south has seen its income", |scrape| {
        scrape.get(&series).is_some()
    });
    let repeated = "ordain_agent_relay_refused{channel=\"members\",reason=\"Repeated\"}";
    for (series, expected) in [
        (series.as_str(), income),
        (repeated, AGAIN as u64 - 1),
        ("ordain_agent_relay_served{channel=\"members\"}", REQUESTS + 1),
        ("ordain_agent_relay_sessions_paid{channel=\"members\"}", 1),
    ] {
        let value = south.value(series);
        assert_eq!(value.to_string(), expected.to_string(), "{series}");
    }
    check_names(&[south, market.north.scraper().scrape()]);
}
