//! Tests that send requests through the router.

use axum::http::Request as HttpRequest;
use serde_json::Value;
use tower::ServiceExt as _;

use super::*;
use crate::testing::Disk;

const SECRET: &[u8] = b"a secret with more than 32 characters";

/// Builds a router that allows a thousand requests per second, starting at `since`.
async fn router_on(records: &Arc<Disk>, since: Instant) -> Router {
    let store: Arc<dyn EventStore> = Arc::<Disk>::clone(records);
    let server = WebhookServer {
        secret: hmac::Key::new(hmac::HMAC_SHA256, SECRET),
        types: vec!["price".to_owned()],
        keys: Keys::open(Arc::clone(&store)).await.unwrap(),
        store,
        rate: Mutex::new(Rate::new(1000, since)),
        capacity: Semaphore::new(IN_FLIGHT_MAX),
    };
    router(Arc::new(server))
}

fn signed(body: &str) -> HttpRequest<Body> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET);
    let signature = hmac::sign(&key, format!("{now}.{body}").as_bytes());
    HttpRequest::post("/events")
        .header("ordain-time", now)
        .header("ordain-signature", hex::encode(signature.as_ref()))
        .body(Body::from(body.to_owned()))
        .unwrap()
}

async fn send(router: &Router, request: HttpRequest<Body>) -> (u16, String) {
    let response = router.clone().oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    let body = axum::body::to_bytes(response.into_body(), 1 << 16).await.unwrap();
    let body: Value = serde_json::from_slice(&body).unwrap();
    (status, body["error"].as_str().unwrap_or_default().to_owned())
}

fn event(key: &str, text: &str, retract: bool) -> String {
    json!({"key": key, "type": "price", "text": text, "retract": retract}).to_string()
}

#[test]
fn malformed_kv_set_error_shows_the_expected_form() {
    let Refusal(status, why) = refusal(EventError::BadBody("kv_set".to_owned()));
    assert_eq!(status, StatusCode::UNPROCESSABLE_ENTITY);
    assert!(why.contains("`key=rate value=1.25 number=1`"), "{why}");
}

#[tokio::test]
async fn event_is_stored_once_and_owns_its_key() {
    let disk = Arc::<Disk>::default();
    let router = router_on(&disk, Instant::now()).await;
    assert_eq!(send(&router, signed(&event("1", "7", false))).await.0, 200);
    assert_eq!(disk.wanted(), [("price".to_owned(), b"7".to_vec())]);
    assert_eq!(send(&router, signed(&event("2", "7", true))).await.0, 200);
    assert!(disk.wanted().is_empty());
    // A delayed duplicate of the first request arrives.
    assert_eq!(send(&router, signed(&event("1", "7", false))).await.0, 200);
    assert!(disk.wanted().is_empty());
    let (status, error) = send(&router, signed(&event("1", "8", false))).await;
    assert!(
        status == 409 && error.contains("another event"),
        "{status} {error}"
    );
}

#[tokio::test]
async fn event_is_not_acknowledged_until_durable() {
    let disk = Arc::<Disk>::default();
    let router = router_on(&disk, Instant::now()).await;
    // Crash at each write: the event, the key's slot, and the key.
    for writes in [0, 1, 2, 2] {
        disk.crash_after(Some(writes));
        assert_eq!(send(&router, signed(&event("1", "7", false))).await.0, 503);
    }
    disk.crash_after(None);
    assert_eq!(send(&router, signed(&event("1", "7", false))).await.0, 200);
    assert_eq!(disk.wanted().len(), 1);
}

#[tokio::test]
async fn unauthorized_requests_are_rejected_with_the_reason() {
    let disk = Arc::<Disk>::default();
    let router = router_on(&disk, Instant::now()).await;
    let mut forged = signed(&event("1", "7", false));
    *forged.body_mut() = Body::from(event("1", "8", false));
    assert_eq!(send(&router, forged).await.0, 401);
    assert_eq!(send(&router, signed(&" ".repeat(BODY_BYTES_MAX))).await.0, 400);
    assert_eq!(
        send(&router, signed(&" ".repeat(BODY_BYTES_MAX + 1))).await.0,
        413
    );
    let other = json!({"key": "1", "type": "validator_join", "text": "me"}).to_string();
    let (status, error) = send(&router, signed(&other)).await;
    assert!(
        status == 403 && error.contains("validator_join"),
        "{status} {error}"
    );
    assert_eq!(send(&router, signed("{}")).await.0, 400);
    let busy = router_on(&disk, Instant::now() + Duration::from_hours(1)).await;
    assert_eq!(send(&busy, signed(&event("1", "7", false))).await.0, 429);
    assert!(disk.wanted().is_empty());
}
