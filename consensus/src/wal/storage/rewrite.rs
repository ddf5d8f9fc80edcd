//! Recovery after a failed sync.
//!
//! The engine panics if a sync fails, and must not be used afterwards. Network file systems and thin volumes may report
//! a full disk only at sync time. The unwritten data stays in the page cache, and later syncs report no error for it.
//! The files are therefore rewritten at a restart; otherwise the next crash would lose the data.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// The engine writes only to the newest file of each kind, and has synced the others.
const KINDS: [&str; 2] = ["raftlog", "rewrite"];

/// Rewrites the files whose data may exist only in the page cache. Fails while the disk is rejecting writes.
pub(super) fn newest_files(folder: &Path) -> io::Result<()> {
    for kind in KINDS {
        if let Some(file) = newest(folder, kind)? {
            let copy = folder.join("newest.unfinished");
            let copied = copy_durably(&file, &copy).and_then(|()| fs::rename(&copy, &file));
            if copied.is_err() {
                let _ = fs::remove_file(&copy); // free the space, since the disk may be full
                return copied;
            }
        }
    }
    File::open(folder)?.sync_all()
}

fn newest(folder: &Path, kind: &str) -> io::Result<Option<PathBuf>> {
    let mut newest = None;
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|end| end == kind) {
            newest = newest.max(Some(path)); // their names are numbers of equal length
        }
    }
    Ok(newest)
}

/// Avoids `fs::copy`, which may share disk blocks between the two files.
fn copy_durably(from: &Path, to: &Path) -> io::Result<()> {
    let bytes = fs::read(from)?;
    let mut file = File::create(to)?;
    file.write_all(&bytes)?;
    file.sync_all()
}
