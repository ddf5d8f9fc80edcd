//! The properties in which networks from Fabric differ.

use std::fmt;

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::Version;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Design {
    pub(crate) version: Version,
    pub(crate) channel_capability: &'static str,
    pub(crate) addresses: Addresses,
    /// Whether the organisations' names in the config differ from their MSP IDs.
    pub(crate) has_separate_names: bool,
    /// Whether OUs identify the administrators, instead of `admincerts`.
    pub(crate) has_node_ous: bool,
    /// The number of operators. Each has an orderer organisation and an application organisation.
    pub(crate) operators: usize,
    pub(crate) programs: Programs,
}

/// The lists of orderers in a genesis block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Addresses {
    Global,
    Endpoints,
    Both,
}

/// The numbers of nodes that can change their program.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Programs {
    pub(crate) fabric: usize,
    pub(crate) taken_over: usize,
}

impl Design {
    pub(crate) fn random(rng: &mut StdRng, has_bft: bool, nodes: usize) -> Self {
        let version = if has_bft || rng.random_ratio(1, 3) {
            Version::V3
        } else {
            Version::V2
        };
        let has_v3_capability = has_bft || (version == Version::V3 && rng.random());
        let addresses = match rng.random_range(0..4) {
            0 | 1 if !has_v3_capability => Addresses::Global,
            2 if !has_v3_capability => Addresses::Both,
            _ => Addresses::Endpoints,
        };
        let fabric = if rng.random_ratio(2, 3) {
            rng.random_range(1..nodes)
        } else {
            0
        };
        Self {
            version,
            channel_capability: if has_v3_capability { "V3_0" } else { "V2_0" },
            addresses,
            has_separate_names: rng.random(),
            has_node_ous: rng.random_ratio(3, 4),
            operators: rng.random_range(1..=3),
            programs: Programs {
                fabric,
                taken_over: nodes - fabric,
            },
        }
    }
}

impl fmt::Display for Design {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let version = match self.version {
            Version::V2 => "2.5",
            Version::V3 => "3",
        };
        let addresses = match self.addresses {
            Addresses::Global => "global addresses",
            Addresses::Endpoints => "endpoints",
            Addresses::Both => "both lists",
        };
        let names = if self.has_separate_names {
            "separate"
        } else {
            "equal"
        };
        let administrators = if self.has_node_ous {
            "NodeOUs"
        } else {
            "admincerts"
        };
        let extent = if self.programs.fabric > 0 {
            "partly"
        } else {
            "wholly"
        };
        write!(
            formatter,
            "Fabric {version}, {}, {addresses}, {names} names, {administrators}, operators: {}, {extent} taken over",
            self.channel_capability, self.operators
        )
    }
}
