//! Validates proposed and committed configs.
//!
//! | | [`propose_config_update`] | [`validate`] |
//! |---|---|---|
//! | called by | intake, before ordering | the block writer, and readers of other nodes' blocks |
//! | computes the config from the update (`docs/spec/rules.md` §7) | yes | yes, and compares |
//! | structure and capabilities (§8.1, §8.2) | yes | yes |
//! | checks against the previous config (§8.3) | yes | no |
//! | stricter than Fabric ([`IntakeRefusal`]) | yes | no, because that would fork the chain |
//!
//! [`intake`](crate::intake) adds the limits, the rules of the consensus type, the maintenance step and the checks of
//! the [`consenters`].

use std::collections::BTreeSet;

use bytes::Bytes;
use identity::IdentityError;
use protos::decode::{decode, first_mistyped};
use protos::envelope::OpenError;
use protos::wire::common::{Block, ChannelHeader, Config, Envelope, HeaderType, Payload};
use protos::{ChannelId, ConfigSeq};

use crate::Bundle;
use crate::bundle::{BundleError, UnsupportedCapabilities};
use crate::config_block::{ConfigBlock, ConfigBlockError};
use crate::keys::BLOCK_VALIDATION_PATH;
use crate::known_good::{self, Fault};
use crate::share::{self, ShareExceeded};
use crate::transition::{self, TransitionError};
use crate::tree::{Key, Tree};
use crate::unknown_field::UnknownField;
use crate::update::{Outcome, Signatures, Update, UpdateError};

pub mod consenters;
#[cfg(test)]
mod tests;

/// Maximum number of elements named in a message. The rest are only counted.
const SHOWN_MAX: usize = 3;

/// A config update that passed this crate's checks, and the resulting config.
#[derive(Debug)]
pub struct Proposal {
    pub update: Update,
    pub bundle: Bundle,
}

/// The reason that an update is rejected as a bad request.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// The update does not apply to the current config.
    #[error(transparent)]
    Update(#[from] UpdateError),
    /// The resulting config is invalid.
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// The resulting config requires unsupported capabilities.
    #[error(transparent)]
    Unsupported(#[from] UnsupportedCapabilities),
    /// The transition from the current config is not allowed.
    #[error(transparent)]
    Transition(#[from] TransitionError),
    /// Only some supported releases find the update authorised.
    #[error(
        "not all supported releases find the update authorised, because it relies on a policy that they read differently (run ordain doctor, and collect other signatures, or replace the parent group): {0}"
    )]
    Disputed(#[source] UpdateError),
    /// Fabric would accept the update, but it would harm the channel.
    #[error(transparent)]
    Refused(#[from] IntakeRefusal),
}

/// The reason that intake rejects an update that Fabric accepts. These checks must never be applied to a committed
/// block.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IntakeRefusal {
    /// The new config would omit some written elements. Accepting this would let any client create blocks that change
    /// nothing.
    #[error(
        "{} would be lost: the write set adds it to a group whose version is not incremented",
        list(elements)
    )]
    Lost {
        /// The elements that would be lost. Never empty.
        elements: Vec<Key>,
    },
    /// This node would drop a field that other nodes keep, so their configs would differ.
    #[error("cannot compute the new config: {field} is not recognised by this node")]
    UnknownField {
        /// The field, in the update or in the current config block.
        field: UnknownField,
    },
    /// An Idemix signer that a supported Fabric release rejects.
    #[error("invalid signer of the update: {0}")]
    Signer(#[source] IdentityError),
    /// An implicit policy with an unknown rule.
    #[error("policy {policy} has a rule other than ANY, ALL or MAJORITY")]
    UnknownRule { policy: String },
    /// There would be no policy for block signatures.
    #[error("the new config has no policy {BLOCK_VALIDATION_PATH}, so blocks could no longer be verified")]
    NoBlockValidation,
    /// The update is not a known-good encoding.
    #[error(
        "the update or one of its signatures has a protobuf field with the wrong wire type; encode it again"
    )]
    Mistyped,
    /// Another node might be unable to process the config block.
    #[error("peers or other orderers could halt permanently at this config block: {0}")]
    NotKnownGood(Box<Fault>),
    /// An organisation would take too much of the config.
    #[error(transparent)]
    Share(#[from] ShareExceeded),
}

/// The reason that a config block does not follow from the current config. Indicates a fork or a bug.
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// The block holds no config.
    #[error(transparent)]
    Block(#[from] ConfigBlockError),
    /// The block belongs to a different channel.
    #[error("config block is for channel {found}, but this is channel {expected}")]
    Channel { found: ChannelId, expected: ChannelId },
    /// The config does not have the next sequence number.
    #[error("config has sequence {found}, expected {expected}")]
    Sequence { found: ConfigSeq, expected: ConfigSeq },
    #[error("config block has no last update")]
    NoUpdate,
    /// The last update cannot be decoded.
    #[error("last update: {0}")]
    Open(#[from] OpenError),
    /// The last update is not a config update message.
    #[error("last update has header type {found}, expected {}", HeaderType::ConfigUpdate as i32)]
    NotUpdate { found: i32 },
    /// The last update does not apply.
    #[error("last update: {0}")]
    Update(#[from] UpdateError),
    /// The last update produces a different config.
    #[error("config does not match the result of its last update in {}", list(elements))]
    Differs {
        /// The differing elements. Empty if the flattened trees are equal but the nested ones are not.
        elements: Vec<Key>,
    },
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// The config requires unsupported capabilities.
    #[error(transparent)]
    Unsupported(#[from] UnsupportedCapabilities),
}

/// Applies `data`, a serialized `common.ConfigUpdateEnvelope`, to `current`, and validates the result at intake
/// severity. The consenter's checks are not included.
pub fn propose_config_update(current: &Bundle, data: Bytes) -> Result<Proposal, ProposeError> {
    propose(current, data, Signatures::Required)
}

pub(crate) fn propose(
    current: &Bundle,
    data: Bytes,
    signatures: Signatures,
) -> Result<Proposal, ProposeError> {
    let (update, config) = apply(current, data, signatures)?;
    share::check_growth(current.config(), &config).map_err(IntakeRefusal::Share)?;
    let next = read_result(current, update, config)?;
    if current.msps().has_idemix() {
        let refused = next.update.refused_idemix_signer(current.msps())?;
        refused.map_or(Ok(()), |error| Err(IntakeRefusal::Signer(error)))?;
    }
    if signatures == Signatures::Required {
        next.update
            .check_readings_agree(current)
            .map_err(ProposeError::Disputed)?;
    }
    refuse_harmful_update(current, &next.bundle)?;
    require_known_good(&next.update, current, &next.bundle)?;
    share::check_new_certificates(current.config(), next.bundle.config()).map_err(IntakeRefusal::Share)?;
    Ok(next)
}

/// The part of [`propose_config_update`] that applies to an update that another member has accepted. BFT members vote
/// with it, so all releases must agree on its result.
pub fn authorised_config(current: &Bundle, data: Bytes) -> Result<Proposal, ProposeError> {
    let (update, config) = apply(current, data, Signatures::Required)?;
    read_result(current, update, config)
}

fn apply(current: &Bundle, data: Bytes, signatures: Signatures) -> Result<(Update, Config), ProposeError> {
    let (update, outcome) = match signatures {
        Signatures::Required => Update::read_and_apply(data, current)?,
        Signatures::Incomplete => Update::read_and_preview(data, current)?,
    };
    // Checked first, because lost elements need no signatures and building a bundle is expensive.
    refuse_loss(&update, &outcome, current)?;
    if update.has_mistyped_field() {
        return Err(IntakeRefusal::Mistyped.into());
    }
    Ok((update, outcome.config))
}

fn read_result(current: &Bundle, update: Update, config: Config) -> Result<Proposal, ProposeError> {
    let bundle = Bundle::reusing(current.channel_id().clone(), config, current.msps())?;
    bundle.check_supported()?;
    transition::check(current, &bundle)?;
    Ok(Proposal { update, bundle })
}

/// Checks, at intake, the serialized envelope around an update, which becomes part of the config block.
pub fn check_envelope(envelope: &[u8]) -> Result<(), ProposeError> {
    first_mistyped::<Envelope>(envelope).map_or(Ok(()), |_| Err(IntakeRefusal::Mistyped.into()))
}

/// Refuses an update whose `outcome` omits a written element or an unknown field. A committed block may have either, but
/// a proposal may not: lost elements need no signature, and peers would compute another config from an unknown field.
fn refuse_loss(update: &Update, outcome: &Outcome, current: &Bundle) -> Result<(), IntakeRefusal> {
    if !outcome.lost.is_empty() {
        let elements = outcome.lost.clone();
        return Err(IntakeRefusal::Lost { elements });
    }
    let field = update
        .unknown_field()
        .or_else(|| current.unknown_field_kept_in(&outcome.config).cloned());
    field.map_or(Ok(()), |field| Err(IntakeRefusal::UnknownField { field }))
}

fn refuse_harmful_update(current: &Bundle, new: &Bundle) -> Result<(), IntakeRefusal> {
    let existing: BTreeSet<_> = current
        .policies()
        .with_unknown_rule()
        .map(|one| one.path())
        .collect();
    if let Some(policy) = new
        .policies()
        .with_unknown_rule()
        .find(|one| !existing.contains(one.path()))
    {
        let policy = policy.path().to_owned();
        return Err(IntakeRefusal::UnknownRule { policy });
    }
    if new.policy(BLOCK_VALIDATION_PATH).is_none() {
        return Err(IntakeRefusal::NoBlockValidation);
    }
    Ok(())
}

fn require_known_good(update: &Update, current: &Bundle, new: &Bundle) -> Result<(), IntakeRefusal> {
    let creators: BTreeSet<_> = update.creators().collect();
    let of_signer = creators
        .iter()
        .find_map(|creator| known_good::check_signer(current, creator).err());
    let fault = of_signer.or_else(|| known_good::new_faults(current, new).into_iter().next());
    fault.map_or(Ok(()), |fault| Err(IntakeRefusal::NotKnownGood(Box::new(fault))))
}

/// Validates a config block against the preceding config `current`, and returns the new config. Uses commit severity,
/// which accepts the blocks that Fabric or an earlier release accepts (`docs/spec/rules.md` §8.7).
pub fn validate(current: &Bundle, block: &Block) -> Result<Bundle, CommitError> {
    let mut read = ConfigBlock::read(block)?;
    if read.channel_id != *current.channel_id() {
        return Err(CommitError::Channel {
            found: read.channel_id,
            expected: current.channel_id().clone(),
        });
    }
    let (found, expected) = (read.config.sequence, current.sequence().0.wrapping_add(1));
    if found != expected {
        return Err(CommitError::Sequence {
            found: ConfigSeq(found),
            expected: ConfigSeq(expected),
        });
    }
    let update = open_update(&read.last_update.take().ok_or(CommitError::NoUpdate)?)?;
    // Do not use `read_and_apply` here, because it skips lost elements. A lost element can be invalid, or can cause
    // empty mod policies to be filled in.
    check_same(&Update::read(update)?.apply(current)?.config, &read.config)?;
    let bundle = Bundle::from_config_block(read, current.msps())?;
    bundle.check_supported()?;
    Ok(bundle)
}

/// Returns the serialized `common.ConfigUpdateEnvelope` in the `last_update` of a config block.
pub fn open_update(envelope: &Envelope) -> Result<Bytes, CommitError> {
    let payload: Payload = decode(envelope.payload.clone()).map_err(OpenError::Payload)?;
    let header = payload.header.ok_or(OpenError::NoHeader)?.channel_header;
    let found = decode::<ChannelHeader>(header)
        .map_err(OpenError::ChannelHeader)?
        .r#type;
    if found != HeaderType::ConfigUpdate as i32 {
        return Err(CommitError::NotUpdate { found });
    }
    Ok(payload.data)
}

/// Checks that the two config trees are structurally equal.
fn check_same(computed: &Config, found: &Config) -> Result<(), CommitError> {
    if computed.channel_group == found.channel_group {
        return Ok(());
    }
    let flat = |config: &Config| {
        let root = config.channel_group.as_ref();
        root.and_then(|root| Tree::flatten(root).ok()).unwrap_or_default()
    };
    let (computed, found) = (flat(computed), flat(found));
    let differs = |key: &&Key| computed.get(key) != found.get(key);
    let mut elements: Vec<_> = computed.keys().filter(differs).cloned().collect();
    elements.extend(found.keys().filter(|key| computed.get(key).is_none()).cloned());
    Err(CommitError::Differs { elements })
}

fn list(elements: &[Key]) -> String {
    let shown: Vec<_> = elements.iter().take(SHOWN_MAX).map(Key::to_string).collect();
    match elements.len().saturating_sub(SHOWN_MAX) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
