//! Registering states on the channel. The first request to close starts a dispute, and the latest version of each state
//! wins.

use super::states::{CLOSE, LEDGER_STATE, SUB_STATE, canonical, sub_id};
use super::{dispute, emit_event, expire_events, payment_channel};
use crate::account::{ChannelTag, Claim};
use crate::interface::{BlockCtx, Code, StateTx};
use crate::wire::settlement::adjudicator_event::Kind;
use crate::wire::settlement::{
    Close, Dispute, LedgerState, Params, Part, PaymentChannel, Register, Registered, ShownSub, SubState,
};

use prost::Message as _;

/// The decoded states of a `Register`.
struct SubmittedStates {
    ledger: Option<LedgerState>,
    subs: Vec<SubState>,
}

impl SubmittedStates {
    /// Returns `None` if any of the states is invalid for this payment channel.
    fn read(register: &Register, channel: &PaymentChannel, params: &Params) -> Option<Self> {
        let ledger = match &register.ledger {
            Some(signed) => {
                let ledger: LedgerState = canonical(&signed.body)?;
                Some(ledger).filter(|ledger| ledger.is_well_formed(params, &channel.held))
            }
            None => None,
        };
        let read_sub = |shown: &ShownSub| {
            let state: SubState = canonical(&shown.state.as_ref()?.body)?;
            let is_well_formed = state.is_well_formed(&register.id, shown.sub.as_ref()?, params.assets.len());
            is_well_formed.then_some(state)
        };
        let subs = register.subs.iter().map(read_sub).collect::<Option<Vec<_>>>()?;
        (ledger.is_some() == register.ledger.is_some()).then_some(Self { ledger, subs })
    }
}

pub(super) fn register(
    state: &mut StateTx<'_>,
    register: &Register,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    let mut channel = payment_channel(state, &register.id).ok_or(Code::Unknown)?;
    let params = channel.params.clone().ok_or(Code::Unknown)?;
    let is_over = |dispute: &Dispute| dispute.paid || block.beat > dispute.end;
    if channel.dispute.as_ref().is_some_and(is_over) {
        return Err(Code::Late);
    }
    let shown = SubmittedStates::read(register, &channel, &params).ok_or(Code::Bad)?;
    let is_new = channel.dispute.is_none();
    let ends = shown.ledger.as_ref().is_some_and(LedgerState::ends);
    if is_new && !ends && register.closer.is_none() {
        return Err(Code::NoRequest);
    }
    let asked = register.closer.as_ref().filter(|_| is_new && !ends);
    let mut claims = Vec::new();
    if asked.is_some() {
        claims.push(close_claim(&params, register).ok_or(Code::BadSignature)?);
    }
    claims.extend(state_claims(&params, register).ok_or(Code::BadSignature)?);
    if !claims.iter().all(|claim| block.is_good(claim)) {
        return Err(Code::BadSignature);
    }
    let dispute = channel
        .dispute
        .get_or_insert_with(|| dispute::begin(state, &register.id, &params, block));
    let changed = take_newer(dispute, shown, &register.id);
    if dispute.ledger.as_ref().is_some_and(LedgerState::ends) {
        return dispute::pay(state, &register.id, channel, block);
    }
    let until = dispute.end;
    let version = dispute.ledger.as_ref().map_or(0, |ledger| ledger.version);
    dispute::store(state, &register.id, &channel);
    if is_new || changed.ledger {
        let registered = Registered {
            state: register.ledger.clone().filter(|_| changed.ledger),
            sub: None,
        };
        let id = &register.id;
        emit_event(state, (id, id), version, until, Kind::Registered(registered));
    }
    for index in changed.subs {
        let shown = &register.subs[index];
        let registered = Registered {
            state: shown.state.clone(),
            sub: shown.sub.clone(),
        };
        let id = sub_id(&register.id, shown.sub.as_ref().ok_or(Code::Bad)?);
        let version = dispute_version(&channel, &id);
        // A sub-channel has no closing event. The retention period outlasts the dispute window.
        expire_events(state, &id, block);
        emit_event(
            state,
            (&id, &register.id),
            version,
            until,
            Kind::Registered(registered),
        );
    }
    Ok(())
}

fn dispute_version(channel: &PaymentChannel, id: &[u8]) -> u64 {
    let subs = channel.dispute.iter().flat_map(|dispute| &dispute.subs);
    subs.filter(|sub| sub.id == id)
        .map(|sub| sub.version)
        .max()
        .unwrap_or(0)
}

/// The changes that a `Register` made.
struct StateChanges {
    ledger: bool,
    /// Positions of the updated sub-channels in the message.
    subs: Vec<usize>,
}

/// Stores the newer states and ignores the rest. Discards the state of a sub-channel that the latest ledger state does
/// not lock. If a later one locks it again, the sub-channel starts from its first state.
fn take_newer(dispute: &mut Dispute, shown: SubmittedStates, id: &[u8]) -> StateChanges {
    let kept = dispute.ledger.as_ref().map_or(0, |ledger| ledger.version);
    let newer = shown.ledger.filter(|ledger| ledger.version > kept);
    let is_newer = newer.is_some();
    if is_newer {
        dispute.ledger = newer;
    }
    let ledger = dispute.ledger.iter();
    let locked: Vec<_> = ledger
        .flat_map(|ledger| &ledger.subs)
        .map(|sub| sub_id(id, sub))
        .collect();
    dispute.subs.retain(|sub| locked.contains(&sub.id));
    let mut changed = Vec::new();
    for (index, sub) in shown.subs.into_iter().enumerate() {
        if !locked.contains(&sub.id) {
            continue;
        }
        match dispute.subs.iter_mut().find(|kept| kept.id == sub.id) {
            Some(kept) if kept.version >= sub.version => continue,
            Some(kept) => *kept = sub,
            None => dispute.subs.push(sub),
        }
        changed.push(index);
    }
    StateChanges {
        ledger: is_newer,
        subs: changed,
    }
}

fn close_claim(params: &Params, register: &Register) -> Option<Claim> {
    let closer = register.closer.as_ref()?;
    let account = params.account(Part::try_from(closer.part).ok()?)?;
    let channel = ChannelTag(params.channel.as_ref().try_into().ok()?);
    let close = Close {
        id: register.id.clone(),
    };
    Claim::new(
        CLOSE,
        &channel,
        account,
        &close.encode_to_vec(),
        &closer.signature,
    )
}

/// Returns both signatures of each state.
fn state_claims(params: &Params, register: &Register) -> Option<Vec<Claim>> {
    let mut claims = Vec::new();
    if let Some(ledger) = &register.ledger {
        claims.extend(params.claims(LEDGER_STATE, ledger)?);
    }
    for shown in &register.subs {
        claims.extend(params.claims(SUB_STATE, shown.state.as_ref()?)?);
    }
    Some(claims)
}

pub(super) fn claims(params: &Params, register: &Register) -> Option<Vec<Claim>> {
    let mut claims = state_claims(params, register)?;
    claims.extend(close_claim(params, register));
    Some(claims)
}
