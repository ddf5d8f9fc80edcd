//! Tests the search and the pages of messages.

use super::*;

#[tokio::test]
async fn rows_have_a_preview_and_payloads_download_as_signed() {
    let browser = Browser::open(CHANNEL, chain(&[&[b"{\"price\": 1.10}\n"]]), Faults::default()).await;
    let rows = browser.get("/api/blocks/1/envelopes").await;
    assert_eq!(rows["items"][0]["preview"], "{\"price\": 1.10}\\n");
    let payload = browser.request("/api/blocks/1/envelopes/0/payload").await;
    assert_eq!(body(payload).await, "{\"price\": 1.10}\n");
}

#[tokio::test]
async fn truncated_preview_is_json_only_if_the_payload_parses() {
    let json = json!([true, "pears ".repeat(99)]).to_string();
    let payloads = [
        json.as_bytes(),
        &json.as_bytes()[..json.len() - 1],
        b"order \"4711\": paid",
    ];
    let browser = Browser::open(CHANNEL, chain(&[&payloads]), Faults::default()).await;
    let rows = browser.get("/api/blocks/1/envelopes").await;
    let flags: Vec<_> = list(&rows["items"])
        .iter()
        .map(|row| &row["previewIsJson"])
        .collect();
    assert_eq!(json!(flags), json!([true, false, false]));
}

#[tokio::test]
async fn search_returns_each_match_in_the_range_once() {
    let many = [&b"Pears"[..]; 150];
    let blocks = chain(&[
        &[b"pears"],
        &many,
        &[b"apples", b"\xff\x00 ripe pears"],
        &[b"pears"],
    ]);
    let browser = Browser::open(CHANNEL, blocks, Faults::default()).await;
    let (hits, missing) = browser.search("text=PEARS&to=3", 2).await;
    let found: Vec<Value> = hits
        .iter()
        .map(|hit| json!([hit["block"], hit["index"]]))
        .collect();
    let expected: Vec<Value> = (0..150)
        .map(|index| json!([2, index]))
        .chain([json!([3, 1])])
        .collect();
    assert_eq!((found, missing), (expected, 0));
    assert_eq!(
        browser.search("text=0xff00", 0).await.0[0]["excerpt"],
        "0xff00 at byte 0"
    );
    for invalid in ["text=", "text=a&from=9", "text=a&from=2&to=1"] {
        assert_eq!(
            browser.json(&format!("/api/search?{invalid}")).await.0,
            StatusCode::BAD_REQUEST
        );
    }
}

#[tokio::test]
async fn message_pages_list_each_available_envelope_once() {
    let pruned = Faults {
        pruned_below: Some(3),
        ..Faults::default()
    };
    let many = [&b"pears"[..]; 70];
    let blocks = chain(&[&[b"first"], &[b"pruned"], &[b"old"], &many, &[b"new"]]);
    let browser = Browser::open(CHANNEL, blocks, pruned).await;
    let (mut path, mut found) = ("/api/messages?".to_owned(), Vec::new());
    loop {
        let page = browser.get(&path).await;
        found.extend(
            list(&page["items"])
                .iter()
                .map(|item| json!([item["block"], item["index"], item["preview"]])),
        );
        let Some(next) = page["next"].as_object() else {
            assert_eq!(page["missing"], 2);
            break;
        };
        let query: Vec<_> = next
            .iter()
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        path = format!("/api/messages?{}", query.join("&"));
    }
    let mut expected = vec![json!([5, 0, "new"])];
    expected.extend((0..70).rev().map(|index| json!([4, index, "pears"])));
    expected.push(json!([3, 0, "old"]));
    assert_eq!(found, expected);
}

/// Returns the path of the page of messages at `start`.
fn messages_path(start: &Value) -> String {
    let envelope = start
        .get("envelope")
        .map_or_default(|index| format!("&envelope={index}"));
    format!("/api/messages?block={}{envelope}", start["block"])
}

/// Opens a chain with these numbers of envelopes per block, and waits for its index.
async fn indexed_chain(counts: &[usize]) -> (Arc<FakeOrderer>, Browser) {
    let payloads = [&b"pears"[..]; 120];
    let blocks = chain(&counts.iter().map(|count| &payloads[..*count]).collect::<Vec<_>>());
    let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
    let browser = Browser::open_at(CHANNEL, address).await;
    browser
        .wait_for(|overview| overview["index"]["to"] == counts.len() + 1)
        .await;
    (orderer, browser)
}

#[tokio::test]
async fn pages_of_mixed_blocks_need_at_most_three_requests() {
    let counts = [&[1; 70][..], &[120], &[1; 30], &[7, 60, 2], &[1; 60], &[20]].concat();
    let (orderer, browser) = indexed_chain(&counts).await;
    let (mut start, mut listed) = (json!({ "block": 999 }), 0);
    while !start.is_null() {
        orderer.seeks.lock().clear();
        let page = browser.get(&messages_path(&start)).await;
        let requests = orderer.seeks.lock().len();
        assert!(requests <= 3, "{requests} requests for {start}");
        listed += list(&page["items"]).len();
        start = page["next"].clone();
        assert!(start.is_null() || list(&page["items"]).len() == 50);
    }
    assert_eq!(listed, counts.iter().sum::<usize>());
}

#[tokio::test]
async fn previous_page_ends_where_the_page_starts() {
    let (_orderer, browser) = indexed_chain(&[&[1; 70][..], &[120], &[3; 30]].concat()).await;
    let mut page = browser.get("/api/messages").await;
    assert_eq!(page["previous"], Value::Null);
    for _ in 0..5 {
        let older = browser.get(&messages_path(&page["next"])).await;
        let newer = browser.get(&messages_path(&older["previous"])).await;
        assert_eq!(newer["items"], page["items"]);
        page = older;
    }
}

#[tokio::test]
async fn search_counts_pruned_blocks_and_continues() {
    let pruned = Faults {
        pruned_below: Some(4),
        ..Faults::default()
    };
    let browser = Browser::open(CHANNEL, chain(&[&[&b"pears"[..]][..]; 5]), pruned).await;
    let (hits, missing) = browser.search("text=pears", 0).await;
    assert_eq!((hits.len(), missing), (3, 2));
}
