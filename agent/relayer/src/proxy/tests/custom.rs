//! Tests registered servers and their streamed responses.

use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt as _, stream};
use parking_lot::Mutex;

use super::*;
use crate::relay::{Hash, hash_before_more};

const IDLE: Duration = Duration::from_mins(1);

/// A server that records its contexts, which the tests call directly.
#[derive(Default)]
struct Recorder {
    contexts: Mutex<BTreeMap<String, ServerContext>>,
    calls: Mutex<Vec<&'static str>>,
}

#[async_trait]
impl StartStop for Recorder {
    async fn start(&self, _ct: CancellationToken) -> Result<(), RelayError> {
        self.calls.lock().push("start");
        Ok(())
    }

    async fn stop(&self, _ct: CancellationToken) -> Result<(), RelayError> {
        self.calls.lock().push("stop");
        Ok(())
    }
}

impl RelayServer for Recorder {}

/// Starts a proxy whose two services have custom servers. `name` must be unique in the process.
async fn serving_custom(name: &str) -> (TestProxy, Arc<Recorder>, ServerContext) {
    let recorder = Arc::<Recorder>::default();
    let server = Arc::clone(&recorder);
    let factory = move |context: ServerContext| {
        server
            .contexts
            .lock()
            .insert(context.service().to_owned(), context);
        Ok(Arc::clone(&server) as _)
    };
    register_relay_server(name, factory).unwrap();
    let url = format!("custom:{name}:host:1");
    let services = [SERVICE, "other"].map(|service| (service.to_owned(), back_end(&url)));
    let setup = TestProxy::with(|settings| settings.services = services.into()).await;
    let context = recorder.contexts.lock()[SERVICE].clone();
    (setup, recorder, context)
}

fn request(session: &SessionHeader, number: u64, payload_hash: Hash) -> RelayRequest {
    let mut request = sign(session, number, (GET, "/"), b"").request;
    request.payload_hash = Bytes::copy_from_slice(&payload_hash);
    RelayRequest::sign(&application(), &TAG, request)
}

/// Reads a piece and verifies its signature. Returns its length and whether another piece follows.
async fn read_piece(request: &RelayRequest, mut reply: StreamedAnswer) -> (usize, bool) {
    let (mut hash, mut length, mut end) = (PayloadHash::of_response(StatusCode::OK), 0, None);
    while let Some(frame) = reply.next().await.unwrap() {
        match frame {
            AnswerFrame::Data(data) => {
                hash.add(&data);
                length += data.len();
            }
            AnswerFrame::End { response, has_more } => end = Some((response, has_more)),
        }
    }
    let ((response, has_more), hash) = (end.unwrap(), hash.end());
    let signed = if has_more { hash_before_more(&hash) } else { hash };
    assert!(response.answers(&request.hash(), &signed, supplier().account(), &TAG));
    (length, has_more)
}

#[tokio::test]
async fn custom_server_runs_with_the_proxy_and_serves_only_its_service() {
    let (setup, recorder, context) = serving_custom("lifecycle").await;
    assert_eq!(context.argument(), "host:1");
    let session = setup.channel.open(1000);
    let other = recorder.contexts.lock()["other"].clone();
    assert!(matches!(
        other.admit(request(&session, 0, [0; 32])),
        Err(RelayError::Service { .. })
    ));
    assert_eq!(setup.counts.refused["Service"].get(), 1);
    assert_eq!(setup.get(&session, 0, "/echo").await, StatusCode::NOT_FOUND);
    context.admit(request(&session, 0, [0; 32])).unwrap();
    setup.proxy.stop(CancellationToken::new()).await.unwrap();
    assert_eq!(*recorder.calls.lock(), ["start", "start", "stop", "stop"]);
    let again = register_relay_server("lifecycle", |_| Err("unused".into()));
    assert_eq!(again, Err(RegisterError::Taken("lifecycle".to_owned())));
}

#[tokio::test]
async fn unregistered_server_is_reported_by_name() {
    let channel = TestChannel::new();
    let meter = RelayMeter::new(Arc::clone(&channel) as _, supplier().account());
    let error = HttpProxy::new(channel, supplier(), meter, serving("custom:missing"))
        .err()
        .unwrap();
    assert!(
        error.reason.contains("\"missing\" for the service weather"),
        "{error}"
    );
}

#[tokio::test]
async fn streamed_answer_is_signed_and_paid_piece_by_piece() {
    let (mut setup, _, context) = serving_custom("pieces").await;
    setup.channel.offer(supplier().account(), "queue#piece=16KB");
    let session = setup.channel.open(1000);
    let first = request(&session, 0, [0; 32]);
    let source = stream::iter([(); 4].map(|()| Ok(Bytes::from(vec![7; 10_000]))));
    let response = context.admit(first.clone()).unwrap().stream(source, IDLE);
    assert_eq!(read_piece(&first, response).await, (16_384, true));
    let unsigned = context
        .admit(request(&session, 9, [0; 32]))
        .unwrap()
        .next_piece(0);
    assert!(matches!(unsigned, Err(RelayError::Signature(_))));
    for (before, expected) in [(0, (16_384, true)), (1, (7232, false))] {
        let next = request(&session, before + 1, PayloadHash::of_next_piece(before).end());
        let response = context.admit(next.clone()).unwrap().next_piece(before).unwrap();
        assert_eq!(read_piece(&next, response).await, expected);
    }
    assert_eq!(setup.served.0.by_ref().take(3).count().await, 3);
    assert!(setup.served.0.next().now_or_never().is_none());
}

#[tokio::test]
async fn abandoned_answer_is_paid_but_a_failed_one_is_not() {
    let (setup, _, context) = serving_custom("abandoned").await;
    let session = setup.channel.open(1000);
    for (number, fails) in [(0, false), (1, true)] {
        let second = if fails {
            Err("broken".into())
        } else {
            Ok(Bytes::from("two"))
        };
        let source = stream::iter([Ok(Bytes::from("one")), second]);
        let mut response = context
            .admit(request(&session, number, [0; 32]))
            .unwrap()
            .stream(source, IDLE);
        response.next().await.unwrap();
        assert_eq!(response.next().await.is_err(), fails);
        drop(response);
        assert_eq!(
            (setup.counts.served.get(), setup.counts.failed.get()),
            (1, number)
        );
    }
}
