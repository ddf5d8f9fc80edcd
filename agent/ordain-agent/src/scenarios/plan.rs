//! Generates the setting and the events of a scenario from its seed.
//!
//! Each seed enables only a few kinds of events, and draws all of its events from them. With every kind in every scenario, a given
//! combination would rarely occur before some other event ends it.

use std::ops::Range;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::agent::Outage;
use super::chain::{EURO, GOLD};
use super::orderers::Fault;

const ROUNDS: usize = 3;
/// The shortest window that the agent accepts by default, in beats.
pub(super) const WINDOW_BEATS: u32 = 8;

pub(super) struct Plan {
    pub(super) setting: Setting,
    /// The events in each round, with the delay that precedes each event. A round begins once the member's agent is
    /// running.
    pub(super) rounds: Vec<Vec<(Duration, Event)>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Setting {
    pub(super) seed: u64,
    pub(super) is_bft: bool,
    pub(super) has_guard: bool,
    pub(super) has_gateway: bool,
    pub(super) partner_answers_recall: bool,
    /// The time that a healthy orderer takes to deliver a block.
    pub(super) block_time: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// The member opens a payment channel. Like `PartnerOpens`, this event has no effect while a payment channel is
    /// open and not in dispute.
    MemberOpens,
    MemberPays(u64),
    MemberTransfers(u64),
    MemberBuys,
    MemberEarns(u64),
    MemberOutage(Outage, Duration),
    GuardOutage(Outage, Duration),
    CopyFolder,
    /// Makes a node faulty until the next fault or recovery event. A height in the fault is a percentage of the chain's
    /// height.
    OrdererFault(usize, Fault),
    OrderersRecover,
    Prune(usize),
    PartnerOpens,
    PartnerPays(u64),
    /// Orders `flood` other blocks first.
    PartnerCloses {
        is_newest: bool,
        flood: u64,
    },
    PartnerReplays,
    PartnerSellsFor(&'static str),
    PartnerHangsUp,
    PartnerClaimsOtherInstance,
}

type Generator = fn(&mut StdRng) -> Event;

/// A seed enables at most one of these faults.
const CRASH_FAULTS: [Generator; 5] = [
    |random| orderer_fault(random, Fault::Down),
    |random| slow_orderer(random, Fault::Slow),
    |random| slow_orderer(random, Fault::Throttled),
    |random| stale_orderer(random, Fault::Lagging),
    |random| orderer_fault(random, Fault::Lagging(0)),
];

/// Additional faults on a BFT channel.
const BYZANTINE_FAULTS: [Generator; 2] = [
    |random| stale_orderer(random, Fault::Censoring),
    |random| orderer_fault(random, Fault::Forging),
];

/// Groups of event kinds, each with the probability that a seed enables the group.
const KINDS: [(f64, &[Generator]); 8] = [
    (1.0, &[payment]),
    (0.3, &[|random| Event::MemberPays(random.random_range(1..10))]),
    (
        0.25,
        &[
            |random| Event::MemberTransfers(random.random_range(1..3000)),
            |random| Event::MemberEarns(random.random_range(1..3000)),
            |_| Event::PartnerReplays,
        ],
    ),
    (0.2, &[|_| Event::PartnerReplays, closing]),
    (
        0.15,
        &[|_| Event::PartnerHangsUp, |_| Event::PartnerClaimsOtherInstance],
    ),
    (
        0.4,
        &[|random| outage(random, Event::MemberOutage, &INTERRUPTIONS)],
    ),
    (0.5, &[|random| outage(random, Event::MemberOutage, &RESTARTS)]),
    (0.15, &[|_| Event::OrderersRecover, |_| Event::Prune(0)]),
];

/// Additional groups for a member with a guard.
const GUARD_KINDS: [(f64, &[Generator]); 3] = [
    (
        0.25,
        &[|random| outage(random, Event::GuardOutage, &INTERRUPTIONS)],
    ),
    (0.25, &[|random| outage(random, Event::GuardOutage, &RESTARTS)]),
    (
        0.6,
        &[
            |_| Event::CopyFolder,
            |random| outage(random, Event::MemberOutage, &LOSSES),
        ],
    ),
];

/// Additional event kinds for a member with a gateway.
const GATEWAY_KINDS: [Generator; 2] = [
    |_| Event::MemberBuys,
    |random| Event::PartnerSellsFor([EURO, GOLD].choose(random).unwrap()),
];

const INTERRUPTIONS: [Outage; 3] = [Outage::Pause, Outage::Suspend, Outage::Isolate];
const RESTARTS: [Outage; 2] = [Outage::Crash, Outage::Rebuild];
const LOSSES: [Outage; 3] = [Outage::Rollback, Outage::Rollback, Outage::Restore];

impl Plan {
    pub(super) fn generate(seed: u64) -> Self {
        let random = &mut StdRng::seed_from_u64(seed);
        let setting = Setting {
            seed,
            is_bft: random.random_bool(0.4),
            has_guard: random.random_bool(0.35),
            has_gateway: random.random_bool(0.1),
            partner_answers_recall: random.random_bool(0.3),
            block_time: Duration::from_millis(*[1, 30, 150].choose(random).unwrap()),
        };
        let kinds = enabled_kinds(random, &setting);
        // The probability that the partner reacts to a fault.
        let opportunism = *[0.0, 0.2, 0.6].choose(random).unwrap();
        let rounds = (0..ROUNDS).map(|_| round(random, &kinds, opportunism)).collect();
        Self { setting, rounds }
    }
}

/// Generates a round: regular activity, then events of the enabled kinds, and sometimes a close.
fn round(random: &mut StdRng, kinds: &[Generator], opportunism: f64) -> Vec<(Duration, Event)> {
    let opening = *[Event::MemberOpens, Event::PartnerOpens].choose(random).unwrap();
    let pause = if random.random_bool(0.2) {
        30_000..90_000
    } else {
        2000..12_000
    };
    let mut events = vec![(millis(random, pause), opening)];
    if random.random() {
        events.push((short_delay(random), Event::CopyFolder));
    }
    for _ in 0..random.random_range(0..=3) {
        events.push((short_delay(random), payment(random)));
    }
    for _ in 0..random.random_range(2..=6) {
        let event = kinds.choose(random).unwrap()(random);
        events.push((short_delay(random), event));
        if event.is_fault() && random.random_bool(opportunism) {
            events.push((short_delay(random), closing(random)));
        }
    }
    if random.random_bool(0.3) {
        events.push((short_delay(random), closing(random)));
    }
    events
}

fn payment(random: &mut StdRng) -> Event {
    Event::PartnerPays(random.random_range(200..1000))
}

impl Event {
    fn is_fault(self) -> bool {
        matches!(
            self,
            Self::MemberOutage(..) | Self::GuardOutage(..) | Self::OrdererFault(..)
        )
    }
}

fn enabled_kinds(random: &mut StdRng, setting: &Setting) -> Vec<Generator> {
    let groups = KINDS
        .iter()
        .chain(GUARD_KINDS.iter().filter(|_| setting.has_guard));
    let enabled = groups.filter(|(probability, _)| random.random_bool(*probability));
    let mut kinds: Vec<Generator> = enabled.flat_map(|(_, group)| group.iter().copied()).collect();
    kinds.extend(GATEWAY_KINDS.iter().filter(|_| setting.has_gateway));
    let mut faults = CRASH_FAULTS.to_vec();
    faults.extend(BYZANTINE_FAULTS.iter().filter(|_| setting.is_bft));
    if random.random_bool(0.8) {
        kinds.extend(faults.choose(random));
    }
    kinds
}

fn millis(random: &mut StdRng, range: Range<u64>) -> Duration {
    Duration::from_millis(random.random_range(range))
}

/// Returns a random delay that may end anywhere from the middle of a protocol step to well after the step.
fn short_delay(random: &mut StdRng) -> Duration {
    Duration::from_millis(1 << random.random_range(2..13))
}

fn closing(random: &mut StdRng) -> Event {
    Event::PartnerCloses {
        is_newest: random.random_bool(0.3),
        flood: if random.random() {
            random.random_range(20..70)
        } else {
            0
        },
    }
}

/// Generates an outage that is either much shorter or longer than a window.
fn outage(random: &mut StdRng, event: fn(Outage, Duration) -> Event, outages: &[Outage]) -> Event {
    let times = [0..2000, 0..2000, 0..30_000, 250_000..350_000];
    let time = times.choose(random).unwrap().clone();
    event(*outages.choose(random).unwrap(), millis(random, time))
}

/// Keeps the delay below the timeout after which a client considers an orderer dead.
fn slow_orderer(random: &mut StdRng, fault: fn(Duration) -> Fault) -> Event {
    let delay = millis(random, 5000..9900);
    orderer_fault(random, fault(delay))
}

fn stale_orderer(random: &mut StdRng, fault: fn(u64) -> Fault) -> Event {
    let percent = random.random_range(0..=100);
    orderer_fault(random, fault(percent))
}

/// Generates an orderer fault, usually on the first node because clients prefer that node.
fn orderer_fault(random: &mut StdRng, fault: Fault) -> Event {
    Event::OrdererFault(*[0, 0, 0, 0, 0, 0, 1, 2].choose(random).unwrap(), fault)
}
