//! Derives the messages to submit to the two ledgers of a swap channel from their states alone.

use bytes::Bytes;

use super::channel::Channel;
use super::view::{View, Views};
use crate::wire::swaps::Watched;
use state::account::AccountKey;
use state::modules::swap_channel::{Agreement, CLOSE, WAIVE};
use state::wire::settlement::{Closer, Part, Signed};
use state::wire::swap_channel::swap_channel_message::Kind;
use state::wire::swap_channel::{Dispute, Register, Waive};

/// Messages, each with the index of its ledger.
pub(super) type Duties = Vec<(usize, Kind)>;

/// Returns the duties of a watcher, which refutes old states and keeps both ledgers in sync. A watcher has no key, so
/// it never initiates a close.
pub(super) fn for_watcher(agreement: &Agreement, watched: &Watched, views: &Views) -> Duties {
    let register = |ledger_index: usize| {
        let closer = views[1 - ledger_index]
            .as_ref()
            .and_then(|there| there.dispute()?.closer.as_ref());
        Some((
            ledger_index,
            register(agreement, watched, views, ledger_index, closer)?,
        ))
    };
    (0..2).filter_map(register).collect()
}

/// Returns the duties of a member, which opens and watches its own swap channel. The member's arbitrators handle
/// closing.
pub(super) fn for_member(channel: &Channel, views: &Views) -> Duties {
    let mut duties = for_watcher(&channel.agreement, &channel.watched(), views);
    if let Some(params) = channel.signed_params().filter(|_| !channel.has_stopped()) {
        let is_unopened = |ledger_index: &usize| {
            views[*ledger_index]
                .as_ref()
                .is_some_and(|view| view.channel.is_none())
        };
        duties.extend(
            (0..2)
                .filter(is_unopened)
                .map(|ledger_index| (ledger_index, Kind::Open(params.clone()))),
        );
    }
    duties
}

/// Whether the member has to start the dispute on the ledger at `ledger_index`, because the watcher cannot copy one from the other ledger.
pub(super) fn must_close(channel: &Channel, views: &Views, ledger_index: usize) -> bool {
    // A final state needs no close request. After a rollback the member may have a newer state, which does need a close
    // request.
    let is_copied = |dispute: &Dispute| {
        dispute.closer.is_some()
            || register(&channel.agreement, &channel.watched(), views, ledger_index, None).is_some()
    };
    let other = views[1 - ledger_index].as_ref().and_then(View::dispute);
    channel.record.is_closing && !other.is_some_and(is_copied)
}

/// Returns the member's close request, unless the ledger at `ledger_index` already has a dispute.
pub(super) fn close_request(
    channel: &Channel,
    key: &AccountKey,
    views: &Views,
    ledger_index: usize,
) -> Option<Kind> {
    let agreement = &channel.agreement;
    let closer = Closer {
        part: channel.part.into(),
        signature: agreement.sign(key, CLOSE, agreement.id()),
    };
    views[ledger_index]
        .as_ref()
        .filter(|here| here.dispute().is_none())?;
    register(agreement, &channel.watched(), views, ledger_index, Some(&closer))
}

/// Returns the leader's waiver for the ledger at `ledger_index`, if it is due.
pub(super) fn waiver(
    channel: &Channel,
    key: &AccountKey,
    views: &Views,
    ledger_index: usize,
) -> Option<Kind> {
    let dispute = views[ledger_index]
        .as_ref()
        .filter(|here| !here.is_closed())?
        .dispute()?;
    let id = channel.agreement.id();
    (dispute.last > dispute.end && can_waive(channel, views)).then(|| {
        Kind::Waive(Waive {
            id: id.clone(),
            signature: channel.agreement.sign(key, WAIVE, id),
        })
    })
}

/// Returns whether the leader can waive its extra time after the window. Waiving is safe once both ledgers have the
/// last state that the leader will ever sign.
fn can_waive(channel: &Channel, views: &Views) -> bool {
    let has_last = |view: &View| {
        channel.agreement.state_or_first(view.registered()).version == channel.last_signed().version
    };
    channel.part == Part::Leader
        && channel.record.is_closing
        && !channel.record.is_restored
        && views.iter().all(|view| view.as_ref().is_some_and(has_last))
}

/// Returns the message that registers a state or dispute that is missing from the ledger at `ledger_index`, if one is
/// due.
fn register(
    agreement: &Agreement,
    watched: &Watched,
    views: &Views,
    ledger_index: usize,
    closer: Option<&Closer>,
) -> Option<Kind> {
    let here = views[ledger_index].as_ref()?;
    let copy = views[1 - ledger_index].as_ref().and_then(View::registered);
    if here.is_closed() {
        return None;
    }
    let version = |state: Option<&Signed>| agreement.state_or_first(state).version;
    let is_late = here.dispute().is_some_and(|dispute| here.beat > dispute.end);
    // After the window, a locally held state might reach only this ledger. The permit stays secret unless it is needed
    // to copy a state.
    let (signed, permit) = if is_late || version(copy) > version(watched.newest.as_ref()) {
        (copy, watched.permit.clone())
    } else {
        (watched.newest.as_ref(), Bytes::new())
    };
    let state = agreement.state_or_first(signed);
    let is_due = match (&here.channel, here.dispute()) {
        (Some(channel), Some(dispute)) => {
            let is_permitted = !permit.is_empty() && here.beat <= dispute.last_beat(&state, channel.place);
            state.version > version(here.registered()) && (!is_late || is_permitted)
        }
        (Some(_), None) => closer.is_some() || state.r#final,
        (None, _) => closer.is_some(),
    };
    is_due.then(|| {
        Kind::Register(Register {
            params: agreement.body().clone(),
            closer: closer.filter(|_| here.dispute().is_none()).cloned(),
            state: signed.cloned(),
            permit,
        })
    })
}
