//! Buckets on a loopback server that imitates the restrictions of some stores.

use std::collections::BTreeMap;

use axum::Router;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::IntoResponse as _;
use bytes::Bytes;
use ledger::archive::ObjectStore as _;
use parking_lot::Mutex;
use protos::ChannelId;
use tokio::runtime::Runtime;

use super::variables::Fault;
use super::*;
use crate::config::Cloud;

/// Returns the status with which the server rejects a PUT that has these headers, if any.
type Rule = fn(&HeaderMap) -> Option<StatusCode>;

struct Server {
    endpoint: String,
    objects: Arc<Mutex<BTreeMap<String, Bytes>>>,
    _runtime: Runtime,
}

impl Server {
    fn start(rule: Rule) -> Self {
        let (runtime, objects) = (
            Runtime::new().unwrap(),
            Arc::<Mutex<BTreeMap<String, Bytes>>>::default(),
        );
        let stored = Arc::clone(&objects);
        let respond = move |method: Method, uri: Uri, headers: HeaderMap, body: Bytes| {
            let mut objects = stored.lock();
            let exists = objects.contains_key(uri.path());
            let is_unmet =
                headers.contains_key("if-match") || exists && headers.contains_key("if-none-match");
            let response = match (method == Method::PUT, rule(&headers)) {
                (true, Some(status)) => status.into_response(),
                (true, None) if is_unmet => StatusCode::PRECONDITION_FAILED.into_response(),
                (true, None) => {
                    objects.insert(uri.path().to_owned(), body);
                    [("etag", "\"1\"")].into_response()
                }
                _ if uri.query().is_some() => "<ListBucketResult></ListBucketResult>".into_response(),
                _ if exists => (
                    StatusCode::PARTIAL_CONTENT,
                    [("content-range", "bytes 0-0/1")],
                    "a",
                )
                    .into_response(),
                _ => StatusCode::NOT_FOUND.into_response(),
            };
            std::future::ready(response)
        };
        let listener = runtime
            .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
            .unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        runtime.spawn(async { axum::serve(listener, Router::new().fallback(respond)).await });
        Self {
            endpoint,
            objects,
            _runtime: runtime,
        }
    }

    fn environment(&self) -> Environment {
        let variables = [
            ("AWS_ENDPOINT", self.endpoint.as_str()),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", "key"),
            ("AWS_SECRET_ACCESS_KEY", "hunter2"),
        ];
        variables
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into()
    }

    fn bucket_with(&self, name: &str, value: &str) -> Result<Bucket, OpenError> {
        let mut environment = self.environment();
        environment.insert(name.to_owned(), value.to_owned());
        Bucket::open(Cloud::S3, "blocks", "node", &environment)
    }

    fn bucket(&self) -> Bucket {
        self.bucket_with("AWS_REGION", "eu-west-1").unwrap()
    }
}

fn no_conditions(headers: &HeaderMap) -> Option<StatusCode> {
    let is_conditional = headers.contains_key("if-none-match") || headers.contains_key("if-match");
    is_conditional.then_some(StatusCode::NOT_IMPLEMENTED)
}

fn object_lock(headers: &HeaderMap) -> Option<StatusCode> {
    (!headers.contains_key("x-amz-checksum-sha256")).then_some(StatusCode::BAD_REQUEST)
}

#[test]
fn restricted_stores_get_objects_that_are_never_replaced() {
    let rules: [Rule; 4] = [
        no_conditions,
        object_lock,
        |headers| object_lock(headers).or(no_conditions(headers)),
        |headers| object_lock(headers).xor(Some(StatusCode::BAD_REQUEST)),
    ];
    for server in rules.map(Server::start) {
        let (bucket, channel) = (server.bucket(), ChannelId::parse("ch").unwrap());
        bucket.probe().unwrap();
        bucket.create(&channel, "object", "a".into()).unwrap();
        let again = bucket.create(&channel, "object", "b".into()).unwrap_err();
        assert_eq!(again.kind(), io::ErrorKind::AlreadyExists, "{again}");
        let expected = [("/blocks/node/ch/object".to_owned(), Bytes::from("a"))];
        assert_eq!(*server.objects.lock(), expected.into());
    }
}

#[test]
fn probe_names_the_variable_to_check() {
    let server = Server::start(|_| Some(StatusCode::FORBIDDEN));
    let read_only = server.bucket().probe().unwrap_err().to_string();
    assert!(
        read_only.starts_with("cannot write") && read_only.contains("AWS_ACCESS_KEY_ID"),
        "{read_only}"
    );
    let with_tls = server.bucket_with("AWS_ENDPOINT_URL", &server.endpoint.replace("http", "https"));
    let error = with_tls.unwrap().probe().unwrap_err().to_string();
    assert!(
        error.ends_with("scheme, host and port in AWS_ENDPOINT_URL"),
        "{error}"
    );
}

#[test]
fn malformed_variables_are_named_without_their_values() {
    let server = Server::start(|_| None);
    let (endpoint, address) = (&server.endpoint, &server.endpoint["http://".len()..]);
    for (name, value, expected) in [
        ("AWS_ENDPOINT", address, Fault::NotUrl),
        ("AWS_ENDPOINT", "", Fault::Empty),
        ("AWS_ENDPOINT", "http://127.0.0.1:99999", Fault::NotUrl),
        (
            "AWS_ENDPOINT",
            &format!("http://key:hunter2@{address}"),
            Fault::NotUrl,
        ),
        ("AWS_ENDPOINT_URL_S3", &format!("\"{endpoint}\""), Fault::Quotes),
        ("AWS_ALLOW_HTTP", "please", Fault::NotFlag),
        ("AWS_ACCESS_KEY_ID", "", Fault::Empty),
        ("AWS_SECRET_ACCESS_KEY", "hunter2\n", Fault::Whitespace),
        ("AWS_SECRET_ACCESS_KEY", "'hunter2'", Fault::Quotes),
        ("AWS_SESSION_TOKEN", "hunter2…", Fault::NotAscii),
        ("AWS_REGION", "EU (Ireland)", Fault::NotAscii),
    ] {
        let error = server.bucket_with(name, value).unwrap_err();
        assert!(!error.to_string().contains("hunter2"), "{error}");
        assert!(
            matches!(&error, OpenError::Variable { variable, fault } if variable == name && *fault == expected),
            "{error}"
        );
    }
    let plain = server.bucket_with("AWS_ALLOW_HTTP", "false").unwrap_err();
    assert!(plain.to_string().contains("set AWS_ALLOW_HTTP=true"), "{plain}");
    let no_certificates = tempfile::NamedTempFile::new().unwrap();
    let bundle = server.bucket_with("AWS_CA_BUNDLE", no_certificates.path().to_str().unwrap());
    assert!(matches!(bundle, Err(OpenError::CaBundle { .. })));
}
