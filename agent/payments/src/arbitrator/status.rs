//! Determines the status of a payment channel and how it was closed, from the stored state and events of the ordering
//! channel.

use std::fmt;

use super::clock::read;
use super::contract::{ChannelStatus, View};
use super::machine::Stage;
use crate::preimages::Hash;
use state::account::Account;
use state::modules::settlement::revealed_at;
use state::modules::settlement::states::{Id, canonical};
use state::replica::Replica;
use state::store::StoreError;
use state::wire::settlement::adjudicator_event::Kind;
use state::wire::settlement::{Balances, Dispute, LedgerState, Params, Part};

/// Maximum number of events read per batch.
const MAX_BATCH_SIZE: usize = 100;

/// How a payment channel was closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CloseEvent {
    Cooperative {
        /// The amounts credited to this member, in asset order.
        credited: Vec<u64>,
    },
    /// Closed unilaterally by this member.
    Local {
        /// Version of the registered state.
        version: u64,
    },
    /// Closed unilaterally by the partner, with this member's latest state or a newer one.
    Remote {
        /// Version of the registered state.
        version: u64,
    },
    /// Closed with a state older than this member's latest state.
    Breach {
        /// Version of the outdated state.
        version: u64,
    },
    Resolved,
}

impl fmt::Display for CloseEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cooperative { credited } => {
                write!(f, "closed cooperatively; credited: {credited:?}")
            }
            Self::Local { version } => write!(f, "closed by this agent, with state {version}"),
            Self::Remote { version } => write!(f, "closed by the partner, with state {version}"),
            Self::Breach { version } => {
                write!(
                    f,
                    "outdated state {version} was registered; replacing it with the newest state"
                )
            }
            Self::Resolved => {
                f.write_str("paid out according to the state registered on the ordering channel")
            }
        }
    }
}

/// Reads the state of the ordering channel. Cheap to clone.
#[derive(Clone)]
pub struct StateReader(Replica);

#[derive(Clone, Debug)]
pub(super) struct Findings {
    pub(super) stage: Stage,
    /// Set once the close has started.
    pub(super) params: Option<Params>,
    /// The registered ledger state, or the one that was paid out.
    pub(super) ledger: LedgerState,
    /// Set until everything is paid out.
    pub(super) dispute: Option<Dispute>,
    /// Version of the first registered state.
    pub(super) first_shown: Option<u64>,
    /// Empty until the balances are paid out.
    pub(super) paid: Balances,
    /// Whether a swap channel's dispute began with this member's request, which a watcher may have copied from the
    /// other ledger.
    pub(super) has_own_request: bool,
}

impl Findings {
    pub(super) fn new(stage: Stage) -> Self {
        Self {
            stage,
            params: None,
            ledger: LedgerState::default(),
            dispute: None,
            first_shown: None,
            paid: Balances::default(),
            has_own_request: false,
        }
    }

    pub(super) fn is_paid(&self) -> bool {
        !self.paid.leader.is_empty()
    }
}

/// Watches one payment channel until it is paid out.
pub(super) struct ChainWatcher {
    id: Id,
    state: StateReader,
    /// This member's account.
    own: Account,
}

impl StateReader {
    pub fn new(replica: Replica) -> Self {
        Self(replica)
    }

    /// Returns the status of a payment channel.
    pub fn standing(&self, id: &[u8]) -> Result<ChannelStatus, StoreError> {
        Ok(self.view(id, None)?.0.status)
    }

    /// Returns a snapshot of a payment channel and the beat at which the preimage of `hash` was revealed.
    pub(super) fn view(&self, id: &[u8], hash: Option<&Hash>) -> Result<(View, Option<u64>), StoreError> {
        let check = || {
            self.0.read(|state| {
                let revealed = hash.and_then(|hash| revealed_at(state, hash));
                (View::read(state, id), revealed)
            })
        };
        let seen = check()?;
        if seen.0.status != ChannelStatus::Unopened || self.0.events_about(id, 0, 1)?.is_empty() {
            return Ok(seen);
        }
        // Events are read after the state: a payment channel that was once open but is missing from the state has been
        // paid out.
        let (mut view, revealed) = check()?;
        if view.status == ChannelStatus::Unopened {
            view.status = ChannelStatus::Over;
        }
        Ok((view, revealed))
    }
}

impl ChainWatcher {
    pub(super) fn new(id: Id, state: StateReader, own: Account) -> Self {
        Self { id, state, own }
    }

    /// Returns the current findings. `open_until` is the last beat at which the payment channel can be opened, or
    /// `None` if its terms are unknown.
    pub(super) fn check(&self, open_until: Option<u64>) -> Result<Findings, StoreError> {
        let (view, _) = self.state.view(&self.id, None)?;
        let is_void = open_until.is_none_or(|until| view.times.now > until);
        Ok(match view.status {
            ChannelStatus::Unopened if is_void => Findings::new(Stage::Void),
            ChannelStatus::Unopened => Findings::new(Stage::Unopened),
            ChannelStatus::Open => Findings::new(Stage::Open),
            ChannelStatus::Disputed(dispute) => Findings {
                stage: Stage::Disputed,
                ledger: dispute.ledger.clone().unwrap_or_default(),
                dispute: Some(*dispute),
                ..self.read_events()?
            },
            ChannelStatus::Over => self.read_events()?,
        })
    }

    /// Reads all events of the payment channel.
    fn read_events(&self) -> Result<Findings, StoreError> {
        let mut summary = EventSummary::default();
        let mut first = 0;
        loop {
            let events = self.state.0.events_about(&self.id, first, MAX_BATCH_SIZE)?;
            let Some((last, _)) = events.last() else {
                return Ok(summary.seen());
            };
            first = last + 1;
            for event in events.iter().filter_map(|(_, event)| read(event)) {
                summary.add(event.version, event.kind);
            }
        }
    }

    /// Returns this member's role.
    pub(super) fn part(&self, params: &Params) -> Option<Part> {
        params.part_of(self.own)
    }

    /// Classifies the close. `newest` is the version of this member's latest state, and `has_asked` is whether this
    /// member requested the close.
    pub(super) fn classify(&self, seen: &Findings, newest: u64, has_asked: bool) -> CloseEvent {
        let version = seen.ledger.version;
        match seen.first_shown {
            _ if seen.stage == Stage::Agreed => {
                let part = seen.params.as_ref().and_then(|params| self.part(params));
                let credited = part.map(|part| seen.paid.of(part).clone());
                CloseEvent::Cooperative {
                    credited: credited.unwrap_or_default(),
                }
            }
            Some(first) if first < newest => CloseEvent::Breach { version: first },
            _ if has_asked => CloseEvent::Local { version },
            _ => CloseEvent::Remote { version },
        }
    }
}

/// Summary of a payment channel's events.
#[derive(Default)]
struct EventSummary {
    params: Option<Params>,
    /// The newest state, which was either registered or produced by a forced move.
    ledger: Option<LedgerState>,
    first_shown: Option<u64>,
    has_moved: bool,
    /// Version of the state that was paid out, and the amounts.
    paid: Option<(u64, Balances)>,
}

impl EventSummary {
    fn add(&mut self, version: u64, kind: Option<Kind>) {
        match kind {
            Some(Kind::Opened(opened)) => self.params = opened.params,
            Some(Kind::Registered(registered)) => {
                self.first_shown.get_or_insert(version);
                let state = registered.state.and_then(|signed| canonical(&signed.body));
                self.ledger = state.or(self.ledger.take());
            }
            Some(Kind::Progressed(progressed)) => {
                self.has_moved = true;
                self.ledger = progressed.state;
            }
            Some(Kind::Concluded(concluded)) => {
                self.paid = Some((version, concluded.paid.unwrap_or_default()));
            }
            Some(Kind::LockDecided(_)) | None => {}
        }
    }

    fn seen(self) -> Findings {
        let first = || self.params.as_ref().map(Params::first_state);
        let shown = self.ledger.clone().or_else(first).unwrap_or_default();
        let (version, paid) = self.paid.unwrap_or((shown.version, Balances::default()));
        // A final state is paid out immediately, without other events.
        let is_final = version > shown.version || self.first_shown.is_none();
        let is_agreed = is_final && !self.has_moved;
        let ledger = if is_final {
            LedgerState {
                version,
                ..LedgerState::default()
            }
        } else {
            shown
        };
        Findings {
            stage: if is_agreed { Stage::Agreed } else { Stage::Disputed },
            params: self.params,
            ledger,
            dispute: None,
            first_shown: self.first_shown,
            paid,
            has_own_request: false,
        }
    }
}
