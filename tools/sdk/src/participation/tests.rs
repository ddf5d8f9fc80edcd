use node_api::participation::Consensus;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;

#[test]
fn all_empty_list_forms_are_parsed() {
    for text in [
        r#"{"systemChannel":null,"channels":null}"#,
        r#"{"systemChannel":null}"#,
        r#"{"channels":[]}"#,
    ] {
        let list: ChannelList = serde_json::from_str(text).unwrap();
        assert_eq!(list, ChannelList::default());
    }
}

#[test]
fn unknown_response_fields_are_kept() {
    let text =
        r#"{"name":"a","url":"/u","consensusRelation":"consenter","status":"active","height":1,"x":2}"#;
    let info: ChannelInfo = serde_json::from_str(text).unwrap();
    assert_eq!((info.height, info.status.as_str()), (1, "active"));
    assert_eq!(serde_json::to_string(&info).unwrap(), text);
}

/// Responds to one request with `response` and returns the request.
async fn serve_once(response: &str) -> (AdminClient, tokio::task::JoinHandle<String>) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string().parse().unwrap();
    let response = response.to_owned();
    let served = tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await.unwrap();
        let mut request = Vec::new();
        while !is_whole(&request) {
            assert_ne!(socket.read_buf(&mut request).await.unwrap(), 0);
        }
        socket.write_all(response.as_bytes()).await.unwrap();
        String::from_utf8(request).unwrap()
    });
    (AdminClient::new(&address, None).unwrap(), served)
}

fn is_whole(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request).to_lowercase();
    let Some((head, body)) = text.split_once("\r\n\r\n") else {
        return false;
    };
    let length = head.split("content-length: ").nth(1);
    let length = length.map_or(0, |rest| rest.lines().next().unwrap().parse().unwrap());
    body.len() >= length
}

fn http(status: &str, body: &str) -> String {
    format!(
        "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

#[tokio::test]
async fn join_posts_block_as_multipart_file() {
    let info = r#"{"name":"a","url":"/u","consensusRelation":"consenter","status":"active","height":1}"#;
    let (client, served) = serve_once(&http("201 Created", info)).await;
    let joined = client.join(Bytes::from_static(b"the-block")).await.unwrap();
    assert_eq!(
        (joined.consensus_relation.as_str(), joined.height),
        ("consenter", 1)
    );
    let request = served.await.unwrap();
    assert!(
        request.starts_with("POST /participation/v1/channels HTTP/1.1"),
        "{request}"
    );
    assert!(
        request.contains(r#"name="config-block"; filename="config.block""#),
        "{request}"
    );
    assert!(request.contains("\r\n\r\nthe-block\r\n"), "{request}");
}

#[tokio::test]
async fn update_puts_envelope_as_multipart_file() {
    let info = r#"{"name":"a","url":"/u","consensusRelation":"consenter","status":"active","height":1}"#;
    let (client, served) = serve_once(&http("201 Created", info)).await;
    client.update(Bytes::from_static(b"the-envelope")).await.unwrap();
    let request = served.await.unwrap();
    assert!(
        request.starts_with("PUT /participation/v1/channels HTTP/1.1"),
        "{request}"
    );
    assert!(
        request.contains(r#"name="config-update-envelope"; filename="config-update.envelope""#),
        "{request}"
    );
    assert!(request.contains("\r\n\r\nthe-envelope\r\n"), "{request}");
}

#[tokio::test]
async fn remove_accepts_empty_response() {
    let (client, served) = serve_once(&http("204 No Content", "")).await;
    client.remove(&ChannelId::parse("ch1").unwrap()).await.unwrap();
    let request = served.await.unwrap();
    assert!(
        request.starts_with("DELETE /participation/v1/channels/ch1 "),
        "{request}"
    );
}

#[tokio::test]
async fn unknown_channel_error_includes_node_message() {
    let (client, _) = serve_once(&http("404 Not Found", r#"{"error":"channel does not exist"}"#)).await;
    let error = client.info(&ChannelId::parse("ch1").unwrap()).await.unwrap_err();
    assert!(
        matches!(error, AdminError::Refused { status: 404, .. }),
        "{error}"
    );
    assert!(error.to_string().ends_with("channel does not exist"), "{error}");
}

#[test]
fn consensus_info_is_parsed() {
    let text = r#"{"name":"a","url":"/u","consensusRelation":"consenter","status":"active","height":1,"consensus":{"type":"etcdraft","id":2,"leader":0,"term":7,"members":[1,2,3],"active":[],"trouble":"no quorum"}}"#;
    let info: ChannelInfo = serde_json::from_str(text).unwrap();
    let consensus = info.consensus.as_ref().unwrap();
    assert_eq!((consensus.id, consensus.leader), (2, 0));
    assert_eq!(consensus.trouble.as_deref(), Some("no quorum"));
    assert_eq!(serde_json::to_string(&info).unwrap(), text);
}

#[test]
fn member_names_include_known_addresses() {
    let text = r#"{"type":"etcdraft","id":2,"leader":2,"term":7,"members":[1,2,4],"active":[2,4],"addresses":["a:1","b:2","c:4"]}"#;
    let mut consensus: Consensus = serde_json::from_str(text).unwrap();
    assert_eq!(consensus.name(4), "c:4 (member 4)");
    assert_eq!(consensus.name(3), "member 3");
    assert_eq!(consensus.missing(), [1]);
    consensus.addresses.clear();
    assert_eq!(consensus.name(4), "member 4");
    consensus.leader = 0;
    assert_eq!(consensus.missing(), [0; 0]);
}

#[test]
fn block_choice_parses_keyword_or_number() {
    for text in ["newest", "oldest", "config", "17"] {
        assert_eq!(text.parse::<BlockChoice>().unwrap().to_string(), text);
    }
    for text in ["", "latest", "-1"] {
        assert!(text.parse::<BlockChoice>().is_err(), "{text}");
    }
}

#[tokio::test]
async fn fetched_block_must_match_requested_number() {
    let entries = vec![Bytes::from_static(b"\x0a\x01p")];
    let block = protos::block::next(protos::BlockNumber(3), &[7; 32], entries);
    let sealed = SealedBlock::seal(&block).unwrap();
    for (requested, good) in [(3, true), (4, false)] {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string().parse().unwrap();
        let body = sealed.bytes().clone();
        let served = tokio::spawn(async move {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut requested = Vec::new();
            while !is_whole(&requested) {
                assert_ne!(socket.read_buf(&mut requested).await.unwrap(), 0);
            }
            let head = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n", body.len());
            socket.write_all(head.as_bytes()).await.unwrap();
            socket.write_all(&body).await.unwrap();
            String::from_utf8(requested).unwrap()
        });
        let client = AdminClient::new(&address, None).unwrap();
        let channel = ChannelId::parse("ch1").unwrap();
        let fetched = client.block(&channel, BlockChoice::Number(requested)).await;
        assert_eq!(fetched.is_ok(), good, "{fetched:?}");
        let request = served.await.unwrap();
        let path = format!("GET /participation/v1/channels/ch1/blocks/{requested} ");
        assert!(request.starts_with(&path), "{request}");
    }
}

#[test]
fn rejection_includes_node_reason() {
    let error = refused(
        StatusCode::METHOD_NOT_ALLOWED,
        br#"{"error":"cannot join: channel already exists"}"#,
    );
    assert_eq!(
        error.to_string(),
        "the node rejected the request (405): cannot join: channel already exists"
    );
    let error = refused(StatusCode::NOT_FOUND, b"404 page not found\n");
    assert_eq!(
        error.to_string(),
        "the node rejected the request (404): 404 page not found"
    );
}
