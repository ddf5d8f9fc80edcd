//! Tests the table in `docs/spec/services.md` §2.6: a member that is put at risk by a lock change signs only if the
//! change is safe.

use super::*;
use crate::preimages::{Preimage, hash};
use crate::wire::payments::{AddLock, CancelLock, SettleLock};

const SECRET: Preimage = [7; 32];
/// The current beat, and the delay in beats until a submitted message is in a block.
const NOW: u64 = 20;
const D: u64 = 2;

fn add(amount: u64, expiry: u64) -> Change {
    Change::AddLock(Box::new(AddLock {
        amount,
        hash: Bytes::copy_from_slice(&hash(&SECRET)),
        expiry,
        ..AddLock::default()
    }))
}

fn settle() -> Change {
    let preimage = Bytes::copy_from_slice(&SECRET);
    Change::SettleLock(Box::new(SettleLock { preimage }))
}

fn cancel() -> Change {
    Change::CancelLock(Box::new(CancelLock {
        hash: Bytes::copy_from_slice(&hash(&SECRET)),
        reason: "no reason".to_owned(),
    }))
}

fn outside(now: u64, about: HashFacts) -> PairContext {
    PairContext {
        now,
        delay: D,
        lock_max: 100,
        hashes: BTreeMap::from([(hash(&SECRET), about)]),
        ..PairContext::default()
    }
}

fn own() -> HashFacts {
    HashFacts {
        own: Some(("eur".to_owned(), 4)),
        ..HashFacts::default()
    }
}

fn known() -> HashFacts {
    HashFacts {
        is_known: true,
        ..HashFacts::default()
    }
}

/// Returns the facts for a hash under which a third party pays this member.
fn incoming(amount: u64, expiry: u64) -> HashFacts {
    HashFacts {
        incoming: Some(Incoming {
            asset: "eur".to_owned(),
            amount,
            expiry,
        }),
        claim_until: Some(expiry),
        ..HashFacts::default()
    }
}

/// Returns the facts for a hash under which this member pays a third party.
fn outgoing(expiry: u64) -> HashFacts {
    HashFacts {
        outgoing: Some(expiry),
        ..HashFacts::default()
    }
}

/// Returns the verdict on a change requested by the leader or the follower, given each member's context.
fn verdict(line: &mut Line, who: usize, change: Change, known: [PairContext; 2]) -> Verdict {
    line.outside = known;
    let number = line.want(who, change, 1).expect("the request should be accepted");
    line.settle();
    let part = [Part::Leader, Part::Follower][who];
    let reported = [0, 1].map(|side| line.reported[side][&(None, part.into(), number)].verdict());
    assert_eq!(reported[0], reported[1]);
    reported[0]
}

/// Returns a `Line` in which `payer` has locked 4 units until beat 60.
fn with_lock(payer: usize) -> Line {
    let mut line = Line::new();
    let mut known = [0, 1].map(|_| outside(NOW, HashFacts::default()));
    known[payer] = outside(NOW, own());
    assert_eq!(verdict(&mut line, payer, add(4, 60), known), Verdict::Good);
    let mut balances = [50, 50];
    balances[payer] -= 4;
    assert_eq!(line.balances(), balances);
    line
}

#[test]
fn lock_is_settled_with_preimage_or_refunded() {
    for payer in [0, 1] {
        let payee = 1 - payer;
        for (change, gains) in [(settle(), payee), (cancel(), payer)] {
            let mut line = with_lock(payer);
            let locks = line.members[payee].locks();
            assert!(locks[&hash(&SECRET)].is_incoming && locks[&hash(&SECRET)].is_everywhere);
            let mut knows = [0, 1].map(|_| outside(NOW, HashFacts::default()));
            knows[payer] = outside(NOW, known());
            assert_eq!(verdict(&mut line, payee, change, knows), Verdict::Good);
            let mut balances = [50, 50];
            balances[payer] -= 4;
            balances[gains] += 4;
            assert_eq!(line.balances(), balances);
            assert!(line.members[payer].locks().is_empty());
        }
    }
}

/// `who` is the payer of the lock, and its context determines the verdict.
#[test]
fn payer_and_forwarder_lock_funds_only_when_covered() {
    let revealed = HashFacts {
        revealed: Some(3),
        ..own()
    };
    let both = HashFacts {
        outgoing: Some(50),
        ..incoming(4, 60)
    };
    let table = [
        (own(), Verdict::Good),
        (
            HashFacts {
                is_known: true,
                ..own()
            },
            Verdict::Used,
        ),
        (revealed, Verdict::Used),
        (
            HashFacts {
                outgoing: Some(50),
                ..own()
            },
            Verdict::Used,
        ),
        (
            HashFacts {
                own: Some(("eur".to_owned(), 3)),
                ..HashFacts::default()
            },
            Verdict::Unsafe,
        ),
        (HashFacts::default(), Verdict::Unsafe),
        (incoming(4, 60), Verdict::Good),
        (incoming(3, 60), Verdict::Unsafe),
        (incoming(4, 59), Verdict::Unsafe),
        (both, Verdict::Used),
    ];
    for (about, expected) in table {
        for who in [0, 1] {
            let mut known = [0, 1].map(|_| outside(NOW, HashFacts::default()));
            known[who] = outside(NOW, about.clone());
            let verdict = verdict(&mut Line::new(), who, add(4, 60), known);
            assert_eq!(verdict, expected, "{who}: {about:?}");
        }
    }
}

#[test]
fn lock_expiry_must_be_within_bounds() {
    for (expiry, expected) in [
        (NOW + D + 1, Verdict::Late),
        (NOW + D + 2, Verdict::Good),
        (NOW + 100, Verdict::Good),
        (NOW + 101, Verdict::Late),
    ] {
        for who in [0, 1] {
            let known = [0, 1].map(|side| {
                let about = if side == who { own() } else { HashFacts::default() };
                outside(NOW, about)
            });
            let verdict = verdict(&mut Line::new(), who, add(4, expiry), known);
            assert_eq!(verdict, expected, "{who}: {expiry}");
        }
    }
}

/// The preimage may be the receipt for the member's own payment.
#[test]
fn incoming_lock_with_outgoing_hash_is_refused() {
    for payer in [0, 1] {
        let mut known = [0, 1].map(|_| outside(NOW, own()));
        known[1 - payer] = outside(NOW, outgoing(50));
        let verdict = verdict(&mut Line::new(), payer, add(4, 60), known);
        assert_eq!(verdict, Verdict::Used, "{payer}");
    }
}

#[test]
fn payer_settles_only_while_preimage_is_usable() {
    let passed_on = |expiry, revealed| HashFacts {
        is_known: true,
        revealed,
        ..incoming(4, expiry)
    };
    let table = [
        (NOW, HashFacts::default(), Verdict::Unsafe),
        (59, known(), Verdict::Good),
        (60, known(), Verdict::Late),
        (
            60,
            HashFacts {
                revealed: Some(59),
                ..known()
            },
            Verdict::Good,
        ),
        (
            60,
            HashFacts {
                revealed: Some(60),
                ..known()
            },
            Verdict::Late,
        ),
        (58, passed_on(58 + 1 + D, None), Verdict::Good),
        (58, passed_on(58 + D, None), Verdict::Late),
        (60, passed_on(60, Some(59)), Verdict::Good),
    ];
    for (now, about, expected) in table {
        for payer in [0, 1] {
            let mut line = with_lock(payer);
            let mut known = [0, 1].map(|_| outside(now, HashFacts::default()));
            known[payer] = outside(now, about.clone());
            let verdict = verdict(&mut line, 1 - payer, settle(), known);
            assert_eq!(verdict, expected, "{payer} at {now}: {about:?}");
        }
    }
}

#[test]
fn lock_is_cancelled_only_if_unclaimable_downstream() {
    let shown = HashFacts {
        revealed: Some(40),
        ..outgoing(50)
    };
    let table = [
        (NOW, HashFacts::default(), Verdict::Good),
        (NOW, known(), Verdict::Unsafe),
        (60, known(), Verdict::Good),
        (49, outgoing(50), Verdict::Unsafe),
        (50, outgoing(50), Verdict::Good),
        (55, shown, Verdict::Unsafe),
    ];
    for (now, about, expected) in table {
        for payee in [0, 1] {
            let mut line = with_lock(1 - payee);
            let mut known = [0, 1].map(|_| outside(now, HashFacts::default()));
            known[payee] = outside(now, about.clone());
            let verdict = verdict(&mut line, payee, cancel(), known);
            assert_eq!(verdict, expected, "{payee} at {now}: {about:?}");
        }
    }
}

#[test]
fn only_recipient_ends_lock_and_hashes_are_unique() {
    let mut line = with_lock(0);
    let nothing = [0, 1].map(|_| outside(NOW, HashFacts::default()));
    for change in [settle(), cancel()] {
        assert_eq!(verdict(&mut line, 0, change, nothing.clone()), Verdict::Unknown);
    }
    let fresh = [0, 1].map(|_| outside(NOW, own()));
    assert_eq!(verdict(&mut line, 1, add(1, 60), fresh), Verdict::Used);
}

#[test]
fn second_pending_request_for_lock_is_rejected() {
    let mut line = with_lock(0);
    let payee = &mut line.members[1];
    payee.request(None, cancel()).unwrap();
    assert_eq!(payee.request(None, settle()), Err(RequestError::UnderWay));
}

/// The follower may have signed the state secretly, and can register it until the void is complete.
#[test]
fn lock_in_refused_state_stays_enforceable_after_restart() {
    let mut line = Line::new();
    line.outside = [0, 1].map(|_| outside(NOW, own()));
    line.want(0, add(4, 60), 0);
    let unwanted = Request {
        verdict: Verdict::Unsafe.into(),
        change: None,
        ..request(Part::Leader, 1, add(4, 60))
    };
    let steps = line.members[0].received(None, refuse(1, vec![unwanted]), &line.outside[0]);
    line.take(0, steps, 0);
    let before = line.members[0].locks();
    assert!(!before[&hash(&SECRET)].is_everywhere);
    line.resume(0);
    assert_eq!(line.members[0].locks(), before);
}

#[test]
fn route_of_a_refused_lock_is_not_stored() {
    let mut line = with_lock(0);
    let repeated = Change::AddLock(Box::new(AddLock {
        amount: 4,
        hash: Bytes::copy_from_slice(&hash(&SECRET)),
        expiry: 60,
        route: vec!["carol".to_owned()],
        ..AddLock::default()
    }));
    let contexts = line.outside.clone();
    assert_ne!(verdict(&mut line, 0, repeated, contexts), Verdict::default());
    assert_eq!(line.members[1].record().onward, []);
}
