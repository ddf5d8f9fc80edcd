//! Maintenance mode. A solo channel can enter and leave it. Changes that only other consensus types allow are tested
//! directly on the processor, with the config of a Raft channel.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use client::crypto::KeyType;
use configtx::capability::encode_capabilities;
use configtx::consensus_metadata::RaftMetadata;
use configtx::{Bundle, Severity, validator};
use consensus::Members;
use orderer::processor::{self, ProcessError, Proposer, Rules, Verdict};
use prost::Message as _;
use protos::wire::common::{ConfigGroup, ConfigValue, Consenter, Orderers, Status};
use protos::wire::orderer::ConsensusType;
use protos::wire::orderer::consensus_type::State;
use protos::{BlockNumber, block};
use sdk::deliver::{DeliverError, Position, Seek};

use super::field::{Field, group, refusal, replay, set_batch, set_value};

fn set_state(root: &mut ConfigGroup, state: State) {
    let orderer = group(root, &["Orderer"]);
    let mut value = ConsensusType::decode(orderer.values["ConsensusType"].value.clone()).expect("a type");
    value.state = state as i32;
    set_value(orderer, "ConsensusType", value.encode_to_vec().into());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_orderers_write_and_read_during_maintenance() {
    let field = Field::start().await;
    let user = field.alpha.signer("User1");
    field.order(&user).await.expect("ordered");
    let mut open = field.deliver(&user, Seek::follow(Position::Oldest)).await;
    open.next().await.expect("a reader").expect("block 0");
    field.change(|root| set_state(root, State::Maintenance)).await;

    let (status, info) = refusal(field.order(&user).await);
    assert_eq!(status, Status::ServiceUnavailable as i32);
    assert_eq!(info, "normal transactions are rejected: maintenance mode");
    let mut denied = field.deliver(&user, Seek::one(Position::Oldest)).await;
    let denied = denied.next().await;
    let forbidden = Status::Forbidden as i32;
    assert!(matches!(denied, Err(DeliverError::Refused { status }) if status == forbidden));

    field.change(|root| set_batch(root, 3)).await;
    // The open stream loses access before block 3, the first block written in maintenance.
    let lost = loop {
        match open.next().await {
            Ok(Some(block)) => assert!(block.number().0 < 3, "an orderers' block"),
            other => break other,
        }
    };
    assert!(matches!(lost, Err(DeliverError::Refused { status }) if status == forbidden));

    field.change(|root| set_state(root, State::Normal)).await;
    field.order(&user).await.expect("ordered again");
    replay(&field.chain().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn entering_maintenance_allows_no_other_change() {
    let field = Field::start().await;
    let both = field
        .update(|root| {
            set_state(root, State::Maintenance);
            set_batch(root, 3);
        })
        .await;
    let (status, info) = refusal(
        field
            .send(sdk::broadcast::Acknowledge::Committed, vec![both])
            .await,
    );
    assert_eq!(status, Status::BadRequest as i32);
    let expected = "config update for existing channel did not pass maintenance checks: ";
    assert!(info.starts_with(expected), "{info}");
}

/// Returns the processor's result for `edit` on a Raft channel with config `bundle`.
fn propose(
    field: &Field,
    bundle: &Arc<Bundle>,
    edit: impl FnOnce(&mut ConfigGroup),
) -> Result<Arc<Bundle>, ProcessError> {
    let rules = Arc::new(Rules::new(Arc::clone(bundle), false).expect("limits"));
    let update = field.update_of(bundle.config(), edit);
    let (now, identity) = (SystemTime::now(), field.orderers.admin());
    let Verdict::Update(admitted) = processor::process(update, |_| Some(rules), now)? else {
        panic!("expected a config update");
    };
    let checked = admitted.propose(&Proposer {
        identity: &identity,
        consenters: &consensus::consenters(None),
        nonce: [5; 24],
        members: &Members::default(),
        now,
    })?;
    let next = block::next(BlockNumber(1), &[0; 32], vec![checked.envelope.into_entry()]);
    let next = validator::validate(bundle, &next).expect("the proposed config should pass commit validation");
    Ok(Arc::new(next))
}

/// The fixture's channel is solo, so this test calls the processor directly.
#[test]
fn raft_maintenance_transitions_allow_no_other_change() {
    let field = Field::prepare(false);
    let genesis = Arc::new(Bundle::from_block(&field.raft_genesis()).expect("a config"));
    let combined = propose(&field, &genesis, |root| {
        set_state(root, State::Maintenance);
        set_batch(root, 3);
    });
    assert!(
        matches!(combined, Err(ProcessError::MaintenanceStep(_))),
        "{combined:?}"
    );
    let entered = propose(&field, &genesis, |root| set_state(root, State::Maintenance)).expect("entered");
    let left = propose(&field, &entered, |root| set_state(root, State::Normal)).expect("left");
    assert_eq!(left.sequence().0, 2);
    assert_eq!(left.orderer().consensus_type.kind, "etcdraft");
}

/// The values that a migration step to BFT writes, including any injected faults.
struct Step {
    state: State,
    kind: &'static str,
    options: Bytes,
    consenters: Vec<Consenter>,
    endpoints: bool,
    batch: bool,
    /// Whether the block validation policy is derived from the consenters.
    validation: bool,
}

impl Step {
    /// Builds a step that passes the maintenance checks for the consenters of `bundle`, which have no identities yet.
    fn right(bundle: &Bundle) -> Self {
        let metadata = &bundle.orderer().consensus_type.metadata;
        let raft = RaftMetadata::read(metadata, Severity::Intake).expect("raft metadata");
        let consenters = raft.consenters.into_iter().zip(1..).map(|(old, id)| Consenter {
            id,
            host: old.host,
            port: old.port,
            client_tls_cert: old.client_tls_cert,
            server_tls_cert: old.server_tls_cert,
            ..Consenter::default()
        });
        Self {
            state: State::Maintenance,
            kind: "BFT",
            options: configtx::genesis::bft_options().encode_to_vec().into(),
            consenters: consenters.collect(),
            endpoints: true,
            batch: false,
            validation: true,
        }
    }

    fn make(self, root: &mut ConfigGroup) {
        if self.batch {
            set_batch(root, 3);
        }
        let orderer = group(root, &["Orderer"]);
        let value = ConsensusType {
            r#type: self.kind.to_owned(),
            state: self.state as i32,
            metadata: self.options,
        };
        set_value(orderer, "ConsensusType", value.encode_to_vec().into());
        if self.validation && !self.consenters.is_empty() {
            let policy = configtx::bft::block_validation_policy(&self.consenters);
            let validation = orderer.policies.get_mut("BlockValidation").expect("a policy");
            validation.policy = Some(policy);
        }
        let mapping = Orderers {
            consenter_mapping: self.consenters,
        };
        let mapping = ConfigValue {
            value: mapping.encode_to_vec().into(),
            mod_policy: "Admins".to_owned(),
            ..ConfigValue::default()
        };
        orderer.values.insert("Orderers".to_owned(), mapping);
        if !self.endpoints {
            for organisation in orderer.groups.values_mut() {
                organisation.values.remove("Endpoints");
            }
        }
    }
}

/// Returns the Raft channel in maintenance, with this channel capability.
fn in_maintenance(field: &Field, capability: &str) -> Arc<Bundle> {
    let genesis = Bundle::from_block(&field.raft_genesis()).expect("a config");
    let mut config = genesis.config().clone();
    let root = config.channel_group.as_mut().expect("a root");
    set_value(root, "Capabilities", encode_capabilities([capability]));
    let genesis = Bundle::new(genesis.channel_id().clone(), config).expect("a config");
    propose(field, &Arc::new(genesis), |root| {
        set_state(root, State::Maintenance);
    })
    .expect("entered")
}

const APPLYING: &str = "error applying config update to existing channel 'changing': ";
const STEPPING: &str = "config update for existing channel did not pass maintenance checks: config transaction \
                        inspection failed: ";

/// Tools depend on which of several faults is reported, and on the start of its message (`docs/spec/rules.md` §8.4).
#[test]
fn invalid_bft_migration_is_rejected_with_pinned_text() {
    type Fault = fn(&mut Step);
    let no_options: Fault = |step| step.options = Bytes::new();
    let no_consenters: Fault = |step| step.consenters.clear();
    let unknown_consenter: Fault = |step| step.consenters[0].port += 1;
    let one_more: Fault = |step| step.consenters.push(step.consenters[0].clone());
    let other_type: Fault = |step| step.kind = "hesse";
    let leaves: Fault = |step| step.state = State::Normal;
    let no_endpoints: Fault = |step| step.endpoints = false;
    let rows: [(&[Fault], &str); 6] = [
        (
            &[leaves, other_type, no_options],
            "config update contains changes to groups within the Orderer group",
        ),
        (
            &[other_type, no_options, no_consenters],
            "attempted to change consensus type from etcdraft to hesse, transition not supported",
        ),
        (&[no_options, no_consenters], "invalid BFT metadata configuration"),
        (
            &[no_consenters],
            "invalid BFT consenter mapping configuration: Invalid new config: bft consenters are missing",
        ),
        (&[one_more], "invalid BFT consenter mapping configuration: "),
        (
            &[unknown_consenter],
            "invalid BFT consenter mapping configuration: No suitable BFT consenter for Raft consenter",
        ),
    ];
    let field = Field::prepare_with(false, KeyType::P256);
    let refusal_of = |entered: &Arc<Bundle>, faults: &[Fault]| {
        let mut step = Step::right(entered);
        for fault in faults {
            fault(&mut step);
        }
        let refused = propose(&field, entered, |root| step.make(root)).expect_err("a refusal");
        assert_eq!(refused.status(), Status::BadRequest, "{refused}");
        refused.to_string()
    };
    for capability in ["V2_0", "V3_0"] {
        let entered = in_maintenance(&field, capability);
        for (faults, text) in rows {
            let refusal = refusal_of(&entered, faults);
            assert!(
                refusal.starts_with(&format!("{STEPPING}{text}")),
                "{capability}: {refusal}, expected {text}"
            );
        }
        let left = propose(&field, &entered, |root| set_state(root, State::Normal)).expect("left");
        assert_eq!(left.orderer().consensus_type.kind, "etcdraft");
    }
    // With V3_0, a config without organisation endpoints is already invalid, so this case uses V2_0.
    let refusal = refusal_of(&in_maintenance(&field, "V2_0"), &[no_endpoints, no_consenters]);
    let text = "consensus metadata update for channel config update is invalid: illegal orderer config detected \
                during consensus metadata validation: endpoints of org Orderers are missing";
    assert!(refusal.starts_with(&format!("{APPLYING}{text}")), "{refusal}");
}

/// Below capability `V3_0`, only Ordain nodes can verify the channel's blocks, and the nodes report this limitation.
#[test]
fn raft_migrates_to_bft_with_or_without_capability() {
    let field = Field::prepare_with(false, KeyType::P256);
    for capability in ["V2_0", "V3_0"] {
        let entered = in_maintenance(&field, capability);
        let mut step = Step {
            batch: true,
            ..Step::right(&entered)
        };
        let refused = propose(&field, &entered, |root| Step::right(&entered).make(root));
        let refused = refused.expect_err("the consenter has no identity yet");
        assert_eq!(refused.status(), Status::BadRequest, "{refused}");
        step.consenters[0].msp_id = field.orderers.name.to_owned();
        step.consenters[0].identity = field.orderers.node_certificate();
        let moved = propose(&field, &entered, |root| step.make(root)).expect("moved");
        let left = propose(&field, &moved, |root| set_state(root, State::Normal)).expect("left");
        assert!(left.orderer().is_bft());

        let step = Step {
            validation: false,
            ..Step::right(&entered)
        };
        let refused = propose(&field, &entered, |root| step.make(root)).expect_err("a refusal");
        assert_eq!(refused.status(), Status::ServiceUnavailable, "{refused}");
        assert!(refused.to_string().contains("BlockValidation"), "{refused}");
    }
}
