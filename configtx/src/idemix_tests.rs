//! Compares results with Fabric's recorded results for `tests/vectors/idemix` (`docs/spec/rules.md` §10.4).
//!
//! Intake must accept a case if all releases do, and a commit must accept it if any release does.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use bytes::Bytes;
use identity::{IDEMIX_MSP, IdemixError, IdentityError, MspLevel, MspManager, MspManagerError};
use proptest::prelude::*;
use prost::Message as _;
use protos::wire::common::{Block, Capabilities, Capability, ConfigGroup, MspPrincipal};
use protos::wire::msp::{IdemixMspConfig, MspConfig};
use serde::Deserialize;

use crate::known_good::{self, Fault, Rule};
use crate::update::{Update, UpdateError};
use crate::validator::{self, IntakeRefusal, ProposeError, propose_config_update};
use crate::{Bundle, testing};

const LEVELS: [MspLevel; 5] = [
    MspLevel::V1_0,
    MspLevel::V1_1,
    MspLevel::V1_3,
    MspLevel::V1_4_3,
    MspLevel::V3_0,
];

/// The MSPs that only some releases accept, and that Ordain cannot commit, with the curve that the error names.
const OTHER_CURVES: [(&str, &str); 2] = [
    ("named issuer key on the curve BN254", "\"BN254\""),
    ("Aries issuer key", "BLS12_381_BBS"),
];

/// The cases that all releases accept, but intake refuses because they have unknown fields that could get a meaning.
const UNKNOWN_FIELDS: [&str; 3] = [
    "unknown field",
    "issuer key: unknown field",
    "update-unknown-field.pb",
];

const ORG: &str = "Application/IdemixOrg";

type Releases = BTreeSet<String>;

#[derive(Deserialize)]
struct Cases {
    releases: Releases,
    requests: Vec<RequestCase>,
    msps: Vec<MspCase>,
    principals: BTreeMap<String, String>,
    identities: Vec<IdentityCase>,
    signatures: Vec<SignatureCase>,
}

#[derive(Deserialize)]
struct MspCase {
    what: String,
    config: String,
    /// MSP levels, by release.
    accepted_at: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Deserialize)]
struct RequestCase {
    file: String,
    accepted_by: Releases,
}

#[derive(Deserialize)]
struct IdentityCase {
    what: String,
    identity: String,
    /// The epoch of the MSP.
    epoch: i64,
    parses_in: Releases,
    valid_in: Releases,
    /// Names of principals, by MSP level.
    satisfies: BTreeMap<String, BTreeSet<String>>,
}

#[derive(Deserialize)]
struct SignatureCase {
    what: String,
    signer: String,
    message: String,
    signature: String,
    valid_in: Releases,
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

    fn msp(&self, what: &str) -> MspConfig {
        self.msps.iter().find(|case| case.what == what).unwrap().config()
    }

    fn manager(&self, level: MspLevel) -> MspManager {
        self.manager_with_epoch(level, 0)
    }

    fn manager_with_epoch(&self, level: MspLevel, epoch: i64) -> MspManager {
        MspManager::new(
            [("/org".to_owned(), with_epoch(self.msps[0].config(), epoch))],
            level,
        )
        .unwrap()
    }

    /// A signature with a canonical encoding.
    fn signature(&self) -> Vec<u8> {
        bytes(&self.signatures[0].signature)
    }
}

impl MspCase {
    /// Whether each release that has `level` accepts the MSP.
    fn verdicts(&self, level: MspLevel) -> Vec<bool> {
        let releases = self.accepted_at.iter();
        let able = releases.filter(|(release, _)| level < MspLevel::V3_0 || !release.starts_with("v2."));
        able.map(|(_, levels)| levels.contains(&format!("{level:?}")))
            .collect()
    }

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

fn with_epoch(mut msp: MspConfig, epoch: i64) -> MspConfig {
    let field = IdemixMspConfig {
        epoch,
        ..IdemixMspConfig::default()
    };
    msp.config = [&msp.config[..], &field.encode_to_vec()].concat().into();
    msp
}

fn set_msp(root: &mut ConfigGroup, path: &str, msp: &MspConfig) {
    testing::group(root, path).values.get_mut("MSP").unwrap().value = msp.encode_to_vec().into();
}

fn with_msp(channel: &Bundle, msp: &MspConfig) -> Bundle {
    testing::edited(channel, |root| set_msp(root, ORG, msp))
}

fn with_v3(channel: &Bundle) -> Bundle {
    testing::edited(channel, |root| {
        let capabilities = [("V3_0".to_owned(), Capability::default())].into();
        root.values.get_mut("Capabilities").unwrap().value =
            Capabilities { capabilities }.encode_to_vec().into();
        root.values.remove("OrdererAddresses");
    })
}

fn new_rules(current: &Bundle, new: &Bundle) -> Vec<Rule> {
    let rule = |fault: Fault| fault.rule;
    known_good::new_faults(current, new)
        .into_iter()
        .map(rule)
        .collect()
}

#[test]
fn commit_accepts_the_msps_that_any_release_accepts() {
    let is_supported = |case: &&MspCase| OTHER_CURVES.iter().all(|(what, _)| case.what != *what);
    for case in Cases::read().msps.iter().filter(is_supported) {
        for level in LEVELS {
            // `V3_0` adds no rule of its own at commit.
            let expected = [level, level.min(MspLevel::V1_4_3)]
                .map(|level| case.verdicts(level))
                .concat()
                .contains(&true);
            let found = MspManager::check_definition(&case.config(), level);
            let is_lenient = ["signer: malformed epoch key", "curve name that is not UTF-8"]
                .contains(&&*case.what)
                && level > MspLevel::V1_0;
            assert_eq!(
                found.is_ok(),
                expected || is_lenient,
                "{} at {level:?}: {found:?}",
                case.what
            );
        }
    }
}

#[test]
fn intake_accepts_the_msps_that_all_releases_accept() {
    let (channel, level) = (channel(), MspLevel::V1_4_3);
    for case in Cases::read().msps {
        let is_valid = MspManager::check_definition(&case.config(), level).is_ok();
        let faults = is_valid.then(|| new_rules(&channel, &with_msp(&channel, &case.config())));
        let expected = !case.verdicts(level).contains(&false) && !UNKNOWN_FIELDS.contains(&&*case.what);
        assert_eq!(faults == Some(Vec::new()), expected, "{}: {faults:?}", case.what);
        assert!(case.verdicts(MspLevel::V3_0).contains(&false), "{}", case.what);
    }
}

#[test]
fn key_on_another_curve_is_refused_with_its_name() {
    let cases = Cases::read();
    for (what, curve) in OTHER_CURVES {
        let error = MspManager::check_definition(&cases.msp(what), MspLevel::V3_0).unwrap_err();
        assert!(error.to_string().contains(curve), "{error}");
    }
}

#[test]
fn existing_curve_name_is_reported_but_allows_other_changes() {
    let (channel, named) = (channel(), Cases::read().msp("curve name amcl.Fp256bn"));
    let current = with_msp(&channel, &named);
    let rule = Rule::Idemix(IdemixError::CurveName("amcl.Fp256bn".to_owned()));
    assert_eq!(known_good::faults(&current)[0].rule, rule);
    assert_eq!(new_rules(&channel, &current), [rule]);
    assert!(new_rules(&current, &with_msp(&channel, &with_epoch(named, 1))).is_empty());
}

#[test]
fn intake_refuses_only_the_update_that_combines_idemix_with_v3() {
    let (v2, msp) = (channel(), Cases::read().msp("epoch 7"));
    let v3 = with_v3(&v2);
    assert_eq!(new_rules(&v2, &v3), [Rule::IdemixWithV3]);
    let x509_only = testing::edited(&v3, |root| {
        testing::group(root, "Application").groups.remove("IdemixOrg");
    });
    assert_eq!(new_rules(&x509_only, &v3), [Rule::IdemixWithV3]);
    assert!(new_rules(&v3, &with_msp(&v3, &msp)).is_empty());
    propose_config_update(&v3, vector("update-admin.pb")).unwrap();
}

#[test]
fn commit_accepts_the_identities_that_any_release_accepts() {
    let cases = Cases::read();
    for case in &cases.identities {
        let manager = cases.manager_with_epoch(MspLevel::V1_4_3, case.epoch);
        let identity = manager.any_identity(&bytes(&case.identity));
        assert_eq!(identity.is_ok(), !case.parses_in.is_empty(), "{}", case.what);
        // A commit does not decode the fields that verification ignores.
        let expected = !case.valid_in.is_empty() || case.what == "proof: malformed enrolment ID pseudonym";
        let found = identity.and_then(|identity| identity.validate());
        assert_eq!(found.is_ok(), expected, "{}: {found:?}", case.what);
    }
}

#[test]
fn intake_accepts_the_identities_that_all_releases_accept() {
    let cases = Cases::read();
    for case in &cases.identities {
        let manager = cases.manager_with_epoch(MspLevel::V1_4_3, case.epoch);
        let identity = manager.any_identity(&bytes(&case.identity));
        let found = identity.and_then(|one| one.validate().and(one.check_idemix_request(&cases.signature())));
        assert_eq!(
            found.is_ok(),
            case.valid_in == cases.releases,
            "{}: {found:?}",
            case.what
        );
    }
}

#[test]
fn identities_satisfy_the_recorded_principals() {
    let cases = Cases::read();
    for (case, level) in cases
        .identities
        .iter()
        .flat_map(|case| LEVELS.map(|level| (case, level)))
    {
        let Some(expected) = case.satisfies.get(&format!("{level:?}")) else {
            continue;
        };
        let manager = cases.manager_with_epoch(level, case.epoch);
        let identity = manager.any_identity(&bytes(&case.identity)).unwrap();
        let satisfied = cases.principals.iter().filter(|(_, encoded)| {
            identity.satisfies(&manager.principal(&MspPrincipal::decode(&bytes(encoded)[..]).unwrap()))
        });
        let satisfied: BTreeSet<_> = satisfied.map(|(name, _)| name.clone()).collect();
        assert_eq!(&satisfied, expected, "{} at {level:?}", case.what);
    }
}

#[test]
fn invalid_identity_satisfies_no_principal() {
    let cases = Cases::read();
    let manager = cases.manager(MspLevel::V1_4_3);
    let identity = manager
        .any_identity(&cases.identity("proof: other s_sk"))
        .unwrap();
    for (name, encoded) in &cases.principals {
        let principal = manager.principal(&MspPrincipal::decode(&bytes(encoded)[..]).unwrap());
        assert!(!identity.satisfies(&principal), "{name}");
    }
}

#[test]
fn signatures_get_the_recorded_verdicts_alone_and_in_batches() {
    let cases = Cases::read();
    let (manager, batch) = (
        cases.manager(MspLevel::V1_4_3),
        identity::BatchVerifier::default(),
    );
    for case in &cases.signatures {
        let signer = manager.any_identity(&cases.identity(&case.signer)).unwrap();
        let (message, signature) = (bytes(&case.message), bytes(&case.signature));
        let (check, is_valid) = (signer.check(&message, &signature), !case.valid_in.is_empty());
        assert_eq!(check.verify(), is_valid, "{}", case.what);
        assert_eq!(batch.verify(&[check, check]), [is_valid; 2], "{}", case.what);
        let at_intake = is_valid && signer.check_idemix_request(&signature).is_ok();
        assert_eq!(at_intake, case.valid_in == cases.releases, "{}", case.what);
    }
}

#[test]
fn new_epoch_excludes_a_cached_identity_only_at_intake() {
    let (cases, current) = (Cases::read(), channel());
    let (member, signature) = (cases.identity("member"), cases.signature());
    let check = |config: &Bundle| {
        config
            .valid_creator(&member)
            .unwrap()
            .check_idemix_request(&signature)
    };
    check(&current).unwrap();
    let config = with_msp(&current, &cases.msp("epoch 7")).config().clone();
    let next = Bundle::reusing(current.channel_id().clone(), config, current.msps()).unwrap();
    let error = check(&next).unwrap_err();
    assert!(
        error.to_string().contains("for epoch 0, but the MSP has epoch 7"),
        "{error}"
    );

    let update = vector("update-admin.pb");
    let error = propose_config_update(&next, update.clone()).unwrap_err();
    assert!(
        matches!(error, ProposeError::Refused(IntakeRefusal::Signer(_))),
        "{error}"
    );
    validator::authorised_config(&next, update).unwrap();
}

#[test]
fn config_updates_get_the_recorded_verdicts() {
    let (cases, channel) = (Cases::read(), channel());
    let result = propose_config_update(&channel, vector("update-admin.pb"))
        .unwrap()
        .bundle;
    for case in cases
        .requests
        .iter()
        .filter(|case| case.file.starts_with("update-"))
    {
        let intake = propose_config_update(&channel, vector(&case.file)).map(drop);
        let expected = case.accepted_by == cases.releases && !UNKNOWN_FIELDS.contains(&&*case.file);
        assert_eq!(intake.is_ok(), expected, "{}: {intake:?}", case.file);
        let block = testing::config_block("idemix", result.config(), vector(&case.file));
        let commit = validator::validate(&channel, &block).map(drop);
        assert_eq!(
            commit.is_ok(),
            !case.accepted_by.is_empty(),
            "{}: {commit:?}",
            case.file
        );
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
    let (with_signer, signature) = (cases.msp("signer: member"), cases.signature());
    proptest!(ProptestConfig::with_cases(64), |(at: prop::sample::Index, byte: u8)| {
        let corrupt = |bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            *at.get_mut(&mut bytes) = byte;
            bytes
        };
        let _ = manager.any_identity(&corrupt(&member)).map(|identity| identity.check_idemix_request(&signature));
        let definition = MspConfig { config: corrupt(&with_signer.config).into(), ..with_signer.clone() };
        let _ = MspManager::check_definition(&definition, MspLevel::V1_4_3);
    });
}
