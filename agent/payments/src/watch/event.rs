//! Payment channel events delivered to clients.

use std::fmt;

use bytes::Bytes;
use prost::Message as _;

use super::PaymentChannelId;
use state::modules::settlement;
use state::replica::Replica;
use state::store::StoreError;
use state::wire::replica::Event;
use state::wire::settlement::adjudicator_event::Kind;
use state::wire::settlement::{self as wire, Balances, LedgerState, Part, Signed, Sub};

/// Maximum number of events read per batch.
const MAX_BATCH_SIZE: usize = 1000;

/// An event in a payment channel or sub-channel.
#[derive(Clone, Debug, PartialEq)]
pub struct AdjudicatorEvent {
    /// The event's number among all events of the ordering channel.
    pub number: u64,
    /// The payment channel or sub-channel.
    pub id: PaymentChannelId,
    /// The parent of a sub-channel; otherwise the same as `id`.
    pub family: PaymentChannelId,
    /// Version of the state that the event refers to.
    pub version: u64,
    /// Last beat of the open dispute window; 0 if there is none.
    pub until: u64,
    pub kind: AdjudicatorEventKind,
}

#[derive(Clone, Debug, PartialEq)]
pub enum AdjudicatorEventKind {
    /// A state was registered in the dispute. It is enforced unless a newer one follows.
    Registered {
        /// The signed state, or `None` for version 0.
        state: Option<Signed>,
        /// Set if the state belongs to a sub-channel.
        sub: Option<Sub>,
    },
    /// A member has forced a move in the app.
    Progressed {
        /// The state after the move.
        state: LedgerState,
        mover: Part,
    },
    /// The balances were paid out.
    Concluded { paid: Balances },
    /// A hash lock was paid out.
    LockDecided {
        /// Hash of the preimage.
        hash: Bytes,
        to: Part,
    },
}

impl AdjudicatorEvent {
    /// Decodes an ordering channel event. Returns `None` if the event is not about a dispute.
    pub fn read(number: u64, event: &Event) -> Option<Self> {
        Self::from_wire(number, read(event)?)
    }

    pub(crate) fn from_wire(number: u64, event: wire::AdjudicatorEvent) -> Option<Self> {
        let kind = match event.kind? {
            Kind::Opened(_) => return None,
            Kind::Registered(registered) => AdjudicatorEventKind::Registered {
                state: registered.state,
                sub: registered.sub,
            },
            Kind::Progressed(progressed) => AdjudicatorEventKind::Progressed {
                mover: progressed.mover(),
                state: progressed.state?,
            },
            Kind::Concluded(concluded) => AdjudicatorEventKind::Concluded {
                paid: concluded.paid?,
            },
            Kind::LockDecided(decided) => AdjudicatorEventKind::LockDecided {
                to: decided.to(),
                hash: decided.hash,
            },
        };
        Some(Self {
            number,
            id: event.id,
            family: event.family,
            version: event.version,
            until: event.until,
            kind,
        })
    }

    /// Whether a newer state, or the next move, is accepted at beat `now`.
    pub fn is_window_open(&self, now: u64) -> bool {
        now <= self.until
    }
}

impl fmt::Display for AdjudicatorEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.kind {
            AdjudicatorEventKind::Registered { .. } => "registered",
            AdjudicatorEventKind::Progressed { .. } => "progressed",
            AdjudicatorEventKind::Concluded { .. } => "concluded",
            AdjudicatorEventKind::LockDecided { .. } => "lock decided",
        };
        write!(f, "{} version {}: {what}", hex::encode(&self.id), self.version)
    }
}

fn read(event: &Event) -> Option<wire::AdjudicatorEvent> {
    if event.module != settlement::NAME || event.kind != "AdjudicatorEvent" {
        return None;
    }
    wire::AdjudicatorEvent::decode(event.data.clone()).ok()
}

/// Reads a batch of events starting at number `next`, and advances `next`. Returns the payment channel events, or
/// `None` if there are no new events.
pub(super) fn read_new(
    replica: &Replica,
    next: &mut u64,
) -> Result<Option<Vec<wire::AdjudicatorEvent>>, StoreError> {
    let events = replica.events(*next, MAX_BATCH_SIZE)?;
    let Some((last, _)) = events.last() else {
        return Ok(None);
    };
    *next = last + 1;
    Ok(Some(events.iter().filter_map(|(_, event)| read(event)).collect()))
}
