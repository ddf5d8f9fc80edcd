//! Creates the network in a new folder.

use std::path::Path;
use std::time::SystemTime;

use client::crypto::{KeyType, OrgKind, OrgSpec};
use client::genesis::BatchSpec;
use client::genesis::ConsensusKind;
use protos::ChannelId;
use sdk::connection_file::OrdererAddresses;

use super::super::settings;
use super::files::{CLIENT_DOMAIN, CLIENT_MSP, NodeFiles, ORDERER_DOMAIN, ORDERER_MSP};
use super::{CHANNEL, LayoutError, NodeCount, WantedNetwork};
use crate::arguments::NetworkKeys;
use crate::network::{self, ChannelCapability, NetworkSpec, Organisation};
use crate::ports::{Ports, address};

/// The connection file is written last.
pub(super) fn make(
    folder: &Path,
    wanted: &WantedNetwork,
    now: SystemTime,
) -> Result<Vec<NodeFiles>, LayoutError> {
    let (NodeCount::Exactly(count) | NodeCount::IfNew(count)) = wanted.nodes;
    let consensus = match wanted.consensus {
        Some(consensus) => consensus.into(),
        None if count == 1 => ConsensusKind::Solo,
        None => ConsensusKind::Etcdraft,
    };
    let keys = NetworkKeys::new(consensus, wanted.key);
    let ports = Ports::choose(count).map_err(LayoutError::Ports)?;
    let nodes: Vec<_> = (1..)
        .zip(ports)
        .map(|(number, ports)| NodeFiles::at(folder, number, count, ports))
        .collect();
    let spec = NetworkSpec {
        channel: ChannelId::parse(CHANNEL)?,
        orderers: Organisation {
            msp_id: ORDERER_MSP.to_owned(),
            identities: OrgSpec::new(OrgKind::Orderer, ORDERER_DOMAIN, keys.orderers),
        },
        clients: vec![clients(keys.clients)],
        nodes: nodes
            .iter()
            .map(|node| node.spec(folder))
            .collect::<Result<_, _>>()?,
        consensus,
        capability: ChannelCapability::default(),
        batch: BatchSpec {
            timeout: network::BATCH_TIMEOUT,
            ..BatchSpec::default()
        },
        head: settings::HEAD,
    };
    network::make(folder, &spec, now)?;
    Ok(nodes)
}

fn clients(key: KeyType) -> Organisation {
    let mut identities = OrgSpec::new(OrgKind::Peer, CLIENT_DOMAIN, key).with_users(2);
    // Create a user for each key type, so that `ordain bench --key` can compare the types.
    if let Some(second) = identities.users.last_mut() {
        second.key = match key {
            KeyType::Ed25519 => KeyType::P256,
            KeyType::P256 => KeyType::Ed25519,
        };
    }
    Organisation {
        msp_id: CLIENT_MSP.to_owned(),
        identities,
    }
}

pub(super) fn addresses(nodes: &[NodeFiles]) -> Vec<OrdererAddresses> {
    let one = |node: &NodeFiles| OrdererAddresses {
        address: address(node.ports.general),
        admin: Some(address(node.ports.admin)),
        // Settings files from earlier versions lack this section, in which case the node uses an arbitrary port.
        operations: Some(node.ports.operations).filter(|port| *port != 0).map(address),
    };
    nodes.iter().map(one).collect()
}
