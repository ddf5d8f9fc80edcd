//! The consenters of a channel, for all consensus types.

use bytes::Bytes;
use configtx::Bundle;
use configtx::identity::{Certificate, PublicKey};
use prost::Message;
use protos::address::host_port;
use protos::wire::common::Consenter;
use protos::wire::etcdraft;
use protos::wire::msp::SerializedIdentity;
use protos::{BlockNumber, ConsenterId};

use crate::consenter::ConsenterMetadata;
use crate::requirements::Requirements;

/// One consenter of a channel, as the config in force has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Identifies it to the other consenters.
    pub id: ConsenterId,
    pub host: String,
    /// TCP port; 0 where the config has none that can be.
    pub port: u16,
    /// PEM; a caller with this public key is this member.
    pub client_tls_cert: Bytes,
    /// PEM; its listener must have this public key.
    pub server_tls_cert: Bytes,
    /// Who signs for it, where consenters sign what they agree on; none for raft.
    pub identity: Option<MemberIdentity>,
}

/// The enrolment identity of a consenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    pub msp_id: String,
    /// PEM of the enrolment certificate, as the config has it.
    pub certificate: Bytes,
    /// PEM: TLS roots and intermediates of its MSP, by which its listener is verified.
    pub tls_roots: Bytes,
}

impl MemberIdentity {
    /// `msp.SerializedIdentity`, as signature headers name a creator.
    pub fn serialized(&self) -> Bytes {
        let identity = SerializedIdentity {
            mspid: self.msp_id.clone(),
            id_bytes: self.certificate.clone(),
        };
        identity.encode_to_vec().into()
    }

    /// Whether it is the identity of this key. A renewed certificate with the same key is the same consenter.
    pub fn has_key(&self, key: &PublicKey) -> bool {
        Certificate::from_pem(&self.certificate).is_ok_and(|certificate| certificate.public_key() == key)
    }
}

impl Member {
    /// The consenters in the value `Orderers` of `config`, in its order. BFT has its members there, and so can other types.
    pub fn listed(config: &Bundle) -> Vec<Self> {
        let consenters = config.orderer().consenters.iter();
        consenters
            .map(|consenter| Self::read(consenter, config))
            .collect()
    }

    fn read(consenter: &Consenter, config: &Bundle) -> Self {
        let msp = config.msps().msp(&consenter.msp_id);
        let authorities = msp.map(|msp| msp.tls_roots().iter().chain(msp.tls_intermediates()));
        let tls_roots: String = authorities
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

    /// For callers that only need addresses and certificates: ids are positions in the list.
    pub(crate) fn from_raft_entries(consenters: &[etcdraft::Consenter]) -> Vec<Self> {
        let numbered = (1..).map(ConsenterId).zip(consenters);
        numbered
            .map(|(id, entry)| Self::from_raft_entry(id, entry))
            .collect()
    }

    /// `host:port`.
    pub fn address(&self) -> String {
        host_port(&self.host, self.port.into())
    }
}

/// Reads the members of channels of one consensus type from configs and blocks. Pure, and also available for types that
/// this node does not run.
pub trait Membership: Send + Sync {
    /// The members under `config`, in its order; none where the type has no members: whoever joins such a channel orders
    /// it. `metadata` is what the newest block carries that carries anything for the consenter. Where it is empty, the ids
    /// are those after a genesis block.
    ///
    /// # Errors
    /// In words: config and metadata do not say it.
    fn members(&self, config: &Bundle, metadata: &ConsenterMetadata) -> Result<Option<Vec<Member>>, String>;

    /// The rules that nodes must apply to channels of this type.
    fn requirements(&self) -> Requirements {
        Requirements::default()
    }

    /// What is wrong with what block `number` carries for the consenter, one sentence each. `config` is the one in force
    /// after it, `before` what the blocks before it carry.
    fn check_block(
        &self,
        _number: BlockNumber,
        _carried: &ConsenterMetadata,
        _before: &ConsenterMetadata,
        _config: &Bundle,
    ) -> Vec<String> {
        Vec::new()
    }

    /// Describes `own`, one of `members`, for operators. `metadata` is that of the newest block.
    fn describe(&self, own: &Member, members: &[Member], _metadata: &ConsenterMetadata) -> String {
        let ids: Vec<_> = members.iter().map(|member| member.id.0).collect();
        format!("consenter {} of {ids:?}", own.id)
    }
}
