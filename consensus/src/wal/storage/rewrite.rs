//! Recovery after a failed sync.
//!
//! The engine panics if a sync fails, and must not be used afterwards. Network file systems and thin volumes may report
//! a full disk only at sync time. The unwritten data stays in the page cache, and later syncs report no error for it.
//! The files are therefore rewritten at a restart; otherwise the next crash would lose the data.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use raft_engine::internals::FileNameExt as _;

use super::rotation::{QUEUES, newest_file};

/// Rewrites the files whose data may exist only in the page cache. Fails while the disk is rejecting writes.
pub(super) fn newest_files(folder: &Path) -> io::Result<()> {
    // The engine writes only to the newest file of each queue, and has synced the others.
    for queue in QUEUES {
        if let Some(newest) = newest_file(folder, queue)? {
            let file = newest.build_file_path(folder);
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

/// Avoids `fs::copy`, which may share disk blocks between the two files.
fn copy_durably(from: &Path, to: &Path) -> io::Result<()> {
    let bytes = fs::read(from)?;
    let mut file = File::create(to)?;
    file.write_all(&bytes)?;
    file.sync_all()
}
