//! A Raft channel with one node, and requests to it. The organisation `O` runs the node, and `X` is under test.

use std::sync::LazyLock;

use bytes::Bytes;
use configtx::capability::encode_capabilities;
use configtx::compute_update::compute_update;
use prost::Message;
use protos::wire::common::{Block, Config, ConfigGroup, ConfigPolicy, ConfigValue, HeaderType, Policy};
use protos::wire::msp::{FabricMspConfig, FabricNodeOUs, FabricOuIdentifier};
use protos::wire::{common, etcdraft, orderer};
use protos::{BlockNumber, block};

use crate::der::{IP, field};
use crate::x509::{Draft, Issued};

pub(crate) static CA: LazyLock<Issued> = LazyLock::new(|| Draft::ca("O").self_signed());
/// Serves as node, TLS server and administrator.
pub(crate) static NODE: LazyLock<Issued> = LazyLock::new(|| {
    Draft::leaf("node")
        .with(|x| x.alias(IP, [127, 0, 0, 1]))
        .issued_by(&CA)
});

pub(crate) struct Case {
    pub(crate) before: ConfigGroup,
    /// `None` if the request is a transaction.
    pub(crate) after: Option<ConfigGroup>,
    /// The MSP ID and identity that sign the update or transaction.
    pub(crate) signer: (&'static str, Issued),
    /// Bytes to append to the message with this name.
    pub(crate) suffix: (&'static str, Vec<u8>),
}

impl Case {
    pub(crate) fn update(before: ConfigGroup, change: impl FnOnce(&mut ConfigGroup)) -> Self {
        let mut after = before.clone();
        change(&mut after);
        Self {
            before,
            after: Some(after),
            signer: ("O", NODE.clone()),
            suffix: ("", Vec::new()),
        }
    }

    pub(crate) fn genesis(&self, channel: &str) -> Block {
        config_block(channel, 0, &field(1, config(&self.before).encode_to_vec()))
    }

    pub(crate) fn request(&self, channel: &str) -> Bytes {
        let (msp_id, signer) = &self.signer;
        let header = self.extend(
            "signature-header",
            signature_header(&self.extend("creator", creator(msp_id, signer))),
        );
        let Some(after) = &self.after else {
            return envelope(
                &payload(
                    &channel_header(channel, HeaderType::EndorserTransaction),
                    &header,
                    b"data",
                ),
                signer,
            );
        };
        let update = compute_update(channel, &config(&self.before), &config(after)).unwrap();
        let update = self.extend("update", update.encode_to_vec());
        let signature = signer.key.sign_message(&[&header[..], &update].concat());
        let signature = self.extend("signature", [field(1, header), field(2, signature)].concat());
        let data = self.extend(
            "update-envelope",
            [field(1, update), field(2, signature)].concat(),
        );
        let header = self.extend(
            "channel-header",
            channel_header(channel, HeaderType::ConfigUpdate),
        );
        let payload = self.extend(
            "payload",
            payload(&header, &signature_header(&creator("O", &NODE)), &data),
        );
        self.extend("envelope", envelope(&payload, &NODE).into()).into()
    }

    fn extend(&self, name: &str, mut message: Vec<u8>) -> Vec<u8> {
        if self.suffix.0 == name {
            message.extend(&self.suffix.1);
        }
        message
    }
}

pub(crate) fn config_block(channel: &str, number: u64, data: &[u8]) -> Block {
    let payload = payload(
        &channel_header(channel, HeaderType::Config),
        &signature_header(&[]),
        data,
    );
    let mut block = block::next(BlockNumber(number), &[0; 32], vec![field(1, payload).into()]);
    block.header.as_mut().unwrap().previous_hash.clear();
    // The last config is block 0.
    block.metadata.as_mut().unwrap().metadata[0] = field(1, field(1, "")).into();
    block
}

fn config(root: &ConfigGroup) -> Config {
    Config {
        sequence: 0,
        channel_group: Some(root.clone()),
    }
}

pub(crate) fn creator(msp_id: &str, identity: &Issued) -> Vec<u8> {
    [field(1, msp_id), field(2, &identity.file)].concat()
}

fn signature_header(creator: &[u8]) -> Vec<u8> {
    [field(1, creator), field(2, [1; 24])].concat()
}

fn channel_header(channel: &str, kind: HeaderType) -> Vec<u8> {
    [vec![8, kind as u8], field(4, channel)].concat()
}

fn payload(channel_header: &[u8], signature_header: &[u8], data: &[u8]) -> Vec<u8> {
    [
        field(1, [field(1, channel_header), field(2, signature_header)].concat()),
        field(2, data),
    ]
    .concat()
}

fn envelope(payload: &[u8], signer: &Issued) -> Bytes {
    [field(1, payload), field(2, signer.key.sign_message(payload))]
        .concat()
        .into()
}

pub(crate) fn at<'a>(root: &'a mut ConfigGroup, path: &str) -> &'a mut ConfigGroup {
    path.split_terminator('/').fold(root, |group, name| {
        group.groups.entry(name.to_owned()).or_default()
    })
}

pub(crate) fn set_value(group: &mut ConfigGroup, name: &str, value: impl Into<Bytes>) {
    let value = ConfigValue {
        version: 0,
        value: value.into(),
        mod_policy: "Admins".to_owned(),
    };
    group.values.insert(name.to_owned(), value);
}

pub(crate) const SIGNATURE: i32 = 1;
pub(crate) const IMPLICIT: i32 = 3;
/// The rule that principal 0 must sign.
pub(crate) const SIGNED_BY: &[u8] = &[8, 0];

pub(crate) fn set_policy(group: &mut ConfigGroup, name: &str, r#type: i32, value: Vec<u8>) {
    let policy = Some(Policy {
        r#type,
        value: value.into(),
    });
    group.policies.insert(
        name.to_owned(),
        ConfigPolicy {
            version: 0,
            policy,
            mod_policy: "Admins".to_owned(),
        },
    );
}

/// A signature policy whose only principal is an encoded role.
pub(crate) fn role_policy(rule: &[u8], principal: &[u8]) -> Vec<u8> {
    [field(2, rule), field(3, field(2, principal))].concat()
}

fn group(r#type: i32, policy: impl Fn(&str) -> Vec<u8>) -> ConfigGroup {
    let mut group = ConfigGroup {
        mod_policy: "Admins".to_owned(),
        ..ConfigGroup::default()
    };
    for name in ["Readers", "Writers", "Admins"] {
        set_policy(&mut group, name, r#type, policy(name));
    }
    group
}

/// Any member satisfies its policies.
pub(crate) fn organization(msp: &FabricMspConfig) -> ConfigGroup {
    let mut group = group(SIGNATURE, |_| role_policy(SIGNED_BY, &field(1, &msp.name)));
    set_value(&mut group, "MSP", field(2, msp.encode_to_vec()));
    group
}

pub(crate) fn unit(name: &str, certificate: Bytes) -> FabricOuIdentifier {
    FabricOuIdentifier {
        organizational_unit_identifier: name.to_owned(),
        certificate,
    }
}

/// The MSP `X`, with node OUs.
pub(crate) fn msp(root: &Issued) -> FabricMspConfig {
    let unit = |name| Some(unit(name, Bytes::new()));
    FabricMspConfig {
        name: "X".to_owned(),
        root_certs: vec![root.file.clone()],
        fabric_node_ous: Some(FabricNodeOUs {
            enable: true,
            client_ou_identifier: unit("client"),
            peer_ou_identifier: unit("peer"),
            admin_ou_identifier: unit("admin"),
            orderer_ou_identifier: None,
        }),
        ..FabricMspConfig::default()
    }
}

/// All consenters have the node's address, so that the node connects to nothing else.
pub(crate) fn raft_metadata(consenters: &[&Issued]) -> Vec<u8> {
    let consenter = |tls: &&Issued| etcdraft::Consenter {
        host: "127.0.0.1".to_owned(),
        port: 7050,
        client_tls_cert: tls.file.clone(),
        server_tls_cert: tls.file.clone(),
    };
    let options = etcdraft::Options {
        tick_interval: "50ms".to_owned(),
        election_tick: 10,
        heartbeat_tick: 1,
        max_inflight_blocks: 5,
        snapshot_interval_size: 1 << 24,
    };
    etcdraft::ConfigMetadata {
        consenters: consenters.iter().map(consenter).collect(),
        options: Some(options),
    }
    .encode_to_vec()
}

pub(crate) fn set_raft(root: &mut ConfigGroup, metadata: &[u8]) {
    set_value(
        at(root, "Orderer"),
        "ConsensusType",
        [field(1, "etcdraft"), field(2, metadata)].concat(),
    );
}

pub(crate) fn channel(capability: &str) -> ConfigGroup {
    let own = organization(&FabricMspConfig {
        name: "O".to_owned(),
        admins: vec![NODE.file.clone()],
        tls_root_certs: vec![CA.file.clone()],
        fabric_node_ous: None,
        ..msp(&CA)
    });
    let mut root = group(IMPLICIT, |name| field(1, name));
    let mut section = root.clone();
    set_value(&mut section, "Capabilities", encode_capabilities(["V2_0"]));
    *at(&mut section, "O") = own;
    *at(&mut root, "Application") = section.clone();
    let size = orderer::BatchSize {
        max_message_count: 1,
        absolute_max_bytes: 1 << 20,
        preferred_max_bytes: 1 << 20,
    };
    set_value(&mut section, "BatchSize", size.encode_to_vec());
    set_value(&mut section, "BatchTimeout", field(1, "1s"));
    set_value(at(&mut section, "O"), "Endpoints", field(1, "127.0.0.1:7050"));
    set_policy(&mut section, "BlockValidation", IMPLICIT, field(1, "Writers"));
    *at(&mut root, "Orderer") = section;
    set_raft(&mut root, &raft_metadata(&[&NODE]));
    set_value(&mut root, "Capabilities", encode_capabilities([capability]));
    set_value(&mut root, "HashingAlgorithm", field(1, "SHA256"));
    set_value(
        &mut root,
        "BlockDataHashingStructure",
        common::BlockDataHashingStructure { width: u32::MAX }.encode_to_vec(),
    );
    root
}
