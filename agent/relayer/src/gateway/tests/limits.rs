//! Tests of the limits on price, asset and suppliers.

use super::*;

fn without_limit(settings: &mut GatewaySettings) {
    settings.price_max = GatewaySettings::new(SERVICE).price_max;
}

fn only_owner(settings: &mut GatewaySettings) {
    settings.suppliers.clear();
}

#[tokio::test]
async fn gateway_without_a_limit_buys_nothing_and_shows_the_setting() {
    let market = Market::new(1).await;
    let refused = get(&market.relays(without_limit), "/echo")
        .await
        .unwrap_err()
        .to_string();
    assert!(
        refused.contains("`Relay.Gateway.HighestPrice: eur=10`"),
        "{refused}"
    );
    assert_eq!(market.channel.opened(), 0);
}

#[tokio::test]
async fn gateway_without_a_limit_only_settles_an_open_session() {
    let market = Market::new(1).await;
    let earlier = market.relays(|_| {});
    get(&earlier, "/echo").await.unwrap();
    earlier.stop().await.unwrap();
    let (session, shop) = (session(&earlier), &market.suppliers[0]);
    let relays = market.relays(without_limit);
    get(&relays, "/echo").await.unwrap_err();
    assert_eq!(shop.back_end.count(), 1);
    claim(&market, &session, shop.account, 1000);
    market.channel.set_beat(session.claim_end + 1);
    let challenges = || {
        market
            .channel
            .claimed_by(&session, shop.account)
            .unwrap()
            .challenges
    };
    wait_until("the claim is challenged", async || !challenges().is_empty()).await;
}

#[tokio::test]
async fn only_the_owner_gets_requests_by_default() {
    for has_shared_session in [false, true] {
        let market = Market::new(3).await;
        if has_shared_session {
            let earlier = market.relays(|_| {});
            get(&earlier, "/echo").await.unwrap();
            earlier.stop().await.unwrap();
        }
        let of_others = || {
            market.suppliers[1..]
                .iter()
                .map(|shop| shop.back_end.count())
                .collect::<Vec<_>>()
        };
        let (before, relays) = (of_others(), market.relays(only_owner));
        for _ in 0..20 {
            assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
        }
        assert_eq!(of_others(), before);
    }
}

#[tokio::test]
async fn no_session_is_opened_in_a_changed_asset() {
    let market = Market::new(1).await;
    market.channel.set_asset("gold");
    let refused = get(&market.relays(|_| {}), "/echo")
        .await
        .unwrap_err()
        .to_string();
    assert!(refused.contains("maximum price is eur=10"), "{refused}");
    assert_eq!(market.channel.opened(), 0);
}

#[tokio::test]
async fn session_opened_in_another_asset_gets_no_requests() {
    let market = Market::new(1).await;
    market.channel.set_asset("gold");
    market
        .channel
        .open_with(vec![market.suppliers[0].account.to_bytes()], 1000);
    market.channel.set_asset(ASSET);
    let relays = market.relays(|_| {});
    assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
    let sessions = relays.sessions().unwrap().into_iter();
    let signed: BTreeMap<_, _> = sessions
        .map(|session| (session.header.asset, session.signed))
        .collect();
    assert_eq!(signed, [("eur".to_owned(), 1), ("gold".to_owned(), 0)].into());
}

#[tokio::test]
async fn challenge_threshold_applies_only_to_its_asset() {
    for (asset, is_doubted) in [("eur", false), ("gold", true)] {
        let market = Market::new(1).await;
        let relays =
            market.relays(|settings| settings.challenge_above = Some(Amount::new(asset, 100 * PRICE)));
        get(&relays, "/echo").await.unwrap();
        claim(&market, &session(&relays), market.suppliers[0].account, 1);
        assert_eq!(relays.sessions().unwrap()[0].is_doubted, is_doubted, "{asset}");
    }
}
