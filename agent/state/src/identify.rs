//! Reads the identities in messages.

use std::sync::Arc;

use configtx::Bundle;
use identity::Identity;

/// Returns the X.509 identity of `creator`. All agents must reach one verdict, so the forms of certificates that only
/// later releases accept do not count.
pub(crate) fn identify(config: &Bundle, creator: &[u8]) -> Option<Arc<Identity>> {
    let identity = config.identify(creator).ok()?;
    (!identity.certificate().needs_go_1_27()).then_some(identity)
}
