//! Detects two agents with the same account key, where one runs on a copy of the other's data directory. The partner
//! keeps the existing connection if it responds, and notifies both agents.
//!
//! ```text
//! first agent <──OtherInstance── partner <──connects── second agent
//!      └───────Alive──────────^ └──OtherInstance{is_refused}──> disconnects and retries
//! ```

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::Payments;
use crate::wire::payments::pair_message::Kind;
use crate::wire::payments::{Alive, OtherInstance, PairMessage};
use state::account::Account;

/// How long the first agent has to respond before the second one replaces it.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Reconnect delay for a refused agent. Longer than the normal delay, so that the first agent reconnects first after
/// the partner restarts.
pub(super) const REFUSED_DELAY: Duration = Duration::from_secs(10);
/// How long a partner's notice stays valid. A refused agent receives it again on each connection.
const NOTICE_LIFETIME: Duration = Duration::from_secs(30);
const INSTANCE_BYTES: usize = 16;

/// Another agent that uses this account's key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherAgent {
    /// The configured name of the partner that reported the other agent.
    pub partner: String,
    /// The address from which the other agent connected to the partner.
    pub address: String,
    /// The partner keeps its connection to the other agent, so this agent cannot pay the partner.
    pub is_refused: bool,
}

/// The ID of this process, and partners' reports of other processes with the same account.
pub(crate) struct Instances {
    pub(super) own: Bytes,
    others: Mutex<BTreeMap<Account, (Instant, OtherInstance)>>,
}

impl Default for Instances {
    fn default() -> Self {
        Self {
            own: Bytes::copy_from_slice(&rand::random::<[u8; INSTANCE_BYTES]>()),
            others: Mutex::default(),
        }
    }
}

impl Instances {
    /// Removes instance messages from a partner's batch and returns the responses. Fails if the partner keeps its
    /// connection to another instance.
    pub(super) fn receive(
        &self,
        partner: Account,
        messages: &mut Vec<PairMessage>,
        alive: &watch::Sender<()>,
    ) -> io::Result<Vec<PairMessage>> {
        let mut response = Vec::new();
        let mut refused = None;
        messages.retain(|message| match &message.kind {
            Some(Kind::Alive(_)) => {
                alive.send_replace(());
                false
            }
            Some(Kind::OtherInstance(other)) => {
                self.note(partner, other);
                refused = other.is_refused.then(|| other.address.clone());
                response.push(self::message(Kind::Alive(Alive {})));
                false
            }
            _ => true,
        });
        if let Some(address) = refused {
            let why = format!("the partner is connected to another agent with this account, at {address}");
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, why));
        }
        if !messages.is_empty() {
            self.accepted_by(partner);
        }
        Ok(response)
    }

    fn note(&self, partner: Account, other: &OtherInstance) {
        let now = Instant::now();
        let known = self.others.lock().insert(partner, (now, other.clone()));
        if known.is_some_and(|(at, known)| {
            at.elapsed() <= NOTICE_LIFETIME && known.is_refused == other.is_refused
        }) {
            return;
        }
        let outcome = if other.is_refused {
            "the partner kept the other agent's connection, so this agent cannot pay the partner"
        } else {
            "the partner kept this agent's connection"
        };
        tracing::error!(
            "another agent with this account's key has connected to the partner {partner} from {}; \
             {outcome}. Stop the agent that is running on copied data",
            other.address
        );
    }

    /// Clears a refusal, because the partner is now communicating with this agent.
    fn accepted_by(&self, partner: Account) {
        let mut others = self.others.lock();
        if others.get(&partner).is_some_and(|(_, other)| other.is_refused) {
            others.remove(&partner);
        }
    }

    /// Returns the other agent's address if the partner has refused this agent in favour of the other agent.
    pub(crate) fn refused_by(&self, partner: Account) -> Option<String> {
        let others = self.others.lock();
        let (at, other) = others.get(&partner)?;
        (other.is_refused && at.elapsed() <= NOTICE_LIFETIME).then(|| other.address.clone())
    }
}

pub(super) fn other_instance(address: String, is_refused: bool) -> PairMessage {
    message(Kind::OtherInstance(OtherInstance { address, is_refused }))
}

fn message(kind: Kind) -> PairMessage {
    PairMessage {
        kind: Some(kind),
        ..PairMessage::default()
    }
}

impl Payments {
    /// Returns other agents with this account's key that partners have recently reported.
    pub fn other_agents(&self) -> Vec<OtherAgent> {
        let others = self.0.links.instances().others.lock().clone();
        let others = others
            .into_iter()
            .filter(|(_, (at, _))| at.elapsed() <= NOTICE_LIFETIME);
        let others = others.map(|(partner, (_, other))| OtherAgent {
            partner: self.name_of(partner),
            address: other.address,
            is_refused: other.is_refused,
        });
        others.collect()
    }
}
