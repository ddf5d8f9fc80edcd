//! Scripted exploits for faults that random episodes hit too rarely. Without the fault, the same script does no harm.

use super::*;

/// Amount routed through the member, locked with the first secret.
const AMOUNT: u64 = 4;

/// The honest member leads both payment channels, and its messages are ordered as late as allowed, after one beat.
fn check(fault: Fault, plot: fn(&mut Episode)) {
    for fault in [Fault::Nothing, fault] {
        let mut world = World::new(0, fault, false);
        (world.delay, world.is_slow) = (1, true);
        let mut episode = Episode::new(world, fault, [true, true]);
        plot(&mut episode);
        let ended = episode.end_quietly();
        assert_eq!(ended.is_ok(), fault == Fault::Nothing, "{fault:?}: {ended:?}");
    }
}

impl Episode {
    fn talk(&mut self, at: usize) {
        while self.lines[at].deliver_to_partner(0, false, false) || self.deliver(at, 0) {}
    }

    /// The adversary sends the member a locked payment to forward.
    fn receive(&mut self, expiry: u64) {
        let route = vec!["the other one".to_owned()];
        let change = lock(hash(&secret(0)), AMOUNT, expiry, route);
        self.lines[0].partner_wants(None, change, false);
    }

    /// Asks the member to forward the payment.
    fn pass_on(&mut self, expiry: u64) {
        let change = lock(hash(&secret(0)), AMOUNT, expiry, Vec::new());
        self.request(1, None, change);
        self.talk(1);
    }

    /// Advances to `beat`, with only the guards acting.
    fn wait_until(&mut self, beat: u64) {
        while self.world.beat() < beat {
            for at in 0..self.lines.len() {
                self.guard(at, false);
            }
            self.world.let_in();
            self.world.tick();
        }
    }

    fn end_quietly(mut self) -> Result<(), String> {
        for at in 0..self.lines.len() {
            self.close(at);
        }
        self.wait_until(self.world.beat() + LOCK_MAX + 2 * W);
        self.count();
        self.world.end()
    }

    /// Both parties deposit 5 into a sub-channel of the first payment channel.
    fn open_sub(&mut self) -> (Id, Bytes) {
        self.request(0, None, open_sub(5, 5));
        self.talk(0);
        let state = self.lines[0].member.complete();
        (sub_id(&state.id, &state.subs[0]), state.subs[0].nonce.clone())
    }

    /// The adversary registers the last state that the member signed, if this version exists.
    fn show_last(&mut self, version: u64) {
        let line = &self.lines[0];
        let last = line.held.last().filter(|_| line.held.len() as u64 >= version);
        let register = line.show(last, Vec::new());
        self.order(register);
    }
}

/// The preimage is revealed between the two expiries.
#[test]
fn outgoing_lock_outliving_incoming_lock_is_exploitable() {
    check(Fault::PassesOnLonger, |episode| {
        let now = episode.world.beat();
        episode.receive(now + 10);
        episode.talk(0);
        episode.pass_on(now + 12);
        episode.wait_until(now + 11);
        episode.reveal_one(0);
    });
}

/// The adversary never signs the state in which it pays.
#[test]
fn forwarding_a_half_signed_payment_is_exploitable() {
    check(Fault::PassesOnHalf, |episode| {
        let now = episode.world.beat();
        episode.receive(now + 20);
        episode.deliver(0, 0);
        episode.pass_on(now + 20);
        episode.reveal_one(0);
    });
}

/// The adversary asks to cancel the lock in its favour, and never signs the resulting state.
#[test]
fn refunding_before_outgoing_lock_ends_is_exploitable() {
    check(Fault::SeesNewestLocks, |episode| {
        let now = episode.world.beat();
        let hash = hash(&secret(0));
        episode.receive(now + 20);
        episode.talk(0);
        episode.pass_on(now + 20);
        episode.lines[1].partner_wants(None, give_back(&hash), false);
        episode.deliver(1, 0);
        episode.request(0, None, give_back(&hash));
        episode.talk(0);
        episode.reveal_one(0);
    });
}

/// The member receives the preimage too late to get it into a block in time.
#[test]
fn settling_a_lock_too_late_is_exploitable() {
    check(Fault::SettlesTooLate, |episode| {
        let now = episode.world.beat();
        episode.receive(now + 10);
        episode.talk(0);
        episode.pass_on(now + 10);
        episode.wait_until(now + 9);
        episode.lines[1].partner_wants(None, settle(secret(0)), false);
        episode.talk(1);
    });
}

/// The adversary pays in a sub-channel, then settles it with the earlier balances.
#[test]
fn paying_in_a_settled_sub_channel_is_exploitable() {
    check(Fault::SignsAfterSettlement, |episode| {
        let (sub, nonce) = episode.open_sub();
        episode.request(0, None, settle_sub(&nonce));
        episode.lines[0].partner_wants(Some(&sub), pay(AMOUNT), false);
        episode.deliver(0, 0);
        episode.lines[0].deliver_to_partner(1, false, false);
        episode.deliver(0, 0);
        episode.show_last(2);
    });
}

/// A refused state settles a sub-channel, so the channel forgets its states. The void then restores the sub-channel
/// with its initial balances.
#[test]
fn voiding_a_sub_channel_settlement_is_exploitable() {
    check(Fault::VoidsLast, |episode| {
        let (sub, nonce) = episode.open_sub();
        episode.lines[0].partner_wants(Some(&sub), pay(AMOUNT), false);
        episode.talk(0);
        episode.request(0, None, settle_sub(&nonce));
        episode.show_last(2);
        episode.lines[0].deliver_to_partner(0, true, false);
        episode.deliver(0, 0);
        episode.wait_until(episode.world.beat() + W);
        episode.show_last(3);
    });
}

#[test]
fn guard_without_invoice_preimage_is_exploitable() {
    check(Fault::GuardLacksPreimages, |episode| {
        let expiry = episode.world.beat() + 10;
        let change = lock(
            hash(&secret(SECRETS)),
            invoice_amount(SECRETS),
            expiry,
            Vec::new(),
        );
        episode.lines[0].partner_wants(None, change, false);
        episode.talk(0);
        episode.advance_routes();
    });
}
