//! Reads and writes whole files, or standard input and output.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::genesis::FirstJoins;
use input::file::{BYTES_MAX, read_stream};
use protos::SealedBlock;
use sdk::atomic_file::{AtomicFile, copy_owner};
use sdk::connection::Address;
use serde_json::json;

use crate::{Failure, output};

/// New files are private, because a message may contain a private key.
const NEW_FILE_MODE: u32 = 0o600;

/// The extension that clients add to the genesis block's name for their newest config.
pub(super) const SAVED_CONFIG: &str = "latest";

const STDOUT: &str = "/dev/stdout";

/// The input of a command; standard input by default.
#[derive(Debug, clap::Args)]
pub(super) struct Input {
    /// Input file [default: standard input].
    #[arg(long, value_name = "FILE")]
    input: Option<PathBuf>,
}

/// The output of a command; standard output by default.
#[derive(Debug, clap::Args)]
pub(super) struct Output {
    /// Output file, written only on success [default: standard output].
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
}

impl Input {
    pub(super) fn read(&self) -> Result<Vec<u8>, Failure> {
        match &self.input {
            Some(path) => read(path),
            None => read_stdin(),
        }
    }
}

impl Output {
    /// Creates an output that writes to the given file, or to standard output if there is none.
    pub(super) fn to(output: Option<PathBuf>) -> Self {
        Self { output }
    }

    pub(super) fn write(&self, content: &[u8]) -> Result<(), Failure> {
        match &self.output {
            Some(path) => replace(path, content, NEW_FILE_MODE),
            None => output::bytes(content),
        }
    }

    pub(super) fn write_json(&self, json: &str) -> Result<(), Failure> {
        match &self.output {
            Some(_) => self.write(json.as_bytes()),
            None => output::json_text(json),
        }
    }

    /// Writes binary content. With `--json`, prints the file name or, if there is no output file, the content as
    /// base64.
    pub(super) fn write_binary(&self, content: &[u8]) -> Result<(), Failure> {
        match &self.output {
            None if output::is_json() => output::json(&json!({"base64": STANDARD.encode(content)})),
            None => self.write(content),
            Some(path) => {
                self.write(content)?;
                output::summary(&json!({"written": path.to_string_lossy(), "bytes": content.len()}))
            }
        }
    }
}

pub(super) fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    input::file::read(path).map_err(|error| Failure::unreadable(path, &error))
}

pub(super) fn read_text(path: &Path) -> Result<String, Failure> {
    input::file::read_to_string(path).map_err(|error| Failure::unreadable(path, &error))
}

pub(super) fn read_text_or_binary(path: &Path) -> Result<Vec<u8>, Failure> {
    read(path).map(input::text::decode_unless_binary)
}

/// Replaces the advice of a failure to decode the binary `content`, if there is an ordinary explanation.
pub(super) fn explained(failure: Failure, content: &[u8]) -> Failure {
    match protos::wrong_file::explain(content) {
        Some(explanation) => failure.hint(format!("check the file: {explanation}")),
        None => failure,
    }
}

/// Returns the bytes that identify the kind of a file, or none if it is unreadable.
pub(super) fn head(path: &Path) -> Vec<u8> {
    let file = fs::File::open(path).map(|file| file.take(protos::wrong_file::HEAD_BYTES as u64));
    file.and_then(|file| read_stream(file, BYTES_MAX))
        .unwrap_or_default()
}

fn read_stdin() -> Result<Vec<u8>, Failure> {
    read_stream(io::stdin().lock(), BYTES_MAX)
        .map_err(|error| Failure::new(format!("cannot read standard input: {error}")))
}

/// Replaces the content of `path` atomically. An existing file keeps its mode, a new one gets `new_mode`. Pipes and
/// other special files are written to directly.
pub(super) fn replace(path: &Path, content: &[u8], new_mode: u32) -> Result<(), Failure> {
    // Standard output may be redirected to a file that holds other commands' output, which must be preserved.
    if path == Path::new(STDOUT) {
        return output::bytes(content);
    }
    check_overwrite(path, content)?;
    try_replace(path, content, new_mode)
        .map_err(|error| Failure::new(format!("cannot write {}: {error}", path.display())))
}

/// Fails if `content` would replace a backup, or the genesis block of a channel that has run.
pub(super) fn check_overwrite(path: &Path, content: &[u8]) -> Result<(), Failure> {
    client::backup::refuse_overwrite(path)?;
    let is_same = |old: SealedBlock| {
        SealedBlock::from_bytes(content.to_vec().into()).is_ok_and(|new| new.hash() == old.hash())
    };
    if block_in(path).is_none_or(is_same) {
        return Ok(());
    }
    refuse_replacement(path)
}

/// Fails if `path` has the genesis block of a channel that has run. The guard against a second chain needs that block.
pub(super) fn refuse_replacement(path: &Path) -> Result<(), Failure> {
    let Some(block) = block_in(path) else {
        return Ok(());
    };
    let is_joined = FirstJoins::beside(path, &block).is_some_and(|record| has_joins(&record.nodes()));
    // The saved config names its genesis block (docs/spec/clients.md).
    let saved = read(&path.with_added_extension(SAVED_CONFIG)).unwrap_or_default();
    if !is_joined && !String::from_utf8_lossy(&saved).contains(&hex::encode(block.hash())) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "cannot replace {}: its channel has run before, and this genesis block guards it against a second chain",
        path.display()
    ))
    .hint(
        "keep using that block, and see docs/operating/recover.md#a-lost-disk if a node has lost the channel. To \
         abandon the channel, delete the file",
    ))
}

/// Whether a consenter has started from the genesis block, or a node has joined (`+`) and was not removed (`-`) later.
fn has_joins(entries: &[String]) -> bool {
    let address = |entry: &str, sign| entry.strip_prefix(sign)?.parse::<Address>().ok();
    let is_standing = |(index, entry): (usize, &String)| match address(entry, '+') {
        Some(node) => {
            let mut removed = entries[index..].iter().filter_map(|later| address(later, '-'));
            !removed.any(|one| one.is_same(&node))
        }
        None => !entry.starts_with('-'),
    };
    entries.iter().enumerate().any(is_standing)
}

fn block_in(path: &Path) -> Option<SealedBlock> {
    // Reading a pipe would block.
    let content = path.is_file().then(|| read(path))?.ok()?;
    SealedBlock::from_bytes(content.into()).ok()
}

fn try_replace(path: &Path, content: &[u8], new_mode: u32) -> io::Result<()> {
    let existing = match fs::metadata(path) {
        Ok(existing) if !existing.is_file() => {
            return OpenOptions::new().write(true).open(path)?.write_all(content);
        }
        Ok(existing) => Some(existing.permissions()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(error),
    };
    // Replaces the target of a link, not the link.
    let path = if existing.is_some() {
        path.canonicalize()?
    } else {
        path.to_owned()
    };
    // A leftover that cannot be removed does not prevent the write.
    let _ = remove_leftovers(&path);
    let part = AtomicFile::create_output(&path, &format!(".{}.part", std::process::id()), new_mode)?;
    let _ = part.file().try_lock(); // not all file systems have locks
    if let Some(permissions) = existing {
        part.file().set_permissions(permissions)?;
    }
    part.write(content)
}

/// Removes the temporary files that interrupted commands have left for `path`, because every file in an MSP directory
/// counts. A running command has locked its temporary file.
fn remove_leftovers(path: &Path) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    for entry in fs::read_dir(path.parent().unwrap_or(&path))? {
        let entry = entry?;
        if is_temporary_file(&entry.path(), &path)
            && entry.file_type()?.is_file()
            && fs::File::open(entry.path())?.try_lock().is_ok()
        {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Whether `file` is named `TARGET.PID.part`.
fn is_temporary_file(file: &Path, target: &Path) -> bool {
    let stem = file.with_extension("");
    let process_id = stem.extension().and_then(|text| text.to_str());
    file.extension().is_some_and(|extension| extension == "part")
        && process_id.is_some_and(|text| text.parse::<u32>().is_ok())
        && stem.with_extension("") == target
}

/// Follows symbolic links, with which a crypto directory refers to its nodes, and returns each file once.
pub(crate) fn files_below(
    mut pending: Vec<PathBuf>,
    is_wanted: fn(&Path) -> bool,
) -> Result<Vec<PathBuf>, Failure> {
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    while let Some(path) = pending.pop() {
        let unreadable = |error| Failure::unreadable(&path, &error);
        if !seen.insert(path.canonicalize().map_err(unreadable)?) {
            continue;
        }
        if !path.is_dir() {
            found.push(path);
            continue;
        }
        for entry in fs::read_dir(&path).map_err(unreadable)? {
            let entry = entry.map_err(unreadable)?.path();
            if entry.is_dir() || (is_wanted(&entry) && entry.is_file()) {
                pending.push(entry);
            }
        }
    }
    found.sort();
    Ok(found)
}

/// Copies `file` to `NAME.old`. An earlier copy is never overwritten, because a channel may still list that key.
pub(crate) fn save_backup(file: &Path, name: &Path) -> Result<(), Failure> {
    let mut copy = name.with_added_extension("old");
    for number in 2_u32.. {
        if copy.symlink_metadata().is_err() {
            break;
        }
        copy = name.with_added_extension(format!("old{number}"));
    }
    let failed = |error| Failure::file(&copy, &error);
    let part = AtomicFile::create_output(&copy, ".part", NEW_FILE_MODE).map_err(failed)?;
    copy_owner(file, part.file());
    part.write(&read(file)?).map_err(failed)
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn new_file_is_private_and_existing_mode_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let (new, old) = (folder.path().join("new"), folder.path().join("old"));
        fs::write(&old, "before").unwrap();
        fs::set_permissions(&old, Permissions::from_mode(0o644)).unwrap();
        replace(&new, b"after", NEW_FILE_MODE).unwrap();
        replace(&old, b"after", NEW_FILE_MODE).unwrap();
        assert_eq!((mode(&new), mode(&old)), (0o600, 0o644));
        assert_eq!(fs::read(&old).unwrap(), b"after");
        assert_eq!(
            fs::read_dir(folder.path()).unwrap().count(),
            2,
            "nothing is left over"
        );
    }

    #[test]
    fn only_abandoned_temporary_files_of_the_target_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let kept = ["ca.pem.1.part", "ca.pem.old.part", "other.pem.2.part"];
        for name in kept.iter().chain(&["ca.pem.2.part"]) {
            fs::write(path(name), "").unwrap();
        }
        let in_use = fs::File::open(path(kept[0])).unwrap();
        in_use.lock().unwrap();
        replace(&path("ca.pem"), b"after", NEW_FILE_MODE).unwrap();
        assert!(!path("ca.pem.2.part").exists());
        assert!(kept.iter().all(|name| path(name).exists()));
    }

    #[test]
    fn symlink_is_kept_and_target_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let (file, link) = (folder.path().join("file"), folder.path().join("link"));
        fs::write(&file, "before").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        replace(&link, b"after", NEW_FILE_MODE).unwrap();
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!(fs::read(&file).unwrap(), b"after");
    }

    #[test]
    fn saved_forms_read_as_the_same_text() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |content: &[u8]| {
            fs::write(file.path(), content).unwrap();
            read_text_or_binary(file.path()).unwrap()
        };
        let utf16 = |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
        for saved in ["\u{feff}zwölf\r\n".into(), utf16("\u{feff}zwölf\r\n")] {
            assert_eq!(read(&saved), "zwölf\r\n".as_bytes());
        }
        for binary in [b"\x30\x82\x01".to_vec(), utf16("\u{feff}\n\u{2}ab")] {
            assert_eq!(read(&binary), binary);
        }
    }

    #[test]
    fn special_files_are_written_directly() {
        replace(Path::new("/dev/null"), b"gone", NEW_FILE_MODE).unwrap();
        assert!(replace(Path::new("/"), b"", NEW_FILE_MODE).is_err());
        assert!(replace(Path::new("no-such-folder/file"), b"", NEW_FILE_MODE).is_err());
    }
}
