//! gRPC call metrics: call counts, message counts, durations and status codes.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use tonic::Code;

use super::family::{Description, Family};
use super::instrument::{Counter, Histogram};
use super::registry::{DEFAULT_BOUNDS, Registry};

/// `grpc_comm_*` and `grpc_server_*`, for the methods that a program registers.
pub struct Families {
    conn_opened: Counter,
    conn_closed: Counter,
    streams: Streams,
    unary: Unary,
}

/// Counts a connection as closed when it is dropped.
#[derive(Debug)]
pub struct OpenConnection(Counter);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.inc();
    }
}

/// Metrics of a gRPC method.
#[derive(Debug)]
pub struct Method {
    service: &'static str,
    name: &'static str,
    received: Counter,
    messages_received: Counter,
    messages_sent: Counter,
    completed: Family<Counter>,
    duration: Family<Histogram>,
    /// Metrics by status code, created when the first call ends with that code.
    by_code: [OnceLock<CodeMetrics>; CODES],
}

const CODES: usize = Code::Unauthenticated as usize + 1;

/// Metrics of calls with one status code.
#[derive(Debug)]
struct CodeMetrics {
    completed: Counter,
    duration: Histogram,
}

const METHOD: &[&str] = &["service", "method"];
const METHOD_AND_CODE: &[&str] = &["service", "method", "code"];

impl Families {
    pub fn new(registry: &mut Registry) -> Self {
        Self {
            conn_opened: registry.counter(
                "grpc.comm.conn_opened",
                "Connections accepted by the gRPC listeners. Opened minus closed is the number of active connections.",
            ),
            conn_closed: registry
                .counter("grpc.comm.conn_closed", "Connections closed on the gRPC listeners."),
            streams: Streams::new(registry),
            unary: Unary::new(registry),
        }
    }

    /// Registers a streaming method; `service` has `_` in place of dots.
    pub fn stream(&self, service: &'static str, name: &'static str) -> Arc<Method> {
        self.streams.method(service, name)
    }

    pub fn unary(&self, service: &'static str, name: &'static str) -> Arc<Method> {
        self.unary.method(service, name)
    }

    /// Counts a connection as open until the returned guard is dropped.
    pub fn connected(&self) -> OpenConnection {
        self.conn_opened.inc();
        OpenConnection(self.conn_closed.clone())
    }
}

struct Streams {
    messages_received: Family<Counter>,
    messages_sent: Family<Counter>,
    received: Family<Counter>,
    completed: Family<Counter>,
    duration: Family<Histogram>,
}

impl Streams {
    fn new(registry: &mut Registry) -> Self {
        Self {
            messages_received: registry.counters(
                "grpc.server.stream_messages_received",
                "Messages received on streams.",
                METHOD,
            ),
            messages_sent: registry.counters(
                "grpc.server.stream_messages_sent",
                "Messages sent on streams.",
                METHOD,
            ),
            received: registry.counters(
                "grpc.server.stream_requests_received",
                "Stream requests received.",
                METHOD,
            ),
            completed: registry.counters(
                "grpc.server.stream_requests_completed",
                "Streams completed, by status code; Canceled if the client disconnected first.",
                METHOD_AND_CODE,
            ),
            duration: registry.histograms(
                "grpc.server.stream_request_duration",
                "Stream duration, in seconds.",
                METHOD_AND_CODE,
                DEFAULT_BOUNDS,
            ),
        }
    }

    fn method(&self, service: &'static str, name: &'static str) -> Arc<Method> {
        let labels = [service, name];
        export_ok(&self.completed, &self.duration, labels);
        Arc::new(Method {
            service,
            name,
            received: self.received.with(&labels),
            messages_received: self.messages_received.with(&labels),
            messages_sent: self.messages_sent.with(&labels),
            completed: self.completed.clone(),
            duration: self.duration.clone(),
            by_code: Default::default(),
        })
    }
}

struct Unary {
    received: Family<Counter>,
    completed: Family<Counter>,
    duration: Family<Histogram>,
}

impl Unary {
    fn new(registry: &mut Registry) -> Self {
        Self {
            received: registry.counters(
                "grpc.server.unary_requests_received",
                "Unary requests received.",
                METHOD,
            ),
            completed: registry.counters(
                "grpc.server.unary_requests_completed",
                "Unary requests completed, by status code.",
                METHOD_AND_CODE,
            ),
            duration: registry.histograms(
                "grpc.server.unary_request_duration",
                "Unary request duration, in seconds.",
                METHOD_AND_CODE,
                DEFAULT_BOUNDS,
            ),
        }
    }

    fn method(&self, service: &'static str, name: &'static str) -> Arc<Method> {
        export_ok(&self.completed, &self.duration, [service, name]);
        Arc::new(Method {
            service,
            name,
            received: self.received.with(&[service, name]),
            messages_received: Counter::default(),
            messages_sent: Counter::default(),
            completed: self.completed.clone(),
            duration: self.duration.clone(),
            by_code: Default::default(),
        })
    }
}

/// Exports the series for status OK immediately, because rate calculations need an initial sample.
fn export_ok(completed: &Family<Counter>, duration: &Family<Histogram>, [service, name]: [&str; 2]) {
    let labels = [service, name, code_name(Code::Ok)];
    completed.with(&labels);
    duration.with(&labels);
}

impl Method {
    pub fn begin(self: &Arc<Self>) -> Call {
        self.received.inc();
        Call {
            method: Arc::clone(self),
            started_at: Instant::now(),
            has_ended: false,
        }
    }

    /// Returns method metrics that are not exported.
    pub fn unseen() -> Arc<Self> {
        let description = Description {
            path: "unseen",
            help: "",
            labels: METHOD_AND_CODE,
        };
        Arc::new(Self {
            service: "",
            name: "",
            received: Counter::default(),
            messages_received: Counter::default(),
            messages_sent: Counter::default(),
            completed: Family::new(description, &[]),
            duration: Family::new(description, DEFAULT_BOUNDS),
            by_code: Default::default(),
        })
    }

    fn with_code(&self, code: Code) -> &CodeMetrics {
        self.by_code[code as usize].get_or_init(|| {
            let labels = [self.service, self.name, code_name(code)];
            CodeMetrics {
                completed: self.completed.with(&labels),
                duration: self.duration.with(&labels),
            }
        })
    }

    pub fn messages_received(&self) -> &Counter {
        &self.messages_received
    }

    pub fn messages_sent(&self) -> &Counter {
        &self.messages_sent
    }
}

/// A call in progress. If it is dropped before it ends, it counts as cancelled by the client.
#[derive(Debug)]
pub struct Call {
    method: Arc<Method>,
    started_at: Instant,
    has_ended: bool,
}

impl Call {
    /// Returns a call whose metrics are not exported, for example a call to an unknown method.
    pub fn unseen() -> Self {
        Method::unseen().begin()
    }

    pub fn method(&self) -> &Arc<Method> {
        &self.method
    }

    /// Records the end of the call. Only the first invocation has an effect.
    pub fn end(&mut self, code: Code) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        let ended = self.method.with_code(code);
        ended.completed.inc();
        ended.duration.observe_time(self.started_at.elapsed());
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.end(Code::Cancelled);
    }
}

/// Returns the name of a status code, in Fabric's spelling.
fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "Canceled",
        Code::Unknown => "Unknown",
        Code::InvalidArgument => "InvalidArgument",
        Code::DeadlineExceeded => "DeadlineExceeded",
        Code::NotFound => "NotFound",
        Code::AlreadyExists => "AlreadyExists",
        Code::PermissionDenied => "PermissionDenied",
        Code::ResourceExhausted => "ResourceExhausted",
        Code::FailedPrecondition => "FailedPrecondition",
        Code::Aborted => "Aborted",
        Code::OutOfRange => "OutOfRange",
        Code::Unimplemented => "Unimplemented",
        Code::Internal => "Internal",
        Code::Unavailable => "Unavailable",
        Code::DataLoss => "DataLoss",
        Code::Unauthenticated => "Unauthenticated",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text;

    #[test]
    fn call_start_and_end_are_counted_once() {
        let mut registry = Registry::default();
        let deliver = Families::new(&mut registry).stream("orderer_AtomicBroadcast", "Deliver");
        let mut ended = deliver.begin();
        ended.end(Code::Ok);
        ended.end(Code::Internal);
        drop(ended);
        drop(deliver.begin());
        let text = text::encode(&registry.collect());
        let of = |name: &str, code: &str| {
            format!("{name}{{code=\"{code}\",method=\"Deliver\",service=\"orderer_AtomicBroadcast\"}} 1\n")
        };
        for code in ["OK", "Canceled"] {
            assert!(
                text.contains(&of("grpc_server_stream_requests_completed", code)),
                "{text}"
            );
            assert!(
                text.contains(&of("grpc_server_stream_request_duration_count", code)),
                "{text}"
            );
        }
        assert!(!text.contains("Internal"));
        let received = "grpc_server_stream_requests_received{method=\"Deliver\",service=\"orderer_AtomicBroadcast\"} 2\n";
        assert!(text.contains(received), "{text}");
    }
}
