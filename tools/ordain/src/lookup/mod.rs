//! Finds channels and their current configs.

pub(crate) mod channels;
pub(crate) mod session;
pub(crate) mod verified_config;

use std::time::Duration;

/// How long to wait for the nodes. After that, a busy network looks like an unreachable one.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);
