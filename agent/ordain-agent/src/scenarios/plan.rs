//! Generates the setting and the events of a scenario from its seed.
//!
//! Each seed enables a random subset of the features, and draws all of its events from them. With every feature in every
//! scenario, a given combination would rarely occur before some other event ends it.

use std::ops::Range;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use services::modules::RulesVersion;

use super::agent::Outage;
use super::member::Action;
use super::orderers::Fault;
use super::partner::Move;
use Event::{GuardOutage, Member, MemberOutage, Partner};

const ROUNDS: usize = 2;

pub(super) struct Plan {
    pub(super) setting: Setting,
    /// The events in each round, with the delay that precedes each event. A round begins once the member's agent is
    /// running.
    pub(super) rounds: Vec<Vec<(Duration, Event)>>,
}

#[derive(Clone, Debug)]
pub(super) struct Setting {
    pub(super) seed: u64,
    pub(super) is_bft: bool,
    pub(super) guards: usize,
    pub(super) confirmations: usize,
    pub(super) features: Vec<Feature>,
    pub(super) partner_answers_recall: bool,
    /// The time that a healthy orderer takes to deliver a block.
    pub(super) block_time: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feature {
    Payments,
    Orders,
    Invoices,
    Forwarding,
    SubChannels,
    Swaps,
    CustomProtocol,
    CustomSwaps,
    Sessions,
    Administration,
    Stalls,
    Replays,
    Tampering,
    Interception,
    Interruptions,
    Restarts,
    Imports,
    GuardOutages,
    LostRecords,
    Restores,
    LostGuardRecords,
    Names,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Member(Action),
    Partner(Move),
    Application(Custom),
    MemberEarns,
    MemberBuys,
    MemberPaysInvoice,
    MemberForwards,
    /// Each of these begins one of the listed outages.
    MemberOutage(&'static [Outage]),
    GuardOutage(&'static [Outage]),
    CopyFolder,
    /// The member's agent restarts with other names for the partner and the guards.
    ReassignNames,
    /// A guard returns with the records of its first start, and does not notify the member.
    GuardLosesRecords,
    /// Makes a node faulty until the next fault or recovery event. A height in the fault is a percentage of the chain's
    /// height.
    OrdererFault(usize, Fault),
    OrderersRecover,
    /// A faulty node orders the envelopes that it has rejected or withheld.
    OrderDelayed,
    Prune,
}

/// A step in the protocol between the partner and the member's application.
#[derive(Clone, Copy, Debug)]
pub(super) enum Custom {
    Agree,
    Open,
    Pay,
    Play,
    OpenSwap,
    Exchange,
}

const INTERRUPTIONS: &[Outage] = &[Outage::Pause, Outage::Suspend, Outage::Isolate];
const RESTARTS: &[Outage] = &[Outage::Crash, Outage::Renew, Outage::Rebuild];
const IMPORTS: &[Outage] = &[Outage::Import];
const LOSSES: &[Outage] = &[Outage::Rollback, Outage::Rollback, Outage::Restore];
const OPENINGS: &[Event] = &[Member(Action::Open), Partner(Move::Open)];
const TAMPERINGS: &[Event] = &[
    Event::OrdererFault(0, Fault::Rewrapping),
    Event::OrdererFault(0, Fault::Misdating),
    Event::OrdererFault(0, Fault::Refusing),
    Event::OrdererFault(0, Fault::Refusing),
    Event::OrdererFault(0, Fault::Withholding),
    Event::OrdererFault(0, Fault::Falsifying),
    Event::OrdererFault(0, Fault::Falsifying),
];
const ORDERS: &[Event] = &[
    Member(Action::Transfer),
    Member(Action::Transfer),
    Member(Action::Issue),
    Member(Action::Redeem),
];

/// Each feature, with the probability that a seed enables it, and its events.
const FEATURES: [(Feature, f64, &[Event]); 22] = [
    (
        Feature::Payments,
        1.0,
        &[
            Partner(Move::Pay),
            Partner(Move::Pay),
            Partner(Move::Pay),
            Member(Action::Pay),
            Member(Action::Pay),
            Member(Action::Finish),
            Partner(Move::Finish),
        ],
    ),
    (
        Feature::Orders,
        0.35,
        &[
            Member(Action::Transfer),
            Member(Action::Transfer),
            Member(Action::Transfer),
            Member(Action::Issue),
            Member(Action::Redeem),
            Member(Action::CancelOrder),
            Event::MemberEarns,
            Partner(Move::ReplayEnvelope),
        ],
    ),
    (
        Feature::Invoices,
        0.25,
        &[
            Member(Action::RequestPayment),
            Member(Action::RequestPayment),
            Event::MemberPaysInvoice,
            Partner(Move::Lock),
        ],
    ),
    (Feature::Forwarding, 0.12, &[Event::MemberForwards]),
    (
        Feature::SubChannels,
        0.2,
        &[
            Member(Action::OpenSub),
            Member(Action::SettleSub),
            Member(Action::Pay),
            Partner(Move::Pay),
            Partner(Move::Pay),
        ],
    ),
    (
        Feature::Swaps,
        0.2,
        &[
            Member(Action::Exchange),
            Member(Action::Exchange),
            Member(Action::WithdrawOffer),
            Member(Action::FinishSwap),
            Partner(Move::OfferExchange),
            Partner(Move::FinishSwap),
            Partner(Move::CloseSwap),
        ],
    ),
    (
        Feature::CustomProtocol,
        0.2,
        &[
            Event::Application(Custom::Pay),
            Event::Application(Custom::Play),
            Partner(Move::Reoffer),
            Partner(Move::Finish),
        ],
    ),
    (
        Feature::CustomSwaps,
        0.3,
        &[
            Event::Application(Custom::Exchange),
            Partner(Move::FinishSwap),
            Partner(Move::CloseSwap),
        ],
    ),
    (
        Feature::Sessions,
        0.12,
        &[
            Event::MemberBuys,
            Event::MemberBuys,
            Member(Action::Sell),
            Partner(Move::ChangePrice),
        ],
    ),
    (
        Feature::Administration,
        0.15,
        &[
            Member(Action::Vote),
            Member(Action::ChangeSetup),
            Member(Action::UseModule),
            Member(Action::Read),
            Event::Prune,
        ],
    ),
    (
        Feature::Stalls,
        0.3,
        &[
            Partner(Move::Stall),
            Partner(Move::Stall),
            Partner(Move::Resume),
            Member(Action::Pay),
        ],
    ),
    (
        Feature::Replays,
        0.25,
        &[
            Partner(Move::ReplayEnvelope),
            Partner(Move::ReplayMessage),
            Partner(Move::Reoffer),
            Partner(Move::HangUp),
            Partner(Move::ClaimOtherInstance),
        ],
    ),
    (
        Feature::Tampering,
        0.35,
        &[
            Member(Action::Transfer),
            Event::OrderDelayed,
            Event::OrderersRecover,
            Partner(Move::ReplayEnvelope),
        ],
    ),
    (Feature::Interception, 0.3, &[Partner(Move::Intercept)]),
    (Feature::Interruptions, 0.3, &[MemberOutage(INTERRUPTIONS)]),
    (Feature::Restarts, 0.35, &[MemberOutage(RESTARTS)]),
    (Feature::Imports, 0.25, &[MemberOutage(IMPORTS)]),
    (
        Feature::GuardOutages,
        0.5,
        &[
            GuardOutage(INTERRUPTIONS),
            GuardOutage(RESTARTS),
            GuardOutage(IMPORTS),
        ],
    ),
    (
        Feature::LostRecords,
        0.6,
        &[Event::CopyFolder, MemberOutage(LOSSES), MemberOutage(LOSSES)],
    ),
    (Feature::Restores, 0.8, &[MemberOutage(&[Outage::Restore])]),
    (Feature::LostGuardRecords, 0.3, &[Event::GuardLosesRecords]),
    (
        Feature::Names,
        0.25,
        &[
            Event::ReassignNames,
            Member(Action::PayByName),
            Member(Action::PayByName),
            Event::MemberPaysInvoice,
        ],
    ),
];

impl Feature {
    /// Returns the steps that make the feature's events useful. A round draws one event from each step.
    fn preparation(self) -> &'static [&'static [Event]] {
        match self {
            Self::Payments => &[
                OPENINGS,
                &[Event::CopyFolder, Partner(Move::Pay)],
                &[Partner(Move::Pay)],
            ],
            Self::Names => &[&[Member(Action::PayByName)]],
            Self::Forwarding => &[OPENINGS],
            Self::SubChannels => &[&[Member(Action::OpenSub)]],
            Self::Swaps => &[
                &[Member(Action::OpenSwap), Partner(Move::OpenSwap)],
                &[Member(Action::Exchange)],
            ],
            Self::CustomProtocol => &[
                &[Event::Application(Custom::Agree)],
                &[Partner(Move::Reoffer), Member(Action::Pay), Member(Action::Pay)],
                &[Event::Application(Custom::Open)],
                &[Event::Application(Custom::Pay)],
            ],
            Self::CustomSwaps => &[
                &[Event::Application(Custom::OpenSwap)],
                &[Event::Application(Custom::Exchange)],
            ],
            Self::Tampering => &[
                TAMPERINGS,
                ORDERS,
                &[Event::OrderDelayed, Member(Action::Transfer)],
            ],
            _ => &[],
        }
    }
}

impl Setting {
    /// Channels send single orders until their administrators raise the rules.
    pub(super) fn rules(&self) -> RulesVersion {
        if self.seed.is_multiple_of(3) {
            RulesVersion::V3
        } else {
            RulesVersion::NEWEST
        }
    }

    pub(super) fn has(&self, feature: Feature) -> bool {
        self.features.contains(&feature)
    }

    pub(super) fn has_application(&self) -> bool {
        self.has(Feature::CustomProtocol) || self.has(Feature::CustomSwaps)
    }

    pub(super) fn loses_records(&self) -> bool {
        self.has(Feature::LostRecords) || self.has(Feature::Restores)
    }

    fn allows(&self, feature: Feature) -> bool {
        match feature {
            Feature::CustomSwaps => self.has(Feature::Swaps),
            Feature::Interception | Feature::GuardOutages | Feature::LostGuardRecords => self.guards > 0,
            // Guards keep no copy of an application's states.
            Feature::LostRecords => self.guards > 0 && !self.has_application(),
            // A silent rollback excuses a missed payment, and would hide one that a restore causes.
            Feature::Restores => self.allows(Feature::LostRecords) && !self.has(Feature::LostRecords),
            _ => true,
        }
    }
}

impl Plan {
    pub(super) fn generate(seed: u64) -> Self {
        let random = &mut StdRng::seed_from_u64(seed);
        let guards = *[0, 0, 0, 0, 0, 1, 1, 2].choose(random).unwrap();
        let mut setting = Setting {
            seed,
            is_bft: random.random_bool(0.35),
            guards,
            confirmations: random.random_range(1..=guards.max(1)),
            features: Vec::new(),
            partner_answers_recall: random.random_bool(0.3),
            block_time: Duration::from_millis(*[1, 30, 150].choose(random).unwrap()),
        };
        let fault = orderer_fault(random, setting.is_bft);
        let faults = [fault, fault, fault, Event::OrderersRecover];
        let mut groups = Vec::from_iter(random.random_bool(0.7).then_some(&faults[..]));
        for (feature, probability, events) in FEATURES {
            if random.random_bool(probability) && setting.allows(feature) {
                setting.features.push(feature);
                groups.push(events);
            }
        }
        let rounds = (0..ROUNDS).map(|_| round(random, &setting, &groups)).collect();
        Self { setting, rounds }
    }
}

/// Generates a round: regular activity, then events of the enabled features, and sometimes a close.
fn round(random: &mut StdRng, setting: &Setting, groups: &[&[Event]]) -> Vec<(Duration, Event)> {
    let pause = if random.random_bool(0.1) {
        30_000..60_000
    } else {
        1000..5000
    };
    let mut events = vec![(millis(random, pause), Partner(Move::Resume))];
    for step in setting.features.iter().flat_map(|feature| feature.preparation()) {
        events.push((millis(random, 200..1500), *step.choose(random).unwrap()));
    }
    // The probability that the partner reacts to a fault.
    let opportunism = *[0.0, 0.2, 0.6].choose(random).unwrap();
    for _ in 0..random.random_range(groups.len()..=3 * groups.len()) {
        let event = *groups.choose(random).unwrap().choose(random).unwrap();
        events.push((short_delay(random), event));
        if matches!(event, MemberOutage(_) | GuardOutage(_) | Event::OrdererFault(..))
            && random.random_bool(opportunism)
        {
            events.push((short_delay(random), closing(random, setting)));
        }
        if matches!(event, Partner(Move::Stall)) && random.random() {
            events.push((short_delay(random), Member(Action::Pay)));
        }
    }
    if random.random_bool(0.3) {
        events.push((short_delay(random), closing(random, setting)));
    }
    events
}

fn closing(random: &mut StdRng, setting: &Setting) -> Event {
    Partner(if setting.has(Feature::Swaps) && random.random() {
        Move::CloseSwap
    } else {
        Move::Close
    })
}

fn millis(random: &mut StdRng, range: Range<u64>) -> Duration {
    Duration::from_millis(random.random_range(range))
}

/// Returns a random delay that may end anywhere from the middle of a protocol step to well after the step.
fn short_delay(random: &mut StdRng) -> Duration {
    Duration::from_millis(1 << random.random_range(2..13))
}

/// Returns a duration that is either much shorter or longer than a window.
pub(super) fn outage_time(random: &mut StdRng) -> Duration {
    let times = [0..200, 0..2000, 0..2000, 0..30_000, 250_000..300_000];
    let time = times.choose(random).unwrap().clone();
    millis(random, time)
}

/// Generates an orderer fault, usually on the first node because clients prefer that node.
fn orderer_fault(random: &mut StdRng, is_bft: bool) -> Event {
    // The delay stays below the timeout after which a client considers an orderer dead.
    let (delay, percent) = (millis(random, 5000..9900), random.random_range(0..=100));
    let mut faults = vec![
        Fault::Down,
        Fault::Slow(delay),
        Fault::Throttled(delay),
        Fault::Lagging(percent),
        Fault::Lagging(0),
    ];
    if is_bft {
        faults.extend([Fault::Censoring(percent), Fault::Forging]);
    }
    Event::OrdererFault(
        *[0, 0, 0, 0, 0, 0, 1, 2].choose(random).unwrap(),
        *faults.choose(random).unwrap(),
    )
}
