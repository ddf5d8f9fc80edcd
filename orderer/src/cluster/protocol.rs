//! The two protocols between orderers. A channel speaks one of them; lanes, links and streams serve both.

use std::sync::Arc;

use bytes::Bytes;
use consensus::transport::Peer;
use identity::{Certificate, CertificateError};
use ordain_tls::TlsSession;
use protos::{ChannelId, ConsenterId};

use super::client_tls::ServerCheck;
use super::directory::CallerKey;
use super::node_auth::NodeIdentity;
use super::tls_key::{TlsKey, TlsKeyError};
use super::{NODE_STEP, STEP};

/// The protocol used between the consenters of a channel.
#[derive(Clone, Debug)]
pub(super) enum Protocol {
    /// `orderer.Cluster/Step`, on Raft channels: nodes identify each other by the keys of their TLS certificates.
    Cluster,
    /// `orderer.ClusterNodeService/Step`, on BFT channels: callers are authenticated by signatures of their enrolment
    /// keys, and servers by their organisations' TLS CAs.
    Node(NodeIdentity),
}

/// Why a peer can neither call nor be called.
#[derive(Debug, thiserror::Error)]
pub(super) enum UnusablePeer {
    #[error("client TLS certificate in the channel config: {0}")]
    ClientCertificate(TlsKeyError),
    #[error("server TLS certificate in the channel config: {0}")]
    ServerCertificate(TlsKeyError),
    #[error("the consenter has no identity in the channel config")]
    NoIdentity,
    #[error("enrolment certificate in the channel config: {0}")]
    Enrolment(CertificateError),
}

impl Protocol {
    pub(super) fn path(&self) -> &'static str {
        match self {
            Self::Cluster => STEP,
            Self::Node(_) => NODE_STEP,
        }
    }

    /// This node's ID, if the protocol addresses calls by ID.
    pub(super) fn own_id(&self) -> Option<ConsenterId> {
        match self {
            Self::Cluster => None,
            Self::Node(own) => Some(own.id),
        }
    }

    /// Returns the first bytes of each stream to `to`, or `None` if the connection of `session` is closed.
    pub(super) fn opening(
        &self,
        to: ConsenterId,
        channel: &ChannelId,
        session: &TlsSession,
    ) -> Option<Bytes> {
        match self {
            Self::Cluster => Some(Bytes::new()),
            Self::Node(own) => own.opening(to, channel, session),
        }
    }

    /// Returns the check to apply to `peer`'s server certificate.
    pub(super) fn server_check(&self, peer: &Peer) -> Result<ServerCheck, UnusablePeer> {
        match self {
            Self::Cluster => TlsKey::from_pem(&peer.server_tls_cert)
                .map(ServerCheck::Key)
                .map_err(UnusablePeer::ServerCertificate),
            Self::Node(_) => {
                let identity = peer.identity.as_ref().ok_or(UnusablePeer::NoIdentity)?;
                Ok(ServerCheck::Authorities(identity.tls_roots.clone()))
            }
        }
    }

    /// Returns the key that identifies calls from `peer`.
    pub(super) fn caller_key(&self, peer: &Peer) -> Result<CallerKey, UnusablePeer> {
        match self {
            Self::Cluster => TlsKey::from_pem(&peer.client_tls_cert)
                .map(CallerKey::Tls)
                .map_err(UnusablePeer::ClientCertificate),
            Self::Node(_) => {
                let identity = peer.identity.as_ref().ok_or(UnusablePeer::NoIdentity)?;
                let certificate =
                    Certificate::from_pem(&identity.certificate).map_err(UnusablePeer::Enrolment)?;
                let key = Arc::new(certificate.public_key().clone());
                Ok(CallerKey::Enrolment(peer.id, key))
            }
        }
    }
}
