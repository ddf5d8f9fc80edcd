//! The properties of a network that decide which procedures apply to it.

use std::fmt;

use rand::RngExt as _;
use rand::rngs::StdRng;

use crate::fabric::{Design, Programs};

/// The project whose tools make the networks of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Maker {
    Ordain,
    Fabric,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// From `ordain network init`: one operator, an orderer organisation and an application organisation.
    Init,
    /// From `ordain network init --system-channel`.
    System,
    /// From `ordain network init-member`: this many organisations, each with its own nodes and keys.
    Members(usize),
    /// From cryptogen and configtxgen.
    Fabric(Design),
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) origin: Origin,
    /// Whether any channel uses BFT.
    pub(crate) has_bft: bool,
    /// Whether the first organisation, and every second one after it, uses an OpenSSL CA.
    pub(crate) has_own_ca: bool,
    pub(crate) nodes: usize,
    /// The number of channels under load.
    pub(crate) channels: usize,
}

impl Shape {
    pub(crate) fn random(maker: Maker, rng: &mut StdRng) -> Self {
        let has_bft = rng.random_ratio(1, 3);
        let nodes = if has_bft || rng.random_ratio(1, 4) { 4 } else { 3 };
        let origin = match rng.random_range(0..8) {
            _ if maker == Maker::Fabric => Origin::Fabric(Design::random(rng, has_bft, nodes)),
            0..=2 if !has_bft => Origin::System,
            0..=3 => Origin::Init,
            4 => Origin::Members(1),
            _ => Origin::Members(rng.random_range(3..=nodes)),
        };
        Self {
            origin,
            has_bft,
            has_own_ca: matches!(origin, Origin::Members(_)) && rng.random(),
            nodes,
            channels: rng.random_range(1..=2),
        }
    }

    pub(crate) fn tolerates_failure(&self) -> bool {
        self.nodes >= if self.has_bft { 4 } else { 3 }
    }

    pub(crate) fn has_system_channel(&self) -> bool {
        self.origin == Origin::System
    }

    pub(crate) fn has_members(&self) -> bool {
        matches!(self.origin, Origin::Members(_))
    }

    pub(crate) fn operators(&self) -> usize {
        match self.origin {
            Origin::Init | Origin::System => 1,
            Origin::Members(count) => count,
            Origin::Fabric(design) => design.operators,
        }
    }

    pub(crate) fn programs(&self) -> Programs {
        match self.origin {
            Origin::Fabric(design) => design.programs,
            _ => Programs::default(),
        }
    }

    /// The limit bounds the CPU time of the checks.
    pub(crate) fn can_grow(&self) -> bool {
        self.nodes < 5
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let consensus = if self.has_bft { "BFT" } else { "Raft" };
        let ca = if self.has_own_ca { "OpenSSL" } else { "generated" };
        match self.origin {
            Origin::Fabric(design) => write!(formatter, "{design}")?,
            origin => write!(formatter, "{origin:?}")?,
        }
        write!(
            formatter,
            ", {} {consensus} nodes, {ca} CA, channels: {}",
            self.nodes, self.channels
        )
    }
}
