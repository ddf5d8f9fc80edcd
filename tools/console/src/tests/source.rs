//! Tests how blocks are fetched from the nodes.

use super::*;

/// A source that no task follows, and whose requests are therefore all the test's.
async fn source_of(blocks: Vec<SealedBlock>, faults: Faults) -> (Arc<FakeOrderer>, Source) {
    let (orderer, address) = FakeOrderer::start_with_blocks(faults, CHANNEL, blocks).await;
    let folder = tempfile::tempdir().unwrap();
    let connection = options(&folder, CHANNEL, &address.to_string()).connection;
    (
        orderer,
        Source::new(&connection, DeliverService::Orderer, true).unwrap(),
    )
}

#[tokio::test]
async fn blocks_without_an_index_are_fetched_together() {
    let (orderer, source) = source_of(chain(&[&[&b"pears"[..]][..]; 160]), Faults::default()).await;
    let app = App::new(source, |_| None);
    app.live.send_modify(|live| live.height = 161);
    let blocks = view::blocks::blocks(&app, None, 100, transaction_index::Filter::default()).await;
    assert_eq!(
        (blocks.unwrap().blocks.len(), orderer.seeks.lock().len()),
        (100, 1)
    );
    // One more request for the range, and one for the config.
    let start = serde_json::from_value(json!({ "block": 60 })).unwrap();
    let page = json!(view::messages::messages(&app, start).await.unwrap());
    assert_eq!((list(&page["items"]).len(), orderer.seeks.lock().len()), (50, 3));
}

#[tokio::test]
async fn oversized_range_is_shortened() {
    let payload = vec![7; 3 << 20];
    let entries = |number| protos::block::next(BlockNumber(number), &[0; 32], vec![payload.clone().into()]);
    let blocks = (0..12).map(|number| SealedBlock::seal(&entries(number)).unwrap());
    let (orderer, source) = source_of(blocks.collect(), Faults::default()).await;
    assert_eq!(source.block_with_earlier(0, 11).await.unwrap().number().0, 11);
    assert_eq!(orderer.seeks.lock().len(), 2);
    assert!(source.cached(10).is_some() && source.cached(7).is_none());
}

#[tokio::test]
async fn silent_nodes_are_named_in_a_fixed_order() {
    let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let refusing = Faults {
        deliver_status: Some(403),
        ..Faults::default()
    };
    let addresses = [
        silent.local_addr().unwrap(),
        FakeOrderer::start(refusing, 1, None).await.1,
    ];
    let folder = tempfile::tempdir().unwrap();
    let mut connection = options(&folder, CHANNEL, &addresses[0].to_string()).connection;
    connection.orderers.push(OrdererAddresses {
        address: addresses[1].to_string(),
        ..OrdererAddresses::default()
    });
    let source = Source::new(&connection, DeliverService::Peer, true).unwrap();
    let error = source.choose(true).await.unwrap_err().to_string();
    let expected = format!("{}: no response within 4 s; {}: ", addresses[0], addresses[1]);
    assert!(error.contains(&expected), "{error}");
}

#[tokio::test]
async fn future_block_is_not_reported_as_pruned() {
    let missing = Faults {
        pruned: Some(999_999),
        ..Faults::default()
    };
    let browser = Browser::open(CHANNEL, chain(&[&[b"pears"]]), missing).await;
    browser.wait_for(|overview| overview["index"]["to"] == 2).await;
    for path in ["/api/blocks/999999", "/api/blocks/999999/envelopes/0"] {
        let expected = json!({ "error": "block 999999 does not exist yet", "next": "the newest block is 1" });
        assert_eq!(browser.json(path).await, (StatusCode::NOT_FOUND, expected));
    }
}
