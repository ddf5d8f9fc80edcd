//! Identities, genesis blocks and connection files of a Raft and a BFT channel, shared by all seeds.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use client::crypto::{KeyType, OrgKind, OrgPaths, OrgSpec};
use client::genesis::BatchSpec;
use client::genesis::ConsensusKind;
use configtx::Bundle;
use devnet::network::{self, ChannelCapability, NetworkSpec, NodeSpec, Organisation};
use identity::{Certificate, SigningIdentity};
use protos::{ChannelId, SealedBlock};
use sdk::ConnectionFile;
use sdk::envelope::EnvelopeSigner;
use services::{AccountKey, ChannelTag};
use tempfile::TempDir;

/// Organisations. The clients' names are also the host names of their agents.
pub(super) const ORDERERS: &str = "orderers";
pub(super) const MEMBER: &str = "member";
pub(super) const GUARDS: [&str; 2] = ["guard", "guard2"];
pub(super) const PARTNER: &str = "partner";
pub(super) const CLIENTS: [&str; 4] = [MEMBER, GUARDS[0], GUARDS[1], PARTNER];
/// The ordering channels. Only swap channels use the second one.
pub(super) const CHANNELS: [&str; 2] = ["first", "second"];
/// The extension of a connection file with another certificate of the same organisation.
const RENEWED: &str = "renewed";
/// Port of the first orderer. The other orderers use consecutive ports.
pub(super) const FIRST_PORT: u16 = 7050;

pub(super) struct Networks {
    pub(super) raft: Arc<Network>,
    pub(super) bft: Arc<Network>,
    pub(super) second: Arc<Network>,
}

pub(super) struct Network {
    folder: TempDir,
    channel: ChannelId,
    pub(super) genesis: SealedBlock,
    pub(super) config: Bundle,
    pub(super) nodes: Vec<SigningIdentity>,
    pub(super) admins: BTreeMap<&'static str, Arc<SigningIdentity>>,
    /// TLS certificates in DER.
    pub(super) certificates: BTreeMap<&'static str, Bytes>,
}

impl Networks {
    pub(super) fn create() -> Self {
        Self {
            raft: Arc::new(Network::create(
                CHANNELS[0],
                ConsensusKind::Etcdraft,
                3,
                KeyType::Ed25519,
            )),
            bft: Arc::new(Network::create(CHANNELS[0], ConsensusKind::Bft, 4, KeyType::P256)),
            second: Arc::new(Network::create(
                CHANNELS[1],
                ConsensusKind::Etcdraft,
                1,
                KeyType::Ed25519,
            )),
        }
    }
}

impl Network {
    fn create(channel: &str, consensus: ConsensusKind, nodes: u16, node_keys: KeyType) -> Self {
        let (folder, spec) = (temporary_folder(), spec(channel, consensus, nodes, node_keys));
        let root = folder.path();
        network::make(root, &spec, SystemTime::now()).unwrap();
        for org in CLIENTS {
            let file = network::connection_of(root, &spec, org).unwrap();
            let file = ConnectionFile { tls: None, ..file };
            file.write(&root.join(format!("{org}.json"))).unwrap();
            let identity = file.identities.last().unwrap().clone();
            let renewed = ConnectionFile { identity, ..file };
            renewed.write(&root.join(org).with_extension(RENEWED)).unwrap();
        }
        let genesis = fs::read(network::genesis_file(root)).unwrap();
        let genesis = SealedBlock::from_bytes(genesis.into()).unwrap();
        let identity = |msp: PathBuf, org| sdk::msp_folder::signing_identity(&msp, org).unwrap();
        let node = |node: &NodeSpec| identity(root.join(&node.folder).join("msp"), ORDERERS);
        let admin = |org| {
            let paths = paths(root, org);
            (org, Arc::new(identity(paths.user_msp(&paths.admin_name()), org)))
        };
        let certificate = |org| {
            let paths = paths(root, org);
            let pem = fs::read(paths.user_tls(&paths.admin_name()).join("client.crt")).unwrap();
            (
                org,
                Bytes::copy_from_slice(Certificate::from_pem(&pem).unwrap().der()),
            )
        };
        Self {
            config: Bundle::from_block(&genesis.decode().unwrap()).unwrap(),
            genesis,
            nodes: spec.nodes.iter().map(node).collect(),
            admins: CLIENTS.into_iter().chain([ORDERERS]).map(admin).collect(),
            certificates: CLIENTS.map(certificate).into(),
            folder,
            channel: spec.channel.clone(),
        }
    }

    pub(super) fn tag(&self) -> ChannelTag {
        ChannelTag(*self.genesis.hash())
    }

    pub(super) fn signer(&self, org: &str) -> EnvelopeSigner {
        EnvelopeSigner::new(Arc::clone(&self.admins[org]), self.channel.clone())
    }

    pub(super) fn connection_file(&self, org: &str) -> PathBuf {
        self.folder.path().join(format!("{org}.json"))
    }
}

/// Switches to the organisation's other certificate.
pub(super) fn renew(connection_file: &mut PathBuf) {
    let is_renewed = connection_file
        .extension()
        .is_some_and(|extension| extension == RENEWED);
    connection_file.set_extension(if is_renewed { "json" } else { RENEWED });
}

/// Returns an organisation's account key.
pub(super) fn key(org: &str) -> AccountKey {
    let mut seed = [0; 32];
    seed[..org.len()].copy_from_slice(org.as_bytes());
    AccountKey::from_seed(seed)
}

/// Creates a folder in memory if the machine supports it, since the agents sync every write.
pub(super) fn temporary_folder() -> TempDir {
    let in_memory = tempfile::tempdir_in("/dev/shm");
    in_memory.or_else(|_| tempfile::tempdir()).unwrap()
}

fn spec(channel: &str, consensus: ConsensusKind, nodes: u16, node_keys: KeyType) -> NetworkSpec {
    let organisation = |org: &str, keys| Organisation {
        msp_id: org.to_owned(),
        identities: OrgSpec::new(kind(org), &format!("{org}.example"), keys).with_users(2),
    };
    let node = |index: u16| NodeSpec {
        name: format!("o{index}"),
        folder: format!("o{index}").into(),
        address: format!("o{index}.{channel}:{}", FIRST_PORT + index)
            .parse()
            .unwrap(),
        admin_port: 8050 + index,
        operations_port: 9050 + index,
    };
    NetworkSpec {
        channel: ChannelId::parse(channel).unwrap(),
        orderers: organisation(ORDERERS, node_keys),
        clients: CLIENTS.map(|org| organisation(org, KeyType::Ed25519)).into(),
        nodes: (0..nodes).map(node).collect(),
        consensus,
        capability: ChannelCapability::default(),
        batch: BatchSpec::default(),
        head: "",
    }
}

fn kind(org: &str) -> OrgKind {
    if org == ORDERERS {
        OrgKind::Orderer
    } else {
        OrgKind::Peer
    }
}

fn paths(root: &Path, org: &str) -> OrgPaths {
    OrgPaths::below(&root.join("crypto"), kind(org), &format!("{org}.example"))
}
