//! Takes over the volume of a Fabric orderer in place, and hands it back (`docs/spec/takeover.md`).
//!
//! | module | contents |
//! |---|---|
//! | `command` | `orderer ledger take-over` and `hand-back` |
//! | `take_over`, `hand_back` | the order of the steps |
//! | `conditions` | whether the other program would start with the settings |
//! | `plan` | what a hand-back would change, and whether it can |
//! | `import`, `export` | one channel's blocks |
//! | `native` | gives a volume that Ordain has created the shared layout |
//! | `old_blocks` | moves Fabric's channels out of `chains`, and back |
//! | `own_blocks` | moves Ordain's blocks into Fabric's `chains`, and out again |
//! | `own_ledger` | reads Ordain's blocks, also beside a running node |
//! | `index` | whether Fabric's block index stays valid, and its deletion |
//! | `channel` | the end of a ledger, and whether each program can run its config |
//! | `volume` | Fabric's lock, log files and join files; free space |
//!
//! [`consensus::fabric`] converts the logs, and `server::ownership` records the result.

mod channel;
mod command;
mod conditions;
mod export;
mod hand_back;
mod import;
mod index;
mod native;
mod old_blocks;
mod own_blocks;
mod own_ledger;
mod plan;
mod take_over;
mod volume;

use std::cell::Cell;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use cli::{Failure, output};
use protos::ChannelId;

use crate::LOGGER;
use crate::config::Config;
use crate::config::fabric_volume::{Direction, FabricVolume, OWN_FOLDER};

pub(super) use command::{HandBackArguments, TakeOverArguments};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Performs the takeover or hand-back that the node's settings request, or else completes the last takeover. Performs blocking I/O,
/// and may be abandoned at any point.
pub(crate) fn at_startup(config: &Config) -> Result<(), Failure> {
    let Some(fabric) = &config.fabric else {
        return Ok(());
    };
    let takeover = Takeover::new(config, fabric, Caller::Node);
    takeover.finish_move()?;
    match fabric.direction {
        None => takeover.publish_blocks(),
        Some(Direction::TakeOver) => takeover.take_over(),
        Some(Direction::HandBack) => takeover.hand_back(fabric.version, false),
    }
}

/// Takes over a volume without channels if the settings request a takeover, so that an import can fill it.
pub(super) fn claim_if_empty(config: &Config) -> Result<(), Failure> {
    match &config.fabric {
        Some(fabric) if fabric.direction == Some(Direction::TakeOver) => {
            Takeover::new(config, fabric, Caller::Step).claim_if_empty()
        }
        _ => Ok(()),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    /// A starting node, which has already opened its operations listener.
    Node,
    Command,
    /// A preparatory step of an import or a hand-back. It needs no listener, and reports no progress.
    Step,
}

struct Takeover<'a> {
    /// Names Ordain's directories.
    config: &'a Config,
    fabric: &'a FabricVolume,
    caller: Caller,
    reported_at: Cell<Instant>,
}

impl<'a> Takeover<'a> {
    fn new(config: &'a Config, fabric: &'a FabricVolume, caller: Caller) -> Self {
        Self {
            config,
            fabric,
            caller,
            reported_at: Cell::new(Instant::now()),
        }
    }

    /// Returns the settings with Ordain's directories below Fabric's.
    fn shared_config(&self) -> Config {
        let mut config = self.config.clone();
        self.fabric.share(&mut config);
        config
    }

    /// Returns the directory with Fabric's blocks. A native volume has none yet, so the result does not exist.
    fn fabric_data(&self) -> PathBuf {
        if self.fabric.is_native {
            return self.fabric.location.join(OWN_FOLDER);
        }
        self.fabric.location.clone()
    }

    fn report(&self, line: &str) {
        self.reported_at.set(Instant::now());
        match self.caller {
            Caller::Node => tracing::info!(target: LOGGER, "{line}"),
            Caller::Command => drop(output::step(line)),
            Caller::Step => {}
        }
    }

    fn warn(&self, line: String) {
        match self.caller {
            Caller::Node => tracing::warn!(target: LOGGER, "{line}"),
            Caller::Command | Caller::Step => output::warn(&[line]),
        }
    }

    fn report_progress(&self, line: impl FnOnce() -> String) {
        if self.reported_at.get().elapsed() >= PROGRESS_INTERVAL {
            self.report(&line());
        }
    }

    /// Completes an error with the operation, and with a next step if the error has none.
    fn failed(&self, operation: &str, failure: Failure) -> Failure {
        let failure = failure.context(format!("cannot {operation} {}", self.fabric.location.display()));
        if failure.next().is_some() {
            return failure;
        }
        failure.hint("correct the cause, and repeat this step; nothing was lost")
    }
}

fn in_channel(channel: &ChannelId) -> impl Fn(Failure) -> Failure {
    move |failure| failure.context(format_args!("channel {channel}"))
}

fn megabytes(bytes: u64) -> String {
    format!("{} MB", bytes.div_ceil(1_000_000))
}
