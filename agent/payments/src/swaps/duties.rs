//! What has to be sent to the two ledgers of a swap channel, from their states alone.

use bytes::Bytes;

use super::channel::Channel;
use crate::wire::swaps::Watched;
use state::account::AccountKey;
use state::modules::swap_channel::{Agreement, CLOSE, WAIVE};
use state::wire::settlement::{Closer, Part, Signed};
use state::wire::swap_channel::swap_channel_message::Kind;
use state::wire::swap_channel::{Dispute, Register, SwapChannel, Waive};

/// What one ledger has of a swap channel.
#[derive(Clone, Debug)]
pub(super) struct View {
    pub(super) beat: u64,
    pub(super) channel: Option<SwapChannel>,
}

/// None for a ledger that cannot be read.
pub(super) type Views = [Option<View>; 2];

/// Messages, each with the place of its ledger.
pub(super) type Duties = Vec<(usize, Kind)>;

impl View {
    /// Stays when the money is paid out.
    pub(super) fn dispute(&self) -> Option<&Dispute> {
        self.channel.as_ref()?.dispute.as_ref()
    }

    pub(super) fn registered(&self) -> Option<&Signed> {
        self.channel.as_ref()?.registered()
    }

    pub(super) fn is_closed(&self) -> bool {
        self.channel.as_ref().is_some_and(|channel| channel.is_closed)
    }

    pub(super) fn are_funded(views: &Views) -> bool {
        let is_funded = |view: &Self| view.channel.is_some() && !view.is_closed();
        views.iter().all(|view| view.as_ref().is_some_and(is_funded))
    }

    pub(super) fn are_closed(views: &Views) -> bool {
        views
            .iter()
            .all(|view| view.as_ref().is_some_and(Self::is_closed))
    }
}

/// Those of a guard: it answers old states and keeps both ledgers in step. It has no key, and so closes nothing by itself.
pub(super) fn of_guard(agreement: &Agreement, watched: &Watched, views: &Views) -> Duties {
    registers(agreement, watched, None, views)
}

/// Those of a member: the same, and opening and closing.
pub(super) fn of_member(channel: &Channel, key: &AccountKey, views: &Views) -> Duties {
    let agreement = &channel.agreement;
    let closer = channel.record.is_closing.then(|| Closer {
        part: channel.part.into(),
        signature: agreement.sign(key, CLOSE, agreement.id()),
    });
    let mut duties = registers(agreement, &channel.watched(), closer.as_ref(), views);
    let params = channel.signed_params().filter(|_| !channel.has_stopped());
    let can_waive = can_waive(channel, views);
    for (place, view) in views.iter().enumerate() {
        let Some(view) = view.as_ref().filter(|view| !view.is_closed()) else {
            continue;
        };
        if let (Some(params), None) = (params, &view.channel) {
            duties.push((place, Kind::Open(params.clone())));
        }
        if can_waive && view.dispute().is_some_and(|dispute| dispute.last > dispute.end) {
            let waive = Waive {
                id: agreement.id().clone(),
                signature: agreement.sign(key, WAIVE, agreement.id()),
            };
            duties.push((place, Kind::Waive(waive)));
        }
    }
    duties
}

/// The leader needs no time after the window once both ledgers have the last state that it will ever sign.
fn can_waive(channel: &Channel, views: &Views) -> bool {
    let has_last = |view: &View| {
        channel.agreement.state_or_first(view.registered()).version == channel.last_signed().version
    };
    channel.part == Part::Leader
        && channel.record.is_closing
        && !channel.record.is_restored
        && views.iter().all(|view| view.as_ref().is_some_and(has_last))
}

fn registers(agreement: &Agreement, watched: &Watched, closer: Option<&Closer>, views: &Views) -> Duties {
    let register = |place: usize| {
        let (here, there) = (views[place].as_ref()?, views[1 - place].as_ref());
        let closer = closer.or_else(|| there?.dispute()?.closer.as_ref());
        let copy = there.and_then(View::registered);
        Some((
            place,
            Kind::Register(register(agreement, watched, here, closer, copy)?),
        ))
    };
    (0..2).filter_map(register).collect()
}

/// What one ledger lacks. `copy` is the state that the other one has.
fn register(
    agreement: &Agreement,
    watched: &Watched,
    here: &View,
    closer: Option<&Closer>,
    copy: Option<&Signed>,
) -> Option<Register> {
    if here.is_closed() {
        return None;
    }
    let version = |state: Option<&Signed>| agreement.state_or_first(state).version;
    let is_late = here.dispute().is_some_and(|dispute| here.beat > dispute.end);
    // After the window a state of one's own might reach this ledger alone. The permit stays secret unless a copy needs it.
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
    is_due.then(|| Register {
        params: agreement.body().clone(),
        closer: closer.filter(|_| here.dispute().is_none()).cloned(),
        state: signed.cloned(),
        permit,
    })
}
