//! The events of a multi-ledger channel, derived from the records of both ledgers.
//!
//! | event | when | number |
//! |---|---|---|
//! | opened | both ledgers hold the deposits | 0 |
//! | registered | a ledger has a dispute with a higher version than before | version + 1 |
//! | concluded | both ledgers have paid out | highest version + 2 |
//!
//! The ledgers keep these records permanently, so a reader only needs to remember its last event number. A slow reader
//! skips superseded states.

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};

use super::MultiLedgerWatcher;
use crate::swaps::view::{View, Views};
use crate::watch::{LateRefutation, PaymentChannelId};
use crate::wire::swaps::Watched;
use state::modules::swap_channel::Agreement;
use state::wire::settlement::adjudicator_event::Kind;
use state::wire::settlement::{AdjudicatorEvent, Balances, Concluded, Opened, Registered};

/// Maximum version used in event numbers. Members choose versions freely, so the cap ensures that readers can increment
/// any event number without overflow.
const NUMBERED_VERSION_MAX: u64 = u64::MAX - 3;

/// A multi-ledger channel event.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct MultiLedgerEvent {
    /// Increases with each event of this channel.
    pub number: u64,
    /// The event. Its `until` field is in beats of the first ledger, and `paid` has one amount per ledger.
    pub event: AdjudicatorEvent,
    /// Set for the last event if a ledger has paid out an outdated state.
    pub late: Option<LateRefutation>,
}

impl MultiLedgerWatcher {
    /// Streams the events starting at number `first`. With `follow`, the stream waits for new events until watching
    /// stops.
    pub fn events(
        &self,
        id: PaymentChannelId,
        first: u64,
        follow: bool,
    ) -> BoxStream<'static, MultiLedgerEvent> {
        let reader = (self.clone(), self.0.wakeups(), id, first);
        let events = stream::unfold(reader, move |(watcher, mut wakeups, id, next)| async move {
            loop {
                let (agreement, watched) = watcher.record(&id)?;
                let events = derive(&agreement, &watched, &watcher.0.views(&agreement));
                if let Some(event) = events.into_iter().find(|event| event.number >= next) {
                    let next = event.number + 1;
                    return Some((event, (watcher, wakeups, id, next)));
                }
                if !follow {
                    return None;
                }
                wakeups.next().await;
            }
        });
        events.boxed()
    }
}

fn derive(agreement: &Agreement, watched: &Watched, views: &Views) -> Vec<MultiLedgerEvent> {
    let event = |number, version, until, kind| MultiLedgerEvent {
        number,
        event: AdjudicatorEvent {
            id: agreement.id().clone(),
            family: agreement.id().clone(),
            version,
            until,
            kind: Some(kind),
        },
        late: None,
    };
    let halves = views.each_ref().map(|view| view.as_ref()?.channel.as_ref());
    let was_funded = halves.map(|half| half.is_some_and(|half| !half.is_cancelled()));
    let registered = halves.map(|half| half?.registered());
    let states = registered.map(|signed| agreement.state_or_first(signed));
    let newer = usize::from(states[1].version > states[0].version);
    let (highest, lowest) = (states[newer].version, states[1 - newer].version);
    let number = highest.min(NUMBERED_VERSION_MAX) + 1;
    let mut events = Vec::new();
    if was_funded == [true; 2] {
        events.push(event(0, 0, 0, Kind::Opened(Opened::default())));
    }
    let disputes = halves.map(|half| half?.dispute.as_ref());
    if disputes.iter().any(Option::is_some) && !states[newer].r#final {
        let (state, until) = (
            registered[newer].cloned(),
            disputes[0].map_or(0, |dispute| dispute.end),
        );
        events.push(event(
            number,
            highest,
            until,
            Kind::Registered(Registered { state, sub: None }),
        ));
    }
    if View::are_closed(views) {
        let mut paid = Balances::default();
        for (ledger_index, state) in states.iter().enumerate() {
            let balances = state.balances.as_ref().filter(|_| was_funded[ledger_index]);
            paid.leader
                .push(balances.map_or(0, |balances| balances.leader[ledger_index]));
            paid.follower
                .push(balances.map_or(0, |balances| balances.follower[ledger_index]));
        }
        let published = agreement.state_or_first(watched.newest.as_ref()).version;
        events.push(MultiLedgerEvent {
            late: LateRefutation::detect(number + 1, lowest, published.max(highest)),
            ..event(
                number + 1,
                lowest,
                0,
                Kind::Concluded(Concluded { paid: Some(paid) }),
            )
        });
    }
    events
}
