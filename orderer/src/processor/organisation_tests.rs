//! Configs that one organisation can bring about alone.

use configtx::block_verify::verify_signatures;
use configtx::policy::SignedData;
use configtx::{Bundle, bft};
use identity::BatchVerifier;
use proptest::prelude::*;
use prost::Message as _;
use protos::block;
use protos::wire::common::{ConfigGroup, IdentifierHeader, MetadataSignature, Orderers, Status};
use protos::wire::msp::{FabricMspConfig, MspConfig};

use super::*;
use crate::testing::{self, Genesis, with_organisation};

fn rules(config: Bundle) -> Rules {
    Rules::new(Arc::new(config), false).unwrap()
}

fn edit_msp(org: &mut ConfigGroup, change: impl FnOnce(&mut FabricMspConfig)) {
    let value = org.values.get_mut("MSP").unwrap();
    let mut msp = MspConfig::decode(value.value.clone()).unwrap();
    let mut settings = FabricMspConfig::decode(msp.config.clone()).unwrap();
    change(&mut settings);
    msp.config = settings.encode_to_vec().into();
    value.value = msp.encode_to_vec().into();
}

fn use_sha3(org: &mut ConfigGroup) {
    edit_msp(org, |msp| {
        msp.crypto_config.get_or_insert_default().signature_hash_family = "SHA3".to_owned();
    });
}

#[test]
fn open_policy_admits_an_invalid_creator_only_to_votes_and_public_channels() {
    let forged = testing::message(&testing::impostor(), "ch", "x");
    let status = |rules: &Arc<Rules>| {
        let verdict = process(forged.clone(), |_| Some(Arc::clone(rules)), SystemTime::now());
        verdict.map_or_else(|error| error.status(), |_| Status::Success)
    };
    let private = Arc::new(rules(testing::open_channel()));
    assert_eq!(status(&private), Status::Forbidden);
    private
        .check_entries(std::slice::from_ref(&forged), &BatchVerifier::default())
        .unwrap();
    assert_eq!(
        status(&private),
        Status::Forbidden,
        "the vote has cached the signer"
    );
    let pending = open(forged.clone()).unwrap();
    private.revalidate(pending).unwrap_err();

    let public = rules(testing::open_channel()).with_public_access(true);
    assert_eq!(status(&Arc::new(public)), Status::Success);
    let closed = rules(Bundle::from_block(&Genesis::solo("ch").block()).unwrap());
    assert_eq!(
        status(&Arc::new(closed.with_public_access(true))),
        Status::Forbidden
    );
}

#[test]
fn pending_envelope_is_kept_when_its_certificate_expires() {
    let read = |path| Bytes::from(std::fs::read(testing::vectors().join(path)).unwrap());
    let genesis = protos::wire::common::Block::decode(read("blocks/raft-three.block")).unwrap();
    let rules = Arc::new(rules(Bundle::from_block(&genesis).unwrap()));
    let expired = || open(read("envelopes/expired.pb")).unwrap();
    let refusal = rules.prepare(expired(), SystemTime::now()).unwrap_err();
    assert!(matches!(refusal, ProcessError::Expired));
    rules.revalidate(expired()).unwrap();
}

/// A leader that proposed such an envelope would be replaced, and so would each following leader.
#[test]
fn pending_envelope_is_dropped_when_its_hash_family_changes() {
    let sha2 = Bundle::from_block(&testing::bft_block(1, 0)).unwrap();
    let sha3 = with_organisation(&sha2, "Orderer/OrdererOrg", use_sha3);
    let is_kept = |rules: &Arc<Rules>, envelope: &Bytes| {
        let opened = open(envelope.clone()).unwrap();
        rules.revalidate(opened).is_ok()
    };
    let [own, other] =
        [testing::bft_consenter(1), testing::bft_client()].map(|one| testing::message(&one, "bft-four", "x"));
    let sha3 = Arc::new(rules(sha3));
    assert!(!is_kept(&sha3, &own) && is_kept(&sha3, &other));

    let sha2_again = Arc::new(rules(sha2).after(Some(&sha3)));
    let mut not_for_sha2 = own.to_vec();
    *not_for_sha2.last_mut().unwrap() ^= 1;
    assert!(is_kept(&sha2_again, &own) && !is_kept(&sha2_again, &not_for_sha2.into()));
}

/// Returns `bft-four` with consenter 1 in its own organisation, `Orderer/X`.
fn with_own_organisation() -> Bundle {
    let config = Bundle::from_block(&testing::bft_block(1, 0)).unwrap();
    let mut consenter_mapping = config.orderer().consenters.clone();
    consenter_mapping[0].msp_id = "X".to_owned();
    with_organisation(&config, "Orderer", |orderer| {
        let mut org = orderer.groups["OrdererOrg"].clone();
        edit_msp(&mut org, |msp| msp.name = "X".to_owned());
        let writers = configtx::policy_rule::parse_policy("Signature", "OR('X.member')").unwrap();
        org.policies.get_mut("Writers").unwrap().policy = Some(writers);
        orderer.groups.insert("X".to_owned(), org);
        let policy = bft::block_validation_policy(&consenter_mapping);
        orderer.policies.get_mut("BlockValidation").unwrap().policy = Some(policy);
        orderer.values.get_mut("Orderers").unwrap().value =
            Orderers { consenter_mapping }.encode_to_vec().into();
    })
}

/// Each edit except the first invalidates the signatures of the organisation's consenter.
const EDITS: [fn(&mut ConfigGroup); 4] = [
    testing::open_policies,
    use_sha3,
    |org| {
        edit_msp(org, |msp| {
            let units = msp.fabric_node_ous.as_mut().unwrap();
            let orderer = units.orderer_ou_identifier.as_mut().unwrap();
            orderer.organizational_unit_identifier = "other".to_owned();
        });
    },
    |org| {
        edit_msp(org, |msp| {
            let unit = protos::wire::msp::FabricOuIdentifier {
                certificate: msp.root_certs[0].clone(),
                organizational_unit_identifier: "required".to_owned(),
            };
            msp.organizational_unit_identifiers = vec![unit];
            msp.admins.clear();
        });
    },
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn any_quorum_of_counted_commits_satisfies_the_block_policy(
        edits in proptest::sample::subsequence(vec![0_usize, 1, 2, 3], 0..=4),
        arrival in Just(vec![1_u32, 2, 3, 4]).prop_shuffle(),
    ) {
        let apply = |org: &mut ConfigGroup| edits.iter().for_each(|edit| EDITS[*edit](org));
        let rules = rules(with_organisation(&with_own_organisation(), "Orderer/X", apply));
        let mut decided = testing::bft_block(1, 1);
        let header = decided.header.clone().unwrap();
        let value = block::metadata(&decided, block::SLOT_SIGNATURES).unwrap().value;
        let counted_commit = |identifier: u32| {
            let nonce = bft::nonce(0, 1).to_vec().into();
            let identifier_header = IdentifierHeader { identifier, nonce }.encode_to_vec();
            let data = block::signed_bytes(&value, &identifier_header, &header);
            let signature = testing::bft_consenter(identifier).sign(&data);
            let signed = SignedData {
                identity: &bft::serialized_identity(rules.bundle().orderer().consenter(identifier)?),
                data: &data,
                signature: &signature,
            };
            let counts = rules.is_signed_by_consenter(&signed, &BatchVerifier::default());
            counts.then(|| MetadataSignature {
                signature_header: Bytes::new(),
                signature: signature.into(),
                identifier_header: identifier_header.into(),
            })
        };
        let mut commits: Vec<_> = arrival.into_iter().filter_map(counted_commit).collect();
        let is_disabled = edits.iter().any(|edit| *edit > 0);
        prop_assert_eq!(commits.len(), 4 - usize::from(is_disabled));
        commits.truncate(bft::quorum(4));
        block::set_signatures(&mut decided, protos::BlockNumber::GENESIS, value, commits);
        prop_assert_eq!(verify_signatures(&decided, rules.bundle()), Ok(()));
    }
}

#[test]
fn growth_beyond_the_share_is_refused_only_at_intake() {
    let mut genesis = Genesis::solo("ch");
    genesis.batch.absolute_max_bytes = 1 << 20;
    let rules = Arc::new(rules(Bundle::from_block(&genesis.block()).unwrap()));
    let current = rules.bundle();
    let grown = with_organisation(current, "Orderer/OrdererOrg", |org| {
        let addresses = vec!["node:7050".to_owned(); 4000];
        let value = protos::wire::common::OrdererAddresses { addresses };
        org.values.get_mut("Endpoints").unwrap().value = value.encode_to_vec().into();
    });
    let update = configtx::compute_update::compute_update("ch", current.config(), grown.config()).unwrap();
    let update = testing::approved(&update, &testing::orderer_admin());
    let update = AdmittedUpdate::new(open(update).unwrap(), Arc::clone(&rules));
    let proposer = Proposer {
        identity: &testing::orderer(),
        consenters: &consensus::consenters(None),
        nonce: [7; 24],
        members: &consensus::Members::default(),
        now: SystemTime::now(),
    };
    let error = update.propose(&proposer).unwrap_err();
    assert!(error.to_string().contains("would have 4000 endpoints"), "{error}");
    let renewed = update.renew(&proposer).unwrap();
    rules.check_config(renewed.entry(), &proposer).unwrap();
}

#[test]
fn idempotent_copy_of_an_expired_signer_reports_a_denial_first() {
    use protos::idempotent::IdempotentRequest;

    let rules = Arc::new(rules(Bundle::from_block(&Genesis::solo("ch").block()).unwrap()));
    let later = SystemTime::now() + std::time::Duration::from_hours(1000 * 365 * 24);
    let error = |request: Bytes| {
        let opened = IdempotentRequest::open(request).unwrap();
        rules.prepare(opened, later).unwrap_err()
    };
    let copy = |envelope: Bytes| IdempotentRequest::wrap(envelope, protos::Height(1));
    let invalid = testing::message(&testing::impostor(), "ch", "x");
    let valid = testing::message(&testing::client(), "ch", "x");
    assert_eq!(error(copy(invalid.clone())).status(), Status::Forbidden);
    assert!(matches!(error(invalid), ProcessError::Expired));
    assert!(matches!(error(copy(valid)), ProcessError::Expired));
}
