//! Creates a local channel with several members, and the files that each member's applications need.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use client::crypto::{KeyType, ManifestOrg, OrgKind, OrgSpec};
use client::genesis::BatchSpec;
use client::genesis::ConsensusKind;
use protos::ChannelId;

use crate::network::{self, ChannelCapability, NetworkError, NetworkSpec, NodeSpec, Organisation};
use crate::ports::{self, Ports};

/// The organisation that runs the node.
const ORDERERS: &str = "orderers";
/// The host name in the certificates issued to the members' applications.
const HOST: &str = "agent";
/// The batch timeout, kept short for demos.
const BATCH_TIMEOUT: Duration = Duration::from_millis(50);

/// The files of one member.
#[derive(Clone, Debug)]
pub struct MemberFiles {
    /// MSP id.
    pub name: String,
    /// The folder for the member's application files.
    pub folder: PathBuf,
    /// Connection file.
    pub connection: PathBuf,
    /// MSP folder of the member's administrator.
    pub admin_msp: PathBuf,
    /// TLS certificate and key.
    pub tls: [PathBuf; 2],
    /// Certificate of the CA that issued `tls`.
    pub ca: PathBuf,
    /// An unused address for the member's agent.
    pub listen: SocketAddr,
}

/// Creates a channel in `folder` with one organisation per member and a single node. The node's files are also stored
/// in `folder`.
pub fn make(folder: &Path, channel: &ChannelId, members: &[&str]) -> Result<Vec<MemberFiles>, NetworkError> {
    make_with_nodes(folder, channel, members, 1)
}

/// Like [`make`], with `nodes` nodes. Several nodes use Raft, and each has its own folder: `orderer1` and so on.
pub fn make_with_nodes(
    folder: &Path,
    channel: &ChannelId,
    members: &[&str],
    nodes: usize,
) -> Result<Vec<MemberFiles>, NetworkError> {
    let consensus = if nodes == 1 {
        ConsensusKind::Solo
    } else {
        ConsensusKind::Etcdraft
    };
    make_with_consensus(folder, channel, members, nodes, consensus)
}

/// Like [`make_with_nodes`], with the given consensus type.
pub fn make_with_consensus(
    folder: &Path,
    channel: &ChannelId,
    members: &[&str],
    nodes: usize,
    consensus: ConsensusKind,
) -> Result<Vec<MemberFiles>, NetworkError> {
    let ports = Ports::choose(nodes).map_err(|source| ports_error(folder, source))?;
    let node = |(number, ports): (usize, Ports)| -> Result<NodeSpec, NetworkError> {
        let name = format!("orderer{number}");
        Ok(NodeSpec {
            folder: PathBuf::from(if nodes == 1 { "" } else { name.as_str() }),
            address: ports::address(ports.general)
                .parse()
                .map_err(|_| NetworkError::NoUser)?,
            admin_port: ports.admin,
            operations_port: ports.operations,
            name,
        })
    };
    let spec = NetworkSpec {
        channel: channel.clone(),
        orderers: organisation(ORDERERS, OrgKind::Orderer),
        clients: members
            .iter()
            .map(|name| organisation(name, OrgKind::Peer))
            .collect(),
        nodes: (1..).zip(ports).map(node).collect::<Result<_, NetworkError>>()?,
        consensus,
        capability: ChannelCapability::default(),
        batch: BatchSpec {
            timeout: BATCH_TIMEOUT,
            ..BatchSpec::default()
        },
        head: "",
    };
    network::make(folder, &spec, SystemTime::now())?;
    members.iter().map(|name| member(folder, &spec, name)).collect()
}

fn ports_error(folder: &Path, source: io::Error) -> NetworkError {
    NetworkError::Write {
        path: folder.to_owned(),
        source,
    }
}

fn organisation(name: &str, kind: OrgKind) -> Organisation {
    let key = match kind {
        OrgKind::Peer => KeyType::Ed25519,
        OrgKind::Orderer => KeyType::P256,
    };
    let identities = OrgSpec::new(kind, &format!("{name}.example"), key).with_users(1);
    Organisation {
        msp_id: name.to_owned(),
        identities: match kind {
            OrgKind::Peer => identities.with_node(HOST, &["localhost", "127.0.0.1"]),
            OrgKind::Orderer => identities,
        },
    }
}

fn member(root: &Path, spec: &NetworkSpec, name: &str) -> Result<MemberFiles, NetworkError> {
    let folder = root.join(name);
    std::fs::create_dir_all(&folder).map_err(|source| ports_error(&folder, source))?;
    let connection = folder.join("connection.json");
    network::connection_of(root, spec, name)?.write(&connection)?;
    let domain = format!("{name}.example");
    let listed = ManifestOrg {
        kind: OrgKind::Peer,
        msp_id: name.to_owned(),
        domain: domain.clone(),
        nodes: Vec::new(),
    };
    let paths = listed.paths(&root.join("crypto"));
    let tls = paths.node_tls(&format!("{HOST}.{domain}"));
    let port = ports::free().map_err(|source| ports_error(root, source))?;
    Ok(MemberFiles {
        name: name.to_owned(),
        folder,
        connection,
        admin_msp: paths.user_msp(&paths.admin_name()),
        tls: [tls.join("server.crt"), tls.join("server.key")],
        ca: tls.join("ca.crt"),
        listen: SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
    })
}
