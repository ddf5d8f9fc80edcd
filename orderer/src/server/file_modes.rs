//! Permissions of the files that this process creates.

use rustix::fs::Mode;
use rustix::process::umask;

/// Makes all files that this process creates readable only by their owner, because blocks are confidential. Must be
/// called before any other thread is started.
///
/// A stricter existing umask is preserved.
pub fn restrict_to_owner() {
    let before = umask(Mode::RWXG | Mode::RWXO);
    umask(before | Mode::RWXG | Mode::RWXO);
}
