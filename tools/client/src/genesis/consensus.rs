//! A new channel's consensus type, members and BFT options.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use configtx::genesis::{self, Consensus};
use configtx::intake::bft::check_key;
use protos::wire::common::Consenter;
use protos::wire::etcdraft;
use protos::wire::orderer::smartbft;
use sdk::connection::Address;

use super::GenesisSpecError;
use crate::crypto::{ManifestOrg, OrgPaths};

/// A consensus type without its members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConsensusKind {
    /// A single node, for development.
    #[default]
    Solo,
    /// Raft.
    Etcdraft,
    /// Byzantine fault tolerance.
    Bft,
    /// A custom consensus type with this name, whose consenters sign blocks.
    Other(&'static str),
}

/// The consensus type of a channel.
#[derive(Clone, Debug, Default)]
pub enum ConsensusSpec {
    /// A single node, for development.
    #[default]
    Solo,
    /// Raft with these consenters.
    Etcdraft(Vec<ConsenterSpec>),
    /// BFT with these consenters, whose ids are 1, 2 and so on.
    Bft(Vec<BftConsenterSpec>),
    /// A custom consensus type, which the nodes must support.
    Other {
        /// Value of `ConsensusType.type`.
        kind: String,
        /// The consenters, which get the ids 1, 2 and so on. Empty if the consensus type stores its consenters in its
        /// metadata or does not use consenters.
        consenters: Vec<BftConsenterSpec>,
        /// Opaque metadata of the consensus type.
        metadata: Bytes,
    },
}

/// A consenter of a raft channel.
#[derive(Clone, Debug)]
pub struct ConsenterSpec {
    /// Address at which the other consenters reach this one.
    pub address: Address,
    /// Path of the consenter's TLS client certificate in PEM format.
    pub client_tls_certificate: PathBuf,
    /// Path of the consenter's TLS server certificate in PEM format.
    pub server_tls_certificate: PathBuf,
}

/// A consenter of a BFT channel, or of another type whose consenters sign.
#[derive(Clone, Debug)]
pub struct BftConsenterSpec {
    /// Address and TLS certificates.
    pub consenter: ConsenterSpec,
    /// MSP id of the consenter's organisation.
    pub msp_id: String,
    /// PEM file of the enrolment certificate with which the consenter signs blocks. BFT does not accept Ed25519
    /// certificates.
    pub identity: PathBuf,
}

impl ConsensusKind {
    /// Returns the spec with these members; `solo` has none.
    pub(super) fn with_members(self, members: Vec<BftConsenterSpec>) -> ConsensusSpec {
        match self {
            Self::Solo => ConsensusSpec::Solo,
            Self::Etcdraft => {
                let members = members.into_iter().map(|member| member.consenter);
                ConsensusSpec::Etcdraft(members.collect())
            }
            Self::Bft => ConsensusSpec::Bft(members),
            Self::Other(kind) => ConsensusSpec::Other {
                kind: kind.to_owned(),
                consenters: members,
                metadata: Bytes::new(),
            },
        }
    }
}

impl ConsensusSpec {
    /// Reads the certificates.
    pub(super) fn read(&self) -> Result<Consensus, GenesisSpecError> {
        match self {
            Self::Solo => Ok(Consensus::Solo),
            Self::Etcdraft(members) => {
                let consenters = members
                    .iter()
                    .map(ConsenterSpec::read)
                    .collect::<Result<_, _>>()?;
                Ok(Consensus::Etcdraft(etcdraft::ConfigMetadata {
                    consenters,
                    options: None,
                }))
            }
            Self::Bft(members) => {
                let consenters = read_all(members)?;
                refuse_ed25519(members, &consenters)?;
                Ok(Consensus::Bft {
                    consenters,
                    options: Some(Box::new(bft_options())),
                })
            }
            Self::Other {
                kind,
                consenters,
                metadata,
            } => Ok(Consensus::Other {
                kind: kind.clone(),
                consenters: read_all(consenters)?,
                metadata: metadata.clone(),
            }),
        }
    }
}

/// Reads the consenters and assigns the ids 1, 2 and so on.
fn read_all(members: &[BftConsenterSpec]) -> Result<Vec<Consenter>, GenesisSpecError> {
    (1..).zip(members).map(|(id, member)| member.read(id)).collect()
}

/// Rejects Ed25519 identities, which BFT does not accept. Unparsable certificates are reported by the review.
fn refuse_ed25519(members: &[BftConsenterSpec], consenters: &[Consenter]) -> Result<(), GenesisSpecError> {
    let mut read = members.iter().zip(consenters);
    match read.find(|(_, consenter)| check_key(consenter).is_err()) {
        None => Ok(()),
        Some((member, _)) => Err(GenesisSpecError::Ed25519Consenter {
            address: member.consenter.address.clone(),
            path: member.identity.clone(),
        }),
    }
}

impl ConsenterSpec {
    /// Creates a consenter that uses the same certificate as client and as server.
    pub fn new(address: Address, certificate: PathBuf) -> Self {
        Self {
            address,
            client_tls_certificate: certificate.clone(),
            server_tls_certificate: certificate,
        }
    }

    fn read(&self) -> Result<etcdraft::Consenter, GenesisSpecError> {
        Ok(etcdraft::Consenter {
            host: self.address.host().to_owned(),
            port: u32::from(self.address.port()),
            client_tls_cert: self.certificate(&self.client_tls_certificate)?,
            server_tls_cert: self.certificate(&self.server_tls_certificate)?,
        })
    }

    fn certificate(&self, path: &Path) -> Result<Bytes, GenesisSpecError> {
        let read = input::file::read_text_or_binary(path).map_err(|source| GenesisSpecError::Consenter {
            address: self.address.clone(),
            path: path.to_owned(),
            source,
        })?;
        Ok(read.into())
    }
}

impl BftConsenterSpec {
    /// Describes a node of an organisation created by `ordain crypto`.
    pub(super) fn from_tree(org: &ManifestOrg, paths: &OrgPaths, node: &str, address: Address) -> Self {
        let enrolled = paths.node_msp(node).join("signcerts");
        Self {
            consenter: ConsenterSpec::new(address, paths.node_tls(node).join("server.crt")),
            msp_id: org.msp_id.clone(),
            identity: enrolled.join(format!("{node}-cert.pem")),
        }
    }

    fn read(&self, id: u32) -> Result<Consenter, GenesisSpecError> {
        let identity = self.consenter.certificate(&self.identity)?;
        let etcdraft::Consenter {
            host,
            port,
            client_tls_cert,
            server_tls_cert,
        } = self.consenter.read()?;
        Ok(Consenter {
            id,
            host,
            port,
            msp_id: self.msp_id.clone(),
            identity,
            client_tls_cert,
            server_tls_cert,
        })
    }
}

/// Returns options that replace an unresponsive leader within 10 seconds: a view change starts after the heartbeat
/// timeout, and if the next leader does not take over, its successor does after the view-change timeout.
pub(crate) fn bft_options() -> smartbft::Options {
    smartbft::Options {
        request_batch_max_interval: "20ms".to_owned(),
        request_pool_size: 5000,
        // Must exceed the time to order a full pool; otherwise a busy leader would be suspected of withholding
        // requests.
        request_complain_timeout: "10s".to_owned(),
        view_change_resend_interval: "1s".to_owned(),
        view_change_timeout: "5s".to_owned(),
        leader_heartbeat_timeout: "3s".to_owned(),
        ..genesis::bft_options()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use configtx::bft::check_options;
    use prost::Message as _;
    use protos::duration::GoDuration;

    use super::*;

    #[test]
    fn documented_profile_matches_these_options() {
        let page = include_str!("../../../../docs/operating/genesis.md");
        let (_, section) = page.split_once("SmartBFT: ").unwrap();
        let (section, _) = section.split_once("```").unwrap();
        let lines = section.lines().skip(1);
        let shown: BTreeMap<_, _> = lines.filter_map(|line| line.trim().split_once(": ")).collect();
        let options = bft_options();
        let pool_size = options.request_pool_size.to_string();
        for (name, value) in [
            ("RequestBatchMaxInterval", &options.request_batch_max_interval),
            ("RequestPoolSize", &pool_size),
            ("RequestForwardTimeout", &options.request_forward_timeout),
            ("RequestComplainTimeout", &options.request_complain_timeout),
            ("ViewChangeResendInterval", &options.view_change_resend_interval),
            ("ViewChangeTimeout", &options.view_change_timeout),
            ("LeaderHeartbeatTimeout", &options.leader_heartbeat_timeout),
            ("CollectTimeout", &options.collect_timeout),
        ] {
            assert_eq!(shown[name], value, "{name}");
        }
    }

    #[test]
    fn two_silent_leaders_are_replaced_within_ten_seconds() {
        let options = bft_options();
        check_options(&options.encode_to_vec()).unwrap();
        let given_up = [&options.leader_heartbeat_timeout, &options.view_change_timeout];
        let given_up = given_up.map(|time| time.parse::<GoDuration>().unwrap().to_std().unwrap());
        assert!(given_up.iter().sum::<Duration>() < Duration::from_secs(9));
    }
}
