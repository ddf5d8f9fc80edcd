//! Certificates, revocation lists, MSP definitions and PEM files.
//!
//! The steps build one MSP. That MSP replaces an organisation in a config, and then validates the leaf certificates.

use std::sync::LazyLock;

use bytes::Bytes;
use configtx::{Bundle, keys, known_good};
use identity::{Certificate, Signer, TlsAuthorities, Usage};
use prost::Message;
use protos::ChannelId;
use protos::der::{self, BIT_STRING, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, Reader, SEQUENCE};
use protos::wire::common::Config;
use protos::wire::msp::{FabricMspConfig, MspConfig, SerializedIdentity};

use crate::{Input, Step, accepted, vectors};

// For these four kinds, the data is DER. A nonzero step number selects the key that signs the data after the mutation.
const LEAF: u64 = 0;
const ROOT: u64 = 1;
const INTERMEDIATE: u64 = 2;
const REVOCATION_LIST: u64 = 3;
/// A `FabricMSPConfig` that is merged into the MSP.
const MSP: u64 = 4;
/// A PEM file with a certificate or a private key.
const PEM: u64 = 5;

const ORG1: &str = "ecdsa/crypto/peerOrganizations/org1.vec.test";
/// The key number that selects Org1's CA key. Lower numbers are used as Ed25519 key seeds.
const ORG1_CA: u8 = 4;

static SIGNERS: LazyLock<Vec<Signer>> = LazyLock::new(|| {
    let generated = (1..ORG1_CA).map(|seed| Signer::from_ed25519_seed(&[seed; 32]));
    let ca = Signer::from_pem(&vectors::text(format!("{ORG1}/ca/priv_sk"))).unwrap();
    generated.chain([ca]).collect()
});

/// A config with only one application organisation.
static CONFIG: LazyLock<Config> = LazyLock::new(|| {
    let mut config = vectors::rules("ecdsa/blocks/raft-one.block")
        .bundle()
        .config()
        .clone();
    let groups = &mut config.channel_group.as_mut().unwrap().groups;
    groups.get_mut(keys::APPLICATION).unwrap().groups.pop_last();
    config
});

pub fn run(input: &Input) {
    let (mut msp, mut leaves) = (FabricMspConfig::default(), Vec::new());
    for step in &input.steps {
        let der = || signed(step).unwrap_or_else(|| step.data.to_vec());
        match step.kind {
            LEAF => leaves.extend(accepted(Certificate::from_der(&der()))),
            ROOT => {
                msp.root_certs.push(to_pem("CERTIFICATE", der()));
                msp.tls_root_certs.clone_from(&msp.root_certs);
            }
            INTERMEDIATE => {
                msp.intermediate_certs.push(to_pem("CERTIFICATE", der()));
                msp.tls_intermediate_certs.clone_from(&msp.intermediate_certs);
            }
            REVOCATION_LIST => msp.revocation_list.push(to_pem("X509 CRL", der())),
            MSP => drop(accepted(msp.merge(step.data.clone()))),
            _ => {
                accepted(Signer::from_pem(&String::from_utf8_lossy(&step.data)));
                Certificate::pem_text(&step.data);
                leaves.extend(accepted(Certificate::from_pem(&step.data)));
            }
        }
    }
    for leaf in &leaves {
        assert_eq!(
            Certificate::from_pem(leaf.to_pem().as_bytes()).ok().as_ref(),
            Some(leaf)
        );
        leaf.serial_decimal();
    }
    if !msp.root_certs.is_empty() {
        validate(&msp, &leaves);
    }
}

fn validate(msp: &FabricMspConfig, leaves: &[Certificate]) -> Option<()> {
    let mut config = CONFIG.clone();
    let application = config.channel_group.as_mut()?.groups.get_mut(keys::APPLICATION)?;
    let definition = MspConfig {
        r#type: 0,
        config: msp.encode_to_vec().into(),
    };
    let organisation = application.groups.values_mut().next()?;
    organisation.values.get_mut(keys::MSP)?.value = definition.encode_to_vec().into();
    let bundle = accepted(Bundle::new(ChannelId::parse("channel").unwrap(), config))?;
    known_good::faults(&bundle);
    let cas = TlsAuthorities::new(bundle.msps().msps());
    for leaf in leaves {
        let identity = SerializedIdentity {
            mspid: msp.name.clone(),
            id_bytes: leaf.to_pem().into(),
        };
        accepted(cas.check(&identity.id_bytes, vectors::now()));
        accepted(cas.check_presented(leaf.der(), [], Usage::ClientAuth, vectors::now()));
        if let Some(identity) = accepted(bundle.identify(&identity.encode_to_vec())) {
            accepted(identity.validate());
        }
    }
    Some(())
}

/// Re-signs a certificate or revocation list.
fn signed(step: &Step) -> Option<Vec<u8>> {
    let signer = SIGNERS.get(usize::try_from(step.number.checked_sub(1)?).ok()?)?;
    let mut parts = Reader::new(&step.data).sequence()?;
    let (body, algorithm) = (parts.element()?, parts.element()?);
    let signature = der::encode(BIT_STRING, &[&[0], &signer.sign(body)]);
    Some(der::encode(SEQUENCE, &[body, algorithm, &signature]))
}

fn to_pem(label: &str, der: Vec<u8>) -> Bytes {
    pem::encode(&pem::Pem::new(label, der)).into()
}

pub fn seeds() -> Vec<Input> {
    let der = |text: &[u8]| pem::parse(text).map(pem::Pem::into_contents).unwrap_or_default();
    let user = vectors::files(format!("{ORG1}/users"), "User1@org1.vec.test-cert.pem").remove(0);
    let user = Step::new(LEAF, der(&vectors::read(user))).number(ORG1_CA.into());
    let mut seeds = generated_chains();
    for path in vectors::files("ecdsa/msps", ".pb") {
        let msp = MspConfig::decode(vectors::read(path)).unwrap().config;
        let mut msp = FabricMspConfig::decode(msp).unwrap();
        let lists = std::mem::take(&mut msp.revocation_list).into_iter();
        let lists = lists.map(|list| Step::new(REVOCATION_LIST, der(&list)).number(ORG1_CA.into()));
        let steps = [Step::new(MSP, msp.encode_to_vec()), user.clone()];
        seeds.push(Input::new(0, steps.into_iter().chain(lists)));
    }
    for folder in ["ecdsa/crypto/extra", "ed25519/crypto/extra/admin-org1"] {
        for text in vectors::files(folder, ".pem").into_iter().map(vectors::read) {
            seeds.push(Input::new(0, [Step::new(LEAF, der(&text))]));
            seeds.push(Input::new(0, [Step::new(PEM, text)]));
        }
    }
    seeds
}

/// Generates a chain with the extensions that the test vectors lack, both with and without its MSP.
fn generated_chains() -> Vec<Input> {
    let names = [
        (0x82, &b"node.example.com"[..]),
        (0x81, b"user@example.com"),
        (0x86, b"https://user@node.example.com:1/a%20b?c#d"),
        (0x87, &[10, 0, 0, 1]),
    ];
    let names = names.map(|(tag, name)| der::encode(tag, &[name])).concat();
    let bases = [
        (0x82, &b"example.com"[..]),
        (0x81, b"example.com"),
        (0x86, b".example.com"),
        (0x87, &[10, 0, 0, 0, 255, 0, 0, 0]),
    ];
    let subtree = |(tag, base): (u8, &[u8])| sequence(&[&der::encode(tag, &[base])]);
    let permitted = der::encode(0xa0, &[&bases.map(subtree).concat()]);
    let excluded = der::encode(0xa1, &[&subtree((0x82, b"other.example.com"))]);
    let policy = oid(&[42, 3]);
    let policies = extension(32, &sequence(&[&sequence(&[&policy])]));
    let ca = [
        extension(19, &sequence(&[&[1, 1, 0xff], &[INTEGER, 1, 2]])),
        extension(15, &[BIT_STRING, 2, 1, 6]),
        policies.clone(),
    ];
    let constraints = [
        extension(30, &sequence(&[&permitted, &excluded])),
        extension(33, &sequence(&[&sequence(&[&policy, &policy])])),
        extension(36, &sequence(&[&[0x80, 1, 1], &[0x81, 1, 1]])),
        extension(54, &[INTEGER, 1, 1]),
    ];
    let distribution_point = der::encode(0xa0, &[&der::encode(0xa0, &[&names])]);
    let end_entity = [
        extension(17, &sequence(&[&names])),
        extension(31, &sequence(&[&sequence(&[&distribution_point])])),
        extension(37, &sequence(&[&oid(&[43, 6, 1, 5, 5, 7, 3, 1])])),
        policies,
    ];
    let leaf = generate(LEAF, 3, 2, &end_entity.concat());
    let msp = FabricMspConfig {
        name: "Generated".to_owned(),
        admins: vec![to_pem(
            "CERTIFICATE",
            signed(&generate(LEAF, 3, 2, &ca[2])).unwrap(),
        )],
        ..FabricMspConfig::default()
    };
    let chain = [
        Step::new(MSP, msp.encode_to_vec()),
        generate(ROOT, 1, 1, &ca.concat()),
        generate(INTERMEDIATE, 2, 1, &[ca.concat(), constraints.concat()].concat()),
        leaf.clone(),
    ];
    let alone = chain[1..].iter().map(|step| Step {
        kind: LEAF,
        ..step.clone()
    });
    let mut seeds: Vec<_> = alone.map(|step| Input::new(0, [step])).collect();
    seeds.push(Input::new(0, chain));
    seeds
}

/// Builds a certificate for the Ed25519 key number `subject`.
fn generate(kind: u64, subject: u8, issuer: u8, extensions: &[u8]) -> Step {
    let algorithm = sequence(&[&oid(&[43, 101, 112])]);
    let name = |number: u8| {
        let common_name = sequence(&[&oid(&[85, 4, 3]), &[0x0c, 1, b'0' + number]]);
        sequence(&[&der::encode(0x31, &[&common_name])])
    };
    let time = |text: &[u8]| der::encode(0x17, &[text]);
    let key = SIGNERS[usize::from(subject) - 1].public_key().as_bytes();
    let key_ids = [
        extension(14, &[OCTET_STRING, 1, subject]),
        extension(35, &sequence(&[&[0x80, 1, issuer]])),
    ];
    let body = sequence(&[
        &[0xa0, 3, INTEGER, 1, 2],
        &[INTEGER, 1, subject],
        &algorithm,
        &name(issuer),
        &sequence(&[&time(b"200101000000Z"), &time(b"400101000000Z")]),
        &name(subject),
        &sequence(&[&algorithm, &der::encode(BIT_STRING, &[&[0], key])]),
        &der::encode(0xa3, &[&sequence(&[&key_ids.concat(), extensions])]),
    ]);
    Step::new(kind, sequence(&[&body, &algorithm, &[BIT_STRING, 1, 0]])).number(issuer.into())
}

/// The extension with the identifier 2.5.29.`id`.
fn extension(id: u8, value: &[u8]) -> Vec<u8> {
    sequence(&[&oid(&[85, 29, id]), &der::encode(OCTET_STRING, &[value])])
}

fn oid(encoded: &[u8]) -> Vec<u8> {
    der::encode(OBJECT_IDENTIFIER, &[encoded])
}

fn sequence(elements: &[&[u8]]) -> Vec<u8> {
    der::encode(SEQUENCE, elements)
}
