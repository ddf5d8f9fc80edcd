//! The TLS certificates of this node. TLS itself is in the crate `http-server`.
//!
//! Other orderers identify a node by the public key in the channel configs, so its certificates keep their key until
//! the process exits or an administrator triggers a switch.

use std::sync::Arc;

pub use http_server::tls::*;

use crate::config::{General, ServerTls};

#[cfg(test)]
pub(crate) use testca as testing;

/// Explains the behaviour while a certificate with a new key waits for the next start.
const KNOWN_BY_KEY: &str = "until then, the node presents the old certificate to other orderers, because the channel configs identify \
     this node by the old key; next: ordain config rotate (updates the configs and switches keys without a \
     restart)";

/// The key pairs used by the gRPC listeners and for calls to other orderers.
#[derive(Clone, Debug, Default)]
pub struct OwnPairs {
    /// The key pair of the general listener, or `None` if TLS is disabled.
    pub general: Option<Arc<OwnPair>>,
    /// The key pair of the separate cluster listener, if there is one.
    pub cluster: Option<Arc<OwnPair>>,
    /// The key pair for calls to other orderers, or `None` if the node cannot make any.
    pub client: Option<Arc<OwnPair>>,
}

impl OwnPairs {
    /// Reads the certificate and key files specified in the settings.
    pub fn read(general: &General) -> Result<Self, TlsError> {
        let listener = general.cluster.listener.as_ref();
        let known = |files| OwnPair::known_by_key(files, KNOWN_BY_KEY).map(Arc::new);
        let general_pair = |tls: &ServerTls| match listener {
            Some(_) => OwnPair::for_listener(tls).map(Arc::new),
            None => known(tls.pair()),
        };
        let mut pairs = Self {
            general: general.tls.as_ref().map(general_pair).transpose()?,
            cluster: listener.map(|listener| known(listener.tls.pair())).transpose()?,
            client: None,
        };
        if let Some(files) = &general.cluster.client {
            // The server and the client usually use the same key pair. Share it so that it is logged only once.
            let same = pairs.for_orderers().filter(|pair| pair.files() == files).cloned();
            pairs.client = Some(same.map_or_else(|| known(files.clone()), Ok)?);
        }
        Ok(pairs)
    }

    /// The certificate that other orderers see when they call this node.
    pub fn for_orderers(&self) -> Option<&Arc<OwnPair>> {
        self.cluster.as_ref().or(self.general.as_ref())
    }

    /// Whether a gRPC listener uses this certificate.
    pub fn is_listener_certificate(&self, certificate: &[u8]) -> bool {
        let mut listeners = self.general.iter().chain(&self.cluster);
        listeners.any(|pair| *pair.certificate() == *certificate)
    }
}
