//! Permissions of the files that this process creates.

use rustix::fs::Mode;
use rustix::process::umask;

/// Makes all files that this process creates readable for its own user only: blocks are confidential. Call it before
/// there are other threads.
///
/// A stricter existing umask is preserved.
pub fn restrict_to_owner() {
    let before = umask(Mode::RWXG | Mode::RWXO);
    umask(before | Mode::RWXG | Mode::RWXO);
}
