//! The consenters of a raft channel. The functions that remove and replace consenters also work on BFT channels; see
//! [`bft_consenter`].
//!
//! One consenter can be added, removed or replaced at a time; a replacement keeps the raft id (`docs/spec/rules.md`
//! §8.3). Nodes identify consenters by the client TLS certificate; here their address is used.

use bytes::Bytes;
use configtx::consensus_metadata::{ETCDRAFT, SOLO};
use configtx::genesis::raft_options;
use configtx::intake::raft::have_same_certificate;
use configtx::keys;
use prost::Message as _;
use protos::wire::common::Config;
use protos::wire::etcdraft::{ConfigMetadata, Consenter, Options};
use protos::wire::orderer::ConsensusType;
use sdk::connection::Address;

use super::EditError;
use super::bft_consenter::{self, Enrolment, is_bft};
use super::consenter_list::{ConsenterList, Endpoint as _};
use super::group::{Group, decode};
use super::organisation::add_endpoint;
use crate::crypto::pem_block;

/// The TLS certificates of a consenter, as PEM files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsCertificates {
    /// Certificate for outgoing connections.
    pub client: Bytes,
    /// Certificate for the listener.
    pub server: Bytes,
}

impl TlsCertificates {
    /// Uses one DER certificate for both client and server.
    pub fn of_der(der: &[u8]) -> Self {
        let pem = Bytes::from(pem_block("CERTIFICATE", der));
        Self {
            client: pem.clone(),
            server: pem,
        }
    }
}

/// New TLS certificates of a consenter. A field set to `None` is left unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsChange {
    /// Certificate for outgoing connections.
    pub client: Option<Bytes>,
    /// Certificate for the listener.
    pub server: Option<Bytes>,
}

/// Appends a consenter to the list. For a BFT channel, use [`bft_consenter::add`].
pub fn add_consenter(
    mut config: Config,
    address: &Address,
    certificates: &TlsCertificates,
) -> Result<Config, EditError> {
    if is_bft(&mut config)? {
        return Err(EditError::Enrolment {
            path: Group::orderer(&mut config)?.path_of(keys::ORDERERS),
            address: address.to_string(),
            reason: "not provided".to_owned(),
        });
    }
    change(config, |members| members.add(address, certificates))
}

/// Adds a node as a consenter of a Raft or BFT channel, and as an endpoint of its organisation.
pub fn add_node(
    mut config: Config,
    address: &Address,
    certificates: &TlsCertificates,
    enrolment: &Enrolment,
) -> Result<Config, EditError> {
    let config = if is_bft(&mut config)? {
        bft_consenter::add(config, address, certificates, enrolment)?
    } else {
        add_consenter(config, address, certificates)?
    };
    add_endpoint(config, &enrolment.msp_id, address)
}

/// Replaces all consenters of a Raft channel. Only a forced recovery accepts such an update.
pub fn set_consenters(
    config: Config,
    consenters: &[(Address, TlsCertificates)],
) -> Result<Config, EditError> {
    change(config, |members| {
        members.list.clear();
        consenters
            .iter()
            .try_for_each(|(address, certificates)| members.add(address, certificates))
    })
}

/// Removes a consenter.
pub fn remove_consenter(mut config: Config, address: &Address) -> Result<Config, EditError> {
    if is_bft(&mut config)? {
        return bft_consenter::remove(config, address);
    }
    change(config, |members| members.remove(address))
}

/// Replaces a consenter's address, certificates, or both. Its position and Raft id are preserved, so on a Raft channel
/// nodes refuse a change of both the address and the client key. For another node, see [`replacement_steps`].
pub fn replace_consenter(
    mut config: Config,
    old: &Address,
    new: &Address,
    certificates: &TlsChange,
) -> Result<Config, EditError> {
    if is_bft(&mut config)? {
        return bft_consenter::replace(config, old, new, certificates, None);
    }
    change(config, |members| {
        let index = members.find(old)?;
        if new != old {
            members.refuse_taken(new)?;
        }
        let member = &mut members.list[index];
        new.host().clone_into(&mut member.host);
        member.port = new.port().into();
        if let Some(client) = &certificates.client {
            member.client_tls_cert = client.clone();
        }
        if let Some(server) = &certificates.server {
            member.server_tls_cert = server.clone();
        }
        members.check(index)
    })
}

/// One of the two updates that replace a Raft consenter with another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReplacementStep {
    /// Adds the new node.
    Add,
    /// Removes the old node.
    Remove,
}

/// Returns the order of the updates that keeps the most fault tolerance on a channel with this many `consenters`.
///
/// While the old node votes, adding first tolerates one more failure. Otherwise the addition would raise the quorum
/// before the new node can vote, and nodes may refuse it.
pub fn replacement_steps(consenters: usize, is_old_voting: bool) -> [ReplacementStep; 2] {
    if is_old_voting || consenters == 1 {
        [ReplacementStep::Add, ReplacementStep::Remove]
    } else {
        [ReplacementStep::Remove, ReplacementStep::Add]
    }
}

/// Replaces a consenter's TLS certificates.
pub fn rotate_certificates(
    config: Config,
    address: &Address,
    certificates: &TlsChange,
) -> Result<Config, EditError> {
    replace_consenter(config, address, address, certificates)
}

type Members = ConsenterList<Consenter>;

impl Members {
    fn add(&mut self, address: &Address, certificates: &TlsCertificates) -> Result<(), EditError> {
        self.refuse_taken(address)?;
        self.list.push(Consenter {
            host: address.host().to_owned(),
            port: address.port().into(),
            client_tls_cert: certificates.client.clone(),
            server_tls_cert: certificates.server.clone(),
        });
        self.check(self.list.len() - 1)
    }

    /// Checks that the certificates of the consenter at `index` are valid and are not used by any other consenter.
    fn check(&self, index: usize) -> Result<(), EditError> {
        let member = &self.list[index];
        for pem in [&member.client_tls_cert, &member.server_tls_cert] {
            self.check_certificate(member, pem)?;
        }
        let mut others = self.list.iter().enumerate().filter(|(other, _)| *other != index);
        if let Some((_, other)) = others.find(|(_, other)| have_same_certificate(member, other)) {
            return Err(EditError::CertificateTaken {
                path: self.path.clone(),
                address: other.address(),
            });
        }
        Ok(())
    }
}

fn change(
    mut config: Config,
    change: impl FnOnce(&mut Members) -> Result<(), EditError>,
) -> Result<Config, EditError> {
    let mut orderer = Group::orderer(&mut config)?;
    let path = orderer.path_of(keys::CONSENSUS_TYPE);
    let consensus: ConsensusType = orderer.value(keys::CONSENSUS_TYPE)?;
    if consensus.r#type != ETCDRAFT {
        let kind = consensus.r#type;
        return Err(EditError::NotRaft { path, kind });
    }
    let metadata: ConfigMetadata = decode(&path, &consensus.metadata)?;
    let (list, options) = (metadata.consenters, metadata.options);
    let mut members = Members { path, list };
    change(&mut members)?;
    let metadata = ConfigMetadata {
        consenters: members.list,
        options,
    };
    let metadata = metadata.encode_to_vec().into();
    orderer.set(
        keys::CONSENSUS_TYPE,
        &ConsensusType {
            metadata,
            ..consensus
        },
    );
    Ok(config)
}

/// Converts a solo channel to raft, with its node as the only consenter. Nodes accept this in maintenance mode only
/// (`docs/spec/rules.md` §8.4).
pub fn move_to_raft(
    mut config: Config,
    address: &Address,
    certificates: &TlsCertificates,
) -> Result<Config, EditError> {
    let mut orderer = Group::orderer(&mut config)?;
    let path = orderer.path_of(keys::CONSENSUS_TYPE);
    let consensus: ConsensusType = orderer.value(keys::CONSENSUS_TYPE)?;
    if consensus.r#type != SOLO {
        let kind = consensus.r#type;
        return Err(EditError::NotSolo { path, kind });
    }
    let mut members = Members {
        path,
        list: Vec::new(),
    };
    members.add(address, certificates)?;
    let metadata = ConfigMetadata {
        consenters: members.list,
        options: Some(raft_options(&Options::default())),
    };
    orderer.set(
        keys::CONSENSUS_TYPE,
        &ConsensusType {
            r#type: ETCDRAFT.to_owned(),
            metadata: metadata.encode_to_vec().into(),
            ..consensus
        },
    );
    Ok(config)
}
