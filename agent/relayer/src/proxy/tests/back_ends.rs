//! Tests back ends that are slow, outdated, misbehaving or down.

use std::time::Duration;

use tokio::time::timeout;

use super::*;
use crate::relay::{DOWN, RelayResponse};
use crate::testing::{advance_after_request, refusing};

/// A body size larger than all intermediate buffers combined.
const MUCH: usize = 20_000_000;
/// A response timeout that expires before the client's timeout.
const ANSWER_TIME: Duration = Duration::from_secs(20);

/// Covers servers such as `python3 -m http.server`, whose HTTP/1.0 responses cannot have trailers.
#[tokio::test]
async fn http_1_0_back_end_is_paid_normally() {
    let mut setup = TestProxy::new().await;
    let session = setup.channel.open(1000);
    let url = setup.url("/old");
    let signed = sign(&session, 0, (POST, &url), b"body");
    let response = send_request((POST, &url), "body", Some(&signed)).await.unwrap();
    let responded = response.into_body().collect().await.unwrap();
    let trailers = responded.trailers().unwrap();
    assert!(RelayResponse::read(trailers).is_some(), "{trailers:?}");
    setup.served.0.next().await.unwrap();
}

#[tokio::test]
async fn back_end_failure_is_forwarded_and_not_counted() {
    let setup = TestProxy::with(|settings| {
        for service in settings.services.values_mut() {
            service.patience.answer = ANSWER_TIME;
        }
    });
    let setup = setup.await;
    let session = setup.channel.open(PRICE); // enough for one request
    let url = setup.url("/fail");
    let signed = sign(&session, 0, (GET, &url), b"");
    let response = send_request((GET, &url), "", Some(&signed)).await.unwrap();
    assert_eq!(response.status(), StatusCode::INTERNAL_SERVER_ERROR);
    assert!(response.headers().get(&REFUSED).is_none());
    assert!(response.into_body().collect().await.unwrap().trailers().is_none());
    let timing_out = advance_after_request(|| setup.back_end.count() == 2, ANSWER_TIME);
    let (silent, ()) = tokio::join!(setup.get(&session, 0, "/silent"), timing_out);
    assert_eq!(silent, StatusCode::GATEWAY_TIMEOUT);
    assert_eq!(setup.counts.failed.get(), 2);
    assert_eq!(setup.get(&session, 0, "/echo").await, StatusCode::OK);
    assert_eq!(
        setup.get(&session, 1, "/echo").await,
        StatusCode::PAYMENT_REQUIRED
    );
}

/// If the response were forwarded, it would be unsigned, and a gateway would treat the supplier as dishonest.
#[tokio::test]
async fn success_before_reading_the_request_is_not_forwarded() {
    let setup = TestProxy::new().await;
    let session = setup.channel.open(1000);
    let (url, body) = (setup.url("/early"), vec![1; MUCH]);
    let signed = sign(&session, 0, (POST, &url), &body);
    // The connection may close while the rest of the request is in flight.
    let responded = send_request((POST, &url), body, Some(&signed)).await;
    assert!(!matches!(responded, Ok(responded) if responded.status().is_success()));
    wait_until("the request is given up", async || setup.counts.failed.get() == 1).await;
}

#[tokio::test]
async fn back_end_that_stops_reading_times_out() {
    let setup = TestProxy::with(|settings| {
        for service in settings.services.values_mut() {
            service.patience.idle = Duration::from_millis(200);
        }
    });
    let setup = setup.await;
    let session = setup.channel.open(1000);
    let (url, body) = (setup.url("/stuck"), vec![1; MUCH]);
    let signed = sign(&session, 0, (POST, &url), &body);
    let asking = send_request((POST, &url), body, Some(&signed));
    let has_response = timeout(Duration::from_secs(30), asking).await.is_ok();
    assert!(has_response, "it waits for ever");
    wait_until("the request is given up", async || setup.counts.failed.get() == 1).await;
}

#[tokio::test]
async fn paths_outside_the_service_are_unreachable() {
    let setup = TestProxy::with(|settings| {
        for service in settings.services.values_mut() {
            service.url.push_str("/v2");
        }
    });
    let setup = setup.await;
    let session = setup.channel.open(1000);
    for path in ["/../admin", "/a/%2E./../admin", "/..%2fadmin", "/..;/admin"] {
        assert_eq!(
            setup.get(&session, 0, path).await,
            StatusCode::BAD_REQUEST,
            "{path}"
        );
    }
    assert_eq!(setup.back_end.count(), 0);
    assert_eq!(setup.get(&session, 0, "/a..b?c=/../").await, StatusCode::OK);
}

#[tokio::test]
async fn unreachable_back_end_is_reported_as_not_executed() {
    let (_socket, address) = refusing();
    let setup = TestProxy::with(move |settings| {
        let service = back_end(&format!("http://{address}"));
        settings.services = BTreeMap::from([(SERVICE.to_owned(), service)]);
    });
    let setup = setup.await;
    let session = setup.channel.open(1000);
    let url = setup.url("/echo");
    let signed = sign(&session, 0, (POST, &url), b"body");
    let response = send_request((POST, &url), "body", Some(&signed)).await.unwrap();
    assert_eq!(response.status(), StatusCode::BAD_GATEWAY);
    assert_eq!(response.headers()[&REFUSED], DOWN);
    assert_eq!(setup.counts.failed.get(), 1);
}

#[tokio::test]
async fn connection_to_a_starting_back_end_is_retried() {
    let (socket, address) = refusing();
    let setup = TestProxy::with(move |settings| {
        let service = BackEndSettings {
            attempts: 8,
            ..back_end(&format!("http://{address}"))
        };
        settings.services = BTreeMap::from([(SERVICE.to_owned(), service)]);
    });
    let setup = setup.await;
    let session = setup.channel.open(1000);
    let starting = async {
        tokio::time::sleep(Duration::from_millis(100)).await;
        TestServer::start_on(socket.listen(16).unwrap())
    };
    let (status, server) = tokio::join!(setup.get(&session, 0, "/echo"), starting);
    assert_eq!((status, server.count()), (StatusCode::OK, 1));
}

#[tokio::test]
async fn login_in_the_url_reaches_the_back_end() {
    let setup = TestProxy::with(|settings| {
        for service in settings.services.values_mut() {
            service.url = service.url.replace("://", "://agent:dumm%79@");
        }
    });
    let setup = setup.await;
    let url = setup.url("/login");
    let signed = sign(&setup.channel.open(1000), 0, (GET, &url), b"");
    let response = send_request((GET, &url), "", Some(&signed)).await.unwrap();
    assert_eq!(read(response).await.unwrap(), "Basic YWdlbnQ6ZHVtbXk=");
}
