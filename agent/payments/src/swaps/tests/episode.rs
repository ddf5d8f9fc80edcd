//! Simulates a swap channel from opening to payout, and checks the guarantees that must hold for the honest member at
//! the end.

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::adversary::Adversary;
use crate::swaps::channel::Channel;
use crate::swaps::duties::{self, Duties};
use crate::swaps::view::{View, Views};
use crate::wire::swaps::{Offer, Record, Watched};
use state::modules::settlement::states::other;
use state::modules::swap_channel::testing::{agreement, key_of, signed_params, skip_to, submit};
use state::modules::swap_channel::{self, WAIVE};
use state::testing::Chain;
use state::wire::settlement::{Balances, Part};
use state::wire::swap_channel::Waive;
use state::wire::swap_channel::swap_channel_message::Kind;

/// The step at which the member closes, unless the swap channel is already closed.
const CLOSES_AT: u64 = 40;
const STEPS_MAX: u64 = 400;

/// Failures other than the Byzantine partner, and the guarantee that holds for each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum World {
    /// One clock may run at half speed. Both ledgers end with the same balances.
    Timely,
    /// One clock runs at a fifth of the speed. On both ledgers, the member receives at least its balance in one of its
    /// latest states.
    Slow,
    /// A Byzantine guard has leaked the permit to the partner. The guarantee is the same as for `Slow`.
    LeakedPermit,
    /// One ledger stalls for a long time. A follower has the same guarantee as for `Slow`. On each ledger, a leader is
    /// paid according to the less favourable of its last states.
    Stalled,
}

/// A bug injected into the member or its guard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    DisputeNotCopied,
    StateNotCopied,
    NoPermit,
    GivesUpAfterFourWindows,
    WaivesAtOnce,
    SignsBeforeTheGuardHasIt,
    SignsOnOneFundedLedger,
    SignsInADispute,
    ForgetsItsUnansweredState,
}

struct Ledger {
    chain: Chain,
    steps_per_beat: u64,
    stalled: std::ops::Range<u64>,
    /// The partner has no funds on this ledger.
    refuses_to_open: bool,
    /// In-flight messages from the member and its guard, with the step at which each is ordered.
    in_flight: Vec<(u64, Kind)>,
}

pub(super) struct Episode {
    world: World,
    fault: Option<Fault>,
    random: StdRng,
    ledgers: [Ledger; 2],
    member: Channel,
    /// The member is offline from this step until [`CLOSES_AT`], or permanently once a dispute has begun.
    off_at: u64,
    guard: Watched,
    adversary: Adversary,
    /// The balances that the member's user has agreed to.
    agreed: Vec<Option<Balances>>,
}

impl Episode {
    pub(super) fn new(world: World, fault: Option<Fault>, seed: u64, chains: [Chain; 2]) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let part = [Part::Leader, Part::Leader, Part::Follower][random.random_range(0..3)];
        let record = Record {
            params: Some(signed_params(&agreement())),
            ..Record::default()
        };
        let member = Channel::new(&key_of(part), record).unwrap();
        let mut ledgers = chains.map(|chain| Ledger {
            chain,
            steps_per_beat: 1,
            stalled: 0..0,
            refuses_to_open: random.random_bool(0.04),
            in_flight: Vec::new(),
        });
        let mut adversary = Adversary::new(other(part), &mut random);
        let odd = &mut ledgers[random.random_range(0..2)];
        match world {
            World::Timely => odd.steps_per_beat = random.random_range(1..=2),
            World::Slow => odd.steps_per_beat = 5,
            World::LeakedPermit if part == Part::Leader => adversary.permit = member.watched().permit,
            World::LeakedPermit => {}
            World::Stalled => odd.stalled = random.random_range(0..20)..random.random_range(20..90),
        }
        Self {
            off_at: [random.random_range(3..16), STEPS_MAX][random.random_range(0..2)],
            guard: member.watched(),
            agreed: vec![member.state().balances],
            world,
            fault,
            random,
            ledgers,
            member,
            adversary,
        }
    }

    pub(super) fn play(mut self) -> Result<(), String> {
        let guard_checks = self.random.random_range(0..2);
        // The member signs based on its view from the previous step.
        let mut seen = self.views();
        for step in 0..STEPS_MAX {
            for ledger in &mut self.ledgers {
                ledger.begin(step);
            }
            let views = self.views();
            if View::are_closed(&views) {
                return self.verify(&views);
            }
            let is_disputed = views.iter().flatten().any(|view| view.dispute().is_some());
            if step < self.off_at || (step >= CLOSES_AT && !is_disputed) {
                self.member_acts(step, &seen, &views);
            }
            if step % 2 == guard_checks {
                let duties = duties::for_watcher(&self.member.agreement, &self.guard, &self.blurred(&views));
                self.send(step, duties);
            }
            self.adversary_acts(step);
            seen = views;
        }
        Err("the funds were never paid out".to_owned())
    }

    fn views(&self) -> Views {
        self.ledgers.each_ref().map(|ledger| {
            let id = self.member.agreement.id();
            Some(View {
                beat: ledger.chain.beat(),
                channel: ledger.chain.read(|state| swap_channel::find(state, id)),
            })
        })
    }

    fn has(&self, fault: Fault) -> bool {
        self.fault == Some(fault)
    }

    /// Returns the ledgers as a faulty watcher sees them.
    fn blurred(&self, views: &Views) -> Views {
        let mut views = views.clone();
        let channels = views.iter_mut().flatten().flat_map(|view| &mut view.channel);
        for dispute in channels.flat_map(|channel| &mut channel.dispute) {
            match self.fault {
                Some(Fault::DisputeNotCopied) => dispute.closer = None,
                Some(Fault::StateNotCopied) => dispute.state = None,
                Some(Fault::GivesUpAfterFourWindows) => dispute.last = dispute.late_end,
                _ => {}
            }
        }
        views
    }

    fn member_acts(&mut self, step: u64, seen: &Views, views: &Views) {
        let key = key_of(self.member.part);
        self.user_acts(step);
        let mut seen = seen.clone();
        if self.has(Fault::SignsOnOneFundedLedger) {
            seen[1] = seen[0].clone();
        }
        if self.has(Fault::SignsInADispute) {
            let channels = seen.iter_mut().flatten().flat_map(|view| &mut view.channel);
            channels.for_each(|channel| channel.dispute = None);
        }
        if self.has(Fault::SignsBeforeTheGuardHasIt) {
            self.guard = self.member.watched();
        }
        let partner_update = self.adversary.build_update(&self.member, &mut self.random);
        self.member.advance(&key, Some(&partner_update), &seen, true);
        if !self.has(Fault::SignsBeforeTheGuardHasIt) {
            self.guard = self.member.watched();
        }
        self.adversary.receive(&self.member.update());
        let (member, views) = (&self.member, self.blurred(views));
        let mut duties = duties::for_member(member, &views);
        // Collect the messages from the member's two arbitrators.
        for ledger_index in 0..2 {
            let close = duties::close_request(member, &key, &views, ledger_index);
            let close = close.filter(|_| duties::must_close(member, &views, ledger_index));
            let waiver = duties::waiver(member, &key, &views, ledger_index);
            duties.extend(close.into_iter().chain(waiver).map(|kind| (ledger_index, kind)));
        }
        if self.has(Fault::WaivesAtOnce) && self.member.record.is_closing {
            let id = self.member.agreement.id().clone();
            let signature = self.member.agreement.sign(&key, WAIVE, &id);
            let waive = Kind::Waive(Waive { id, signature });
            duties.extend([(0, waive.clone()), (1, waive)]);
        }
        self.send(step, duties);
    }

    fn user_acts(&mut self, step: u64) {
        if self.has(Fault::ForgetsItsUnansweredState) {
            self.member.record.pending = None;
        }
        let offer = Offer {
            version: self.member.state().version,
            leader_pays_on: self.random.random_range(0..2),
            leader_pays: self.random.random_range(1..30),
            follower_pays: self.random.random_range(1..30),
        };
        let after = self.member.after(&offer);
        let record = &mut self.member.record;
        match self.random.random_range(0..100) {
            _ if step >= CLOSES_AT => record.is_closing = true,
            0 => record.is_closing = true,
            1 => record.is_finishing = true,
            _ if record.pending.is_some() => {}
            2..10 => record.offer = None,
            _ => {
                record.offer = Some(offer);
                self.agreed.extend(after.map(|after| after.balances));
            }
        }
    }

    fn send(&mut self, step: u64, duties: Duties) {
        for (ledger_index, mut kind) in duties {
            if let Kind::Register(register) = &mut kind {
                if self.has(Fault::NoPermit) {
                    register.permit = Bytes::new();
                }
                if !register.permit.is_empty() {
                    self.adversary.permit = register.permit.clone();
                }
            }
            let ledger = &mut self.ledgers[ledger_index];
            let is_refused = ledger.refuses_to_open && matches!(kind, Kind::Open(_));
            if !is_refused && ledger.in_flight.iter().all(|(_, other)| *other != kind) {
                ledger
                    .in_flight
                    .push((step + self.random.random_range(0..=1), kind));
            }
        }
    }

    /// The adversary acts last in each step, so its messages are not visible until the next step.
    fn adversary_acts(&mut self, step: u64) {
        for ledger in &mut self.ledgers {
            ledger.order(step);
        }
        let views = self.views();
        for (ledger_index, view) in views.iter().flatten().enumerate() {
            let ledger = &mut self.ledgers[ledger_index];
            if !ledger.stalled.contains(&step)
                && let Some(kind) = self.adversary.act(step, ledger_index, view, &mut self.random)
            {
                submit(&mut ledger.chain, kind);
            }
        }
    }

    fn verify(&self, views: &Views) -> Result<(), String> {
        let (agreement, part) = (&self.member.agreement, self.member.part);
        let has = self
            .ledgers
            .each_ref()
            .map(|ledger| ledger.chain.balance(key_of(part).account()));
        let newest = self.member.state();
        let signed = self
            .adversary
            .states
            .iter()
            .map(|signed| agreement.state_or_first(Some(signed)));
        let mut last: Vec<_> = signed.filter(|state| state.version > newest.version).collect();
        last.push(newest);
        if let Some(state) = last.iter().find(|state| !self.agreed.contains(&state.balances)) {
            return Err(format!("the user never agreed to {:?}", state.balances));
        }
        let own = last.iter().flat_map(|state| &state.balances);
        let own: Vec<&Vec<u64>> = own.map(|balances| balances.of(part)).collect();
        let ended = views.iter().flatten();
        let ended: Vec<_> = ended
            .map(|view| agreement.state_or_first(view.registered()).balances)
            .collect();
        let is_kept = match self.world {
            World::Timely => ended[0] == ended[1] && own.iter().any(|own| own[..] == has),
            World::Stalled if part == Part::Leader => {
                (0..2).all(|ledger_index| own.iter().any(|own| own[ledger_index] <= has[ledger_index]))
            }
            _ => own.iter().any(|own| own[0] <= has[0] && own[1] <= has[1]),
        };
        let broken = || format!("the {part:?} has {has:?}, but its last states give it {own:?}");
        is_kept.then_some(()).ok_or_else(broken)
    }
}

impl Ledger {
    fn begin(&mut self, step: u64) {
        if !self.stalled.contains(&step) && step.is_multiple_of(self.steps_per_beat) {
            let beat = self.chain.beat() + 1;
            skip_to(&mut self.chain, beat);
        }
    }

    fn order(&mut self, step: u64) {
        if !self.stalled.contains(&step) {
            for (_, kind) in self.in_flight.extract_if(.., |(at, _)| *at <= step) {
                submit(&mut self.chain, kind);
            }
        }
    }
}
