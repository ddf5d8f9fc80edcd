//! The consenters of a BFT channel (`docs/spec/rules.md` §8.5).
//!
//! The consenters are stored in their own value, and the `BlockValidation` policy names each of them, so both change
//! together. Any number of consenters may change at once.

use bytes::Bytes;
use configtx::consensus_metadata::{BFT, ETCDRAFT};
use configtx::intake::bft::check_key;
use configtx::validator::consenters::{Problem, shared_keys};
use configtx::{bft, keys};
use identity::Certificate;
use prost::Message as _;
use protos::duration::GoDuration;
use protos::wire::common::{Config, Consenter, Orderers};
use protos::wire::etcdraft::ConfigMetadata;
use protos::wire::orderer::{BatchTimeout, ConsensusType, smartbft};
use sdk::connection::Address;

use super::EditError;
use super::consenter::{TlsCertificates, TlsChange};
use super::consenter_list::{ConsenterList, Endpoint as _};
use super::group::{Group, decode};
use super::policy::set_policy;
use crate::genesis::bft_options;

/// The block signing identity of a consenter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Enrolment {
    /// MSP id of the consenter's organisation.
    pub msp_id: String,
    /// The enrolment certificate, in PEM.
    pub certificate: Bytes,
}

/// Adds a consenter with the next free id.
pub fn add(
    config: Config,
    address: &Address,
    tls: &TlsCertificates,
    enrolment: &Enrolment,
) -> Result<Config, EditError> {
    change(config, |members| {
        members.refuse_taken(address)?;
        let ids: Vec<_> = members.list.iter().map(|member| member.id).collect();
        members.list.push(Consenter {
            id: next_id(&ids),
            host: address.host().to_owned(),
            port: address.port().into(),
            msp_id: enrolment.msp_id.clone(),
            identity: enrolment.certificate.clone(),
            client_tls_cert: tls.client.clone(),
            server_tls_cert: tls.server.clone(),
        });
        members.check(members.list.len() - 1, true)
    })
}

/// Removes a consenter.
pub fn remove(config: Config, address: &Address) -> Result<Config, EditError> {
    change(config, |members| members.remove(address))
}

/// Changes a consenter's address, its certificates, or both. The consenter keeps its id.
pub fn replace(
    config: Config,
    old: &Address,
    new: &Address,
    tls: &TlsChange,
    enrolment: Option<&Enrolment>,
) -> Result<Config, EditError> {
    change(config, |members| {
        let index = members.find(old)?;
        if new != old {
            members.refuse_taken(new)?;
        }
        let member = &mut members.list[index];
        new.host().clone_into(&mut member.host);
        member.port = new.port().into();
        if let Some(client) = &tls.client {
            member.client_tls_cert = client.clone();
        }
        if let Some(server) = &tls.server {
            member.server_tls_cert = server.clone();
        }
        if let Some(enrolment) = enrolment {
            member.msp_id.clone_from(&enrolment.msp_id);
            member.identity = enrolment.certificate.clone();
        }
        members.check(index, enrolment.is_some())
    })
}

/// Converts a raft channel to BFT, with the same consenters and batch timeout; `enrolments` must contain an entry for each
/// consenter's address. Nodes accept this in maintenance mode only (`docs/spec/rules.md` §8.4).
pub fn move_to_bft(mut config: Config, enrolments: &[(Address, Enrolment)]) -> Result<Config, EditError> {
    let mut orderer = Group::orderer(&mut config)?;
    let path = orderer.path_of(keys::CONSENSUS_TYPE);
    let consensus: ConsensusType = orderer.value(keys::CONSENSUS_TYPE)?;
    if consensus.r#type != ETCDRAFT {
        let kind = consensus.r#type;
        return Err(EditError::NotRaft { path, kind });
    }
    let raft: ConfigMetadata = decode(&path, &consensus.metadata)?;
    let mut members = Members {
        path: orderer.path_of(keys::ORDERERS),
        list: Vec::new(),
    };
    for (id, raft) in (1..).zip(raft.consenters) {
        let mut member = Consenter {
            id,
            host: raft.host,
            port: raft.port,
            client_tls_cert: raft.client_tls_cert,
            server_tls_cert: raft.server_tls_cert,
            ..Consenter::default()
        };
        let enrolment = enrolments.iter().find(|(address, _)| member.is_at(address));
        let (_, enrolment) = enrolment.ok_or_else(|| EditError::Enrolment {
            path: members.path.clone(),
            address: member.address(),
            reason: "not provided".to_owned(),
        })?;
        member.msp_id.clone_from(&enrolment.msp_id);
        member.identity = enrolment.certificate.clone();
        members.list.push(member);
    }
    for (address, _) in enrolments {
        members.check(members.find(address)?, true)?;
    }
    let consensus = ConsensusType {
        r#type: BFT.to_owned(),
        metadata: options_with_interval(orderer.value(keys::BATCH_TIMEOUT)?)
            .encode_to_vec()
            .into(),
        ..consensus
    };
    orderer.set(keys::CONSENSUS_TYPE, &consensus);
    set_members(config, members.list)
}

/// Keeps the rate of blocks, by which Fabric's peers expire private data. Members must not suspect a leader, or drop a
/// request, while it waits for its batch.
fn options_with_interval(batch: BatchTimeout) -> smartbft::Options {
    let nanos = |text: &str| text.parse().map_or(0, GoDuration::as_nanos);
    let mut options = bft_options();
    for (timeout, intervals) in [
        (&mut options.request_complain_timeout, 2),
        (&mut options.request_auto_remove_timeout, 4),
    ] {
        let least = nanos(&batch.timeout).saturating_mul(intervals);
        if nanos(timeout) < least {
            *timeout = GoDuration::from_nanos(least).to_string();
        }
    }
    options.request_batch_max_interval = batch.timeout;
    options
}

/// Derives the `BlockValidation` policy of a BFT channel from its consenters.
pub fn derive_block_validation(config: Config) -> Result<Config, EditError> {
    change(config, |_| Ok(()))
}

/// Returns the first free id after the highest one. Ids wrap around, and 0 is invalid.
fn next_id(taken: &[u32]) -> u32 {
    let mut id = taken.iter().copied().max().unwrap_or_default();
    while id == 0 || taken.contains(&id) {
        id = id.wrapping_add(1);
    }
    id
}

type Members = ConsenterList<Consenter>;

impl Members {
    /// Checks that the consenter at `index` has valid certificates. Nodes tolerate any enrolment key that it
    /// already had.
    fn check(&self, index: usize, has_new_identity: bool) -> Result<(), EditError> {
        let member = &self.list[index];
        for pem in [&member.client_tls_cert, &member.server_tls_cert] {
            self.check_certificate(member, pem)?;
        }
        if !has_new_identity {
            return Ok(());
        }
        let refused = |reason: String| EditError::Enrolment {
            path: self.path.clone(),
            address: member.address(),
            reason,
        };
        Certificate::from_pem(&member.identity).map_err(|error| refused(error.to_string()))?;
        check_key(member)
            .map_err(|error| refused(format!("{error}; see docs/operating/bft.md#ed25519-nodes")))?;
        let shared = shared_keys(&self.list)
            .into_iter()
            .find(|fault| fault.entry == *member);
        match shared.map(|fault| fault.problem) {
            Some(Problem::SharedKey { other }) => Err(refused(format!("already used by consenter {other}"))),
            _ => Ok(()),
        }
    }
}

/// Whether the config belongs to a BFT channel.
pub(super) fn is_bft(config: &mut Config) -> Result<bool, EditError> {
    let consensus: ConsensusType = Group::orderer(config)?.value(keys::CONSENSUS_TYPE)?;
    Ok(consensus.r#type == BFT)
}

fn change(
    mut config: Config,
    change: impl FnOnce(&mut Members) -> Result<(), EditError>,
) -> Result<Config, EditError> {
    let orderer = Group::orderer(&mut config)?;
    let consensus: ConsensusType = orderer.value(keys::CONSENSUS_TYPE)?;
    if consensus.r#type != BFT {
        let path = orderer.path_of(keys::CONSENSUS_TYPE);
        let kind = consensus.r#type;
        return Err(EditError::NotBft { path, kind });
    }
    let mapping: Orderers = orderer.value(keys::ORDERERS)?;
    let mut members = Members {
        path: orderer.path_of(keys::ORDERERS),
        list: mapping.consenter_mapping,
    };
    change(&mut members)?;
    set_members(config, members.list)
}

/// Sets the consenters, and the policy that names them.
fn set_members(mut config: Config, consenter_mapping: Vec<Consenter>) -> Result<Config, EditError> {
    let policy = bft::block_validation_policy(&consenter_mapping);
    Group::orderer(&mut config)?.set(keys::ORDERERS, &Orderers { consenter_mapping });
    set_policy(config, keys::BLOCK_VALIDATION_PATH, policy)
}

#[cfg(test)]
mod tests {
    use super::next_id;

    #[test]
    fn next_id_follows_the_highest_and_wraps_around() {
        assert_eq!(next_id(&[]), 1);
        assert_eq!(next_id(&[1, 4]), 5);
        assert_eq!(next_id(&[1, u32::MAX]), 2);
    }
}
