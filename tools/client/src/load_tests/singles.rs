//! Tests for loads that open a stream for each envelope.

use super::*;

#[tokio::test]
async fn one_by_one_opens_stream_per_envelope() {
    let (orderer, address) = FakeOrderer::start(Faults::default(), 3, None).await;
    let spec = LoadSpec {
        one_by_one: true,
        node_process: Some(std::process::id()),
        ..spec(address)
    };
    let report = run(&spec, &Arc::default()).await.unwrap();
    assert!(report.ok && report.one_by_one, "{report}");
    assert_eq!((report.acknowledged, report.delivered), (101, 101));
    assert_eq!(orderer.acknowledge.lock().len(), 101);
    assert!(report.node_cpu_seconds.is_some(), "{report}");
}

#[tokio::test]
async fn one_by_one_refusal_stops_its_connection() {
    let faults = Faults {
        refuse_at: Some(0),
        ..Faults::default()
    };
    let (_orderer, address) = FakeOrderer::start(faults, 3, None).await;
    let spec = LoadSpec {
        one_by_one: true,
        ..spec(address)
    };
    let report = run(&spec, &Arc::default()).await.unwrap();
    assert!(!report.ok && report.acknowledged == 0, "{report}");
    assert_eq!(report.failures.len(), 2, "one for each connection: {report}");
}
