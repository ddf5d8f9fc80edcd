//! A provider on a socket of this test, which answers as it is told.

use std::net::SocketAddr;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// Longer than anything takes here, and shorter than a call without an answer.
const TIMEOUT: Duration = Duration::from_secs(15);
const GOOD: &str = r#"{"jsonrpc":"2.0","id":0,"result":"0x1"}"#;

/// An answer as it goes over the wire. `more` has further lines of its head.
fn http_answer(status: u16, more: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "HTTP/1.1 {status} Something\r\ncontent-length: {length}\r\nconnection: close\r\n{more}\r\n{body}"
    )
}

/// Gives these answers to one request after the other, each on a connection of its own.
async fn answering(answers: Vec<String>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        for answer in answers {
            let (mut stream, _) = listener.accept().await.unwrap();
            read_request(&mut stream).await;
            // Whoever has enough hangs up.
            let _ = stream.write_all(answer.as_bytes()).await;
        }
    });
    address
}

/// Up to the end of its JSON.
async fn read_request(stream: &mut TcpStream) {
    let mut text = Vec::new();
    while !text.ends_with(b"}") {
        let mut part = [0; 1024];
        let count = stream.read(&mut part).await.unwrap();
        assert!(count > 0, "the request ends too early");
        text.extend_from_slice(&part[..count]);
    }
}

async fn ask(status: u16, body: &str) -> Result<String, ProviderError> {
    let address = answering(vec![http_answer(status, "", body)]).await;
    let provider = Provider::new(&format!("http://{address}/v3/secret")).unwrap();
    provider.call("eth_chainId", json!([])).await
}

#[tokio::test]
async fn an_answer_is_read_and_errors_are_told_apart() {
    assert_eq!(ask(200, GOOD).await, Ok("0x1".to_owned()));
    let refusal = r#"{"jsonrpc":"2.0","id":0,"error":{"code":-32005,"message":"more than\n10000 results"}}"#;
    let refused = Err(ProviderError::Refused("more than 10000 results".to_owned()));
    assert_eq!(ask(200, refusal).await, refused);
    assert_eq!(ask(400, refusal).await, refused);
    let status = |status| format!("HTTP status {status}");
    assert_eq!(ask(429, refusal).await, Err(ProviderError::Busy(BACKOFF_MIN)));
    // The same code as that of the refusal above.
    for message in [
        "request rate exceeded",
        "Rate limit exceeded",
        "Too Many Requests",
    ] {
        let limit = json!({"jsonrpc": "2.0", "id": 0, "error": {"code": -32005, "message": message}});
        let busy = Err(ProviderError::Busy(BACKOFF_MIN));
        assert_eq!(ask(200, &limit.to_string()).await, busy, "{message}");
    }
    let pruned = r#"{"jsonrpc":"2.0","id":0,"error":{"code":4444,"message":"pruned history unavailable"}}"#;
    assert_eq!(ask(200, pruned).await, Err(ProviderError::Pruned));
    assert_eq!(
        ask(413, "too large").await,
        Err(ProviderError::Refused(status(413)))
    );
    assert_eq!(ask(502, "<html>").await, Err(ProviderError::Silent(status(502))));
    assert!(matches!(ask(200, "<html>").await, Err(ProviderError::Wrong(_))));
    let number = r#"{"jsonrpc":"2.0","id":0,"result":7}"#;
    assert!(matches!(ask(200, number).await, Err(ProviderError::Wrong(_))));
}

#[tokio::test]
async fn a_provider_that_was_asked_too_often_is_left_alone_as_long_as_it_wants() {
    let limit = http_answer(429, "retry-after: 100\r\n", "");
    let address = answering(vec![limit, http_answer(200, "", GOOD)]).await;
    let provider = Provider::new(&format!("http://{address}")).unwrap();
    for _ in 0..2 {
        let trouble = provider.insist::<String>("eth_chainId", json!([])).await;
        assert!(matches!(trouble, Err(ProviderError::Busy(_))), "{trouble:?}");
    }
    assert_eq!(
        ProviderError::Busy(Duration::from_millis(99_001)).to_string(),
        "allows no requests for 100s"
    );
}

#[tokio::test]
async fn a_short_rest_is_waited_for_in_the_middle_of_a_question() {
    let limit = http_answer(429, "retry-after: 1\r\n", "");
    let address = answering(vec![limit.clone(), limit, http_answer(200, "", GOOD)]).await;
    let provider = Provider::new(&format!("http://{address}")).unwrap();
    let answer = provider.insist::<String>("eth_chainId", json!([])).await;
    assert_eq!(answer, Ok("0x1".to_owned()));
}

/// Opens a websocket for whoever comes next, and returns it once a request has come.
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
    // This text is part of the protocol.
    let accepted = format!("{key}258EAFA5-E914-47DA-95CA-C5AB0DC85B11");
    let accepted = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, accepted.as_bytes()));
    let answer = format!(
        "HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
         sec-websocket-accept: {accepted}\r\n\r\n"
    );
    stream.write_all(answer.as_bytes()).await.unwrap();
    assert!(stream.read(&mut part).await.unwrap() > 0, "no request has come");
    stream
}

#[tokio::test]
async fn a_websocket_that_stays_silent_is_opened_again_also_after_a_call_that_was_given_up() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let provider = Provider::new(&format!("ws://{address}")).unwrap();
    let _silent = tokio::select! {
        stream = websocket(&listener) => stream,
        answer = provider.call::<String>("eth_chainId", json!([])) => panic!("{answer:?}"),
    };
    let answering = async {
        let mut stream = websocket(&listener).await;
        // A text of this length.
        let frame = [&[0x81, u8::try_from(GOOD.len()).unwrap()][..], GOOD.as_bytes()].concat();
        stream.write_all(&frame).await.unwrap();
        stream
    };
    let asking = provider.call::<String>("eth_chainId", json!([]));
    let both = timeout(TIMEOUT, Box::pin(async { tokio::join!(asking, answering) })).await;
    let (answer, _) = both.expect("a new connection is opened");
    assert_eq!(answer, Ok("0x1".to_owned()));
}

/// Also when whoever has asked is gone: connections would add up.
#[tokio::test]
async fn a_websocket_that_is_lost_and_stays_silent_when_it_is_opened_again_is_closed() {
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
    let (answer, ()) = both.expect("it is closed");
    assert!(matches!(answer, Err(ProviderError::Silent(_))), "{answer:?}");
}

#[tokio::test]
async fn an_answer_without_end_is_cut_off() {
    let long = "x".repeat(ANSWER_BYTES_MAX + 1);
    let cut = ask(200, &long).await;
    assert_eq!(
        cut,
        Err(ProviderError::Silent("an answer above 16 MB".to_owned()))
    );
}

#[tokio::test]
async fn nobody_reads_a_secret_of_the_url_in_the_log() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    drop(listener);
    for scheme in ["http", "ws"] {
        let provider = Provider::new(&format!("{scheme}://{address}/v3/secret")).unwrap();
        assert_eq!(provider.name(), format!("{scheme}://{address}"));
        let trouble = provider
            .call::<String>("eth_chainId", json!([]))
            .await
            .unwrap_err();
        assert!(matches!(trouble, ProviderError::Silent(_)), "{trouble}");
        assert!(!trouble.to_string().contains("secret"), "{trouble}");
    }
}

#[test]
fn only_urls_of_providers_are_taken() {
    for url in ["", "localhost:8545", "ftp://localhost", "geth.ipc"] {
        assert!(Provider::new(url).is_none(), "{url}");
    }
}
