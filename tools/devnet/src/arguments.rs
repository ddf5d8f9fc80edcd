//! Arguments of the commands that create a network: `ordain network init` and `orderer quickstart`.

use std::collections::BTreeSet;

use clap::ValueEnum;
use client::crypto::KeyType;
use client::genesis::ConsensusKind;

/// The consensus type of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ClusterConsensus {
    /// Raft: any minority of the nodes may fail.
    Etcdraft,
    /// Byzantine fault tolerance: 4 nodes tolerate one faulty node, and 7 tolerate two.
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

/// The capability that a new channel requires. Peers that do not support it cannot join.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ChannelCapability {
    /// For Fabric 2 and 3 peers. Requires P-256 keys for all identities, and does not support BFT.
    #[value(name = "V2_0")]
    V2_0,
    /// For Fabric 3 peers.
    #[default]
    #[value(name = "V3_0")]
    V3_0,
}

impl ChannelCapability {
    /// Returns the capability names for a genesis profile.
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
    /// The key type of the orderer organisation.
    pub orderers: KeyType,
    /// The key type of the client organisations.
    pub clients: KeyType,
}

impl NetworkKeys {
    /// Uses the requested key type where the consensus type supports it. By default orderers get P-256 keys, which BFT
    /// requires, so that a Raft channel can migrate later.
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
    fn bft_orderers_use_p256_and_clients_requested_type() {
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
