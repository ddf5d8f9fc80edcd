//! Tests untrusted suppliers and web pages, and records restored from a backup.

use super::*;
use crate::testing::{send, serving_nothing};
use crate::web::body::whole;

/// If the supplier were not dropped, it could claim its whole share in every session without serving any request.
#[tokio::test]
async fn supplier_serving_nothing_is_dropped_regardless_of_its_refusal() {
    let cheat = Account([3; 32]);
    let asking = ["Busy", "Repeated", "Late", "Down", "500"].map(|response| async move {
        let market = Market::new(0).await;
        market.channel.offer(cheat, &serving_nothing(response).await);
        let relays = market.relays(|settings| settings.opening_time = Duration::from_millis(100));
        for _ in 0..40 {
            let responded = get(&relays, "/echo").await;
            assert!(!matches!(responded, Ok(status) if status.is_success()));
        }
        let signed: u64 = relays
            .sessions()
            .unwrap()
            .iter()
            .map(|session| session.signed)
            .sum();
        assert!((1..20).contains(&signed), "{response}: {signed}");
        claim(&market, &session(&relays), cheat, signed + 1);
        assert!(relays.sessions().unwrap()[0].is_doubted, "{response}");
    });
    join_all(asking).await;
}

/// Simulates a proxy that drops trailers until it is reconfigured.
#[tokio::test]
async fn supplier_without_signatures_is_retried_after_a_backoff() {
    let market = Market::new(0).await;
    let server = TestServer::start().await;
    market.channel.offer(Account([3; 32]), &server.url());
    let relays = market.relays(|settings| settings.opening_time = Duration::from_millis(300));
    let count_requests = async || {
        get(&relays, "/echo").await.unwrap_err();
        server.count()
    };
    wait_until("the first request", async || count_requests().await == 1).await;
    assert_eq!(count_requests().await, 1);
    tokio::time::pause();
    tokio::time::advance(super::super::session::REFUSAL_BACKOFF).await;
    tokio::time::resume();
    wait_until("the retry", async || count_requests().await > 1).await;
    assert_eq!(market.channel.opened(), 1);
}

#[tokio::test]
async fn agent_restored_from_backup_resumes_its_session() {
    let market = Market::new(1).await;
    let relays = market.relays(|_| {});
    for _ in 0..100 {
        assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
    }
    relays.stop().await.unwrap();
    market.channel.set_beat(2);
    let folder = tempfile::tempdir().unwrap();
    let older = Market {
        records: Store::open(&folder.path().join("own.redb")).unwrap(),
        ..market
    };
    let relays = older.relays(|_| {});
    for _ in 0..100 {
        assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
    }
    assert_eq!(older.channel.opened(), 1);
    assert_eq!(older.suppliers[0].counts.refused["Repeated"].get(), 1);
}

/// Any account can offer a service at a loopback address.
#[tokio::test]
async fn loopback_offers_are_called_only_if_enabled() {
    let market = Market::new(0).await;
    let server = TestServer::start().await;
    for host in ["127.0.0.1", "localhost"] {
        let url = format!("http://{host}:{}", server.address.port());
        market.channel.offer(Account([3; 32]), &url);
        let relays = market.relays(|settings| settings.calls_loopback = false);
        assert!(get(&relays, "/echo").await.is_err());
        relays.stop().await.unwrap();
    }
    assert_eq!(server.count(), 0);
}

#[tokio::test]
async fn redirect_is_forwarded_and_not_followed() {
    let market = Market::new(1).await;
    let relays = market.relays(|_| {});
    assert_eq!(get(&relays, "/redirect").await, Ok(StatusCode::FOUND));
    assert_eq!(market.suppliers[0].back_end.count(), 1);
}

#[tokio::test]
async fn cross_site_request_spends_nothing() {
    let market = Market::new(1).await;
    let relays = market.relays(|_| {});
    let url = format!("http://{}/echo", relays.serve(&listener()).await.unwrap());
    let http = market.suppliers[0].back_end.clone();
    for (origin, status) in [("https://site.example", 403), ("http://127.0.0.1", 403)] {
        let request = Request::get(&url).header("origin", origin);
        let responded = send(request.body(whole("")).unwrap()).await.unwrap();
        assert_eq!(responded.status().as_u16(), status);
    }
    assert_eq!((http.count(), market.channel.opened()), (0, 0));
    assert_eq!(
        send_request((GET, &url), "", None).await.unwrap().status(),
        StatusCode::OK
    );
}
