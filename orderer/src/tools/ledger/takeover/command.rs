//! `orderer ledger take-over` and `orderer ledger hand-back`.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use cli::{Failure, output};
use serde_json::json;

use super::{Caller, Takeover};
use crate::config::environment;
use crate::config::fabric_volume::{FabricVersion, TAKEOVER_VARIABLE};
use crate::server::file_modes;
use crate::server::ownership::Owner;
use crate::tools::ledger::folder::contents::CHAINS;
use crate::tools::ledger::folder::read_settings;

const TAKE_OVER_HELP: &str = "\
Copies the blocks and converts the consensus logs, so that this node is the same member in all channels. Fabric cannot \
start on the volume until it is handed back. A node that starts with ORDERER_FILELEDGER_FABRICDATA=take-over performs \
the same steps. Use the user, settings and working directory of the Fabric orderer. The command is safe to repeat.

Examples:
  orderer ledger take-over --dry-run  # check the volume while Fabric runs
  orderer ledger take-over --prepare  # copy the blocks while Fabric runs
  orderer ledger take-over            # after stopping Fabric

Exit status: 0 success; 1 the volume was refused, or an I/O error occurred; 2 a block is corrupt.";

const HAND_BACK_HELP: &str = "\
Adds the new blocks to Fabric's files and converts the consensus logs, so that Fabric starts as the same member. A node \
that starts with ORDERER_FILELEDGER_FABRICDATA=hand-back performs the same steps, and then idles. Stop the node first, \
and use its user, settings and working directory. The command is safe to repeat.

Examples:
  # check the volume and orderer.yaml while the node runs
  orderer ledger hand-back --dry-run
  orderer ledger hand-back
  orderer ledger hand-back --fabric-version 3

Exit status: 0 success; 1 the volume was refused, or an I/O error occurred; 2 a block is corrupt; 3 the dry run has \
accepted the volume, but Fabric would refuse keys of orderer.yaml.";

#[derive(Clone, Debug, clap::Args)]
#[command(after_long_help = TAKE_OVER_HELP)]
pub(in crate::tools::ledger) struct TakeOverArguments {
    /// Check the settings, all channels and the disk space, without changing anything. Fabric may be running
    #[arg(long)]
    dry_run: bool,
    /// Copy the blocks and check all channels, so that the takeover is fast. Fabric may be running
    #[arg(long, conflicts_with = "dry_run")]
    prepare: bool,
    /// Path to the node's orderer.yaml [default: the file that the node would use]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

#[derive(Clone, Debug, clap::Args)]
#[command(after_long_help = HAND_BACK_HELP)]
pub(in crate::tools::ledger) struct HandBackArguments {
    /// Check all channels, the disk space and orderer.yaml, without converting anything. The node may be running
    #[arg(long)]
    dry_run: bool,
    /// The version of Fabric that will start: 2.5, 3, or a release such as 3.1.6 [default: the version before the takeover]
    #[arg(long, value_name = "VERSION")]
    fabric_version: Option<FabricVersion>,
    /// Discard the envelopes that the node had accepted, but not ordered, when it stopped
    #[arg(long)]
    discard_envelopes: bool,
    /// Path to the node's orderer.yaml [default: the file that the node would use]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

impl TakeOverArguments {
    pub(in crate::tools::ledger) fn run(&self) -> Result<(), Failure> {
        run(self.config.as_deref(), "take-over", |takeover| {
            if self.dry_run {
                return takeover.dry_run();
            }
            check_user(&takeover.fabric.location)?;
            if self.prepare {
                takeover.prepare()
            } else {
                takeover.take_over()
            }
        })
    }
}

impl HandBackArguments {
    pub(in crate::tools::ledger) fn run(&self) -> Result<(), Failure> {
        run(self.config.as_deref(), "hand-back", |takeover| {
            check_user(&takeover.fabric.location)?;
            let version = self.fabric_version.or(takeover.fabric.version);
            if self.dry_run {
                takeover.check_hand_back(version, self.discard_envelopes)
            } else {
                takeover.hand_back(version, self.discard_envelopes)
            }
        })
    }
}

fn run(
    file: Option<&Path>,
    direction: &str,
    convert: impl FnOnce(&Takeover<'_>) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut environment = environment();
    environment.insert(TAKEOVER_VARIABLE.to_owned(), direction.to_owned());
    let config = read_settings(file, &environment)?;
    let Some(fabric) = &config.fabric else {
        let location = &config.ledger.location;
        output::step(format!("Ordain already owns {}", location.display()))?;
        return output::summary(&json!({"location": location, "owner": "ordain"}));
    };
    if !fabric.location.join(CHAINS).is_dir() {
        let what = "FileLedger.Location is not a data directory: it has no `chains` subdirectory";
        return Err(Failure::new(what).hint("use the node's orderer.yaml and its ORDERER_* variables"));
    }
    file_modes::restrict_to_owner();
    convert(&Takeover::new(&config, fabric, Caller::Command))?;
    let owner = if fabric.owner()? == Owner::Fabric {
        "fabric"
    } else {
        "ordain"
    };
    output::summary(&json!({"location": fabric.location, "owner": owner}))
}

/// The node could not open files that root has created.
fn check_user(location: &Path) -> Result<(), Failure> {
    let chains = location.join(CHAINS);
    let user = chains
        .metadata()
        .map_err(|error| Failure::file(&chains, &error))?
        .uid();
    if user != 0 && rustix::process::geteuid().is_root() {
        let what = format!(
            "{} belongs to user {user}, who could not open files that root creates",
            chains.display()
        );
        return Err(Failure::new(what).hint(format!("run this command as that user: sudo -u '#{user}'")));
    }
    Ok(())
}
