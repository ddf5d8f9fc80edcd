//! Compares this node's clock with the clocks of the other consenters (`docs/spec/time.md` §6). The result is only
//! reported.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use h2::client::SendRequest;
use http::{HeaderValue, Response, Uri};
use parking_lot::Mutex;
use protos::BlockTime;
use tonic::Status;

use super::stream;
use crate::codec::{self, ReplyBody};
use crate::metrics::Call;

/// The gRPC method, which has no messages.
pub const CLOCK: &str = "/ordain.Clock/Read";
/// The response header with the milliseconds since the Unix epoch.
const HEADER: &str = "ordain-clock";
const INTERVAL: Duration = Duration::from_secs(5);

/// Returns the wall clock in milliseconds since the Unix epoch, or 0 if it shows an earlier time.
pub fn now_millis() -> u64 {
    BlockTime::from_clock(SystemTime::now()).map_or(0, BlockTime::millis)
}

/// Builds the response to a call of [`CLOCK`].
pub fn respond() -> Response<ReplyBody> {
    let mut response = codec::refusal(&Status::ok(""), Call::unseen());
    response
        .headers_mut()
        .insert(HEADER, HeaderValue::from(now_millis()));
    response
}

/// The milliseconds by which this node's clock is ahead of one peer's clock, while that is known.
#[derive(Debug, Default)]
pub(super) struct PeerClock(Mutex<Option<i64>>);

impl PeerClock {
    pub(super) fn lead(&self) -> Option<i64> {
        *self.0.lock()
    }

    pub(super) fn forget(&self) {
        *self.0.lock() = None;
    }

    /// Measures periodically, until the peer turns out to lack the method or the connection fails.
    pub(super) async fn measure(&self, requests: SendRequest<Bytes>, authority: &Uri) {
        while let Some(lead) = read_lead(requests.clone(), authority).await {
            *self.0.lock() = Some(lead);
            tokio::time::sleep(INTERVAL).await;
        }
        self.forget();
    }
}

async fn read_lead(requests: SendRequest<Bytes>, authority: &Uri) -> Option<i64> {
    let mut requests = requests.ready().await.ok()?;
    let sent = now_millis();
    let (response, _) = requests
        .send_request(stream::request(authority, CLOCK), true)
        .ok()?;
    let response = response.await.ok()?;
    let read = response.headers().get(HEADER)?.to_str().ok()?.parse().ok()?;
    smallest_lead(sent, read, now_millis())
}

/// The peer has read its clock between the request and the response, so a slow response is no skew.
fn smallest_lead(sent: u64, read: u64, received: u64) -> Option<i64> {
    // `clamp` would panic if the clock was set back in between.
    read.max(sent).min(received).checked_signed_diff(read)
}

/// Returns the largest difference that a majority of the peers confirm, so that one peer with a wrong clock does not
/// implicate the other nodes.
pub(super) fn majority_lead(mut leads: Vec<i64>) -> Option<i64> {
    leads.sort_unstable();
    let lower = *leads.get(leads.len().checked_sub(1)? / 2)?;
    let upper = *leads.get(leads.len() / 2)?;
    Some(0.clamp(lower, upper))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_response_is_no_skew() {
        let leads = [10, 40, 50, 60, 90].map(|read| smallest_lead(40, read, 60));
        assert_eq!(leads, [30, 0, 0, 0, -30].map(Some));
    }

    #[test]
    fn only_a_majority_of_peers_implicates_this_node() {
        assert_eq!(majority_lead(vec![]), None);
        assert_eq!(majority_lead(vec![-900]), Some(-900));
        assert_eq!(majority_lead(vec![-900, -1]), Some(-1));
        assert_eq!(majority_lead(vec![-5_000, 5_000]), Some(0));
        assert_eq!(majority_lead(vec![i64::MIN, 2, 1]), Some(1));
        assert_eq!(majority_lead(vec![900, 1, 901]), Some(900));
    }
}
