//! Compares results with Fabric's recorded results for `tests/vectors/idemix`.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use proptest::prelude::*;
use protos::wire::common::{Block, MspPrincipal};
use protos::wire::msp::MspConfig;
use serde::Deserialize;

use super::*;
use crate::identity::{IDEMIX_MSP, MspManager, MspManagerError};
use crate::update::{Update, UpdateError};
use crate::validator::{IntakeRefusal, ProposeError, propose_config_update};
use crate::{Bundle, testing};

const LEVELS: [MspLevel; 5] = [
    MspLevel::V1_0,
    MspLevel::V1_1,
    MspLevel::V1_3,
    MspLevel::V1_4_3,
    MspLevel::V3_0,
];

#[derive(Deserialize)]
struct Cases {
    msps: Vec<MspCase>,
    principals: BTreeMap<String, String>,
    identities: Vec<IdentityCase>,
    signatures: Vec<SignatureCase>,
}

#[derive(Deserialize)]
struct MspCase {
    what: String,
    config: String,
    accepted_at: Vec<String>,
}

#[derive(Deserialize)]
struct IdentityCase {
    what: String,
    identity: String,
    parses: bool,
    valid: bool,
    /// Names of principals, by MSP level.
    satisfies: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Deserialize)]
struct SignatureCase {
    what: String,
    signer: String,
    message: String,
    signature: String,
    valid: bool,
}

impl Cases {
    fn read() -> Self {
        serde_json::from_slice(&vector("cases.json")).unwrap()
    }

    fn identity(&self, what: &str) -> Vec<u8> {
        bytes(
            &self
                .identities
                .iter()
                .find(|case| case.what == what)
                .unwrap()
                .identity,
        )
    }

    fn manager(&self, level: MspLevel) -> MspManager {
        MspManager::new([("/org".to_owned(), self.msps[0].config())], level).unwrap()
    }
}

impl MspCase {
    fn config(&self) -> MspConfig {
        MspConfig {
            r#type: IDEMIX_MSP,
            config: bytes(&self.config).into(),
        }
    }
}

fn vector(name: &str) -> Bytes {
    let path = format!("{}/../tests/vectors/idemix/{name}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read(path).unwrap().into()
}

fn bytes(text: &str) -> Vec<u8> {
    base64::engine::general_purpose::STANDARD.decode(text).unwrap()
}

fn channel() -> Bundle {
    Bundle::from_block(&Block::decode(vector("genesis.block")).unwrap()).unwrap()
}

#[test]
fn msp_definitions_get_the_recorded_verdicts() {
    for case in Cases::read().msps {
        let is_accepted =
            |level: &&MspLevel| MspManager::new([("/org".to_owned(), case.config())], **level).is_ok();
        let accepted: Vec<_> = LEVELS
            .iter()
            .filter(is_accepted)
            .map(|level| format!("{level:?}"))
            .collect();
        assert_eq!(accepted, case.accepted_at, "{}", case.what);
    }
}

#[test]
fn identities_and_principals_get_the_recorded_verdicts() {
    let cases = Cases::read();
    for level in &LEVELS[1..4] {
        let manager = cases.manager(*level);
        for case in &cases.identities {
            let identity = manager.any_identity(&bytes(&case.identity)).ok();
            let is_valid = identity
                .as_ref()
                .is_some_and(|identity| identity.validate().is_ok());
            assert_eq!(
                (identity.is_some(), is_valid),
                (case.parses, case.valid),
                "{}",
                case.what
            );
            let satisfied = cases.principals.iter().filter(|(_, encoded)| {
                let principal = manager.principal(&MspPrincipal::decode(&bytes(encoded)[..]).unwrap());
                identity
                    .as_ref()
                    .is_some_and(|identity| identity.satisfies(&principal))
            });
            let satisfied: BTreeSet<_> = satisfied.map(|(name, _)| name.clone()).collect();
            assert_eq!(
                satisfied,
                case.satisfies[&format!("{level:?}")],
                "{} at {level:?}",
                case.what
            );
            assert!(
                identity.is_none_or(|identity| identity.check_pseudonym().is_ok()),
                "{}",
                case.what
            );
        }
    }
}

#[test]
fn signatures_get_the_recorded_verdicts_alone_and_in_batches() {
    let cases = Cases::read();
    let (manager, batch) = (
        cases.manager(MspLevel::V1_4_3),
        crate::identity::BatchVerifier::default(),
    );
    for case in &cases.signatures {
        let signer = manager.any_identity(&cases.identity(&case.signer)).unwrap();
        let (message, signature) = (bytes(&case.message), bytes(&case.signature));
        let check = signer.check(&message, &signature);
        assert_eq!(check.verify(), case.valid, "{}", case.what);
        assert_eq!(batch.verify(&[check, check]), [case.valid; 2], "{}", case.what);
    }
}

#[test]
fn two_encodings_of_one_pseudonym_are_one_signer() {
    let cases = Cases::read();
    let manager = cases.manager(MspLevel::V1_4_3);
    let names = [
        "member",
        "coordinates split after 33 bytes",
        "member with a second pseudonym",
    ];
    let identities = names.map(|name| manager.any_identity(&cases.identity(name)).unwrap());
    assert_eq!(crate::policy::distinct_signers(identities.into()).len(), 2);
}

#[test]
fn x509_lookups_skip_idemix_organisations() {
    let (channel, member) = (channel(), Cases::read().identity("member"));
    assert!(channel.msps().msp("IdemixMSP").is_none());
    assert!(channel.policies().unknown_msp_ids().is_empty());
    channel.msps().any_identity(&member).unwrap();
    let error = channel.identify(&member).unwrap_err();
    assert!(
        matches!(
            error,
            IdentityError::Idemix {
                source: IdemixError::NotX509,
                ..
            }
        ),
        "{error}"
    );
    channel
        .identify(testing::org1_admin().serialized())
        .unwrap()
        .validate()
        .unwrap();
}

#[test]
fn idemix_and_x509_msps_cannot_share_an_id() {
    let root = testing::root(&channel());
    let x509 = MspConfig::decode(
        root.groups["Application"].groups["Org1"].values["MSP"]
            .value
            .clone(),
    )
    .unwrap();
    let mut idemix = Cases::read().msps[0].config();
    let settings = IdemixMspConfig {
        name: "Org1MSP".to_owned(),
        ..IdemixMspConfig::decode(idemix.config).unwrap()
    };
    idemix.config = settings.encode_to_vec().into();
    for configs in [[&x509, &idemix], [&idemix, &x509]] {
        let orgs = ["/a", "/b"]
            .into_iter()
            .zip(configs)
            .map(|(path, config)| (path.to_owned(), config.clone()));
        let error = MspManager::new(orgs, MspLevel::V1_4_3).unwrap_err();
        assert!(matches!(error, MspManagerError::Conflict { .. }), "{error}");
    }
}

#[test]
fn config_update_requires_the_idemix_admin() {
    let channel = channel();
    let proposal = propose_config_update(&channel, vector("update-admin.pb")).unwrap();
    assert_eq!(proposal.bundle.sequence().0, 1);
    let by_member = Update::read(vector("update-member.pb")).unwrap();
    assert!(matches!(by_member.apply(&channel), Err(UpdateError::Denied(_))));
}

#[test]
fn intake_refuses_config_signer_with_mismatched_pseudonym() {
    let error = propose_config_update(&channel(), vector("update-mismatch.pb")).unwrap_err();
    assert!(
        matches!(error, ProposeError::Refused(IntakeRefusal::Signer(_))),
        "{error}"
    );
}

#[test]
fn corrupt_identities_and_definitions_never_panic() {
    let cases = Cases::read();
    let (manager, member) = (cases.manager(MspLevel::V1_4_3), cases.identity("member"));
    let with_signer = cases
        .msps
        .iter()
        .find(|case| case.what == "signer: member")
        .unwrap()
        .config();
    proptest!(ProptestConfig::with_cases(64), |(at: prop::sample::Index, byte: u8)| {
        let corrupt = |bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            *at.get_mut(&mut bytes) = byte;
            bytes
        };
        let _ = manager.any_identity(&corrupt(&member)).map(|identity| identity.validate());
        let _ = IdemixMsp::new(corrupt(&with_signer.config).into(), MspLevel::V1_4_3);
    });
}
