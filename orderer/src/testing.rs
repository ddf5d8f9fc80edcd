//! Shared test helpers: identities and channels from the test vectors, and signed envelopes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use configtx::Bundle;
use identity::SigningIdentity;
use prost::Message;
use protos::block;
use protos::wire::common::{
    Block, BlockMetadata, ChannelHeader, Config, ConfigEnvelope, ConfigGroup, ConfigSignature, ConfigUpdate,
    ConfigUpdateEnvelope, ConfigValue, Envelope, Header, HeaderType, LastConfig, Metadata, OrdererAddresses,
    OrdererBlockMetadata, Payload, SignatureHeader,
};
use protos::wire::orderer::{BatchSize, BatchTimeout, ConsensusType, SeekInfo};

use crate::multichannel::NodeContext;
use crate::multichannel::refused::Reports;

/// Returns the folder that holds the Ed25519 test vectors.
pub(crate) fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/vectors/ed25519")
}

pub(crate) fn idemix_vector(name: &str) -> Bytes {
    std::fs::read(vectors().join("../idemix").join(name))
        .unwrap()
        .into()
}

/// The config of a channel with an Idemix organisation.
pub(crate) fn idemix_channel() -> configtx::Bundle {
    configtx::Bundle::from_block(&Block::decode(idemix_vector("genesis.block")).unwrap()).unwrap()
}

/// [`idemix_channel`] after the Idemix organisation has raised its epoch.
pub(crate) fn idemix_channel_in_next_epoch() -> configtx::Bundle {
    use protos::wire::msp::{IdemixMspConfig, MspConfig};

    let channel = idemix_channel();
    let mut config = channel.config().clone();
    let application = config
        .channel_group
        .as_mut()
        .unwrap()
        .groups
        .get_mut("Application");
    let org = application.unwrap().groups.get_mut("IdemixOrg").unwrap();
    let value = &mut org.values.get_mut("MSP").unwrap().value;
    let mut msp = MspConfig::decode(value.clone()).unwrap();
    let mut settings = IdemixMspConfig::decode(msp.config).unwrap();
    settings.epoch += 1;
    msp.config = settings.encode_to_vec().into();
    *value = msp.encode_to_vec().into();
    configtx::Bundle::new(channel.channel_id().clone(), config).unwrap()
}

/// Loads the identity from an MSP folder under the test vectors' `crypto` folder.
pub(crate) fn identity(msp_id: &str, folder: &str) -> SigningIdentity {
    identity_of(&vectors(), msp_id, folder)
}

fn identity_of(vectors: &Path, msp_id: &str, folder: &str) -> SigningIdentity {
    let only = |folder: PathBuf| {
        let entry = std::fs::read_dir(&folder).unwrap().next().unwrap().unwrap();
        std::fs::read_to_string(entry.path()).unwrap()
    };
    let msp = vectors.join("crypto").join(folder).join("msp");
    SigningIdentity::new(msp_id, &only(msp.join("signcerts")), &only(msp.join("keystore"))).unwrap()
}

pub(crate) fn orderer() -> SigningIdentity {
    identity(
        "OrdererMSP",
        "ordererOrganizations/ord.vec.test/orderers/o1.ord.vec.test",
    )
}

/// A client of Org1, who may read and write.
pub(crate) fn client() -> SigningIdentity {
    identity(
        "Org1MSP",
        "peerOrganizations/org1.vec.test/users/User1@org1.vec.test",
    )
}

/// An Org1 peer with read-only access.
pub(crate) fn peer() -> SigningIdentity {
    identity(
        "Org1MSP",
        "peerOrganizations/org1.vec.test/peers/peer0.org1.vec.test",
    )
}

/// The administrator of the orderer organisation.
pub(crate) fn orderer_admin() -> SigningIdentity {
    let folder = vectors().join("crypto/extra/admin-ord");
    let read = |file: &str| std::fs::read_to_string(folder.join(file)).unwrap();
    SigningIdentity::new("OrdererMSP", &read("cert.pem"), &read("key.pem")).unwrap()
}

/// A client of Org3, which is not in the channels.
pub(crate) fn non_member() -> SigningIdentity {
    identity(
        "Org3MSP",
        "peerOrganizations/org3.vec.test/users/User1@org3.vec.test",
    )
}

/// A client of Org3 that claims to be of Org1. Its identity parses, but is invalid.
pub(crate) fn impostor() -> SigningIdentity {
    identity(
        "Org1MSP",
        "peerOrganizations/org3.vec.test/users/User1@org3.vec.test",
    )
}

/// Returns a copy of `config` with `change` applied to the group at a path such as `Orderer/OrdererOrg`.
pub(crate) fn with_organisation(
    config: &Bundle,
    path: &str,
    change: impl FnOnce(&mut ConfigGroup),
) -> Bundle {
    let mut edited = config.config().clone();
    let root = edited.channel_group.as_mut().unwrap();
    change(
        path.split('/')
            .fold(root, |group, name| group.groups.get_mut(name).unwrap()),
    );
    Bundle::new(config.channel_id().clone(), edited).unwrap()
}

/// Sets the organisation's `Readers` and `Writers` to a rule that needs no signature.
pub(crate) fn open_policies(org: &mut ConfigGroup) {
    let open = configtx::policy_rule::parse_policy("Signature", "OutOf(0, 'OrdererMSP.member')").unwrap();
    for name in ["Readers", "Writers"] {
        org.policies.get_mut(name).unwrap().policy = Some(open.clone());
    }
}

/// The solo channel `ch`, whose orderer organisation has [`open_policies`].
pub(crate) fn open_channel() -> Bundle {
    let closed = Bundle::from_block(&Genesis::solo("ch").block()).unwrap();
    with_organisation(&closed, "Orderer/OrdererOrg", open_policies)
}

/// Returns the folder that holds the P-256 test vectors.
fn p256_vectors() -> PathBuf {
    vectors().join("../ecdsa")
}

/// Returns consenter `number` (1 to 4) of the BFT channel `bft-four`.
pub(crate) fn bft_consenter(number: u32) -> SigningIdentity {
    let folder = format!("ordererOrganizations/ord.vec.test/orderers/o{number}.ord.vec.test");
    identity_of(&p256_vectors(), "OrdererMSP", &folder)
}

/// Returns a client of the BFT channel `bft-four`.
pub(crate) fn bft_client() -> SigningIdentity {
    let folder = "peerOrganizations/org1.vec.test/users/User1@org1.vec.test";
    identity_of(&p256_vectors(), "Org1MSP", folder)
}

/// Returns a block of `bft-four` as stored by a Fabric consenter. Blocks 0 and 2 are config blocks; 3 is the last.
pub(crate) fn bft_block(consenter: u32, number: u32) -> Block {
    let file = p256_vectors().join(format!("chain/bft-four/o{consenter}-{number:03}.block"));
    Block::decode(Bytes::from(std::fs::read(file).unwrap())).unwrap()
}

/// A node without other orderers, which runs solo channels.
pub(crate) fn node() -> NodeContext {
    let reports = Reports::below(&std::env::temp_dir());
    NodeContext::standalone(Arc::new(orderer()), reports, consensus::consenters(None))
}

/// Overrides applied to the `raft-one` vector to build a test genesis block.
pub(crate) struct Genesis {
    pub(crate) channel: &'static str,
    pub(crate) consensus: ConsensusType,
    pub(crate) batch: BatchSize,
    pub(crate) timeout: &'static str,
    /// Endpoints of the orderer organisation. If empty, the test vector's endpoints are kept.
    pub(crate) endpoints: Vec<String>,
}

impl Genesis {
    /// A solo channel whose blocks have two messages.
    pub(crate) fn solo(channel: &'static str) -> Self {
        Self {
            channel,
            consensus: ConsensusType {
                r#type: "solo".to_owned(),
                ..Default::default()
            },
            batch: BatchSize {
                max_message_count: 2,
                absolute_max_bytes: 100_000,
                preferred_max_bytes: 50_000,
            },
            timeout: "100ms",
            endpoints: Vec::new(),
        }
    }

    pub(crate) fn block(&self) -> Block {
        let path = vectors().join("blocks/raft-one.block");
        let block = Block::decode(Bytes::from(std::fs::read(path).unwrap())).unwrap();
        let mut config = configtx::config_block::ConfigBlock::read(&block).unwrap().config;
        let group = config
            .channel_group
            .as_mut()
            .unwrap()
            .groups
            .get_mut("Orderer")
            .unwrap();
        let mut put = |key: &str, value: Vec<u8>| group.values.get_mut(key).unwrap().value = value.into();
        put("ConsensusType", self.consensus.encode_to_vec());
        put("BatchSize", self.batch.encode_to_vec());
        let timeout = BatchTimeout {
            timeout: self.timeout.to_owned(),
        };
        put("BatchTimeout", timeout.encode_to_vec());
        if !self.endpoints.is_empty() {
            let addresses = OrdererAddresses {
                addresses: self.endpoints.clone(),
            };
            let org = group.groups.values_mut().next().unwrap();
            org.values.get_mut("Endpoints").unwrap().value = addresses.encode_to_vec().into();
        }
        self.around(config)
    }

    /// Builds the genesis block for a system channel, in whose empty consortium `Open` anyone may create channels.
    pub(crate) fn system_block(&self) -> Block {
        let config = configtx::config_block::ConfigBlock::read(&self.block());
        let mut config = config.unwrap().config;
        let root = config.channel_group.as_mut().unwrap();
        let mut consortium = ConfigGroup::default();
        let policy = root.policies["Admins"].policy.as_ref().unwrap().encode_to_vec();
        consortium
            .values
            .entry("ChannelCreationPolicy".to_owned())
            .or_default()
            .value = policy.into();
        root.groups
            .entry("Consortiums".to_owned())
            .or_default()
            .groups
            .insert("Open".to_owned(), consortium);
        self.around(config)
    }

    pub(crate) fn around(&self, config: Config) -> Block {
        let data = ConfigEnvelope {
            config: Some(config),
            last_update: None,
        };
        let payload = payload(self.channel, HeaderType::Config as i32, &[], data.encode_to_vec());
        let entry = Envelope {
            payload: payload.encode_to_vec().into(),
            signature: Bytes::new(),
        };
        let mut block = block::next(
            protos::BlockNumber(0),
            &[0; 32],
            vec![entry.encode_to_vec().into()],
        );
        block.header.as_mut().unwrap().previous_hash = Bytes::new();
        let metadata = Metadata {
            value: OrdererBlockMetadata {
                last_config: Some(LastConfig::default()),
                consenter_metadata: Bytes::new(),
            }
            .encode_to_vec()
            .into(),
            signatures: Vec::new(),
        };
        let mut slots = vec![Bytes::new(); 5];
        slots[0] = metadata.encode_to_vec().into();
        block.metadata = Some(BlockMetadata { metadata: slots });
        block
    }
}

fn payload(channel: &str, header_type: i32, creator: &[u8], data: Vec<u8>) -> Payload {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let channel_header = ChannelHeader {
        r#type: header_type,
        channel_id: channel.to_owned(),
        timestamp: Some(prost_types::Timestamp {
            seconds: i64::try_from(now.as_secs()).unwrap(),
            nanos: 0,
        }),
        ..Default::default()
    };
    let signature_header = SignatureHeader {
        creator: Bytes::copy_from_slice(creator),
        nonce: Bytes::from_static(b"nonce"),
    };
    Payload {
        header: Some(Header {
            channel_header: channel_header.encode_to_vec().into(),
            signature_header: signature_header.encode_to_vec().into(),
        }),
        data: data.into(),
    }
}

/// A signed envelope of any type.
pub(crate) fn signed(signer: &SigningIdentity, channel: &str, header_type: i32, data: Vec<u8>) -> Bytes {
    let payload = payload(channel, header_type, signer.serialized(), data).encode_to_vec();
    let envelope = Envelope {
        signature: signer.sign(&payload).into(),
        payload: payload.into(),
    };
    envelope.encode_to_vec().into()
}

/// An envelope of [`client`] whose PEM certificate ends in CR without LF, which Fabric cannot parse.
pub(crate) fn with_lone_return(channel: &str, header_type: HeaderType) -> Bytes {
    let signer = client();
    let creator = [signer.serialized().strip_suffix(b"\n").unwrap(), b"\r"].concat();
    with_creator(channel, header_type, &creator)
}

/// An envelope that [`client`] signs, with these identity bytes.
pub(crate) fn with_creator(channel: &str, header_type: HeaderType, creator: &[u8]) -> Bytes {
    let signer = client();
    let payload = payload(channel, header_type as i32, creator, Vec::new()).encode_to_vec();
    let envelope = Envelope {
        signature: signer.sign(&payload).into(),
        payload: payload.into(),
    };
    envelope.encode_to_vec().into()
}

/// A signed normal message.
pub(crate) fn message(signer: &SigningIdentity, channel: &str, text: &str) -> Bytes {
    signed(
        signer,
        channel,
        HeaderType::EndorserTransaction as i32,
        text.as_bytes().to_vec(),
    )
}

/// Builds an update that replaces one value of the orderer group, approved by the orderer administrator and sent by
/// `sender`.
pub(crate) fn orderer_value(
    current: &Bundle,
    key: &str,
    value: &impl Message,
    sender: &SigningIdentity,
) -> Bytes {
    let channel = current.channel_id().as_str();
    let root = current.config().channel_group.as_ref().unwrap();
    let orderer = &root.groups["Orderer"];
    let bare = |group: &ConfigGroup| ConfigGroup {
        version: group.version,
        ..ConfigGroup::default()
    };
    let mut read_set = bare(root);
    read_set.groups.insert("Orderer".to_owned(), bare(orderer));
    let mut write_set = read_set.clone();
    let old = &orderer.values[key];
    let new = ConfigValue {
        version: old.version + 1,
        value: value.encode_to_vec().into(),
        mod_policy: old.mod_policy.clone(),
    };
    let written = write_set.groups.get_mut("Orderer").unwrap();
    written.values.insert(key.to_owned(), new);
    let update = ConfigUpdate {
        channel_id: channel.to_owned(),
        read_set: Some(read_set),
        write_set: Some(write_set),
        ..ConfigUpdate::default()
    };
    approved(&update, sender)
}

/// Builds the envelope for `update`, approved by the orderer administrator and sent by `sender`.
pub(crate) fn approved(update: &ConfigUpdate, sender: &SigningIdentity) -> Bytes {
    let channel = update.channel_id.as_str();
    let update = Bytes::from(update.encode_to_vec());
    let admin = orderer_admin();
    let header = SignatureHeader {
        creator: admin.serialized().clone(),
        nonce: Bytes::from_static(b"nonce"),
    };
    let header = Bytes::from(header.encode_to_vec());
    let envelope = ConfigUpdateEnvelope {
        signatures: vec![ConfigSignature {
            signature: admin.sign(&[&header[..], &update[..]].concat()).into(),
            signature_header: header,
        }],
        config_update: update,
    };
    signed(
        sender,
        channel,
        HeaderType::ConfigUpdate as i32,
        envelope.encode_to_vec(),
    )
}

/// A signed Deliver request.
pub(crate) fn seek(signer: &SigningIdentity, channel: &str, info: &SeekInfo) -> Bytes {
    signed(
        signer,
        channel,
        HeaderType::DeliverSeekInfo as i32,
        info.encode_to_vec(),
    )
}

/// Waits up to a minute for `done` to return true.
pub(crate) async fn until(mut done: impl FnMut() -> bool) {
    let waiting = async {
        while !done() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_mins(1), waiting)
        .await
        .expect("timed out waiting for the condition");
}
