use std::collections::BTreeMap;
use std::path::Path;

use http_body_util::BodyExt as _;

use super::*;
use crate::config::Config;

/// Returns the response to this query from a starting node with no data folder.
async fn response_to(query: &str, is_known: bool) -> (u16, String) {
    let file = Path::new("/nowhere/orderer.yaml");
    let config = Config::parse(file, "FileLedger: {Location: data}\n", &BTreeMap::new()).unwrap();
    let node = Arc::new(NodeProgram {
        state: RwLock::new(NodeState::Starting),
        source: FactsSource::from_config(&config),
    });
    let reply = node.ready(query.to_owned(), is_known).await;
    let status = reply.status().as_u16();
    let body = reply.into_body().collect().await.unwrap().to_bytes();
    (status, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test]
async fn starting_node_is_not_ready_and_hides_names_from_unknown_clients() {
    let (status, body) = response_to("", false).await;
    assert_eq!(status, 503);
    assert!(body.starts_with(r#"{"status":"starting","time":"#), "{body}");
    assert!(
        body.contains(r#"{"code":"starting","blocking":true,"count":1}"#),
        "{body}"
    );
    assert!(!body.contains("nowhere"), "{body}");
    assert_eq!(response_to("verbose", false).await, (401, String::new()));
    let (status, body) = response_to("verbose", true).await;
    assert_eq!(status, 503);
    assert!(body.contains("/nowhere/msp/signcerts"), "{body}");
    let (status, body) = response_to("chanel=a", true).await;
    assert!(status == 400 && body.contains("'chanel=a'"), "{body}");
}

#[test]
fn query_is_parsed_from_its_parameters() {
    let query = ReadyzQuery::parse("channel=a&channel=b.c&require=any&verbose").unwrap();
    assert_eq!(
        query,
        ReadyzQuery {
            channels: vec!["a".to_owned(), "b.c".to_owned()],
            any: true,
            verbose: true,
        }
    );
    assert_eq!(ReadyzQuery::parse("").unwrap(), ReadyzQuery::default());
    let error = ReadyzQuery::parse("chanel=a").unwrap_err().to_string();
    assert!(
        error.contains("'chanel=a'") && error.contains("channel=NAME"),
        "{error}"
    );
}

mod answers {
    use node_api::participation::{Relation, Status};

    use super::super::*;
    use crate::api::admin::ChannelInfo;
    use crate::server::operations::readiness::ChannelReport;
    use protos::{ChannelId, Height};

    fn channel(name: &str, is_ready: bool) -> ChannelReport {
        let reason = (!is_ready).then(|| Reason::blocking(ReasonCode::NoLeader, "an election is under way"));
        ChannelReport {
            info: ChannelInfo {
                name: ChannelId::parse(name).unwrap(),
                relation: Relation::Consenter,
                status: Status::Active,
                height: Height(1),
                consensus: None,
                reason: None,
                retention: None,
            },
            behind: 0,
            since_block: Duration::ZERO,
            newest_hash: None,
            maintenance: None,
            reasons: reason.into_iter().collect(),
        }
    }

    fn report(channels: &[(&str, bool)]) -> Report {
        Report {
            reasons: Vec::new(),
            disks: Vec::new(),
            certificates: Vec::new(),
            channels: channels
                .iter()
                .map(|(name, ready)| channel(name, *ready))
                .collect(),
        }
    }

    #[test]
    fn query_requires_all_selected_or_any_channels() {
        use Verdict::{NoSuchChannel, NotReady, Ready};
        let mixed = [("good", true), ("bad", false)];
        for (query, channels, verdict) in [
            ("", &[][..], Ready),
            ("", &[("good", true)][..], Ready),
            ("", &mixed[..], NotReady),
            ("channel=good", &mixed[..], Ready),
            ("channel=bad", &mixed[..], NotReady),
            ("channel=good&channel=bad", &mixed[..], NotReady),
            ("require=any", &mixed[..], Ready),
            ("require=any", &[("bad", false)][..], NotReady),
            ("require=any", &[][..], Ready),
            ("channel=other", &mixed[..], NoSuchChannel),
        ] {
            let mut report = report(channels);
            let parsed = ReadyzQuery::parse(query).unwrap();
            assert_eq!(parsed.apply(&mut report), verdict, "{query} {channels:?}");
        }
    }

    #[test]
    fn unready_node_fails_despite_ready_channel() {
        let mut report = report(&[("good", true)]);
        let full = Reason::blocking(ReasonCode::DiskFull, "full");
        report.reasons.push(full);
        for query in ["", "require=any", "channel=good", "channel=other"] {
            let parsed = ReadyzQuery::parse(query).unwrap();
            assert_eq!(parsed.apply(&mut report.clone()), Verdict::NotReady, "{query}");
        }
    }
}
