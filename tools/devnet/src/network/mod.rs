//! Creates a network in a folder: identities, genesis block, the settings of each node, and a connection file.
//!
//! ```text
//! FOLDER/
//!   crypto/            identities of all organisations, in the layout of `ordain crypto`
//!   genesis.block
//!   connection.json    written last, to mark the folder as complete
//!   orderer1/          one folder for each node; a single node may use FOLDER itself
//!     orderer.yaml
//!     msp/, tls/       keys and certificates; crypto/ has links to them
//!     data/            blocks, once the node runs
//! ```

mod agents;
mod files;
mod member;
mod node_files;
#[cfg(test)]
mod tests;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use client::crypto::{
    self, CryptoError, LOCAL_NAMES, Manifest, ManifestError, ManifestOrg, OrgPaths, OrgSpec,
};
use client::genesis::{self, BatchSpec, GenesisSpec, GenesisSpecError};
use configtx::genesis::{Consensus, genesis_block};
use protos::ChannelId;
use protos::wire::common::Block;
use protos::wire::etcdraft;
use sdk::connection::Address;
use sdk::connection_file::{ConnectionFile, ConnectionFileError};

pub use crate::arguments::ChannelCapability;
pub use agents::{AgentSpec, make_agents, with_agent};
use client::genesis::ConsensusKind;
use files::CRYPTO;
pub use files::{connection_file, genesis_file, is_local};
pub use member::{Issuer, make_member};
use node_files::NodeMaker;
pub use node_files::{add_node, addresses, moved_settings};

/// Raft tick interval. It is shorter than the default because there is no network latency, so a leader failure is
/// detected within one to two seconds.
const TICK_INTERVAL: &str = "100ms";

/// The batch timeout of new networks: short for a single envelope, yet long enough to fill blocks under load.
pub const BATCH_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(25);

/// Describes a network to create.
#[derive(Clone, Debug)]
pub struct NetworkSpec {
    pub channel: ChannelId,
    /// The organisation that runs the nodes. The nodes are added to this organisation's identities.
    pub orderers: Organisation,
    /// The client organisations of the channel. The first organisation must have at least one user, for whom the
    /// connection file is written.
    pub clients: Vec<Organisation>,
    /// Must not be empty.
    pub nodes: Vec<NodeSpec>,
    /// With BFT the nodes need P-256 identities.
    pub consensus: ConsensusKind,
    pub capability: ChannelCapability,
    pub batch: BatchSpec,
    /// YAML comment at the top of each node's settings.
    pub head: &'static str,
}

#[derive(Clone, Debug)]
pub struct Organisation {
    pub msp_id: String,
    pub identities: OrgSpec,
}

/// A system channel, with one consortium of all client organisations.
#[derive(Clone, Debug)]
pub struct SystemSpec {
    pub channel: ChannelId,
    pub consortium: String,
}

/// Describes a node. All its listeners use the same host.
#[derive(Clone, Debug)]
pub struct NodeSpec {
    /// First label of the node's host name, such as `orderer1`.
    pub name: String,
    /// The node's folder, relative to the network's folder. May be empty.
    pub folder: PathBuf,
    /// The address for clients and other nodes.
    pub address: Address,
    pub admin_port: u16,
    pub operations_port: u16,
}

/// The network could not be created. Its files have been removed.
#[derive(Debug, thiserror::Error)]
pub enum NetworkError {
    #[error("{} already exists and will not be overwritten", path.display())]
    Exists { path: PathBuf },
    #[error("cannot create the network: its first organisation has no users")]
    NoUser,
    #[error("cannot write {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Crypto(#[from] CryptoError),
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    #[error(transparent)]
    Genesis(#[from] GenesisSpecError),
    #[error(transparent)]
    Connection(#[from] ConnectionFileError),
}

fn write_error(path: &Path) -> impl FnOnce(io::Error) -> NetworkError {
    let path = path.to_owned();
    move |source| NetworkError::Write { path, source }
}

/// Creates the network in `folder`, which may contain other files.
pub fn make(folder: &Path, spec: &NetworkSpec, now: SystemTime) -> Result<(), NetworkError> {
    make_with_system(folder, spec, None, now)
}

/// Like [`make`]. With a system channel, the nodes start from that channel's block, and `spec.channel` is not created.
pub fn make_with_system(
    folder: &Path,
    spec: &NetworkSpec,
    system: Option<&SystemSpec>,
    now: SystemTime,
) -> Result<(), NetworkError> {
    let network = Network { folder, spec };
    network.all_or_nothing(|| network.make(system, now))
}

/// Returns the connection file for the users of a client organisation.
pub fn connection_of(
    folder: &Path,
    spec: &NetworkSpec,
    msp_id: &str,
) -> Result<ConnectionFile, NetworkError> {
    let client = spec.clients.iter().find(|client| client.msp_id == msp_id);
    Network { folder, spec }.connection(client)
}

/// Removes a file or folder. Errors are ignored so that the original error is reported.
fn remove(path: &Path) {
    let _ = if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    };
}

struct Network<'a> {
    folder: &'a Path,
    spec: &'a NetworkSpec,
}

impl Network<'_> {
    /// Runs `make` unless one of the network's files exists, and removes the new files if it fails.
    fn all_or_nothing(&self, make: impl FnOnce() -> Result<(), NetworkError>) -> Result<(), NetworkError> {
        let parts = self.parts();
        if let Some(path) = parts.iter().find(|path| path.symlink_metadata().is_ok()) {
            return Err(NetworkError::Exists { path: path.clone() });
        }
        let result = make();
        if result.is_err() {
            for path in &parts {
                remove(path);
            }
        }
        result
    }

    fn make(&self, system: Option<&SystemSpec>, now: SystemTime) -> Result<(), NetworkError> {
        let connection = self.connection(self.spec.clients.first())?;
        let manifest = self.make_identities(now)?;
        let block = self.genesis(&manifest, system, now)?;
        if system.is_none() {
            genesis::write_block(&genesis_file(self.folder), &block)?;
        }
        let maker = self.maker();
        for node in &self.spec.nodes {
            maker.make(node, system.map(|_| &block))?;
            maker.admit_administrator(node)?;
        }
        Ok(connection.write(&connection_file(self.folder))?)
    }

    fn make_identities(&self, now: SystemTime) -> Result<Manifest, NetworkError> {
        let (root, spec) = (self.folder.join(CRYPTO), self.spec);
        let orderers = spec.nodes.iter().fold(spec.orderers.clone(), with_node);
        let organisations = [vec![orderers], spec.clients.clone()].concat();
        let manifest = Manifest {
            organisations: organisations.iter().map(listed).collect(),
        };
        let identities: Vec<_> = organisations.into_iter().map(|org| org.identities).collect();
        crypto::make(&root, &identities, now)?;
        manifest.write(&root)?;
        Ok(manifest)
    }

    fn genesis(
        &self,
        manifest: &Manifest,
        system: Option<&SystemSpec>,
        now: SystemTime,
    ) -> Result<Block, GenesisSpecError> {
        let (spec, root) = (self.spec, self.folder.join(CRYPTO));
        let maker = self.maker();
        let node = |name: &str| spec.nodes.iter().find(|node| maker.common_name(node) == name);
        let address_of = |name: &str| node(name).map(|node| node.address.clone()).ok_or(());
        // The manifest lists exactly the nodes of the spec.
        let channel = spec.channel.clone();
        let Ok(mut channel) = GenesisSpec::of_tree_with(spec.consensus, channel, &root, manifest, address_of)
        else {
            unreachable!("the manifest lists a node that is not in the spec");
        };
        channel.batch = spec.batch;
        let mut profile = channel.profile()?.profile;
        profile.capabilities = Some(spec.capability.names());
        if let Consensus::Etcdraft(metadata) = &mut profile.orderer.consensus
            && spec.nodes.iter().all(|node| is_local(&node.address))
        {
            metadata.options = Some(etcdraft::Options {
                tick_interval: TICK_INTERVAL.to_owned(),
                ..etcdraft::Options::default()
            });
        }
        genesis::tune_for_long_links(&mut profile.orderer);
        if let Some(system) = system {
            let members = profile.application.take().unwrap_or_default().organizations;
            profile.consortiums = Some([(system.consortium.clone(), members)].into());
        }
        let name = system.map_or(&spec.channel, |system| &system.channel);
        Ok(genesis_block(&profile, name.as_str(), rand::random(), now)?)
    }

    fn maker(&self) -> NodeMaker<'_> {
        NodeMaker {
            folder: self.folder,
            organisation: listed(&self.spec.orderers),
            head: self.spec.head,
        }
    }

    fn orderers(&self) -> OrgPaths {
        self.maker().paths()
    }
}

/// Adds the node, with a certificate for all its host names.
fn with_node(mut org: Organisation, node: &NodeSpec) -> Organisation {
    org.identities = org.identities.with_node(&node.name, &names_of(node));
    org
}

/// Returns the additional host names for a node's certificate.
fn names_of(node: &NodeSpec) -> Vec<&str> {
    let own = Some(node.address.host()).filter(|host| !LOCAL_NAMES.contains(host));
    LOCAL_NAMES.into_iter().chain(own).collect()
}

fn listed(org: &Organisation) -> ManifestOrg {
    let Organisation { msp_id, identities } = org;
    ManifestOrg {
        kind: identities.kind,
        msp_id: msp_id.clone(),
        domain: identities.domain.clone(),
        nodes: identities
            .nodes
            .iter()
            .map(|node| node.common_name.clone())
            .collect(),
    }
}
