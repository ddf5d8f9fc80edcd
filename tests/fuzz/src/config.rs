//! Config updates, whole configs, and policies in their binary and text forms.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use configtx::compute_update::compute_update;
use configtx::consensus_metadata::consenters_of;
use configtx::encode::encode_config;
use configtx::explain::explain;
use configtx::policy::PolicyTree;
use configtx::policy_rule::parse_policy;
use configtx::update::Update;
use configtx::{Bundle, keys, known_good, limits, validator};
use consensus::Members;
use identity::SigningIdentity;
use orderer::processor::{self, Proposer, Rules, Verdict};
use prost::Message;
use protos::duration::GoDuration;
use protos::envelope::Opened;
use protos::wire::common::{Config, ConfigGroup, ConfigPolicy, ConfigUpdateEnvelope, HeaderType, Policy};
use protos::{BlockNumber, ConsenterId, block};

use crate::{Input, Step, accepted, select, vectors};

/// A `ConfigUpdateEnvelope` that is re-signed after the mutation.
const UPDATE: u64 = 0;
const CONFIG: u64 = 1;
const POLICY: u64 = 2;
/// A policy rule as text. The step's name is the policy type.
const RULE: u64 = 3;
const DURATION: u64 = 4;

static CHANNELS: LazyLock<Vec<Arc<Rules>>> = LazyLock::new(|| {
    let genesis_blocks = vectors::files("ecdsa/blocks", ".block");
    genesis_blocks.into_iter().map(vectors::rules).collect()
});
static ORDERER: LazyLock<SigningIdentity> = LazyLock::new(vectors::orderer);

pub fn run(input: &Input) {
    let rules = select(&CHANNELS, input.variant);
    for step in &input.steps {
        let text = || String::from_utf8_lossy(&step.data);
        let _ = match step.kind {
            UPDATE => update(&signed(&step.data).unwrap_or(step.data.clone()), rules),
            CONFIG => config(&step.data, rules.bundle()),
            POLICY => {
                accepted(Policy::decode(step.data.clone())).and_then(|read| policy(read, rules.bundle()))
            }
            RULE => accepted(parse_policy(&step.name, &text())).and_then(|read| policy(read, rules.bundle())),
            _ => accepted(text().parse::<GoDuration>())
                .map(|duration| assert_eq!(duration.to_string().parse().ok(), Some(duration))),
        };
    }
}

fn signed(update: &Bytes) -> Option<Bytes> {
    let mut envelope = ConfigUpdateEnvelope::decode(update.clone()).ok()?;
    for signature in &mut envelope.signatures {
        let message = [&signature.signature_header[..], &envelope.config_update].concat();
        signature.signature = vectors::sign_as_creator(&signature.signature_header, &message)?;
    }
    Some(envelope.encode_to_vec().into())
}

/// Any config that intake produces must be valid in a block, or the update would halt the channel.
fn update(update: &Bytes, rules: &Arc<Rules>) -> Option<()> {
    let current = rules.bundle();
    if let Some(read) = accepted(Update::read(update.clone())) {
        accepted(explain(&read, current));
    }
    let (channel, creator) = (current.channel_id().as_str(), ORDERER.serialized().clone());
    let sign = |payload: &[u8]| ORDERER.sign(payload);
    let envelope = vectors::envelope(HeaderType::ConfigUpdate, channel, creator, update.clone(), sign);
    let verdict = processor::process(envelope, |_| Some(Arc::clone(rules)), vectors::now());
    let Verdict::Update(admitted) = verdict.unwrap() else {
        panic!("an update was classified as a normal message");
    };
    let count = validator::consenters::entries(current).len() as u64;
    let ids: Vec<_> = (1..=count).map(ConsenterId).collect();
    let proposer = Proposer {
        identity: &ORDERER,
        consenters: &consensus::consenters(None),
        nonce: [0; 24],
        members: &Members {
            active: ids.clone(),
            ids,
        },
        now: vectors::now(),
    };
    let entry = accepted(admitted.propose(&proposer))?.envelope.into_entry();
    if current.orderer().is_bft() {
        rules.check_config(&entry, &proposer).unwrap();
    }
    let next = validator::validate(current, &block::next(BlockNumber(1), &[0; 32], vec![entry])).unwrap();
    Rules::new(Arc::new(next), false).unwrap();
    Some(())
}

fn config(encoded: &Bytes, current: &Bundle) -> Option<()> {
    accepted(limits::check_config(encoded))?;
    let config = accepted(Config::decode(encoded.clone()))?;
    assert_eq!(Config::decode(&encode_config(&config)[..]).as_ref(), Ok(&config));
    accepted(compute_update("channel", current.config(), &config));
    let bundle = accepted(Bundle::new(current.channel_id().clone(), config))?;
    assert_eq!(bundle.tree().rebuild().ok(), bundle.config().channel_group);
    accepted(consenters_of(bundle.orderer()));
    validator::consenters::faults(&bundle, vectors::now());
    known_good::faults(&bundle);
    Some(())
}

fn policy(policy: Policy, current: &Bundle) -> Option<()> {
    let policy = ConfigPolicy {
        policy: Some(policy),
        ..ConfigPolicy::default()
    };
    let root = ConfigGroup {
        policies: [(keys::WRITERS.to_owned(), policy)].into(),
        ..ConfigGroup::default()
    };
    let tree = accepted(PolicyTree::new(&root, current.msps()))?;
    let signers = [current.identify(ORDERER.serialized()).unwrap()];
    for policy in tree.iter() {
        let is_satisfied = accepted(policy.evaluate_identities(&signers)).is_some();
        assert_eq!(policy.state(&signers).satisfied, is_satisfied);
    }
    Some(())
}

pub fn seeds() -> Vec<Input> {
    let mut seeds = Vec::new();
    for path in vectors::files("ecdsa/updates", ".pb") {
        let bytes = vectors::read(path);
        let Ok(opened) = Opened::open(bytes.clone()) else {
            continue;
        };
        let is_addressed =
            |rules: &Arc<Rules>| rules.bundle().channel_id().as_str() == opened.channel_header.channel_id;
        let variant = CHANNELS.iter().position(is_addressed).unwrap_or(0);
        seeds.push(Input::new(variant, [Step::new(UPDATE, opened.data)]));
    }
    for (variant, rules) in CHANNELS.iter().enumerate() {
        let config = encode_config(rules.bundle().config());
        seeds.push(Input::new(variant, [Step::new(CONFIG, config)]));
    }
    let rules = [
        ("ImplicitMeta", "MAJORITY Admins"),
        ("Signature", "OR('OrdererMSP.member', 'Org1MSP.admin')"),
        (
            "Signature",
            "OutOf(1, 'OrdererMSP.orderer', AND('Org1MSP.peer', \"Org2MSP.client\"))",
        ),
    ];
    let mut steps = vec![Step::new(DURATION, "-1h2m3.5s7ms1us")];
    for (kind, rule) in rules {
        steps.push(Step::new(RULE, rule).name(kind));
        steps.push(Step::new(
            POLICY,
            parse_policy(kind, rule).unwrap().encode_to_vec(),
        ));
    }
    let by_identity = configtx::bft::block_validation_policy(&CHANNELS[0].bundle().orderer().consenters);
    steps.push(Step::new(POLICY, by_identity.encode_to_vec()));
    seeds.extend(steps.into_iter().map(|step| Input::new(0, [step])));
    seeds
}
