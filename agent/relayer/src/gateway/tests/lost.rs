//! Suppliers that cannot be reached, beside others and alone.

use services::wire::relay::Outcome;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use super::*;
use crate::gateway::keeper::IDLE_MAX;
use crate::testing::refusing;

/// What the session has that is open before the gateway starts.
const SHARE: u64 = 100 * PRICE;
const LOST: u8 = 2;

/// Opens a session with a supplier that cannot be reached before somebody listens there, and passes all on to it.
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
            let _ = copy_bidirectional(&mut near, &mut far).await; // whoever goes away ends it
        });
    }
}

/// Asks for something that must not be done twice.
async fn post(relays: &Relays) -> Result<StatusCode, GatewayError> {
    let request = Request::post("/echo").body(Bytes::new()).unwrap();
    relays.send(request).await.map(|response| response.status())
}

#[tokio::test]
async fn a_supplier_that_does_not_answer_is_left() {
    let market = Market::new(2).await;
    let relays = market.relays(|_| {});
    assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
    market.suppliers[0].proxy.stop(Ct::new()).await.unwrap();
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
async fn others_take_the_place_of_suppliers_that_cannot_be_reached() {
    let market = Market::new(2).await;
    let _lost = lose_one(&market).await;
    let relays = market.relays(|_| {});
    for _ in 0..20 {
        assert_eq!(post(&relays).await, Ok(StatusCode::OK));
    }
    assert_eq!(market.channel.opened(), 2, "one more session is enough");
}

#[tokio::test]
async fn others_do_what_a_supplier_without_its_server_has_not_done() {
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
async fn while_nobody_can_be_reached_clients_learn_it_at_once_and_a_supplier_that_is_back_is_found() {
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
            let refused = ask((GET, &url), "", None).await.unwrap();
            assert_eq!(refused.status(), StatusCode::SERVICE_UNAVAILABLE);
            assert_eq!(refused.headers()["retry-after"], "1");
            let text = String::from_utf8(read(refused).await.unwrap().to_vec()).unwrap();
            assert!(
                text.contains("cannot be reached") && text.contains("next:"),
                "{text}"
            );
        }
    };
    let answered = timeout(Duration::from_secs(30), asking).await;
    assert!(answered.is_ok(), "requests wait although there is nobody");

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
async fn where_the_stake_is_too_small_for_others_the_client_learns_what_to_do() {
    let market = Market::new(1).await;
    let _lost = lose_one(&market).await;
    market.channel.refuse(Some(Code::Poor));
    let relays = market.relays(|_| {});
    let refused = get(&relays, "/echo").await.unwrap_err();
    let is_told = matches!(&refused, GatewayError::Lost(why) if why.contains("next: stake more"));
    assert!(is_told, "{refused}");
}

#[tokio::test]
async fn a_supplier_that_has_moved_is_found_where_its_newest_offer_says() {
    let market = Market::new(0).await;
    let (_socket, shop) = lose_one(&market).await;
    let relays = market.relays(|_| {});
    get(&relays, "/echo").await.unwrap_err();
    let address = format!("http://{}", shop.proxy.addresses()[0]);
    market.channel.offer(shop.account, &address);
    let is_served = async || get(&relays, "/echo").await == Ok(StatusCode::OK);
    wait_until("the supplier is found", is_served).await;
    assert_eq!(market.channel.opened(), 1, "its session goes on");
}

/// The gateway still waits for the answer of another one then.
#[tokio::test]
async fn a_supplier_that_is_back_at_once_serves_those_who_wait_and_needs_no_other_session() {
    let market = Market::new(1).await;
    let (slow, address) = refusing();
    let slow = slow.listen(16).unwrap(); // it takes connections, and says nothing for now
    let other = &market.suppliers[0];
    market.channel.offer(other.account, &format!("http://{address}"));
    let (socket, shop) = lose_one(&market).await;
    let relays = market.relays(|_| {});
    let coming_back = async {
        let is_lost = async || relays.0.supplier(shop.account).is_lost();
        wait_until("the supplier is lost", is_lost).await;
        tokio::spawn(pass_on(socket.listen(16).unwrap(), shop.proxy.addresses()[0]));
    };
    let (answered, ()) = tokio::join!(post(&relays), coming_back);
    let is_given_up = matches!(answered, Err(GatewayError::Unanswered(_)));
    assert!(!is_given_up, "it is there: {answered:?}");

    tokio::spawn(pass_on(slow, other.proxy.addresses()[0]));
    market.channel.open(SHARE); // the gateway sees it when it is done with the other one
    market.channel.set_beat(1);
    let is_seen = async || relays.0.sessions.borrow().len() > 1;
    wait_until("the gateway has decided", is_seen).await;
    assert_eq!(market.channel.opened(), 2, "a session reserves money for nothing");
}

#[tokio::test]
async fn a_supplier_that_is_gone_gets_no_session_after_its_last_one() {
    let market = Market::new(0).await;
    let (_socket, shop) = lose_one(&market).await;
    let relays = market.relays(|_| {});
    get(&relays, "/echo").await.unwrap_err();
    let session = session(&relays);
    market.channel.settle(&session, shop.account, Outcome::Unclaimed);
    let is_left = async || !relays.0.supplier(shop.account).is_lost();
    wait_until("nobody looks for it any more", is_left).await;
    get(&relays, "/echo").await.unwrap_err();
    assert_eq!(market.channel.opened(), 1);
}

/// Their agents answer, so that only a request in a session shows it.
#[tokio::test]
async fn where_no_supplier_can_serve_anything_few_sessions_reserve_money() {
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
    assert!(refused.contains("reserve still more money"), "{refused}");
    assert_eq!(market.channel.opened(), IDLE_MAX as u64);
}

/// No further request in the last session can show that it serves again.
#[tokio::test]
async fn a_supplier_that_is_back_after_its_money_was_used_up_gets_the_next_session() {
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
