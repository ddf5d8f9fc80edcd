//! Tests the requests that list channels and fetch blocks.

use super::*;

#[tokio::test]
async fn empty_list_omits_the_channels_field() {
    let (addr, registrar) = start(Fake::default()).await;
    let reply = get(addr, "/participation/v1/channels").await;
    assert_eq!((reply.status, reply.text()), (200, "{\"systemChannel\":null}\n"));
    assert_eq!(reply.header("Content-Type"), Some("application/json"));
    assert_eq!(reply.header("Cache-Control"), Some("no-store"));
    assert_eq!(reply.header("X-Request-Id").map(str::len), Some(36));

    registrar.channels.lock().push(channel("ch1"));
    let reply = get(addr, "/participation/v1/channels").await;
    let one = r#"{"systemChannel":null,"channels":[{"name":"ch1","url":"/participation/v1/channels/ch1"}]}"#;
    assert_eq!(reply.text().trim_end(), one);
}

#[tokio::test]
async fn channel_info_has_five_fields_in_order() {
    let (addr, registrar) = start(Fake::default()).await;
    registrar.channels.lock().extend([
        channel("ch1"),
        ChannelInfo {
            relation: Relation::Follower,
            status: Status::Onboarding,
            height: Height(0),
            ..channel("ch2")
        },
    ]);
    let reply = get(addr, "/participation/v1/channels/ch1").await;
    let expected = r#"{"name":"ch1","url":"/participation/v1/channels/ch1","consensusRelation":"consenter","status":"active","height":1}"#;
    assert_eq!((reply.status, reply.text().trim_end()), (200, expected));
    assert_eq!(reply.header("Cache-Control"), Some("no-store"));
    let reply = get(addr, "/participation/v1/channels/ch2").await;
    assert!(
        reply
            .text()
            .contains(r#""consensusRelation":"follower","status":"onboarding","height":0}"#)
    );
}

/// Ordain's additional fields follow Fabric's fields.
#[tokio::test]
async fn consensus_and_reason_follow_the_standard_fields() {
    let (addr, registrar) = start(Fake::default()).await;
    let cluster = ClusterStatus {
        id: ConsenterId(2),
        members: vec![ConsenterId(1), ConsenterId(2)],
        quorum: 2,
        term: 7,
        leader: None,
        active: Vec::new(),
        is_led_by_fabric: false,
        lacks_holder: false,
        incompatible: Vec::new(),
        answering: Some(1),
        trouble: Some("1 of 2 consenters answer".to_owned()),
    };
    registrar.channels.lock().push(ChannelInfo {
        consensus: Some(ConsensusInfo {
            kind: "etcdraft".to_owned(),
            cluster,
            addresses: vec!["o1:7050".to_owned(), "o2:7050".to_owned()],
            reached_by: vec![ConsenterId(1)],
        }),
        reason: Some("as it is".to_owned()),
        ..channel("ch1")
    });
    let reply = get(addr, "/participation/v1/channels/ch1").await;
    let (_, behind) = reply.text().split_once(r#""height":1,"#).unwrap();
    let expected = r#""consensus":{"type":"etcdraft","id":2,"leader":0,"term":7,"members":[1,2],"active":[],"addresses":["o1:7050","o2:7050"],"trouble":"1 of 2 consenters answer"},"reason":"as it is","reachedBy":[1]}"#;
    assert_eq!(behind.trim_end(), expected);
}

#[tokio::test]
async fn unknown_and_invalid_channel_names_get_different_errors() {
    let (addr, _) = start(Fake::default()).await;
    let reply = get(addr, "/participation/v1/channels/none").await;
    assert_eq!(
        (reply.status, reply.text()),
        (404, "{\"error\":\"channel does not exist\"}\n")
    );
    let reply = get(addr, "/participation/v1/channels/X").await;
    let expected = "{\"error\":\"invalid channel ID: 'X' contains illegal characters\"}\n";
    assert_eq!((reply.status, reply.text()), (400, expected));
    let reply = get(addr, "/participation/v1/channels/a%3Cb%3E%26").await;
    assert!(
        reply.text().contains("'a\\u003cb\\u003e\\u0026' contains"),
        "{}",
        reply.text()
    );
}

#[tokio::test]
async fn blocks_are_fetched_by_name_or_number() {
    let (addr, registrar) = start(Fake::default()).await;
    for (id, choice) in [
        ("newest", BlockChoice::Newest),
        ("oldest", BlockChoice::Oldest),
        ("config", BlockChoice::Config),
        ("7", BlockChoice::Number(BlockNumber(7))),
    ] {
        let reply = get(addr, &format!("/participation/v1/channels/ch1/blocks/{id}")).await;
        assert_eq!(
            (reply.status, reply.body.as_slice()),
            (200, block().encode_to_vec().as_slice())
        );
        assert_eq!(reply.header("Content-Type"), Some("application/octet-stream"));
        assert_eq!(reply.header("Cache-Control"), Some("no-store"));
        assert_eq!(*registrar.fetched.lock(), Some(choice));
    }
    for id in ["foo", "-1", "1.5", "18446744073709551616"] {
        let reply = get(addr, &format!("/participation/v1/channels/ch1/blocks/{id}")).await;
        // `<` and `>` are escaped inside of JSON.
        let expected = format!(
            "{{\"error\":\"invalid block ID: '{id}' not equal \\u003cnewest/oldest/config/(number)\\u003e\"}}\n"
        );
        assert_eq!((reply.status, reply.text()), (400, expected.as_str()));
    }
}

#[tokio::test]
async fn every_failed_fetch_is_not_found() {
    for (error, text) in [
        (FetchError::NoChannel, "channel does not exist"),
        (FetchError::Follower, "channel is not ready, he is a follower"),
        (
            FetchError::NoBlock(BlockNumber(7)),
            "no such block number [7] in index",
        ),
        (FetchError::Failed(cause("disk")), "disk"),
    ] {
        let fake = Fake {
            fetch_error: Some(error),
            ..Fake::default()
        };
        let (addr, _) = start(fake).await;
        let reply = get(addr, "/participation/v1/channels/ch1/blocks/newest").await;
        assert_eq!(
            (reply.status, reply.text()),
            (404, format!("{{\"error\":\"{text}\"}}\n").as_str())
        );
    }
}
