//! Tests in which the owner of a service changes the service's asset.

use super::*;

fn paying_in(market: &Market, asset: &str) -> Relays {
    let assets = GatewayAssets {
        payment: Some(asset.to_owned()),
        challenge: None,
    };
    market.relays_with_assets(assets, |_| {})
}

async fn bound(relays: &Relays) {
    wait_until("the asset is bound", async || relays.asset().bound().is_some()).await;
}

#[tokio::test]
async fn no_session_is_opened_in_a_changed_asset_even_after_a_restart() {
    let market = Market::new(1).await;
    for _run in 0..2 {
        let relays = market.relays(|_| {});
        bound(&relays).await;
        market.channel.set_asset("gold");
        let refused = get(&relays, "/echo").await.unwrap_err().to_string();
        assert!(refused.contains("pays only in eur"), "{refused}");
        relays.stop().await.unwrap();
    }
    assert_eq!(market.channel.opened(), 0);
    assert_eq!(
        get(&paying_in(&market, "gold"), "/echo").await,
        Ok(StatusCode::OK)
    );
}

#[tokio::test]
async fn session_opened_in_another_asset_gets_no_requests() {
    let market = Market::new(1).await;
    market.channel.set_asset("gold");
    let gold = paying_in(&market, "gold");
    assert_eq!(get(&gold, "/echo").await, Ok(StatusCode::OK));
    gold.stop().await.unwrap();
    market.channel.set_asset("eur");
    let euro = paying_in(&market, "eur");
    assert_eq!(get(&euro, "/echo").await, Ok(StatusCode::OK));
    let sessions = euro.sessions().unwrap().into_iter();
    let signed: BTreeMap<_, _> = sessions
        .map(|session| (session.header.asset, session.signed))
        .collect();
    assert_eq!(signed, [("eur".to_owned(), 1), ("gold".to_owned(), 1)].into());
}

#[tokio::test]
async fn challenge_threshold_applies_only_to_its_asset() {
    for (asset, is_doubted) in [("eur", false), ("gold", true)] {
        let market = Market::new(1).await;
        let assets = GatewayAssets {
            payment: None,
            challenge: Some(asset.to_owned()),
        };
        let relays =
            market.relays_with_assets(assets, |settings| settings.challenge_above = Some(100 * PRICE));
        get(&relays, "/echo").await.unwrap();
        claim(&market, &session(&relays), market.suppliers[0].account, 1);
        assert_eq!(relays.sessions().unwrap()[0].is_doubted, is_doubted, "{asset}");
    }
}

/// Starts a gateway that has no asset binding, as after an upgrade. The gateway's replica is not up to date, and its
/// account has an open session.
async fn unbound_with_session() -> (Market, Relays, SessionHeader) {
    let market = Market::new(1).await;
    let earlier = market.relays(|_| {});
    get(&earlier, "/echo").await.unwrap();
    earlier.stop().await.unwrap();
    let binding = format!("relay/asset/buyer/{SERVICE}").into_bytes();
    market.records.write([(binding, None)].into()).await.unwrap();
    market.channel.set_replaying(true);
    let relays = market.relays(|_| {});
    (market, relays, session(&earlier))
}

#[tokio::test]
async fn claim_is_challenged_while_the_binding_waits_for_the_gate() {
    let (market, relays, session) = unbound_with_session().await;
    let supplier = market.suppliers[0].account;
    claim(&market, &session, supplier, 1000);
    market.channel.set_beat(session.claim_end + 1);
    let challenges = || market.channel.claimed_by(&session, supplier).unwrap().challenges;
    wait_until("the claim is challenged", async || !challenges().is_empty()).await;
    assert_eq!(relays.asset().bound(), None);
}

#[tokio::test]
async fn session_loaded_before_the_binding_is_used_after_it() {
    let (market, relays, _) = unbound_with_session().await;
    relays
        .0
        .challenge_claims(market.channel.now(), &mut std::collections::BTreeSet::new())
        .unwrap();
    market.channel.set_replaying(false);
    assert_eq!(get(&relays, "/echo").await, Ok(StatusCode::OK));
    assert_eq!(market.channel.opened(), 1);
}
