//! The envelopes of a channel that does not order leave the budget for large messages to other streams.

use std::time::Duration;

use super::*;
use crate::codec::budget::LARGE_BYTES_MIN;

const TIMEOUT: Duration = Duration::from_mins(1);

/// Returns a service whose budget fits one large message.
fn setting(window: Duration) -> Setting {
    let mut setting = Setting::new(Acknowledge::Accepted);
    let service = Arc::get_mut(&mut setting.service).unwrap();
    service.recv_bytes_max = usize::MAX;
    service.budget = ReceiveBudget::with_bytes(1).with_pace_window(window);
    setting
}

fn large(name: &str) -> String {
    name.to_owned() + &".".repeat(LARGE_BYTES_MIN)
}

async fn send(setting: &Setting, payloads: &[&str]) -> Vec<(i32, String)> {
    let is_half_closed = true;
    let client = setting
        .call(Sent {
            payloads,
            is_half_closed,
        })
        .await;
    tokio::time::timeout(TIMEOUT, client.end()).await.unwrap().0
}

#[tokio::test]
async fn admitted_envelope_releases_its_memory() {
    let setting = setting(Duration::from_hours(1));
    for name in ["a", "b"] {
        assert_eq!(send(&setting, &[&large(name)]).await, [success()]);
    }
    assert_eq!(setting.chain.payloads().len(), 2);
}

#[tokio::test]
async fn stream_waiting_for_a_full_chain_yields_its_memory() {
    let (slow, behind) = (large("slow"), large("behind"));
    for payloads in [&["first", &slow][..], &["first", "slow", &behind]] {
        let setting = setting(Duration::from_millis(1));
        setting.chain.full.send_replace(true);
        let client = setting.call(Sent::default()).await;
        client.send(payloads[0]);
        let requests = client.requests.clone().unwrap();
        let waiting = tokio::spawn(client.end());
        setting.chain.until_enqueued().await;
        for payload in &payloads[1..] {
            requests.send(framed(payload)).unwrap();
        }
        while setting.service.budget.take(1).now_or_never().is_some() {
            tokio::task::yield_now().await;
        }
        assert_eq!(send(&setting, &[&large("other")]).await, [success()]);
        let (responses, _) = waiting.await.unwrap();
        let [first, (503, info)] = &responses[..] else {
            panic!("{responses:?}");
        };
        assert_eq!(*first, success());
        assert!(
            protos::status::Condition::from_info(info).is_not_taken(),
            "{info}"
        );
        setting.chain.full.send_replace(false);
        assert!(setting.chain.payloads() == ["first", &large("other")]);
    }
}
