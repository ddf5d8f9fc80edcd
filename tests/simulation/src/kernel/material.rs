//! Identities, certificates and signed envelopes that all seeds share.
//!
//! Keys and certificates come from the test vectors, so that a seed produces the same bytes on every machine.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use client::config_update::UpdateEnvelope;
use client::genesis::{BatchSpec, ConsensusSpec, GenesisOrg, GenesisSpec};
use client::msp_folder;
use configtx::compute_update::compute_update;
use configtx::genesis::Profile;
use identity::SigningIdentity;
use protos::ChannelId;
use protos::wire::common::{Config, HeaderType};
use sdk::Address;
use sdk::envelope::EnvelopeSigner;

/// The number of nodes that have an identity.
pub const IDENTITIES: usize = 5;
/// The number of distinct envelopes.
pub const ENVELOPES: usize = 590;

const NONCE_BYTES: usize = 24;

pub struct Material {
    pub channel: ChannelId,
    /// The signing identity of each node.
    pub nodes: Vec<Arc<SigningIdentity>>,
    /// The PEM TLS certificates of each node. The first two nodes have a second one to rotate to.
    pub tls: Vec<Vec<Bytes>>,
    /// Signed client envelopes.
    pub envelopes: Vec<Bytes>,
    indexes: BTreeMap<Bytes, usize>,
    admin: SigningIdentity,
    pub profile: Profile,
}

impl Material {
    /// Returns the shared instance.
    pub fn get() -> &'static Self {
        static INSTANCE: OnceLock<Material> = OnceLock::new();
        INSTANCE.get_or_init(Self::load)
    }

    /// A time at which all certificates are valid.
    pub fn now() -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(1_900_000_000)
    }

    fn load() -> Self {
        let channel = ChannelId::parse("sim").expect("a channel name");
        let orderers = crypto("ordererOrganizations/ord.vec.test");
        let clients = crypto("peerOrganizations/org1.vec.test");
        let identity =
            |folder: PathBuf, msp| msp_folder::signing_identity(&folder, msp).expect("an identity");
        let name = |node: usize| format!("orderers/o{}.ord.vec.test", node + 1);
        let nodes = (0..IDENTITIES).map(|node| identity(orderers.join(name(node)).join("msp"), "OrdererMSP"));
        let mut tls: Vec<_> = (0..IDENTITIES)
            .map(|node| vec![read(&orderers.join(name(node)).join("tls/server.crt"))])
            .collect();
        tls[0].push(read(&crypto("extra/tls-rotated/cert.pem")));
        tls[1].push(read(&orderers.join("users/Admin@ord.vec.test/tls/client.crt")));
        let client = identity(clients.join("users/User1@org1.vec.test/msp"), "Org1MSP");
        let signer = EnvelopeSigner::new(Arc::new(client), channel.clone());
        let envelopes: Vec<_> = (0..ENVELOPES).map(|index| envelope(&signer, index)).collect();
        Self {
            nodes: nodes.map(Arc::new).collect(),
            tls,
            indexes: envelopes.iter().cloned().zip(0..).collect(),
            envelopes,
            admin: admin(),
            profile: profile(&channel, &orderers, &clients),
            channel,
        }
    }

    /// Returns the index of an entry in [`envelopes`](Self::envelopes).
    pub fn index_of(&self, entry: &Bytes) -> Option<usize> {
        self.indexes.get(entry).copied()
    }

    /// Returns the node that owns a TLS certificate.
    pub fn owner(&self, certificate: &Bytes) -> Option<usize> {
        self.tls.iter().position(|owned| owned.contains(certificate))
    }

    /// Returns the signed update from `original` to `updated`, or `None` if they are equal.
    pub fn update(&self, original: &Config, updated: &Config, nonce: u64) -> Option<Bytes> {
        let update = compute_update(self.channel.as_str(), original, updated).ok()?;
        let mut envelope = UpdateEnvelope::new(self.channel.clone(), &update);
        envelope.sign(&self.admin, nonce_of(nonce));
        Some(envelope.seal(&self.admin, nonce_of(!nonce), Self::now()))
    }
}

pub fn nonce_of(number: u64) -> [u8; NONCE_BYTES] {
    let mut nonce = [0; NONCE_BYTES];
    nonce[..8].copy_from_slice(&number.to_be_bytes());
    nonce
}

pub fn address(node: usize) -> Address {
    format!("o{}:7050", node + 1).parse().expect("an address")
}

fn crypto(path: &str) -> PathBuf {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../vectors/ed25519/crypto")).join(path)
}

fn read(path: &Path) -> Bytes {
    std::fs::read(path)
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()))
        .into()
}

fn admin() -> SigningIdentity {
    let text =
        |file: &str| String::from_utf8(read(&crypto("extra/admin-ord").join(file)).to_vec()).expect("PEM");
    SigningIdentity::new("OrdererMSP", &text("cert.pem"), &text("key.pem")).expect("an identity")
}

/// Every 16th envelope exceeds the preferred size of most blocks.
fn envelope(signer: &EnvelopeSigner, index: usize) -> Bytes {
    let bytes = if index % 16 == 15 {
        5_000
    } else {
        20 + index % 7 * 60
    };
    let mut data = format!("envelope {index} ").into_bytes();
    data.resize(bytes, b'.');
    let nonce = nonce_of(index as u64);
    signer
        .sign(
            HeaderType::EndorserTransaction,
            data.into(),
            nonce,
            Material::now(),
        )
        .bytes
}

/// The parts of the genesis block that do not depend on the seed.
fn profile(channel: &ChannelId, orderers: &Path, clients: &Path) -> Profile {
    let org = |msp_id: &str, folder: &Path, endpoints| GenesisOrg {
        name: msp_id.to_owned(),
        msp_id: msp_id.to_owned(),
        msp_folder: folder.join("msp"),
        endpoints,
    };
    let spec = GenesisSpec {
        channel: channel.clone(),
        orderer_orgs: vec![org("OrdererMSP", orderers, vec![address(0)])],
        application_orgs: vec![org("Org1MSP", clients, Vec::new())],
        consensus: ConsensusSpec::Solo,
        batch: BatchSpec::default(),
    };
    spec.profile().expect("a profile").profile
}
