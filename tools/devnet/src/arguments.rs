//! Arguments of the commands that make a network: `ordain network init` and `orderer quickstart`.

use std::collections::BTreeSet;

use clap::ValueEnum;
use client::crypto::KeyType;

use crate::network::ConsensusKind;

/// How nodes order together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClusterConsensus {
    /// Raft: any minority of the nodes may fail.
    Etcdraft,
    /// Byzantine fault tolerance: of 4 nodes one may fail or lie, of 7 two.
    Bft,
}

impl From<ClusterConsensus> for ConsensusKind {
    fn from(consensus: ClusterConsensus) -> Self {
        match consensus {
            ClusterConsensus::Etcdraft => Self::Etcdraft,
            ClusterConsensus::Bft => Self::Bft,
        }
    }
}

/// Capability that a new channel requires. Peers that do not know it cannot join.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ChannelCapability {
    /// For peers of Fabric 2 and 3. All identities need P-256 keys, and the nodes cannot order with BFT.
    #[value(name = "V2_0")]
    V2_0,
    /// For peers of Fabric 3.
    #[default]
    #[value(name = "V3_0")]
    V3_0,
}

impl ChannelCapability {
    /// As a genesis profile has it.
    pub fn names(self) -> BTreeSet<String> {
        let name = match self {
            Self::V2_0 => "V2_0",
            Self::V3_0 => "V3_0",
        };
        [name.to_owned()].into()
    }
}

/// Type of identity keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum KeyArg {
    /// Fast to verify; channels need capability `V3_0`.
    Ed25519,
    /// ECDSA on P-256.
    P256,
}

impl From<KeyArg> for KeyType {
    fn from(key: KeyArg) -> Self {
        match key {
            KeyArg::Ed25519 => Self::Ed25519,
            KeyArg::P256 => Self::P256,
        }
    }
}

/// Key types of a new network's organisations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NetworkKeys {
    /// Of the organisation that runs the nodes.
    pub orderers: KeyType,
    /// Of those that use the channel.
    pub clients: KeyType,
}

impl NetworkKeys {
    /// The requested type, as far as the consensus type accepts it. By default orderers get P-256 keys, which BFT requires, so
    /// that a Raft channel can migrate later.
    pub fn new(consensus: ConsensusKind, asked: Option<KeyArg>) -> Self {
        if consensus == ConsensusKind::Bft {
            return Self {
                orderers: KeyType::P256,
                clients: asked.unwrap_or(KeyArg::P256).into(),
            };
        }
        Self {
            orderers: asked.unwrap_or(KeyArg::P256).into(),
            clients: asked.unwrap_or(KeyArg::Ed25519).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_of_bft_have_p256_keys_and_clients_what_was_asked_for() {
        let keys = |consensus, asked| {
            let keys = NetworkKeys::new(consensus, asked);
            (keys.orderers, keys.clients)
        };
        let (ed25519, p256) = (KeyType::Ed25519, KeyType::P256);
        assert_eq!(keys(ConsensusKind::Bft, None), (p256, p256));
        assert_eq!(keys(ConsensusKind::Bft, Some(KeyArg::Ed25519)), (p256, ed25519));
        assert_eq!(keys(ConsensusKind::Etcdraft, None), (p256, ed25519));
        assert_eq!(
            keys(ConsensusKind::Etcdraft, Some(KeyArg::Ed25519)),
            (ed25519, ed25519)
        );
        assert_eq!(keys(ConsensusKind::Solo, Some(KeyArg::P256)), (p256, p256));
    }
}
