//! A session on the application side.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use services::Account;
use services::wire::relay::{SessionHeader, SessionTerms};
use tokio::time::Instant;

use super::numbers::RequestSequence;
use super::supplier::{Supplier, choose};
use crate::piece::Piece;

/// The next session is opened when a tenth of the time or funds remains.
const LEFT: u64 = 10;
/// The next session is opened at least this many beats before the end.
const BEATS_LEFT_MIN: u64 = 2;
/// Backoff after a supplier refuses a request in a session.
pub(super) const REFUSAL_BACKOFF: Duration = Duration::from_mins(1);

/// How long a supplier may take to commit in a sampled session before other suppliers are tried.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// One supplier in one session.
pub(super) struct SessionSupplier {
    pub(super) supplier: Arc<Supplier>,
    pub(super) numbers: RequestSequence,
    /// The piece size used for billing responses, or `None` if each response is billed as a whole.
    pub(super) piece: Option<Piece>,
    /// Whether the supplier is excluded for the rest of this session.
    is_out: AtomicBool,
    /// When the supplier refused a valid request, and why. Cleared when it accepts one.
    declined: Mutex<Option<(Instant, String)>>,
    /// When the wait for the supplier's commitment began. Until it commits, the supplier could choose its secret to
    /// suit any signed request.
    uncommitted: Mutex<Option<Instant>>,
}

pub(super) struct Session {
    pub(super) header: SessionHeader,
    pub(super) terms: SessionTerms,
    pub(super) lanes: Vec<Arc<SessionSupplier>>,
    /// The beat after the latest request, or 0 if there has been none since startup.
    used_until: AtomicU64,
}

/// Suppliers that a request was sent to, by session.
pub(super) type ContactedSuppliers = BTreeSet<(Bytes, Account)>;

impl SessionSupplier {
    pub(super) fn new(supplier: Arc<Supplier>, numbers: RequestSequence, piece: Option<Piece>) -> Self {
        Self {
            supplier,
            numbers,
            piece,
            is_out: AtomicBool::new(false),
            declined: Mutex::default(),
            uncommitted: Mutex::default(),
        }
    }

    /// Holds back requests until [`committed`](Self::committed) is called.
    pub(super) fn await_commitment(&self) {
        *self.uncommitted.lock() = Some(Instant::now());
    }

    pub(super) fn committed(&self) {
        *self.uncommitted.lock() = None;
    }

    pub(super) fn is_uncommitted(&self) -> bool {
        self.uncommitted.lock().is_some()
    }

    fn is_commitment_overdue(&self) -> bool {
        self.uncommitted
            .lock()
            .is_some_and(|since| since.elapsed() >= COMMIT_TIMEOUT)
    }

    /// Excludes the supplier for the rest of this session.
    pub(super) fn leave(&self) {
        self.is_out.store(true, Ordering::Relaxed);
    }

    /// Pauses the supplier after it refused a valid request.
    pub(super) fn decline(&self, why: &str) {
        *self.declined.lock() = Some((Instant::now(), why.to_owned()));
    }

    /// Returns the refusal for which the supplier is paused.
    pub(super) fn refusal(&self) -> Option<String> {
        let (since, why) = self.declined.lock().clone()?;
        (since.elapsed() < REFUSAL_BACKOFF).then_some(why)
    }

    /// Ends the pause after an accepted request.
    pub(super) fn accept(&self) {
        *self.declined.lock() = None;
        self.supplier.accept();
    }

    /// Whether the supplier accepts no requests although its share of this session is not used up.
    pub(super) fn is_idle(&self) -> bool {
        let is_lost = self.supplier.was_lost() && !self.is_out.load(Ordering::Relaxed);
        is_lost || self.supplier.is_left() || self.declined.lock().is_some() || self.is_commitment_overdue()
    }

    fn is_in(&self) -> bool {
        let is_paused = self.refusal().is_some();
        let exists = self.supplier.base().is_some() && !self.supplier.is_lost() && !self.supplier.is_left();
        exists && !is_paused && !self.is_commitment_overdue() && !self.is_out.load(Ordering::Relaxed)
    }
}

impl Session {
    pub(super) fn new(header: SessionHeader, terms: SessionTerms, lanes: Vec<Arc<SessionSupplier>>) -> Self {
        Self {
            header,
            terms,
            lanes,
            used_until: AtomicU64::new(0),
        }
    }

    /// Whether the session accepts new requests.
    pub(super) fn is_open(&self, beat: u64) -> bool {
        beat <= self.header.session_end && self.lanes.iter().any(|lane| lane.is_in())
    }

    /// Whether a request can be sent now. An open session may still be waiting for commitments.
    pub(super) fn is_ready(&self, beat: u64) -> bool {
        beat <= self.header.session_end
            && self
                .lanes
                .iter()
                .any(|lane| lane.is_in() && !lane.is_uncommitted())
    }

    /// Returns whether a supplier's report is plausible when it claims that the session has ended or that its share is
    /// used up.
    pub(super) fn can_be_over(&self, lane: &SessionSupplier, beat: u64) -> bool {
        let header = &self.header;
        let is_spent = self.highest_cost(lane) > header.share;
        is_spent || lane.numbers.are_resumed() || beat > header.start.midpoint(header.session_end)
    }

    /// Chooses a supplier that has not been tried yet.
    pub(super) fn choose(&self, tried: &ContactedSuppliers) -> Option<Arc<SessionSupplier>> {
        let is_new = |lane: &&Arc<SessionSupplier>| {
            let part = (self.header.id.clone(), lane.supplier.account);
            lane.is_in() && !lane.is_uncommitted() && !tried.contains(&part)
        };
        let lanes = self.lanes.iter().filter(is_new);
        choose(
            lanes
                .map(|lane| (lane.supplier.weight(), Arc::clone(lane)))
                .collect(),
        )
    }

    pub(super) fn note_use(&self, beat: u64) {
        self.used_until.fetch_max(beat + 1, Ordering::Relaxed);
    }

    /// Whether the next session should be opened, because this one is in use and low on time or funds.
    pub(super) fn is_ending(&self, beat: u64) -> bool {
        let header = &self.header;
        let beats = header.session_end.saturating_sub(header.start) / LEFT;
        let beats = beats.max(BEATS_LEFT_MIN);
        let used_until = self.used_until.load(Ordering::Relaxed);
        let is_used = used_until > 0 && used_until + beats > beat;
        let is_late = beat + beats > header.session_end;
        let has_funds = |lane: &Arc<SessionSupplier>| lane.is_in() && !self.is_spent(lane);
        is_used && (is_late || !self.lanes.iter().any(has_funds))
    }

    /// Whether the session has time and funds left.
    pub(super) fn has_left(&self, beat: u64) -> bool {
        beat <= self.header.session_end && !self.lanes.iter().all(|lane| self.is_spent(lane))
    }

    /// Whether a supplier's share is nearly used up.
    fn is_spent(&self, lane: &SessionSupplier) -> bool {
        let header = &self.header;
        let spent = lane.numbers.signed().saturating_mul(header.price);
        let has_run_out = lane.is_out.load(Ordering::Relaxed) && self.highest_cost(lane) > header.share;
        has_run_out || spent.saturating_add(header.share / LEFT) >= header.share
    }

    /// Returns the highest plausible cost of the signed requests. A sample that fills a share is almost never twice its
    /// expected size.
    fn highest_cost(&self, lane: &SessionSupplier) -> u64 {
        let expected = lane.numbers.signed().saturating_mul(self.header.price);
        expected.saturating_mul(if self.terms.is_sampled() { 2 } else { 1 })
    }
}
