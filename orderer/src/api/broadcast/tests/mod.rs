mod large;
mod single;

use std::convert::Infallible;
use std::sync::Mutex;
use std::time::SystemTime;

use consensus::{
    Chain, ChainFailure, ChainStatus, ClusterMessage, Completion, EnqueueError, Phase, ReceiveError,
    Submission, SubmissionKind, TicketError, Tickets, ticket,
};
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::Message;
use protos::wire::common::Status as WireStatus;
use protos::wire::orderer::BroadcastResponse;
use protos::{BlockNumber, ConfigSeq, ConsenterId, Envelope};
use tokio::sync::{mpsc, watch};
use tonic::{Code, Status};

use super::*;
use crate::metrics::MessageType;
use crate::multichannel::NodeContext;
use crate::multichannel::intake::{CheckedEnvelope, Checker, Refusal, Verdicts};
use crate::testing;

/// A chain that records submissions and lets the test resolve the tickets.
#[derive(Default)]
struct NotingChain {
    ordered: Mutex<Vec<Bytes>>,
    completions: Mutex<Vec<(usize, Completion)>>,
    refuses: Mutex<Option<EnqueueError>>,
    /// While true, envelopes containing "slow" are blocked.
    full: watch::Sender<bool>,
    /// A test holds this lock to pause validation.
    checking: Mutex<()>,
    /// The chain saves nothing, as an outside consenter does not.
    never_saves: std::sync::atomic::AtomicBool,
}

impl NotingChain {
    /// Waits until a submission has an unresolved ticket.
    async fn until_enqueued(&self) {
        while self.completions.lock().unwrap().is_empty() {
            tokio::task::yield_now().await;
        }
    }

    fn note(&self, submissions: Vec<Submission>) -> Result<Tickets, EnqueueError> {
        if let Some(error) = self.refuses.lock().unwrap().clone() {
            return Err(error);
        }
        let (completion, tickets) = ticket::tickets(submissions.len());
        let saves = !self.never_saves.load(std::sync::atomic::Ordering::Relaxed);
        if saves && submissions.iter().all(|one| one.needs_save) {
            completion.saved(0..submissions.len());
        }
        self.completions
            .lock()
            .unwrap()
            .push((submissions.len(), completion));
        let entries = submissions
            .into_iter()
            .map(|submission| submission.envelope.into_entry());
        self.ordered.lock().unwrap().extend(entries);
        Ok(tickets)
    }

    /// The submitted payloads, in order.
    fn payloads(&self) -> Vec<String> {
        let payload = |entry: &Bytes| {
            let envelope = protos::wire::common::Envelope::decode(entry.clone()).unwrap();
            String::from_utf8(envelope.payload.to_vec()).unwrap()
        };
        self.ordered.lock().unwrap().iter().map(payload).collect()
    }

    fn resolve_next(&self, outcome: &Result<BlockNumber, TicketError>) {
        let (count, completion) = self.completions.lock().unwrap().remove(0);
        completion.resolve(0..count, outcome);
    }
}

impl Chain for NotingChain {
    fn enqueue_all(&self, submissions: Vec<Submission>) -> BoxFuture<'_, Result<Tickets, EnqueueError>> {
        Box::pin(async move {
            let is_slow = submissions
                .iter()
                .any(|submission| String::from_utf8_lossy(submission.envelope.entry()).contains("slow"));
            if is_slow {
                // Cannot fail: `self` owns the sender.
                let _ = self.full.subscribe().wait_for(|full| !*full).await;
            }
            self.note(submissions)
        })
    }
    fn errored(&self) -> watch::Receiver<bool> {
        watch::channel(false).1
    }
    fn receive(&self, _: ConsenterId, _: ClusterMessage) -> Result<(), ReceiveError> {
        Err(ReceiveError::NoCluster { consenter: "test" })
    }
    fn status(&self) -> ChainStatus {
        ChainStatus {
            phase: Phase::Running,
            dropped: 0,
            cluster: None,
        }
    }
    fn start(&self) {}
    fn halt(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }
    fn ended(&self) -> BoxFuture<'static, Result<consensus::Ended, ChainFailure>> {
        Box::pin(futures::future::pending())
    }
}

/// Accepts every message unless its payload requests a failure.
struct FakeChecker(Arc<NotingChain>);

impl Checker for FakeChecker {
    fn check_all(&self, batches: &[Vec<Bytes>], _: SystemTime, report: &mut dyn FnMut(usize, Verdicts)) {
        for (index, batch) in batches.iter().enumerate() {
            let verdicts = batch.iter().map(|message| self.check_one(message.clone()));
            report(index, verdicts.collect());
        }
    }
}

impl FakeChecker {
    fn check_one(&self, message: Bytes) -> Result<CheckedEnvelope, Refusal> {
        drop(self.0.checking.lock().unwrap());
        let text = String::from_utf8_lossy(&message);
        assert!(!text.contains("panic"), "as asked");
        if text.contains("bad") {
            return Err(Refusal {
                status: WireStatus::BadRequest,
                info: "as asked".to_owned(),
                channel: "ch".to_owned(),
                kind: MessageType::default(),
                tx_id: String::new(),
                reason: "as_asked",
            });
        }
        let submission = Submission {
            envelope: Envelope::from_received(message).unwrap(),
            kind: SubmissionKind::Normal,
            config_seq: ConfigSeq(0),
            needs_save: false,
        };
        Ok(CheckedEnvelope {
            tx_id: String::new(),
            channel: protos::ChannelId::parse("ch").unwrap(),
            chain: self.0.clone(),
            kind: MessageType::from_header_type(3),
            submission,
        })
    }
}

/// A client without a certificate.
fn peer() -> Peer {
    Peer {
        remote_addr: "127.0.0.1:9".parse().unwrap(),
        certificates: Arc::from([]),
        organisation: None,
        session: None,
        caller: http_server::access::Caller::Remote,
        window: http_server::window::ReceiveWindow::default(),
    }
}

/// A test fixture that holds the service and its chain.
struct Setting {
    chain: Arc<NotingChain>,
    service: Arc<Broadcast>,
    /// Signals shutdown.
    stop: watch::Sender<bool>,
}

/// The messages that a client has already sent when its call starts.
#[derive(Clone, Copy, Default)]
struct Sent<'a> {
    payloads: &'a [&'a str],
    is_half_closed: bool,
}

struct Client {
    chain: Arc<NotingChain>,
    requests: Option<mpsc::UnboundedSender<Bytes>>,
    response: Response<ReplyBody>,
}

impl Setting {
    fn new(acknowledge: Acknowledge) -> Self {
        Self::on(testing::node(), acknowledge)
    }

    fn on(node: NodeContext, acknowledge: Acknowledge) -> Self {
        let chain = Arc::new(NotingChain::default());
        let checker = Arc::new(FakeChecker(Arc::clone(&chain)));
        let (stop, stopping) = watch::channel(false);
        let service = Arc::new(Broadcast {
            intake: Arc::new(Intake::start(2, checker, Arc::new(node)).unwrap()),
            acknowledge,
            recv_bytes_max: 100,
            budget: ReceiveBudget::default(),
            stopping,
            refusals: Arc::default(),
            tasks: Tasks::default(),
            trace: None,
            metrics: Arc::default(),
            throttle: None,
        });
        Self { chain, service, stop }
    }

    async fn call(&self, sent: Sent<'_>) -> Client {
        let (requests, receiver) = mpsc::unbounded_channel();
        let frames = tokio_stream::wrappers::UnboundedReceiverStream::new(receiver)
            .map(|chunk| Ok::<_, Infallible>(Frame::data(chunk)));
        for payload in sent.payloads {
            requests.send(framed(payload)).unwrap();
        }
        let requests = (!sent.is_half_closed).then_some(requests);
        let request = Request::new(StreamBody::new(frames));
        Client {
            chain: Arc::clone(&self.chain),
            requests,
            response: self.service.call(request, &peer()).await,
        }
    }
}

impl Client {
    /// A client that waits for the response headers before sending.
    fn connect(acknowledge: Acknowledge) -> Self {
        let call = Setting::new(acknowledge).call(Sent::default()).now_or_never();
        call.expect("response headers should arrive before any envelope")
    }

    /// Sends an envelope with the given payload.
    fn send(&self, payload: &str) {
        self.requests.as_ref().unwrap().send(framed(payload)).unwrap();
    }

    fn half_close(&mut self) {
        self.requests = None;
    }

    /// Returns all responses as `(status, info)` pairs, and the call's gRPC status.
    async fn end(self) -> (Vec<(i32, String)>, Code) {
        let (messages, code) = codec::collect(self.response).await;
        let decode = |message| {
            let response = BroadcastResponse::decode(message).unwrap();
            (response.status, response.info)
        };
        (messages.into_iter().map(decode).collect(), code)
    }
}

/// Returns an envelope with the given payload, framed as a gRPC message.
fn framed(payload: &str) -> Bytes {
    let envelope = protos::wire::common::Envelope {
        payload: Bytes::copy_from_slice(payload.as_bytes()),
        signature: Bytes::from_static(b"s"),
    };
    codec::framed(&envelope.encode_to_vec())
}

fn success() -> (i32, String) {
    (200, String::new())
}

#[tokio::test]
async fn half_closed_stream_gets_all_responses_and_ok() {
    let mut client = Client::connect(Acknowledge::Accepted);
    (0..300).for_each(|number| client.send(&number.to_string()));
    client.half_close();
    let chain = Arc::clone(&client.chain);
    assert_eq!(client.end().await, (vec![success(); 300], Code::Ok));
    let sent: Vec<_> = (0..300).map(|number: u32| number.to_string()).collect();
    assert_eq!(chain.payloads(), sent);
}

#[tokio::test]
async fn first_rejection_ends_stream_and_drops_later_envelopes() {
    let client = Client::connect(Acknowledge::Accepted);
    for payload in ["a", "b", "bad", "c"] {
        client.send(payload);
    }
    let chain = Arc::clone(&client.chain);
    let bad = (400, "as asked".to_owned());
    assert_eq!(client.end().await, (vec![success(), success(), bad], Code::Ok));
    assert_eq!(chain.ordered.lock().unwrap().len(), 2);
}

#[tokio::test]
async fn enqueue_error_returns_service_unavailable() {
    let client = Client::connect(Acknowledge::Accepted);
    *client.chain.refuses.lock().unwrap() = Some(EnqueueError::Halted);
    client.send("a");
    let unavailable = (503, "chain is stopped".to_owned());
    assert_eq!(client.end().await, (vec![unavailable], Code::Ok));
}

#[tokio::test]
async fn committed_stream_responds_when_ticket_resolves() {
    let mut client = Client::connect(Acknowledge::Committed);
    client.send("a");
    client.half_close();
    let chain = Arc::clone(&client.chain);
    let end = tokio::spawn(client.end());
    chain.until_enqueued().await;
    tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    assert!(!end.is_finished());
    chain.resolve_next(&Ok(BlockNumber(1)));
    assert_eq!(end.await.unwrap(), (vec![success()], Code::Ok));
}

#[tokio::test]
async fn committed_stream_reports_why_envelope_was_lost() {
    let client = Client::connect(Acknowledge::Committed);
    client.send("a");
    let chain = Arc::clone(&client.chain);
    let end = tokio::spawn(client.end());
    chain.until_enqueued().await;
    chain.resolve_next(&Err(TicketError::Halted));
    assert_eq!(
        end.await.unwrap(),
        (vec![(503, "chain is stopped".to_owned())], Code::Ok)
    );
}

#[tokio::test]
async fn a_message_above_the_limit_ends_the_call_without_a_response() {
    let client = Client::connect(Acknowledge::Accepted);
    client.send("a");
    client.send(&"x".repeat(200));
    assert_eq!(client.end().await, (vec![success()], Code::ResourceExhausted));
}

#[tokio::test]
async fn a_panic_in_the_checks_ends_the_stream_as_an_internal_error() {
    let client = Client::connect(Acknowledge::Accepted);
    client.send("panic");
    assert_eq!(client.end().await, (vec![], Code::Internal));
}

#[tokio::test]
async fn client_disconnect_leaks_no_task() {
    let client = Client::connect(Acknowledge::Committed);
    client.send("a");
    let chain = Arc::clone(&client.chain);
    let end = tokio::spawn(client.end());
    chain.until_enqueued().await;
    end.abort();
    assert!(end.await.is_err(), "it is not durable yet");
    chain.resolve_next(&Ok(BlockNumber(1)));
    let weak = Arc::downgrade(&chain);
    drop(chain);
    tokio::time::timeout(std::time::Duration::from_secs(5), async {
        while weak.strong_count() > 0 {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    })
    .await
    .expect("the stream's task has ended");
}

#[test]
fn unknown_acknowledge_metadata_is_an_invalid_argument() {
    let service = Setting::new(Acknowledge::Accepted).service;
    let mut request = Request::new(http_body_util::Empty::<Bytes>::new());
    request
        .headers_mut()
        .insert(acknowledge::METADATA, "later".parse().unwrap());
    let response = service.call(request, &peer()).now_or_never().unwrap();
    let status = Status::from_header_map(response.headers()).unwrap();
    assert_eq!(status.code(), Code::InvalidArgument);
}
