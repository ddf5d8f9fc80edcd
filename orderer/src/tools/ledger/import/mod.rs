//! `orderer ledger import`: restores a channel from copies, or from the data folder of a Fabric orderer.

pub(super) mod fabric;
pub(super) mod members;
pub(super) mod origin;
pub(super) mod overlap;
pub(super) mod staging;

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Instant;

use cli::Failure;
use indicatif::ProgressBar;
use protos::SealedBlock;

use super::folder::{Folder, FolderArguments, format_throughput};
use super::records::{Records, RecordsError};
use super::takeover::claim_if_empty;
use super::{damaged, progress};
use crate::server::foreign;
use fabric::FabricArguments;
use members::{MemberArguments, OwnKey, describe};
use origin::Origin;
use overlap::Overlap;
use staging::{ImportReport, print_report, refused, stage};

pub(super) const AFTER_HELP: &str = "\
Imports files created by `orderer ledger export` or `ordain backup`, or the block files of a Fabric orderer. The files \
must form a contiguous chain that starts at block 0; they may overlap, as archive objects do. All hash links, data \
hashes and signatures are verified against the channel's own configs. The import is atomic, and fails if the channel \
already has blocks. Stop the node first; after a restart it serves the channel as if it had joined it.

If the node has a raft log for the channel, that log is reused. A consenter that has lost its log must be removed \
from the consenters and added again, unless all members use --all-stopped-at.

With --fabric, a repeated import continues where it stopped. It drops Fabric's consensus logs, so prefer `orderer \
ledger take-over`. docs/operating/recover.md has examples for all cases.

Examples:
  orderer ledger import mychannel.blocks
  zstd -dc mychannel.blocks.zst | orderer ledger import -
  orderer ledger import mychannel.blocks --genesis mychannel.block \\
      --location /var/ordain
  orderer ledger import --fabric /var/hyperledger/production/orderer --dry-run
  orderer ledger import --fabric /var/hyperledger/production/orderer \\
      --all-stopped-at mychannel@12@5ac01dc39d2ee0f1

Exit status: 0 the channels were imported; 1 invalid command line or I/O error; 2 the blocks \
are corrupt or forged, and nothing was imported.";

/// Arguments of `orderer ledger import`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Arguments {
    /// Files to import, in order; - for standard input
    #[arg(
        value_name = "FILE",
        required_unless_present = "fabric",
        conflicts_with = "fabric"
    )]
    files: Vec<PathBuf>,
    /// Verify that the first block matches this genesis block
    #[arg(long, value_name = "FILE", conflicts_with = "fabric")]
    genesis: Option<PathBuf>,
    #[command(flatten)]
    fabric: FabricArguments,
    #[command(flatten)]
    members: MemberArguments,
    #[command(flatten)]
    folder: FolderArguments,
    /// Print one JSON object for each imported channel
    #[arg(long)]
    json: bool,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let members = &arguments.members;
    if !arguments.fabric.is_wanted() && (members.others_run || arguments.fabric.names_channels()) {
        return Err(Failure::new("--others-run and --channel require --fabric"));
    }
    let folder = arguments.folder.resolve_unchecked()?;
    if arguments.fabric.is_wanted() {
        claim(&folder, members.dry_run)?;
        return fabric::run(&arguments.fabric, members, &folder, arguments.json);
    }
    let genesis = arguments.genesis.as_deref().map(read_genesis).transpose()?;
    let mut copies = Copies::open(&arguments.files)?;
    claim(&folder, members.dry_run)?;
    let bar = progress(copies.bytes(), "import");
    let started_at = Instant::now();
    let mut next = || {
        copies
            .next(&bar)
            .and_then(|block| compare(block, genesis.as_ref()))
    };
    if members.dry_run {
        let own = folder.config.as_ref().map(|config| OwnKey::read(&config.general));
        let own = own.transpose()?;
        return describe(&Origin::Backup, own.as_ref(), &mut next);
    }
    let factory = folder.open()?;
    let logs = members.open_logs(&folder)?;
    let staged = stage(&factory, &folder, &Origin::Backup, &mut next)?;
    let imported = ImportReport {
        channel: staged.channel.to_string(),
        height: staged.height().0,
        newest_hash: hex::encode(staged.newest.hash()),
        raft_log_begins_at: logs.map_or(Ok(None), |logs| logs.begin(&staged))?,
    };
    let bytes = staged.bytes;
    staged.incoming.finish().map_err(refused)?;
    bar.finish_and_clear();
    print_report(&imported, arguments.json);
    cli::note!(
        "{}",
        format_throughput(bytes, imported.height, started_at.elapsed())
    );
    Ok(())
}

/// Fails unless Ordain owns the volume, or can take it over because it is empty.
fn claim(folder: &Folder, is_dry_run: bool) -> Result<(), Failure> {
    if let Some(config) = folder.config.as_ref().filter(|_| !is_dry_run) {
        claim_if_empty(config)?;
        foreign::check_owner(config)?;
    }
    Ok(())
}

/// Checks that the first block is the given genesis block.
fn compare(
    block: Option<SealedBlock>,
    genesis: Option<&SealedBlock>,
) -> Result<Option<SealedBlock>, Failure> {
    match (genesis, &block) {
        (Some(genesis), Some(first))
            if first.number() == genesis.number() && first.hash() != genesis.hash() =>
        {
            Err(damaged("the first block of the input does not match --genesis"))
        }
        _ => Ok(block),
    }
}

fn read_genesis(path: &Path) -> Result<SealedBlock, Failure> {
    let unreadable =
        |error: &dyn std::fmt::Display| Failure::new(format!("cannot read {}: {error}", path.display()));
    let bytes = input::file::read(path).map_err(|error| unreadable(&error))?;
    let explanation = protos::wrong_file::explain(&bytes);
    let block = SealedBlock::from_bytes(bytes.into())
        .map_err(|error| unreadable(&explanation.unwrap_or(&error.to_string())))?;
    if block.number().0 != 0 {
        return Err(unreadable(&format!(
            "the file contains block {}, not the genesis block",
            block.number()
        )));
    }
    Ok(block)
}

/// Reads blocks from several exported copies in sequence.
struct Copies {
    records: Vec<Records<Box<dyn Read>>>,
    bytes: u64,
    overlap: Overlap,
}

impl Copies {
    fn open(files: &[PathBuf]) -> Result<Self, Failure> {
        let mut bytes = 0;
        let mut records = Vec::new();
        for path in files.iter().rev() {
            let name = path.display().to_string();
            if name == "-" {
                records.push(Records::new(
                    Box::new(io::stdin()) as Box<dyn Read>,
                    "standard input".to_owned(),
                ));
                continue;
            }
            let opened = File::open(path).and_then(|file| Ok((file.metadata()?.len(), file)));
            let (len, file) = opened.map_err(|error| Failure::new(format!("cannot open {name}: {error}")))?;
            bytes += len;
            records.push(Records::new(Box::new(file) as Box<dyn Read>, name));
        }
        Ok(Self {
            records,
            bytes,
            overlap: Overlap::default(),
        })
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn next(&mut self, bar: &ProgressBar) -> Result<Option<SealedBlock>, Failure> {
        while let Some(current) = self.records.last_mut() {
            let before = current.offset();
            let Some(block) = current.next().map_err(broken)? else {
                self.records.pop();
                continue;
            };
            bar.inc(current.offset() - before);
            if !self.overlap.is_repeated(&block)? {
                return Ok(Some(block));
            }
        }
        Ok(None)
    }
}

/// Converts an error from reading a copy into a command failure.
pub(super) fn broken(error: RecordsError) -> Failure {
    match error {
        RecordsError::Read { .. } => Failure::new(error),
        RecordsError::WrongFile { .. } => damaged(error),
        _ => {
            damaged(error).hint("nothing was imported; export the channel again, or use another backup file")
        }
    }
}
