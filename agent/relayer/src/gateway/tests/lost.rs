//! Tests unreachable suppliers, both with and without a reachable alternative.

use services::wire::relay::Outcome;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use super::*;
use crate::gateway::maintenance::IDLE_MAX;
use crate::testing::refusing;

/// The supplier's share in the session that is opened before the gateway starts.
const SHARE: u64 = 100 * PRICE;
const LOST: u8 = 2;

/// Opens a session with a supplier that is unreachable until the test listens on the returned socket and forwards
/// connections to the supplier.
async fn lose_one(market: &Market) -> (TcpSocket, Shop) {
    let shop = shop(&market.channel, LOST).await;
    let (socket, address) = refusing();
    market.channel.offer(shop.account, &format!("http://{address}"));
    market.channel.open(SHARE);
    (socket, shop)
}

async fn pass_on(listener: TcpListener, to: SocketAddr) {
    while let Ok((mut near, _)) = listener.accept().await {
        tokio::spawn(async move {
            let mut far = TcpStream::connect(to).await.unwrap();
            let _ = copy_bidirectional(&mut near, &mut far).await; // ends when either side disconnects
        });
    }
}

/// Sends a non-idempotent request.
async fn post(relays: &Relays) -> Result<StatusCode, GatewayError> {
    let request = Request::post("/echo").body(Bytes::new()).unwrap();
    relays.send(request).await.map(|response| response.status())
}

#[tokio::test]
async fn unresponsive_supplier_is_avoided() {
    let market = Market::new(2).await;
    let relays = market.relays(|_| {});
    assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
    market.suppliers[0]
        .proxy
        .stop(CancellationToken::new())
        .await
        .unwrap();
    assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
    for _ in 0..50 {
        assert_eq!(post(&relays).await, Ok(StatusCode::OK));
    }
    let signed = relays.0.sessions.borrow()[0]
        .lanes
        .iter()
        .find(|lane| lane.supplier.account == market.suppliers[0].account)
        .map(|lane| lane.numbers.signed());
    assert!(signed.unwrap() < 10, "each signed request can be claimed");
}

#[tokio::test]
async fn unreachable_suppliers_are_replaced() {
    let market = Market::new(2).await;
    let _lost = lose_one(&market).await;
    let relays = market.relays(|_| {});
    for _ in 0..20 {
        assert_eq!(post(&relays).await, Ok(StatusCode::OK));
    }
    assert_eq!(market.channel.opened(), 2, "one more session is enough");
}

#[tokio::test]
async fn request_fails_over_when_a_back_end_is_down() {
    let market = Market::new(1).await;
    let (_socket, address) = refusing();
    let unused = TestServer::start().await;
    let _shop = shop_with(&market.channel, LOST, unused, format!("http://{address}")).await;
    market.channel.open(SHARE);
    let relays = market.relays(|_| {});
    assert_eq!(post(&relays).await, Ok(StatusCode::OK));
    wait_until("it is counted", async || market.served() == [1]).await;
}

#[tokio::test]
async fn requests_fail_fast_until_a_supplier_recovers() {
    let market = Market::new(0).await;
    let (socket, shop) = lose_one(&market).await;
    let (_other, address) = refusing();
    market
        .channel
        .offer(Account([3; 32]), &format!("http://{address}"));
    let relays = market.relays(|_| {});
    let url = format!("http://{}/echo", relays.serve(&listener()).await.unwrap());
    let asking = async {
        for _ in 0..100 {
            let refused = send_request((GET, &url), "", None).await.unwrap();
            assert_eq!(refused.status(), StatusCode::SERVICE_UNAVAILABLE);
            assert_eq!(refused.headers()["retry-after"], "1");
            let text = String::from_utf8(read(refused).await.unwrap().to_vec()).unwrap();
            assert!(
                text.contains("cannot be reached") && text.contains("next:"),
                "{text}"
            );
        }
    };
    let responded = timeout(Duration::from_secs(30), asking).await;
    assert!(responded.is_ok(), "requests wait although there is no supplier");

    tokio::spawn(pass_on(socket.listen(16).unwrap(), shop.proxy.addresses()[0]));
    let is_served = async || get(&relays, "/echo").await == Ok(StatusCode::OK);
    wait_until("the supplier is found", is_served).await;
    assert_eq!(
        market.channel.opened(),
        1,
        "a session would reserve money for nothing"
    );
}

#[tokio::test]
async fn insufficient_stake_for_failover_is_reported_with_advice() {
    let market = Market::new(1).await;
    let _lost = lose_one(&market).await;
    market.channel.refuse(Some(Code::InsufficientFunds));
    let relays = market.relays(|_| {});
    let refused = get(&relays, "/echo").await.unwrap_err();
    let has_advice = matches!(&refused, GatewayError::Lost(why) if why.contains("next: stake more"));
    assert!(has_advice, "{refused}");
}

#[tokio::test]
async fn moved_supplier_is_reached_at_its_latest_offer() {
    let market = Market::new(0).await;
    let (_socket, shop) = lose_one(&market).await;
    let relays = market.relays(|_| {});
    get(&relays, "/echo").await.unwrap_err();
    let address = format!("http://{}", shop.proxy.addresses()[0]);
    market.channel.offer(shop.account, &address);
    let is_served = async || get(&relays, "/echo").await == Ok(StatusCode::OK);
    wait_until("the supplier is found", is_served).await;
    assert_eq!(market.channel.opened(), 1, "its session continues");
}

/// The supplier recovers while the gateway is still probing another one.
#[tokio::test]
async fn quickly_recovered_supplier_serves_waiters_without_a_new_session() {
    let market = Market::new(1).await;
    let (slow, address) = refusing();
    let slow = slow.listen(16).unwrap(); // accepts connections but does not respond yet
    let other = &market.suppliers[0];
    market.channel.offer(other.account, &format!("http://{address}"));
    let (socket, shop) = lose_one(&market).await;
    let relays = market.relays(give_up_soon);
    let coming_back = async {
        let is_lost = async || relays.0.supplier(shop.account).is_lost();
        wait_until("the supplier is lost", is_lost).await;
        tokio::spawn(pass_on(socket.listen(16).unwrap(), shop.proxy.addresses()[0]));
    };
    let (responded, ()) = tokio::join!(post(&relays), coming_back);
    let is_given_up = matches!(responded, Err(GatewayError::Unanswered(_)));
    assert!(!is_given_up, "it is there: {responded:?}");

    tokio::spawn(pass_on(slow, other.proxy.addresses()[0]));
    market.channel.open(SHARE); // the gateway sees this session once the probe is done
    market.channel.set_beat(1);
    let is_seen = async || relays.0.sessions.borrow().len() > 1;
    wait_until("the gateway has decided", is_seen).await;
    assert_eq!(market.channel.opened(), 2, "a session reserves money for nothing");
}

#[tokio::test]
async fn unreachable_supplier_gets_no_further_session() {
    let market = Market::new(0).await;
    let (_socket, shop) = lose_one(&market).await;
    let relays = market.relays(|_| {});
    get(&relays, "/echo").await.unwrap_err();
    let session = session(&relays);
    market.channel.settle(&session, shop.account, Outcome::Unclaimed);
    let is_left = async || !relays.0.supplier(shop.account).is_lost();
    wait_until("the lookup has stopped", is_left).await;
    get(&relays, "/echo").await.unwrap_err();
    assert_eq!(market.channel.opened(), 1);
}

/// The agents respond to probes, so only a request in a session reveals the failure.
#[tokio::test]
async fn idle_sessions_are_limited_when_all_back_ends_fail() {
    let market = Market::new(0).await;
    let (_socket, address) = refusing();
    let mut shops = Vec::new();
    for number in 10..15 {
        let (unused, url) = (TestServer::start().await, format!("http://{address}"));
        shops.push(shop_with(&market.channel, number, unused, url).await);
    }
    let relays = market.relays(|settings| {
        settings.suppliers_max = 1;
        settings.opening_time = Duration::from_secs(30);
    });
    let refused = post(&relays).await.unwrap_err().to_string();
    assert!(refused.contains("reserve more funds"), "{refused}");
    assert_eq!(market.channel.opened(), IDLE_MAX as u64);
}

/// No further request in the previous session can reveal that the supplier has recovered.
#[tokio::test]
async fn recovered_supplier_with_exhausted_share_gets_the_next_session() {
    let market = Market::new(1).await;
    let relays = market.relays(|_| {});
    assert_eq!(post(&relays).await, Ok(StatusCode::OK));
    let lane = Arc::clone(&relays.0.sessions.borrow()[0].lanes[0]);
    lane.leave();
    relays.0.lose(&lane.supplier, &"it starts again");
    wait_until("it is found", async || !lane.supplier.is_lost()).await;
    assert_eq!(post(&relays).await, Ok(StatusCode::OK));
    assert_eq!(market.channel.opened(), 2);
}
