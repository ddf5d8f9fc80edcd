//! Sessions, which are opened with fixed terms, kept until fully settled, and then deleted.

use std::collections::BTreeSet;
use std::iter::once;
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::sampling::uncommitted_key;
use super::services::is_offered;
use super::terms::terms_key;
use super::{
    NAME, OPEN_SESSION, decode_signed_extended, difficulty, emit_event, outcome, service, staked, stakes,
    terms,
};
use crate::account::Account;
use crate::interface::{BlockCtx, Code, StateTx, key};
use crate::modules::{RulesVersion, asset, setup};
use crate::wire::asset::Order;
use crate::wire::relay::relay_event::Kind;
use crate::wire::relay::{
    OpenSession, SampledSessionOrder, Service, SessionHeader, SessionOrder, SessionTerms, Settled,
};

/// Maximum number of suppliers per session.
pub const SUPPLIERS_MAX: usize = 16;
/// Maximum number of challengers per session, in addition to the application.
pub const CHALLENGERS_MAX: usize = 16;
/// An account's roles in a session, in the order in which its sessions are listed.
const APPLICATION: u8 = 0;
const SUPPLIER: u8 = 1;
/// How long the outcome of a session is kept.
const RETENTION: Duration = Duration::from_hours(24);
/// Maximum number of sessions deleted at the end of a block.
const FORGOTTEN_MAX: usize = 100;

pub(super) fn open(state: &mut StateTx<'_>, order: &Order, block: &BlockCtx<'_>) -> Result<(), Code> {
    let (application, open) = read(order, block.rules)?;
    if !is_well_formed(&open) {
        return Err(Code::Bad);
    }
    asset::count_order(state, application, open.number)?;
    let service = service(state, &open.service).ok_or(Code::Unknown)?;
    let mut suppliers = open.suppliers.iter();
    if !suppliers.all(|supplier| is_offered(state, &open.service, supplier)) {
        return Err(Code::Unknown);
    }
    let suppliers = open.suppliers.len() as u64;
    let free = staked(state, application, &service.asset).free();
    let amount = if open.amount == 0 { free } else { open.amount };
    let share = amount / suppliers;
    if amount > free || share < service.price {
        return Err(Code::InsufficientFunds);
    }
    stakes::reserve(state, application, &service.asset, share * suppliers)?;
    let difficulty_max = open.difficulty_max;
    let header = header(application, open, service, share, block);
    store(state, &header);
    if block.rules >= RulesVersion::V3 {
        store_terms(state, &header, difficulty_max);
    }
    emit_event(state, &header.id, None, Kind::Opened(header.clone()));
    asset::check_order(order, OPEN_SESSION, block)
}

/// Decodes the order. Version 1 always reserves the entire free stake.
fn read(order: &Order, rules: RulesVersion) -> Result<(Account, SampledSessionOrder), Code> {
    if rules == RulesVersion::V1 {
        decode_signed_extended::<OpenSession, _>(&order.account, &order.body, rules)
    } else {
        decode_signed_extended::<SessionOrder, _>(&order.account, &order.body, rules)
    }
}

fn is_well_formed(open: &SampledSessionOrder) -> bool {
    let (suppliers, challengers) = (&open.suppliers, &open.challengers);
    let is_account = |bytes: &Bytes| Account::from_bytes(bytes).is_ok();
    let are_different = suppliers.iter().collect::<BTreeSet<_>>().len() == suppliers.len();
    (1..=SUPPLIERS_MAX).contains(&suppliers.len())
        && challengers.len() <= CHALLENGERS_MAX
        && suppliers.iter().chain(challengers).all(is_account)
        && are_different
}

/// Builds the session header, which later changes to the service or the setup do not affect.
fn header(
    application: Account,
    open: SampledSessionOrder,
    service: Service,
    share: u64,
    block: &BlockCtx<'_>,
) -> SessionHeader {
    let windows = setup::windows(block.setup);
    let mut last = block.beat;
    let mut next_end = |millis: u64| {
        last += block.beats(Duration::from_millis(millis));
        last
    };
    SessionHeader {
        id: session_id(application, open.number),
        application: application.to_bytes(),
        service: open.service,
        asset: service.asset,
        price: service.price,
        bond: service.bond,
        share,
        suppliers: open.suppliers,
        challengers: open.challengers,
        start: block.beat,
        session_end: next_end(windows.relay_session_ms),
        grace_end: next_end(windows.relay_grace_ms),
        claim_end: next_end(windows.relay_claim_ms),
        challenge_end: next_end(windows.relay_challenge_ms),
        proof_end: next_end(windows.relay_proof_ms),
    }
}

/// Returns the ID of the session that the order with this number opens.
pub fn session_id(application: Account, number: u64) -> Bytes {
    let hash = Sha256::new()
        .chain_update(application.0)
        .chain_update(number.to_be_bytes());
    Bytes::copy_from_slice(&hash.finalize())
}

fn session_key(id: &[u8]) -> Vec<u8> {
    key(&[b"session/", id])
}

/// Returns the session's index key for each participant.
fn part_keys(header: &SessionHeader) -> Vec<Vec<u8>> {
    let part = |account: &Bytes, role: u8| key(&[b"of/", account, &[role], &header.id]);
    let suppliers = header.suppliers.iter().map(|account| part(account, SUPPLIER));
    once(part(&header.application, APPLICATION))
        .chain(suppliers)
        .collect()
}

/// Returns the beats at which part of a session may have to be settled.
fn due_beats(header: &SessionHeader) -> [u64; 3] {
    [header.claim_end, header.challenge_end, header.proof_end].map(|last| last + 1)
}

fn store(state: &mut StateTx<'_>, header: &SessionHeader) {
    state.write(&session_key(&header.id), header);
    for key in part_keys(header) {
        state.write(&key, &0u64);
    }
    for beat in due_beats(header) {
        state.set_due(beat, &header.id);
    }
}

fn store_terms(state: &mut StateTx<'_>, header: &SessionHeader, difficulty_max: u64) {
    let terms = SessionTerms::new(header, difficulty(state, &header.service), difficulty_max);
    state.write(&terms_key(&header.id), &terms);
    if terms.is_sampled() {
        for supplier in &header.suppliers {
            state.write(&uncommitted_key(supplier, &header.id), &0u64);
        }
    }
}

/// Looks up a session that is not fully settled.
pub fn session(state: &StateTx<'_>, id: &[u8]) -> Option<SessionHeader> {
    state.read_of(NAME, &session_key(id))
}

/// Returns up to `max` unsettled sessions in which the account is the application or a supplier. Sessions that the
/// account pays for come first, because other accounts can open any number of sessions with this account as a supplier.
pub fn sessions_of(state: &StateTx<'_>, account: Account, max: usize) -> Vec<SessionHeader> {
    let found = state.list_of::<u64>(NAME, &key(&[b"of/", &account.0]), max);
    let header = |(suffix, _): (Vec<u8>, u64)| {
        let (role, id) = suffix.split_first()?;
        // An account that is its own supplier is indexed twice.
        session(state, id).filter(|header| *role == APPLICATION || header.application != account.0[..])
    };
    found.into_iter().filter_map(header).collect()
}

/// Removes a fully settled session, so that it no longer keeps the clock running.
pub(super) fn end_if_settled(state: &mut StateTx<'_>, header: &SessionHeader, block: &BlockCtx<'_>) {
    let mut suppliers = header.suppliers.iter();
    let is_settled = |supplier: &Bytes| {
        let supplier = Account::from_bytes(supplier);
        supplier.is_ok_and(|supplier| outcome(state, &header.id, supplier).is_some())
    };
    if !suppliers.all(is_settled) {
        return;
    }
    state.remove(&session_key(&header.id));
    // Removing a missing key would change the digests computed under older rules.
    if terms(state, &header.id) != SessionTerms::default() {
        state.remove(&terms_key(&header.id));
    }
    for key in part_keys(header) {
        state.remove(&key);
    }
    for beat in due_beats(header) {
        state.cancel_due(beat, &header.id);
    }
    let until = header.proof_end + block.beats(RETENTION);
    state.write(&key(&[b"until/", &until.to_be_bytes(), &header.id]), &0u64);
}

/// Deletes session outcomes whose retention period has passed.
pub(super) fn forget_old(state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
    for (beat_and_id, _) in state.list::<u64>(b"until/", FORGOTTEN_MAX) {
        let Some((until, id)) = beat_and_id.split_first_chunk() else {
            continue;
        };
        if u64::from_be_bytes(*until) >= block.beat {
            return;
        }
        for (supplier, _) in state.list::<Settled>(&key(&[b"settled/", id]), SUPPLIERS_MAX) {
            state.remove(&key(&[b"settled/", id, &supplier]));
        }
        state.remove(&key(&[b"until/", &beat_and_id]));
    }
}
