use fakeorderer::SignedChain;

use super::*;

const DAY_MILLIS: u64 = 86_400_000;

#[tokio::test]
async fn date_opens_its_first_block_which_shows_its_time() {
    let mut chain = SignedChain::raft(&[([127, 0, 0, 1], 1).into(); 4]).with_data(1, "untimed");
    for day in 1..=3 {
        chain.times = [day * DAY_MILLIS; 4];
        chain = chain.with_data(2, "timed");
    }
    let browser = Browser::open(SignedChain::CHANNEL, chain.blocks, Faults::default()).await;
    assert_eq!(browser.get("/api/find?text=1970-01-03").await["block"], 4);
    assert_eq!(
        browser.get("/api/blocks/4").await["orderedAt"],
        "1970-01-03T00:00:00.000Z"
    );
    assert_eq!(browser.get("/api/blocks/1").await["orderedAt"], Value::Null);
    for (date, reason) in [("1970-01-01", "times are unknown"), ("1970-01-05", "no block")] {
        let (status, refusal) = browser.json(&format!("/api/find?text={date}")).await;
        assert_eq!(status, StatusCode::NOT_FOUND);
        assert!(refusal["error"].as_str().unwrap().contains(reason), "{refusal}");
    }
}
