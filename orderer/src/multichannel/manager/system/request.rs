//! Validates a creation request, and wraps the new channel's config for ordering in the system channel.

use std::collections::HashSet;
use std::sync::{Arc, LazyLock, Weak};
use std::time::SystemTime;

use bytes::Bytes;
use configtx::signer::SignerError;
use configtx::system::{self, CreationError};
use configtx::{Bundle, maintenance};
use consensus::{Chain, ConfigChange, Members, MetadataError, NotAvailable, Submission, SubmissionKind};
use protos::envelope::Opened;
use protos::idempotent::IdempotentRequest;
use protos::status::NOT_IDEMPOTENT;
use protos::wire::common::HeaderType;
use protos::{ChannelId, Envelope};

use super::SystemChannel;
use super::acknowledge::CreatingChain;
use crate::multichannel::descriptors::{TooFewDescriptors, check_capacity_for_channel};
use crate::multichannel::manager::Channels;
use crate::multichannel::{Manager, NodeContext};
use crate::processor::config_update::{config_envelope, last_update, signed_envelope};
use crate::processor::{self, ProcessError, Rules};

/// The sender is checked last, and not at all on a public system channel. This bounds the work for unknown senders, and
/// allows about 50 signatures.
const UNKNOWN_SENDER_BYTES_MAX: usize = 64 << 10;

/// Begins the nonce of each config that this process wraps.
static PROCESS_TAG: LazyLock<[u8; 12]> = LazyLock::new(rand::random);

/// Why a node rejects a creation request.
#[derive(Debug, thiserror::Error)]
enum CreationRefusal {
    #[error(transparent)]
    Config(#[from] CreationError),
    #[error(transparent)]
    Consenter(#[from] NotAvailable),
    #[error("consensus metadata update for channel creation is invalid: invalid new config metadata: {0}")]
    Metadata(#[from] MetadataError),
    #[error(transparent)]
    Descriptors(#[from] TooFewDescriptors),
    /// Tools match Fabric's spelling.
    #[error("channel creation would exceed maximimum number of channels: {0}")]
    TooMany(u64),
    #[error(
        "channel {0} has already been created, but is not on this node; use another node or another name"
    )]
    Exists(ChannelId),
    #[error(
        "a creation request above {UNKNOWN_SENDER_BYTES_MAX} bytes must be sent by a member of a consortium or of an orderer organisation"
    )]
    UnknownSender,
    #[error(
        "the sender of a creation request must be a valid member of a consortium or of an orderer organisation: {0}"
    )]
    Sender(#[from] SignerError),
}

fn refuse(reason: impl Into<CreationRefusal>) -> ProcessError {
    ProcessError::Creation(Arc::new(reason.into()))
}

impl Manager {
    /// Returns the template config that `request` updates to create its channel.
    pub fn new_channel_config(&self, request: &Opened) -> Result<Bundle, ProcessError> {
        let rules = self
            .system_channel()
            .and_then(|system| Some(system.view()?.rules()));
        system::template(rules.ok_or(ProcessError::UnknownChannel)?.bundle(), request).map_err(refuse)
    }

    /// Opens `envelope` if the system channel must handle it, because it is for an unknown channel.
    pub(in crate::multichannel) fn for_system_channel(
        &self,
        channels: &Channels,
        envelope: &Bytes,
    ) -> Option<Opened> {
        self.system_channel_id()?;
        let opened = IdempotentRequest::open(envelope.clone()).ok()?;
        (!channels.contains_key(opened.channel_header.channel_id.as_str())).then_some(opened)
    }

    /// Validates `request`. Returns the system channel's name, its chain, and the submission for that chain.
    pub(in crate::multichannel) fn check_creation(
        &self,
        request: &Opened,
        now: SystemTime,
    ) -> Result<(ChannelId, Arc<dyn Chain>, Submission), ProcessError> {
        if processor::classify(request.channel_header.r#type)? != processor::Class::ConfigUpdate {
            return Err(ProcessError::NotCreated);
        }
        if request.envelope.idempotent_height().is_some() {
            let reason = format!("{NOT_IDEMPOTENT} for channel creation; submit a plain envelope");
            return Err(ProcessError::Unavailable { reason });
        }
        let system = self.system_channel().ok_or(ProcessError::UnknownChannel)?;
        // If the template uses a later config than these rules, the chain rebuilds the wrapper.
        let (chain, rules) = system.accepting()?;
        if let Some(reason) = self.node.system.progress.borrow().failure.clone() {
            return Err(ProcessError::Unavailable { reason });
        }
        admit(&rules, request)?;
        let template = self.new_channel_config(request)?;
        let channel = template.channel_id();
        if self.markers.is_removed(channel).unwrap_or(false) {
            return Err(refuse(CreationRefusal::Exists(channel.clone())));
        }
        let envelope = self.node.wrap(&rules, &template, request, now)?;
        check_capacity_for_channel(self).map_err(refuse)?;
        let submission = Submission {
            envelope,
            kind: SubmissionKind::Config,
            config_seq: rules.bundle().sequence(),
            needs_save: false,
        };
        let chain = CreatingChain {
            chain,
            reservation: self.node.system.reserve(rules.bundle(), channel)?,
            system: Arc::clone(&self.node.system),
        };
        Ok((system.id().clone(), Arc::new(chain), submission))
    }
}

/// Checks the size of a request.
fn admit(rules: &Rules, request: &Opened) -> Result<(), ProcessError> {
    rules.check_size(&request.envelope)?;
    request
        .signature_header()
        .map_err(ProcessError::SignatureHeader)?;
    if request.envelope.size() > UNKNOWN_SENDER_BYTES_MAX && rules.bundle().envelope_signer(request).is_err()
    {
        return Err(refuse(CreationRefusal::UnknownSender));
    }
    Ok(())
}

impl SystemChannel {
    /// Counts `channel` towards the system channel's limit for as long as the result exists.
    fn reserve(&self, system: &Bundle, channel: &ChannelId) -> Result<Arc<ChannelId>, ProcessError> {
        let (mut requested, created) = (self.requested.lock(), self.created.lock());
        requested.retain(|name| name.strong_count() > 0);
        let pending: Vec<_> = requested.iter().filter_map(Weak::upgrade).collect();
        let names: HashSet<_> = created
            .keys()
            .chain(pending.iter().map(|name| &**name))
            .chain([channel])
            .collect();
        let limit = system.orderer().channels_max;
        if limit != 0 && names.len() as u64 > limit {
            return Err(refuse(CreationRefusal::TooMany(limit)));
        }
        let reservation = Arc::new(channel.clone());
        requested.push(Arc::downgrade(&reservation));
        Ok(reservation)
    }
}

impl NodeContext {
    /// Rebuilds the wrapper of `config` after the system channel's config has changed.
    pub(in crate::multichannel) fn wrap_again(
        &self,
        rules: &Rules,
        config: &Opened,
    ) -> Result<Envelope, ProcessError> {
        let request = processor::open(last_update(&config.envelope)?)?;
        let template = system::template(rules.bundle(), &request).map_err(refuse)?;
        self.system.reserve(rules.bundle(), template.channel_id())?;
        self.wrap(rules, &template, &request, SystemTime::now())
    }

    fn wrap(
        &self,
        rules: &Rules,
        template: &Bundle,
        request: &Opened,
        now: SystemTime,
    ) -> Result<Envelope, ProcessError> {
        let system = rules.bundle();
        let members = &Members::default();
        let new = &system::propose(system, template, request).map_err(refuse)?;
        if maintenance::is_on(system.orderer()) {
            let reason = "channel creation is not permitted: maintenance mode".to_owned();
            return Err(ProcessError::Unavailable { reason });
        }
        let validator = self
            .consenters
            .validator(&new.orderer().consensus_type.kind)
            .map_err(refuse)?;
        validator
            .validate(&ConfigChange {
                old: None,
                new,
                members,
                now,
            })
            .map_err(refuse)?;
        // The request becomes part of the genesis block. It is checked last, because tools expect the errors above.
        if !rules.is_public() {
            system.envelope_signer(request).map_err(refuse)?;
        }

        let mut tagged = self.proposer(members, now);
        tagged.nonce[..PROCESS_TAG.len()].copy_from_slice(&*PROCESS_TAG);
        let config = config_envelope(new, request.envelope.entry(), &tagged)?;
        let proposer = self.proposer(members, now);
        let wrapper = signed_envelope(HeaderType::OrdererTransaction, system, config, &proposer)?;
        let wrapper = processor::open(wrapper)?;
        rules.check_signed(&wrapper, now)?;
        Ok(wrapper.envelope)
    }
}

/// Whether this process has wrapped `config`. The node then cannot have had the channel before.
pub(super) fn is_own(config: &Opened) -> bool {
    config
        .signature_header()
        .is_ok_and(|header| header.nonce.starts_with(&*PROCESS_TAG))
}
