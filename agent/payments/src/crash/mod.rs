//! Two members pay each other over a link that drops and duplicates messages and disconnects. Each stores its records
//! on a disk that loses power once.
//!
//! The test mixes payments, hash locks and sub-channels. Each member performs its steps in the same order as
//! `payments::task`: store received preimages, store the records, send messages, respond to callers. At the end both
//! members must have the same states, every reported result must be correct, and no version may be signed twice.

mod side;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::pair::{Steps, next_state};
use crate::preimages::{Preimage, hash};
use crate::wire::payments::pair_message::Kind;
use crate::wire::payments::request::Change;
use crate::wire::payments::{
    AddLock, CancelLock, OpenSub, Pair as Record, Pay, Request, SettleLock, SettleSub,
};
use side::{PREIMAGES, SUBS, Side, each, params, version};
use state::crash::cuts;
use state::fold::Writes;
use state::modules::settlement::states::{Id, sub_id};
use state::wire::settlement::Part;

/// Number of random events before the members are left to converge.
const EVENTS: usize = 60;
const CUTS_MAX: u64 = 40;

/// A sub-channel ID (empty for the payment channel itself) and a version or request number within it.
type Slot = (Id, u64);

struct Line {
    /// Leader and follower.
    sides: [Side; 2],
    /// Messages in flight: recipient, sub-channel and content.
    wire: Vec<(usize, Id, Kind)>,
    /// Each party's requested changes, by request number.
    wanted: [BTreeMap<Slot, Change>; 2],
    /// The requests included in each state that the leader has proposed.
    proposed: BTreeMap<Slot, Vec<Request>>,
    /// Number of secrets used so far. Each is used once.
    secrets: u8,
    /// A member has restarted, so the two must reconnect.
    is_broken: bool,
    random: StdRng,
}

impl Line {
    async fn new(seed: u64) -> Self {
        Self {
            sides: [Side::new(Part::Leader).await, Side::new(Part::Follower).await],
            wire: Vec::new(),
            wanted: Default::default(),
            proposed: BTreeMap::new(),
            secrets: 0,
            is_broken: false,
            random: StdRng::seed_from_u64(seed),
        }
    }

    /// Performs the writes. On a power failure, restarts the member and returns false.
    async fn persist(&mut self, who: usize, writes: Writes) -> bool {
        let side = &mut self.sides[who];
        let is_kept = writes.is_empty() || side.store.write(writes).await.is_ok();
        if !is_kept {
            side.restart(self.random.random());
            self.is_broken = true;
        }
        is_kept
    }

    /// Applies the effects of an event, sending each message `copies` times.
    async fn take(&mut self, who: usize, steps: Steps, copies: usize) {
        let writes = self.sides[who].writes(&steps);
        if !self.persist(who, writes).await {
            return;
        }
        let is_newer = steps.ledger.is_newer;
        let subs = steps.subs.into_iter().chain([(Id::new(), steps.ledger)]);
        for (sub, step) in subs {
            assert!(!step.must_close);
            for kind in step.send {
                self.sides[who].note_signature(&sub, &kind);
                if let Kind::Propose(propose) = &kind {
                    let slot = (sub.clone(), version(&sub, &propose.state));
                    self.proposed.insert(slot, propose.changes.clone());
                }
                let message = (1 - who, sub.clone(), kind);
                self.wire.extend(std::iter::repeat_n(message, copies));
            }
            for request in step.decided {
                let reported = &mut self.sides[who].reported[request.part() as usize];
                let before = reported.insert((sub.clone(), request.number), request);
                assert_eq!(before, None, "result reported twice");
            }
        }
        if is_newer {
            let settled = self.sides[who].pair.forget_settled();
            let forget = settled.iter().map(|sub| ([SUBS, sub].concat(), None));
            self.persist(who, forget.collect()).await;
        }
    }

    /// Returns a random change for a member to request, with its target sub-channel.
    fn random_change(&mut self, who: usize) -> (Option<Id>, Change) {
        let pair = &self.sides[who].pair;
        let state = pair.complete();
        let incoming = state
            .locks
            .iter()
            .filter(|lock| lock.from() != pair.record().part());
        let incoming: Vec<_> = incoming.collect();
        let amount = self.random.random_range(1..100);
        let pay = Change::Pay(Pay {
            amount,
            ..Pay::default()
        });
        match (
            self.random.random_range(0..10),
            incoming.choose(&mut self.random),
            state.subs.first(),
        ) {
            (0..2, _, _) => {
                self.secrets += 1;
                let lock = AddLock {
                    amount,
                    hash: Bytes::copy_from_slice(&hash(&[self.secrets - 1; 32])),
                    expiry: 50,
                    ..AddLock::default()
                };
                (None, Change::AddLock(Box::new(lock)))
            }
            (2..4, Some(lock), _) => {
                let mut secrets = (0..self.secrets).map(|secret| [secret; 32]);
                let secret = secrets.find(|secret| lock.hash == hash(secret)[..]);
                let preimage = Bytes::copy_from_slice(&secret.expect("the hash should match a known secret"));
                (None, Change::SettleLock(Box::new(SettleLock { preimage })))
            }
            (4, Some(lock), _) => {
                let cancel = CancelLock {
                    hash: lock.hash.clone(),
                    ..CancelLock::default()
                };
                (None, Change::CancelLock(Box::new(cancel)))
            }
            (5, _, None) => {
                let first = Some(each(1000));
                (None, Change::OpenSub(Box::new(OpenSub { first })))
            }
            (5, _, Some(sub)) => {
                let settle = SettleSub {
                    nonce: sub.nonce.clone(),
                    last: None,
                };
                (None, Change::SettleSub(Box::new(settle)))
            }
            (6..8, _, Some(sub)) => (Some(sub_id(&state.id, sub)), pay),
            _ => (None, pay),
        }
    }

    async fn want(&mut self, who: usize) {
        let (sub, change) = self.random_change(who);
        let side = &mut self.sides[who];
        let context = side.context(self.secrets);
        let Ok(number) = side.pair.request(sub.as_ref(), change.clone()) else {
            return; // an identical request is already pending
        };
        // If a request was not stored, its number is reused.
        self.wanted[who].insert((sub.unwrap_or_default(), number), change);
        let steps = side.pair.go_on(&context);
        let copies = self.random.random_range(0..3);
        self.take(who, steps, copies).await;
    }

    async fn deliver(&mut self, at: usize, copies: usize) {
        let (who, sub, kind) = self.wire.remove(at);
        let requests: &[Request] = match &kind {
            Kind::Ask(ask) => &ask.requests,
            Kind::Propose(propose) => &propose.changes,
            _ => &[],
        };
        let shown = requests.iter().filter_map(|request| match &request.change {
            Some(Change::SettleLock(settle)) => Preimage::try_from(&settle.preimage[..]).ok(),
            _ => None,
        });
        let known = shown.map(|shown| ([PREIMAGES, &hash(&shown)].concat(), Some(shown.to_vec())));
        let known = known.collect();
        if !self.persist(who, known).await {
            return;
        }
        let side = &mut self.sides[who];
        let context = side.context(self.secrets);
        let sub = Some(&sub).filter(|sub| !sub.is_empty());
        let mut steps = side.pair.received(sub, kind, &context);
        steps.add(side.pair.go_on(&context));
        self.take(who, steps, copies).await;
    }

    async fn connect(&mut self) {
        self.is_broken = false;
        self.wire.clear();
        for who in 0..2 {
            let side = &mut self.sides[who];
            let context = side.context(self.secrets);
            let mut steps = side.pair.resume();
            steps.add(side.pair.go_on(&context));
            self.take(who, steps, 1).await;
        }
    }

    async fn happen(&mut self) {
        match self.random.random_range(0..10) {
            _ if self.is_broken => self.connect().await,
            0..2 => self.want(0).await,
            2..4 => self.want(1).await,
            4 => self.connect().await,
            _ if !self.wire.is_empty() => {
                let at = self.random.random_range(0..self.wire.len());
                let copies = self.random.random_range(0..3);
                self.deliver(at, copies).await;
            }
            _ => {}
        }
    }

    fn is_settled(&self) -> bool {
        let is_quiet = |record: &Record| record.half.is_none() && record.open.is_empty();
        let are_quiet = self.sides.iter().all(|side| {
            let subs = side.pair.subs().filter_map(|sub| side.pair.sub_record(sub));
            subs.chain([side.pair.record()]).all(is_quiet)
        });
        are_quiet && self.sides[0].pair.complete() == self.sides[1].pair.complete()
    }

    /// Delivers messages without loss until the members converge.
    async fn settle(&mut self) {
        for _ in 0..10_000 {
            if self.is_broken || self.wire.is_empty() {
                if self.is_settled() {
                    return;
                }
                self.connect().await;
            } else {
                self.deliver(0, 1).await;
            }
        }
        panic!("the members did not converge");
    }

    /// Checks that replaying the jointly signed states yields both members' current state and includes every reported
    /// result.
    fn check(&self) {
        let mut state = params().first_state();
        let (mut current, mut settled) = (BTreeMap::new(), BTreeSet::new());
        for (sub, version) in self.sides[1].signed.keys() {
            let requests = &self.proposed[&(sub.clone(), *version)];
            for request in requests {
                let slot = (sub.clone(), request.number);
                current.insert((request.part() as usize, slot), request.clone());
                if let Some(Change::SettleLock(settle)) = &request.change
                    && !request.is_refused()
                {
                    settled.insert((1 - request.part() as usize, settle.preimage.clone()));
                }
            }
            if sub.is_empty() {
                state = if requests.is_empty() {
                    state // a void state
                } else {
                    next_state(&state, requests).expect("the requests should be applicable")
                };
                state.version = *version;
            }
        }
        assert_eq!(*self.sides[0].pair.complete(), state);
        for side in &self.sides {
            for (part, reported) in side.reported.iter().enumerate() {
                let is_true =
                    |(slot, request): (&Slot, &Request)| current.get(&(part, slot.clone())) == Some(request);
                assert!(
                    reported.iter().all(is_true),
                    "a reported result is not in a signed state"
                );
            }
        }
        for ((part, slot), request) in current {
            let wanted = &self.wanted[part][&slot];
            let is_settling = matches!(wanted, Change::SettleSub(_)); // the leader has added the balances
            assert!(
                is_settling || request.change.as_ref() == Some(wanted),
                "a signed change was never requested"
            );
        }
        for (payer, preimage) in settled {
            let hash = hash(&Preimage::try_from(&preimage[..]).unwrap());
            assert!(
                self.sides[payer].has_preimage(&hash),
                "the payer has no preimage for a settled lock"
            );
        }
    }
}

/// Runs the whole scenario. `cut` selects the disk that loses power and the step at which it does. Returns the step
/// counts of both disks.
async fn play(seed: u64, cut: Option<(usize, u64)>) -> [u64; 2] {
    let mut line = Line::new(seed).await;
    let begin = line.sides.each_ref().map(|side| side.disk.steps());
    if let Some((who, steps)) = cut {
        line.sides[who].disk.cut_after(steps);
    }
    for _ in 0..EVENTS {
        line.happen().await;
    }
    line.settle().await;
    line.check();
    [0, 1].map(|who| line.sides[who].disk.steps().saturating_sub(begin[who]))
}

#[tokio::test]
async fn reported_results_apply_once_after_any_power_cut() {
    for seed in 0..2 {
        let steps = play(seed, None).await;
        for (who, steps) in steps.into_iter().enumerate() {
            for cut in cuts(steps, CUTS_MAX) {
                play(seed, Some((who, cut))).await;
            }
        }
    }
}
