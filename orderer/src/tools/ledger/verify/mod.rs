//! `orderer ledger verify`: runs all checks that do not need other nodes.

pub(super) mod problem;
pub(super) mod witnesses;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cli::Failure;
use consensus::stopped::LogCheck;
use indicatif::ProgressBar;
use ledger::disk::Directory;
use ledger::{DamagedPart, FolderFault, InspectedRecord, Inspection};
use protos::{BlockNumber, ChannelId, Height, SealedBlock};

use super::folder::durable_reader::DurableReader;
use super::folder::{Folder, FolderArguments, format_throughput, names};
use super::sequence::pipeline;
use super::sequence::{Job, Sequence};
use super::{DAMAGED, print_json, print_line, progress};
use problem::{ChannelReport, Problem, Report};
use witnesses::Witnesses;

pub(super) const AFTER_HELP: &str = "\
Verifies the checksums, numbers, hash links, data hashes and signatures of all blocks in each channel, and validates \
each config against the previous config. Also checks that blocks reference the correct config block and raft members, \
that the index and raft log match the blocks, and whether joins or removals are pending. Checking the raft log requires \
orderer.yaml (Consensus.WALDir).

The command is read-only. If a node is running on the directory, its durable blocks are checked, but not its \
index and raft log. A stopped node cannot start until the check has finished.

Examples:
  orderer ledger verify
  orderer ledger verify mychannel --config /etc/ordain/orderer.yaml
  orderer ledger verify --location /var/ordain --json \\
      | jq '.channels[].problems[]'

Exit status: 0 no corruption; 1 invalid command line, or a directory cannot be read; 2 corruption was found (each \
problem is listed with its location and a suggested fix).";

const CORRUPTION_ADVICE: &str = "start the node to fetch the blocks from other nodes of the channel; if no node has them, restore them from \
     a backup (ordain backup, orderer ledger import): docs/operating/recover.md";
const NEXT_FORGED: &str = "do not serve this chain: compare the block with another node's, then remove the channel \
                           from this node and join it again (docs/operating/recover.md)";

const NEXT_FOREIGN: &str = "move the file out of the data directory, or import the channels from a Fabric data directory with `orderer \
     ledger import --fabric`";

const NEXT_KEPT: &str = "start the node, which restores a corrupt block from its archive or from other nodes; if that fails, remove \
     the channel from this node and join it again";

/// Name prefixes of the files that Ordain creates in a channel's directory.
const PREFIXES: [&str; 6] = [
    "blocks-",
    "kept-",
    "tail-",
    "config.",
    "archive.",
    "newest.anchor",
];

/// Arguments of `orderer ledger verify`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Arguments {
    /// Channels to check [default: all channels in the directory]
    #[arg(value_name = "CHANNEL", value_parser = |text: &str| ChannelId::parse(text))]
    channels: Vec<ChannelId>,
    /// Channel to check, as an alternative to the positional argument; may be repeated
    #[arg(long, value_name = "NAME", value_parser = |text: &str| ChannelId::parse(text), conflicts_with = "channels")]
    channel: Vec<ChannelId>,
    #[command(flatten)]
    folder: FolderArguments,
    /// Print the result as a JSON object
    #[arg(long)]
    json: bool,
}

/// Prints the findings, and returns the exit status for them.
pub(super) fn run(arguments: &Arguments) -> Result<ExitCode, Failure> {
    let folder = arguments.folder.resolve()?;
    let channels = [&arguments.channels[..], &arguments.channel].concat();
    let report = check(&folder, &channels, |channel| {
        if !arguments.json {
            print_channel(channel);
        }
    })?;
    if arguments.json {
        print_json(&report);
    } else {
        print_rest(&report);
    }
    Ok(if report.sound {
        ExitCode::SUCCESS
    } else {
        ExitCode::from(DAMAGED)
    })
}

/// Checks `channels`, or all channels in the directory if the list is empty. Calls `each` with the report of every
/// channel.
pub(super) fn check(
    folder: &Folder,
    channels: &[ChannelId],
    mut each: impl FnMut(&ChannelReport),
) -> Result<Report, Failure> {
    folder.check()?;
    let usage = folder.try_lock()?;
    let mut report = Report {
        location: folder.location.clone(),
        in_use: usage.is_running(),
        ..Report::default()
    };
    let found = folder.channels()?;
    if let Some(unknown) = channels.iter().find(|channel| !found.contains(*channel)) {
        let what = format!("{} has no channel {unknown}", folder.location.display());
        return Err(Failure::new(what).hint(format!("available channels: {}", names(&found))));
    }
    let witnesses = Witnesses::gather(folder, &mut report)?;
    let chosen: Vec<_> = match channels {
        [] => found.into_iter().collect(),
        some => some.to_vec(),
    };
    for channel in &chosen {
        let checked = check_channel(folder, channel, &witnesses, report.in_use)?;
        each(&checked);
        report.channels.push(checked);
    }
    if channels.is_empty() {
        witnesses::markers(folder, &mut report)?;
    }
    report.sound = report.problems() == 0;
    Ok(report)
}

fn print_channel(checked: &ChannelReport) {
    let sound = if checked.problems.is_empty() {
        "sound"
    } else {
        "DAMAGED"
    };
    print_line(format!(
        "{:<24} {sound:<8} height {}, {} config blocks, {}",
        checked.channel,
        checked.height,
        checked.config_blocks,
        format_throughput(
            checked.bytes,
            checked.blocks,
            Duration::from_secs_f64(checked.seconds)
        )
    ));
    checked
        .problems
        .iter()
        .for_each(|problem| print_line(format!("  {problem}")));
    checked
        .notes
        .iter()
        .for_each(|note| print_line(format!("  note: {note}")));
}

fn print_rest(report: &Report) {
    if report.in_use {
        print_line(format!(
            "note: a node is running on {}; its durable blocks were checked, but its index and raft log were skipped",
            report.location.display()
        ));
    }
    report.problems.iter().for_each(print_line);
    report
        .notes
        .iter()
        .for_each(|note| print_line(format!("note: {note}")));
    match report.problems() {
        0 => print_line("no problems found"),
        1 => print_line("1 problem"),
        count => print_line(format!("{count} problems")),
    }
}

fn check_channel(
    folder: &Folder,
    channel: &ChannelId,
    witnesses: &Witnesses,
    in_use: bool,
) -> Result<ChannelReport, Failure> {
    let started_at = Instant::now();
    let chain = folder.chain(channel)?;
    let mut report = match Inspection::open(Arc::clone(&chain)) {
        Ok(inspection) => Check::new(channel, witnesses, inspection, in_use)?.run(&*chain)?,
        Err(FolderFault::Disk { folder, source }) => {
            return Err(Failure::new(format!(
                "cannot read {}: {source}",
                folder.display()
            )));
        }
        Err(fault) => ChannelReport {
            channel: channel.to_string(),
            problems: vec![Problem::new("folder", fault, NEXT_FOREIGN).in_channel(channel)],
            ..ChannelReport::default()
        },
    };
    report.seconds = started_at.elapsed().as_secs_f64();
    Ok(report)
}

/// The state for verifying one channel.
struct Check<'a> {
    channel: &'a ChannelId,
    witnesses: &'a Witnesses,
    in_use: bool,
    reading: DurableReader,
    report: ChannelReport,
    sequence: Sequence,
    /// The individual blocks retained by pruning that have not been read yet.
    kept: BTreeSet<BlockNumber>,
    /// Faults in the newest file, held until it is known whether those blocks were durable.
    in_newest_file: Vec<DamagedPart>,
    /// The first missing block before the end.
    first_missing: Option<BlockNumber>,
    /// Number of blocks whose position differs from the index, and the first such block.
    misplaced: (u64, Option<BlockNumber>),
    bar: ProgressBar,
}

impl<'a> Check<'a> {
    fn new(
        channel: &'a ChannelId,
        witnesses: &'a Witnesses,
        inspection: Inspection,
        in_use: bool,
    ) -> Result<Self, Failure> {
        let bytes = inspection.bytes().map_err(Failure::new)?;
        let mut kept = inspection.kept().clone();
        if let Some(last) = inspection.first().0.checked_sub(1) {
            kept.extend([0, last.min(1), last].map(BlockNumber));
        }
        Ok(Self {
            kept,
            channel,
            witnesses,
            in_use,
            reading: DurableReader::new(inspection, in_use),
            report: ChannelReport {
                channel: channel.to_string(),
                bytes,
                ..ChannelReport::default()
            },
            sequence: Sequence::for_channel(Some(channel.clone())),
            in_newest_file: Vec::new(),
            first_missing: None,
            misplaced: (0, None),
            bar: progress(bytes, channel.as_str()),
        })
    }

    fn run(self, chain: &dyn Directory) -> Result<ChannelReport, Failure> {
        let this = RefCell::new(self);
        pipeline::run(
            || this.borrow_mut().next_job(),
            |job| {
                this.borrow_mut().checked(job);
                Ok(())
            },
        )?;
        let mut this = this.into_inner();
        this.bar.finish_and_clear();
        this.classify_newest_file();
        this.compare_with_index();
        this.compare_with_raft_log();
        this.note_rest(chain)?;
        this.report.config_blocks = this.sequence.configs();
        this.report.newest_block = this.sequence.newest().map(|block| block.number().0);
        this.report.newest_hash = this.sequence.newest().map(|block| hex::encode(block.hash()));
        this.report.problems.sort_by_key(|problem| problem.block);
        Ok(this.report)
    }

    /// Reads the next valid block and records any faults that precede it.
    fn next_job(&mut self) -> Result<Option<Job>, Failure> {
        if let Some(job) = self.next_kept() {
            return Ok(Some(job));
        }
        loop {
            match self.reading.next().map_err(Failure::new)? {
                None => return Ok(None),
                Some(InspectedRecord::Block { block, location }) => {
                    self.bar.inc(location.len);
                    self.report.blocks += 1;
                    return Ok(Some(self.sequence.check_next(block, Some(location))));
                }
                Some(InspectedRecord::Missing { file, from, to }) => {
                    self.first_missing.get_or_insert(from);
                    self.sequence.skip();
                    let what = format!("{} blocks are missing before this file", to.0 - from.0);
                    let last = BlockNumber(to.0.saturating_sub(1));
                    self.add(
                        Problem::new("missing-blocks", what, CORRUPTION_ADVICE)
                            .at(file, None)
                            .blocks(from, last),
                    );
                }
                Some(InspectedRecord::Damaged(part)) => {
                    self.sequence.skip();
                    if part.is_in_newest_file {
                        self.in_newest_file.push(part);
                    } else {
                        self.damaged(&part);
                    }
                }
            }
        }
    }

    fn next_kept(&mut self) -> Option<Job> {
        while let Some(number) = self.kept.pop_first() {
            match self.reading.inspection().read_kept(number) {
                Ok(block) => {
                    if self
                        .sequence
                        .newest()
                        .is_some_and(|newest| newest.number().next() != number)
                    {
                        self.sequence.skip();
                    }
                    self.report.blocks += 1;
                    return Some(self.sequence.check_next(block, None));
                }
                Err(error) => {
                    self.sequence.skip();
                    self.add(Problem::new("record", error, NEXT_KEPT).blocks(number, number));
                }
            }
        }
        None
    }

    fn add(&mut self, problem: Problem) {
        self.report.problems.push(problem.in_channel(self.channel));
    }

    fn damaged(&mut self, part: &DamagedPart) {
        let corruption = &part.corruption;
        self.first_missing.get_or_insert(corruption.block);
        let last = part
            .resumes_at
            .map_or(corruption.block.0, |next| next.0.saturating_sub(1));
        let what = format!("{}: {} bytes cannot be read", corruption.fault, part.bytes);
        let problem = Problem::new("record", what, CORRUPTION_ADVICE)
            .at(corruption.file.clone(), Some(corruption.offset))
            .blocks(corruption.block, BlockNumber(last.max(corruption.block.0)));
        self.add(problem);
    }

    /// Records the check results of a block.
    fn checked(&mut self, job: Job) {
        let number = job.block.number();
        for fault in job.faults {
            let mut problem = Problem::new(fault.kind.name(), fault.text, NEXT_FORGED).blocks(number, number);
            if let Some(location) = &job.location {
                problem = problem.at(self.reading.file(location), Some(location.offset));
            }
            self.add(problem);
        }
        if job.location.is_some_and(|location| {
            self.witnesses
                .is_indexed_elsewhere(self.channel, number, &location)
        }) {
            self.misplaced.0 += 1;
            self.misplaced.1.get_or_insert(number);
        }
    }

    /// Decides whether unreadable bytes in the newest file are damage, or an unfinished write.
    fn classify_newest_file(&mut self) {
        let parts = std::mem::take(&mut self.in_newest_file);
        let vouched = self.reading.vouched().max(self.witnesses.indexed(self.channel));
        if let Some(first) = parts
            .first()
            .filter(|first| first.corruption.block.0 >= vouched.0)
        {
            self.first_missing.get_or_insert(first.corruption.block);
            if !self.in_use {
                self.report.notes.push(format!(
                    "{} ends with an incomplete write at byte {}, which will be removed at the next startup",
                    first.corruption.file.display(),
                    first.corruption.offset
                ));
            }
        } else {
            for part in &parts {
                self.damaged(part);
            }
        }
        self.report.height = match (self.first_missing, self.sequence.newest()) {
            (Some(hole), _) => hole.0,
            (None, Some(newest)) => newest.height().0,
            (None, None) => 0,
        };
    }

    fn compare_with_index(&mut self) {
        let indexed = self.witnesses.indexed(self.channel);
        let end = self.sequence.newest().map_or(Height::EMPTY, SealedBlock::height);
        if indexed > end && self.first_missing.is_none() {
            let what =
                format!("the index records {indexed} durable blocks, but the files contain only {end}");
            let last = BlockNumber(indexed.0.saturating_sub(1));
            self.first_missing = Some(BlockNumber(end.0));
            self.add(
                Problem::new("missing-blocks", what, CORRUPTION_ADVICE).blocks(BlockNumber(end.0), last),
            );
        }
        if let (count, Some(first)) = self.misplaced {
            let what = format!("the index has incorrect positions for {count} blocks");
            self.add(Problem::new("index", what, witnesses::NEXT_INDEX).blocks(first, first));
        }
    }

    /// The raft log must agree with the blocks. Only a chain without gaps can be compared.
    fn compare_with_raft_log(&mut self) {
        let (Some(newest), Some(bundle)) = (self.sequence.newest(), self.sequence.bundle()) else {
            return;
        };
        if self.in_use || self.first_missing.is_some() || !self.report.problems.is_empty() {
            return;
        }
        let metadata = self.sequence.consenter_metadata();
        match self.witnesses.check_log(self.channel, newest, bundle, metadata) {
            LogCheck::Good => {}
            LogCheck::Note(note) => self.report.notes.push(note),
            LogCheck::Loss(what) => {
                let next = witnesses::next_for_log(bundle);
                self.add(Problem::new("raft-log", what, next));
            }
        }
    }

    fn note_rest(&mut self, chain: &dyn Directory) -> Result<(), Failure> {
        let begins = self.reading.inspection().first();
        if begins > BlockNumber::GENESIS {
            self.report.notes.push(format!(
                "the channel is pruned: below block {begins}, only the blocks needed for verification are on \
                 disk; the archive was not checked"
            ));
        }
        if let Some((first, last)) = self.sequence.unchecked() {
            if first < begins && self.report.problems.is_empty() {
                let what = format!(
                    "a block that should have been retained during pruning is missing before block {first}"
                );
                self.add(Problem::new("missing-blocks", what, NEXT_KEPT).blocks(first, first));
            }
            self.report.notes.push(format!(
                "some signatures in blocks {first} to {last} were not checked: a preceding config block \
                 is missing"
            ));
        }
        if let Some(first) = self.reading.first_held_back() {
            self.report.notes.push(format!(
                "blocks from {first} onward were not checked: the newest file cannot be synced"
            ));
        } else if self.report.blocks == 0 && self.report.problems.is_empty() {
            self.report
                .notes
                .push("the channel has no blocks and will be removed at the next startup".to_owned());
        }
        let entries = chain.list().map_err(Failure::new)?;
        for entry in entries
            .iter()
            .filter(|entry| !PREFIXES.iter().any(|prefix| entry.name.starts_with(prefix)))
        {
            let path = chain.path().join(&entry.name);
            self.report.notes.push(format!(
                "{} does not belong to the channel and was not checked",
                path.display()
            ));
        }
        Ok(())
    }
}
