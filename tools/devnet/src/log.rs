//! A node's log file. Each run appends to it.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

/// Number of bytes at the end of the file that are searched for the last lines.
const END_BYTES_MAX: u64 = 16 << 10;

/// The log of one run.
#[derive(Clone, Debug)]
pub struct Log {
    file: PathBuf,
    begin: u64,
}

impl Log {
    /// Starts a new run's log at the end of `file`, creating the file if necessary. Also returns the handle for the
    /// process's output.
    pub fn append(file: &Path) -> io::Result<(Self, File)> {
        let output = File::options().append(true).create(true).open(file)?;
        let log = Self {
            file: file.to_owned(),
            begin: fs::metadata(file)?.len(),
        };
        Ok((log, output))
    }

    pub fn file(&self) -> &Path {
        &self.file
    }

    /// Returns everything that this run has logged.
    pub fn text(&self) -> String {
        self.text_from(self.begin)
    }

    /// Returns at most the last `count` lines logged by this run. The first line may be incomplete.
    pub fn last_lines(&self, count: usize) -> Vec<String> {
        let length = fs::metadata(&self.file).map_or(0, |metadata| metadata.len());
        let text = self.text_from(self.begin.max(length.saturating_sub(END_BYTES_MAX)));
        let lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines[lines.len().saturating_sub(count)..].to_vec()
    }

    /// Watches this run for `text`.
    pub fn watch(&self, text: &str) -> LogWatcher {
        LogWatcher {
            log: self.clone(),
            text: text.as_bytes().to_vec(),
            read: self.begin,
            rest: Vec::new(),
        }
    }

    fn text_from(&self, begin: u64) -> String {
        match self.read_from(begin) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) => format!("cannot read {}: {error}", self.file.display()),
        }
    }

    fn read_from(&self, begin: u64) -> io::Result<Vec<u8>> {
        let mut file = File::open(&self.file)?;
        file.seek(SeekFrom::Start(begin))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(bytes)
    }
}

/// Searches a growing log for a string, reading each part once.
#[derive(Debug)]
pub struct LogWatcher {
    log: Log,
    text: Vec<u8>,
    /// Offset up to which the file was read.
    read: u64,
    /// The last bytes read, which may hold the beginning of the text.
    rest: Vec<u8>,
}

impl LogWatcher {
    /// Whether the log contains the text yet.
    pub fn is_found(&mut self) -> bool {
        // Ignore read errors, because the file may become readable before the next call.
        let new = self.log.read_from(self.read).unwrap_or_default();
        self.read += new.len() as u64;
        self.rest.extend(new);
        if self.rest.windows(self.text.len()).any(|part| part == self.text) {
            return true;
        }
        let kept = self.text.len().saturating_sub(1).min(self.rest.len());
        self.rest.drain(..self.rest.len() - kept);
        false
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn log_tail_is_bounded_and_from_current_run() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("orderer.log");
        fs::write(&path, "an earlier run\n").unwrap();
        let (log, mut output) = Log::append(&path).unwrap();
        assert_eq!(log.last_lines(12), Vec::<String>::new());
        for number in 0..1000 {
            writeln!(output, "line {number} {}", "x".repeat(100)).unwrap();
        }
        let lines = log.last_lines(12);
        assert_eq!(lines.len(), 12);
        assert!(lines[11].starts_with("line 999"));
        assert!(!log.text().contains("earlier") && log.text().starts_with("line 0"));
    }

    #[test]
    fn text_is_found_across_partial_writes() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("orderer.log");
        fs::write(&path, "it serves\n").unwrap();
        let (log, mut output) = Log::append(&path).unwrap();
        let mut watcher = log.watch("it serves");
        for (part, is_found) in [("it ser", false), ("", false), ("ves\nand more", true)] {
            output.write_all(part.as_bytes()).unwrap();
            assert_eq!(watcher.is_found(), is_found, "{part:?}");
        }
        assert!(!log.watch("it waits").is_found());
    }
}
