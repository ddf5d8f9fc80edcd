//! Streams whose first envelope is available when the call starts.

use std::time::Duration;

use http_body_util::BodyExt as _;

use super::*;
use crate::telemetry::tests::queued;
use crate::testing::until;

const TIMEOUT: Duration = Duration::from_secs(10);

/// The client sends `payloads` and half-closes the stream.
fn all<'a>(payloads: &'a [&'a str]) -> Sent<'a> {
    Sent {
        payloads,
        is_half_closed: true,
    }
}

/// The client sends `payloads` and leaves the stream open.
fn first<'a>(payloads: &'a [&'a str]) -> Sent<'a> {
    Sent {
        payloads,
        is_half_closed: false,
    }
}

async fn end(client: Client) -> (Vec<(i32, String)>, Code) {
    let end = tokio::time::timeout(TIMEOUT, client.end()).await;
    end.expect("the stream ends")
}

#[tokio::test]
async fn a_single_envelope_is_ordered_before_its_reply_begins() {
    let setting = Setting::new(Acknowledge::Accepted);
    let client = setting.call(all(&["a"])).await;
    assert_eq!(setting.chain.payloads(), ["a"]);
    assert_eq!(end(client).await, (vec![success()], Code::Ok));
}

#[tokio::test]
async fn answers_keep_their_order_when_more_envelopes_follow() {
    for level in [Acknowledge::Accepted, Acknowledge::Committed] {
        for there in [&["a"][..], &["a", "b", "c"]] {
            let setting = Setting::new(level);
            let mut client = setting.call(first(there)).await;
            let mut sent: Vec<_> = there.iter().map(|payload| (*payload).to_owned()).collect();
            for number in 0..200 {
                client.send(&number.to_string());
                sent.push(number.to_string());
            }
            client.send("bad");
            client.half_close();
            let ended = tokio::spawn(end(client));
            // With `committed`, no envelope becomes durable until all are ordered.
            let chain = &setting.chain;
            until(|| chain.ordered.lock().unwrap().len() == sent.len()).await;
            while !chain.completions.lock().unwrap().is_empty() {
                chain.resolve_next(&Ok(BlockNumber(1)));
            }
            let (responses, code) = ended.await.unwrap();
            assert_eq!((responses.len(), code), (sent.len() + 1, Code::Ok));
            assert!(
                responses[..sent.len()]
                    .iter()
                    .all(|response| *response == success())
            );
            assert_eq!(responses[sent.len()].0, 400);
            assert_eq!(chain.payloads(), sent);
        }
    }
}

#[tokio::test]
async fn envelope_sent_after_first_response_is_acknowledged() {
    let setting = Setting::new(Acknowledge::Accepted);
    let mut client = setting.call(first(&["a"])).await;
    let response = client.response.body_mut().frame().await.unwrap().unwrap();
    assert_eq!(response.into_data().unwrap(), reply::successes(1));
    client.send("b");
    client.half_close();
    assert_eq!(end(client).await, (vec![success()], Code::Ok));
    assert_eq!(setting.chain.payloads(), ["a", "b"]);
}

#[tokio::test]
async fn a_refusal_of_the_first_envelope_ends_the_stream_and_nothing_is_ordered() {
    for sent in [all(&["bad", "b"]), first(&["bad", "b"]), first(&["bad"])] {
        let setting = Setting::new(Acknowledge::Accepted);
        let client = setting.call(sent).await;
        assert_eq!(end(client).await, (vec![(400, "as asked".to_owned())], Code::Ok));
        assert!(setting.chain.payloads().is_empty());
    }
}

#[tokio::test]
async fn unverifiable_first_envelope_ends_the_call() {
    let long = "x".repeat(200);
    for (payload, code) in [
        ("panic", Code::Internal),
        (long.as_str(), Code::ResourceExhausted),
    ] {
        let setting = Setting::new(Acknowledge::Accepted);
        let client = setting.call(first(&[payload])).await;
        assert_eq!(end(client).await, (vec![], code));
    }
}

#[tokio::test]
async fn committed_envelope_is_acknowledged_when_ticket_resolves() {
    for (outcome, response) in [
        (Ok(BlockNumber(1)), success()),
        (Err(TicketError::Halted), (503, "chain is stopped".to_owned())),
    ] {
        let setting = Setting::new(Acknowledge::Committed);
        let mut ended = Box::pin(end(setting.call(all(&["a"])).await));
        assert!(ended.as_mut().now_or_never().is_none(), "it is not durable yet");
        setting.chain.resolve_next(&outcome);
        assert_eq!(ended.await, (vec![response], Code::Ok));
    }
}

#[tokio::test]
async fn chain_that_saves_nothing_acknowledges_only_blocks() {
    for sent in [all(&["a"]), first(&["a"])] {
        let setting = Setting::new(Acknowledge::Accepted);
        setting
            .chain
            .never_saves
            .store(true, std::sync::atomic::Ordering::Relaxed);
        let mut client = setting.call(sent).await;
        let mut response = Box::pin(client.response.body_mut().frame());
        assert!(response.as_mut().now_or_never().is_none(), "it is only in memory");
        setting.chain.resolve_next(&Ok(BlockNumber(1)));
        assert_eq!(
            response.await.unwrap().unwrap().into_data().unwrap(),
            reply::successes(1)
        );
    }
}

#[tokio::test]
async fn envelope_is_ordered_after_disconnect_during_validation() {
    let setting = Setting::new(Acknowledge::Accepted);
    {
        let _checking = setting.chain.checking.lock().unwrap();
        let call = setting.call(first(&["a"])).now_or_never();
        assert!(call.is_none(), "it is being checked, and then the client is gone");
    }
    until(|| setting.chain.payloads() == ["a"]).await;
}

#[tokio::test]
async fn envelope_is_ordered_after_disconnect_under_backpressure() {
    let setting = Setting::new(Acknowledge::Accepted);
    let chain = Arc::clone(&setting.chain);
    chain.full.send_replace(true);
    let call = tokio::spawn(async move { setting.call(first(&["slow"])).await });
    until(|| chain.full.receiver_count() > 0).await;
    call.abort();
    assert!(call.await.is_err(), "it had an answer");
    assert!(chain.payloads().is_empty());
    chain.full.send_replace(false);
    until(|| chain.payloads() == ["slow"]).await;
}

#[tokio::test]
async fn client_under_backpressure_does_not_delay_others() {
    let setting = Setting::new(Acknowledge::Accepted);
    setting.chain.full.send_replace(true);
    let mut waiting = Box::pin(setting.call(all(&["slow"])));
    assert!(waiting.as_mut().now_or_never().is_none());
    for _ in 0..100 {
        let client = setting.call(all(&["quick"])).await;
        assert_eq!(end(client).await, (vec![success()], Code::Ok));
    }
    assert!(waiting.as_mut().now_or_never().is_none());
    setting.chain.full.send_replace(false);
    assert_eq!(end(waiting.await).await, (vec![success()], Code::Ok));
}

#[tokio::test]
async fn idle_stream_ends_when_node_stops() {
    let setting = Setting::new(Acknowledge::Accepted);
    let client = setting.call(first(&["a"])).await;
    setting.stop.send_replace(true);
    assert_eq!(end(client).await, (vec![success()], Code::Unavailable));
}

#[tokio::test]
async fn traced_envelope_is_reported_after_client_disconnect() {
    let (telemetry, mut exported) = queued(1.0);
    let node = NodeContext {
        telemetry: Some(telemetry),
        ..testing::node()
    };
    let setting = Setting::on(node, Acknowledge::Committed);
    let mut ended = Box::pin(end(setting.call(all(&["a"])).await));
    assert!(ended.as_mut().now_or_never().is_none(), "it is not durable yet");
    drop(ended);
    setting.chain.resolve_next(&Ok(BlockNumber(1)));
    let spans = tokio::time::timeout(TIMEOUT, exported.recv()).await;
    assert_eq!(
        spans.expect("the span should be exported").unwrap()[0].name,
        "broadcast"
    );
}
