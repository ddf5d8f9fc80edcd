//! `orderer ledger export`: writes the blocks of a channel to one portable file.

pub(super) mod archived;
pub(super) mod replaced;

use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::path::PathBuf;
use std::time::Instant;

use atomic_file::AtomicFile;
use cli::Failure;
use ledger::{CorruptRecord, Inspection};
use protos::hash::Sha256;
use protos::{BlockNumber, ChannelId, SealedBlock, block_file};
use serde::Serialize;

use super::folder::durable_reader::DurableReader;
use super::folder::{FolderArguments, format_throughput};
use super::{damaged, print_json, print_line, progress};
use archived::ArchivedBlocks;
use replaced::ReplacedFile;

pub(super) const AFTER_HELP: &str = "\
The output uses Fabric's block file format, so Fabric's tools can read it, and `orderer ledger import` can load it \
into another data directory. The file is written atomically and is readable only by its owner. If a node is running on the \
directory, its durable blocks are exported. Export verifies checksums and hash links; import performs a full verification. \
Pruned blocks are read from FileLedger.Archive. If they are unavailable, the command fails and reports the first \
available block, which you can pass to --from.

An existing file is replaced only if the export contains all of its blocks, because it may be their last copy.

Examples:
  orderer ledger export mychannel -o mychannel.blocks
  orderer ledger export mychannel -o - | zstd > mychannel.blocks.zst
  orderer ledger export mychannel --from 1000 --to 1999 -o part.blocks
  orderer ledger export mychannel --location /var/ordain -o mychannel.blocks \\
      --json

Exit status: 0 the file was written; 1 invalid command line, I/O error, or the existing file has other blocks; \
2 a block is corrupt.";

/// Owner-only file mode, because blocks are confidential.
const FILE_MODE: u32 = 0o600;
const WRITE_BYTES: usize = 1 << 20;

/// Arguments of `orderer ledger export`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Arguments {
    /// Channel to export
    #[arg(value_parser = |text: &str| ChannelId::parse(text), required_unless_present = "channel_flag")]
    channel: Option<ChannelId>,
    /// Channel to export, as an alternative to the positional argument
    #[arg(long = "channel", value_name = "NAME", value_parser = |text: &str| ChannelId::parse(text), conflicts_with = "channel")]
    channel_flag: Option<ChannelId>,
    /// File to write; - for standard output
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,
    /// First block to export
    #[arg(long, value_name = "BLOCK", default_value_t = 0)]
    from: u64,
    /// Last block to export [default: the latest block]
    #[arg(long, value_name = "BLOCK")]
    to: Option<u64>,
    /// Has no effect: the command never asks, and replaces only a file that it extends
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    folder: FolderArguments,
    /// Print the result as a JSON object (cannot be combined with -o -)
    #[arg(long)]
    json: bool,
}

impl Arguments {
    fn channel(&self) -> Result<&ChannelId, Failure> {
        let given = self.channel.as_ref().or(self.channel_flag.as_ref());
        given.ok_or_else(|| Failure::new("no channel specified"))
    }
}

#[derive(Debug, Serialize)]
struct ExportReport {
    channel: String,
    first: u64,
    last: u64,
    blocks: u64,
    bytes: u64,
    /// SHA-256 hash of the file.
    sha256: String,
    /// Header hash of the last block.
    newest_hash: String,
}

/// The block sources, read in this order.
struct Blocks {
    archived: Option<ArchivedBlocks>,
    disk: DurableReader,
}

impl Blocks {
    /// Returns the next block. `due` is its expected number.
    fn next(&mut self, due: u64) -> Result<Option<SealedBlock>, Failure> {
        let archived = self.archived.as_mut().map(ArchivedBlocks::next_block);
        match archived.transpose()?.flatten() {
            Some(block) => Ok(Some(block)),
            None => self
                .disk
                .next_block()
                .map_err(|what| damaged(what).hint(next_step(due))),
        }
    }
}

fn next_step(damaged: u64) -> String {
    match damaged.checked_sub(1) {
        None => "run orderer ledger verify to list all corrupt blocks".to_owned(),
        Some(last) => {
            format!(
                "run orderer ledger verify to list the corrupt blocks, or pass --to {last} to export only \
                 the preceding blocks"
            )
        }
    }
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    if arguments.to.is_some_and(|to| to < arguments.from) {
        return Err(Failure::new(
            "invalid block range: --to must not be less than --from",
        ));
    }
    let folder = arguments.folder.resolve()?;
    folder.check()?;
    let usage = folder.try_lock()?;
    let inspection = Inspection::open(folder.chain(arguments.channel()?)?).map_err(Failure::new)?;
    let bytes = inspection.bytes().map_err(Failure::new)?;
    let bar = progress(bytes, arguments.channel()?.as_str());
    let reading = Blocks {
        archived: ArchivedBlocks::open(
            &folder,
            arguments.channel()?,
            &inspection,
            BlockNumber(arguments.from),
            arguments.to,
        )?,
        disk: DurableReader::new(inspection, usage.is_running()),
    };
    let started_at = Instant::now();
    let to_stdout = arguments.output.as_os_str() == "-";
    let exported = if to_stdout {
        if io::stdout().is_terminal() {
            return Err(Failure::new(
                "cannot export to standard output: it is a terminal, and blocks are binary data",
            )
            .hint("specify a file with -o, or pipe the output to another command"));
        }
        copy(arguments, reading, io::stdout().lock(), None, &bar)?
    } else {
        into_file(arguments, reading, &bar)?
    };
    bar.finish_and_clear();
    cli::note!(
        "{}",
        format_throughput(exported.bytes, exported.blocks, started_at.elapsed())
    );
    match (to_stdout, arguments.json) {
        (true, _) => {}
        (false, true) => print_json(&exported),
        (false, false) => print_line(format!(
            "exported blocks {} to {} of {} to {}; newest hash {}",
            exported.first,
            exported.last,
            exported.channel,
            arguments.output.display(),
            exported.newest_hash
        )),
    }
    Ok(())
}

/// Writes a temporary file and renames it.
fn into_file(
    arguments: &Arguments,
    reading: Blocks,
    bar: &indicatif::ProgressBar,
) -> Result<ExportReport, Failure> {
    let path = &arguments.output;
    let failed = |error: io::Error| Failure::new(format!("cannot write {}: {error}", path.display()));
    let mut replaced = ReplacedFile::open(path)?;
    let part = AtomicFile::create_output(path, &format!(".{}.part", std::process::id()), FILE_MODE)
        .map_err(failed)?;
    let exported = copy(arguments, reading, part.file(), replaced.as_mut(), bar)?;
    replaced.map_or(Ok(()), ReplacedFile::require_extended)?;
    part.commit().map_err(failed)?;
    Ok(exported)
}

fn copy<W: Write>(
    arguments: &Arguments,
    mut reading: Blocks,
    output: W,
    mut replaced: Option<&mut ReplacedFile>,
    bar: &indicatif::ProgressBar,
) -> Result<ExportReport, Failure> {
    let mut output = BufWriter::with_capacity(WRITE_BYTES, output);
    let mut hasher = Sha256::default();
    let mut previous: Option<SealedBlock> = None;
    let mut exported = ExportReport {
        channel: arguments.channel()?.to_string(),
        first: arguments.from,
        last: arguments.from,
        blocks: 0,
        bytes: 0,
        sha256: String::new(),
        newest_hash: String::new(),
    };
    while let Some(block) = reading.next(previous.as_ref().map_or(0, |block| block.height().0))? {
        let number = block.number().0;
        bar.inc(block.bytes().len() as u64);
        if previous
            .as_ref()
            .is_some_and(|previous| block.previous_hash() != previous.hash())
        {
            let what = format!("the previous hash in block {number} does not match the preceding block");
            return Err(damaged(what).hint(next_step(number)));
        }
        if number >= arguments.from {
            if let Some(replaced) = &mut replaced {
                replaced.pass(&block)?;
            }
            let decoded = block.decode().map_err(damaged)?;
            let record = block_file::record(&decoded);
            hasher.update(&record);
            output.write_all(&record).map_err(|error| unwritable(&error))?;
            exported.blocks += 1;
            exported.bytes += record.len() as u64;
        }
        previous = Some(block);
        if arguments.to == Some(number) {
            break;
        }
    }
    if let Some(CorruptRecord { file, offset, .. }) = reading.disk.unfinished() {
        let file = file.display();
        cli::note!("{file} ends with an incomplete write at byte {offset}, which was not copied");
    }
    let channel = arguments.channel()?;
    let newest = previous.ok_or_else(|| Failure::new(format!("channel {channel} has no blocks")))?;
    check_range(arguments, newest.number())?;
    exported.last = newest.number().0;
    exported.sha256 = hex::encode(hasher.finalize());
    exported.newest_hash = hex::encode(newest.hash());
    output.flush().map_err(|error| unwritable(&error))?;
    Ok(exported)
}

fn check_range(arguments: &Arguments, newest: BlockNumber) -> Result<(), Failure> {
    let requested = arguments.to.unwrap_or(arguments.from);
    if requested > newest.0 {
        return Err(Failure::new(format!(
            "block range is out of bounds: the last block of channel {} is {newest}",
            arguments.channel()?
        )));
    }
    Ok(())
}

fn unwritable(error: &io::Error) -> Failure {
    Failure::new(format!("cannot write the exported blocks: {error}"))
}
