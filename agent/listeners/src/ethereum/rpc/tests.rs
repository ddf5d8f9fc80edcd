//! Tests against a local provider with scripted responses.

use std::net::SocketAddr;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// Test timeout, longer than any operation in these tests and shorter than the call timeout.
const TIMEOUT: Duration = Duration::from_secs(15);
const GOOD: &str = r#"{"jsonrpc":"2.0","id":0,"result":"0x1"}"#;

/// Builds a raw HTTP response. `more` contains additional header lines.
fn http_response(status: u16, more: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status} Something\r\ncontent-length: {length}\r\nconnection: close\r\n{more}\r\n{body}"
    )
}

/// Serves these responses to successive requests, each on its own connection.
async fn serve_responses(responses: Vec<String>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        for response in responses {
            let (mut stream, _) = listener.accept().await.unwrap();
            read_request(&mut stream).await;
            // The client may disconnect before reading everything.
            let _ = stream.write_all(response.as_bytes()).await;
        }
    });
    address
}

/// Reads a request up to the end of its JSON body.
async fn read_request(stream: &mut TcpStream) {
    let mut text = Vec::new();
    while !text.ends_with(b"}") {
        let mut part = [0; 1024];
        let count = stream.read(&mut part).await.unwrap();
        assert!(count > 0, "the request ends too early");
        text.extend_from_slice(&part[..count]);
    }
}

async fn request(status: u16, body: &str) -> Result<String, ProviderError> {
    let address = serve_responses(vec![http_response(status, "", body)]).await;
    let provider = Provider::new(&format!("http://{address}/v3/secret")).unwrap();
    provider.call("eth_chainId", json!([])).await
}

#[tokio::test]
async fn responses_are_parsed_and_errors_classified() {
    assert_eq!(request(200, GOOD).await, Ok("0x1".to_owned()));
    let refusal = r#"{"jsonrpc":"2.0","id":0,"error":{"code":-32005,"message":"more than\n10000 results"}}"#;
    let refused = Err(ProviderError::Refused("more than 10000 results".to_owned()));
    assert_eq!(request(200, refusal).await, refused);
    assert_eq!(request(400, refusal).await, refused);
    let status = |status| format!("HTTP status {status}");
    assert_eq!(request(429, refusal).await, Err(ProviderError::Busy(BACKOFF_MIN)));
    // These errors use the same code as the rejection above.
    for message in [
        "request rate exceeded",
        "Rate limit exceeded",
        "Too Many Requests",
    ] {
        let limit = json!({"jsonrpc": "2.0", "id": 0, "error": {"code": -32005, "message": message}});
        let busy = Err(ProviderError::Busy(BACKOFF_MIN));
        assert_eq!(request(200, &limit.to_string()).await, busy, "{message}");
    }
    let pruned = r#"{"jsonrpc":"2.0","id":0,"error":{"code":4444,"message":"pruned history unavailable"}}"#;
    assert_eq!(request(200, pruned).await, Err(ProviderError::Pruned));
    assert_eq!(
        request(413, "too large").await,
        Err(ProviderError::Refused(status(413)))
    );
    assert_eq!(
        request(502, "<html>").await,
        Err(ProviderError::Silent(status(502)))
    );
    assert!(matches!(
        request(200, "<html>").await,
        Err(ProviderError::Wrong(_))
    ));
    let number = r#"{"jsonrpc":"2.0","id":0,"result":7}"#;
    assert!(matches!(request(200, number).await, Err(ProviderError::Wrong(_))));
}

#[tokio::test]
async fn rate_limited_provider_is_not_called_during_backoff() {
    let limit = http_response(429, "retry-after: 100\r\n", "");
    let address = serve_responses(vec![limit, http_response(200, "", GOOD)]).await;
    let provider = Provider::new(&format!("http://{address}")).unwrap();
    for _ in 0..2 {
        let failure = provider.call_with_retry::<String>("eth_chainId", json!([])).await;
        assert!(matches!(failure, Err(ProviderError::Busy(_))), "{failure:?}");
    }
    assert_eq!(
        ProviderError::Busy(Duration::from_millis(99_001)).to_string(),
        "is rate limited for 100s"
    );
}

#[tokio::test]
async fn short_backoff_is_awaited_within_a_query() {
    let limit = http_response(429, "retry-after: 1\r\n", "");
    let address = serve_responses(vec![limit.clone(), limit, http_response(200, "", GOOD)]).await;
    let provider = Provider::new(&format!("http://{address}")).unwrap();
    let response = provider.call_with_retry::<String>("eth_chainId", json!([])).await;
    assert_eq!(response, Ok("0x1".to_owned()));
}

/// Accepts the next websocket connection, and returns it once a request has arrived.
async fn websocket(listener: &TcpListener) -> TcpStream {
    let (mut stream, _) = listener.accept().await.unwrap();
    let (mut head, mut part) = (String::new(), [0; 1024]);
    while !head.ends_with("\r\n\r\n") {
        let count = stream.read(&mut part).await.unwrap();
        assert!(count > 0, "the request ends too early");
        head.push_str(std::str::from_utf8(&part[..count]).unwrap());
    }
    let lines = head.lines().filter_map(|line| line.split_once(": "));
    let mut keys = lines.filter(|(name, _)| name.eq_ignore_ascii_case("sec-websocket-key"));
    let (_, key) = keys.next().unwrap();
    // This GUID is defined by the websocket protocol.
    let accepted = format!("{key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11");
    let accepted = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, accepted.as_bytes()));
    let response = format!(
        "HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
         sec-websocket-accept: {accepted}\r\n\r\n"
    );
    stream.write_all(response.as_bytes()).await.unwrap();
    assert!(stream.read(&mut part).await.unwrap() > 0, "no request has come");
    stream
}

#[tokio::test]
async fn silent_websocket_is_reopened_after_abandoned_call() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let provider = Provider::new(&format!("ws://{address}")).unwrap();
    let _silent = tokio::select! {
        stream = websocket(&listener) => stream,
        response = provider.call::<String>("eth_chainId", json!([])) => panic!("{response:?}"),
    };
    let responding = async {
        let mut stream = websocket(&listener).await;
        // Build a text frame with the response's length in its header.
        let frame = [&[0x81, u8::try_from(GOOD.len()).unwrap()][..], GOOD.as_bytes()].concat();
        stream.write_all(&frame).await.unwrap();
        stream
    };
    let asking = provider.call::<String>("eth_chainId", json!([]));
    let both = timeout(TIMEOUT, Box::pin(async { tokio::join!(asking, responding) })).await;
    let (response, _) = both.expect("a new connection is opened");
    assert_eq!(response, Ok("0x1".to_owned()));
}

/// The connection must be closed even if the caller is gone; otherwise connections would accumulate.
#[tokio::test]
async fn websocket_that_hangs_on_reconnect_is_closed() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let provider = Provider::new(&format!("ws://{address}")).unwrap();
    let losing = async {
        drop(websocket(&listener).await);
        let (mut silent, _) = listener.accept().await.unwrap();
        let mut part = [0; 1024];
        while silent.read(&mut part).await.is_ok_and(|count| count > 0) {}
    };
    let asking = provider.call::<String>("eth_chainId", json!([]));
    let both = timeout(TIMEOUT, Box::pin(async { tokio::join!(asking, losing) })).await;
    let (response, ()) = both.expect("it is closed");
    assert!(matches!(response, Err(ProviderError::Silent(_))), "{response:?}");
}

#[tokio::test]
async fn oversized_response_is_rejected() {
    let long = "x".repeat(RESPONSE_BYTES_MAX + 1);
    let cut = request(200, &long).await;
    assert_eq!(
        cut,
        Err(ProviderError::Silent("the response exceeds 16 MB".to_owned()))
    );
}

#[tokio::test]
async fn url_secrets_do_not_appear_in_errors() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    for scheme in ["http", "ws"] {
        let provider = Provider::new(&format!("{scheme}://{address}/v3/secret")).unwrap();
        assert_eq!(provider.name(), format!("{scheme}://{address}"));
        let failure = provider
            .call::<String>("eth_chainId", json!([]))
            .await
            .unwrap_err();
        assert!(matches!(failure, ProviderError::Silent(_)), "{failure}");
        assert!(!failure.to_string().contains("secret"), "{failure}");
    }
}

#[test]
fn unsupported_urls_are_rejected() {
    for url in ["", "localhost:8545", "ftp://localhost", "geth.ipc"] {
        assert!(Provider::new(url).is_none(), "{url}");
    }
}
