//! Recognises the connections of consenters before their first call.

use std::collections::HashSet;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::cluster::TlsKey;
use crate::multichannel::Manager;

/// The TLS client keys of the consenters of all channels.
pub(super) struct ConsenterKeys {
    manager: Arc<Manager>,
    /// The keys, and the number of config changes at which they were read.
    cached: Mutex<(u64, HashSet<TlsKey>)>,
}

impl ConsenterKeys {
    pub(super) fn new(manager: Arc<Manager>) -> Self {
        Self {
            manager,
            cached: Mutex::default(),
        }
    }

    pub(super) fn contains(&self, certificate: &[u8]) -> bool {
        let changes = *self.manager.node().configs.borrow();
        let mut cached = self.cached.lock();
        if cached.0 != changes {
            *cached = (changes, self.read());
        }
        TlsKey::from_der(certificate).is_ok_and(|key| cached.1.contains(&key))
    }

    fn read(&self) -> HashSet<TlsKey> {
        let channels = self.manager.channels();
        let members = channels
            .values()
            .filter_map(|channel| channel.members())
            .flatten();
        members
            .filter_map(|member| TlsKey::from_pem(&member.client_tls_cert).ok())
            .collect()
    }
}
