//! Tests slowly streamed responses, such as events or the output of a language model.

use super::*;
use crate::piece::Piece;
use crate::testing::WORDS;

const PIECE: Piece = Piece::Bytes(64 << 10);

async fn begin(relays: &Relays, path: &str) -> Body {
    let request = Request::get(path).body(Bytes::new()).unwrap();
    relays.send(request).await.unwrap().into_body()
}

/// Reads a response in which each word is sent `delay` after the previous one has arrived.
async fn read_words(relays: &Relays, server: &TestServer, delay: Duration) {
    let mut response = begin(relays, "/words").await;
    for word in WORDS {
        sleep(delay).await;
        server.words.add_permits(1);
        let next = tokio::time::timeout(Duration::from_secs(30), response.frame());
        let next = next.await.expect("the word is not buffered").unwrap().unwrap();
        assert_eq!(next.into_data().unwrap(), word);
    }
    assert!(response.frame().await.is_none());
}

#[tokio::test]
async fn each_word_arrives_before_the_next_one_is_sent() {
    let market = Market::new(1).await;
    let relays = market.relays(|settings| settings.pieces_max = 100);
    read_words(&relays, &market.suppliers[0].back_end, Duration::ZERO).await;
    wait_until("the answer is paid", async || market.served() == [1]).await;
}

#[tokio::test]
async fn response_is_paid_by_time_if_the_offer_specifies_it() {
    let market = market_of(Piece::Time(Duration::from_secs(1))).await;
    let relays = market.relays(|settings| settings.pieces_max = 100);
    let delay = Duration::from_millis(600);
    read_words(&relays, &market.suppliers[0].back_end, delay).await;
    let signed = relays.sessions().unwrap()[0].signed;
    assert!((2..=3).contains(&signed), "{signed}"); // three if the machine is slow
    wait_until("all are paid", async || market.served() == [signed]).await;
}

#[tokio::test]
async fn client_receives_data_from_an_endless_response() {
    let market = Market::new(1).await;
    let relays = market.relays(|settings| settings.pieces_max = 100);
    let url = format!("http://{}/endless", relays.serve(&listener()).await.unwrap());
    let mut response = send_request((GET, &url), "", None).await.unwrap();
    let first = response.body_mut().frame().await.unwrap().unwrap();
    assert!(first.into_data().unwrap().starts_with(&[7]));
    assert_eq!(market.served(), [0], "it is still coming");
    drop(response);
    wait_until("it is paid", async || market.served() == [1]).await;
}

/// Opens more feeds than the limit on a supplier's unserved requests.
#[tokio::test]
async fn many_endless_feeds_do_not_block_other_requests() {
    let market = Market::new(1).await;
    let relays = market.relays(|settings| settings.pieces_max = 100);
    let mut feeds = Vec::new();
    for _ in 0..8 {
        for mut feed in join_all((0..10).map(|_| begin(&relays, "/endless"))).await {
            feed.frame().await.unwrap().unwrap();
            feeds.push(feed);
        }
    }
    let supplier = relays.0.supplier(market.suppliers[0].account);
    assert!(supplier.may_sign(Instant::now()).await, "it would have to pause");
    drop(feeds);
    assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
}

#[tokio::test]
async fn client_detects_an_interrupted_slow_response() {
    let market = Market::new(1).await;
    let relays = market.relays(|settings| settings.pieces_max = 100);
    let request = Request::get("/broken").body(Bytes::new()).unwrap();
    if let Ok(response) = relays.send(request).await {
        assert!(response.into_body().collect().await.is_err());
    } // otherwise the response failed before the client received any of it
    assert_eq!(market.served(), [0], "nothing was paid");
    assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
}

/// Creates a market in which responses are paid in pieces.
async fn market_of(piece: Piece) -> Market {
    let market = Market::new(1).await;
    offer(&market.channel, &market.suppliers[0], piece);
    market
}

fn offer(channel: &TestChannel, shop: &Shop, piece: Piece) {
    let url = format!("http://{}", shop.proxy.addresses()[0]);
    channel.offer(shop.account, &piece.offer(&url));
}

/// Returns the number of bytes received, and whether the response ended cleanly.
async fn read_all(mut response: Body) -> (usize, bool) {
    let mut bytes = 0;
    while let Some(frame) = response.frame().await {
        match frame {
            Ok(frame) => bytes += frame.into_data().map_or(0, |data| data.len()),
            Err(_) => return (bytes, false),
        }
    }
    (bytes, true)
}

#[tokio::test]
async fn each_response_piece_is_signed_and_paid() {
    let market = market_of(PIECE).await;
    let relays = market.relays(|settings| settings.pieces_max = 100);
    let large = begin(&relays, "/large").await;
    assert_eq!(read_all(large).await, (1_000_000, true));
    let pieces = 1_000_000_u64.div_ceil(64 << 10);
    wait_until("all are paid", async || market.served() == [pieces]).await;
    assert_eq!(relays.sessions().unwrap()[0].signed, pieces);
    assert_eq!(market.suppliers[0].back_end.count(), 1);
    let small = begin(&relays, "/echo").await;
    assert_eq!(read_all(small).await, (0, true));
    wait_until("a short one costs one", async || market.served() == [pieces + 1]).await;
}

#[tokio::test]
async fn nothing_is_signed_after_the_client_disconnects() {
    let market = market_of(PIECE).await;
    let relays = market.relays(|settings| settings.pieces_max = 100);
    let mut large = begin(&relays, "/large").await;
    large.frame().await.unwrap().unwrap();
    drop(large);
    wait_until("the first piece is paid", async || market.served() == [1]).await;
    assert_eq!(relays.sessions().unwrap()[0].signed, 1);
}

#[tokio::test]
async fn piece_aborted_by_the_server_is_not_paid() {
    let market = market_of(PIECE).await;
    let relays = market.relays(|settings| settings.pieces_max = 100);
    let torn = begin(&relays, "/torn").await;
    let (bytes, is_whole) = read_all(torn).await;
    assert!((64 << 10..=100_000).contains(&bytes) && !is_whole, "{bytes}");
    let counts = &market.suppliers[0].counts;
    wait_until("the second piece is given up", async || counts.failed.get() == 1).await;
    assert_eq!(counts.served.get(), 1);
}

#[tokio::test]
async fn gateway_pays_at_most_the_configured_number_of_pieces() {
    let market = market_of(PIECE).await;
    let relays = market.relays(|settings| settings.pieces_max = 3);
    let large = begin(&relays, "/large").await;
    assert_eq!(read_all(large).await, (3 << 16, false));
    assert_eq!(relays.sessions().unwrap()[0].signed, 3);
}

/// The supplier offers large pieces but sends small ones.
#[tokio::test]
async fn supplier_sending_short_pieces_is_paid_for_one() {
    let market = Market::new(0).await;
    let cheat = shop(&market.channel, 2).await;
    offer(&market.channel, &cheat, PIECE);
    market.channel.open(1000 * PRICE);
    let relays = market.relays(|settings| settings.pieces_max = 100);
    let is_known = async || !relays.0.sessions.borrow().is_empty();
    wait_until("the gateway knows the session", is_known).await;
    offer(&market.channel, &cheat, Piece::Bytes(16 << 10));
    let large = begin(&relays, "/large").await;
    assert_eq!(read_all(large).await, (16 << 10, false));
    assert_eq!(relays.sessions().unwrap()[0].signed, 1);
}
