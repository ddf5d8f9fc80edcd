//! Organisations: the groups below Orderer, Application and the consortia, each with an MSP.

use identity::{MspLevel, MspManager, MspManagerError, msp_id};
use protos::wire::common::OrdererAddresses;
use protos::wire::msp::MspConfig;
use protos::wire::protos::{AnchorPeer, AnchorPeers};

use crate::keys;
use crate::structure::{GroupAt, StructureError};

/// An orderer organisation.
#[derive(Clone, Debug, PartialEq)]
pub struct OrdererOrg {
    /// Name of the organisation's group.
    pub name: String,
    pub msp_id: String,
    /// The `host:port` addresses of the organisation's nodes.
    pub endpoints: Vec<String>,
}

/// An application organisation.
#[derive(Clone, Debug, PartialEq)]
pub struct ApplicationOrg {
    /// Name of the organisation's group.
    pub name: String,
    pub msp_id: String,
    pub anchor_peers: Vec<AnchorPeer>,
}

impl OrdererOrg {
    pub(crate) fn read(org: &GroupAt<'_>, msps: &mut Msps) -> Result<Self, StructureError> {
        org.check_groups(&[])?;
        org.check_values(&[keys::MSP, keys::ENDPOINTS])?;
        Ok(Self {
            name: org.name().to_owned(),
            msp_id: msps.add(org)?,
            endpoints: org.value::<OrdererAddresses>(keys::ENDPOINTS)?.addresses,
        })
    }
}

impl ApplicationOrg {
    pub(crate) fn read(org: &GroupAt<'_>, msps: &mut Msps) -> Result<Self, StructureError> {
        org.check_groups(&[])?;
        org.check_values(&[keys::MSP, keys::ANCHOR_PEERS])?;
        Ok(Self {
            name: org.name().to_owned(),
            msp_id: msps.add(org)?,
            anchor_peers: org.value::<AnchorPeers>(keys::ANCHOR_PEERS)?.anchor_peers,
        })
    }
}

/// Reads an organisation of a consortium. Only its MSP is checked.
pub(crate) fn read_consortium_org(org: &GroupAt<'_>, msps: &mut Msps) -> Result<(), StructureError> {
    org.check_groups(&[])?;
    org.check_values(&[keys::MSP])?;
    msps.add(org).map(drop)
}

/// The MSP definitions found in a config, each with the path of its organisation's group.
#[derive(Default)]
pub(crate) struct Msps(Vec<(String, MspConfig)>);

impl Msps {
    /// Records the MSP definition in `org`, and returns its MSP ID.
    fn add(&mut self, org: &GroupAt<'_>) -> Result<String, StructureError> {
        let config: MspConfig = org.value(keys::MSP)?;
        let path = org.path();
        let name = msp_id(&config).map_err(|source| StructureError::Decode {
            path: format!("{path}/{}", keys::MSP),
            source,
        })?;
        if name.is_empty() {
            return Err(StructureError::MspIdEmpty { org: path });
        }
        self.0.push((path, config));
        Ok(name)
    }

    /// Sets up all recorded MSPs that `previous` does not have.
    pub(crate) fn into_manager(
        self,
        level: MspLevel,
        previous: &MspManager,
    ) -> Result<MspManager, MspManagerError> {
        previous.successor(self.0, level)
    }
}
