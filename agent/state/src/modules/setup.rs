//! The `setup` module: a channel's tickers, voters and issuers, and which rules apply from which block.
//!
//! | key | record |
//! |---|---|
//! | `now` | the active setup |
//! | `next` | the pending setup |
//! | `held` | the beat until which the pending setup waits for the [voter delay](super::voter_delay) |
//! | `untagged/{asset}` | marks a contract that is not bound to a channel, as under rules version 1 |
//!
//! Source: `docs/spec/services.md` §1.3.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use configtx::Bundle;
use configtx::policy::{Reading, SignedData};
use identity::SigningIdentity;
use prost::Message as _;
use protos::wire::common::SignatureHeader;

use super::{OrgPrincipal, RulesVersion, clock, custody, escrow, voter_delay};
use crate::account::{ChannelTag, Purpose};
use crate::identify::identify;
use crate::interface::{BlockCtx, Code, Message, Module, StateTx, key};
use crate::wire::setup::Module as ModuleEntry;
use crate::wire::setup::asset::Source;
use crate::wire::setup::setup_message::Kind;
use crate::wire::setup::{Asset, IdentitySignature, Setup, SetupMessage, SignedSetup, Voter, Windows};

pub const NAME: &str = "setup";
/// The signature purpose for a setup.
pub const SETUP: Purpose = Purpose {
    module: NAME,
    kind: "setup",
};
/// The policy that a setup must satisfy.
pub const POLICY: &str = "/Channel/Application/Admins";
/// Default minimum length of a beat, if the first setup specifies none.
pub const INTERVAL: Duration = Duration::from_secs(10);

/// Default windows, including those of `relay` sessions and the delay between `resolution` attempts.
const WINDOWS: Windows = Windows {
    payment_min_ms: 60 * MINUTE,
    payment_max_ms: 30 * 24 * 60 * MINUTE,
    relay_session_ms: 60 * MINUTE,
    relay_grace_ms: MINUTE,
    relay_claim_ms: 10 * MINUTE,
    relay_challenge_ms: 60 * MINUTE,
    relay_proof_ms: 60 * MINUTE,
    resolution_pause_ms: 10 * MINUTE,
};
const MINUTE: u64 = 60_000;
/// Maximum length of any window.
const WINDOW_MAX: Duration = Duration::from_hours(366 * 24);
pub(crate) const NOW: &[u8] = b"now";
const NEXT: &[u8] = b"next";
const HELD: &[u8] = b"held";
const ASSETS_MAX: usize = 1000;
const NAME_MAX: usize = 32;
const ADDRESS_BYTES: usize = 20;
/// Name prefix for a `modules` entry that sets an asset's minimum redemption. The asset name follows the prefix, and
/// the entry's version field holds the amount.
const SMALLEST: &str = "smallest redemption of ";

#[derive(Clone, Copy, Debug)]
pub struct Setups;

impl Module for Setups {
    fn name(&self) -> &'static str {
        NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let Some(SetupMessage {
            kind: Some(Kind::Setup(signed)),
        }) = block.rules.read(&message.data)
        else {
            return Code::Bad;
        };
        let Some(mut setup) = block.rules.read::<Setup>(&signed.body) else {
            return Code::Bad;
        };
        if !is_well_formed(&setup) || RulesVersion::of(&setup) < block.rules {
            return Code::Bad;
        }
        let last = state.read::<Setup>(NEXT).unwrap_or_else(|| block.setup.clone());
        if setup.from_block == 0 {
            let is_last = setup.sequence == last.sequence;
            setup.from_block = if is_last {
                last.from_block
            } else {
                block.number + 1
            };
        }
        if setup == last {
            return Code::Same;
        }
        if setup.sequence != last.sequence + 1 {
            return Code::OldNumber;
        }
        if setup.from_block <= block.number {
            return Code::Late;
        }
        if last.sequence > 0 && !follows(&setup, &last, block.rules) {
            return Code::Bad;
        }
        let is_sound = || {
            unknown_name(&setup, &last, block.config).is_none() && escrow::check(state, &setup, &last).is_ok()
        };
        if block.rules > RulesVersion::V1 && !is_sound() {
            return Code::Bad;
        }
        if !is_allowed(&signed, &block.channel, block.config) {
            return Code::Denied;
        }
        // This check comes last, because it may read many records. Only administrators can trigger the check.
        if custody::left_behind(state, block.setup, &setup).is_some() {
            return Code::Early;
        }
        state.write(NEXT, &setup);
        end_hold(state);
        begin_hold(state, &setup);
        state.tell("Setup", &setup);
        Code::Ok
    }
}

/// Returns the setup for this block, activating the pending setup if it is due.
pub fn in_force(state: &mut StateTx<'_>, block: u64) -> Setup {
    if let Some(next) = state.read::<Setup>(NEXT)
        && next.from_block <= block
    {
        if is_held(state, &next) {
            // The voters may have changed since the setup was submitted, so a setup that needed no delay at submission
            // may need one now.
            if held_until(state).is_none() {
                begin_hold(state, &next);
            }
            return current(state);
        }
        end_hold(state);
        if RulesVersion::of(&next) > RulesVersion::V1 {
            note_untagged(state, &next);
        }
        state.write(NOW, &next);
        state.remove(NEXT);
        return next;
    }
    current(state)
}

/// Returns the beat until which the pending setup waits for the voter delay.
pub fn held_until(state: &StateTx<'_>) -> Option<u64> {
    state.read_of(NAME, HELD)
}

fn is_held(state: &StateTx<'_>, next: &Setup) -> bool {
    match held_until(state) {
        Some(until) => clock::beat(state) < until,
        None => voter_delay::for_setup(state, &current(state), next).is_some(),
    }
}

fn begin_hold(state: &mut StateTx<'_>, next: &Setup) {
    if let Some(beats) = voter_delay::for_setup(state, &current(state), next) {
        let until = clock::beat(state) + beats;
        state.write(HELD, &until);
        voter_delay::keep_clock_running(state, until);
    }
}

fn end_hold(state: &mut StateTx<'_>) {
    if let Some(until) = held_until(state) {
        state.remove(HELD);
        voter_delay::release_clock(state, until);
    }
}

/// Marks the contracts that were deployed without a channel tag, including those added by the setup that introduces
/// tags.
fn note_untagged(state: &mut StateTx<'_>, next: &Setup) {
    let is_outside = |asset: &&Asset| matches!(asset.source, Some(Source::Outside(_)));
    if has_no_tags(&current(state)) {
        for asset in next.assets.iter().filter(is_outside) {
            state.write(&untagged_key(&asset.name), &());
        }
    }
}

/// Whether contracts deployed under this setup have no channel tag.
fn has_no_tags(setup: &Setup) -> bool {
    setup.sequence > 0 && RulesVersion::of(setup) == RulesVersion::V1
}

fn untagged_key(asset: &str) -> Vec<u8> {
    key(&[b"untagged/", asset.as_bytes()])
}

/// Whether signatures for an asset's contract omit the channel tag. `setup` may be the pending setup.
pub(super) fn is_older_than_tags(state: &StateTx<'_>, setup: &Setup, asset: &str) -> bool {
    RulesVersion::of(setup) == RulesVersion::V1
        || state.read_of::<()>(NAME, &untagged_key(asset)).is_some()
        || has_no_tags(&current(state))
}

/// Returns the active setup, or default values if the channel has no setup yet.
pub fn current(state: &StateTx<'_>) -> Setup {
    state.read_of(NAME, NOW).unwrap_or_default()
}

/// Returns the setup that will apply to an upcoming block. A new setup takes effect in that block, so an idle channel
/// has not activated it yet.
pub fn for_block(state: &StateTx<'_>, number: u64) -> Setup {
    let next = next(state).filter(|next| next.from_block <= number && !is_held(state, next));
    next.unwrap_or_else(|| current(state))
}

/// Returns the pending setup, which is ordered but not active yet.
pub fn next(state: &StateTx<'_>) -> Option<Setup> {
    state.read_of(NAME, NEXT)
}

/// Whether a setup has any version of a module.
pub(crate) fn has_module(setup: &Setup, name: &str) -> bool {
    version_of(setup, name).is_some()
}

/// Returns the version of the named entry in a setup.
pub(crate) fn version_of(setup: &Setup, name: &str) -> Option<u32> {
    let mut modules = setup.modules.iter();
    let named = modules.find(|module| module.name == name);
    named.map(|module| module.version)
}

/// Whether an entry of `modules` is a parameter that the setup's rules support, rather than a module: an asset's
/// minimum redemption or the voter delay.
pub(crate) fn is_amount(setup: &Setup, entry: &ModuleEntry) -> bool {
    let rules = RulesVersion::of(setup);
    (smallest_redemption_in(entry).is_some() && rules >= RulesVersion::V2)
        || (entry.name == voter_delay::ENTRY && rules >= RulesVersion::V3)
}

/// Parses a `modules` entry as an asset name and its minimum redemption.
pub fn smallest_redemption_in(entry: &ModuleEntry) -> Option<(&str, u64)> {
    Some((entry.name.strip_prefix(SMALLEST)?, u64::from(entry.version)))
}

/// Builds the `modules` entry for an asset's minimum redemption.
pub fn smallest_redemption(asset: &str, amount: u32) -> ModuleEntry {
    ModuleEntry {
        name: format!("{SMALLEST}{asset}"),
        version: amount,
    }
}

/// Returns the initial setup of a new channel: no named tickers, the built-in modules under the latest rules, and
/// payment windows from one hour to 30 days.
pub fn defaults() -> Setup {
    let module = |name: &str| ModuleEntry {
        name: name.to_owned(),
        version: 1,
    };
    let mut setup = Setup {
        sequence: 1,
        modules: [
            super::asset::NAME,
            clock::NAME,
            super::settlement::NAME,
            super::resolution::NAME,
            super::relay::NAME,
        ]
        .map(module)
        .into(),
        interval_ms: millis(INTERVAL),
        windows: Some(WINDOWS),
        ..Setup::default()
    };
    RulesVersion::NEWEST.name_in(&mut setup);
    setup
}

/// Returns the windows of a setup, with defaults for unspecified ones.
pub fn windows(setup: &Setup) -> Windows {
    let named = setup.windows.unwrap_or_default();
    let or = |named: u64, default: u64| if named == 0 { default } else { named };
    Windows {
        payment_min_ms: named.payment_min_ms,
        payment_max_ms: named.payment_max_ms,
        relay_session_ms: or(named.relay_session_ms, WINDOWS.relay_session_ms),
        relay_grace_ms: or(named.relay_grace_ms, WINDOWS.relay_grace_ms),
        relay_claim_ms: or(named.relay_claim_ms, WINDOWS.relay_claim_ms),
        relay_challenge_ms: or(named.relay_challenge_ms, WINDOWS.relay_challenge_ms),
        relay_proof_ms: or(named.relay_proof_ms, WINDOWS.relay_proof_ms),
        resolution_pause_ms: or(named.resolution_pause_ms, WINDOWS.resolution_pause_ms),
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Signs an encoded setup as an administrator.
pub fn sign(identity: &SigningIdentity, channel: &ChannelTag, body: &[u8]) -> IdentitySignature {
    let header = SignatureHeader {
        creator: identity.serialized().clone(),
        nonce: Bytes::copy_from_slice(&rand::random::<[u8; 24]>()),
    };
    let signature_header = Bytes::from(header.encode_to_vec());
    let signed = signed_bytes(channel, &signature_header, body);
    IdentitySignature {
        signature: identity.sign(&signed).into(),
        signature_header,
    }
}

/// Returns the message that submits a setup.
///
/// A channel's first setup falls under rules version 1, which has no wrapper. Fabric's peers then read the last signature
/// as the payload of an action ([`protos::peer_data`]). The message therefore ends with a signature that has no signer,
/// and whose bytes are an empty endorsed action.
pub fn message(mut signed: SignedSetup) -> SetupMessage {
    signed.signatures.push(IdentitySignature {
        signature_header: Bytes::new(),
        signature: Bytes::from_static(b"\x0a\x00"),
    });
    SetupMessage {
        kind: Some(Kind::Setup(signed)),
    }
}

/// Returns the bytes that an administrator signs, including its signature header.
fn signed_bytes(channel: &ChannelTag, signature_header: &[u8], body: &[u8]) -> Vec<u8> {
    [signature_header, &SETUP.signed_bytes(channel, body)].concat()
}

/// Whether enough administrators of `config` have signed a setup.
pub(crate) fn is_allowed(signed: &SignedSetup, channel: &ChannelTag, config: &Bundle) -> bool {
    let signatures = signed.signatures.iter().filter_map(|signature| {
        let header = SignatureHeader::decode(signature.signature_header.clone()).ok()?;
        let data = signed_bytes(channel, &signature.signature_header, &signed.body);
        Some((header.creator, data, &signature.signature))
    });
    let signatures: Vec<_> = signatures.collect();
    let signatures = signatures.iter().map(|(identity, data, signature)| SignedData {
        identity,
        data,
        signature,
    });
    satisfies_with_x509(POLICY, signatures, config)
}

/// Returns whether the X.509 signatures satisfy the policy. Idemix signatures do not count, because policies accept a
/// proof that was copied to another pseudonym, and the orderers' intake check for copied proofs does not cover
/// signatures inside a message.
fn satisfies_with_x509<'a>(
    policy: &str,
    signatures: impl Iterator<Item = SignedData<'a>>,
    config: &Bundle,
) -> bool {
    let x509: Vec<_> = signatures
        .filter(|signed| identify(config, signed.identity).is_some())
        .collect();
    // All agents must reach one verdict, whatever their release.
    let policy = config.policy(policy);
    policy.is_some_and(|policy| policy.is_satisfied_in(Reading::Legacy, &x509))
}

fn is_well_formed(setup: &Setup) -> bool {
    let modules: Vec<_> = setup.modules.iter().map(|module| &module.name).collect();
    let assets: Vec<_> = setup.assets.iter().map(|asset| &asset.name).collect();
    let voters: Vec<_> = setup.voters.iter().map(|voter| &voter.organisation).collect();
    let has = |name: &str| modules.iter().any(|module| *module == name);
    let windows = windows(setup);
    let others = [
        windows.relay_session_ms,
        windows.relay_grace_ms,
        windows.relay_claim_ms,
        windows.relay_challenge_ms,
        windows.relay_proof_ms,
        windows.resolution_pause_ms,
    ];
    has(clock::NAME)
        && has(super::asset::NAME)
        && !has(NAME)
        && [&modules, &assets, &voters, &setup.tickers.iter().collect()]
            .iter()
            .all(|names| is_set(names))
        && setup.assets.len() <= ASSETS_MAX
        && setup.assets.iter().all(is_asset)
        && setup.interval_ms > 0
        && (1..=windows.payment_max_ms).contains(&windows.payment_min_ms)
        && windows.payment_max_ms <= millis(WINDOW_MAX)
        && others.iter().all(|window| *window <= millis(WINDOW_MAX))
        && setup.voters.iter().all(is_voter)
}

fn is_set(names: &[&String]) -> bool {
    names.iter().collect::<BTreeSet<_>>().len() == names.len() && names.iter().all(|name| !name.is_empty())
}

fn is_voter(voter: &Voter) -> bool {
    voter.power > 0 && matches!(voter.release_key.len(), 0 | ADDRESS_BYTES)
}

fn is_asset(asset: &Asset) -> bool {
    let is_name = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let source = match &asset.source {
        Some(Source::Issuer(issuer)) => !issuer.organisation.is_empty(),
        Some(Source::Outside(outside)) => outside.contract.len() == ADDRESS_BYTES,
        None => false,
    };
    source
        && (1..=NAME_MAX).contains(&asset.name.len())
        && asset.name.bytes().all(is_name)
        && asset.name != super::asset::NEXT
        && asset.unit.len() <= NAME_MAX
}

/// Returns the first name whose organisation is not in the channel. Previously named organisations are exempt, since
/// they may have left. Under newer rules the same name can refer to a different organisation.
pub fn unknown_name<'a>(setup: &'a Setup, last: &Setup, config: &Bundle) -> Option<&'a str> {
    let [rules, last_rules] = [setup, last].map(RulesVersion::of);
    let before: Vec<_> = names(last)
        .map(|name| OrgPrincipal::of(name, last_rules).organisation)
        .collect();
    names(setup).find(|name| {
        let principal = OrgPrincipal::of(name, rules);
        !before.contains(&principal.organisation) && !principal.is_in(config)
    })
}

/// Returns the ticker or voter entry for `organisation` if that entry requires a role that the agent's identity,
/// `creator`, lacks.
pub fn missing_role<'a>(
    setup: &'a Setup,
    organisation: &str,
    creator: &[u8],
    config: &Bundle,
) -> Option<&'a str> {
    let voters = setup.voters.iter().map(|voter| &voter.organisation);
    let mut names = setup.tickers.iter().chain(voters).map(String::as_str);
    names.find(|name| {
        let principal = OrgPrincipal::of(name, RulesVersion::of(setup));
        principal.organisation == organisation && !principal.has_role(creator, config)
    })
}

/// Returns all organisation names in a setup.
fn names(setup: &Setup) -> impl Iterator<Item = &str> {
    let issuers = setup.assets.iter().filter_map(|asset| match &asset.source {
        Some(Source::Issuer(issuer)) => Some(&issuer.organisation),
        _ => None,
    });
    let voters = setup.voters.iter().map(|voter| &voter.organisation);
    setup
        .tickers
        .iter()
        .chain(voters)
        .chain(issuers)
        .map(String::as_str)
}

/// Returns whether `setup` may follow `last`. The beat interval and asset units cannot change, because open windows and
/// balances depend on them. An issuer's limit and role can change.
fn follows(setup: &Setup, last: &Setup, rules: RulesVersion) -> bool {
    let is_kept = |old: &Asset| {
        let new = setup.assets.iter().find(|new| new.name == old.name);
        new.is_some_and(|new| {
            let same_source = match (&new.source, &old.source) {
                (Some(Source::Issuer(new)), Some(Source::Issuer(old))) => {
                    let [new, old] = [new, old].map(|issuer| OrgPrincipal::of(&issuer.organisation, rules));
                    new.organisation == old.organisation
                }
                (new, old) => new == old,
            };
            same_source && new.unit == old.unit
        })
    };
    setup.interval_ms == last.interval_ms && last.assets.iter().all(is_kept)
}

/// Returns the organisations that tick. These are the setup's tickers that are still in the config, with the orderer
/// organisations as the fallback.
pub fn tickers(setup: &Setup, config: &Bundle) -> BTreeSet<String> {
    let rules = RulesVersion::of(setup);
    let named = setup.tickers.iter().map(|name| OrgPrincipal::of(name, rules));
    let present = named.filter(|ticker| ticker.is_in(config));
    let present: BTreeSet<_> = present.map(|ticker| ticker.organisation.to_owned()).collect();
    // Under rules version 1 the clock halts permanently once all named tickers have left.
    if !present.is_empty() || (rules == RulesVersion::V1 && !setup.tickers.is_empty()) {
        return present;
    }
    let organisations = config.orderer().organizations.values();
    organisations.map(|org| org.msp_id.clone()).collect()
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protos::wire::common::{Block, ConfigUpdateEnvelope};

    use super::{Bundle, Bytes, Code, SignatureHeader, SignedData, satisfies_with_x509};
    use crate::modules::Rules;
    use crate::testing::Chain;

    #[test]
    fn first_setup_is_accepted_and_harmless_to_peers() {
        let mut chain = Chain::bare(Rules::default());
        let envelope = chain.signed_setup(&chain.setup());
        let data = protos::envelope::Opened::open(envelope.clone()).unwrap().data;
        assert!(!protos::peer_data::is_fatal(&data));
        assert_eq!(chain.send(vec![envelope]), [Code::Ok]);
    }

    fn idemix_vector(file: &str) -> Bytes {
        let path = format!("{}/../../tests/vectors/idemix/{file}", env!("CARGO_MANIFEST_DIR"));
        std::fs::read(path).unwrap().into()
    }

    #[test]
    fn idemix_admin_signature_does_not_count() {
        let config = Bundle::from_block(&Block::decode(idemix_vector("genesis.block")).unwrap()).unwrap();
        let update = ConfigUpdateEnvelope::decode(idemix_vector("update-admin.pb")).unwrap();
        let admin = &update.signatures[0];
        let header = SignatureHeader::decode(admin.signature_header.clone()).unwrap();
        let data = [&admin.signature_header[..], &update.config_update[..]].concat();
        let signed = SignedData {
            identity: &header.creator,
            data: &data,
            signature: &admin.signature,
        };
        let policy = "/Channel/Application/IdemixOrg/Admins";
        config.policies().evaluate(policy, &[signed]).unwrap();
        assert!(!satisfies_with_x509(policy, std::iter::once(signed), &config));
    }
}
