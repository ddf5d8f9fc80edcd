//! The public file of an organisation that is a member of a consortium.
//!
//! The file comes from an untrusted party. It contains only certificates and addresses, so it cannot affect policies.

use std::collections::HashSet;

use bytes::Bytes;
use configtx::Bundle;
use configtx::genesis::{GenesisError, Organization, application_org_group, orderer_org_group};
use configtx::validator::consenters::{address, check_identity, entries};
use identity::Certificate;
use prost::Message as _;
use protos::wire::common::ConfigGroup;
use protos::wire::msp::{FabricMspConfig, FabricNodeOUs, FabricOuIdentifier, MspConfig};
use sdk::connection::Address;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::founding::config_of;
use super::{application_org_policies, orderer_org_policies};
use crate::config_change::facts::plain;
use crate::config_edit::organisation::Part;
use crate::msp_folder::crypto_config;

/// Enough for several hundred nodes. Every config block contains the certificates.
const FILE_BYTES_MAX: usize = 1 << 20;

/// An organisation of a channel, with or without nodes. Organizational units determine the roles of its certificates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Member {
    format: Format,
    /// The MSP id, which is also the organisation's name in a config.
    pub msp_id: String,
    /// The PEM certificates of the signing CAs, from the issuing CA to the root.
    pub ca: Vec<String>,
    /// The TLS CAs, in the same order.
    pub tls_ca: Vec<String>,
    /// The organisation's consenters.
    pub nodes: Vec<MemberNode>,
    /// The PEM revocation lists, so that revoked users get no access to a channel that the member joins later.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revocation_lists: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Format {
    #[serde(rename = "ordain-member-1")]
    First,
}

/// A node of a [`Member`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct MemberNode {
    /// The address for clients and other nodes.
    #[serde(serialize_with = "write_address", deserialize_with = "read_address")]
    pub address: Address,
    /// The PEM certificate for incoming and outgoing connections.
    pub tls_certificate: String,
    /// The PEM certificate with which the node signs blocks.
    pub enrolment_certificate: String,
}

/// A member file is invalid, or conflicts with another member.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct MemberError(String);

impl MemberError {
    pub(super) fn new(cause: impl std::fmt::Display) -> Self {
        Self(plain(&format!("{cause}")))
    }
}

impl MemberNode {
    /// Describes the node at `address`.
    pub fn new(address: Address, tls: &Certificate, enrolment: &Certificate) -> Self {
        Self {
            address,
            tls_certificate: tls.to_pem(),
            enrolment_certificate: enrolment.to_pem(),
        }
    }
}

impl Member {
    /// Describes a member without [validating](Self::validate) it.
    pub fn new(msp_id: String, ca: Vec<String>, tls_ca: Vec<String>, nodes: Vec<MemberNode>) -> Self {
        Self {
            format: Format::First,
            msp_id,
            ca,
            tls_ca,
            nodes,
            revocation_lists: Vec::new(),
        }
    }

    /// Parses and validates a member file.
    pub fn from_json(text: &str) -> Result<Self, MemberError> {
        if text.len() > FILE_BYTES_MAX {
            return Err(MemberError::new(format!(
                "the file exceeds {FILE_BYTES_MAX} bytes"
            )));
        }
        let member: Self = input::json::parse(text).map_err(MemberError::new)?;
        member.validate()?;
        Ok(member)
    }

    /// Returns the config of a channel that has only this member, if such a channel would work.
    pub fn validate(&self) -> Result<Bundle, MemberError> {
        configtx::tree::check_key(&self.msp_id)
            .map_err(|error| MemberError::new(format!("invalid MSP id: {error}")))?;
        self.certificates()?;
        if self.tls_ca.is_empty() {
            return Err(MemberError::new("it has no TLS CA"));
        }
        let mut keys = HashSet::new();
        for node in &self.nodes {
            let address = &node.address;
            if !keys.insert(parse(&node.tls_certificate)?.public_key().clone()) {
                return Err(MemberError::new(format!(
                    "consenter {address} has the TLS key of another node"
                )));
            }
        }
        let config = config_of(self)?;
        for node in &self.nodes {
            let address = &node.address;
            check_identity(&config, &self.msp_id, &node.enrolment_certificate.clone().into())
                .map_err(|problem| MemberError::new(format!("consenter {address}: {problem}")))?;
        }
        Ok(config)
    }

    /// Fails if this member claims an MSP id, an address or a key that `config` already has.
    pub fn check_distinct(&self, config: &Bundle) -> Result<(), MemberError> {
        let conflict = |what: String| Err(MemberError::new(format!("two members cannot both have {what}")));
        if config
            .msps()
            .msp_ids()
            .any(|id| id.eq_ignore_ascii_case(&self.msp_id))
        {
            return conflict(format!("the MSP id {}", self.msp_id));
        }
        let cas = config.msps().msps().flat_map(identity::Msp::all_cas);
        let mut keys: Vec<_> = cas.map(|ca| ca.public_key().clone()).collect();
        for entry in entries(config) {
            let taken = address(&entry);
            if self
                .nodes
                .iter()
                .any(|node| node.address.to_string().eq_ignore_ascii_case(&taken))
            {
                return conflict(format!("the address {taken}"));
            }
            for pem in [entry.server_tls_cert, entry.client_tls_cert, entry.identity] {
                keys.extend(Certificate::from_pem(&pem).map(|found| found.public_key().clone()));
            }
        }
        match self
            .certificates()?
            .iter()
            .find(|own| keys.contains(own.public_key()))
        {
            Some(own) => conflict(format!("the key of {}", own.subject())),
            None => Ok(()),
        }
    }

    /// Returns the member's config group, with the default policies. The orderer group lists all nodes as endpoints.
    pub fn group(&self, part: Part) -> Result<ConfigGroup, GenesisError> {
        match part {
            Part::Orderer => orderer_org_group(&self.organization(part)),
            Part::Application => application_org_group(&self.organization(part)),
        }
    }

    pub(super) fn organization(&self, part: Part) -> Organization {
        let addresses = self.nodes.iter().map(|node| node.address.to_string());
        let (id, units) = (&self.msp_id, self.node_ous());
        let (policies, endpoints) = match part {
            Part::Orderer => (orderer_org_policies(id, Some(&units)), addresses.collect()),
            Part::Application => (application_org_policies(id, Some(&units)), Vec::new()),
        };
        Organization {
            name: self.msp_id.clone(),
            msp: self.msp(),
            policies,
            endpoints,
            ..Organization::default()
        }
    }

    pub(super) fn certificates(&self) -> Result<Vec<Certificate>, MemberError> {
        let nodes = self
            .nodes
            .iter()
            .flat_map(|node| [&node.tls_certificate, &node.enrolment_certificate]);
        self.ca
            .iter()
            .chain(&self.tls_ca)
            .chain(nodes)
            .map(|pem| parse(pem))
            .collect()
    }

    fn node_ous(&self) -> FabricNodeOUs {
        let role = |unit: &str| FabricOuIdentifier {
            certificate: self.ca.first().cloned().unwrap_or_default().into(),
            organizational_unit_identifier: unit.to_owned(),
        };
        FabricNodeOUs {
            enable: true,
            client_ou_identifier: Some(role("client")),
            peer_ou_identifier: Some(role("peer")),
            admin_ou_identifier: Some(role("admin")),
            orderer_ou_identifier: Some(role("orderer")),
        }
    }

    fn msp(&self) -> MspConfig {
        let (intermediate_certs, root_certs) = split_root(&self.ca);
        let (tls_intermediate_certs, tls_root_certs) = split_root(&self.tls_ca);
        let settings = FabricMspConfig {
            name: self.msp_id.clone(),
            root_certs,
            intermediate_certs,
            tls_root_certs,
            tls_intermediate_certs,
            revocation_list: self.revocation_lists.iter().cloned().map(Bytes::from).collect(),
            crypto_config: Some(crypto_config()),
            fabric_node_ous: Some(self.node_ous()),
            ..FabricMspConfig::default()
        };
        MspConfig {
            r#type: 0,
            config: settings.encode_to_vec().into(),
        }
    }
}

fn split_root(chain: &[String]) -> (Vec<Bytes>, Vec<Bytes>) {
    let mut intermediates: Vec<_> = chain.iter().cloned().map(Bytes::from).collect();
    let root = Vec::from_iter(intermediates.pop());
    (intermediates, root)
}

/// Some readers trust every certificate in a PEM text, so a second one could hide a CA from the review.
fn parse(pem: &str) -> Result<Certificate, MemberError> {
    let certificate = Certificate::from_pem(pem.as_bytes()).map_err(MemberError::new)?;
    if certificate.to_pem() != pem {
        return Err(MemberError::new(format!(
            "the entry for {} is not exactly one certificate",
            certificate.subject()
        )));
    }
    Ok(certificate)
}

fn write_address<S: Serializer>(address: &Address, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(address)
}

fn read_address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Address, D::Error> {
    String::deserialize(deserializer)?
        .parse()
        .map_err(serde::de::Error::custom)
}
