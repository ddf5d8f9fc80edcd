//! The life cycle of payment channels.

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn off_chain_payments_are_paid_out() {
    let (members, _bank, north) = channel(&["bank"]).await;
    let south = members.member("south").await;
    let id = open(&north, "south", 600).await;
    let mut received = south.payments().received();
    for _ in 0..10 {
        pay(&north, &id, 30).await.unwrap();
    }
    pay(&south, &id, 50).await.unwrap();
    let too_much = pay(&south, &id, 251).await;
    assert!(
        matches!(too_much, Err(PaymentError::InsufficientFunds)),
        "{too_much:?}"
    );
    assert_eq!(received.recv().await.unwrap().amount, 30);
    in_time(north.payments().finish(&id)).await.unwrap();
    assert_eq!(balance(&north), 1000 - 250);
    until(|| balance(&south) == 250).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn payment_channel_opens_even_if_opener_stops_waiting() {
    let (members, _bank, north) = channel(&["bank"]).await;
    let south = members.member("south").await;
    let is_sent = async {
        let is_open = |open: &services::submit::OpenMessage| open.key.starts_with(b"open/");
        while !north.submitter().open().iter().any(is_open) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        biased;
        () = in_time(is_sent) => {}
        _ = open(&north, "south", 600) => {}
    }
    until(|| {
        north
            .payments()
            .list()
            .iter()
            .any(|channel| channel.stage == "open")
    })
    .await;
    let id = north.payments().list()[0].id.clone();
    pay(&north, &id, 600).await.unwrap();
    pay(&south, &id, 100).await.unwrap();
}
