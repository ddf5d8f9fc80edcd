//! Keeps an export from replacing a file that it does not extend, which may hold the last copy of its blocks.

use std::fmt::Display;
use std::fs::File;
use std::path::{Path, PathBuf};

use cli::Failure;
use protos::SealedBlock;

use crate::tools::ledger::records::Records;

/// The existing file at an export's path.
pub(crate) struct ReplacedFile {
    path: PathBuf,
    records: Records<File>,
    /// The file's first block that the export has not written yet.
    awaited: Option<SealedBlock>,
}

impl ReplacedFile {
    /// Returns `None` unless `path` is a regular file.
    pub(crate) fn open(path: &Path) -> Result<Option<Self>, Failure> {
        if !path.is_file() {
            return Ok(None);
        }
        let file = File::open(path).map_err(|error| refusal(path, error))?;
        let mut replaced = Self {
            path: path.to_owned(),
            records: Records::new(file, "it".to_owned()),
            awaited: None,
        };
        replaced.advance()?;
        Ok(Some(replaced))
    }

    /// Call this with each exported block. Only headers are compared, because each node stores other signatures.
    pub(crate) fn pass(&mut self, exported: &SealedBlock) -> Result<(), Failure> {
        if self.awaited.as_ref().map(SealedBlock::hash) == Some(exported.hash()) {
            self.advance()?;
        }
        Ok(())
    }

    /// Fails unless all of the file's blocks were exported.
    pub(crate) fn require_extended(self) -> Result<(), Failure> {
        self.awaited.map_or(Ok(()), |block| {
            let cause = format!("its block {} is not in the export", block.number());
            Err(refusal(&self.path, cause))
        })
    }

    fn advance(&mut self) -> Result<(), Failure> {
        self.awaited = self.records.next().map_err(|error| refusal(&self.path, error))?;
        Ok(())
    }
}

fn refusal(path: &Path, cause: impl Display) -> Failure {
    Failure::new(format!("cannot replace {}: {cause}", path.display())).hint(
        "an export replaces only a file that it extends, even with --yes; export to another file, or delete this one \
         if you no longer need its blocks",
    )
}
