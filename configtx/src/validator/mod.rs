//! Validates proposed and committed configs.
//!
//! | | [`propose_config_update`] | [`validate`] |
//! |---|---|---|
//! | called by | the processor, before ordering | the block writer, and readers of other nodes' blocks |
//! | computes the config from the update (`docs/spec/rules.md` §7) | yes | yes, and compares |
//! | structure and capabilities (§8.1, §8.2) | yes | yes |
//! | against the config before it (§8.3) | yes | no |
//! | refuses more than the reference ([`IntakeRefusal`]) | yes | never: it would fork |
//!
//! The processor checks the consenter's part of §8.3 and the maintenance step (§8.4), since it has the consenters and
//! the wrapped envelope. Last of all, and only at intake, it verifies the [`consenters`] against the MSPs.

use bytes::Bytes;
use prost::Message;
use protos::envelope::{OpenError, Opened};
use protos::wire::common::{Block, Config, Envelope, HeaderType};
use protos::{ChannelId, ConfigSeq};

use crate::Bundle;
use crate::bundle::{BundleError, UnsupportedCapabilities};
use crate::config_block::{ConfigBlock, ConfigBlockError};
use crate::identity::{AnyIdentity, IdentityError};
use crate::keys::BLOCK_VALIDATION_PATH;
use crate::transition::{self, TransitionError};
use crate::tree::{Key, Tree};
use crate::unknown_field::UnknownField;
use crate::unreadable::{self, Unreadable};
use crate::update::{Update, UpdateError};

pub mod consenters;
#[cfg(test)]
mod tests;

/// Differing elements that a text names; the others are counted.
const SHOWN_MAX: usize = 3;

/// A config update that may be ordered as far as this crate can say, and the config it leads to.
#[derive(Debug)]
pub struct Proposal {
    pub update: Update,
    pub bundle: Bundle,
}

/// Why an update is not ordered. A bad request.
#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    /// It does not apply to the config in force.
    #[error(transparent)]
    Update(#[from] UpdateError),
    /// The config it leads to is not valid.
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// The config it leads to needs more than this program has.
    #[error(transparent)]
    Unsupported(#[from] UnsupportedCapabilities),
    /// The config it leads to may not follow the one in force.
    #[error(transparent)]
    Transition(#[from] TransitionError),
    /// The reference would accept it, and be harmed.
    #[error(transparent)]
    Refused(#[from] IntakeRefusal),
}

/// What is refused at intake although the reference accepts it. None of these may be asked of a committed block.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IntakeRefusal {
    /// Elements would be lost, so that any client could cause blocks that change nothing.
    #[error(
        "{} would be lost: the write set adds it below a group that does not rise in version",
        list(elements)
    )]
    Lost {
        /// At least one.
        elements: Vec<Key>,
    },
    /// A field that this node would lose and others would keep, so that their configs differ.
    #[error("{field} is not known to this node, so it cannot compute the new config")]
    UnknownField {
        /// In the update, or in the block of the config in force.
        field: UnknownField,
    },
    /// An Idemix signer whose proof is for another pseudonym.
    #[error("a signer of the update is refused: {0}")]
    Signer(#[source] IdentityError),
    /// An implicit policy with an unknown rule.
    #[error("policy {policy} has a rule other than ANY, ALL and MAJORITY")]
    UnknownRule { policy: String },
    /// There would be no policy for block signatures.
    #[error("the new config has no policy {BLOCK_VALIDATION_PATH}, so no block could be verified any more")]
    NoBlockValidation,
    /// The config block would stop programs in Go.
    #[error(
        "peers and other orderers could not read the new config and would stop for good at its block: {0}"
    )]
    Unreadable(#[from] Unreadable),
}

/// Why a config block does not follow the config in force: a fork, or a bug.
#[derive(Debug, thiserror::Error)]
pub enum CommitError {
    /// The block holds no config.
    #[error(transparent)]
    Block(#[from] ConfigBlockError),
    /// It belongs to another channel.
    #[error("config block is for channel {found}, this is channel {expected}")]
    Channel {
        /// The channel it names.
        found: ChannelId,
        /// The channel it came to.
        expected: ChannelId,
    },
    /// It is not the next config.
    #[error("config has sequence {found}, expected {expected}")]
    Sequence {
        /// As it stands there.
        found: ConfigSeq,
        /// The one after the config in force.
        expected: ConfigSeq,
    },
    #[error("config block has no last update")]
    NoUpdate,
    /// Its update cannot be opened.
    #[error("last update: {0}")]
    Open(#[from] OpenError),
    /// Its update is another kind of message.
    #[error("last update has header type {found}, expected {}", HeaderType::ConfigUpdate as i32)]
    NotUpdate {
        /// Its header type.
        found: i32,
    },
    /// Its update does not apply.
    #[error("last update: {0}")]
    Update(#[from] UpdateError),
    /// Its update leads to another config.
    #[error("config differs from what its last update gives in {}", list(elements))]
    Differs {
        /// The elements that differ; none when the sets are alike and the trees are not.
        elements: Vec<Key>,
    },
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// It needs more than this program has.
    #[error(transparent)]
    Unsupported(#[from] UnsupportedCapabilities),
}

/// Computes the config that follows `current` by `data`, a serialized `common.ConfigUpdateEnvelope`, and checks
/// it up to what the consenter says. Intake severity.
pub fn propose_config_update(current: &Bundle, data: Bytes) -> Result<Proposal, ProposeError> {
    let (update, outcome) = Update::read_and_apply(data, current)?;
    // First, since lost elements need no signatures, and a bundle is expensive.
    refuse_loss(&update, outcome.lost, current)?;
    if current.msps().has_idemix() {
        let signers = update.signers(current.msps())?.accepted;
        signers
            .iter()
            .try_for_each(AnyIdentity::check_pseudonym)
            .map_err(IntakeRefusal::Signer)?;
    }
    let bundle = Bundle::new(current.channel_id().clone(), outcome.config)?;
    bundle.check_supported()?;
    transition::check(current, &bundle)?;
    refuse_harm(current, &bundle)?;
    Ok(Proposal { update, bundle })
}

fn refuse_loss(update: &Update, lost: Vec<Key>, current: &Bundle) -> Result<(), IntakeRefusal> {
    if !lost.is_empty() {
        return Err(IntakeRefusal::Lost { elements: lost });
    }
    let field = update
        .unknown_field()
        .or_else(|| current.unknown_field().cloned());
    field.map_or(Ok(()), |field| Err(IntakeRefusal::UnknownField { field }))
}

fn refuse_harm(current: &Bundle, new: &Bundle) -> Result<(), IntakeRefusal> {
    if let Some(policy) = new.policies().with_unknown_rule().next() {
        let policy = policy.path().to_owned();
        return Err(IntakeRefusal::UnknownRule { policy });
    }
    if new.policy(BLOCK_VALIDATION_PATH).is_none() {
        return Err(IntakeRefusal::NoBlockValidation);
    }
    match unreadable::new_ones(new, Some(current)).into_iter().next() {
        Some(unreadable) => Err(unreadable.into()),
        None => Ok(()),
    }
}

/// Checks a config block that follows `current`, the config in force before it; gives the config in force after
/// it. Commit severity: what the reference accepts is accepted.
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
    // Not `read_and_apply`, which skips lost elements: they can be invalid, and one of them can fill empty mod policies.
    check_same(&Update::read(update)?.apply(current)?.config, &read.config)?;
    let bundle = Bundle::from_config_block(read)?;
    bundle.check_supported()?;
    Ok(bundle)
}

fn open_update(envelope: &Envelope) -> Result<Bytes, CommitError> {
    let opened = Opened::open(envelope.encode_to_vec().into())?;
    let found = opened.channel_header.r#type;
    if found != HeaderType::ConfigUpdate as i32 {
        return Err(CommitError::NotUpdate { found });
    }
    Ok(opened.data)
}

/// Structural equality of the two trees.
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
