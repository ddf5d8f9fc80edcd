//! The consenters of a channel, for all consensus types.

use bytes::Bytes;
use configtx::Bundle;
use identity::{Certificate, Msp, PublicKey};
use prost::Message;
use protos::address::host_port;
use protos::wire::common::Consenter;
use protos::wire::etcdraft;
use protos::wire::msp::SerializedIdentity;
use protos::{BlockNumber, ConsenterId};

use crate::consenter::ConsenterMetadata;
use crate::requirements::Requirements;

/// A consenter of a channel, as defined by the current config.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Identifies the member to other consenters.
    pub id: ConsenterId,
    pub host: String,
    /// TCP port; 0 if the configured port is out of range.
    pub port: u16,
    /// PEM certificate. A client with this public key is authenticated as this member.
    pub client_tls_cert: Bytes,
    /// PEM certificate. The member's listener must present this public key.
    pub server_tls_cert: Bytes,
    /// Signing identity, for consensus types that sign their decisions; `None` for Raft.
    pub identity: Option<MemberIdentity>,
}

/// The enrolment identity of a consenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    pub msp_id: String,
    /// PEM enrolment certificate from the config.
    pub certificate: Bytes,
    /// PEM TLS root and intermediate CAs of the member's MSP, used to verify its listener.
    pub tls_roots: Bytes,
}

impl MemberIdentity {
    /// Returns the `msp.SerializedIdentity` used as the creator in signature headers.
    pub fn serialized(&self) -> Bytes {
        let identity = SerializedIdentity {
            mspid: self.msp_id.clone(),
            id_bytes: self.certificate.clone(),
        };
        identity.encode_to_vec().into()
    }

    /// Whether the certificate has this public key. A renewed certificate with the same key identifies the same
    /// consenter.
    pub fn has_key(&self, key: &PublicKey) -> bool {
        Certificate::from_pem(&self.certificate).is_ok_and(|certificate| certificate.public_key() == key)
    }
}

impl Member {
    /// Returns the consenters in the `Orderers` value of `config`, in order. BFT lists its members there, and other
    /// types may too.
    pub fn listed(config: &Bundle) -> Vec<Self> {
        let consenters = config.orderer().consenters.iter();
        consenters
            .map(|consenter| Self::read(consenter, config))
            .collect()
    }

    fn read(consenter: &Consenter, config: &Bundle) -> Self {
        let msp = config.msps().msp(&consenter.msp_id);
        let cas = msp.map(Msp::handshake_cas);
        let tls_roots: String = cas
            .into_iter()
            .flatten()
            .map(|certificate| certificate.to_pem())
            .collect();
        Self {
            id: ConsenterId(consenter.id.into()),
            host: consenter.host.clone(),
            port: u16::try_from(consenter.port).unwrap_or(0),
            client_tls_cert: consenter.client_tls_cert.clone(),
            server_tls_cert: consenter.server_tls_cert.clone(),
            identity: Some(MemberIdentity {
                msp_id: consenter.msp_id.clone(),
                certificate: consenter.identity.clone(),
                tls_roots: tls_roots.into(),
            }),
        }
    }

    pub(crate) fn from_raft_entry(id: ConsenterId, consenter: &etcdraft::Consenter) -> Self {
        Self {
            id,
            host: consenter.host.clone(),
            port: u16::try_from(consenter.port).unwrap_or(0),
            client_tls_cert: consenter.client_tls_cert.clone(),
            server_tls_cert: consenter.server_tls_cert.clone(),
            identity: None,
        }
    }

    /// Converts Raft consenter entries for callers that need only addresses and certificates. Each id is the entry's
    /// position in the list.
    pub(crate) fn from_raft_entries(consenters: &[etcdraft::Consenter]) -> Vec<Self> {
        let numbered = (1..).map(ConsenterId).zip(consenters);
        numbered
            .map(|(id, entry)| Self::from_raft_entry(id, entry))
            .collect()
    }

    /// Returns the address as `host:port`.
    pub fn address(&self) -> String {
        host_port(&self.host, self.port.into())
    }
}

/// Reads a channel's members from its configs and blocks, for one consensus type. Implementations are pure, and are
/// available even for types that this node does not run.
pub trait Membership: Send + Sync {
    /// Returns the members under `config` in order, or `None` if the type has no members and any node that joins orders
    /// the channel. `metadata` is the latest non-empty consenter metadata in the ledger. If it is empty, the initial
    /// ids of a genesis block apply.
    ///
    /// # Errors
    /// Returns an error message if the members cannot be derived from the config and metadata.
    fn members(&self, config: &Bundle, metadata: &ConsenterMetadata) -> Result<Option<Vec<Member>>, String>;

    /// The rules that nodes must apply to channels of this type.
    fn requirements(&self) -> Requirements {
        Requirements::default()
    }

    /// Validates the consenter metadata of block `number` and returns one sentence per problem. `config` is the config
    /// after that block, and `before` is the metadata of the preceding blocks.
    fn check_block(
        &self,
        _number: BlockNumber,
        _metadata: &ConsenterMetadata,
        _before: &ConsenterMetadata,
        _config: &Bundle,
    ) -> Vec<String> {
        Vec::new()
    }

    /// Returns a description of `own`, which is one of `members`, for operators. `metadata` is the consenter metadata
    /// of the newest block.
    fn describe(&self, own: &Member, members: &[Member], _metadata: &ConsenterMetadata) -> String {
        let ids: Vec<_> = members.iter().map(|member| member.id.0).collect();
        format!("consenter {} of {ids:?}", own.id)
    }
}
