//! The quickstart folder: a network created by [`crate::network`], a log in each node's folder, and `quickstart.lock`,
//! which is locked while a quickstart runs. A single node uses the network's folder directly.
//!
//! | module | contents |
//! |---|---|
//! | `files` | paths |
//! | `make` | creates the network in a new folder |

mod files;
mod make;

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use configtx::Bundle;
use configtx::consensus_metadata::{BFT, ETCDRAFT};
pub use files::NodeFiles;
use protos::SealedBlock;
use protos::id::ChannelIdError;
use sdk::connection::AddressError;
use sdk::connection_file::{ConnectionFile, ConnectionFileError};

use super::settings::{self, ReadPorts, SettingsError};
use crate::arguments::{ClusterConsensus, KeyArg};
use crate::network::{self, NetworkError};

pub const CHANNEL: &str = "quickstart";

const LOCK: &str = "quickstart.lock";

#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    #[error("another quickstart is running in {}", folder.display())]
    InUse { folder: PathBuf },
    #[error("{} is not empty, and is not a complete quickstart directory", folder.display())]
    Foreign { folder: PathBuf },
    #[error("the network in {} has {has} node(s), not {requested}", folder.display())]
    OtherSize {
        folder: PathBuf,
        has: usize,
        requested: usize,
    },
    #[error("the network in {} has consensus type {has}, not {requested}", folder.display())]
    OtherConsensus {
        folder: PathBuf,
        has: String,
        requested: &'static str,
    },
    #[error("{} is not a valid genesis block: {reason}", file.display())]
    Genesis { file: PathBuf, reason: String },
    #[error(
        "port {port} of {name} is in use by another program, and cannot be changed because it is part of the \
         channel config"
    )]
    PortTaken { name: String, port: u16 },
    #[error("cannot access {}: {source}", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("no free port on the loopback interface: {0}")]
    Ports(io::Error),
    #[error(transparent)]
    Network(#[from] NetworkError),
    #[error(transparent)]
    Channel(#[from] ChannelIdError),
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error(transparent)]
    Settings(#[from] SettingsError),
    #[error(transparent)]
    Connection(#[from] ConnectionFileError),
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> LayoutError {
    let path = path.to_owned();
    move |source| LayoutError::Io { path, source }
}

/// The requested number of nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeCount {
    Exactly(usize),
    /// The node count for a new folder. An existing folder may have any number of nodes.
    IfNew(usize),
}

/// The requested properties of a new network, which an existing network must match.
#[derive(Clone, Copy, Debug)]
pub struct WantedNetwork {
    pub nodes: NodeCount,
    /// `None` accepts any type; a new multi-node network then uses Raft.
    pub consensus: Option<ClusterConsensus>,
    /// The key type for a new network.
    pub key: Option<KeyArg>,
}

/// A complete network folder, which stays locked until this value is dropped.
#[derive(Debug)]
pub struct Layout {
    folder: PathBuf,
    is_new: bool,
    nodes: Vec<NodeFiles>,
    read_ports: ReadPorts,
    _lock: File,
}

/// A port in use, and its replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortChange {
    pub from: u16,
    pub to: u16,
}

impl Layout {
    /// Opens the folder from an earlier run, or creates a new folder.
    pub fn open_or_make(
        folder: &Path,
        wanted: &WantedNetwork,
        now: SystemTime,
        read_ports: ReadPorts,
    ) -> Result<Self, LayoutError> {
        fs::create_dir_all(folder).map_err(io_error(folder))?;
        if !network::connection_file(folder).exists() && !folder.join(LOCK).exists() {
            // Check before calling `lock`, because `lock` creates a file in the folder.
            refuse_foreign(folder)?;
        }
        let lock = lock(folder)?;
        let is_new = !network::connection_file(folder).exists();
        let nodes = if is_new {
            refuse_foreign(folder)?;
            make::make(folder, wanted, now)?
        } else {
            check_consensus(folder, wanted.consensus)?;
            find(folder, wanted.nodes, read_ports)?
        };
        Ok(Self {
            folder: folder.to_owned(),
            is_new,
            nodes,
            read_ports,
            _lock: lock,
        })
    }

    /// Replaces ports that other programs use, in the settings and in the connection file.
    ///
    /// In a cluster the general ports are part of the channel's config and cannot be replaced.
    pub fn replace_taken_ports(&mut self) -> Result<Vec<PortChange>, LayoutError> {
        let is_cluster = self.nodes.len() > 1;
        let mut changes = Vec::new();
        for node in &mut self.nodes {
            let old = node.ports;
            let new = old.or_free().map_err(LayoutError::Ports)?;
            if is_cluster && new.general != old.general {
                return Err(LayoutError::PortTaken {
                    name: node.name.clone(),
                    port: old.general,
                });
            }
            if new != old {
                settings::change_ports(&node.settings(), old, new, self.read_ports)?;
                node.ports = new;
            }
            let pairs = [
                (old.general, new.general),
                (old.admin, new.admin),
                (old.operations, new.operations),
            ];
            let moved = pairs.into_iter().filter(|(from, to)| from != to);
            changes.extend(moved.map(|(from, to)| PortChange { from, to }));
        }
        self.update_connection()?;
        Ok(changes)
    }

    /// Updates the connection file to match the ports in the settings.
    fn update_connection(&self) -> Result<(), LayoutError> {
        let file = self.connection_file();
        let mut connection = ConnectionFile::read(&file)?;
        let orderers = make::addresses(&self.nodes);
        if connection.orderers != orderers {
            connection.orderers = orderers;
            connection.write(&file)?;
        }
        Ok(())
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    pub fn is_new(&self) -> bool {
        self.is_new
    }

    pub fn nodes(&self) -> &[NodeFiles] {
        &self.nodes
    }

    pub fn connection_file(&self) -> PathBuf {
        network::connection_file(&self.folder)
    }

    pub fn genesis_file(&self) -> PathBuf {
        network::genesis_file(&self.folder)
    }
}

/// Returns the nodes that the connection file lists.
fn find(folder: &Path, count: NodeCount, read_ports: ReadPorts) -> Result<Vec<NodeFiles>, LayoutError> {
    let has = ConnectionFile::read(&network::connection_file(folder))?
        .orderers
        .len();
    if has == 0 {
        return Err(ConnectionFileError::NoAddress("orderer address").into());
    }
    if let NodeCount::Exactly(requested) = count
        && requested != has
    {
        return Err(LayoutError::OtherSize {
            folder: folder.to_owned(),
            has,
            requested,
        });
    }
    let node = |number| {
        let settings = files::settings_file(&files::node_folder(folder, number, has));
        let ports = read_ports(&settings, None).map_err(SettingsError::Invalid)?;
        Ok(NodeFiles::at(folder, number, has, ports))
    };
    (1..=has).map(node).collect()
}

fn check_consensus(folder: &Path, requested: Option<ClusterConsensus>) -> Result<(), LayoutError> {
    let Some(requested) = requested else {
        return Ok(());
    };
    let requested = match requested {
        ClusterConsensus::Etcdraft => ETCDRAFT,
        ClusterConsensus::Bft => BFT,
    };
    let has = consensus_type(&network::genesis_file(folder))?;
    if has == requested {
        return Ok(());
    }
    Err(LayoutError::OtherConsensus {
        folder: folder.to_owned(),
        has,
        requested,
    })
}

fn consensus_type(genesis: &Path) -> Result<String, LayoutError> {
    let invalid = |reason: String| LayoutError::Genesis {
        file: genesis.to_owned(),
        reason,
    };
    let bytes = input::file::read(genesis).map_err(io_error(genesis))?;
    let block = SealedBlock::from_bytes(bytes.into()).and_then(|sealed| sealed.decode());
    let block = block.map_err(|error| invalid(error.to_string()))?;
    let config = Bundle::from_block(&block).map_err(|error| invalid(error.to_string()))?;
    Ok(config.orderer().consensus_type.kind.clone())
}

fn lock(folder: &Path) -> Result<File, LayoutError> {
    let path = folder.join(LOCK);
    let mut options = File::options();
    let file = options
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(io_error(&path))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => Err(LayoutError::InUse {
            folder: folder.to_owned(),
        }),
        Err(TryLockError::Error(source)) => Err(io_error(&path)(source)),
    }
}

fn refuse_foreign(folder: &Path) -> Result<(), LayoutError> {
    for entry in fs::read_dir(folder).map_err(io_error(folder))? {
        if entry.map_err(io_error(folder))?.file_name() != LOCK {
            return Err(LayoutError::Foreign {
                folder: folder.to_owned(),
            });
        }
    }
    Ok(())
}
