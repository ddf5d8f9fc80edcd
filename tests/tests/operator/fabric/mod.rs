//! Networks that Fabric's tools have made, and that Ordain has taken over wholly or in part.
//!
//! | file | contents |
//! |---|---|
//! | `design` | the properties in which such networks differ |
//! | `founding` | the genesis blocks, the start under Fabric, and the first takeovers |
//! | `sites` | the files of an operator: cryptogen's folders, the nodes' settings and the connection file |
//! | `volumes` | the takeover and the hand-back of one node |
//! | `tools` | the operator that has only Fabric's tools |
//! | `peer` | Fabric's peer, which follows every channel, and its gateway |

mod design;
mod founding;
mod peer;
mod sites;
mod tools;
mod volumes;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tests::fixture::variables;

use crate::network::Network;
pub(crate) use design::{Design, Programs};
use peer::Peer;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    V2,
    V3,
}

/// The state that only a network from Fabric has.
pub(crate) struct Fabric {
    /// The network as it was founded.
    pub(crate) design: Design,
    /// The version of Fabric's orderers, which a migration to BFT raises.
    pub(crate) version: Version,
    /// The channels in which no organisation has endpoints, so that peers use the global addresses.
    pub(crate) channels_without_endpoints: BTreeSet<String>,
    peer: Option<Peer>,
}

impl Version {
    pub(crate) fn program(self, name: &str) -> PathBuf {
        let variable = match self {
            Self::V2 => "ORDAIN_FABRIC_2_BIN",
            Self::V3 => "ORDAIN_FABRIC_BIN",
        };
        let folder = variables::path(variable);
        folder
            .unwrap_or_else(|| panic!("{variable} should name the folder of Fabric's programs"))
            .join(name)
    }
}

impl Network {
    pub(crate) fn fabric(&mut self) -> &mut Fabric {
        self.fabric.as_mut().expect("a network from Fabric")
    }

    fn run_fabric_tool(&mut self, directory: &Path, tool: &str, arguments: &str) {
        let program = self.fabric().version.program(tool);
        self.run_in(directory, &format!("{} {arguments}", program.display()));
    }
}

/// JSON is also valid YAML.
fn write_json(path: &Path, value: &Value) {
    fs::write(path, format!("{value:#}\n")).expect("a file");
}
