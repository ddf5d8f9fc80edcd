//! The orderer organisation that keeps the TLS certificates of leaving Raft consenters valid. It has no identities and
//! no policies, and only the orderer administrators can change it.

use std::time::SystemTime;

use bytes::Bytes;
use configtx::validator::consenters::address;
use configtx::{Bundle, keys};
use identity::Certificate;
use prost::Message as _;
use protos::wire::common::{ConfigGroup, ConfigValue, Consenter, OrdererAddresses};
use protos::wire::msp::{FabricMspConfig, FabricNodeOUs, FabricOuIdentifier, MspConfig};

use super::ORDERER_ADMINS;
use crate::crypto::{CryptoError, cross_certify};

/// Leaves space for the suffix within the length limit of a group's name.
const STEM_CHARS_MAX: usize = 200;

/// Returns the name of the group, which is also its MSP ID.
pub(super) fn name(msp_id: &str) -> String {
    let legal = msp_id.replace(|one: char| !one.is_ascii_alphanumeric(), "-");
    format!("{legal:.STEM_CHARS_MAX$}.leaving")
}

/// `issued` pairs the TLS certificates of `consenters` with their CAs. The leaving organisation chooses the size and
/// the constraints of its CA certificates, so only their names and keys are copied.
pub(super) fn group(
    config: &Bundle,
    name: &str,
    consenters: &[Consenter],
    issued: &[(Certificate, &Certificate)],
) -> Result<ConfigGroup, CryptoError> {
    let (root, intermediates) = cross_certify(issued, SystemTime::now())?;
    let settings = FabricMspConfig {
        name: name.to_owned(),
        root_certs: vec![root.clone().into()],
        tls_root_certs: vec![root.into()],
        tls_intermediate_certs: intermediates.into_iter().map(Bytes::from).collect(),
        fabric_node_ous: Some(roles()),
        ..FabricMspConfig::default()
    };
    let msp = MspConfig {
        config: settings.encode_to_vec().into(),
        ..MspConfig::default()
    };
    let mut group = ConfigGroup {
        mod_policy: ORDERER_ADMINS.to_owned(),
        ..ConfigGroup::default()
    };
    group.values.insert(keys::MSP.to_owned(), value(&msp));
    // `V3_0` requires an endpoint. On an older channel, it would make peers ignore the global addresses.
    if config.capabilities().v3() {
        let addresses = consenters.iter().map(address).collect();
        let endpoints = value(&OrdererAddresses { addresses });
        group.values.insert(keys::ENDPOINTS.to_owned(), endpoints);
    }
    Ok(group)
}

/// An MSP that lists no administrator must define roles.
fn roles() -> FabricNodeOUs {
    let unit = |name: &str| {
        Some(FabricOuIdentifier {
            organizational_unit_identifier: name.to_owned(),
            certificate: Bytes::new(),
        })
    };
    FabricNodeOUs {
        enable: true,
        client_ou_identifier: unit("client"),
        peer_ou_identifier: unit("peer"),
        admin_ou_identifier: unit("admin"),
        orderer_ou_identifier: unit("orderer"),
    }
}

fn value(message: &impl prost::Message) -> ConfigValue {
    ConfigValue {
        value: message.encode_to_vec().into(),
        mod_policy: ORDERER_ADMINS.to_owned(),
        version: 0,
    }
}
