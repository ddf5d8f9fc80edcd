//! The `swap_channel` module: one ledger's half of a payment channel that holds funds on two ordering channels.
//!
//! Neither ledger can read the other, so watchers copy states between them. A state that is registered in the last beat
//! of one window needs extra time on the other ledger, and that time must not benefit the party that withheld the
//! state.
//!
//! ```text
//! Register      W                      4 W                              8 W
//!    ├─ anybody ─┼─ with the leader's ──┼─ with the permit, if the ──────┼─> paid out
//!                        permit                 leader gains on this ledger
//! ```
//!
//! | key | record |
//! |---|---|
//! | `chan/{id}` | [`SwapChannel`], kept permanently so that watchers can see what the other ledger needs, and so that it cannot be reopened |
//! | `of/{account}{id}` | an empty index entry, while the swap channel holds funds of that account |
//!
//! Source: `docs/spec/services.md` §2.9.

mod agreement;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;

use super::quota::Quota;
use super::settlement::states::Id;
use super::{RulesVersion, asset, setup};
use crate::account::Account;
use crate::interface::{BlockCtx, Code, Message, Module, StateTx, key};
use crate::wire::settlement::{Closer, Part, Signed};
use crate::wire::setup::Setup;
use crate::wire::swap_channel::swap_channel_message::Kind;
use crate::wire::swap_channel::{Dispute, Register, State, SwapChannel, SwapChannelMessage, Waive};

pub use agreement::{Agreement, CLOSE, OPEN, PERMIT, STATE, WAIVE};

pub const NAME: &str = "swap_channel";
/// Number of windows during which a state can be copied: one for a watcher to start the dispute on the other ledger,
/// two for that ledger's window on a clock at half speed, and one to copy the state back.
const LATE_WINDOWS: u64 = 4;
/// Number of windows until the payout. The ledger on which the leader gains keeps accepting a state until every
/// deadline on the other ledger has passed, so a leaked permit costs the leader nothing.
const LAST_WINDOWS: u64 = 8;
/// Quota for cancellations, which are stored permanently. An honest member needs one cancellation per failed opening.
const CANCELLATIONS: Quota = Quota {
    kind: "cancelled",
    max: 100_000,
};
const PARTS: [Part; 2] = [Part::Leader, Part::Follower];

#[derive(Clone, Copy, Debug)]
pub struct SwapChannels;

impl Module for SwapChannels {
    fn name(&self) -> &'static str {
        NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        if !is_in_force(block.setup) {
            return Code::Unknown;
        }
        let read: Option<SwapChannelMessage> = block.rules.read(&message.data);
        let result = match read.and_then(|read| read.kind) {
            Some(Kind::Open(params)) => open(state, &params, block),
            Some(Kind::Register(shown)) => register(state, shown, message, block),
            Some(Kind::Waive(request)) => waive(state, &request, block),
            None => Err(Code::Bad),
        };
        result.err().unwrap_or(Code::Ok)
    }

    fn due(&self, state: &mut StateTx<'_>, id: &[u8], _block: &BlockCtx<'_>) {
        if let Some(channel) = find(state, id).filter(|channel| !channel.is_closed) {
            let paid = pay(state, channel);
            assert_eq!(
                paid,
                Ok(()),
                "a state should distribute exactly the funds that the module holds"
            );
        }
    }
}

/// Whether this setup enables swap channels.
pub fn is_in_force(setup: &Setup) -> bool {
    setup::has_module(setup, NAME) && RulesVersion::of(setup) > RulesVersion::V1
}

/// Returns this ledger's record of a swap channel.
pub fn find(state: &StateTx<'_>, id: &[u8]) -> Option<SwapChannel> {
    state.read_of(NAME, &key(&[b"chan/", id]))
}

/// Returns the IDs of the first `max` swap channels that belong to `account` and hold funds on this ledger.
pub fn ids_of(state: &StateTx<'_>, account: Account, max: usize) -> Vec<Id> {
    let listed = state.list_of::<()>(NAME, &key(&[b"of/", &account.0]), max);
    listed.into_iter().map(|(id, ())| id.into()).collect()
}

impl SwapChannel {
    /// Returns the asset and amount held on this ledger.
    pub(super) fn held(&self) -> Option<(String, u64)> {
        let agreement = Agreement::read(&self.params).filter(|_| !self.is_closed)?;
        let ledger_index = self.place as usize;
        let amount = *agreement.first().sums()?.get(ledger_index)?;
        Some((agreement.ledgers().get(ledger_index)?.asset.clone(), amount))
    }

    /// Whether the swap channel was closed on this ledger before it was opened.
    pub fn is_cancelled(&self) -> bool {
        self.is_closed && self.dispute.as_ref().is_some_and(|dispute| dispute.end == 0)
    }

    /// Returns the latest state registered on this ledger.
    pub fn registered(&self) -> Option<&Signed> {
        self.dispute.as_ref()?.state.as_ref()
    }
}

/// Parses params that include this ledger, and builds the initial record.
fn read(params: &Bytes, block: &BlockCtx<'_>) -> Result<(Agreement, SwapChannel), Code> {
    let agreement = Agreement::read(params).ok_or(Code::Bad)?;
    let mut ledger_indexes = (0..).zip(agreement.tags());
    let (ledger_index, _) = ledger_indexes
        .find(|(_, tag)| **tag == block.channel)
        .ok_or(Code::Bad)?;
    let channel = SwapChannel {
        id: agreement.id().clone(),
        params: params.clone(),
        place: ledger_index,
        ..SwapChannel::default()
    };
    Ok((agreement, channel))
}

fn open(state: &mut StateTx<'_>, params: &Signed, block: &BlockCtx<'_>) -> Result<(), Code> {
    let (agreement, channel) = read(&params.body, block)?;
    let ledger_index = channel.place as usize;
    let ledger = &agreement.ledgers()[ledger_index];
    let windows = setup::windows(block.setup);
    let [shortest, longest] = [windows.payment_min_ms, windows.payment_max_ms]
        .map(|millis| block.beats(Duration::from_millis(millis)));
    let is_known = block.setup.assets.iter().any(|asset| asset.name == ledger.asset);
    if !is_known || !(shortest..=longest).contains(&ledger.window) {
        return Err(Code::Bad);
    }
    if find(state, &channel.id).is_some() {
        return Err(Code::Same);
    }
    for part in PARTS {
        let account = agreement.account(part);
        asset::take(
            state,
            account,
            &ledger.asset,
            agreement.first().of(part)[ledger_index],
        )?;
        state.write(&key(&[b"of/", &account.0, &channel.id]), &());
    }
    if !agreement.is_complete(OPEN, params) {
        return Err(Code::BadSignature);
    }
    store(state, &channel);
    Ok(())
}

fn register(
    state: &mut StateTx<'_>,
    shown: Register,
    message: &Message,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    let (agreement, unopened) = read(&shown.params, block)?;
    let read_state = |signed| agreement.read_state(signed).ok_or(Code::Bad);
    let newer = shown.state.as_ref().map(read_state).transpose()?;
    let Some(mut channel) = find(state, agreement.id()) else {
        cancel(state, &agreement, unopened, shown.closer)?;
        return CANCELLATIONS.charge(state, message, block);
    };
    if channel.is_closed {
        return Err(Code::Late);
    }
    let is_final = newer.as_ref().is_some_and(|newer| newer.r#final);
    let mut dispute = if let Some(dispute) = channel.dispute.take() {
        let kept = agreement.state_or_first(dispute.state.as_ref()).version;
        let newer = newer.filter(|newer| newer.version > kept).ok_or(Code::Same)?;
        if block.beat > dispute.end {
            let last = dispute.last_beat(&newer, channel.place);
            if shown.permit.is_empty() || block.beat > last {
                return Err(Code::Late);
            }
            check(agreement.is_signed_by(Part::Leader, PERMIT, &channel.id, &shown.permit))?;
        }
        dispute
    } else {
        let closer = (!is_final).then(|| check_closer(&agreement, shown.closer));
        let window = agreement.ledgers()[channel.place as usize].window;
        begin(block.beat, window, closer.transpose()?)
    };
    check(
        shown
            .state
            .iter()
            .all(|signed| agreement.is_complete(STATE, signed)),
    )?;
    dispute.state = shown.state;
    state.set_due(dispute.last + 1, &channel.id);
    channel.dispute = Some(dispute);
    if is_final {
        return pay(state, channel);
    }
    store(state, &channel);
    Ok(())
}

/// Closes a swap channel that was never opened on this ledger, which invalidates its signatures.
fn cancel(
    state: &mut StateTx<'_>,
    agreement: &Agreement,
    mut channel: SwapChannel,
    closer: Option<Closer>,
) -> Result<(), Code> {
    channel.dispute = Some(Dispute {
        closer: Some(check_closer(agreement, closer)?),
        ..Dispute::default()
    });
    channel.is_closed = true;
    store(state, &channel);
    Ok(())
}

fn begin(beat: u64, window: u64, closer: Option<Closer>) -> Dispute {
    Dispute {
        end: beat + window,
        late_end: beat + LATE_WINDOWS * window,
        last: beat + LAST_WINDOWS * window,
        closer,
        state: None,
    }
}

impl Dispute {
    /// Returns the last beat at which a state can be registered with the permit on the ledger at index `ledger_index`.
    pub fn last_beat(&self, state: &State, ledger_index: u32) -> u64 {
        if state.leader_gains_on == ledger_index {
            self.last
        } else {
            self.late_end
        }
    }
}

fn check_closer(agreement: &Agreement, closer: Option<Closer>) -> Result<Closer, Code> {
    let closer = closer.ok_or(Code::NoRequest)?;
    let part = Part::try_from(closer.part).map_err(|_| Code::Bad)?;
    check(agreement.is_signed_by(part, CLOSE, agreement.id(), &closer.signature))?;
    Ok(closer)
}

fn check(is_signed: bool) -> Result<(), Code> {
    is_signed.then_some(()).ok_or(Code::BadSignature)
}

fn waive(state: &mut StateTx<'_>, waive: &Waive, block: &BlockCtx<'_>) -> Result<(), Code> {
    let mut channel = find(state, &waive.id).ok_or(Code::Unknown)?;
    let agreement = Agreement::read(&channel.params).ok_or(Code::Bad)?;
    let dispute = channel.dispute.as_mut().ok_or(Code::Early)?;
    if channel.is_closed || dispute.last == dispute.end {
        return Err(Code::Same);
    }
    check(agreement.is_signed_by(Part::Leader, WAIVE, &waive.id, &waive.signature))?;
    state.cancel_due(dispute.last + 1, &waive.id);
    (dispute.late_end, dispute.last) = (dispute.end, dispute.end);
    if block.beat > dispute.end {
        return pay(state, channel);
    }
    state.set_due(dispute.last + 1, &waive.id);
    store(state, &channel);
    Ok(())
}

/// Pays each party its balance on this ledger according to the registered state.
fn pay(state: &mut StateTx<'_>, mut channel: SwapChannel) -> Result<(), Code> {
    let agreement = Agreement::read(&channel.params).ok_or(Code::Bad)?;
    let ledger_index = channel.place as usize;
    let balances = agreement.state_or_first(channel.registered()).balances;
    let balances = balances.ok_or(Code::Bad)?;
    for part in PARTS {
        let account = agreement.account(part);
        let amount = balances.of(part)[ledger_index];
        asset::give(state, account, &agreement.ledgers()[ledger_index].asset, amount)?;
        state.remove(&key(&[b"of/", &account.0, &channel.id]));
    }
    if let Some(dispute) = &channel.dispute {
        state.cancel_due(dispute.last + 1, &channel.id);
    }
    channel.is_closed = true;
    store(state, &channel);
    Ok(())
}

fn store(state: &mut StateTx<'_>, channel: &SwapChannel) {
    state.write(&key(&[b"chan/", &channel.id]), channel);
    state.tell("SwapChannel", channel);
}
