use configtx::Bundle;
use consensus::solo::SoloConsenter;
use consensus::{ConsenterMetadata, ConsenterType, Member, Members, Membership, Requirements};
use identity::BatchVerifier;
use prost::Message as _;
use protos::wire::common::{Block, HeaderType, Status};
use serde_json::Value;

use super::*;
use crate::testing::{self, Genesis};

fn rules_of(genesis: &Block) -> Arc<Rules> {
    let bundle = Bundle::from_block(genesis).unwrap();
    Arc::new(Rules::new(Arc::new(bundle), false).unwrap())
}

fn process_on(rules: &Arc<Rules>, received: Bytes) -> Result<ValidEnvelope, ProcessError> {
    let channel = rules.bundle().channel_id().clone();
    let find = |name: &str| (name == channel.as_str()).then(|| Arc::clone(rules));
    let now = SystemTime::now();
    match process(received, find, now)? {
        Verdict::Ready(checked) => Ok(checked),
        Verdict::Update(update) => update.propose(&Proposer {
            identity: &testing::orderer(),
            consenters: &consensus::consenters(None),
            nonce: [7; 24],
            members: &Members::default(),
            now,
        }),
    }
}

fn status_of(result: &Result<ValidEnvelope, ProcessError>) -> Status {
    result
        .as_ref()
        .map_or_else(ProcessError::status, |_| Status::Success)
}

/// Runs the envelope cases in one folder and returns those with an unexpected status.
fn differences(folder: &std::path::Path) -> Vec<String> {
    let cases = std::fs::read(folder.join("envelopes/cases.json")).unwrap();
    let cases: Vec<Value> = serde_json::from_slice(&cases).unwrap();
    let check = |case: &Value| {
        let text = |key: &str| case[key].as_str().unwrap().to_owned();
        let read = |name: String| Bytes::from(std::fs::read(folder.join(name)).unwrap());
        let genesis = Block::decode(read(text("channel_config_from"))).unwrap();
        let found = process_on(&rules_of(&genesis), read(text("file")));
        let expected = case["expect"]["status"].as_i64().unwrap();
        let same = i64::from(status_of(&found) as i32) == expected;
        (!same).then(|| format!("{}: expected {expected}, got {found:?}", text("id")))
    };
    cases.iter().filter_map(check).collect()
}

#[test]
fn creator_that_fabric_cannot_parse_is_refused_only_at_intake() {
    let rules = rules_of(&Genesis::solo("ch").block());
    let envelope = testing::with_lone_return("ch", HeaderType::EndorserTransaction);
    assert_eq!(
        status_of(&process_on(&rules, envelope.clone())),
        Status::Forbidden
    );
    rules
        .check_entries(&[envelope], &BatchVerifier::default())
        .unwrap();
}

#[test]
fn creator_with_mistyped_field_is_refused_at_intake() {
    let rules = rules_of(&Genesis::solo("ch").block());
    let mut creator = testing::client().serialized().to_vec();
    // mspid: 0
    creator.extend_from_slice(&[0x08, 0]);
    let envelope = testing::with_creator("ch", HeaderType::EndorserTransaction, &creator);
    assert_eq!(status_of(&process_on(&rules, envelope)), Status::Forbidden);
}

#[test]
fn idemix_member_writes_only_with_its_proven_pseudonym() {
    let rules = Arc::new(Rules::new(Arc::new(testing::idemix_channel()), false).unwrap());
    // The second round finds the signers in the cache.
    for _ in 0..2 {
        process_on(&rules, testing::idemix_vector("message-member.pb")).unwrap();
        let error = process_on(&rules, testing::idemix_vector("message-mismatch.pb")).unwrap_err();
        assert_eq!(error.status(), Status::Forbidden);
        assert!(error.to_string().contains("a different pseudonym"), "{error}");
    }
    // The BFT vectors and this channel share the ECDSA organisations.
    process_on(&rules, testing::message(&testing::bft_client(), "idemix", "x")).unwrap();
}

#[test]
fn idemix_message_that_one_release_refuses_passes_only_votes() {
    for (channel, file, reason) in [
        (
            testing::idemix_channel_in_next_epoch(),
            "message-member.pb",
            "the MSP has epoch 1",
        ),
        (
            testing::idemix_channel(),
            "message-long-scalar.pb",
            "not canonical",
        ),
    ] {
        let rules = Arc::new(Rules::new(Arc::new(channel), false).unwrap());
        let entry = testing::idemix_vector(file);
        // The check for votes comes first, because it caches the signer.
        let opened = open(entry.clone()).unwrap();
        rules.check_signed(&opened, SystemTime::now()).unwrap();
        let error = process_on(&rules, entry).unwrap_err();
        assert_eq!(error.status(), Status::Forbidden);
        assert!(error.to_string().contains(reason), "{error}");
        rules.revalidate(opened).unwrap_err();
    }
}

#[test]
fn envelope_vectors_return_the_expected_status() {
    for set in ["ed25519", "ecdsa"] {
        let folder = testing::vectors().join("..").join(set);
        assert_eq!(differences(&folder), Vec::<String>::new(), "{set}");
    }
}

#[test]
fn config_proposal_stays_valid_after_its_signer_expires() {
    let rules = rules_of(&Genesis::solo("ch").block());
    let timeout = protos::wire::orderer::BatchTimeout {
        timeout: "3s".to_owned(),
    };
    let update = testing::orderer_value(
        rules.bundle(),
        "BatchTimeout",
        &timeout,
        &testing::orderer_admin(),
    );
    let config = process_on(&rules, update).unwrap().envelope;
    let in_a_thousand_years = Proposer {
        identity: &testing::orderer(),
        consenters: &consensus::consenters(None),
        nonce: [7; 24],
        members: &Members::default(),
        now: SystemTime::now() + std::time::Duration::from_hours(1000 * 365 * 24),
    };
    rules.check_config(config.entry(), &in_a_thousand_years).unwrap();
}

#[test]
fn config_that_intake_refuses_gets_a_vote_but_cannot_be_forwarded() {
    let rules = rules_of(&Genesis::solo("ch").block());
    let proposer = Proposer {
        identity: &testing::orderer(),
        consenters: &consensus::consenters(None),
        nonce: [7; 24],
        members: &Members::default(),
        now: SystemTime::now(),
    };
    let (admin, mistyped) = (testing::orderer_admin(), "not a number".to_owned());
    let update = testing::orderer_value(rules.bundle(), "ChannelRestrictions", &mistyped, &admin);
    let refusal = process_on(&rules, update.clone()).unwrap_err();
    let update = AdmittedUpdate::new(open(update).unwrap(), Arc::clone(&rules));
    let envelope = update.renew(&proposer).unwrap();
    rules.check_config(envelope.entry(), &proposer).unwrap();
    let forwarded = consensus::Submission {
        envelope,
        kind: consensus::SubmissionKind::Config,
        config_seq: rules.bundle().sequence(),
        needs_save: false,
    };
    let mut verdicts = rules.check_forwarded(&[forwarded], &proposer, &BatchVerifier::default());
    assert_eq!(verdicts.remove(0).unwrap_err().to_string(), refusal.to_string());
}

#[test]
fn error_texts_match_those_clients_compare() {
    let rules = rules_of(&Genesis::solo("ch").block());
    let client = testing::client();
    let text = |received| process_on(&rules, received).unwrap_err().to_string();
    assert_eq!(
        text(testing::message(&client, "other", "x")),
        "channel does not exist"
    );
    assert_eq!(
        text(testing::signed(&client, "ch", 1, Vec::new())),
        "message is of type that cannot be processed directly"
    );
    assert_eq!(
        text(testing::signed(&client, "ch", 4, Vec::new())),
        "message is of type that is no longer supported"
    );
    assert!(text(testing::message(&testing::non_member(), "ch", "x")).ends_with(": permission denied"));
    let refused = text(testing::message(&testing::peer(), "ch", "x"));
    let begin = "policy /Channel/Writers is not satisfied: Org1MSP (OU=peer) matches none of Org1MSP.";
    assert!(
        refused.starts_with(begin) && refused.ends_with(": permission denied"),
        "{refused}"
    );
    assert!(text(Bytes::new()).starts_with("could not determine channel ID: "));
}

#[test]
fn checked_envelope_records_its_config() {
    let rules = rules_of(&Genesis::solo("ch").block());
    let received = testing::message(&testing::client(), "ch", "x");
    let checked = process_on(&rules, received.clone()).unwrap();
    assert_eq!(checked.config_seq, rules.bundle().sequence());
    assert_eq!(*checked.envelope.entry(), received);
}

fn unverified(rules: &Arc<Rules>, received: &Bytes) -> UnverifiedEnvelope {
    let opened = open(received.clone()).unwrap();
    rules.prepare(opened, SystemTime::now()).unwrap()
}

fn with_bad_signature(received: &Bytes) -> Bytes {
    let mut forged = received.to_vec();
    *forged.last_mut().unwrap() ^= 1;
    forged.into()
}

#[test]
fn bft_consenter_caches_valid_client_and_proposal_signatures() {
    let (rules, verifier) = (rules_of(&testing::bft_block(1, 0)), BatchVerifier::default());
    let [taken, proposed] =
        ["taken", "proposed"].map(|text| testing::message(&testing::bft_client(), "bft-four", text));
    UnverifiedEnvelope::verify_all(&[&unverified(&rules, &taken)], &verifier);
    assert!(rules.verified.knows(&taken) && !rules.verified.knows(&proposed));

    let forged = with_bad_signature(&proposed);
    let refused = rules.check_entries(&[taken, forged.clone(), proposed.clone()], &verifier);
    assert!(matches!(refused, Err(ProcessError::Denied { .. })), "{refused:?}");
    assert!(rules.verified.knows(&proposed) && !rules.verified.knows(&forged));
}

#[test]
fn mixed_bft_and_other_envelopes_get_individual_verdicts() {
    let (bft, solo) = (
        rules_of(&testing::bft_block(1, 0)),
        rules_of(&Genesis::solo("ch").block()),
    );
    let for_bft = testing::message(&testing::bft_client(), "bft-four", "a");
    let for_solo = testing::message(&testing::client(), "ch", "a");
    let envelopes = [
        unverified(&solo, &with_bad_signature(&for_solo)),
        unverified(&bft, &for_bft),
        unverified(&solo, &for_solo),
        unverified(&bft, &with_bad_signature(&for_bft)),
    ];
    let verdicts = UnverifiedEnvelope::verify_all(&envelopes.each_ref(), &BatchVerifier::default());
    assert_eq!(verdicts, [false, true, true, false]);
}

#[test]
fn bft_channel_accepts_only_endorser_transactions() {
    let rules = rules_of(&testing::bft_block(1, 0));
    let message = testing::signed(&testing::bft_client(), "bft-four", 0, b"data".to_vec());
    let refused = process_on(&rules, message);
    assert_eq!(status_of(&refused), Status::BadRequest);
    let begin = "message is of type 0, and channels of consensus type BFT order";
    assert!(refused.unwrap_err().to_string().starts_with(begin));
}

/// A block made too large by unknown fields could not be sent to other consenters.
#[test]
fn unknown_fields_count_for_the_limit_on_envelopes() {
    let rules = rules_of(&Genesis::solo("ch").block());
    let limit = rules.bundle().orderer().batch_size.absolute_max_bytes as usize;
    let mut message = testing::message(&testing::client(), "ch", "x").to_vec();
    assert!(process_on(&rules, message.clone().into()).is_ok());
    prost::encoding::bytes::encode(3, &vec![0; limit], &mut message);
    let refused = process_on(&rules, message.into()).unwrap_err();
    assert!(matches!(refused, ProcessError::TooLarge { .. }), "{refused}");
}

#[test]
fn cached_signer_still_needs_a_valid_signature() {
    let rules = rules_of(&Genesis::solo("ch").block());
    let client = testing::client();
    for _ in 0..2 {
        assert!(process_on(&rules, testing::message(&client, "ch", "x")).is_ok());
    }
    let mut forged = testing::message(&client, "ch", "y").to_vec();
    *forged.last_mut().unwrap() ^= 1;
    assert_eq!(status_of(&process_on(&rules, forged.into())), Status::Forbidden);
}

#[test]
fn invalid_consenter_entry_is_rejected_at_intake_only() {
    let genesis = std::fs::read(testing::vectors().join("blocks/bft-four.block")).unwrap();
    let rules = rules_of(&Block::decode(&genesis[..]).unwrap());
    let mut consenter_mapping = rules.bundle().orderer().consenters.clone();
    consenter_mapping[1].server_tls_cert = consenter_mapping[1].identity.clone();
    let mapping = protos::wire::common::Orderers { consenter_mapping };
    let update = testing::orderer_value(rules.bundle(), "Orderers", &mapping, &testing::orderer_admin());

    let refused = process_on(&rules, update.clone()).unwrap_err();
    assert_eq!(refused.status(), Status::BadRequest);
    assert!(
        refused.to_string().contains("TLS server certificate"),
        "{refused}"
    );

    let proposer = Proposer {
        identity: &testing::orderer(),
        consenters: &consensus::consenters(None),
        nonce: [7; 24],
        members: &Members::default(),
        now: SystemTime::now(),
    };
    let update = AdmittedUpdate::new(open(update).unwrap(), rules);
    update
        .config(configtx::validator::authorised_config, &proposer)
        .unwrap();
}

/// Registers a solo consenter under `name`, with other requirements.
fn rules_for_registered_type(name: &'static str, requirements: Requirements) -> Arc<Rules> {
    struct Declares(Requirements);

    impl Membership for Declares {
        fn members(&self, config: &Bundle, _: &ConsenterMetadata) -> Result<Option<Vec<Member>>, String> {
            Ok(Some(Member::listed(config)))
        }

        fn requirements(&self) -> Requirements {
            self.0
        }
    }

    let mut known = ConsenterType::new(SoloConsenter::default());
    known.membership = Arc::new(Declares(requirements));
    consensus::register_consenter(name, known).unwrap();
    let mut genesis = Genesis::solo("ch");
    name.clone_into(&mut genesis.consensus.r#type);
    rules_of(&genesis.block())
}

#[test]
fn registered_type_gets_the_rules_that_it_declares() {
    let bft = Requirements::for_type("BFT");
    let strict = rules_for_registered_type("strict", bft);
    let lenient = rules_for_registered_type("lenient", Requirements::default());
    let envelope = |kind: HeaderType| testing::signed(&testing::client(), "ch", kind as i32, vec![1]);

    assert!(process_on(&lenient, envelope(HeaderType::Message)).is_ok());
    assert!(process_on(&strict, envelope(HeaderType::EndorserTransaction)).is_ok());
    let refused = process_on(&strict, envelope(HeaderType::Message)).unwrap_err();
    assert!(matches!(refused, ProcessError::Kind { found: 0, consensus } if consensus == "strict"));
    assert!(Requirements::for_config(strict.bundle()).signature_quorum);
    assert!(!Requirements::for_config(lenient.bundle()).signature_quorum);
    assert!(strict.bundle().orderer().has_signature_quorum());
    assert!(!lenient.bundle().orderer().has_signature_quorum());
}
