//! Builds proofs with the updates that one organisation, or one orderer's key, can make alone.

use bytes::Bytes;
use configtx::compute_update::compute_update;
use configtx::update::Update;
use fakeorderer::unsigned_envelope;
use identity::SigningIdentity;
use prost::Message;
use protos::wire::common::{
    ConfigEnvelope, ConfigGroup, ConfigSignature, ConfigUpdate, ConfigUpdateEnvelope, ConfigValue,
    HeaderType, SignatureHeader,
};
use protos::wire::msp::{FabricMspConfig, MspConfig};
use protos::{BlockNumber, block};

use super::cases::{block_signature, consenter, hello, raft, sign, stated, user, with};
use crate::proof::configs::VerifiedConfig;
use crate::proof::format::{ConfigRecord, ProofFile};

pub(super) fn valid() -> Vec<(&'static str, ProofFile)> {
    let admin = || [user("Org2MSP", "admin-org2")];
    let admins = |rule: &[u8], principal: &[u8]| {
        let policy = [field(2, rule), field(3, principal)].concat();
        let changed = edit(start(), &admin(), |root| set_policy(root, "Admins", policy));
        let signers: &[_] = if principal.is_empty() { &[] } else { &admin() };
        edit(changed, signers, |root| {
            set_policy(root, "Readers", field(2, SIGNED_BY_FIRST));
        })
    };
    let role = field(2, &[&field(1, b"Org2MSP")[..], &[0x10, 1]].concat());
    let nominal = [0x08, 3];
    let combined = [
        &[0x08, 4][..],
        &field(2, &[field(1, &role), field(1, &nominal)].concat()),
    ]
    .concat();
    let one_of = |rule: Vec<u8>, _| field(2, &[&[0x08, 1][..], &field(2, &rule)].concat());
    let deep = (0..1500).fold(SIGNED_BY_FIRST.to_vec(), one_of);
    let replaced = [&field(2, &[0x08, 9])[..], SIGNED_BY_FIRST].concat();
    let negative = field(2, &[0x08, 0xff, 0xff, 0xff, 0xff, 0x0f]);
    let without_ou = edit(start(), &[user("OrdererMSP", "admin-ord")], remove_orderer_ou);
    vec![
        ("principal-combined", admins(SIGNED_BY_FIRST, &combined)),
        ("rule-nested-deeply", admins(&deep, &role)),
        ("rule-variant-replaced", admins(&replaced, &role)),
        ("rule-needs-no-signature", admins(&negative, &[])),
        ("orphan-before-update", edit(with_orphan(), &admin(), add_policy)),
        (
            "no-orderer-ou",
            sign(without_ou, &[user("OrdererMSP", "admin-ord")]),
        ),
    ]
}

/// Returns each forgery with a part of the expected error.
pub(super) fn forged() -> Vec<(&'static str, ProofFile, &'static str)> {
    let other_admin = [user("Org1MSP", "admin-org1")];
    vec![
        ("update-of-orphan", with_orphan(), "changes nothing"),
        (
            "update-empty",
            append(start(), ConfigUpdate::default(), &[], &[]),
            "config block 2",
        ),
        (
            "update-of-other-organisation",
            edit(start(), &other_admin, add_policy),
            "config block 2",
        ),
    ]
}

const SIGNED_BY_FIRST: &[u8] = &[0x08, 0];

fn field(number: u32, content: &[u8]) -> Vec<u8> {
    let mut encoded = Vec::new();
    prost::encoding::bytes::encode(number, &content.to_vec(), &mut encoded);
    encoded
}

fn start() -> ProofFile {
    stated(&with(raft(1), hello()), &[consenter(1)])
}

fn organisation<'a>(root: &'a mut ConfigGroup, parent: &str, msp_id: &str) -> &'a mut ConfigGroup {
    let mut groups = root.groups.get_mut(parent).unwrap().groups.values_mut();
    let has_id = |group: &&mut ConfigGroup| {
        let config = MspConfig::decode(group.values["MSP"].value.clone()).unwrap();
        identity::msp_id(&config).unwrap() == msp_id
    };
    groups.find(has_id).unwrap()
}

/// Sets a signature policy of `Org2MSP`, with one more principal that matches nobody.
fn set_policy(root: &mut ConfigGroup, name: &str, envelope: Vec<u8>) {
    let policies = &mut organisation(root, "Application", "Org2MSP").policies;
    let mut policy = policies["Admins"].clone();
    policy.policy.as_mut().unwrap().value = [envelope, field(3, &field(2, b"\xff"))].concat().into();
    policies.insert(name.to_owned(), policy);
}

fn add_policy(root: &mut ConfigGroup) {
    set_policy(root, "Added", field(2, SIGNED_BY_FIRST));
}

fn remove_orderer_ou(root: &mut ConfigGroup) {
    let value = organisation(root, "Orderer", "OrdererMSP")
        .values
        .get_mut("MSP")
        .unwrap();
    let mut config = MspConfig::decode(value.value.clone()).unwrap();
    let mut settings = FabricMspConfig::decode(config.config).unwrap();
    settings.fabric_node_ous.as_mut().unwrap().orderer_ou_identifier = None;
    config.config = settings.encode_to_vec().into();
    value.value = config.encode_to_vec().into();
}

fn with_orphan() -> ProofFile {
    let orphan = ConfigValue {
        mod_policy: "Admins".to_owned(),
        ..ConfigValue::default()
    };
    let update = ConfigUpdate {
        read_set: Some(ConfigGroup::default()),
        write_set: Some(ConfigGroup {
            values: [("Orphan".to_owned(), orphan)].into(),
            ..ConfigGroup::default()
        }),
        ..ConfigUpdate::default()
    };
    append(start(), update, &[], &[])
}

/// Appends the changed config, whether or not the signers may change it.
fn edit(file: ProofFile, signers: &[SigningIdentity], change: impl FnOnce(&mut ConfigGroup)) -> ProofFile {
    let last = VerifiedConfig::trusted(file.configs.last().unwrap())
        .unwrap()
        .bundle;
    let mut wanted = last.config().clone();
    change(wanted.channel_group.as_mut().unwrap());
    let update = compute_update(last.channel_id().as_str(), last.config(), &wanted).unwrap();
    let administrators = [user("Org2MSP", "admin-org2"), user("OrdererMSP", "admin-ord")];
    append(file, update, signers, &administrators)
}

/// Appends the config that the update gives with the signatures of `authorised`, or else an unchanged config.
fn append(
    mut file: ProofFile,
    mut update: ConfigUpdate,
    signers: &[SigningIdentity],
    authorised: &[SigningIdentity],
) -> ProofFile {
    let last = VerifiedConfig::trusted(file.configs.last().unwrap()).unwrap();
    update.channel_id = last.bundle.channel_id().to_string();
    let outcome = Update::read(signed(&update, authorised))
        .unwrap()
        .apply(&last.bundle);
    let mut config = outcome.map_or_else(|_| last.bundle.config().clone(), |outcome| outcome.config);
    config.sequence = last.bundle.sequence().0 + 1;
    let content = ConfigEnvelope {
        config: Some(config),
        last_update: Some(unsigned_envelope(
            HeaderType::ConfigUpdate,
            &update.channel_id,
            signed(&update, signers),
        )),
    };
    let entry = unsigned_envelope(
        HeaderType::Config,
        &update.channel_id,
        content.encode_to_vec().into(),
    );
    let number = last.number.max(file.block) + 1;
    let mut record = ConfigRecord {
        value: block::orderer_metadata_value(BlockNumber(number), Bytes::new()),
        signatures: Vec::new(),
        number,
        previous_hash: Bytes::from_static(&[7; 32]),
        entry: entry.encode_to_vec().into(),
    };
    record.signatures = vec![block_signature(&consenter(1), &record.value, &record.header())];
    file.configs.push(record);
    sign(file, &[consenter(1)])
}

fn signed(update: &ConfigUpdate, signers: &[SigningIdentity]) -> Bytes {
    let update = update.encode_to_vec();
    let signature = |signer: &SigningIdentity| {
        let header = SignatureHeader {
            creator: signer.serialized().clone(),
            nonce: Bytes::from_static(b"nonce"),
        };
        let header = header.encode_to_vec();
        ConfigSignature {
            signature: signer.sign(&[&header[..], &update].concat()).into(),
            signature_header: header.into(),
        }
    };
    let signed = ConfigUpdateEnvelope {
        signatures: signers.iter().map(signature).collect(),
        config_update: update.into(),
    };
    signed.encode_to_vec().into()
}
