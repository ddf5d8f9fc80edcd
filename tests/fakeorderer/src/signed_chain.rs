//! A chain that begins under Raft and can migrate to BFT, signed with keys from the test vectors.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use configtx::compute_update::compute_update;
use configtx::update::Update;
use configtx::{Bundle, bft};
use identity::SigningIdentity;
use prost::Message;
use protos::wire::common::{
    Block, BlockHeader, ChannelHeader, Config, ConfigEnvelope, ConfigGroup, ConfigSignature,
    ConfigUpdateEnvelope, Envelope, Header, HeaderType, IdentifierHeader, MetadataSignature,
    OrdererAddresses, Orderers, Payload, SignatureHeader,
};
use protos::{BlockNumber, BlockTime, SealedBlock, block, block_time};

/// A chain with four consenters. Appending different blocks to a clone creates a fork, which a single member can do
/// under Raft.
#[derive(Clone)]
pub struct SignedChain {
    pub blocks: Vec<SealedBlock>,
    /// The time in milliseconds that each consenter signs in the next blocks, or 0 for none. Under Raft, the last one signs.
    pub times: [u64; 4],
    /// The config to migrate to.
    bft_config: Config,
    migration: Option<BlockNumber>,
    last_config: BlockNumber,
    /// How many consenters sign a BFT block.
    quorum: u32,
}

impl SignedChain {
    pub const CHANNEL: &str = "bft-four";

    /// Creates a chain with only the genesis block, whose config lists only the addresses of the four `orderers`.
    pub fn raft(orderers: &[SocketAddr]) -> Self {
        let mut bft_config = config_of("bft-four");
        let group = orderer_group(&mut bft_config);
        let addresses = OrdererAddresses {
            addresses: orderers.iter().map(ToString::to_string).collect(),
        };
        for org in group.groups.values_mut() {
            org.values.get_mut("Endpoints").unwrap().value = addresses.encode_to_vec().into();
        }
        let listed = &mut group.values.get_mut("Orderers").unwrap().value;
        let mut consenters = Orderers::decode(listed.clone()).unwrap();
        assert_eq!(consenters.consenter_mapping.len(), orderers.len());
        for (consenter, address) in consenters.consenter_mapping.iter_mut().zip(orderers) {
            (consenter.host, consenter.port) = (address.ip().to_string(), address.port().into());
        }
        *listed = consenters.encode_to_vec().into();

        let mut config = bft_config.clone();
        let group = orderer_group(&mut config);
        let raft = protos::wire::orderer::ConsensusType {
            r#type: "etcdraft".to_owned(),
            ..Default::default()
        };
        group.values.get_mut("ConsensusType").unwrap().value = raft.encode_to_vec().into();
        let any_writer = group.policies["Writers"].clone();
        group.policies.insert("BlockValidation".to_owned(), any_writer);
        Self {
            blocks: vec![genesis(config)],
            times: [0; 4],
            bft_config,
            migration: None,
            quorum: 3,
            last_config: BlockNumber::GENESIS,
        }
    }

    /// Returns a new chain with the same consenters, whose genesis block has the type BFT.
    #[must_use]
    pub fn bft_from_genesis(&self) -> Self {
        self.bft_founded_by(4)
    }

    /// Like [`bft_from_genesis`](Self::bft_from_genesis), with only the first `count` consenters.
    #[must_use]
    pub fn bft_founded_by(&self, count: usize) -> Self {
        let mut config = self.bft_config.clone();
        if count < 4 {
            set_consenters(&mut config, &self.bft_config, count);
        }
        Self {
            blocks: vec![genesis(config)],
            quorum: quorum(count),
            times: [0; 4],
            bft_config: self.bft_config.clone(),
            migration: Some(BlockNumber::GENESIS),
            last_config: BlockNumber::GENESIS,
        }
    }

    /// Appends `count` blocks, each containing one envelope with this data.
    #[must_use]
    pub fn with_data(mut self, count: usize, data: &'static str) -> Self {
        let entry =
            unsigned_envelope(HeaderType::EndorserTransaction, Self::CHANNEL, data.into()).encode_to_vec();
        (0..count).for_each(|_| self.append(entry.clone().into()));
        self
    }

    /// Appends the config block that changes the type to BFT.
    #[must_use]
    pub fn migrated(mut self) -> Self {
        let bft_config = self.bft_config.clone();
        self.migration = Some(BlockNumber(self.blocks.len() as u64));
        self.update(|config| *config = bft_config);
        self
    }

    /// Appends `count` config blocks, each with another batch timeout.
    #[must_use]
    pub fn with_updates(mut self, count: usize) -> Self {
        for _ in 0..count {
            let timeout = protos::wire::orderer::BatchTimeout {
                timeout: format!("{}s", self.blocks.len()),
            };
            self.update(|config| {
                let value = orderer_group(config).values.get_mut("BatchTimeout").unwrap();
                value.value = timeout.encode_to_vec().into();
            });
        }
        self
    }

    /// Appends a config block that gives a BFT channel the first `count` of the four consenters.
    #[must_use]
    pub fn with_consenters(mut self, count: usize) -> Self {
        let all = self.bft_config.clone();
        self.update(|config| set_consenters(config, &all, count));
        self.quorum = quorum(count);
        self
    }

    /// Appends a config block with a change that the administrator of the orderer organisation signs.
    pub fn update(&mut self, edit: impl FnOnce(&mut Config)) {
        let block = &self.blocks[usize::try_from(self.last_config.0).unwrap()];
        let current = Bundle::from_block(&block.decode().unwrap()).unwrap();
        let mut edited = current.config().clone();
        edit(&mut edited);
        let update = compute_update(Self::CHANNEL, current.config(), &edited).unwrap();
        let (update, admin) = (
            update.encode_to_vec(),
            identity("extra/admin-ord", "cert.pem", "key.pem"),
        );
        let header = SignatureHeader {
            creator: admin.serialized().clone(),
            nonce: Bytes::from_static(b"nonce"),
        };
        let header = header.encode_to_vec();
        let signed = ConfigUpdateEnvelope {
            signatures: vec![ConfigSignature {
                signature: admin.sign(&[&header[..], &update].concat()).into(),
                signature_header: header.into(),
            }],
            config_update: update.into(),
        };
        let signed = Bytes::from(signed.encode_to_vec());
        let config = Update::read(signed.clone())
            .unwrap()
            .apply(&current)
            .unwrap()
            .config;
        self.last_config = BlockNumber(self.blocks.len() as u64);
        self.append(config_entry(
            config,
            Some(unsigned_envelope(HeaderType::ConfigUpdate, Self::CHANNEL, signed)),
        ));
    }

    /// Returns the blocks with each consenter's Raft signature, as if they were collected from the nodes of a Raft channel.
    pub fn with_merged_raft_signatures(&self) -> Vec<SealedBlock> {
        let sign = |sealed: &SealedBlock| {
            let mut block = sealed.decode().unwrap();
            let last_config = block::last_config(&block).unwrap();
            let value = block::orderer_metadata_value(last_config, Bytes::new());
            let signatures = (1..=4)
                .map(|id| raft_signature(id, &value, sealed.header(), 0))
                .collect();
            block::set_signatures(&mut block, last_config, value, signatures);
            SealedBlock::seal(&block).unwrap()
        };
        self.blocks.iter().map(sign).collect()
    }

    /// Returns `blocks` without the signatures of block `number`.
    pub fn without_signatures(blocks: &[SealedBlock], number: usize) -> Vec<SealedBlock> {
        let (mut block, mut blocks) = (blocks[number].decode().unwrap(), blocks.to_vec());
        let last_config = block::last_config(&block).unwrap();
        let value = block::orderer_metadata_value(last_config, Bytes::new());
        block::set_signatures(&mut block, last_config, value, Vec::new());
        blocks[number] = SealedBlock::seal(&block).unwrap();
        blocks
    }

    /// Appends a single-entry block. The block has one signature under Raft, and a quorum's signatures under BFT.
    pub fn append(&mut self, entry: Bytes) {
        let tip = self.blocks.last().unwrap();
        let number = tip.number().next();
        let mut next = block::next(number, tip.hash(), vec![entry]);
        let (header, last_config) = (next.header.clone().unwrap(), self.last_config);
        let value = block::orderer_metadata_value(last_config, Bytes::new());
        let by_number = |identifier: u32| {
            let time = BlockTime::from_millis(self.times[identifier as usize - 1]);
            let nonce = block_time::nonce(&bft::nonce(0, number.0), time);
            let named = IdentifierHeader { identifier, nonce }.encode_to_vec();
            let signed = block::signed_bytes(&value, &named, &header);
            MetadataSignature {
                signature: consenter(identifier).sign(&signed).into(),
                identifier_header: named.into(),
                signature_header: Bytes::new(),
            }
        };
        let signatures = if self.migration.is_some_and(|migration| migration < number) {
            (1..=self.quorum).map(by_number).collect()
        } else {
            vec![raft_signature(4, &value, &header, self.times[3])]
        };
        block::set_signatures(&mut next, last_config, value, signatures);
        self.blocks.push(SealedBlock::seal(&next).unwrap());
    }
}

/// Loads the blocks that Fabric's first orderer wrote in `folder` of the test vectors, such as `ecdsa/chain/bft-four`.
pub fn recorded(folder: &str) -> Vec<SealedBlock> {
    let folder = vectors().with_file_name(folder);
    let read = |number: u32| std::fs::read(folder.join(format!("o1-{number:03}.block"))).ok();
    let blocks = (0..).map_while(read);
    blocks
        .map(|bytes| SealedBlock::from_bytes(bytes.into()).unwrap())
        .collect()
}

fn quorum(consenters: usize) -> u32 {
    bft::quorum(consenters).try_into().unwrap()
}

/// Lists the first `count` consenters of `all`.
fn set_consenters(config: &mut Config, all: &Config, count: usize) {
    let listed = &all.channel_group.as_ref().unwrap().groups["Orderer"].values["Orderers"];
    let mut listed = Orderers::decode(listed.value.clone()).unwrap();
    listed.consenter_mapping.truncate(count);
    let group = orderer_group(config);
    group.values.get_mut("Orderers").unwrap().value = listed.encode_to_vec().into();
    let policy = bft::block_validation_policy(&listed.consenter_mapping);
    group.policies.get_mut("BlockValidation").unwrap().policy = Some(policy);
}

fn genesis(config: Config) -> SealedBlock {
    let mut genesis = block::next(BlockNumber::GENESIS, &[0; 32], vec![config_entry(config, None)]);
    genesis.header.as_mut().unwrap().previous_hash = Bytes::new();
    SealedBlock::seal(&genesis).unwrap()
}

fn raft_signature(id: u32, value: &Bytes, header: &BlockHeader, millis: u64) -> MetadataSignature {
    let (signer, nonce) = (
        consenter(id),
        block_time::nonce(&[7; 24], BlockTime::from_millis(millis)),
    );
    let sign = |bytes: &[u8]| signer.sign(bytes).into();
    block::signature(value, header, signer.serialized().clone(), nonce, sign)
}

fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../vectors/ecdsa")
}

fn config_of(channel: &str) -> Config {
    let bytes = std::fs::read(vectors().join(format!("blocks/{channel}.block"))).unwrap();
    let bundle = Bundle::from_block(&Block::decode(&bytes[..]).unwrap()).unwrap();
    bundle.config().clone()
}

fn orderer_group(config: &mut Config) -> &mut ConfigGroup {
    let root = config.channel_group.as_mut().unwrap();
    root.groups.get_mut("Orderer").unwrap()
}

fn identity(folder: &str, certificate: &str, key: &str) -> SigningIdentity {
    let read = |file| std::fs::read_to_string(vectors().join("crypto").join(folder).join(file)).unwrap();
    SigningIdentity::new("OrdererMSP", &read(certificate), &read(key)).unwrap()
}

fn consenter(number: u32) -> SigningIdentity {
    let name = format!("o{number}.ord.vec.test");
    let folder = format!("ordererOrganizations/ord.vec.test/orderers/{name}/msp");
    identity(&folder, &format!("signcerts/{name}-cert.pem"), "keystore/priv_sk")
}

fn config_entry(config: Config, last_update: Option<Envelope>) -> Bytes {
    let config = ConfigEnvelope {
        config: Some(config),
        last_update,
    };
    let entry = unsigned_envelope(
        HeaderType::Config,
        SignedChain::CHANNEL,
        config.encode_to_vec().into(),
    );
    entry.encode_to_vec().into()
}

/// Builds an envelope with a placeholder signature, which block readers do not verify.
pub fn unsigned_envelope(kind: HeaderType, channel: &str, data: Bytes) -> Envelope {
    let header = ChannelHeader {
        r#type: kind as i32,
        channel_id: channel.to_owned(),
        ..ChannelHeader::default()
    };
    let header = Header {
        channel_header: header.encode_to_vec().into(),
        signature_header: Bytes::new(),
    };
    let payload = Payload {
        header: Some(header),
        data,
    };
    Envelope {
        payload: payload.encode_to_vec().into(),
        signature: Bytes::from_static(b"placeholder"),
    }
}
