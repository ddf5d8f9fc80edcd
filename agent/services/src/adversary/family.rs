//! A payment channel and its sub-channels, with all states that both keys have signed. Used by the `families` episodes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::member::closer;
use super::world::{W, sign};
use payments::wire::guard::Watched;
use state::account::{AccountKey, ChannelTag};
use state::modules::settlement::states::{
    LEDGER_STATE, OPEN, SUB_STATE, canonical, channel_id, other, sub_id,
};
use state::testing::{EURO, key};
use state::wire::settlement::{
    Balances, LedgerState, Lock, Open, Params, Part, Register, ShownSub, Signed, Sub, SubState,
};

const SUBS: usize = 3;
/// Maximum number of beats by which a lock's expiry exceeds the earliest possible expiry.
const EXPIRY_MAX: u64 = 16;

pub(super) struct Family {
    tag: ChannelTag,
    keys: [AccountKey; 2],
    pub(super) params: Params,
    pub(super) id: Bytes,
    /// The honest member's role, if it is a party to this payment channel.
    pub(super) part: Option<Part>,
    /// Ledger states by version.
    states: Vec<(LedgerState, Signed)>,
    /// The version that the guard has.
    known: usize,
    subs: Vec<SubChannel>,
    /// Hashes and expiries of the locks that the guard has seen early enough to reveal their preimages.
    seen: BTreeSet<(Bytes, u64)>,
}

struct SubChannel {
    sub: Sub,
    states: Vec<(SubState, Signed)>,
    known: usize,
}

/// The latest state of each sub-channel, by id.
pub(super) type Subs = BTreeMap<Bytes, SubState>;

fn each(leader: u64, follower: u64) -> Balances {
    Balances {
        leader: vec![leader],
        follower: vec![follower],
    }
}

impl Family {
    /// Creates a payment channel in which each party deposits 15.
    pub(super) fn new(tag: ChannelTag, keys: [AccountKey; 2], number: usize) -> Self {
        let [leader, follower] = keys.each_ref().map(|key| key.account().to_bytes());
        let params = Params {
            channel: Bytes::copy_from_slice(&tag.0),
            leader,
            follower,
            assets: vec![EURO.to_owned()],
            first: Some(each(15, 15)),
            window: W,
            open_until: 90,
            nonce: Bytes::copy_from_slice(&number.to_be_bytes()),
            ..Params::default()
        };
        Self {
            tag,
            keys,
            id: channel_id(&params),
            part: params.part_of(key(1).account()),
            states: vec![(params.first_state(), Signed::default())],
            params,
            known: 0,
            subs: Vec::new(),
            seen: BTreeSet::new(),
        }
    }

    pub(super) fn opening(&self) -> Open {
        let [leader, follower] = &self.keys;
        Open {
            params: Some(sign([leader, follower], &self.tag, OPEN, &self.params)),
        }
    }

    /// Both parties sign one more state. The guard receives it either immediately or just before the next one; until
    /// then, only the adversary has both signatures. Locks expire at beat `earliest` or later.
    pub(super) fn agree(&mut self, random: &mut StdRng, hashes: &[Bytes], earliest: u64) {
        if self.catch_up() {
            return;
        }
        let (last, _) = self.states.last().expect("version 0");
        if last.ends() {
            return;
        }
        let mut next = last.clone();
        next.version += 1;
        match random.random_range(0..100) {
            0..35 if !next.subs.is_empty() => return self.agree_in_sub(random, &next),
            0..50 if next.subs.len() < SUBS => self.lock_sub(random, &mut next),
            0..60 if !next.subs.is_empty() => self.settle_sub(random, &mut next),
            0..80 => lock(random, &mut next, hashes, earliest),
            0..90 if !next.locks.is_empty() => unlock(random, &mut next),
            _ => share(random, next.balances.as_mut()),
        }
        next.r#final = random.random_bool(0.1);
        let [leader, follower] = &self.keys;
        let signed = sign([leader, follower], &self.tag, LEDGER_STATE, &next);
        let is_known = next.ends() || random.random_bool(0.7);
        self.states.push((next, signed));
        if is_known {
            self.known = self.states.len() - 1;
        }
    }

    /// Gives the guard the latest states. Returns whether it lacked any.
    fn catch_up(&mut self) -> bool {
        let newest = self.states.len() - 1;
        let mut is_changed = self.known < newest;
        self.known = newest;
        for sub in &mut self.subs {
            let newest = sub.states.len() - 1;
            is_changed |= sub.known < newest;
            sub.known = newest;
        }
        is_changed
    }

    fn sub_index(&self, sub: &Sub) -> usize {
        let mut subs = self.subs.iter();
        subs.position(|own| own.sub == *sub).expect("a sub-channel")
    }

    /// Pays in one of the locked sub-channels.
    fn agree_in_sub(&mut self, random: &mut StdRng, ledger: &LedgerState) {
        let at = self.sub_index(ledger.subs.choose(random).expect("a sub-channel"));
        let [leader, follower] = &self.keys;
        let sub = &mut self.subs[at];
        let mut next = sub.states[sub.states.len() - 1].0.clone();
        next.version += 1;
        share(random, next.balances.as_mut());
        let signed = sign([leader, follower], &self.tag, SUB_STATE, &next);
        sub.states.push((next, signed));
        if random.random_bool(0.7) {
            sub.known = sub.states.len() - 1;
        }
    }

    fn lock_sub(&mut self, random: &mut StdRng, next: &mut LedgerState) {
        let balances = next.balances.as_mut().expect("balances");
        let mut take = |balance: &mut u64| {
            let amount = random.random_range(0..=4).min(*balance);
            *balance -= amount;
            amount
        };
        let first = each(take(&mut balances.leader[0]), take(&mut balances.follower[0]));
        let sub = Sub {
            nonce: Bytes::copy_from_slice(&self.subs.len().to_be_bytes()),
            first: Some(first.clone()),
        };
        let state = SubState {
            id: sub_id(&self.id, &sub),
            version: 0,
            balances: Some(first),
        };
        next.subs.push(sub.clone());
        self.subs.push(SubChannel {
            sub,
            states: vec![(state, Signed::default())],
            known: 0,
        });
    }

    /// Settles a sub-channel with its latest state. It is never locked again.
    fn settle_sub(&self, random: &mut StdRng, next: &mut LedgerState) {
        let sub = next.subs.remove(random.random_range(0..next.subs.len()));
        let sub = &self.subs[self.sub_index(&sub)];
        let (state, _) = sub.states.last().expect("version 0");
        let settled = state.balances.as_ref().expect("balances");
        let balances = next.balances.as_mut().expect("balances");
        balances.leader[0] += settled.leader[0];
        balances.follower[0] += settled.follower[0];
    }

    /// Returns the locks of all states that were ever signed.
    pub(super) fn all_locks(&self) -> impl Iterator<Item = &Lock> {
        self.states.iter().flat_map(|(state, _)| &state.locks)
    }

    /// The adversary registers arbitrary states. It has both signatures, so either party can appear as the closer.
    pub(super) fn any_register(&self, random: &mut StdRng) -> Register {
        let recent = self.states.len().saturating_sub(3);
        let from = if random.random_bool(0.5) { recent } else { 0 };
        let (state, signed) = self.states[from..].choose(random).expect("version 0");
        let mut ledger = (state.version > 0).then(|| signed.clone());
        // Corrupted states are signed only if the adversary holds both keys.
        if self.part.is_none() && random.random_bool(0.5) {
            let mut odd = state.clone();
            corrupt(random, &mut odd);
            let [leader, follower] = &self.keys;
            ledger = Some(sign([leader, follower], &self.tag, LEDGER_STATE, &odd));
        }
        let mut subs = Vec::new();
        for sub in self.subs.iter().filter(|sub| sub.states.len() > 1) {
            if random.random_bool(0.6) {
                subs.push(sub.shown(random.random_range(1..sub.states.len())));
            }
        }
        Register {
            id: self.id.clone(),
            closer: Some(closer(self.keys.choose(random).expect("a key"), &self.params)),
            ledger,
            subs,
        }
    }

    /// Returns the guard's record, without preimages.
    pub(super) fn watched(&self) -> Watched {
        let subs = self.subs.iter().filter(|sub| sub.known > 0);
        Watched {
            params: Some(self.params.clone()),
            ledger: (self.known > 0).then(|| self.states[self.known].1.clone()),
            subs: subs.map(|sub| sub.shown(sub.known)).collect(),
            preimages: Vec::new(),
            ..Watched::default()
        }
    }

    /// Records a check by the guard. From now on, the guard can claim each lock that it has seen, provided that the
    /// lock expires at `earliest` or later.
    pub(super) fn see(&mut self, shown: Option<&LedgerState>, earliest: u64) {
        let own = &self.states[self.known].0;
        let locks = std::iter::once(own).chain(shown).flat_map(|state| &state.locks);
        let in_time = locks.filter(|lock| lock.expiry >= earliest);
        self.seen
            .extend(in_time.map(|lock| (lock.hash.clone(), lock.expiry)));
    }

    /// Returns whether the honest member is guaranteed this lock if the guard has its preimage.
    pub(super) fn is_guaranteed(&self, lock: &Lock) -> bool {
        let to = Part::try_from(lock.from).map(other).ok();
        to.is_some() && to == self.part && self.seen.contains(&(lock.hash.clone(), lock.expiry))
    }

    /// Returns the latest states among these messages. See steps 6 and 7 of Register in §2.5.
    pub(super) fn newest<'a>(&self, shown: impl Iterator<Item = &'a Register>) -> (LedgerState, Subs) {
        let (mut newest, mut subs) = (self.params.first_state(), Subs::new());
        for register in shown {
            let ledger = register.ledger.as_ref();
            let ledger = ledger.and_then(|signed| canonical::<LedgerState>(&signed.body));
            if let Some(ledger) = ledger.filter(|ledger| ledger.version > newest.version) {
                newest = ledger;
            }
            let locked: Vec<_> = newest.subs.iter().map(|sub| sub_id(&self.id, sub)).collect();
            subs.retain(|id, _| locked.contains(id));
            for shown in &register.subs {
                let state = shown.state.as_ref();
                let state: SubState = state.and_then(|signed| canonical(&signed.body)).expect("a state");
                let is_newer = subs
                    .get(&state.id)
                    .is_none_or(|kept| kept.version < state.version);
                if is_newer && locked.contains(&state.id) {
                    subs.insert(state.id.clone(), state);
                }
            }
            if newest.ends() {
                break;
            }
        }
        (newest, subs)
    }

    /// Returns whether all states are at least as new as those of the honest member's guard.
    pub(super) fn is_newest(&self, newest: &LedgerState, subs: &Subs) -> bool {
        let is_new = |sub: &Sub| {
            let own = &self.subs[self.sub_index(sub)];
            let shown = subs.get(&sub_id(&self.id, sub)).map_or(0, |state| state.version);
            shown >= own.states[own.known].0.version
        };
        let is_ledger_new = newest.version >= self.states[self.known].0.version;
        self.part.is_none() || (is_ledger_new && newest.subs.iter().all(is_new))
    }
}

impl SubChannel {
    fn shown(&self, version: usize) -> ShownSub {
        ShownSub {
            sub: Some(self.sub.clone()),
            state: Some(self.states[version].1.clone()),
        }
    }
}

/// Redistributes the same total between the parties.
fn share(random: &mut StdRng, balances: Option<&mut Balances>) {
    let balances = balances.expect("balances");
    let both = balances.leader[0] + balances.follower[0];
    balances.leader[0] = random.random_range(0..=both);
    balances.follower[0] = both - balances.leader[0];
}

/// A random party locks funds. A hash appears at most once per state.
fn lock(random: &mut StdRng, next: &mut LedgerState, hashes: &[Bytes], earliest: u64) {
    let is_free = |hash: &&Bytes| next.locks.iter().all(|lock| lock.hash != **hash);
    let free: Vec<_> = hashes.iter().filter(is_free).collect();
    let from = *[Part::Leader, Part::Follower].choose(random).expect("a part");
    let balance = &mut next.balances.as_mut().expect("balances").of_mut(from)[0];
    if let Some(hash) = free.choose(random)
        && *balance > 0
    {
        let amount = random.random_range(1..=4).min(*balance);
        *balance -= amount;
        next.locks.push(Lock {
            from: from.into(),
            asset: 0,
            amount,
            hash: (*hash).clone(),
            expiry: earliest + random.random_range(0..=EXPIRY_MAX),
        });
    }
}

/// Settles or cancels a lock.
fn unlock(random: &mut StdRng, next: &mut LedgerState) {
    let lock = next.locks.remove(random.random_range(0..next.locks.len()));
    let to = *[Part::Leader, Part::Follower].choose(random).expect("a part");
    next.balances.as_mut().expect("balances").of_mut(to)[0] += lock.amount;
}

/// Corrupts the state so that no honest member would sign it.
fn corrupt(random: &mut StdRng, state: &mut LedgerState) {
    let number = *[0, 1, 7, u64::MAX].choose(random).expect("a number");
    let balances = state.balances.as_mut().expect("balances");
    match random.random_range(0..7) {
        0 => state.version = number,
        1 => balances.leader[0] = number,
        2 => balances.follower.push(number),
        3 => state.subs.extend(state.subs.clone()),
        4 => state.locks.extend(state.locks.clone()),
        5 => state.id = Bytes::new(),
        _ => {
            for lock in &mut state.locks {
                (lock.amount, lock.from) = (number, 2);
            }
        }
    }
}
