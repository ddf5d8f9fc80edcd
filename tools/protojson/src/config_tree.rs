//! The groups and values of a channel config, and the message type of each value (`docs/spec/tools.md` §3.2).

/// The kind of a group in a channel config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupKind {
    Channel,
    Orderer,
    OrdererOrg,
    Application,
    ApplicationOrg,
    Consortiums,
    Consortium,
    ConsortiumOrg,
}

impl GroupKind {
    pub(super) fn is_organisation(self) -> bool {
        matches!(
            self,
            Self::OrdererOrg | Self::ApplicationOrg | Self::ConsortiumOrg
        )
    }

    /// Returns the kind of the sub-group `name`, or `None` if no such sub-group is allowed.
    pub(super) fn group(self, name: &str) -> Option<Self> {
        Some(match (self, name) {
            (Self::Channel, "Orderer") => Self::Orderer,
            (Self::Channel, "Application") => Self::Application,
            (Self::Channel, "Consortiums") => Self::Consortiums,
            (Self::Orderer, _) => Self::OrdererOrg,
            (Self::Application, _) => Self::ApplicationOrg,
            (Self::Consortiums, _) => Self::Consortium,
            (Self::Consortium, _) => Self::ConsortiumOrg,
            _ => return None,
        })
    }

    /// Returns the message type of the value `name`, or `None` if it is unknown in this group.
    pub(super) fn value(self, name: &str) -> Option<&'static str> {
        Some(match (self, name) {
            (Self::Channel, "HashingAlgorithm") => "common.HashingAlgorithm",
            (Self::Channel, "BlockDataHashingStructure") => "common.BlockDataHashingStructure",
            (Self::Channel, "OrdererAddresses") | (Self::OrdererOrg, "Endpoints") => {
                "common.OrdererAddresses"
            }
            (Self::Channel, "Consortium") => "common.Consortium",
            (Self::Channel | Self::Orderer | Self::Application, "Capabilities") => "common.Capabilities",
            (Self::Orderer, "ConsensusType") => "orderer.ConsensusType",
            (Self::Orderer, "BatchSize") => "orderer.BatchSize",
            (Self::Orderer, "BatchTimeout") => "orderer.BatchTimeout",
            (Self::Orderer, "KafkaBrokers") => "orderer.KafkaBrokers",
            (Self::Orderer, "ChannelRestrictions") => "orderer.ChannelRestrictions",
            (Self::Orderer, "Orderers") => "common.Orderers",
            (Self::OrdererOrg | Self::ApplicationOrg | Self::ConsortiumOrg, "MSP") => "msp.MSPConfig",
            (Self::Application, "ACLs") => "protos.ACLs",
            (Self::ApplicationOrg, "AnchorPeers") => "protos.AnchorPeers",
            (Self::Consortium, "ChannelCreationPolicy") => "common.Policy",
            _ => return None,
        })
    }
}
