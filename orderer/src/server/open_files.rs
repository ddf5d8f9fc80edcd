//! Manages the process's limit on open files.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use settings::Limits;

/// Raises the soft limit on open files to the hard limit. Each channel keeps up to two files open, and the usual limit
/// of 1024 exists only for programs that use `select`.
///
/// Returns the resulting limit, if there is one.
pub fn raise_bound() -> Option<u64> {
    let before = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: before.maximum,
        ..before
    };
    // On error, the old limit remains in effect.
    let _ = setrlimit(Resource::Nofile, raised);
    getrlimit(Resource::Nofile).current
}

/// Returns the limits of the admin and operations listeners. They may use the descriptors that clients must leave, so
/// a leak on one of them would otherwise lock out clients and consenters.
pub(super) fn http_limits(mut limits: Limits) -> Limits {
    let share = getrlimit(Resource::Nofile)
        .current
        .and_then(|files| usize::try_from(files / 8).ok());
    limits.connections = limits.connections.min(share.unwrap_or(usize::MAX));
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn soft_limit_is_raised_to_the_hard_limit() {
        assert_eq!(raise_bound(), getrlimit(Resource::Nofile).maximum);
    }
}
