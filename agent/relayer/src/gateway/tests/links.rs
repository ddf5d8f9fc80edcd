//! Tests how a back end's redirects and links are rewritten.

use http::header::LOCATION;

use super::*;

#[tokio::test]
async fn back_end_redirects_and_links_point_to_the_gateway() {
    let market = Market::new(1).await;
    let relays = market.relays(|_| {});
    let url = format!("http://{}", relays.serve(&listener()).await.unwrap());
    let redirect = send_request((GET, &format!("{url}/redirect")), "", None)
        .await
        .unwrap();
    assert_eq!(redirect.headers()[LOCATION], "/echo");
    let link = send_request((GET, &format!("{url}/link")), "", None)
        .await
        .unwrap();
    assert_eq!(read(link).await.unwrap(), format!("{url}/echo"));
}
