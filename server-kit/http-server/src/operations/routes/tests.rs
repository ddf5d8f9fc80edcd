use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use logging::spec::Spec;
use parking_lot::Mutex;
use settings::Listen;
use tower::ServiceExt as _;

use super::*;
use crate::access::Access;
use crate::operations::health::Health;
use crate::operations::{Exposition, Loggers, Program, Version};

/// A [`Loggers`] stub that only stores the spec.
struct StubLoggers(Mutex<Spec>);

impl Loggers for StubLoggers {
    fn spec(&self) -> String {
        self.0.lock().to_string()
    }

    fn set_spec(&self, spec: &str) -> Result<(), String> {
        *self.0.lock() = Spec::parse(spec).map_err(|error| error.to_string())?;
        Ok(())
    }
}

/// A program that is never ready and returns details only to authenticated clients.
struct Unready {
    has_balances: bool,
}

impl Program for Unready {
    fn version(&self) -> Version {
        Version {
            version: "1.2.3",
            commit: "abc",
        }
    }

    fn has_balances(&self) -> bool {
        self.has_balances
    }

    fn ready(self: Arc<Self>, query: String, is_known: bool) -> BoxFuture<'static, Response> {
        let is_refused = query == "verbose" && !is_known;
        let status = if is_refused {
            StatusCode::UNAUTHORIZED
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        };
        async move { reply::json(status, &query, "\n") }.boxed()
    }
}

/// The router of the test program.
struct Fixture {
    router: Router,
    shared: Arc<Shared>,
    /// The caller of requests without a certificate.
    caller: Caller,
}

struct TestResponse {
    status: u16,
    content_type: String,
    body: String,
}

impl Fixture {
    fn new(is_tls: bool, exposition: Option<Exposition>) -> Self {
        Self::with_program(is_tls, exposition, Unready { has_balances: false })
    }

    fn with_program(is_tls: bool, exposition: Option<Exposition>, program: Unready) -> Self {
        let shared = Shared {
            is_tls,
            access: Access::new("Operations.TLS", &Listen::parse(":0").unwrap()),
            health: Health::watch_runtime(),
            is_stopping: AtomicBool::new(false),
            task_failure: OnceLock::new(),
            program: Arc::new(program),
            loggers: Arc::new(StubLoggers(Mutex::new(Spec::parse("").unwrap()))),
            exposition: OnceLock::new(),
        };
        if let Some(exposition) = exposition {
            assert!(shared.exposition.set(exposition).is_ok());
        }
        let shared = Arc::new(shared);
        Self {
            router: router(Arc::clone(&shared)),
            shared,
            caller: Caller::Owner,
        }
    }

    async fn request(
        &self,
        method: &str,
        path: &str,
        body: &str,
        certificates: &[&'static [u8]],
    ) -> TestResponse {
        let caller = if certificates.is_empty() {
            self.caller.clone()
        } else {
            Caller::Certified
        };
        let request = Request::builder()
            .method(method)
            .uri(path)
            .extension(peer(caller))
            .body(Body::from(body.to_owned()))
            .unwrap();
        let reply = self.router.clone().oneshot(request).await.unwrap();
        let content_type = reply.headers().get(CONTENT_TYPE);
        let content_type = content_type
            .map_or("", |value| value.to_str().unwrap())
            .to_owned();
        let status = reply.status().as_u16();
        let body = reply.into_body().collect().await.unwrap().to_bytes();
        TestResponse {
            status,
            content_type,
            body: String::from_utf8(body.to_vec()).unwrap(),
        }
    }

    async fn plain(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let response = self.request(method, path, body, &[]).await;
        (response.status, response.body)
    }
}

fn peer(caller: Caller) -> Peer {
    Peer {
        remote_addr: SocketAddr::from(([127, 0, 0, 1], 1)),
        caller,
        certificates: [].into(),
        organisation: None,
        session: None,
        window: crate::window::ReceiveWindow::default(),
    }
}

fn put_logspec() -> http::request::Builder {
    Request::put("/logspec").extension(peer(Caller::Owner))
}

fn response(status: u16, body: &str) -> (u16, String) {
    (status, body.to_owned())
}

#[tokio::test]
async fn unready_program_is_still_healthy() {
    let fixture = Fixture::new(false, None);
    let alive = fixture.request("GET", "/healthz", "", &[]).await;
    assert_eq!(alive.status, 200);
    assert_eq!(alive.content_type, "application/json");
    assert!(
        alive.body.starts_with(r#"{"status":"OK","time":"20"#) && alive.body.ends_with(r#"Z"}"#),
        "{}",
        alive.body
    );
    let asked = fixture.plain("GET", "/readyz?one=two", "").await;
    assert_eq!(asked, response(503, "\"one=two\"\n"));
}

#[tokio::test]
async fn unsupported_methods_are_rejected_as_in_fabric() {
    let fixture = Fixture::new(false, None);
    for (method, path, expected) in [
        ("POST", "/healthz", response(405, "")),
        ("POST", "/readyz", response(405, "")),
        (
            "POST",
            "/version",
            response(400, r#"{"Error":"invalid request method: POST"}"#),
        ),
        (
            "DELETE",
            "/logspec",
            response(400, "{\"error\":\"invalid request method: DELETE\"}\n"),
        ),
        ("GET", "/elsewhere", response(404, "404 page not found\n")),
    ] {
        assert_eq!(fixture.plain(method, path, "").await, expected, "{method} {path}");
    }
}

#[tokio::test]
async fn version_response_matches_fabric() {
    let fixture = Fixture::new(true, None);
    let expected = response(200, r#"{"CommitSHA":"abc","Version":"1.2.3"}"#);
    assert_eq!(fixture.plain("GET", "/version", "").await, expected);
}

#[tokio::test]
async fn logging_spec_is_read_back_normalized() {
    let fixture = Fixture::new(false, None);
    let spec = |text: &str| response(200, &format!("{{\"spec\":\"{text}\"}}\n"));
    assert_eq!(fixture.plain("GET", "/logspec", "").await, spec("info"));
    for (body, shown) in [
        (
            r#"{"spec":"info:orderer.common.cluster=warn"}"#,
            "orderer.common.cluster=warn:info",
        ),
        (r#"{"SPEC":"debug","more":1}"#, "debug"),
        (r#"{"spec":""}"#, "info"),
        (r#"{"spec":"debug"}"#, "debug"),
        ("{}", "info"),
    ] {
        assert_eq!(
            fixture.plain("PUT", "/logspec", body).await,
            response(204, ""),
            "{body}"
        );
        assert_eq!(fixture.plain("GET", "/logspec", "").await, spec(shown), "{body}");
    }
}

#[tokio::test]
async fn invalid_logging_spec_is_rejected_and_old_spec_kept() {
    let fixture = Fixture::new(false, None);
    fixture.plain("PUT", "/logspec", r#"{"spec":"warn"}"#).await;
    for (body, reason) in [
        (
            r#"{"spec":"a=b=c:::"}"#,
            "invalid logging specification 'a=b=c:::': bad segment 'a=b=c'",
        ),
        ("", "EOF"),
        ("[]", "expected an object"),
        (r#"{"spec":5}"#, "spec must be a string, got 5"),
        ("{", "EOF"),
    ] {
        let (status, message) = fixture.plain("PUT", "/logspec", body).await;
        assert_eq!(status, 400, "{body}");
        assert!(
            message.starts_with("{\"error\":\"") && message.contains(reason),
            "{message}"
        );
    }
    let (_, spec) = fixture.plain("GET", "/logspec", "").await;
    assert_eq!(spec, "{\"spec\":\"warn\"}\n");
}

#[tokio::test]
async fn oversized_logging_spec_is_refused_with_the_limit() {
    let request = put_logspec();
    let request = request.body(Body::from(" ".repeat(65_537))).unwrap();
    let fixture = Fixture::new(false, None);
    let largest = put_logspec().body(Body::from(" ".repeat(65_536 - 15) + r#"{"spec":"warn"}"#));
    assert_eq!(
        fixture
            .router
            .clone()
            .oneshot(largest.unwrap())
            .await
            .unwrap()
            .status(),
        204
    );
    let reply = fixture.router.oneshot(request).await.unwrap();
    assert_eq!(reply.status(), 400);
    let body = reply.into_body().collect().await.unwrap().to_bytes();
    assert!(String::from_utf8_lossy(&body).contains("limit is 65536 bytes"));
}

#[tokio::test(start_paused = true)]
async fn stalled_logging_spec_body_times_out() {
    let never = futures::stream::pending::<Result<Bytes, std::io::Error>>();
    let request = put_logspec();
    let request = request.body(Body::from_stream(never)).unwrap();
    let fixture = Fixture::new(false, None);
    let reply = fixture.router.oneshot(request).await.unwrap();
    assert_eq!(reply.status(), 400);
    let body = reply.into_body().collect().await.unwrap().to_bytes();
    assert_eq!(
        &body[..],
        b"{\"error\":\"timed out after 10s waiting for the request body\"}\n"
    );
}

#[tokio::test]
async fn sensitive_routes_require_certificate_with_tls() {
    let exposition: Exposition = Arc::new(|| ("text/plain", Bytes::from_static(b"up 1\n")));
    let fixture = Fixture::new(true, Some(exposition));
    for (path, alone, known) in [
        ("/healthz", 200, 200),
        ("/version", 200, 200),
        ("/readyz", 503, 503),
        ("/readyz?verbose", 401, 503),
        ("/logspec", 401, 200),
        ("/metrics", 401, 200),
    ] {
        let reply = fixture.request("GET", path, "", &[]).await;
        assert_eq!(reply.status, alone, "{path} without a certificate");
        let reply = fixture.request("GET", path, "", &[b"a certificate"]).await;
        assert_eq!(reply.status, known, "{path} with one");
    }
    let body = r#"{"spec":"debug"}"#;
    assert_eq!(fixture.plain("PUT", "/logspec", body).await, response(401, ""));
}

#[tokio::test]
async fn metrics_are_served_for_any_method_once_exposed() {
    let exposition: Exposition = Arc::new(|| ("text/plain; version=0.0.4", Bytes::from_static(b"up 1\n")));
    let fixture = Fixture::new(false, Some(exposition));
    for method in ["GET", "POST"] {
        let reply = fixture.request(method, "/metrics", "", &[]).await;
        assert_eq!((reply.status, reply.body.as_str()), (200, "up 1\n"));
        assert_eq!(reply.content_type, "text/plain; version=0.0.4");
    }
    let fixture = Fixture::new(false, None);
    assert_eq!(
        fixture.plain("GET", "/metrics", "").await,
        response(404, "404 page not found\n")
    );
}

#[tokio::test]
async fn failed_background_task_fails_healthz_during_shutdown() {
    let fixture = Fixture::new(false, None);
    fixture.shared.stopping(Some(&supervisor::TaskFailure {
        task: "repair".to_owned(),
        cause: supervisor::Cause::Panicked("secret".to_owned()),
    }));
    let (status, body) = fixture.plain("GET", "/healthz", "").await;
    assert_eq!(status, 503);
    assert!(
        body.contains(r#""component":"repair""#) && !body.contains("secret"),
        "{body}"
    );
}

#[tokio::test]
async fn other_callers_change_nothing_and_read_no_balances() {
    for caller in [Caller::OtherUser, Caller::Remote, Caller::Unknown(String::new())] {
        for (has_balances, metrics, details) in [(false, 200, 503), (true, 403, 401)] {
            let exposition: Exposition = Arc::new(|| ("text/plain", Bytes::new()));
            let mut fixture = Fixture::with_program(false, Some(exposition), Unready { has_balances });
            assert_eq!(fixture.plain("GET", "/metrics", "").await.0, 200);
            fixture.caller = caller.clone();
            let (status, body) = fixture.plain("PUT", "/logspec", r#"{"spec":"fatal"}"#).await;
            assert!(
                status == 403 && body.contains("mutual TLS in Operations.TLS"),
                "{body}"
            );
            assert_eq!(fixture.shared.loggers.spec(), "info");
            for (path, expected) in [
                ("/healthz", 200),
                ("/version", 200),
                ("/readyz", 503),
                ("/readyz?verbose", details),
                ("/metrics", metrics),
            ] {
                assert_eq!(fixture.plain("GET", path, "").await.0, expected, "{path}");
            }
        }
    }
}
