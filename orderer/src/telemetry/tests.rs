use std::collections::BTreeMap;

use serde_json::Value;

use super::*;

/// Returns a `Telemetry` whose spans stay in its queue.
pub(crate) fn queued(ratio: f64) -> (Telemetry, mpsc::Receiver<Vec<Span>>) {
    let (queue, queued) = mpsc::channel(QUEUE_MAX);
    let shared = Shared {
        threshold: threshold(ratio),
        blocks: Mutex::default(),
        queue,
        lost: Arc::default(),
    };
    (Telemetry(Arc::new(shared)), queued)
}

fn channel() -> ChannelId {
    ChannelId::parse("ch").unwrap()
}

/// Returns all queued spans by name, as a collector would receive them.
fn exported(queued: &mut mpsc::Receiver<Vec<Span>>) -> BTreeMap<String, Value> {
    let mut spans = Vec::new();
    while let Ok(more) = queued.try_recv() {
        spans.extend(more);
    }
    let request = span::request(&[("service.name", "x".to_owned())], &spans);
    let spans = request["resourceSpans"][0]["scopeSpans"][0]["spans"]
        .as_array()
        .unwrap();
    let by_name = |span: &Value| (span["name"].as_str().unwrap().to_owned(), span.clone());
    spans.iter().map(by_name).collect()
}

fn trace(telemetry: &Telemetry) -> EnvelopeTrace {
    let mut trace = telemetry.sample(None).unwrap();
    trace.checked();
    trace.enqueued();
    trace
}

#[test]
fn ratio_determines_the_sampled_share() {
    let count = |ratio| {
        let (telemetry, _queued) = queued(ratio);
        (0..10_000).filter(|_| telemetry.sample(None).is_some()).count()
    };
    assert_eq!(count(0.0), 0);
    assert_eq!(count(1.0), 10_000);
    let some = count(0.1);
    assert!((700..1300).contains(&some), "{some}");
}

#[test]
fn an_envelope_is_followed_from_its_receipt_to_its_delivery() {
    let (telemetry, mut queue) = queued(1.0);
    let (channel, number) = (channel(), BlockNumber(7));
    let trace = trace(&telemetry);
    telemetry.written(&channel, number, SystemTime::now());
    assert!(telemetry.awaits_delivery("ch", number));
    telemetry.finish(&trace, &channel, Ok(number));
    telemetry.delivered("ch", number, SystemTime::now());
    telemetry.delivered("ch", number, SystemTime::now());
    assert!(!telemetry.awaits_delivery("ch", number));
    let spans = exported(&mut queue);
    let names: Vec<_> = spans.keys().map(String::as_str).collect();
    assert_eq!(
        names,
        ["broadcast", "consensus", "deliver", "order", "validate", "write"]
    );
    let root = &spans["broadcast"];
    assert_eq!(root["parentSpanId"], "");
    assert_eq!(root["traceId"].as_str().unwrap().len(), 32);
    for (name, span) in &spans {
        assert_eq!(span["traceId"], root["traceId"]);
        assert_eq!(span["attributes"][0]["value"]["stringValue"], "ch");
        if name != "broadcast" {
            assert_eq!(span["parentSpanId"], root["spanId"]);
        }
        if !matches!(name.as_str(), "validate" | "order") {
            assert_eq!(span["attributes"][1]["value"]["intValue"], "7", "{name}");
        }
        let time = |name: &str| span[name].as_str().unwrap().parse::<u128>().unwrap();
        assert!(time("startTimeUnixNano") <= time("endTimeUnixNano"));
    }
}

#[test]
fn block_delivered_before_trace_ends_gets_deliver_span() {
    let (telemetry, mut queue) = queued(1.0);
    let (channel, number) = (channel(), BlockNumber(7));
    let trace = trace(&telemetry);
    telemetry.written(&channel, number, SystemTime::now());
    telemetry.delivered("ch", number, SystemTime::now());
    telemetry.finish(&trace, &channel, Ok(number));
    assert!(exported(&mut queue).contains_key("deliver"));
}

#[test]
fn failures_are_reported_in_the_span_status() {
    let (telemetry, mut queue) = queued(1.0);
    telemetry.refused(&telemetry.sample(None).unwrap(), "ch", "message was empty");
    let spans = exported(&mut queue);
    assert_eq!(spans["broadcast"]["status"]["code"], 2);
    assert_eq!(spans["broadcast"]["status"]["message"], "message was empty");
    assert!(!spans.contains_key("order"));
}

#[test]
fn full_queue_drops_spans_without_blocking() {
    let (telemetry, queue) = queued(1.0);
    for number in 0..2 * QUEUE_MAX as u64 {
        telemetry.finish(&trace(&telemetry), &channel(), Ok(BlockNumber(number)));
    }
    assert_eq!(queue.len(), QUEUE_MAX);
}

const TRACE: &str = "0123456789abcdef0123456789abcdef";
const SPAN: &str = "0123456789abcdef";

fn parent(header: &str) -> Option<TraceParent> {
    let header = (
        http::HeaderName::from_static("traceparent"),
        header.parse().unwrap(),
    );
    TraceParent::from_headers(&[header].into_iter().collect())
}

#[test]
fn sampled_parent_is_joined_whatever_the_ratio() {
    let (telemetry, mut queue) = queued(0.0);
    assert!(
        telemetry
            .sample(parent(&format!("00-{TRACE}-{SPAN}-00")))
            .is_none()
    );
    let trace = telemetry
        .sample(parent(&format!("00-{TRACE}-{SPAN}-01")))
        .unwrap();
    telemetry.refused(&trace, "ch", "message was empty");
    let spans = exported(&mut queue);
    assert!(spans.values().all(|span| span["traceId"] == TRACE));
    assert_eq!(spans["broadcast"]["parentSpanId"], SPAN);
    assert_eq!(spans["validate"]["parentSpanId"], spans["broadcast"]["spanId"]);
}

#[test]
fn invalid_traceparent_is_ignored() {
    assert!(parent(&format!("01-{TRACE}-{SPAN}-01-later")).is_some());
    for header in [
        String::new(),
        format!("00-{TRACE}-{SPAN}"),
        format!("00-{TRACE}-{SPAN}-01-extra"),
        format!("ff-{TRACE}-{SPAN}-01"),
        format!("00-{SPAN}-{SPAN}-01"),
        format!("00-{}-{SPAN}-01", "0".repeat(32)),
        format!("00-{TRACE}-{}-01", "0".repeat(16)),
    ] {
        assert_eq!(parent(&header), None, "{header}");
    }
}
