//! Detects refutations that came too late: the dispute window ended with an older state than the published one.
//!
//! Only events can prove that a refutation was late. A `LATE` result for the watcher's own message is not proof,
//! because another guard may have registered the state first.

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _};
use tokio::task::coop::unconstrained;
use tokio_util::sync::CancellationToken;

use super::{AdjudicatorEvent, AdjudicatorEventKind, EventSubscriber, PaymentChannelId, WatchError};
use crate::wire::guard::Watched;
use state::modules::settlement::states::{canonical, sub_id};
use state::wire::settlement::{LedgerState, SubState};

/// A dispute window has ended with an outdated state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the refutation arrived too late: the dispute window ended with state {enforced} instead of state \
     {published}; check the payout"
)]
#[non_exhaustive]
pub struct LateRefutation {
    /// Number of the payment channel's first event after the window.
    pub event: u64,
    /// Version of the enforced state.
    pub enforced: u64,
    /// Version of the newest state.
    pub published: u64,
}

impl LateRefutation {
    pub(crate) fn detect(event: u64, enforced: u64, published: u64) -> Option<Self> {
        (enforced < published).then_some(Self {
            event,
            enforced,
            published,
        })
    }
}

impl From<LateRefutation> for WatchError {
    fn from(late: LateRefutation) -> Self {
        Self::Failed(late.to_string())
    }
}

/// An event for a client, the error that ends its subscription, or the event and then the error.
pub(crate) type Report = (Option<AdjudicatorEvent>, Option<LateRefutation>);

/// Checks the dispute of one payment channel or sub-channel for a late refutation.
pub(super) struct LateCheck {
    pub(super) events: Arc<dyn EventSubscriber>,
    pub(super) id: PaymentChannelId,
    /// The parent of a sub-channel; otherwise the same as `id`.
    pub(super) family: PaymentChannelId,
    /// Reads the published states.
    pub(super) record: Box<dyn Fn() -> BoxFuture<'static, Option<Watched>> + Send + Sync>,
}

impl LateCheck {
    /// Adds the result of the check to the events of `id`.
    pub(super) fn reports(self, events: BoxStream<'static, AdjudicatorEvent>) -> BoxStream<'static, Report> {
        if self.id == self.family {
            let check = Arc::new(self);
            return events.then(move |event| Arc::clone(&check).report(event)).boxed();
        }
        // A sub-channel has no event after the window, so the check waits for the parent's event.
        let late = async move { self.after_window().await }.boxed().fuse();
        let reports = stream::unfold((events, late), |(mut events, mut late)| async move {
            let report = tokio::select! {
                biased;
                event = events.next() => (Some(event?), None),
                Some(late) = &mut late => (None, Some(late)),
            };
            Some((report, (events, late)))
        });
        reports.boxed()
    }

    async fn report(self: Arc<Self>, event: AdjudicatorEvent) -> Report {
        let late = match version_at_window_end(&event) {
            Some(_) => self.after_window().await,
            None => None,
        };
        let late = late.filter(|late| late.event == event.number);
        (Some(event), late)
    }

    /// Waits for the end of the dispute window. Checking a payment channel also checks its sub-channels.
    pub(super) async fn after_window(&self) -> Option<LateRefutation> {
        let mut events = self
            .events
            .subscribe_from(CancellationToken::new(), self.family.clone(), 0)
            .await
            .ok()?;
        let (number, enforced) = loop {
            let event = events.next().await?;
            if let Some(version) = version_at_window_end(&event) {
                break (event.number, version);
            }
        };
        let kept = (self.record)().await?;
        let ledger: LedgerState = canonical(&kept.ledger?.body)?;
        let is_parent = self.id == self.family;
        let late = LateRefutation::detect(number, enforced, ledger.version).filter(|_| is_parent);
        // A newer ledger state may have settled the sub-channels.
        if late.is_some() || enforced > ledger.version {
            return late;
        }
        let states = kept.subs.into_iter().filter_map(|shown| shown.state);
        for sub in states.filter_map(|signed| canonical::<SubState>(&signed.body)) {
            let is_locked = ledger
                .subs
                .iter()
                .any(|locked| sub_id(&self.family, locked) == sub.id);
            if is_locked && (is_parent || sub.id == self.id) {
                let late =
                    LateRefutation::detect(number, self.registered_version(sub.id).await?, sub.version);
                if late.is_some() {
                    return late;
                }
            }
        }
        None
    }

    /// Returns the registered version of a sub-channel, or `None` if the events cannot be read.
    async fn registered_version(&self, sub: PaymentChannelId) -> Option<u64> {
        let mut events = self.events.subscribe(CancellationToken::new(), sub).await.ok()?;
        // A past event is ready immediately.
        match unconstrained(events.next()).now_or_never() {
            Some(event) => Some(event?.version),
            None => Some(0),
        }
    }
}

/// Returns the last registered version if `event` is the first event after the dispute window.
fn version_at_window_end(event: &AdjudicatorEvent) -> Option<u64> {
    match event.kind {
        AdjudicatorEventKind::Progressed { .. } => Some(event.version.saturating_sub(1)),
        AdjudicatorEventKind::Concluded { .. } => Some(event.version),
        AdjudicatorEventKind::Registered { .. } | AdjudicatorEventKind::LockDecided { .. } => None,
    }
}
