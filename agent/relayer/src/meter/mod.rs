//! Limits the number of requests served in each session.
//!
//! A request is served if the session's share covers it and its number has not been used. Pending requests count too. A
//! failed request releases its `Reservation`, so it can be sent again. After a restart the numbers are read from the
//! log. `skipped` accounts for the relays of sampled sessions that are not in the log.

mod claimable;
mod skipped;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use services::Account;
use services::modules::relay::Sampler;
use services::wire::relay::{SessionHeader, SessionTerms};

use crate::channel::Channel;
use crate::error::RelayError;
use crate::piece::Piece;
use crate::relay::Hash;

use claimable::CountRequest;
pub(crate) use skipped::Skipped;

pub type SessionId = Hash;

/// Counts the requests to one supplier. Cheap to clone.
#[derive(Clone)]
pub struct RelayMeter(Arc<Shared>);

struct Shared {
    supplier: Account,
    channel: Arc<dyn Channel>,
    sessions: RwLock<HashMap<SessionId, Arc<MeteredSession>>>,
    /// The asset and bond of each served but unclaimed session. The free stake must cover all of these bonds. A bond
    /// grows with the session's payout, so sessions with few requests lock little stake.
    bonds: Mutex<BTreeMap<SessionId, (String, u64)>>,
    /// Relays that were skipped before the last start.
    restored: Mutex<BTreeMap<SessionId, Skipped>>,
    /// The number of writers that cannot store their relays.
    pauses: AtomicU64,
}

/// A session that accepts requests.
pub(crate) struct MeteredSession {
    pub(crate) id: SessionId,
    pub(crate) header: SessionHeader,
    pub(crate) terms: SessionTerms,
    pub(crate) application: Account,
    /// The session's sampler, cached here by the miner, which holds the supplier's key.
    pub(crate) sampler: OnceLock<Sampler>,
    /// Relays that were skipped before the last start. Their numbers are not in `counts`.
    restored: Option<Skipped>,
    /// The piece size used for billing responses. Like the price, it is not affected by later offers.
    piece: OnceLock<Option<Piece>>,
    /// The bond that the free stake is known to cover.
    bond: AtomicU64,
    counts: Mutex<Counts>,
    /// The admitted requests that are not counted yet, by number.
    in_flight: Mutex<BTreeMap<u64, CountRequest>>,
}

#[derive(Default)]
struct Counts {
    /// The request numbers of served and pending requests. This is not a hash table, because resizing a table with a
    /// million entries would block all requests.
    numbers: BTreeSet<u64>,
    /// Number of relays on disk.
    written: u64,
    /// Number of relays that did not meet the difficulty, and the highest request number among them.
    skipped: u64,
    highest_skipped: u64,
}

impl Counts {
    /// Returns the number of relays that are or may become leaves. The result does not depend on which pending requests
    /// meet the difficulty, so a refusal does not reveal that information.
    fn possible_leaves(&self) -> u64 {
        (self.numbers.len() as u64).saturating_sub(self.skipped)
    }
}

/// A pending request. Dropping it releases its number.
pub(crate) struct Reservation {
    meter: RelayMeter,
    session: Arc<MeteredSession>,
    number: u64,
    is_kept: bool,
}

impl RelayMeter {
    pub fn new(channel: Arc<dyn Channel>, supplier: Account) -> Self {
        Self(Arc::new(Shared {
            supplier,
            channel,
            sessions: RwLock::default(),
            bonds: Mutex::default(),
            restored: Mutex::default(),
            pauses: AtomicU64::new(0),
        }))
    }

    /// Returns one of this supplier's sessions, provided that the session has not ended.
    pub(crate) fn session(&self, id: &[u8]) -> Result<Arc<MeteredSession>, RelayError> {
        let id: SessionId = id.try_into().map_err(|_| RelayError::Session)?;
        let beat = self.0.channel.now().beat;
        let known = self.0.sessions.read().get(&id).cloned();
        let session = match known {
            Some(session) => session,
            None => self.look_up(id, beat)?,
        };
        if beat > session.header.grace_end {
            return Err(RelayError::Late);
        }
        // The claim window may have closed in blocks that the agent has not read yet.
        if !self
            .0
            .channel
            .is_current(session.header.claim_end.saturating_sub(beat))
        {
            return Err(RelayError::Session);
        }
        Ok(session)
    }

    /// Returns the session of a served relay, even after its grace period.
    pub(crate) fn find(&self, id: &[u8]) -> Option<Arc<MeteredSession>> {
        let id: SessionId = id.try_into().ok()?;
        let known = self.0.sessions.read().get(&id).cloned();
        known.or_else(|| self.look_up(id, self.0.channel.now().beat).ok())
    }

    fn new_session(
        &self,
        id: SessionId,
        header: SessionHeader,
        terms: SessionTerms,
    ) -> Result<MeteredSession, RelayError> {
        Ok(MeteredSession {
            id,
            application: Account::from_bytes(&header.application).map_err(|_| RelayError::Session)?,
            header,
            terms,
            sampler: OnceLock::new(),
            restored: self.0.restored.lock().get(&id).copied(),
            piece: OnceLock::new(),
            bond: AtomicU64::new(0),
            counts: Mutex::default(),
            in_flight: Mutex::default(),
        })
    }

    fn look_up(&self, id: SessionId, beat: u64) -> Result<Arc<MeteredSession>, RelayError> {
        let header = self.0.channel.session(&id)?.ok_or(RelayError::Session)?;
        if !header
            .suppliers
            .iter()
            .any(|listed| *listed == self.0.supplier.0[..])
        {
            return Err(RelayError::NotSupplier);
        }
        if beat > header.grace_end {
            return Err(RelayError::Late);
        }
        // Without its commitment, the supplier could not claim a sampled session.
        let terms = self.0.channel.terms(&id)?;
        if terms.is_sampled() && self.0.channel.sample(&id, self.0.supplier)?.is_none() {
            return Err(RelayError::Session);
        }
        let new = Arc::new(self.new_session(id, header, terms)?);
        let mut sessions = self.0.sessions.write();
        self.forget_unused(&mut sessions, beat);
        Ok(Arc::clone(sessions.entry(id).or_insert(new)))
    }

    /// Returns the piece size of the session's responses, from the supplier's offer.
    pub(crate) fn piece(&self, session: &MeteredSession) -> Result<Option<Piece>, RelayError> {
        if let Some(piece) = session.piece.get() {
            return Ok(*piece);
        }
        let (service, supplier) = (&session.header.service, self.0.supplier);
        let offer = self.0.channel.offer_of(service, supplier)?;
        let piece = offer.as_deref().and_then(Piece::of_offer);
        Ok(*session.piece.get_or_init(|| piece))
    }

    /// Removes sessions that ended unused or can no longer be claimed. All other sessions are removed when they are
    /// claimed.
    fn forget_unused(&self, sessions: &mut HashMap<SessionId, Arc<MeteredSession>>, beat: u64) {
        sessions.retain(|id, session| {
            let header = &session.header;
            let is_used = !session.counts.lock().numbers.is_empty();
            let is_kept = beat <= header.grace_end || (is_used && beat <= header.claim_end);
            if !is_kept {
                self.0.bonds.lock().remove(id);
            }
            is_kept
        });
    }

    /// Reserves a request's number and the bond for its claim.
    pub(crate) fn count(
        &self,
        session: &Arc<MeteredSession>,
        number: u64,
    ) -> Result<Reservation, RelayError> {
        if self.0.pauses.load(Ordering::Relaxed) > 0 {
            return Err(RelayError::Busy);
        }
        let mut counts = session.counts.lock();
        // Checked again under the lock, because the claim waits only for requests that are reserved by then.
        if self.0.channel.now().beat > session.header.grace_end {
            return Err(RelayError::Late);
        }
        if counts.numbers.contains(&number)
            || session
                .restored
                .is_some_and(|restored| number <= restored.highest)
        {
            return Err(RelayError::Repeated { number });
        }
        let header = &session.header;
        let requests = counts.numbers.len() as u64 + session.restored_count() + 1;
        // If more relays than expected meet the difficulty, the share is used up early, and further leaves would not be
        // paid.
        let stored = (counts.written + 1).saturating_mul(session.terms.weight(header));
        if requests.saturating_mul(header.price).max(stored) > header.share {
            return Err(RelayError::OverShare(
                "this supplier's share of the session budget is exhausted",
            ));
        }
        self.secure_bond(session, self.bond(session, counts.possible_leaves() + 1))?;
        counts.numbers.insert(number);
        Ok(Reservation {
            meter: self.clone(),
            session: Arc::clone(session),
            number,
            is_kept: false,
        })
    }

    /// Returns the bond for a claim of `leaves` leaves.
    fn bond(&self, session: &MeteredSession, leaves: u64) -> u64 {
        let MeteredSession { header, terms, .. } = session;
        terms.bond(
            header,
            leaves.saturating_mul(terms.weight(header)),
            self.0.channel.rules(),
        )
    }

    /// Releases the part of a bond that was held for requests that did not become leaves.
    fn shrink_bond(&self, session: &MeteredSession, counts: &Counts) {
        let bond = self.bond(session, counts.possible_leaves());
        session.bond.fetch_min(bond, Ordering::Relaxed);
        if let Some((_, held)) = self.0.bonds.lock().get_mut(&session.id) {
            *held = bond.min(*held);
        }
    }

    fn secure_bond(&self, session: &MeteredSession, bond: u64) -> Result<(), RelayError> {
        if bond <= session.bond.load(Ordering::Relaxed) {
            return Ok(());
        }
        let header = &session.header;
        let staked = self.0.channel.staked(self.0.supplier, &header.asset)?;
        let free = staked.total.saturating_sub(staked.reserved);
        let mut bonds = self.0.bonds.lock();
        let is_other =
            |(id, (asset, _)): &(&SessionId, &(String, u64))| **id != session.id && *asset == header.asset;
        let others = bonds.iter().filter(is_other);
        let needed = others.fold(bond, |sum, (_, (_, bond))| sum.saturating_add(*bond));
        if needed > free {
            return Err(RelayError::OverShare(
                "this supplier has insufficient free stake to cover the bond for another request",
            ));
        }
        bonds.insert(session.id, (header.asset.clone(), bond));
        session.bond.store(bond, Ordering::Relaxed);
        Ok(())
    }

    /// Resumes a session with the numbers of its stored requests.
    pub(crate) fn resume(
        &self,
        id: SessionId,
        header: &SessionHeader,
        terms: SessionTerms,
        numbers: BTreeSet<u64>,
    ) {
        let Ok(session) = self.new_session(id, header.clone(), terms) else {
            return; // the session was valid when its log was created
        };
        let count = numbers.len() as u64;
        *session.counts.lock() = Counts {
            written: count,
            numbers,
            ..Counts::default()
        };
        let bond = self.hold_bond(id, header, terms, count.saturating_mul(terms.weight(header)));
        session.bond.store(bond, Ordering::Relaxed);
        self.0.sessions.write().insert(id, Arc::new(session));
    }

    /// Reserves and returns the bond of an unclaimed session that pays `sum`.
    pub(crate) fn hold_bond(
        &self,
        id: SessionId,
        header: &SessionHeader,
        terms: SessionTerms,
        sum: u64,
    ) -> u64 {
        let bond = terms.bond(header, sum, self.0.channel.rules());
        self.0.bonds.lock().insert(id, (header.asset.clone(), bond));
        bond
    }

    /// Returns the total bond that the supplier needs to claim everything it has served in `asset`.
    pub fn bonds(&self, asset: &str) -> u64 {
        let bonds = self.0.bonds.lock();
        let of_asset = bonds.values().filter(|(other, _)| other == asset);
        of_asset.fold(0, |sum, (_, bond)| sum.saturating_add(*bond))
    }

    /// Releases the bond once the session has been claimed, or if it will never be claimed.
    pub(crate) fn release_bond(&self, id: &SessionId) {
        self.0.bonds.lock().remove(id);
    }

    /// Counts stored relays.
    pub(crate) fn written(&self, id: &SessionId, count: u64) {
        if let Some(session) = self.0.sessions.read().get(id) {
            session.counts.lock().written += count;
        }
    }

    /// Returns the number of pending requests plus relays that are not stored yet.
    pub(crate) fn open(&self, id: &SessionId) -> u64 {
        let sessions = self.0.sessions.read();
        sessions.get(id).map_or(0, |session| {
            let counts = session.counts.lock();
            counts.possible_leaves().saturating_sub(counts.written)
        })
    }

    /// Returns the number of stored and skipped relays in an active session.
    pub(crate) fn served(&self, id: &SessionId) -> u64 {
        let sessions = self.0.sessions.read();
        sessions.get(id).map_or(0, |session| {
            let counts = session.counts.lock();
            counts.written + counts.skipped + session.restored_count()
        })
    }

    /// Stops accepting requests for a session. Call this in the background, since freeing a million numbers takes
    /// several milliseconds.
    pub(crate) fn close(&self, id: &SessionId) {
        let closed = self.0.sessions.write().remove(id);
        drop(closed); // outside the lock
    }
}

impl MeteredSession {
    fn restored_count(&self) -> u64 {
        self.restored.map_or(0, |restored| restored.count)
    }
}

impl Reservation {
    /// Marks the request as served, so that its number stays in use.
    pub(crate) fn commit(mut self) {
        self.is_kept = true;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if !self.is_kept {
            let mut counts = self.session.counts.lock();
            counts.numbers.remove(&self.number);
            self.meter.shrink_bond(&self.session, &counts);
        }
    }
}

#[cfg(test)]
mod tests;
