//! Two agents with the key of one account: one of them runs on a copy of the other's folder. A partner stays with the one that
//! answers, and tells both.
//!
//! ```text
//! first agent <──OtherInstance── partner <──connects── second agent
//!      └───────Alive──────────^ └──OtherInstance{is_refused}──> ends its connection, and tries again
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

/// How long the first agent may take to answer, before the second one takes its place.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(2);
/// Before an agent that was refused connects again. Longer than other agents take, so that the first one comes first after a restart of the
/// partner.
pub(super) const REFUSED_PAUSE: Duration = Duration::from_secs(10);
/// How long a partner's word holds. An agent that was refused hears it again with each connection.
const NOTICE_LIFETIME: Duration = Duration::from_secs(30);
const INSTANCE_BYTES: usize = 16;

/// Another agent with the key of this account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherAgent {
    /// The partner that has told it, as the settings name it.
    pub partner: String,
    /// From where the other one has connected to the partner.
    pub address: String,
    /// The partner stays with the other one, so this one cannot pay it.
    pub is_refused: bool,
}

/// This instance of the program, and what partners say of others.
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
    /// Takes out of a partner's messages what is about instances, and returns the answer. An error if the partner stays with another
    /// instance.
    pub(super) fn hear(
        &self,
        partner: Account,
        messages: &mut Vec<PairMessage>,
        alive: &watch::Sender<()>,
    ) -> io::Result<Vec<PairMessage>> {
        let mut answer = Vec::new();
        let mut refused = None;
        messages.retain(|message| match &message.kind {
            Some(Kind::Alive(_)) => {
                alive.send_replace(());
                false
            }
            Some(Kind::OtherInstance(other)) => {
                self.note(partner, other);
                refused = Some(&other.address).filter(|_| other.is_refused).cloned();
                answer.push(self::message(Kind::Alive(Alive {})));
                false
            }
            _ => true,
        });
        if let Some(address) = refused {
            let why = format!("it stays with another agent of this account, at {address}");
            return Err(io::Error::new(io::ErrorKind::ConnectionRefused, why));
        }
        if !messages.is_empty() {
            self.accepted_by(partner);
        }
        Ok(answer)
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
            "the partner stays with that one, and this one does not pay it"
        } else {
            "the partner stays with this one"
        };
        tracing::error!(
            "another agent with the key of this account has connected to the partner {partner} from {}; {outcome}. One of the two runs on \
             a copy: stop that one",
            other.address
        );
    }

    /// The partner speaks with this agent, so it stays with no other one.
    fn accepted_by(&self, partner: Account) {
        let mut others = self.others.lock();
        if others.get(&partner).is_some_and(|(_, other)| other.is_refused) {
            others.remove(&partner);
        }
    }

    /// From where the other agent has connected to a partner that stays with that one.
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
    /// Other agents with the key of this account, as partners have told lately.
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
