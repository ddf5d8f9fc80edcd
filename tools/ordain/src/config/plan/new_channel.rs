//! The plan for a new channel: its genesis block, with which each member joins its own nodes.
//!
//! A node needs no signature to join, so approvals are optional. They show which members have the same block, and are
//! verified against the existing channel, because the author controls the MSPs in the block.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use client::config_change::facts::plain;
use client::config_change::{changes, printable};
use configtx::genesis::genesis_block_like;
use configtx::join::check_join_block;
use configtx::policy::SignedData;
use configtx::tree::Tree;
use configtx::{Bundle, intake, keys};
use protos::envelope::Opened;
use protos::{ChannelId, SealedBlock};
use sdk::ConnectionFile;
use serde_json::{Value, json};

use super::planner::{self, Context};
use super::sequence::{Draft, root};
use super::{Plan, Signers};
use crate::config::checks::msps::lacks_revocations;
use crate::config::review::{self, Current, Source};
use crate::config::review::{report, terminal};
use crate::config::{Preflight, SignAs};
use crate::config_block::{config_in_block, new_genesis};
use crate::joining::join_own_nodes;
use crate::lookup::channels::msp_groups;
use crate::lookup::session::{Login, open};
use crate::warnings::warn;
use crate::{Failure, output, shares};

/// No protobuf message begins with a zero byte, so an approval cannot be reused as a signature of anything else.
const APPROVAL_PREFIX: &str = "\0ordain channel plan 1\0";

pub(crate) struct NewChannel {
    /// The existing channel.
    pub(crate) from: ChannelId,
    pub(crate) genesis: SealedBlock,
    pub(crate) approvals: Vec<Approval>,
    config: Bundle,
}

pub(crate) struct Approval {
    pub(crate) identity: Bytes,
    pub(crate) signature: Bytes,
}

/// Writes the signed plan for a copy of channel `from` without some of its members, and returns its genesis block.
pub(crate) async fn plan_channel(
    path: &Path,
    (from, channel): (ChannelId, &ChannelId),
    without: &[String],
    file: ConnectionFile,
    sign_as: &[SignAs],
) -> Result<SealedBlock, Failure> {
    let login = Login::new(file, false);
    let draft = derive(&open(&login, &from).await?.1, channel, without)?;
    let genesis = new_genesis(draft.latest(), channel)?;
    let plan = Plan::NewChannel(Box::new(NewChannel::new(from, genesis.bytes().clone())?));
    plan.sign(
        path,
        &Source::Nodes(&login),
        &Signers::new(sign_as, &login),
        Preflight::default(),
        true,
    )
    .await?;
    Ok(genesis)
}

fn derive(existing: &Bundle, channel: &ChannelId, without: &[String]) -> Result<Draft, Failure> {
    let mut draft = Draft::new(Bundle::new(channel.clone(), existing.config().clone())?);
    for msp_id in without {
        planner::plan(&mut draft, msp_id, None, &Context::default())?;
    }
    Ok(draft)
}

/// Returns the genesis block for `config` with the nonce and time of `given`, which are all that its author may choose.
fn rebuild(given: &SealedBlock, config: &Bundle) -> Option<SealedBlock> {
    let envelope = Opened::open(given.decode().ok()?.data?.data.pop()?).ok()?;
    let nonce = envelope.signature_header().ok()?.nonce[..].try_into().ok()?;
    let seconds = u64::try_from(envelope.channel_header.timestamp?.seconds).ok()?;
    let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(seconds))?;
    let block = genesis_block_like(config.config(), config.channel_id().as_str(), nonce, time);
    SealedBlock::seal(&block).ok()
}

impl NewChannel {
    pub(crate) fn new(from: ChannelId, genesis: Bytes) -> Result<Self, Failure> {
        let genesis = SealedBlock::from_bytes(genesis)?;
        let config = config_in_block(&genesis)?;
        if genesis.number().0 != 0 || *config.channel_id() == from {
            return Err(
                Failure::new("the block does not start a new channel").hint("choose another channel name")
            );
        }
        check_join_block(&genesis.decode()?)?;
        intake::metadata::check(None, &config, SystemTime::now()).map_err(|error| {
            Failure::new(format!("no node could join the new channel: {error}"))
                .hint(format!("correct the config of {from} first"))
        })?;
        Ok(Self {
            from,
            genesis,
            approvals: Vec::new(),
            config,
        })
    }

    pub(crate) fn id(&self) -> &ChannelId {
        self.config.channel_id()
    }

    fn members(&self) -> Vec<String> {
        self.config.msps().msp_ids().map(plain).collect()
    }

    pub(crate) fn description(&self) -> String {
        format!(
            "new channel {}, copied from {}: {}\nmembers: {}\ngenesis hash: {}",
            self.id(),
            self.from,
            printable(&shares::summary(&self.config)),
            printable(&self.members().join(", ")),
            hex::encode(self.genesis.hash())
        )
    }

    fn message(&self) -> Vec<u8> {
        let prefix = format!("{APPROVAL_PREFIX}{}\0", self.from);
        [prefix.as_bytes(), &self.genesis.bytes()[..]].concat()
    }

    /// Returns the members whose administrators have not approved the block.
    fn missing(&self, existing: &Bundle) -> BTreeSet<String> {
        let message = self.message();
        let signed = self.approvals.iter().map(|one| SignedData {
            identity: &one.identity,
            data: &message,
            signature: &one.signature,
        });
        let signed: Vec<_> = signed.collect();
        let has_approved = |msp_id: &str| {
            let groups = msp_groups(existing, msp_id).into_iter();
            let mut policies = groups.filter_map(|path| existing.policy(&format!("{path}/{}", keys::ADMINS)));
            policies.any(|admins| admins.evaluate(&signed).is_ok())
        };
        let members = self.config.msps().orgs().map(|(_, msp)| msp.name());
        members
            .filter(|msp_id| !has_approved(msp_id))
            .map(plain)
            .collect()
    }

    /// Shows the plan, after adding the approvals of `signers`. Without them, a missing config is an error.
    pub(crate) async fn review_with(
        &mut self,
        source: &Source<'_>,
        signers: Option<&Signers<'_>>,
    ) -> Result<Value, Failure> {
        let cause = match source.config(&self.from).await {
            Ok(existing) => {
                if let Some(signers) = signers {
                    self.require_copy(&existing.config)?;
                    self.sign(Some(&existing.config), signers)?;
                }
                return self.review(&existing);
            }
            Err(failure) if source.is_file() => return Err(failure),
            Err(failure) => failure,
        };
        self.print_unverified()?;
        let Some(signers) = signers else {
            return Err(cause);
        };
        self.require_genesis_of(&self.config)?;
        warn(&[format!(
            "cannot check that the new channel is a copy of {}: {cause}",
            self.from
        )]);
        self.sign(None, signers)?;
        let hash = hex::encode(self.genesis.hash());
        output::step(format_args!("genesis hash: {hash}"))?;
        Ok(json!({"channel": self.config.channel_id().as_str(), "from": self.from.as_str(), "hash": hash}))
    }

    fn print_unverified(&self) -> Result<(), Failure> {
        let listing = review::listing(&self.from, &Tree::default(), &root(&self.config))?;
        terminal::print(&format!("new channel {}\n{listing}", self.config.channel_id()))
    }

    /// Fails unless the block differs from the existing channel only by omitting members.
    fn require_copy(&self, existing: &Bundle) -> Result<(), Failure> {
        let omitted = existing
            .msps()
            .msp_ids()
            .filter(|id| !self.config.msps().contains(id));
        let omitted: Vec<_> = omitted.map(str::to_owned).collect();
        let expected = derive(existing, self.config.channel_id(), &omitted)?;
        self.require_genesis_of(expected.latest())
    }

    fn require_genesis_of(&self, config: &Bundle) -> Result<(), Failure> {
        if rebuild(&self.genesis, config).is_none_or(|block| block.bytes() != self.genesis.bytes()) {
            return Err(Failure::new(format!(
                "the new channel is not a copy of the current config of {}",
                self.from
            ))
            .hint("ordain config explain shows the differences; ask the author for a new plan, or accept them and join its block with ordain channel join"));
        }
        Ok(())
    }

    fn sign(&mut self, existing: Option<&Bundle>, signers: &Signers<'_>) -> Result<(), Failure> {
        for identity in signers.load(existing)? {
            let signature = identity.try_sign(&self.message())?.into();
            let identity = identity.serialized().clone();
            self.approvals.retain(|approval| approval.identity != identity);
            self.approvals.push(Approval { identity, signature });
        }
        Ok(())
    }

    fn review(&self, current: &Current) -> Result<Value, Failure> {
        if !current.is_verified() {
            self.print_unverified()?;
        }
        let existing = &current.config;
        let (channel, from) = (self.config.channel_id(), &self.from);
        let copy = config_in_block(&new_genesis(existing, channel)?)?;
        let changes = changes(&root(&copy), &root(&self.config));
        if !changes.is_empty() {
            terminal::print(&format!(
                "differences from {from}\n\n{}",
                report::changes(&changes, false)
            ))?;
        }
        let missing = Vec::from_iter(self.missing(existing));
        let hash = hex::encode(self.genesis.hash());
        let signatures = if missing.is_empty() {
            "signed by all members".to_owned()
        } else {
            format!(
                "not signed by {}; compare the block with them before you join",
                printable(&missing.join(", "))
            )
        };
        output::step(format_args!("{}\n{signatures}", self.description()))?;
        warn(&shares::warnings(&self.config));
        // A refusal would exclude this member from a channel that the others may have joined.
        for msp_id in self.config.msps().msp_ids() {
            if lacks_revocations(existing, &self.config, msp_id) {
                warn(&[format!(
                    "{channel} accepts certificates that {} has revoked in {from}; that member must repeat ordain \
                     config revoke when the channel is ordering",
                    plain(msp_id)
                )]);
            }
        }
        Ok(
            json!({"channel": channel.as_str(), "from": from.as_str(), "members": self.members(), "changes": changes, "missing": missing, "hash": hash}),
        )
    }

    pub(crate) async fn submit(&self, login: &Login, yes: bool) -> Result<Value, Failure> {
        let existing = Source::Nodes(login).config(&self.from).await?;
        let mut review = self.review(&existing)?;
        let channel = self.config.channel_id();
        let operator = login.clone().into_orderer().file.identity.msp_id;
        if self.config.msps().msp(&operator).is_none() {
            return Err(
                Failure::new(format!("{operator} is not a member of channel {channel}"))
                    .hint("only the members submit this plan"),
            );
        }
        // Members that have all signed accept the block, even if the existing channel has changed since.
        if !self.missing(&existing.config).is_empty() {
            self.require_copy(&existing.config)?;
        }
        if !yes {
            terminal::confirm(&format!("join your nodes to channel {channel}"))?;
        }
        review["nodes"] = json!(join_own_nodes(&login.file, &self.from, channel, &self.genesis).await?);
        Ok(review)
    }
}
