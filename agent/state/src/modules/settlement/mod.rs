//! The `settlement` module: payment channels and their disputes.
//!
//! | key | record |
//! |---|---|
//! | `chan/{id}` | [`PaymentChannel`], until it is fully paid out |
//! | `closed/{id}` | the last beat at which the payment channel could be reopened, kept until that beat has passed |
//! | `until/{beat}{id}` | expiry index of these records, ordered by beat |
//! | `revealed/{hash}` | the beat of the reveal; kept for [`REVEAL_RETENTION`] since rules version 3 |
//! | `forget/{beat}{hash}` | expiry index of the reveals, ordered by beat |
//! | `events/{beat}{id}` | since version 3: how long replicas keep the events of a closed payment channel or sub-channel |
//!
//! ```text
//!            Register: a request to close, or a final state           end of the window: Conclude
//! Open ──> open ──────────────> dispute: newer states replace older ──────────> paid ──> locks decided ──> deleted
//!                                        └── a final state pays immediately ─────^
//! ```
//!
//! Source: `docs/spec/services.md` §2.5.

mod app;
mod dispute;
pub mod nim;
mod register;
pub mod states;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::{RulesVersion, asset, setup};
use crate::account::{Account, ChannelTag, Claim};
use crate::interface::{BlockCtx, Code, Message, Module, StateTx, Writes, key, record_key};
use crate::wire::settlement::adjudicator_event;
use crate::wire::settlement::settlement_message::Kind;
use crate::wire::settlement::{
    AdjudicatorEvent, Open, Opened, Params, Part, PaymentChannel, Reveal, Revealed, SettlementMessage,
};

pub use app::{App, is_forced};
use states::{OPEN, canonical, channel_id};

pub const NAME: &str = "settlement";
/// Name of the event that carries a revealed preimage.
pub const REVEALED: &str = "Revealed";
/// How far in advance a payment channel can be signed.
pub const OPEN_MAX: Duration = Duration::from_hours(30 * 24);
/// How long a reveal is kept: twice the longest dispute window. Reveals are free and have no quota, since a quota could
/// prevent a member from claiming a lock.
pub const REVEAL_RETENTION: Duration = Duration::from_hours(2 * 366 * 24);

/// How long the events of a closed payment channel are kept. Its members read them to learn the outcome.
pub const EVENT_RETENTION: Duration = REVEAL_RETENTION;

/// Apps that every agent has, since rules version 3.
const BUILT_IN_APPS: [&dyn App; 1] = [&nim::Nim];
const PREIMAGE_BYTES: usize = 32;
/// Maximum number of closed IDs deleted at the end of a block.
const FORGOTTEN_MAX: usize = 100;

#[derive(Clone, Default)]
pub struct Settlement {
    apps: Vec<Arc<dyn App>>,
}

impl Settlement {
    /// Adds a game or contract whose moves can be forced in a dispute. It is available while the setup lists it among
    /// its modules as `settlement/NAME`.
    #[must_use]
    pub fn with_app(mut self, app: impl App + 'static) -> Self {
        self.apps.push(Arc::new(app));
        self
    }

    /// Returns the channel's active version of the named app. Under rules version 1, if the setup lists no version,
    /// each agent uses the version in its own binary.
    fn app(&self, name: &str, block: &BlockCtx<'_>) -> Option<&dyn App> {
        let listed = setup::version_of(block.setup, &format!("{NAME}/{name}"));
        let is_active = |app: &dyn App| match listed {
            Some(version) => app.version() == version,
            None => block.rules == RulesVersion::V1,
        };
        let mut apps = self.apps(block.rules);
        apps.find(|app| app.name() == name && is_active(*app))
    }

    /// The program's own apps come first, so they replace built-in apps of the same name.
    fn apps(&self, rules: RulesVersion) -> impl Iterator<Item = &dyn App> {
        let built_in: &[&dyn App] = if rules >= RulesVersion::V3 {
            &BUILT_IN_APPS
        } else {
            &[]
        };
        self.apps.iter().map(|app| &**app).chain(built_in.iter().copied())
    }
}

impl Module for Settlement {
    fn name(&self) -> &'static str {
        NAME
    }

    fn has_app(&self, name: &str, version: u32) -> bool {
        let mut apps = self.apps(RulesVersion::NEWEST);
        apps.any(|app| app.name() == name && app.version() == version)
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let result = match read(message, block.rules) {
            Some(Kind::Open(open)) => self.open(state, &open, block),
            Some(Kind::Register(register)) => register::register(state, &register, block),
            Some(Kind::Move(moved)) => self.force_move(state, &moved, block),
            Some(Kind::Conclude(conclude)) => dispute::conclude(state, &conclude.id, block),
            Some(Kind::Reveal(reveal)) => self::reveal(state, &reveal, block),
            None => Err(Code::Bad),
        };
        result.err().unwrap_or(Code::Ok)
    }

    fn end_of_block(&self, state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
        for id in take_expired(state, b"until/", block) {
            state.remove(&key(&[b"closed/", &id]));
        }
        for hash in take_expired(state, b"forget/", block) {
            state.remove(&key(&[b"revealed/", &hash]));
        }
        take_expired(state, b"events/", block);
    }

    fn claims(&self, state: &StateTx<'_>, message: &Message, _channel: &ChannelTag) -> Vec<Claim> {
        let claims = match read(message, RulesVersion::V1) {
            Some(Kind::Open(open)) => open_claims(&open),
            Some(Kind::Register(register)) => {
                let channel = payment_channel(state, &register.id);
                channel.and_then(|channel| register::claims(&channel.params?, &register))
            }
            _ => None,
        };
        claims.unwrap_or_default()
    }
}

/// Removes the entries of `index` whose last beat has passed, and returns their IDs.
fn take_expired(state: &mut StateTx<'_>, index: &[u8], block: &BlockCtx<'_>) -> Vec<Vec<u8>> {
    let mut ids = Vec::new();
    for (beat_and_id, _) in state.list::<u64>(index, FORGOTTEN_MAX) {
        let Some((until, id)) = beat_and_id.split_first_chunk() else {
            continue;
        };
        if u64::from_be_bytes(*until) >= block.beat {
            break;
        }
        state.remove(&key(&[index, &beat_and_id]));
        ids.push(id.to_vec());
    }
    ids
}

/// Lets replicas delete the events about `id` after [`EVENT_RETENTION`].
fn expire_events(state: &mut StateTx<'_>, id: &[u8], block: &BlockCtx<'_>) {
    if block.rules >= RulesVersion::V3 {
        let until = block.beat + block.beats(EVENT_RETENTION);
        state.write(&key(&[b"events/", &until.to_be_bytes(), id]), &());
    }
}

/// Returns the hashes and IDs whose events expire with the writes of a block.
pub(crate) fn expired_subjects(writes: &Writes) -> BTreeSet<&[u8]> {
    let removed = |area: &[u8]| {
        let prefix = record_key(NAME, area);
        let records = writes.range(prefix.clone()..);
        let records = records.map_while(move |(key, value)| Some((key.strip_prefix(&prefix[..])?, value)));
        records.filter_map(|(key, value)| value.is_none().then_some(key))
    };
    let ids = removed(b"events/").filter_map(|beat_and_id| beat_and_id.get(size_of::<u64>()..));
    removed(b"revealed/").chain(ids).collect()
}

fn read(message: &Message, rules: RulesVersion) -> Option<Kind> {
    rules.read::<SettlementMessage>(&message.data)?.kind
}

fn open_claims(open: &Open) -> Option<Vec<Claim>> {
    let signed = open.params.as_ref()?;
    let params: Params = canonical(&signed.body)?;
    Some(params.claims(OPEN, signed)?.into())
}

/// Returns the stored record of a payment channel.
pub fn payment_channel(state: &StateTx<'_>, id: &[u8]) -> Option<PaymentChannel> {
    state.read_of(NAME, &key(&[b"chan/", id]))
}

/// Returns the params of all payment channels of an account.
pub fn channels_of(state: &StateTx<'_>, account: Account) -> Vec<Params> {
    // Scan in slices by the first ID byte, because the total number of channels can far exceed this account's channels.
    // IDs are hashes, so the slices have similar sizes.
    let some = |first: u8| state.list_of::<PaymentChannel>(NAME, &key(&[b"chan/", &[first]]), usize::MAX);
    let all = (0..=u8::MAX).flat_map(some);
    let params = all.filter_map(|(_, channel)| channel.params);
    params
        .filter(|params| params.part_of(account).is_some())
        .collect()
}

/// Whether a payment channel is closed while its `Open` could still be replayed.
pub fn is_closed(state: &StateTx<'_>, id: &[u8]) -> bool {
    let until: Option<u64> = state.read_of(NAME, &key(&[b"closed/", id]));
    until.is_some()
}

/// Returns the beat at which the preimage of `hash` was revealed.
pub fn revealed_at(state: &StateTx<'_>, hash: &[u8]) -> Option<u64> {
    state.read_of(NAME, &key(&[b"revealed/", hash]))
}

fn reveal(state: &mut StateTx<'_>, reveal: &Reveal, block: &BlockCtx<'_>) -> Result<(), Code> {
    if reveal.preimage.len() != PREIMAGE_BYTES {
        return Err(Code::Bad);
    }
    let hash = Sha256::digest(&reveal.preimage);
    if revealed_at(state, &hash).is_some() {
        return Err(Code::Same);
    }
    state.write(&key(&[b"revealed/", &hash]), &block.beat);
    if block.rules >= RulesVersion::V3 {
        let until = block.beat + block.beats(REVEAL_RETENTION);
        state.write(&key(&[b"forget/", &until.to_be_bytes(), &hash]), &());
    }
    let revealed = Revealed {
        preimage: reveal.preimage.clone(),
        beat: block.beat,
    };
    state.tell(REVEALED, &revealed);
    Ok(())
}

impl Settlement {
    fn open(&self, state: &mut StateTx<'_>, open: &Open, block: &BlockCtx<'_>) -> Result<(), Code> {
        let signed = open.params.as_ref().ok_or(Code::Bad)?;
        let params: Params = canonical(&signed.body).ok_or(Code::Bad)?;
        if !self.is_possible(&params, block) {
            return Err(Code::Bad);
        }
        if params.open_until > block.beat + block.beats(OPEN_MAX) {
            return Err(Code::Early);
        }
        if block.beat > params.open_until {
            return Err(Code::Late);
        }
        let id = channel_id(&params);
        if is_closed(state, &id) || payment_channel(state, &id).is_some() {
            return Err(Code::Same);
        }
        let first = params.first.clone().unwrap_or_default();
        for part in [Part::Leader, Part::Follower] {
            let account = params.account(part).ok_or(Code::Bad)?;
            for (asset, amount) in std::iter::zip(&params.assets, first.of(part)) {
                asset::take(state, account, asset, *amount)?;
            }
        }
        let claims = params.claims(OPEN, signed).ok_or(Code::BadSignature)?;
        if !claims.iter().all(|claim| block.is_good(claim)) {
            return Err(Code::BadSignature);
        }
        let channel = PaymentChannel {
            held: first.sums().ok_or(Code::Bad)?,
            params: Some(params.clone()),
            dispute: None,
        };
        state.write(&key(&[b"chan/", &id]), &channel);
        let opened = Opened { params: Some(params) };
        emit_event(state, (&id, &id), 0, 0, adjudicator_event::Kind::Opened(opened));
        Ok(())
    }

    fn is_possible(&self, params: &Params, block: &BlockCtx<'_>) -> bool {
        let windows = block.setup.windows.unwrap_or_default();
        let [shortest, longest] = [windows.payment_min_ms, windows.payment_max_ms]
            .map(|millis| block.beats(Duration::from_millis(millis)));
        let is_known = |name: &String| block.setup.assets.iter().any(|asset| asset.name == *name);
        params.is_well_formed(&block.channel)
            && (shortest..=longest).contains(&params.window)
            && params.assets.iter().all(is_known)
            && params
                .app
                .as_ref()
                .is_none_or(|app| self.app(&app.name, block).is_some())
    }
}

/// Emits an event for `id`, which belongs to the payment channel `family`.
fn emit_event(
    state: &mut StateTx<'_>,
    (id, family): (&Bytes, &Bytes),
    version: u64,
    until: u64,
    kind: adjudicator_event::Kind,
) {
    let event = AdjudicatorEvent {
        id: id.clone(),
        family: family.clone(),
        version,
        until,
        kind: Some(kind),
    };
    state.tell("AdjudicatorEvent", &event);
}
