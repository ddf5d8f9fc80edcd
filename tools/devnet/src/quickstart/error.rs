//! Quickstart errors and suggested fixes.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use load::{LoadError, LoadReport};
use sdk::connection::ConnectError;
use sdk::connection_file::ConnectionFileError;
use sdk::deliver::DeliverError;
use sdk::participation::AdminError;
use sdk::verify::VerifyError;

use super::failover::FailoverError;
use super::layout::LayoutError;
use super::ledgers::LedgersError;
use super::settings::SettingsError;
use crate::node::{LogTail, NodeError};

/// Exit status after SIGINT, as shells report it.
const INTERRUPTED: u8 = 130;

#[derive(Debug, thiserror::Error)]
pub(super) enum QuickstartError {
    #[error("cannot set up the async runtime or signal handlers: {0}")]
    Runtime(io::Error),
    #[error(transparent)]
    Layout(#[from] LayoutError),
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error("cannot read {}: {source}", file.display())]
    Read { file: PathBuf, source: io::Error },
    #[error(transparent)]
    Connection(#[from] ConnectionFileError),
    #[error("admin listener: {0}")]
    Admin(#[from] AdminError),
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error("cannot fetch blocks: {0}")]
    Deliver(#[from] DeliverError),
    #[error("chain verification failed: {0}")]
    Verify(#[from] VerifyError),
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error("the load generator crashed: {0}")]
    Crashed(tokio::task::JoinError),
    #[error("{}", broken(.0))]
    Broken(Box<LoadReport>),
    #[error("the channel did not elect a leader within {} s", .0.as_secs())]
    NoLeader(Duration),
    #[error("the nodes did not reach the same height within {} s: {now}", time_max.as_secs())]
    Apart { time_max: Duration, now: String },
    #[error(transparent)]
    Failover(#[from] FailoverError),
    #[error(transparent)]
    Ledgers(#[from] LedgersError),
    #[error("no node has the channel's blocks any more, so joining again would start a second chain")]
    Lost,
    #[error("{0}")]
    Usage(&'static str),
    #[error("interrupted")]
    Interrupted,
}

impl QuickstartError {
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            Self::Interrupted => INTERRUPTED,
            _ => 1,
        }
    }

    /// Returns the end of the node's log, if relevant.
    pub(super) fn log(&self) -> Option<&LogTail> {
        match self {
            Self::Node(error) | Self::Failover(FailoverError::Node(error)) => error.log(),
            _ => None,
        }
    }

    pub(super) fn advice(&self) -> Option<&'static str> {
        match self {
            Self::Layout(error) => layout_advice(error),
            Self::Node(NodeError::Start { .. }) => {
                Some("the binary may have just been moved or rebuilt; run the same command again")
            }
            Self::Node(NodeError::Exited(_) | NodeError::NotReady { .. }) => Some(
                "see the log above for the cause; run the same command again to resume the chain, or use \
                 --dir ANOTHER-DIR to start a new one",
            ),
            Self::Verify(_) => Some(
                "the blocks or genesis block in this directory were modified or mixed with another chain's; use \
                 --dir ANOTHER-DIR to start a new chain",
            ),
            Self::Connection(_) | Self::Read { .. } => {
                Some("fix the file, or start a new chain with --dir ANOTHER-DIR")
            }
            Self::Lost => Some("restore the nodes' data, or start a new chain with --dir ANOTHER-DIR"),
            Self::Failover(FailoverError::TooShort) => Some("order more envelopes with --count NUMBER"),
            Self::Admin(_)
            | Self::Connect(_)
            | Self::Deliver(_)
            | Self::Load(_)
            | Self::Broken(_)
            | Self::NoLeader(_)
            | Self::Apart { .. }
            | Self::Failover(_)
            | Self::Ledgers(_) => Some("see orderer.log in each node's directory for details"),
            Self::Node(NodeError::Stop { .. })
            | Self::Runtime(_)
            | Self::Crashed(_)
            | Self::Usage(_)
            | Self::Interrupted => None,
        }
    }
}

fn layout_advice(error: &LayoutError) -> Option<&'static str> {
    match error {
        LayoutError::InUse { .. } => {
            Some("stop the other quickstart, or use --dir to choose another directory")
        }
        LayoutError::OtherSize { .. } => {
            Some("omit --nodes to resume this network, or choose another directory with --dir")
        }
        LayoutError::OtherConsensus { .. } => {
            Some("omit --consensus to resume this network, or choose another directory with --dir")
        }
        LayoutError::PortTaken { .. } => {
            Some("stop the program that is using the port, or start a new chain with --dir ANOTHER-DIR")
        }
        LayoutError::Foreign { .. } => Some("choose another directory with --dir, or remove this one"),
        LayoutError::Settings(SettingsError::Ports { .. }) => Some(
            "stop the program that is using the port, or change the port manually; the connection file is \
             updated automatically",
        ),
        LayoutError::Settings(_) | LayoutError::Connection(_) | LayoutError::Genesis { .. } => {
            Some("fix the file, or start a new chain with --dir ANOTHER-DIR")
        }
        LayoutError::Io { .. } | LayoutError::Network(_) => Some("choose another directory with --dir"),
        LayoutError::Ports(_) | LayoutError::Channel(_) | LayoutError::Address(_) => None,
    }
}

/// Describes a failed load, starting with lost and duplicated envelopes.
fn broken(report: &LoadReport) -> String {
    let LoadReport {
        sent,
        acknowledged,
        missing,
        duplicated,
        ..
    } = report;
    let mut text = if *missing > 0 || *duplicated > 0 {
        format!(
            "of {acknowledged} acknowledged envelopes, {missing} are missing and {duplicated} are duplicated"
        )
    } else {
        format!("{acknowledged} of {sent} envelopes were acknowledged")
    };
    for failure in &report.failures {
        text.push_str("; ");
        text.push_str(failure);
    }
    text
}
