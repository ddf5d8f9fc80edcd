//! A plan as a folder for Fabric's tools: one numbered envelope for each step, or a genesis block, and a summary.
//!
//! Other members edit the folder, so its entries are untrusted. They are read only as updates, and links are not followed.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use client::config_update::UpdateEnvelope;

use super::new_channel::NewChannel;
use super::sequence::Sequence;
use crate::Failure;
use crate::config::file;

const SUMMARY: &str = "summary.txt";
const SIGNING: &str = "\
Each file below is one config update. Check and sign every file of your channels, and return this whole folder:

  configtxlator proto_decode --type common.Envelope --input FILE
  peer channel signconfigtx -f FILE

Signatures cover only those files, and not this summary. Any member can submit the signed steps in their order, and can stop
after any of them. With ordain, run ordain config sign or ordain config submit on the folder.
";

/// Returns the folder that belongs to the plan at `path`. A step in a folder has none of its own, and neither has a pipe.
pub(crate) fn of_plan(path: &Path) -> Result<Option<PathBuf>, Failure> {
    if path.is_dir() {
        return Ok(Some(path.to_owned()));
    }
    if !path.is_file() || path.starts_with("/dev") || position(path).is_some() {
        return Ok(None);
    }
    let folder = path.with_added_extension("steps");
    if folder.symlink_metadata().is_ok_and(|found| !found.is_dir()) {
        return Err(Failure::new(format!(
            "{} is a link or a file, and not the plan's folder",
            folder.display()
        ))
        .hint("delete it"));
    }
    Ok(Some(folder))
}

/// Returns the number and the total in a name such as `02-of-12-trade.pb`.
fn position(path: &Path) -> Option<(usize, usize)> {
    let (number, rest) = path
        .file_name()?
        .to_str()?
        .strip_suffix(".pb")?
        .split_once("-of-")?;
    Some((number.parse().ok()?, rest.split_once('-')?.0.parse().ok()?))
}

fn step_files(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let entries = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut files: Vec<_> = entries.map_err(|error| Failure::unreadable(folder, &error))?;
    files.retain(|path| position(path).is_some());
    files.sort_by_key(|path| position(path));
    Ok(files)
}

fn is_regular(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|found| found.is_file())
}

fn read_step(path: &Path) -> Result<UpdateEnvelope, Failure> {
    if !is_regular(path) {
        return Err(Failure::new(format!("{} is not a regular file", path.display())).hint("delete it"));
    }
    file::update(path, &file::read(path)?)
}

/// Fails if a step is missing, because the rest would pass as a shorter plan.
pub(crate) fn read(folder: &Path) -> Result<Vec<UpdateEnvelope>, Failure> {
    let files = step_files(folder)?;
    let expected = (1..=files.len()).map(|number| Some((number, files.len())));
    if files.is_empty() || !files.iter().map(|path| position(path)).eq(expected) {
        return Err(Failure::new(format!(
            "{} does not contain each step of one plan exactly once, in files such as 01-of-03-CHANNEL.pb",
            folder.display()
        ))
        .hint("keep all files of the folder with their names; for a new channel, specify the plan's file"));
    }
    files.iter().map(|path| read_step(path)).collect()
}

/// Adds the signatures that `folder` has for the same updates. It may be absent, or belong to an earlier plan.
pub(crate) fn collect_signatures(folder: &Path, sequences: &mut [Sequence]) -> Result<(), Failure> {
    if !folder.is_dir() {
        return Ok(());
    }
    for path in step_files(folder)? {
        let signed = read_step(&path)?;
        for update in sequences.iter_mut().flat_map(|sequence| &mut sequence.updates) {
            let added = update.add_signatures_of(&signed);
            added.map_err(|error| Failure::new(error).context(path.display()))?;
        }
    }
    Ok(())
}

/// `review` describes the steps.
pub(crate) fn write_steps(folder: &Path, sequences: &[Sequence], review: &str) -> Result<(), Failure> {
    fs::create_dir_all(folder).map_err(|error| Failure::file(folder, &error))?;
    let mut outdated = step_files(folder)?;
    let total: usize = sequences.iter().map(|sequence| sequence.updates.len()).sum();
    let steps = sequences
        .iter()
        .flat_map(|one| (0..one.updates.len()).map(move |index| (one, index)));
    let mut summary = format!("{SIGNING}\n");
    for (number, (sequence, index)) in (1..).zip(steps) {
        let width = total.to_string().len().max(2);
        let name = format!("{number:0width$}-of-{total:0width$}-{}.pb", sequence.channel);
        write_entry(folder, &name, &sequence.updates[index].unsigned())?;
        outdated.retain(|path| !path.ends_with(&name));
        let _ = writeln!(summary, "{name}: {}", sequence.name(index));
    }
    for path in outdated {
        fs::remove_file(&path).map_err(|error| Failure::file(&path, &error))?;
    }
    write_summary(folder, &format!("{summary}\n{review}"))
}

pub(crate) fn write_channel(folder: &Path, channel: &NewChannel) -> Result<(), Failure> {
    write_steps(folder, &[], "")?;
    let name = format!("{}.block", channel.id());
    write_entry(folder, &name, channel.genesis.bytes())?;
    let summary = format!(
        "{}\n\nCheck the block, compare its checksum with the other members, and join each of your nodes:\n\n  \
         configtxlator proto_decode --type common.Block --input {name}\n  sha256sum {name}\n  \
         osnadmin channel join --channelID {} --config-block {name} ...",
        channel.description(),
        channel.id()
    );
    write_summary(folder, &summary)
}

fn write_summary(folder: &Path, text: &str) -> Result<(), Failure> {
    let lines = text.lines().map(|line| input::escape::line(line) + "\n");
    write_entry(folder, SUMMARY, lines.collect::<String>().as_bytes())
}

fn write_entry(folder: &Path, name: &str, content: &[u8]) -> Result<(), Failure> {
    let path = folder.join(name);
    if path.symlink_metadata().is_ok() && !is_regular(&path) {
        fs::remove_file(&path).map_err(|error| Failure::file(&path, &error))?;
    }
    file::write(&path, content)
}
