//! Limits the requests of each session.
//!
//! A request is served if the session's share covers one more, and each number only once. Pending requests count; a
//! failed one releases its `Reservation`, so it can be sent again. After a restart the numbers are read from the log.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use services::Account;
use services::modules::relay::bond;
use services::wire::relay::SessionHeader;

use crate::channel::Channel;
use crate::error::RelayError;
use crate::piece::Piece;
use crate::relay::Hash;

pub type SessionId = Hash;

/// Counts the requests to one supplier. Cheap to clone.
#[derive(Clone)]
pub struct RelayMeter(Arc<Shared>);

struct Shared {
    supplier: Account,
    channel: Arc<dyn Channel>,
    sessions: RwLock<HashMap<SessionId, Arc<MeteredSession>>>,
    /// Asset and bond of each session that is served and not claimed yet. The free stake has to cover all of them. A bond grows with
    /// what the session pays, so that sessions with few requests block little.
    bonds: Mutex<BTreeMap<SessionId, (String, u64)>>,
}

/// A session that accepts requests.
pub(crate) struct MeteredSession {
    pub(crate) id: SessionId,
    pub(crate) header: SessionHeader,
    pub(crate) application: Account,
    /// In which its answers are paid. Like the price, it does not change with a later offer.
    piece: OnceLock<Option<Piece>>,
    /// What the free stake is known to cover.
    bond: AtomicU64,
    counts: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    /// Numbers of served and pending requests. Not a hash table, since growing one with a million entries would block
    /// all requests.
    numbers: BTreeSet<u64>,
    /// How many of them are on disk.
    written: u64,
}

/// A pending request. Dropping it releases its number.
pub(crate) struct Reservation {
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
        }))
    }

    /// A session with this supplier that is not over.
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
        // The time for the claim may be over in blocks that the agent has not read.
        if !self
            .0
            .channel
            .is_current(session.header.claim_end.saturating_sub(beat))
        {
            return Err(RelayError::Session);
        }
        Ok(session)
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
        let new = Arc::new(MeteredSession::new(id, header)?);
        let mut sessions = self.0.sessions.write();
        self.forget_unused(&mut sessions, beat);
        Ok(Arc::clone(sessions.entry(id).or_insert(new)))
    }

    /// Pieces of the session's answers, as the supplier has offered them.
    pub(crate) fn piece(&self, session: &MeteredSession) -> Result<Option<Piece>, RelayError> {
        if let Some(piece) = session.piece.get() {
            return Ok(*piece);
        }
        let (service, supplier) = (&session.header.service, self.0.supplier);
        let offer = self.0.channel.offer_of(service, supplier)?;
        let piece = offer.as_deref().and_then(Piece::of_offer);
        Ok(*session.piece.get_or_init(|| piece))
    }

    /// Removes sessions that are over and unused, or too late to be claimed. Others are removed when they are claimed.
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

    /// Reserves the number of a request, and the bond for its claim.
    pub(crate) fn count(
        &self,
        session: &Arc<MeteredSession>,
        number: u64,
    ) -> Result<Reservation, RelayError> {
        let mut counts = session.counts.lock();
        if counts.numbers.contains(&number) {
            return Err(RelayError::Repeated { number });
        }
        let header = &session.header;
        let sum = (counts.numbers.len() as u64 + 1).saturating_mul(header.price);
        if sum > header.share {
            return Err(RelayError::OverShare(
                "the session's money for this supplier is used up",
            ));
        }
        self.secure_bond(session, bond(header, sum, self.0.channel.rules()))?;
        counts.numbers.insert(number);
        Ok(Reservation {
            session: Arc::clone(session),
            number,
            is_kept: false,
        })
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
                "this supplier has too little free stake for the bond of one more session",
            ));
        }
        bonds.insert(session.id, (header.asset.clone(), bond));
        session.bond.store(bond, Ordering::Relaxed);
        Ok(())
    }

    /// Resumes a session with the numbers of its stored requests.
    pub(crate) fn resume(&self, id: SessionId, header: &SessionHeader, numbers: BTreeSet<u64>) {
        let Ok(session) = MeteredSession::new(id, header.clone()) else {
            return; // it was one when its log was begun
        };
        let count = numbers.len() as u64;
        *session.counts.lock() = Counts {
            written: count,
            numbers,
        };
        let bond = self.hold_bond(id, header, count.saturating_mul(header.price));
        session.bond.store(bond, Ordering::Relaxed);
        self.0.sessions.write().insert(id, Arc::new(session));
    }

    /// Reserves the bond of an unclaimed session that pays this sum, and returns it.
    pub(crate) fn hold_bond(&self, id: SessionId, header: &SessionHeader, sum: u64) -> u64 {
        let bond = bond(header, sum, self.0.channel.rules());
        self.0.bonds.lock().insert(id, (header.asset.clone(), bond));
        bond
    }

    /// What the supplier needs to claim all that it has served in this asset.
    pub fn bonds(&self, asset: &str) -> u64 {
        let bonds = self.0.bonds.lock();
        let of_asset = bonds.values().filter(|(other, _)| other == asset);
        of_asset.fold(0, |sum, (_, bond)| sum.saturating_add(*bond))
    }

    /// Releases the bond after the claim, or if there will be none.
    pub(crate) fn release_bond(&self, id: &SessionId) {
        self.0.bonds.lock().remove(id);
    }

    /// Counts stored relays.
    pub(crate) fn written(&self, id: &SessionId, count: u64) {
        if let Some(session) = self.0.sessions.read().get(id) {
            session.counts.lock().written += count;
        }
    }

    /// Number of pending requests, and of relays that are not stored yet.
    pub(crate) fn open(&self, id: &SessionId) -> u64 {
        let sessions = self.0.sessions.read();
        sessions.get(id).map_or(0, |session| {
            let counts = session.counts.lock();
            (counts.numbers.len() as u64).saturating_sub(counts.written)
        })
    }

    /// Number of stored relays of an active session.
    pub(crate) fn served(&self, id: &SessionId) -> u64 {
        let sessions = self.0.sessions.read();
        sessions
            .get(id)
            .map_or(0, |session| session.counts.lock().written)
    }

    /// Stops accepting requests of a session. To be called in the background: freeing a million numbers takes some
    /// milliseconds.
    pub(crate) fn close(&self, id: &SessionId) {
        let closed = self.0.sessions.write().remove(id);
        drop(closed); // without the lock
    }
}

impl MeteredSession {
    fn new(id: SessionId, header: SessionHeader) -> Result<Self, RelayError> {
        Ok(Self {
            id,
            application: Account::from_bytes(&header.application).map_err(|_| RelayError::Session)?,
            header,
            piece: OnceLock::new(),
            bond: AtomicU64::new(0),
            counts: Mutex::default(),
        })
    }
}

impl Reservation {
    /// Keeps the number after the request was served.
    pub(crate) fn keep(mut self) {
        self.is_kept = true;
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if !self.is_kept {
            self.session.counts.lock().numbers.remove(&self.number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{PRICE, TestChannel, application, supplier};

    fn meter(share: u64) -> (Arc<TestChannel>, RelayMeter, Arc<MeteredSession>) {
        let channel = TestChannel::new();
        let header = channel.open(share);
        let meter = RelayMeter::new(Arc::clone(&channel) as _, supplier().account());
        let session = meter.session(&header.id).unwrap();
        (channel, meter, session)
    }

    #[test]
    fn a_number_is_served_once_and_free_again_if_nothing_came_of_it() {
        let (_channel, meter, session) = meter(100);
        let first = meter.count(&session, 7).unwrap();
        let again = meter.count(&session, 7).err();
        assert_eq!(again, Some(RelayError::Repeated { number: 7 }));
        drop(first);
        meter.count(&session, 7).unwrap().keep();
        assert!(meter.count(&session, 7).is_err());
    }

    #[test]
    fn relays_under_way_count_against_the_share() {
        let (_channel, meter, session) = meter(20); // two requests
        let first = meter.count(&session, 0).unwrap();
        let second = meter.count(&session, 1).unwrap();
        assert!(matches!(meter.count(&session, 2), Err(RelayError::OverShare(_))));
        drop(first);
        second.keep();
        meter.count(&session, 2).unwrap().keep();
        assert!(matches!(meter.count(&session, 3), Err(RelayError::OverShare(_))));
        assert_eq!(meter.open(&session.id), 2);
        meter.written(&session.id, 2);
        assert_eq!(meter.open(&session.id), 0);
    }

    #[test]
    fn all_sessions_together_need_their_bonds() {
        let (channel, meter, first) = meter(100);
        channel.set_stake(supplier().account(), 2 * first.header.bond - 1, 0);
        meter.count(&first, 0).unwrap().keep();
        let second = meter.session(&channel.open(100).id).unwrap();
        assert!(matches!(meter.count(&second, 0), Err(RelayError::OverShare(_))));
        meter.release_bond(&first.id);
        meter.count(&second, 0).unwrap().keep();
    }

    #[test]
    fn sessions_that_pay_little_leave_bonds_for_others() {
        let (channel, meter, _) = meter(0);
        channel.set_bond(100 * PRICE);
        channel.set_stake(supplier().account(), 200 * PRICE, 0);
        for _ in 0..10 {
            let cheap = meter.session(&channel.open(1000 * PRICE).id).unwrap();
            meter.count(&cheap, 0).unwrap().keep();
        }
        let good = meter.session(&channel.open(1000 * PRICE).id).unwrap();
        for number in 0..20 {
            meter.count(&good, number).unwrap().keep();
        }
        assert_eq!(meter.bonds("eur"), 200 * PRICE);
        let further = meter.session(&channel.open(1000 * PRICE).id).unwrap();
        assert!(matches!(meter.count(&further, 0), Err(RelayError::OverShare(_))));
    }

    #[test]
    fn what_is_on_disk_counts_after_a_restart() {
        let (channel, meter, session) = meter(20);
        meter.resume(session.id, &session.header, BTreeSet::from([0, 5]));
        let session = meter.session(&session.id).unwrap();
        assert!(matches!(
            meter.count(&session, 5),
            Err(RelayError::Repeated { .. })
        ));
        assert!(matches!(meter.count(&session, 1), Err(RelayError::OverShare(_))));
        assert_eq!(session.application, application().account());
        channel.set_beat(session.header.grace_end);
        meter.session(&session.id).unwrap();
        channel.set_beat(session.header.grace_end + 1);
        assert_eq!(meter.session(&session.id).err(), Some(RelayError::Late));
    }

    /// The bond of one that nobody claims would be missed until the next start.
    #[test]
    fn a_session_that_was_not_claimed_in_time_is_forgotten_with_its_bond() {
        let (channel, meter, first) = meter(100);
        channel.set_stake(supplier().account(), first.header.bond, 0);
        meter.count(&first, 0).unwrap().keep(); // and the disk does not take it
        channel.set_beat(first.header.claim_end);
        let second = meter.session(&channel.open(100).id).unwrap();
        assert!(matches!(meter.count(&second, 0), Err(RelayError::OverShare(_))));
        channel.set_beat(first.header.claim_end + 1);
        let third = meter.session(&channel.open(100).id).unwrap();
        meter.count(&third, 0).unwrap().keep();
    }

    #[test]
    fn sessions_that_were_never_used_are_forgotten() {
        let (channel, meter, session) = meter(20);
        channel.set_beat(session.header.grace_end + 1);
        let next = channel.open(20);
        meter.session(&next.id).unwrap();
        assert_eq!(meter.0.sessions.read().len(), 1);
    }
}
