//! Limits the rate of each client (`General.Throttling`, `docs/spec/behaviour.md` §1.5).
//!
//! ```text
//! TLS client certificate ─> Client: its key and its organisation
//! stream: batch received ─> Throttle::pace ─> shares of the client, of its organisation ─> sleep ─> the checks
//! ```
//!
//! Each node accepts `Rate` envelopes per second across all Broadcast clients. The rate is divided equally among active
//! organisations, and each organisation's share among its clients; an envelope is charged to both shares. A client that
//! exceeds its share is delayed by flow control, never rejected. Clients without a certificate are not limited.
//!
//! Fabric refills a share once per second; Ordain refills it continuously. Both allow a burst of one second.
//!
//! | module | contents |
//! |---|---|
//! | [`shares`] | equal shares of a rate; pure |
//! | [`client`] | identifies clients and their organisations |

pub mod client;
pub mod shares;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::config::Throttling;
use crate::metrics::Counter;
pub use client::Client;
use shares::{Key, Shares};

/// Maximum batch size on a throttled stream. The responses to a batch are sent together.
pub const BATCH_COUNT_MAX: usize = 16;

/// Rate-limits a node's clients. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Throttle(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    state: Mutex<State>,
    /// Counts envelopes that had to wait.
    delayed: Counter,
}

#[derive(Debug)]
struct State {
    /// The clients of each active organisation.
    clients: HashMap<Key, Shares>,
    organisations: Shares,
}

impl Throttle {
    /// Creates a throttle. The `delayed` counter records the number of delayed envelopes.
    pub fn new(settings: Throttling, delayed: Counter) -> Self {
        Self(Arc::new(Inner {
            state: Mutex::new(State {
                clients: HashMap::new(),
                organisations: Shares::new(settings),
            }),
            delayed,
        }))
    }

    /// Waits until `client` may send `count` envelopes.
    pub async fn pace(&self, client: &Client, count: usize) {
        let wait = self.take(client, count, Instant::now());
        if !wait.is_zero() {
            self.0.delayed.add(u64::try_from(count).unwrap_or(u64::MAX));
            tokio::time::sleep(wait).await;
        }
    }

    /// Charges `count` to both shares and returns the required delay.
    fn take(&self, client: &Client, count: usize, now: Instant) -> Duration {
        let State {
            clients,
            organisations,
        } = &mut *self.0.state.lock();
        let organisation_delay = organisations.take(client.organisation, count, now);
        if clients.len() > organisations.known() {
            clients.retain(|organisation, _| organisations.is_active(organisation));
        }
        let client_shares = clients
            .entry(client.organisation)
            .or_insert_with(|| organisations.subdivision());
        client_shares.divide_one_of(organisations);
        client_shares.take(client.key, count, now).max(organisation_delay)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(key: u8, organisation: u8) -> Client {
        Client {
            key: [key; 32],
            organisation: [organisation; 32],
        }
    }

    fn throttle(rate: u64) -> Throttle {
        let settings = Throttling {
            rate,
            inactivity_timeout: Duration::from_secs(5),
        };
        Throttle::new(settings, Counter::default())
    }

    /// Returns each client's throughput in envelopes per second when all send at full speed for 20 s.
    fn rates(rate: u64, clients: &[Client]) -> Vec<f64> {
        let (throttle, begin) = (throttle(rate), Instant::now());
        let end = begin + Duration::from_secs(20);
        let mut next = vec![begin; clients.len()];
        let mut sent = vec![0_u32; clients.len()];
        while let Some((at, now)) = next.iter().copied().enumerate().min_by_key(|(_, now)| *now) {
            if now >= end {
                break;
            }
            sent[at] += 1;
            next[at] = now
                + throttle
                    .take(&clients[at], 1, now)
                    .max(Duration::from_micros(100));
        }
        sent.into_iter().map(|sent| f64::from(sent) / 20.0).collect()
    }

    #[test]
    fn rate_is_shared_among_clients_and_organisations() {
        for (clients, shares) in [
            (vec![client(1, 1)], vec![1.0]),
            (vec![client(1, 1), client(2, 2)], vec![0.5, 0.5]),
            (
                vec![client(1, 1), client(2, 1), client(3, 1), client(4, 1)],
                vec![0.25; 4],
            ),
            // An organisation with more clients does not reduce the share of the other one.
            (
                vec![client(1, 1), client(2, 1), client(3, 2)],
                vec![0.25, 0.25, 0.5],
            ),
        ] {
            for (at, found) in rates(600, &clients).into_iter().enumerate() {
                let expected = 600.0 * shares[at];
                assert!(
                    (found / expected - 1.0).abs() < 0.05,
                    "client {at} of {clients:?}: {found}, not {expected}"
                );
            }
        }
    }

    #[test]
    fn clients_of_inactive_organisations_are_forgotten() {
        let (throttle, begin) = (throttle(500), Instant::now());
        for organisation in 1..10 {
            throttle.take(&client(1, organisation), 1, begin);
        }
        throttle.take(&client(1, 1), 1, begin + Duration::from_mins(1));
        assert_eq!(throttle.0.state.lock().clients.len(), 1);
    }

    #[test]
    fn streams_with_one_certificate_share_its_rate() {
        let (throttle, begin) = (throttle(500), Instant::now());
        let one = client(1, 1);
        let waits: Vec<Duration> = (0..550).map(|_| throttle.take(&one, 1, begin)).collect();
        assert!(waits.is_sorted());
        let last = waits[549].as_secs_f64();
        assert!((last - 1.0).abs() < 0.01, "{last}");
    }
}
