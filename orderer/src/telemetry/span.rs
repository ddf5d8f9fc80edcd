//! Spans and their OTLP JSON encoding, which is `opentelemetry.proto.collector.trace.v1.ExportTraceServiceRequest` with
//! IDs in hexadecimal and 64-bit numbers as strings.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use super::parent::TraceParent;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Period {
    pub(super) begin: SystemTime,
    pub(super) end: SystemTime,
}

impl Period {
    /// Returns the period from `begin` until now.
    pub(super) fn since(begin: SystemTime) -> Self {
        let end = SystemTime::now();
        Self { begin, end }
    }
}

/// One step of a trace.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    trace: [u8; 16],
    id: [u8; 8],
    parent: Option<[u8; 8]>,
    pub name: &'static str,
    period: Period,
    pub attributes: Vec<(&'static str, Attribute)>,
    pub error: Option<String>,
}

/// An attribute value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Attribute {
    Text(String),
    Number(u64),
}

/// The ids of a trace and its root span.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ids {
    trace: [u8; 16],
    root: [u8; 8],
    /// The client's span.
    parent: Option<[u8; 8]>,
}

impl Ids {
    pub(super) fn new(parent: Option<TraceParent>) -> Self {
        Self {
            trace: parent.map_or_else(rand::random, |parent| parent.trace),
            root: rand::random(),
            parent: parent.map(|parent| parent.span),
        }
    }

    pub(super) fn root(&self, name: &'static str, period: Period, channel: &str) -> Span {
        Span {
            trace: self.trace,
            id: self.root,
            parent: self.parent,
            name,
            period,
            attributes: channel_attributes(channel),
            error: None,
        }
    }

    pub(super) fn child(&self, name: &'static str, period: Period, channel: &str) -> Span {
        Span {
            id: rand::random(),
            parent: Some(self.root),
            ..self.root(name, period, channel)
        }
    }
}

fn channel_attributes(channel: &str) -> Vec<(&'static str, Attribute)> {
    vec![("ordain.channel", Attribute::Text(channel.to_owned()))]
}

/// Builds an export request for the process described by `service`.
pub fn request(service: &[(&'static str, String)], spans: &[Span]) -> Value {
    let resource: Vec<_> = service
        .iter()
        .map(|(key, value)| attribute(key, &Attribute::Text(value.clone())))
        .collect();
    let spans: Vec<_> = spans.iter().map(span).collect();
    json!({
        "resourceSpans": [{
            "resource": { "attributes": resource },
            "scopeSpans": [{
                "scope": { "name": "ordain", "version": env!("CARGO_PKG_VERSION") },
                "spans": spans,
            }],
        }],
    })
}

/// OTLP `SpanKind` and `StatusCode` values.
const KIND_INTERNAL: u8 = 1;
const KIND_SERVER: u8 = 2;
const STATUS_OK: u8 = 1;
const STATUS_ERROR: u8 = 2;

fn span(span: &Span) -> Value {
    let attributes: Vec<_> = span
        .attributes
        .iter()
        .map(|(key, value)| attribute(key, value))
        .collect();
    let status = match &span.error {
        None => json!({ "code": STATUS_OK }),
        Some(reason) => json!({ "code": STATUS_ERROR, "message": reason }),
    };
    let is_called = matches!(span.name, "broadcast" | "deliver");
    json!({
        "traceId": format!("{:032x}", u128::from_be_bytes(span.trace)),
        "spanId": hex::encode(span.id),
        "parentSpanId": span.parent.map_or_else(String::new, hex::encode),
        "name": span.name,
        "kind": if is_called { KIND_SERVER } else { KIND_INTERNAL },
        "startTimeUnixNano": nanos(span.period.begin),
        "endTimeUnixNano": nanos(span.period.end.max(span.period.begin)),
        "attributes": attributes,
        "status": status,
    })
}

fn attribute(key: &str, value: &Attribute) -> Value {
    let value = match value {
        Attribute::Text(text) => json!({ "stringValue": text }),
        Attribute::Number(number) => json!({ "intValue": number.to_string() }),
    };
    json!({ "key": key, "value": value })
}

fn nanos(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    since.as_nanos().to_string()
}
