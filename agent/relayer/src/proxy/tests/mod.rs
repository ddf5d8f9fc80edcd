//! Tests of the proxy between an application and a back end, over real connections.

mod back_ends;
mod custom;

use futures::StreamExt as _;
use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use services::wire::relay::SessionHeader;
use settings::Listen;
use sha2::{Digest as _, Sha256};

use super::*;
use crate::asset::Amount;
use crate::relay::{PayloadHash, REFUSED, RelayRequest, RelayResponse};
use crate::testing::{
    ASSET, PRICE, SERVICE, TAG, TestChannel, TestServer, application, read, send_request, sign, supplier,
    wait_until,
};

struct TestProxy {
    channel: Arc<TestChannel>,
    meter: RelayMeter,
    back_end: TestServer,
    proxy: HttpProxy,
    served: RelaysObservable,
    counts: RelayCounts,
    url: String,
}

const GET: &Method = &Method::GET;
const POST: &Method = &Method::POST;

fn back_end(url: &str) -> BackEndSettings {
    BackEndSettings {
        price_min: Ok(Amount::new(ASSET, PRICE)),
        ..BackEndSettings::new(url)
    }
}

fn serving(url: &str) -> RelayerProxySettings {
    let listen = Listen::parse("127.0.0.1:0").unwrap();
    RelayerProxySettings {
        listeners: vec![ListenerSettings::new(listen)],
        services: BTreeMap::from([(SERVICE.to_owned(), back_end(url))]),
        ..RelayerProxySettings::default()
    }
}

impl TestProxy {
    async fn new() -> Self {
        Self::with(|_| {}).await
    }

    async fn with(change: impl FnOnce(&mut RelayerProxySettings)) -> Self {
        let (channel, server) = (TestChannel::new(), TestServer::start().await);
        let meter = RelayMeter::new(Arc::clone(&channel) as _, supplier().account());
        let (url, counts) = (server.url(), RelayCounts::default());
        let mut settings = serving(&url);
        settings.counts = counts.clone();
        change(&mut settings);
        let proxy = HttpProxy::new(Arc::clone(&channel) as _, supplier(), meter.clone(), settings);
        let proxy = proxy.unwrap();
        let relays = proxy.served_relays();
        proxy.start(CancellationToken::new()).await.unwrap();
        Self {
            url: format!("http://{}", proxy.addresses()[0]),
            channel,
            meter,
            back_end: server,
            proxy,
            served: relays,
            counts,
        }
    }

    fn url(&self, path: &str) -> String {
        format!("{}{path}", self.url)
    }

    /// Sends a signed request, and returns the status.
    async fn get(&self, session: &SessionHeader, number: u64, path: &str) -> StatusCode {
        let url = self.url(path);
        let signed = sign(session, number, (GET, &url), b"");
        let response = send_request((GET, &url), "", Some(&signed)).await.unwrap();
        let status = response.status();
        read(response).await;
        status
    }

    fn verify(&self, request: &RelayRequest) -> Option<&'static str> {
        let checked = self.proxy.admission.check(request);
        checked.err().map(|error| error.refusal().unwrap().0)
    }
}

#[tokio::test]
async fn each_refusal_is_reported_by_name() {
    let setup = TestProxy::new().await;
    let session = setup.channel.open(2 * PRICE);
    let signed = |number| sign(&session, number, (GET, "/"), b"");
    assert_eq!(setup.verify(&signed(0)), None);

    let mut changed = signed(0);
    changed.request.session = Sha256::digest("another").to_vec().into();
    assert_eq!(setup.verify(&changed), Some("Session"));
    let mut changed = signed(0);
    changed.request.supplier = application().account().to_bytes();
    assert_eq!(setup.verify(&changed), Some("NotSupplier"));
    let mut changed = signed(0);
    changed.signed.signature = signed(1).signed.signature;
    assert_eq!(setup.verify(&changed), Some("Signature"));
    let mut changed = signed(0);
    changed.payload_hash = Some([0; 32]);
    assert_eq!(setup.verify(&changed), Some("Signature"));

    assert_eq!(setup.get(&session, 0, "/echo").await, StatusCode::OK);
    assert_eq!(setup.verify(&signed(0)), Some("Repeated"));
    assert_eq!(setup.get(&session, 1, "/echo").await, StatusCode::OK);
    assert_eq!(setup.verify(&signed(2)), Some("OverShare"));
    setup.channel.set_beat(session.grace_end + 1);
    assert_eq!(setup.verify(&signed(2)), Some("Late"));

    let url = setup.url("/echo");
    let refused = send_request((GET, &url), "", None).await.unwrap();
    assert_eq!(refused.status(), StatusCode::UNAUTHORIZED);
    assert_eq!(refused.headers()[&REFUSED], "Signature");
    let text = read(refused).await.unwrap();
    assert!(text.windows(5).any(|part| part == b"next:"), "{text:?}");
}

#[tokio::test]
async fn request_too_long_for_a_leaf_is_not_admitted() {
    let setup = TestProxy::new().await;
    let mut request = sign(&setup.channel.open(1000), 0, (GET, "/"), b"").request;
    request.payload_hash = vec![1; services::modules::relay::LEAF_BYTES_MAX].into();
    let signed = RelayRequest::sign(&application(), &TAG, request);
    assert_eq!(setup.verify(&signed), Some("Signature"));
}

#[tokio::test]
async fn supplier_disk_errors_are_not_exposed_to_clients() {
    let setup = TestProxy::new().await;
    let session = setup.channel.open(1000);
    setup
        .channel
        .fail("/var/lib/agent/state.redb: input/output error");
    let url = setup.url("/echo");
    let signed = sign(&session, 0, (GET, &url), b"");
    let refused = send_request((GET, &url), "", Some(&signed)).await.unwrap();
    assert_eq!(refused.status(), StatusCode::INTERNAL_SERVER_ERROR);
    let text = String::from_utf8(read(refused).await.unwrap().to_vec()).unwrap();
    assert!(text.contains("next:") && !text.contains("redb"), "{text}");
}

#[tokio::test]
async fn session_below_the_minimum_price_is_refused() {
    let setup = TestProxy::with(|settings| {
        for service in settings.services.values_mut() {
            service.price_min = Ok(Amount::new(ASSET, PRICE + 1));
        }
    });
    let setup = setup.await;
    let session = setup.channel.open(100);
    let signed = sign(&session, 0, (GET, "/"), b"");
    assert_eq!(setup.verify(&signed), Some("Service"));
}

#[tokio::test]
async fn session_in_a_different_asset_is_refused() {
    let setup = TestProxy::new().await;
    let refusal = || setup.verify(&sign(&setup.channel.open(100), 0, (GET, "/"), b""));
    assert_eq!(refusal(), None);
    setup.channel.set_asset("gold");
    assert_eq!(refusal(), Some("Service"));
}

#[tokio::test]
async fn service_without_a_minimum_price_is_refused() {
    let setup = TestProxy::with(|settings| {
        for service in settings.services.values_mut() {
            *service = BackEndSettings::new(&service.url);
        }
    });
    let setup = setup.await;
    let signed = sign(&setup.channel.open(100), 0, (GET, "/"), b"");
    let refused = setup.proxy.admission.check(&signed).err().unwrap().to_string();
    assert!(
        refused.contains("`Relay.LowestPrices: [weather=eur=10]`"),
        "{refused}"
    );
}

/// If the gateway were served, it would get whole responses for the price of one piece.
#[tokio::test]
async fn gateway_without_piece_support_is_refused() {
    let setup = TestProxy::new().await;
    let offer = format!("{}#piece=64KB", setup.url);
    setup.channel.offer(supplier().account(), &offer);
    let session = setup.channel.open(1000);
    let refused = setup.get(&session, 0, "/echo").await;
    assert_eq!(refused, StatusCode::PRECONDITION_FAILED);
    assert_eq!(setup.back_end.count(), 0);
}

#[tokio::test]
async fn response_is_signed_and_its_relay_is_claimable() {
    let mut setup = TestProxy::new().await;
    let session = setup.channel.open(1000);
    let bodies = [Vec::new(), vec![1; 1000], vec![2; 300_000]];
    for (number, body) in (0..).zip(bodies) {
        let url = setup.url("/echo?a=b");
        let signed = sign(&session, number, (POST, &url), &body);
        let response = send_request((POST, &url), body.clone(), Some(&signed))
            .await
            .unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        let responded = response.into_body().collect().await.unwrap();
        let trailers = responded.trailers().cloned().unwrap();
        assert_eq!(responded.to_bytes(), body);
        let mut hash = PayloadHash::of_response(StatusCode::OK);
        hash.add(&body);
        let signature = RelayResponse::read(&trailers).unwrap();
        assert!(signature.answers(&signed.hash(), &hash.end(), supplier().account(), &TAG));
        let relay = setup.served.0.next().await.unwrap();
        assert_eq!(*relay, crate::relay::relay(&signed, &signature));
    }
    assert_eq!(setup.back_end.count(), 3);
}

/// A response without a body has no trailers.
#[tokio::test]
async fn bodyless_response_is_signed_in_its_headers() {
    let mut setup = TestProxy::new().await;
    let session = setup.channel.open(1000);
    for (number, method, path) in [(0, &Method::HEAD, "/echo"), (1, GET, "/none")] {
        let url = setup.url(path);
        let signed = sign(&session, number, (method, &url), b"");
        let response = send_request((method, &url), "", Some(&signed)).await.unwrap();
        let hash = PayloadHash::of_response(response.status()).end();
        let signature = RelayResponse::read(response.headers()).unwrap();
        assert!(signature.answers(&signed.hash(), &hash, supplier().account(), &TAG));
        setup.served.0.next().await.unwrap();
    }
}

#[tokio::test]
async fn requests_are_served_until_the_grace_period_ends() {
    let setup = TestProxy::new().await;
    let session = setup.channel.open(1000);
    setup.channel.set_beat(session.session_end + 1);
    assert_eq!(setup.get(&session, 0, "/echo").await, StatusCode::OK);
    setup.channel.set_beat(session.grace_end);
    assert_eq!(setup.get(&session, 1, "/echo").await, StatusCode::OK);
    setup.channel.set_beat(session.grace_end + 1);
    assert_eq!(setup.get(&session, 2, "/echo").await, StatusCode::GONE);
}

#[tokio::test]
async fn application_disconnecting_mid_response_still_pays() {
    let mut setup = TestProxy::new().await;
    let session = setup.channel.open(1000);
    let url = setup.url("/endless");
    let signed = sign(&session, 0, (GET, &url), b"");
    let mut response = send_request((GET, &url), "", Some(&signed)).await.unwrap();
    response.body_mut().frame().await.unwrap().unwrap();
    assert_eq!(setup.verify(&signed), Some("Repeated"), "it is under way");
    drop(response);
    let relay = setup.served.0.next().await.unwrap();
    assert_eq!(relay.request, signed.signed.body);
    assert_eq!(setup.verify(&signed), Some("Repeated"));
    assert_eq!((setup.counts.served.get(), setup.counts.failed.get()), (1, 0));
}

#[tokio::test]
async fn response_aborted_by_the_back_end_is_not_counted() {
    let setup = TestProxy::new().await;
    let session = setup.channel.open(1000);
    let url = setup.url("/broken");
    let signed = sign(&session, 0, (GET, &url), b"");
    let response = send_request((GET, &url), "", Some(&signed)).await.unwrap();
    assert_eq!(read(response).await, None);
    wait_until("the request is given up", async || setup.counts.failed.get() == 1).await;
    assert_eq!((setup.verify(&signed), setup.counts.served.get()), (None, 0));
}

#[tokio::test]
async fn request_sent_1000_times_is_served_once() {
    let setup = TestProxy::new().await;
    let session = setup.channel.open(1000 * PRICE);
    let url = setup.url("/echo");
    let signed = sign(&session, 0, (GET, &url), b"");
    let sending = (0..1000).map(|_| async {
        let response = send_request((GET, &url), "", Some(&signed)).await.unwrap();
        response.status()
    });
    let statuses = futures::stream::iter(sending).buffer_unordered(20);
    let statuses: Vec<_> = statuses.collect().await;
    // Duplicates that arrived while the first request was in flight are refused too.
    assert_eq!(statuses.iter().filter(|status| status.is_success()).count(), 1);
    assert_eq!(setup.back_end.count(), 1);
}

#[tokio::test]
async fn unsigned_body_never_fully_reaches_the_back_end() {
    let setup = TestProxy::new().await;
    let session = setup.channel.open(1000);
    let url = setup.url("/echo");
    for (number, length) in [(0, 10), (1, 300_000)] {
        let signed = sign(&session, number, (POST, &url), &vec![1; length]);
        let mut other = vec![1; length];
        other[length - 1] = 2;
        let response = send_request((POST, &url), other, Some(&signed)).await;
        // With a large body, the connection may close while it is still being sent.
        let status = response.map(|response| response.status());
        assert!(
            !matches!(status, Ok(status) if status != StatusCode::UNAUTHORIZED),
            "{status:?}"
        );
        let served = send_request((POST, &url), vec![1; length], Some(&signed))
            .await
            .unwrap();
        assert_eq!(served.status(), StatusCode::OK, "the right one is still welcome");
        assert_eq!(read(served).await.unwrap().len(), length);
    }
    assert_eq!(setup.back_end.count(), 2);
}

#[tokio::test]
async fn requests_are_refused_while_relays_are_not_consumed() {
    let mut setup = TestProxy::with(|settings| settings.waiting_max = 1).await;
    let session = setup.channel.open(1000);
    assert_eq!(setup.get(&session, 0, "/echo").await, StatusCode::OK);
    let busy = setup.get(&session, 1, "/echo").await;
    assert_eq!(busy, StatusCode::TOO_MANY_REQUESTS);
    setup.served.0.next().await.unwrap();
    assert_eq!(setup.get(&session, 1, "/echo").await, StatusCode::OK);
    assert_eq!(setup.meter.open(&session.id[..].try_into().unwrap()), 2);
}

struct Faulty;

#[async_trait]
impl StartStop for Faulty {
    async fn start(&self, _ct: CancellationToken) -> Result<(), RelayError> {
        Err(RelayError::File("does not start".to_owned()))
    }

    async fn stop(&self, _ct: CancellationToken) -> Result<(), RelayError> {
        Err(RelayError::File("does not stop".to_owned()))
    }
}

impl RelayServer for Faulty {}

#[tokio::test]
async fn failed_server_start_stops_the_other_servers() {
    let (channel, server) = (TestChannel::new(), TestServer::start().await);
    let meter = RelayMeter::new(Arc::clone(&channel) as _, supplier().account());
    let proxy = HttpProxy::new(channel, supplier(), meter, serving(&server.url())).unwrap();
    let proxy = proxy.with_server(Arc::new(Faulty)).with_server(Arc::new(Faulty));
    let failed = proxy.start(CancellationToken::new()).await.unwrap_err();
    assert_eq!(failed, RelayError::File("does not start".to_owned()));
    let url = format!("http://{}/", proxy.addresses()[0]);
    assert!(
        send_request((GET, &url), "", None).await.is_err(),
        "nobody listens any more"
    );
    let errors = proxy
        .stop(CancellationToken::new())
        .await
        .unwrap_err()
        .to_string();
    assert_eq!(errors, "does not stop; and does not stop");
}

#[tokio::test]
async fn closed_freshness_gate_keeps_requests_from_the_back_end() {
    let setup = TestProxy::new().await;
    let session = setup.channel.open(1000);
    assert_eq!(setup.get(&session, 0, "/echo").await, StatusCode::OK);
    setup.channel.set_current(false);
    assert_eq!(setup.get(&session, 1, "/echo").await, StatusCode::NOT_FOUND);
    assert_eq!(
        (setup.counts.refused["Session"].get(), setup.back_end.count()),
        (1, 1)
    );
    setup.channel.set_current(true);
    assert_eq!(setup.get(&session, 1, "/echo").await, StatusCode::OK);
}
