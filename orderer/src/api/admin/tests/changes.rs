//! Tests the requests that join, update and remove a channel.

use super::*;

#[tokio::test]
async fn join_returns_created_with_channel_and_location() {
    let (addr, _) = start(Fake::default()).await;
    let reply = send(addr, POST, &join_form()).await;
    assert_eq!(reply.status, 201, "{}", reply.text());
    assert_eq!(reply.header("Location"), Some("/participation/v1/channels/ch1"));
    assert!(
        reply.text().starts_with(r#"{"name":"ch1","url":"#),
        "{}",
        reply.text()
    );
}

#[tokio::test]
async fn each_failed_join_has_its_status_and_text() {
    for (error, status, text) in [
        (
            JoinError::InvalidBlock(cause("block is not a config block")),
            400,
            "invalid join block: block is not a config block",
        ),
        (
            JoinError::Refused(cause("no such consenter")),
            400,
            "cannot join: no such consenter",
        ),
        (
            JoinError::AlreadyExists,
            405,
            "cannot join: channel already exists",
        ),
        (
            JoinError::PendingRemoval,
            409,
            "cannot join: channel pending removal",
        ),
        (
            JoinError::RemovalFailed,
            500,
            "cannot join: channel removal failure",
        ),
        (JoinError::Internal(cause("disk")), 500, "cannot join: disk"),
    ] {
        let allow = matches!(error, JoinError::AlreadyExists).then_some("GET, DELETE");
        let fake = Fake {
            join_error: Some(error),
            ..Fake::default()
        };
        let (addr, _) = start(fake).await;
        let reply = send(addr, POST, &join_form()).await;
        assert_eq!(
            (reply.status, reply.text()),
            (status, format!("{{\"error\":\"{text}\"}}\n").as_str())
        );
        assert_eq!(reply.header("Allow"), allow);
    }
}

#[tokio::test]
async fn malformed_form_is_rejected_with_the_reason() {
    let (addr, _) = start(Fake::default()).await;
    let block = block().encode_to_vec();
    let no_type = "POST /participation/v1/channels HTTP/1.1";
    let json = "POST /participation/v1/channels HTTP/1.1\nContent-Type: application/json";
    let missing = "form does not contains part key: config-block";
    for (head, body, text) in [
        (no_type, join_form(), "unsupported Content-Type: []"),
        (json, join_form(), "unsupported Content-Type: [application/json]"),
        (POST, form(&[("other", true, &block)]), missing),
        (POST, form(&[("config-block", false, &block)]), missing),
        (POST, form(&[]), missing),
        (
            POST,
            form(&[("config-block", true, &block), ("more", false, b"1")]),
            "form contains too many parts",
        ),
        (
            POST,
            form(&[("config-block", true, &[0; BODY_BYTES_MAX])]),
            "cannot read form from request body: http: request body too large",
        ),
        (POST, b"no form".to_vec(), "cannot read form from request body: "),
        (
            POST,
            form(&[("config-block", true, b"\x0f")]),
            "cannot unmarshal file part config-block into a block: ",
        ),
    ] {
        let reply = send(addr, head, &body).await;
        assert_eq!(reply.status, 400);
        assert!(
            reply.text().contains(&format!("{{\"error\":\"{text}")),
            "{text}\nin\n{}",
            reply.text()
        );
    }
}

#[tokio::test]
async fn client_sending_oversized_body_receives_the_error() {
    let (addr, _) = start(Fake::default()).await;
    // Larger than the socket buffers, so an early close would interrupt the client while it sends.
    let large = vec![0; 16 << 20];
    let no_type = "POST /participation/v1/channels HTTP/1.1";
    for (head, body) in [(POST, form(&[("config-block", true, &large)])), (no_type, large)] {
        assert_eq!(send(addr, head, &body).await.status, 400);
    }
}

const PUT: &str = "PUT /participation/v1/channels HTTP/1.1\nContent-Type: multipart/form-data; boundary=xx";

#[tokio::test]
async fn accepted_update_gets_same_response_as_join() {
    let (addr, _) = start(Fake::default()).await;
    let reply = send(addr, PUT, &form(&[("config-update-envelope", true, UPDATE)])).await;
    assert_eq!(reply.status, 201);
    assert_eq!(reply.header("Location"), Some("/participation/v1/channels/ch1"));
    let wrong = send(addr, PUT, &join_form()).await;
    let text = "{\"error\":\"form does not contains part key: config-update-envelope\"}\n";
    assert_eq!((wrong.status, wrong.text()), (400, text));
}

#[tokio::test]
async fn each_failed_update_has_its_status_and_text() {
    let refused = UpdateError::Refused {
        channel: ChannelId::parse("ch1").expect("a name"),
        source: cause("stale"),
    };
    for (error, status, text) in [
        (
            UpdateError::InvalidEnvelope(cause("bad type: 3")),
            400,
            "invalid config update envelope: bad type: 3",
        ),
        (
            UpdateError::NoChannel,
            405,
            "cannot update: channel does not exist",
        ),
        (
            refused,
            400,
            "cannot update: failed update config of channel ch1: stale",
        ),
        (
            UpdateError::Follower,
            403,
            "cannot update: channel is not ready, he is a follower",
        ),
        (
            UpdateError::PendingRemoval,
            409,
            "cannot update: channel pending removal",
        ),
        (
            UpdateError::RemovalFailed,
            500,
            "cannot update: channel removal failure",
        ),
        (UpdateError::Internal(cause("bug")), 500, "cannot update: bug"),
    ] {
        let fake = Fake {
            update_error: Some(error),
            ..Fake::default()
        };
        let (addr, _) = start(fake).await;
        let reply = send(addr, PUT, &form(&[("config-update-envelope", true, UPDATE)])).await;
        let expected = format!("{{\"error\":\"{text}\"}}\n");
        assert_eq!((reply.status, reply.text()), (status, expected.as_str()));
        assert_eq!(reply.header("Allow"), None);
    }
}

#[tokio::test]
async fn a_removed_channel_is_204_and_then_404() {
    let (addr, registrar) = start(Fake::default()).await;
    registrar
        .channels
        .lock()
        .extend([channel("ch1"), channel("stuck"), channel("going")]);
    let remove = async |name| {
        send(
            addr,
            &format!("DELETE /participation/v1/channels/{name} HTTP/1.1"),
            b"",
        )
        .await
    };
    let reply = remove("ch1").await;
    assert_eq!((reply.status, reply.text()), (204, ""));
    for (name, status, text) in [
        ("ch1", 404, "cannot remove: channel does not exist"),
        ("stuck", 500, "cannot remove: disk"),
        ("going", 409, "cannot remove: channel pending removal"),
        ("Bad", 400, "invalid channel ID: "),
    ] {
        let reply = remove(name).await;
        assert_eq!(reply.status, status);
        assert!(reply.text().contains(text), "{}", reply.text());
    }
}
