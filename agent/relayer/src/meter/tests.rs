//! Tests request numbers, shares and bonds in sessions.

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
fn number_is_served_once_and_released_on_failure() {
    let (_channel, meter, session) = meter(100);
    let first = meter.count(&session, 7).unwrap();
    let again = meter.count(&session, 7).err();
    assert_eq!(again, Some(RelayError::Repeated { number: 7 }));
    drop(first);
    meter.count(&session, 7).unwrap().commit();
    assert!(meter.count(&session, 7).is_err());
}

#[test]
fn pending_relays_count_against_the_share() {
    let (_channel, meter, session) = meter(20); // two requests
    let first = meter.count(&session, 0).unwrap();
    let second = meter.count(&session, 1).unwrap();
    assert!(matches!(meter.count(&session, 2), Err(RelayError::OverShare(_))));
    drop(first);
    second.commit();
    meter.count(&session, 2).unwrap().commit();
    assert!(matches!(meter.count(&session, 3), Err(RelayError::OverShare(_))));
    assert_eq!(meter.open(&session.id), 2);
    meter.written(&session.id, 2);
    assert_eq!(meter.open(&session.id), 0);
}

#[test]
fn stake_must_cover_the_bonds_of_all_sessions() {
    let (channel, meter, first) = meter(100);
    channel.set_stake(supplier().account(), 2 * first.header.bond - 1, 0);
    meter.count(&first, 0).unwrap().commit();
    let second = meter.session(&channel.open(100).id).unwrap();
    assert!(matches!(meter.count(&second, 0), Err(RelayError::OverShare(_))));
    meter.release_bond(&first.id);
    meter.count(&second, 0).unwrap().commit();
}

#[test]
fn small_sessions_leave_stake_for_other_bonds() {
    let (channel, meter, _) = meter(0);
    channel.set_bond(100 * PRICE);
    channel.set_stake(supplier().account(), 200 * PRICE, 0);
    for _ in 0..10 {
        let cheap = meter.session(&channel.open(1000 * PRICE).id).unwrap();
        meter.count(&cheap, 0).unwrap().commit();
    }
    let good = meter.session(&channel.open(1000 * PRICE).id).unwrap();
    for number in 0..20 {
        meter.count(&good, number).unwrap().commit();
    }
    assert_eq!(meter.bonds("eur"), 200 * PRICE);
    let further = meter.session(&channel.open(1000 * PRICE).id).unwrap();
    assert!(matches!(meter.count(&further, 0), Err(RelayError::OverShare(_))));
}

#[test]
fn stored_relays_count_after_a_restart() {
    let (channel, meter, session) = meter(20);
    meter.resume(session.id, &session.header, session.terms, BTreeSet::from([0, 5]));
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

/// If the bond were not released, it would stay locked until the agent restarts.
#[test]
fn expired_unclaimed_session_releases_its_bond() {
    let (channel, meter, first) = meter(100);
    channel.set_stake(supplier().account(), first.header.bond, 0);
    meter.count(&first, 0).unwrap().commit(); // the relay is never written to disk
    channel.set_beat(first.header.claim_end);
    let second = meter.session(&channel.open(100).id).unwrap();
    assert!(matches!(meter.count(&second, 0), Err(RelayError::OverShare(_))));
    channel.set_beat(first.header.claim_end + 1);
    let third = meter.session(&channel.open(100).id).unwrap();
    meter.count(&third, 0).unwrap().commit();
}

#[test]
fn unused_sessions_are_removed() {
    let (channel, meter, session) = meter(20);
    channel.set_beat(session.header.grace_end + 1);
    let next = channel.open(20);
    meter.session(&next.id).unwrap();
    assert_eq!(meter.0.sessions.read().len(), 1);
}

#[test]
fn requests_are_refused_while_the_freshness_gate_is_closed() {
    let (channel, meter, known) = meter(100);
    let new = channel.open(100);
    channel.set_current(false);
    for id in [&known.header.id, &new.id] {
        assert_eq!(meter.session(id).err(), Some(RelayError::Session));
    }
    channel.set_current(true);
    meter.session(&new.id).unwrap();
}

/// Creates a session of difficulty 4 in which the supplier has committed.
fn sampled(share: u64) -> (Arc<TestChannel>, RelayMeter, Arc<MeteredSession>) {
    let (channel, meter, _) = meter(0);
    channel.set_difficulty(4);
    let header = channel.open(share);
    assert_eq!(
        meter.session(&header.id).err(),
        Some(RelayError::Session),
        "not committed"
    );
    channel.commit_for(&header, &supplier());
    let session = meter.session(&header.id).unwrap();
    (channel, meter, session)
}

#[test]
fn only_pending_and_stored_relays_hold_a_bond() {
    let (_channel, meter, session) = sampled(1000 * PRICE);
    let [skipped, failed, stored] = [0, 1, 2].map(|number| meter.count(&session, number).unwrap());
    assert_eq!(meter.bonds("eur"), 3 * 4 * PRICE + PRICE);
    stored.commit();
    skipped.commit();
    meter.skip(&session, 0);
    drop(failed);
    assert_eq!(
        (meter.bonds("eur"), meter.open(&session.id)),
        (4 * PRICE + PRICE, 1)
    );
}

#[test]
fn lucky_sample_ends_the_session_at_its_share() {
    let (_channel, meter, session) = sampled(8 * PRICE);
    for number in 0..2 {
        meter.count(&session, number).unwrap().commit();
        meter.written(&session.id, 1);
    }
    assert!(matches!(meter.count(&session, 2), Err(RelayError::OverShare(_))));
}
