//! Tests sampled sessions on the application side.

use super::*;

#[tokio::test]
async fn nothing_is_signed_before_the_commitment_and_every_claim_is_challenged() {
    let market = Market::new(1).await;
    market.channel.set_difficulty(4);
    let relays = market.relays(|settings| settings.opening_time = Duration::from_secs(30));
    let asking = tokio::spawn({
        let relays = relays.clone();
        async move { get(&relays, "/echo").await }
    });
    wait_until("the session is known", async || {
        !relays.sessions().unwrap().is_empty()
    })
    .await;
    let (session, account) = (session(&relays), market.suppliers[0].account);
    assert!(
        relays.0.sessions.borrow()[0]
            .choose(&ContactedSuppliers::new())
            .is_none()
    );
    assert_eq!(relays.sessions().unwrap()[0].signed, 0);
    market
        .channel
        .commit_for(&session, &AccountKey::from_seed([10; 32]));
    assert_eq!(asking.await.unwrap(), Ok(StatusCode::OK));
    assert_eq!(
        (market.channel.opened(), relays.sessions().unwrap()[0].signed),
        (1, 1)
    );

    let tree = smst::SumTree::build(vec![smst::Leaf::new(b"key", b"value", 4 * PRICE)]).unwrap();
    market.channel.claim(&session, account, &tree.root().0);
    market.channel.set_beat(session.claim_end + 1);
    let paths = || {
        market
            .channel
            .sample(&session.id, account)
            .unwrap()
            .unwrap()
            .paths
    };
    wait_until("the claim is challenged", async || !paths().is_empty()).await;
    assert_eq!(paths()[0].len(), 32);
}

#[tokio::test(start_paused = true)]
async fn supplier_that_never_commits_is_dropped_after_the_timeout() {
    let market = Market::new(1).await;
    market.channel.set_difficulty(4);
    let header = market.channel.open(1000);
    market
        .channel
        .offer(crate::testing::supplier().account(), "http://127.0.0.1:1");
    let relays = market.relays(|_| {});
    let session = Arc::clone(
        &relays
            .0
            .sessions
            .subscribe()
            .wait_for(|all| !all.is_empty())
            .await
            .unwrap()[0],
    );
    assert!(session.is_open(header.start) && !session.is_ready(header.start));
    tokio::time::advance(Duration::from_secs(10)).await;
    assert!(!session.is_open(header.start) && session.lanes[0].is_idle());
}
