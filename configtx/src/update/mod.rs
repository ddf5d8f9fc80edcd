//! Computes the changes in a config update, checks its signatures and builds the resulting config.
//!
//! ```text
//! bytes -> Update -> delta: read set and versions hold? -> authorize: policies over the signatures
//!                                                              '-> overlay the config, rebuild -> Outcome
//! ```
//!
//! This module is never stricter than Fabric: it recomputes the configs in committed blocks (`docs/spec/rules.md` §7),
//! and a different result would be a fork. Additional intake checks are in [`validator`](crate::validator).

mod error;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use identity::SignerName;
use prost::Message;
use protos::ConfigSeq;
use protos::limits::{check_elements, contents};
use protos::wire::common::{
    Config, ConfigGroup, ConfigSignature, ConfigUpdate, ConfigUpdateEnvelope, SignatureHeader,
};

use crate::limits::SIGNATURES;
use crate::policy::{Policy, PolicyTree, Reading};
use crate::tree::{Element, Key, Kind, MissingMember, Tree, check_key};
use crate::unknown_field::{self, UnknownField};
use crate::{Bundle, outline};
use identity::{AnyIdentity, IdentityError, MspManager};
use protos::decode::{decode, decode_part, first_mistyped};

use error::SHOWN_MAX;
pub use error::{Denied, Set, UnmetPolicy, UpdateError};

/// If the old or the new config contains this value, empty mod policies are filled in.
const FILLS_MOD_POLICIES: &str = "/Channel/Orderer/Capabilities";
pub(crate) const FILLED_MOD_POLICY: &str = "Admins";

/// A field of `common.ConfigSignature`.
const SIGNATURE_HEADER: u32 = 1;

/// Updates with more elements are authorised before they are decoded. Smaller ones take a few megabytes at most.
const SMALL_ELEMENTS_MAX: usize = 2000;

/// The limit on policy rules times signers for an update that is not committed yet, about a second of CPU time. It allows
/// 1,000 signers in a config in which several organisations have the largest allowed policies.
const WORK_MAX: u64 = 1 << 27;

/// Maximum number of signers that are validated to explain a refusal.
const VALIDATED_MAX: usize = 32;
/// A reason can quote the sender's input.
const REASON_CHARS_MAX: usize = 500;

/// A `common.ConfigUpdateEnvelope` whose signatures are validated and counted without allocating memory.
#[derive(Message)]
struct EnvelopeOutline {
    #[prost(bytes = "bytes", tag = "1")]
    config_update: Bytes,
    #[prost(message, repeated, tag = "2")]
    signatures: Vec<()>,
}

/// A flattened config update that has not yet been compared with a config.
#[derive(Clone, Debug)]
pub struct Update {
    channel: String,
    /// The serialized `common.ConfigUpdate`, which the signatures cover.
    signed: Bytes,
    read_set: Tree,
    write_set: Tree,
    /// The serialized `common.ConfigUpdateEnvelope`. Its signatures are decoded one at a time.
    envelope: Bytes,
}

/// An element that an update writes.
#[derive(Clone, Copy, Debug)]
pub struct Change<'a> {
    pub key: &'a Key,
    /// The element in the current config. `None` if the update adds it.
    pub old: Option<&'a Element>,
    /// The element in the write set.
    pub new: &'a Element,
}

/// The result of applying an update.
#[derive(Clone, Debug, PartialEq)]
pub struct Outcome {
    /// The new config, with the next sequence number.
    pub config: Config,
    /// Elements that the update writes but the new config omits, because no group lists them. Intake rejects such an
    /// update, but it is accepted in a committed block.
    pub lost: Vec<Key>,
}

/// Whether an update must already satisfy its policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Signatures {
    Required,
    /// Signatures are still being collected. The policies must exist nevertheless.
    Incomplete,
}

/// The signers of an update.
#[derive(Clone, Debug)]
pub struct Signers {
    /// Number of signatures on the update.
    pub given: usize,
    /// The distinct identities whose signatures are valid, in order.
    pub accepted: Vec<AnyIdentity>,
    /// Why the first few other signatures were skipped.
    skipped: Vec<String>,
}

impl Update {
    /// Decodes a serialized `common.ConfigUpdateEnvelope`, the payload of a `CONFIG_UPDATE` message.
    pub fn read(data: Bytes) -> Result<Self, UpdateError> {
        let signed = signed_part(&data)?;
        let update = decode::<ConfigUpdate>(signed.clone()).map_err(undecodable("config update"))?;
        Self::new(update, signed, data)
    }

    fn new(update: ConfigUpdate, signed: Bytes, envelope: Bytes) -> Result<Self, UpdateError> {
        Ok(Self {
            channel: update.channel_id,
            read_set: flatten(Set::Read, update.read_set.as_ref())?,
            write_set: flatten(Set::Write, update.write_set.as_ref())?,
            envelope,
            signed,
        })
    }

    /// Combines [`read`](Self::read) and [`apply`](Self::apply) for an update of any size. Uses no more memory than the
    /// current config unless the signatures authorise a change, and limits the cost of evaluating policies.
    ///
    /// Policies govern only existing elements, and a new element is lost unless an existing group changes to list it. A
    /// large update is therefore first decoded without its new elements. If the remainder changes nothing, the outcome
    /// is the unchanged config with one lost element. This can differ from the outcome of `apply`, so the caller must
    /// reject an outcome with lost elements.
    pub fn read_and_apply(data: Bytes, current: &Bundle) -> Result<(Self, Outcome), UpdateError> {
        let signed = signed_part(&data)?;
        let is_large = check_elements(&signed, usize::MAX, SMALL_ELEMENTS_MAX).is_err()
            || outline::has_mistyped_entry(&signed);
        let Some(root) = current.config().channel_group.as_ref().filter(|_| is_large) else {
            let update = Self::read(data)?;
            let outcome = update.apply_within(current, WORK_MAX)?;
            return Ok((update, outcome));
        };
        let outline = outline::update(&signed, root).map_err(undecodable("config update"))?;
        let existing = Self::new(outline.message, signed, data.clone())?;
        let delta = match (existing.delta(current), outline.skipped) {
            (Err(UpdateError::NoEffect), Some(lost)) => {
                let mut unchanged = outcome(&[], current.tree(), current.sequence())?;
                unchanged.lost.push(lost);
                return Ok((existing, unchanged));
            }
            (delta, _) => delta?,
        };
        let signers = existing.signers(current.msps())?;
        authorize(&delta, &signers, current, WORK_MAX)?;

        let update = Self::read(data)?;
        let delta = update.delta(current)?;
        authorize(&delta, &signers, current, WORK_MAX)?;
        let outcome = outcome(&delta, current.tree(), current.sequence())?;
        Ok((update, outcome))
    }

    /// Like [`read_and_apply`](Self::read_and_apply), but accepts an update that only lacks signatures.
    pub(crate) fn read_and_preview(data: Bytes, current: &Bundle) -> Result<(Self, Outcome), UpdateError> {
        match Self::read_and_apply(data.clone(), current) {
            Err(UpdateError::Denied(denied) | UpdateError::IdemixDisabled(denied))
                if denied.unmet.iter().all(|policy| policy.exists) =>
            {
                let update = Self::read(data)?;
                let outcome = outcome(&update.delta(current)?, current.tree(), current.sequence())?;
                Ok((update, outcome))
            }
            result => result,
        }
    }

    /// Whether the versions in `data`, a serialized `common.ConfigUpdateEnvelope`, fit `current`, which they never do
    /// once the update is committed. Decodes only the elements that exist, and verifies no signature.
    pub fn is_based_on(data: &Bytes, current: &Bundle) -> bool {
        let existing = || {
            let signed = signed_part(data).ok()?;
            let outline = outline::update(&signed, current.config().channel_group.as_ref()?).ok()?;
            Self::new(outline.message, signed, data.clone()).ok()
        };
        existing().is_some_and(|existing| existing.delta(current).is_ok())
    }

    pub fn channel(&self) -> &str {
        &self.channel
    }

    /// The write set, including unchanged members of written groups.
    pub fn write_set(&self) -> &Tree {
        &self.write_set
    }

    /// Returns an unknown field that decoding would drop.
    pub fn unknown_field(&self) -> Option<UnknownField> {
        unknown_field::in_update(&self.signed)
    }

    /// Whether the update, its envelope or a signature header has a field with the wrong wire type.
    pub fn has_mistyped_field(&self) -> bool {
        first_mistyped::<ConfigUpdateEnvelope>(&self.envelope).is_some()
            || first_mistyped::<ConfigUpdate>(&self.signed).is_some()
            || self
                .signature_headers()
                .any(|header| first_mistyped::<SignatureHeader>(&header).is_some())
    }

    /// The serialized identities of all signatures, whether or not they verify.
    pub(crate) fn creators(&self) -> impl Iterator<Item = Bytes> {
        self.signature_headers()
            .flat_map(decode::<SignatureHeader>)
            .map(|header| header.creator)
    }

    fn signature_headers(&self) -> impl Iterator<Item = Bytes> {
        contents(&self.envelope, SIGNATURES)
            .map(|signature| contents(signature, SIGNATURE_HEADER).last().unwrap_or_default())
            .map(|header| self.envelope.slice_ref(header))
    }

    /// Checks the update and its signatures against `current`, and computes the new config. Does not validate the new
    /// config.
    pub fn apply(&self, current: &Bundle) -> Result<Outcome, UpdateError> {
        match self.apply_within(current, u64::MAX) {
            // Fabric v3.1.6 skips some Idemix signatures, which in other releases hide a later one of the same pseudonym.
            Err(denied @ UpdateError::Denied(_)) if current.msps().has_idemix() => {
                let mut counts =
                    |signer: &AnyIdentity, signature: &[u8]| signer.check_idemix_request(signature).is_ok();
                let (delta, signers) = (
                    self.delta(current)?,
                    self.signers_where(current.msps(), &mut counts)?,
                );
                authorize(&delta, &signers, current, u64::MAX).or(Err(denied))?;
                Ok(outcome(&delta, current.tree(), current.sequence())?)
            }
            result => result,
        }
    }

    fn apply_within(&self, current: &Bundle, work: u64) -> Result<Outcome, UpdateError> {
        let delta = self.delta(current)?;
        authorize(&delta, &self.signers(current.msps())?, current, work)?;
        Ok(outcome(&delta, current.tree(), current.sequence())?)
    }

    /// Checks that all readings authorise an update that [`apply`](Self::apply) has accepted, for which one is enough.
    pub(crate) fn check_readings_agree(&self, current: &Bundle) -> Result<(), UpdateError> {
        let delta = self.delta(current)?;
        if !is_disputed(&delta, current) {
            return Ok(());
        }
        let signers = self.signers(current.msps())?;
        Reading::all(true).try_for_each(|reading| authorize_in(reading, &delta, &signers, current, WORK_MAX))
    }

    /// Returns the changed elements: those in the write set that the read set does not have at the same version. Checks
    /// the channel, read set, versions and mod policy syntax.
    pub fn delta<'a>(&'a self, current: &'a Bundle) -> Result<Vec<Change<'a>>, UpdateError> {
        if self.channel != current.channel_id().as_str() {
            return Err(UpdateError::Channel {
                found: self.channel.clone(),
                expected: current.channel_id().clone(),
            });
        }
        self.delta_in(current.tree())
    }

    fn delta_in<'a>(&'a self, tree: &'a Tree) -> Result<Vec<Change<'a>>, UpdateError> {
        self.check_read_set(tree)?;
        let is_read = |key: &Key, new: &Element| {
            let read = self.read_set.get(key);
            read.is_some_and(|read| read.version == new.version)
        };
        let written = self.write_set.iter().filter(|(key, new)| !is_read(key, new));
        let old = |key| tree.get(key);
        let delta: Vec<_> = written
            .map(|(key, new)| Change {
                key,
                new,
                old: old(key),
            })
            .collect();
        if delta.is_empty() {
            return Err(UpdateError::NoEffect);
        }
        delta.iter().try_for_each(Change::check)?;
        Ok(delta)
    }

    fn check_read_set(&self, tree: &Tree) -> Result<(), UpdateError> {
        for (key, read) in self.read_set.iter() {
            let element = key.clone();
            let Some(current) = tree.get(key) else {
                return Err(UpdateError::ReadMissing { element });
            };
            if current.version != read.version {
                return Err(UpdateError::ReadVersion {
                    element,
                    found: read.version,
                    current: current.version,
                });
            }
        }
        Ok(())
    }

    /// Verifies each signature individually, and skips invalid ones.
    ///
    /// # Errors
    /// Fails if a signature header does not decode, which invalidates the whole update.
    pub fn signers(&self, msps: &MspManager) -> Result<Signers, UpdateError> {
        self.signers_where(msps, &mut |_, _| true)
    }

    /// Returns the first reason that intake refuses a verified Idemix signature.
    pub(crate) fn refused_idemix_signer(
        &self,
        msps: &MspManager,
    ) -> Result<Option<IdentityError>, UpdateError> {
        let mut refused = None;
        self.signers_where(msps, &mut |signer, signature| {
            refused = refused
                .take()
                .or_else(|| signer.check_idemix_request(signature).err());
            true
        })?;
        Ok(refused)
    }

    /// Like [`signers`](Self::signers), but a verified signature counts only if `counts` returns true for it.
    fn signers_where(
        &self,
        msps: &MspManager,
        counts: &mut dyn FnMut(&AnyIdentity, &[u8]) -> bool,
    ) -> Result<Signers, UpdateError> {
        let mut given = 0;
        let mut accepted = Vec::new();
        let mut counted = BTreeSet::new();
        let mut verified = BTreeSet::new();
        let mut skipped = Vec::new();
        let mut skip = |index: usize, reason: &dyn Display| {
            if skipped.len() < SHOWN_MAX {
                let reason = reason.to_string();
                skipped.push(format!(
                    "signature {index} is invalid: {reason:.REASON_CHARS_MAX$}"
                ));
            }
        };
        let mut message = SignedMessage::new(&self.signed);
        for (index, encoded) in contents(&self.envelope, SIGNATURES).enumerate() {
            given += 1;
            let one = decode::<ConfigSignature>(self.envelope.slice_ref(encoded))
                .map_err(undecodable("config update envelope"))?;
            let header = decode::<SignatureHeader>(one.signature_header.clone())
                .map_err(|source| UpdateError::SignatureHeader { index, source })?;
            let signer = match msps.any_identity(&header.creator) {
                Ok(signer) => signer,
                Err(error) => {
                    skip(index, &error);
                    continue;
                }
            };
            let (msp_id, certificate) = signer.signer_key();
            let key = (msp_id.to_owned(), certificate.to_vec());
            // Verifying hashes the whole update, so skip signatures that cannot change the result.
            if counted.contains(&key) || one.signature.is_empty() || !verified.insert(encoded) {
                continue;
            }
            if signer.verify(message.with_header(&one.signature_header), &one.signature) {
                if counts(&signer, &one.signature) {
                    counted.insert(key);
                    accepted.push(signer);
                }
            } else {
                let reason = "it does not match the update and the signer's certificate";
                skip(index, &reason);
            }
        }
        Ok(Signers {
            given,
            accepted,
            skipped,
        })
    }
}

/// The bytes that a config signature covers: its header, and then the update. Copies the update again only if a header is longer
/// than the space before it.
struct SignedMessage<'a> {
    update: &'a [u8],
    buffer: Vec<u8>,
}

impl<'a> SignedMessage<'a> {
    fn new(update: &'a [u8]) -> Self {
        let buffer = Vec::new();
        Self { update, buffer }
    }

    fn with_header(&mut self, header: &[u8]) -> &[u8] {
        let length = header.len() + self.update.len();
        if self.buffer.len() < length {
            self.buffer = [header, header, self.update].concat();
        }
        let start = self.buffer.len() - length;
        self.buffer[start..start + header.len()].copy_from_slice(header);
        &self.buffer[start..]
    }
}

fn signed_part(envelope: &Bytes) -> Result<Bytes, UpdateError> {
    let outline = decode_part::<ConfigUpdateEnvelope, EnvelopeOutline>(envelope.clone())
        .map_err(undecodable("config update envelope"))?;
    Ok(outline.config_update)
}

fn undecodable(what: &'static str) -> impl Fn(prost::DecodeError) -> UpdateError {
    move |source| UpdateError::Decode { what, source }
}

/// Whether the readings can disagree on the signatures that `delta` needs.
fn is_disputed(delta: &[Change<'_>], current: &Bundle) -> bool {
    let mut policies = delta
        .iter()
        .filter_map(|change| change.governed_by(current.policies()));
    policies.any(|(name, found)| {
        found.is_some_and(|found| found.is_disputed() || !Reading::Legacy.resolves(&name, found))
    })
}

/// Succeeds if one reading authorises all changes.
fn authorize(
    delta: &[Change<'_>],
    signers: &Signers,
    current: &Bundle,
    work: u64,
) -> Result<(), UpdateError> {
    let attempt = |reading| authorize_in(reading, delta, signers, current, work);
    attempt(Reading::OlderFabric).or_else(|error| {
        let mut others = Reading::all(is_disputed(delta, current)).skip(1);
        others.any(|reading| attempt(reading).is_ok()).ok_or(error)
    })
}

fn authorize_in(
    reading: Reading,
    delta: &[Change<'_>],
    signers: &Signers,
    current: &Bundle,
    work: u64,
) -> Result<(), UpdateError> {
    let mut verdicts = Verdicts::new(signers, reading, work);
    let mut unmet = Vec::new();
    for change in delta {
        let Some((policy, found)) = change.governed_by(current.policies()) else {
            continue;
        };
        let found = found.filter(|found| reading.resolves(&policy, found));
        if !found.map_or(Ok(false), |found| verdicts.holds(found))? {
            unmet.push(UnmetPolicy {
                element: change.key.clone(),
                policy,
                exists: found.is_some(),
            });
        }
    }
    if unmet.is_empty() {
        return Ok(());
    }
    let denied = Denied {
        unmet,
        given: signers.given,
        counted: signers.names(),
        faults: signers.faults(),
    };
    if !cfg!(feature = "idemix") && current.msps().has_idemix() {
        return Err(UpdateError::IdemixDisabled(denied));
    }
    Err(UpdateError::Denied(denied))
}

impl Change<'_> {
    fn check(&self) -> Result<(), UpdateError> {
        self.check_mod_policy()?;
        let (element, found) = (self.key.clone(), self.new.version);
        match self.old {
            None if found != 0 => Err(UpdateError::NewVersion { element, found }),
            Some(old) if found != old.version.wrapping_add(1) => Err(UpdateError::Version {
                element,
                found,
                current: old.version,
            }),
            _ => Ok(()),
        }
    }

    /// Checks only the syntax. The policy need not exist.
    fn check_mod_policy(&self) -> Result<(), UpdateError> {
        let text = &self.new.mod_policy;
        if text.is_empty() {
            let element = self.key.clone();
            return Err(UpdateError::NoModPolicy { element });
        }
        let mut steps = text.strip_prefix('/').unwrap_or(text).split('/');
        steps
            .try_for_each(check_key)
            .map_err(|reason| UpdateError::ModPolicy {
                element: self.key.clone(),
                mod_policy: text.clone(),
                reason,
            })
    }

    /// Returns the path of the policy that governs this change, and that policy if it is in `policies`. Returns `None`
    /// for a new element, which needs no policy.
    ///
    /// The element's *current* mod policy applies. A relative name is resolved from the element's parent group, or from
    /// the element itself if it is a group (`docs/spec/rules.md` §6).
    pub fn governed_by<'p>(&self, policies: &'p PolicyTree) -> Option<(String, Option<&'p Arc<Policy>>)> {
        let name = &self.old?.mod_policy;
        let group = governing_group(self.key);
        let found = Some(name).filter(|name| !name.is_empty());
        let found = found.and_then(|name| policies.resolve(group, name));
        let path = if name.starts_with('/') {
            name.clone()
        } else {
            format!("{group}/{name}")
        };
        Some((path, found))
    }
}

/// Returns the group against which relative policy names are resolved.
fn governing_group(key: &Key) -> &str {
    match key.kind {
        Kind::Group => &key.path,
        Kind::Value | Kind::Policy => key.path.rsplit_once('/').map_or("", |(group, _)| group),
    }
}

impl Signers {
    /// Returns the names of the accepted signers.
    pub fn names(&self) -> Vec<SignerName> {
        self.accepted.iter().map(AnyIdentity::name).collect()
    }

    /// Explains the first few signatures that satisfy no policy. Anyone can add signers, so few are validated.
    fn faults(&self) -> Vec<String> {
        let validated = self.accepted.iter().take(VALIDATED_MAX);
        let invalid = validated.filter_map(|signer| signer.validate().err());
        let invalid =
            invalid.map(|error| format!("a signer is invalid: {:.REASON_CHARS_MAX$}", error.to_string()));
        let skipped = self.skipped.iter().cloned();
        skipped.chain(invalid).take(SHOWN_MAX).collect()
    }
}

/// Caches policy results for a set of signers, since many changes require the same few policies.
struct Verdicts<'a> {
    signers: &'a Signers,
    reading: Reading,
    known: BTreeMap<String, bool>,
    /// The remaining budget for all policies.
    work: u64,
}

impl<'a> Verdicts<'a> {
    fn new(signers: &'a Signers, reading: Reading, work: u64) -> Self {
        let known = BTreeMap::new();
        Self {
            signers,
            reading,
            known,
            work,
        }
    }

    fn holds(&mut self, policy: &Policy) -> Result<bool, UpdateError> {
        if let Some(known) = self.known.get(policy.path()) {
            return Ok(*known);
        }
        let path = policy.path().to_owned();
        let Some(holds) = policy.holds_within(&self.signers.accepted, self.reading, &mut self.work) else {
            return Err(UpdateError::TooManyRules { policy: path });
        };
        self.known.insert(path, holds);
        Ok(holds)
    }
}

/// Builds the config that results from `delta`, keeping only the elements reachable from the root.
pub(crate) fn outcome(
    delta: &[Change<'_>],
    current: &Tree,
    sequence: ConfigSeq,
) -> Result<Outcome, MissingMember> {
    let mut overlay = current.clone();
    for change in delta {
        overlay.insert(change.key.clone(), change.new.clone());
    }
    let mut root = overlay.rebuild()?;
    if overlay.get(&Key::value(FILLS_MOD_POLICIES)).is_some() {
        fill_mod_policies(&mut root);
    }
    let lost = delta
        .iter()
        .filter(|change| !overlay.lists(change.key))
        .map(|change| change.key.clone())
        .collect();
    let config = Config {
        sequence: sequence.0.wrapping_add(1),
        channel_group: Some(root),
    };
    Ok(Outcome { config, lost })
}

/// Flattens a read or write set. An absent set is empty. Otherwise the result contains at least the root group.
fn flatten(set: Set, group: Option<&ConfigGroup>) -> Result<Tree, UpdateError> {
    let flat = group.map(Tree::flatten).transpose();
    flat.map(Option::unwrap_or_default)
        .map_err(|source| UpdateError::Key { set, source })
}

/// Fills in empty mod policies. Elements of the earliest channels have no mod policy, and could otherwise never be
/// changed.
fn fill_mod_policies(group: &mut ConfigGroup) {
    let fill = |mod_policy: &mut String| {
        if mod_policy.is_empty() {
            FILLED_MOD_POLICY.clone_into(mod_policy);
        }
    };
    fill(&mut group.mod_policy);
    group
        .values
        .values_mut()
        .for_each(|value| fill(&mut value.mod_policy));
    group
        .policies
        .values_mut()
        .for_each(|policy| fill(&mut policy.mod_policy));
    group.groups.values_mut().for_each(fill_mod_policies);
}
