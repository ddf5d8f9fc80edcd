//! This node's membership in an imported channel, and the raft log that it starts with.
//!
//! A member may start a new raft log only if no other member relies on its old log (`consensus::stopped`). The operator
//! must therefore confirm that all members are stopped, and at which block, by passing `--all-stopped-at` with the
//! value that `--dry-run` prints. The value must be the same on all members. Without that flag, the node starts without
//! a log, like a new member (ADR 017).

use std::fmt;
use std::str::FromStr;

use cli::Failure;
use configtx::Bundle;
use consensus::stopped::{LedgerEnd, LogCheck, StoppedLog};
use consensus::{Member, consenters};
use identity::PublicKey;
use protos::{BlockNumber, ChannelId, SealedBlock};

use super::origin::Origin;
use super::staging::StagedChain;
use crate::cluster::TlsKey;
use crate::config::{Config, General};
use crate::multichannel::consenters::StoppedLogs;
use crate::server::{foreign, local_msp};
use crate::tls::files;
use crate::tools::ledger::folder::Folder;
use crate::tools::ledger::sequence::Sequence;
use crate::tools::ledger::{damaged, print_line};

/// Number of digits of the newest block's hash used to distinguish two chains of the same height.
const HASH_DIGITS: usize = 16;

/// Arguments of `orderer ledger import` that concern channel members.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct MemberArguments {
    /// Verify the input and print what would be imported, without changing anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Start a new raft log. Use only if all members of the channel are stopped, will import this chain, and will never
    /// use their old logs again. --dry-run prints the value, which must be identical on all members. May be repeated
    #[arg(long, value_name = "CHANNEL@HEIGHT@HASH")]
    all_stopped_at: Vec<StoppedAt>,
    /// With --fabric: start this member without a log while the others keep running. On Raft, it will not vote until
    /// it has been removed and added again; on BFT, until the others have ordered new blocks
    #[arg(long, conflicts_with = "all_stopped_at")]
    pub(crate) others_run: bool,
}

impl MemberArguments {
    /// Opens the node's raft log storage if `--all-stopped-at` requests a new log.
    pub(crate) fn open_logs(&self, folder: &Folder) -> Result<Option<Logs<'_>>, Failure> {
        if self.all_stopped_at.is_empty() {
            return Ok(None);
        }
        Logs::open(self, folder.settings("--all-stopped-at")?, false).map(Some)
    }
}

/// The point at which all members of a channel are stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoppedAt {
    channel: ChannelId,
    height: u64,
    /// The first digits of the newest block's hash.
    hash: String,
}

impl StoppedAt {
    fn from_block(channel: &ChannelId, newest: &SealedBlock) -> Self {
        let mut hash = hex::encode(newest.hash());
        hash.truncate(HASH_DIGITS);
        Self {
            channel: channel.clone(),
            height: newest.height().0,
            hash,
        }
    }
}

impl fmt::Display for StoppedAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}@{}", self.channel, self.height, self.hash)
    }
}

/// Why a value of `--all-stopped-at` is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoppedAtError {
    #[error("invalid value {0:?}: expected CHANNEL@HEIGHT@HASH, as printed by --dry-run")]
    Form(String),
    #[error(transparent)]
    Channel(#[from] protos::id::ChannelIdError),
}

impl FromStr for StoppedAt {
    type Err = StoppedAtError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let form = || StoppedAtError::Form(text.to_owned());
        let words: Vec<_> = text.split('@').collect();
        let [channel, height, hash] = <[&str; 3]>::try_from(words).map_err(|_| form())?;
        let is_hash = hash.len() == HASH_DIGITS && hash.chars().all(|digit| digit.is_ascii_hexdigit());
        Ok(Self {
            channel: ChannelId::parse(channel)?,
            height: height.parse().map_err(|_| form())?,
            hash: is_hash.then(|| hash.to_ascii_lowercase()).ok_or_else(form)?,
        })
    }
}

/// The public keys that identify this node to other orderers.
pub(crate) struct OwnKey {
    /// The cluster listener's key; `None` without TLS.
    listener: Option<TlsKey>,
    /// The enrolment certificate's key, which identifies BFT consenters; `None` if it cannot be read.
    enrolment: Option<PublicKey>,
}

impl OwnKey {
    /// Reads the certificates in the settings.
    pub(crate) fn read(general: &General) -> Result<Self, Failure> {
        let enrolment = local_msp::own_certificate(general).ok();
        let listener = general.cluster_server_certificate().map(|file| {
            let chain = files::certificates(file).map_err(Failure::new)?;
            let key = chain.first().map(|leaf| TlsKey::from_der(leaf)).transpose();
            key.map_err(|error| Failure::new(format!("{}: {error}", file.display())))
        });
        Ok(Self {
            listener: listener.transpose()?.flatten(),
            enrolment: enrolment.map(|certificate| certificate.public_key().clone()),
        })
    }

    /// Finds this node in `members`.
    pub(crate) fn find_in<'a>(&self, members: &'a [Member]) -> Option<&'a Member> {
        let is_self = |one: &&Member| match (&one.identity, &self.enrolment) {
            (Some(identity), Some(key)) => identity.has_key(key),
            (Some(_), None) => false,
            (None, _) => {
                self.listener.is_some() && TlsKey::from_pem(&one.server_tls_cert).ok() == self.listener
            }
        };
        members.iter().find(is_self)
    }
}

/// Verifies a chain and prints the values that must be the same on all members.
pub(crate) fn describe(
    origin: &Origin,
    own: Option<&OwnKey>,
    next: &mut dyn FnMut() -> Result<Option<SealedBlock>, Failure>,
) -> Result<(), Failure> {
    let mut sequence = Sequence::for_channel(origin.channel());
    sequence.verify(next, |job| job.check())?;
    let (Some(channel), Some(newest), Some(bundle)) =
        (sequence.channel(), sequence.newest(), sequence.bundle())
    else {
        return Err(damaged("the input contains no blocks"));
    };
    origin.check_updatable(bundle)?;
    let (height, hash) = (newest.height(), hex::encode(newest.hash()));
    print_line(format!("channel {channel}: height {height}, newest hash {hash}"));
    let Some(own) = own else { return Ok(()) };
    let kind = &bundle.orderer().consensus_type.kind;
    let (table, metadata) = (consenters(None), sequence.consenter_metadata());
    let Ok(members) = table.members(bundle, metadata) else {
        print_line(format!(
            "  consensus type {kind}: this node will serve its blocks, but will not order its transactions"
        ));
        return Ok(());
    };
    let Some(members) = members else {
        print_line(format!(
            "  consensus type {kind}: this node will be the channel's only orderer"
        ));
        return Ok(());
    };
    match (own.find_in(&members), table.membership(bundle)) {
        (Some(own), Ok(membership)) => {
            let what = membership.describe(own, &members, metadata);
            print_line(format!("  this node is {what}"));
            print_line(format!(
                "  --all-stopped-at {}",
                StoppedAt::from_block(channel, newest)
            ));
        }
        _ => print_line("  this node is not a consenter of the channel and will be a follower"),
    }
    Ok(())
}

/// Starts raft logs for imported chains.
pub(crate) struct Logs<'a> {
    arguments: &'a MemberArguments,
    own: OwnKey,
    kept: StoppedLogs,
    /// Whether the operator must specify how a member starts.
    requires_confirmation: bool,
}

impl<'a> Logs<'a> {
    /// Opens the raft log of the node, which must be stopped.
    pub(crate) fn open(
        arguments: &'a MemberArguments,
        config: &Config,
        requires_confirmation: bool,
    ) -> Result<Self, Failure> {
        foreign::refuse(config).map_err(Failure::new)?;
        Ok(Self {
            arguments,
            own: OwnKey::read(&config.general)?,
            kept: StoppedLogs::open(config).map_err(Failure::new)?,
            requires_confirmation,
        })
    }

    /// Starts the raft log of a channel if this node needs one, and returns the first index of the log.
    pub(crate) fn begin(&self, staged: &StagedChain<'_>) -> Result<Option<u64>, Failure> {
        self.if_confirmed(&staged.channel, &staged.newest, &staged.sequence, |log, end| {
            log.reset(end).map_err(Failure::new)
        })
    }

    /// Like [`begin`](Self::begin), for a channel that an earlier run has imported. The node may have voted since, so
    /// its log is never replaced.
    pub(crate) fn check_existing(
        &self,
        channel: &ChannelId,
        newest: &SealedBlock,
        sequence: &Sequence,
    ) -> Result<(), Failure> {
        let check = |log: &dyn StoppedLog, end: &LedgerEnd<'_>| match log.check(end) {
            LogCheck::Good => Ok(()),
            LogCheck::Note(state) | LogCheck::Loss(state) => Err(Failure::new(format!(
                "channel {channel} already exists, and {state}"
            ))
            .hint("to start a new log, import into empty directories")),
        };
        self.if_confirmed(channel, newest, sequence, check).map(drop)
    }

    /// Calls `action` if this node needs a log for the chain, and the operator has requested a new one.
    fn if_confirmed<T>(
        &self,
        channel: &ChannelId,
        newest: &SealedBlock,
        sequence: &Sequence,
        action: impl FnOnce(&dyn StoppedLog, &LedgerEnd<'_>) -> Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        let Some(bundle) = sequence.bundle() else {
            return Ok(None);
        };
        let Some(log) = self.kept.for_type(&bundle.orderer().consensus_type.kind) else {
            return Ok(None);
        };
        let metadata = sequence.consenter_metadata();
        let members = consenters(None).members(bundle, metadata);
        let members = members.map_err(|reason| damaged(format!("channel {channel}: {reason}")))?;
        let members = members.unwrap_or_default();
        let end = LedgerEnd {
            channel,
            newest: &newest.decode().map_err(damaged)?,
            metadata,
            members: &members,
            own: self.own.find_in(&members),
        };
        // A channel with only its genesis block starts its log automatically.
        if end.own.is_none() || newest.number() == BlockNumber::GENESIS {
            return Ok(None);
        }
        if self.is_confirmed(channel, newest)? {
            return action(log, &end).map(Some);
        }
        if self.arguments.others_run && log.check(&end) != LogCheck::Good {
            cli::note!(
                "warning: channel {channel}: {}",
                without_log(bundle, members.len())
            );
        }
        Ok(None)
    }

    /// Whether the operator has confirmed that all members are stopped at this block.
    fn is_confirmed(&self, channel: &ChannelId, newest: &SealedBlock) -> Result<bool, Failure> {
        let stopped_at = StoppedAt::from_block(channel, newest);
        let mut confirmed = self.arguments.all_stopped_at.iter();
        match confirmed.find(|confirmed| confirmed.channel == *channel) {
            Some(confirmed) if *confirmed == stopped_at => Ok(true),
            Some(confirmed) => {
                let what = format!(
                    "channel {channel} ends at {stopped_at}, but --all-stopped-at specifies {confirmed}; the \
                     channel was not imported"
                );
                Err(Failure::new(what).hint(
                    "all members must import the same chain: copy the blocks from the member with the \
                     longest chain to this member, and try again",
                ))
            }
            None if self.requires_confirmation && !self.arguments.others_run => {
                let what = format!(
                    "this node is a consenter of channel {channel}, and it is not known whether the other \
                     members are running; the channel was not imported"
                );
                Err(Failure::new(what).hint(format!(
                    "to keep this node's vote, use orderer ledger take-over instead. If all members are \
                     stopped and are imported together, pass --all-stopped-at {stopped_at} on each \
                     member. With --others-run, this node will not vote at first"
                )))
            }
            None => Ok(false),
        }
    }
}

/// Describes the consequence of importing a consenter without its log.
fn without_log(config: &Bundle, members: usize) -> String {
    let condition = match (config.orderer().is_bft(), members) {
        (true, _) => "the other members have ordered new blocks without it",
        (false, 1) => "you run orderer ledger accept-copy",
        (false, _) => "it has been removed from the consenters and added again",
    };
    format!(
        "this node will not vote until {condition}; do not stop another node before then, or use orderer ledger \
         take-over, which keeps the vote"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_stopped_at_is_parsed_from_one_argument() {
        let confirmed: StoppedAt = "ch.1@12@5AC01DC39D2EE0F1".parse().unwrap();
        assert_eq!(confirmed.to_string(), "ch.1@12@5ac01dc39d2ee0f1");
        for wrong in [
            "ch1@12",
            "ch1@x@5ac01dc39d2ee0f1",
            "Ch1@12@5ac01dc39d2ee0f1",
            "ch1@12@5ac0",
            "ch1@1@2@3",
        ] {
            assert!(wrong.parse::<StoppedAt>().is_err(), "{wrong}");
        }
    }
}
