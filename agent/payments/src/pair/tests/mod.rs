//! Tests two honest members on a link that drops and duplicates messages and disconnects, with either side restarting
//! from its record. Both must decide every request exactly once and identically, and no version may have two signed
//! states. `locks` and `subs` cover locks and sub-channels, and `newest` covers a member restored from a backup.

mod locks;
mod newest;
mod subs;

use bytes::Bytes;
use proptest::prelude::*;
use prost::Message as _;

use super::series::MAX_BATCH_SIZE;
use super::*;
use crate::Family;
use crate::wire::payments::{Ask, Finish, Pay, Propose, Refuse, Verdict};
use state::account::ChannelTag;
use state::modules::settlement::states::LEDGER_STATE;
use state::testing::key;
use state::wire::settlement::{Params, Part, SubState};

const TAG: [u8; 32] = [7; 32];

fn keys() -> [AccountKey; 2] {
    [key(1), key(2)]
}

fn pair(part: Part) -> Pair {
    let [leader, follower] = keys().map(|key| key.account().to_bytes());
    let params = Params {
        channel: Bytes::copy_from_slice(&TAG),
        leader,
        follower,
        assets: vec!["eur".to_owned()],
        first: Some(each(50, 50)),
        ..Params::default()
    };
    let record = Record {
        params: Some(params),
        part: part.into(),
        ..Record::default()
    };
    Pair::new(record, Vec::new(), keys()[part as usize].clone())
}

fn each(leader: u64, follower: u64) -> Balances {
    Balances {
        leader: vec![leader],
        follower: vec![follower],
    }
}

fn pay(amount: u64) -> Change {
    Change::Pay(Pay {
        asset: 0,
        amount,
        reference: Bytes::new(),
    })
}

fn request(part: Part, number: u64, change: Change) -> Request {
    Request {
        part: part.into(),
        number,
        change: Some(change),
        ..Request::default()
    }
}

/// Requests by sub-channel, part and number.
type Reported = BTreeMap<(Option<Id>, i32, u64), Request>;

/// Both members and the messages in flight between them.
struct Line {
    /// Leader and follower.
    members: [Pair; 2],
    /// Messages in flight: recipient, sub-channel and content.
    wire: Vec<(usize, Option<Id>, Kind)>,
    reported: [Reported; 2],
    /// Body of each version that the leader has signed.
    signed: BTreeMap<(Option<Id>, u64), Bytes>,
    /// The follower refuses the next proposal.
    refuses: bool,
    /// Each member's context.
    outside: [PairContext; 2],
}

fn version(sub: Option<&Id>, body: &Bytes) -> u64 {
    match sub {
        None => LedgerState::decode(body.clone()).unwrap().version,
        Some(_) => SubState::decode(body.clone()).unwrap().version,
    }
}

impl Line {
    fn new() -> Self {
        Self {
            members: [pair(Part::Leader), pair(Part::Follower)],
            wire: Vec::new(),
            reported: Default::default(),
            signed: BTreeMap::new(),
            refuses: false,
            outside: Default::default(),
        }
    }

    fn take(&mut self, who: usize, steps: Steps, copies: usize) {
        if steps.ledger.is_newer {
            self.members[who].forget_settled();
        }
        let subs = steps.subs.into_iter().map(|(id, step)| (Some(id), step));
        for (sub, step) in std::iter::once((None, steps.ledger)).chain(subs) {
            assert!(!step.must_close);
            for kind in step.send {
                if let Kind::Propose(propose) = &kind {
                    let version = version(sub.as_ref(), &propose.state);
                    let first = self.signed.entry((sub.clone(), version));
                    let first = first.or_insert_with(|| propose.state.clone());
                    assert_eq!(*first, propose.state, "two signed states of one version");
                }
                let message = (1 - who, sub.clone(), kind);
                self.wire.extend(std::iter::repeat_n(message, copies));
            }
            for request in step.decided {
                let key = (sub.clone(), request.part, request.number);
                let old = self.reported[who].insert(key, request);
                assert_eq!(old, None, "result reported twice");
            }
        }
    }

    fn want(&mut self, who: usize, change: Change, copies: usize) -> Option<u64> {
        self.want_in(who, None, change, copies)
    }

    fn want_in(&mut self, who: usize, sub: Option<&Id>, change: Change, copies: usize) -> Option<u64> {
        let number = self.members[who].request(sub, change).ok()?;
        let steps = self.members[who].go_on(&self.outside[who]);
        self.take(who, steps, copies);
        Some(number)
    }

    fn deliver(&mut self, at: usize, copies: usize) {
        let (who, sub, kind) = self.wire.remove(at);
        if let Kind::Propose(propose) = &kind
            && !propose.is_void
            && !propose.changes.iter().any(changes::is_exclusive)
            && std::mem::take(&mut self.refuses)
        {
            let follower = &mut self.members[1];
            let of_sub = sub.as_ref().and_then(|id| follower.subs.get(id));
            let last = of_sub.unwrap_or(&follower.ledger).complete.version;
            if version(sub.as_ref(), &propose.state) == last + 1 {
                follower.refuse_next(sub.as_ref());
            }
        }
        let mut steps = self.members[who].received(sub.as_ref(), kind, &self.outside[who]);
        steps.add(self.members[who].go_on(&self.outside[who]));
        self.take(who, steps, copies);
        self.compare();
    }

    /// Checks that neither member is mistaken for one running on an old copy of its records.
    fn compare(&mut self) {
        let newest = self
            .members
            .each_ref()
            .map(|member| Family::from_pair(member).newest());
        for (member, newest) in self.members.iter_mut().zip(newest.into_iter().rev()) {
            let is_restored = member.record().is_restored;
            member.compare(newest);
            assert_eq!(member.record().is_restored, is_restored);
        }
    }

    /// Simulates a reconnect, or a member restarting from its records.
    fn resume(&mut self, restarts: usize) {
        self.wire.clear();
        if let Some(member) = self.members.get_mut(restarts) {
            let subs = member.subs().filter_map(|id| member.sub_record(id).cloned());
            let subs = subs.collect();
            *member = Pair::new(member.record().clone(), subs, keys()[restarts].clone());
        }
        for who in 0..2 {
            let mut steps = self.members[who].resume();
            steps.add(self.members[who].go_on(&self.outside[who]));
            self.take(who, steps, 1);
        }
    }

    fn is_quiet(&self) -> bool {
        let [leader, follower] = &self.members;
        let is_quiet = |series: &Series| series.half.is_none() && series.record.open.is_empty();
        let all = |pair: &Pair| is_quiet(&pair.ledger) && pair.subs.values().all(is_quiet);
        all(leader) && all(follower) && leader.complete() == follower.complete()
    }

    fn settle(&mut self) {
        for _ in 0..4000 {
            if !self.wire.is_empty() {
                self.deliver(0, 1);
            } else if self.is_quiet() {
                return;
            } else {
                self.resume(2);
            }
        }
        panic!("the members did not converge");
    }

    /// Returns the balances of the leader and the follower, including sub-channels.
    fn balances(&self) -> [u64; 2] {
        let [leader, follower] = &self.members;
        let of_sub = |sub: &Sub| {
            let mut subs = leader.subs.values();
            let series = subs.find(|series| series.record.sub.as_ref() == Some(sub));
            series.map_or_else(|| sub.first.clone(), |series| series.complete.balances.clone())
        };
        assert_eq!(leader.complete(), follower.complete());
        let own = leader.complete().balances.clone();
        let all = leader.complete().subs.iter().map(of_sub).chain([own]);
        all.flatten().fold([0, 0], |[one, other], balances| {
            [one + balances.leader[0], other + balances.follower[0]]
        })
    }
}

proptest! {
    #[test]
    fn members_converge_on_the_same_state(steps in prop::collection::vec((0u8..24, 1u64..30, 0usize..3), 1..100)) {
        let mut line = Line::new();
        let mut wanted = 0;
        for (what, amount, copies) in steps {
            let who = usize::from(what % 2);
            let sub = line.members[who].complete().subs.first().cloned();
            let id = sub.as_ref().map(|sub| sub_id(&line.members[who].complete().id, sub));
            match (what, sub) {
                (0..8, _) => { wanted += 1; line.want(who, pay(amount), copies); }
                (8, _) => line.resume(copies),
                (9, _) => line.refuses = true,
                (10..12, None) => { wanted += 1; line.want(who, subs::open(amount / 3, amount / 4 + 1), copies); }
                (10..14, Some(_)) => { line.want_in(who, id.as_ref(), pay(amount / 5 + 1), copies); }
                (14, Some(sub)) => { wanted += 1; line.want(who, subs::settle(&sub), copies); }
                _ if !line.wire.is_empty() => line.deliver(usize::from(what) % line.wire.len(), copies),
                _ => {}
            }
        }
        line.settle();
        prop_assert_eq!(&line.reported[0], &line.reported[1]);
        let mut balances = [50u64; 2];
        for request in line.reported[0].values().filter(|request| !request.is_refused()) {
            if let Some(Change::Pay(pay)) = &request.change {
                let from = request.part() as usize;
                // Payments are listed in a different order than they were applied, so only the sums are comparable.
                balances[from] = balances[from].wrapping_sub(pay.amount);
                balances[1 - from] = balances[1 - from].wrapping_add(pay.amount);
            }
        }
        prop_assert_eq!(balances, line.balances());
        let in_ledger = line.reported[0].keys().filter(|(sub, ..)| sub.is_none());
        prop_assert_eq!(in_ledger.count(), wanted);
    }
}

#[test]
fn finish_follows_earlier_requests_and_rejects_later_ones() {
    let mut line = Line::new();
    line.want(0, pay(5), 1);
    line.want(1, Change::Finish(Finish {}), 1);
    line.want(0, pay(7), 1);
    line.settle();
    assert!(line.members[0].complete().r#final);
    assert_eq!(line.balances(), [38, 62]);
    assert_eq!(line.members[1].request(None, pay(1)), Err(RequestError::Over));
}

/// A final state pays out immediately, so later payments could be undone.
#[test]
fn nothing_is_signed_after_a_final_state() {
    let mut line = Line::new();
    line.want(0, Change::Finish(Finish {}), 1);
    line.settle();
    let outside = PairContext::default();
    let [leader, follower] = &mut line.members;
    let requests = vec![request(Part::Follower, 1, pay(5))];
    let steps = leader.received(None, Kind::Ask(Ask { requests }), &outside);
    assert!(steps.ledger.send.is_empty() && steps.ledger.decided.is_empty());
    let changes = vec![request(Part::Leader, 2, pay(5))];
    let propose = proposal(&next_state(leader.complete(), &changes).unwrap(), changes);
    let steps = follower.received(None, propose, &outside);
    assert!(steps.ledger.send.is_empty() && steps.ledger.decided.is_empty());
}

/// Builds a leader proposal for an arbitrary state.
fn proposal(state: &LedgerState, changes: Vec<Request>) -> Kind {
    let [leader, _] = keys();
    let state = Bytes::from(state.encode_to_vec());
    Kind::Propose(Propose {
        signature: leader.sign(LEDGER_STATE, &ChannelTag(TAG), &state),
        state,
        changes,
        is_void: false,
    })
}

fn refuse(version: u64, refused: Vec<Request>) -> Kind {
    Kind::Refuse(Refuse {
        version,
        reason: String::new(),
        refused,
    })
}

#[test]
fn refused_final_state_is_never_voided() {
    let mut line = Line::new();
    line.want(0, Change::Finish(Finish {}), 1);
    let steps = line.members[0].received(None, refuse(1, Vec::new()), &PairContext::default());
    assert!(steps.ledger.must_close && steps.ledger.send.is_empty());
}

/// Otherwise the same request would be proposed and refused forever.
#[test]
fn refused_request_is_skipped_and_others_proceed() {
    let mut line = Line::new();
    line.want(0, pay(5), 0);
    line.want(0, pay(6), 0);
    let unwanted = Request {
        verdict: Verdict::Late.into(),
        change: None,
        ..request(Part::Leader, 1, pay(5))
    };
    let steps = line.members[0].received(None, refuse(1, vec![unwanted]), &PairContext::default());
    line.members[1].ledger.record.refused = 1;
    line.take(0, steps, 1);
    line.settle();
    let reported: Vec<_> = line.reported[1].values().map(Request::verdict).collect();
    assert_eq!(reported, [Verdict::Late, Verdict::Good]);
    assert_eq!(line.balances(), [44, 56]);
}

/// The link stays up, so nothing is resent.
#[test]
fn follower_requests_can_exceed_leader_queue() {
    const COUNT: usize = 2 * MAX_BATCH_SIZE + 1;
    let mut line = Line::new();
    for _ in 0..COUNT {
        line.members[1].request(None, pay(1)).unwrap();
    }
    let steps = line.members[1].go_on(&PairContext::default());
    line.take(1, steps, 1);
    while !line.wire.is_empty() {
        line.deliver(0, 1);
    }
    assert_eq!(line.reported[1].len(), COUNT);
}

/// This happens while the opening is not yet in a block.
#[test]
fn queued_follower_request_is_sent_when_possible() {
    let mut line = Line::new();
    line.members[1].request(None, pay(1)).unwrap();
    line.want(1, pay(2), 1);
    while !line.wire.is_empty() {
        line.deliver(0, 1);
    }
    assert_eq!(line.reported[1].len(), 2);
}

#[test]
fn overdraft_is_refused_and_next_payment_succeeds() {
    let mut line = Line::new();
    line.want(1, pay(51), 1);
    line.want(1, pay(50), 1);
    line.settle();
    let reported: Vec<_> = line.reported[1].values().map(Request::verdict).collect();
    assert_eq!(reported, [Verdict::InsufficientFunds, Verdict::Good]);
    assert_eq!(
        line.members[1].request(None, pay(0)),
        Err(RequestError::Malformed)
    );
}

#[test]
fn requests_made_before_opening_are_sent_later() {
    let mut follower = pair(Part::Follower);
    for _ in 0..2 {
        follower.request(None, pay(1)).unwrap();
    }
    let step = follower.go_on(&PairContext::default()).ledger;
    assert!(step.is_changed);
    assert!(matches!(&step.send[..], [Kind::Ask(ask)] if ask.requests.len() == 2));
    assert!(
        follower.go_on(&PairContext::default()).ledger.send.is_empty(),
        "once"
    );
}

/// Before locks and sub-channels were added, `verdict` was a flag for insufficient balance.
#[test]
fn legacy_request_record_still_decodes() {
    let old: &[u8] = &[
        0x10, 3, // number
        0x1a, 2, 0x10, 9, // pay 9
        0x28, 1, // refused
    ];
    let read = Request::decode(old).unwrap();
    assert_eq!((read.number, read.verdict()), (3, Verdict::InsufficientFunds));
    assert!(matches!(read.change, Some(Change::Pay(pay)) if pay.amount == 9));
}

#[test]
fn changes_attached_to_a_void_state_are_not_reported() {
    let mut line = Line::new();
    line.refuses = true;
    line.want(0, pay(1), 1);
    line.deliver(0, 1);
    line.deliver(0, 1);
    let [(_, _, Kind::Propose(void))] = &mut line.wire[..] else {
        panic!("the leader must answer the refusal with a proposal");
    };
    assert!(void.is_void);
    void.changes.push(request(Part::Leader, 1, pay(1000)));
    line.deliver(0, 1);
    assert_eq!(line.reported[1], Reported::new());
    line.settle();
    assert_eq!(line.balances(), [49, 51]);
}
