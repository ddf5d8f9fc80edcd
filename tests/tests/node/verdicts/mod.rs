//! Gives the same generated updates and plans to the `ordain` binary and to a node's intake, and requires equal verdicts.
//!
//! `ORDAIN_SEED` is the first seed, and `ORDAIN_PLANS` the number of seeds. All members are alive, and the commands get
//! `--allow-lockout`, because nodes accept lockouts.

mod consortium;
mod edits;

use std::process::Command;
use std::sync::Arc;
use std::time::SystemTime;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::config_update::UpdateEnvelope;
use client::genesis::{BatchSpec, ConsensusKind, MemberError, assemble};
use configtx::compute_update::{ComputeUpdateError, compute_update};
use configtx::validator::consenters::entries;
use configtx::{Bundle, validator};
use consensus::Members;
use orderer::processor::{self, ProcessError, Proposer, Rules, Verdict};
use prost::Message as _;
use protos::wire::common::{Block, ConfigGroup};
use protos::{BlockNumber, ChannelId, ConsenterId, block};
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;
use tests::fixture::{binaries, variables};

use consortium::{Organisation, organisations};
use edits::Editor;

const CHANNEL: &str = "verdicts";
const ENVELOPE_BYTES_MAX: u32 = 256 << 10;
const SEEDS: u64 = 100;
/// The commands' verdict does not depend on the signer.
const SIGNER: &str = concat!(
    "Org1MSP=",
    env!("CARGO_MANIFEST_DIR"),
    "/vectors/ecdsa/crypto/peerOrganizations/org1.vec.test/users/Admin@org1.vec.test/msp"
);

/// A plan whose steps have passed through a node's intake. It ends with the first refused step.
struct Plan<'a> {
    organisations: &'a [Organisation],
    /// Runs the node, and sends the updates.
    operator: &'a Organisation,
    genesis: Block,
    current: Arc<Bundle>,
    steps: Vec<UpdateEnvelope>,
    /// Whether the commands get the signatures too.
    is_signed: bool,
    refusal: Option<ProcessError>,
}

impl<'a> Plan<'a> {
    fn found(
        kind: ConsensusKind,
        founders: &[&'a Organisation],
        organisations: &'a [Organisation],
    ) -> Result<Self, MemberError> {
        let members: Vec<_> = founders.iter().map(|one| one.member.clone()).collect();
        let batch = BatchSpec {
            absolute_max_bytes: ENVELOPE_BYTES_MAX,
            preferred_max_bytes: ENVELOPE_BYTES_MAX,
            ..BatchSpec::default()
        };
        let genesis = assemble(&ChannelId::parse(CHANNEL).unwrap(), kind, batch, &members)?;
        Ok(Self {
            organisations,
            operator: founders[0],
            current: Arc::new(Bundle::from_block(&genesis).unwrap()),
            genesis,
            steps: Vec::new(),
            is_signed: false,
            refusal: None,
        })
    }

    fn step(&mut self, edit: impl FnOnce(&mut Editor<'a>)) {
        if self.refusal.is_some() {
            return;
        }
        let mut editor = Editor::new(Arc::clone(&self.current), self.organisations);
        edit(&mut editor);
        let mut update = match compute_update(CHANNEL, self.current.config(), &editor.config) {
            Err(ComputeUpdateError::NoDifference) => return,
            computed => computed.unwrap(),
        };
        // Each step of a plan must read what the earlier steps write.
        update.read_set.clone_from(&self.current.config().channel_group);
        update.read_set.iter_mut().for_each(keep_only_versions);
        let unsigned = UpdateEnvelope::new(self.current.channel_id().clone(), &update);
        let mut signed = unsigned.clone();
        for organisation in self.organisations {
            signed.sign(&organisation.admin, [1; 24]);
        }
        match self.intake(&signed) {
            Ok(next) => self.current = Arc::new(next),
            Err(refusal) => self.refusal = Some(refusal),
        }
        self.steps.push(if self.is_signed { signed } else { unsigned });
    }

    /// Returns the config that the node commits.
    fn intake(&self, update: &UpdateEnvelope) -> Result<Bundle, ProcessError> {
        let now = SystemTime::now();
        let rules = Arc::new(Rules::new(Arc::clone(&self.current), false).unwrap());
        let sealed = update.seal(&self.operator.admin, [2; 24], now);
        let Verdict::Update(admitted) = processor::process(sealed, |_| Some(Arc::clone(&rules)), now)? else {
            panic!("the envelope should be a config update");
        };
        let ids: Vec<_> = (1..=entries(&self.current).len() as u64)
            .map(ConsenterId)
            .collect();
        let proposer = Proposer {
            identity: &self.operator.orderer,
            consenters: &consensus::consenters(None),
            nonce: [3; 24],
            members: &Members {
                active: ids.clone(),
                ids,
            },
            now,
        };
        let entry = admitted.propose(&proposer)?.envelope.into_entry();
        if self.current.orderer().is_bft() {
            rules
                .check_config(&entry, &proposer)
                .expect("members should vote for what intake accepts");
        }
        let block = block::next(BlockNumber(1), &[0; 32], vec![entry]);
        Ok(validator::validate(&self.current, &block).unwrap())
    }

    /// Asserts that the commands accept the plan or refuse the same step as the node. Returns what they report.
    fn assert_same_verdict(&self, case: &str) -> String {
        let sign = ["sign", "--allow-lockout", "--sign-as", SIGNER, "--channel-config"];
        if let [update] = &self.steps[..] {
            self.run(&sign, &update.unsigned(), case);
        }
        let steps: Vec<_> = self
            .steps
            .iter()
            .map(|step| STANDARD.encode(step.unsigned()))
            .collect();
        let file = json!({"plan": "updates/1", "steps": steps}).to_string();
        self.run(&["explain", "--config"], file.as_bytes(), case);
        self.run(&sign, file.as_bytes(), case)
    }

    fn run(&self, command: &[&str], file: &[u8], case: &str) -> String {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("genesis"), self.genesis.encode_to_vec()).unwrap();
        std::fs::write(folder.path().join("file"), file).unwrap();
        let output = Command::new(binaries::ordain())
            .current_dir(folder.path())
            .arg("config")
            .args(command)
            .args(["genesis", "file"])
            .output()
            .unwrap();
        let reported = String::from_utf8_lossy(&output.stderr).into_owned();
        let refusal = self.refusal.as_ref().map(ToString::to_string);
        let context = format!(
            "{case}\nnode: {refusal:?}\nordain config {}: {reported}",
            command[0]
        );
        assert_eq!(output.status.code(), Some(refusal.is_some().into()), "{context}");
        if refusal.is_some() && self.steps.len() > 1 {
            assert!(
                reported.contains(&format!("step {0} of {0}", self.steps.len())),
                "{context}"
            );
        }
        reported
    }
}

fn keep_only_versions(group: &mut ConfigGroup) {
    group.values.values_mut().for_each(|value| value.value.clear());
    group
        .policies
        .values_mut()
        .for_each(|policy| policy.policy = None);
    group.groups.values_mut().for_each(keep_only_versions);
}

fn random_plan(kind: ConsensusKind, seed: u64, organisations: &[Organisation]) -> Plan<'_> {
    let random = &mut StdRng::seed_from_u64(seed);
    let is_raft = kind == ConsensusKind::Etcdraft;
    let mut founders: Vec<_> = organisations.iter().take(if is_raft { 4 } else { 3 }).collect();
    founders.shuffle(random);
    let mut plan = Plan::found(kind, &founders[..2], organisations).unwrap();
    plan.is_signed = random.random();
    if is_raft && random.random_bool(0.25) {
        plan.step(Editor::toggle_maintenance);
        plan.step(Editor::migrate);
    }
    let length = plan.steps.len() + random.random_range(1..=3);
    while plan.steps.len() < length && plan.refusal.is_none() {
        plan.step(|editor| {
            editor.random_edit(random);
            if random.random_bool(0.2) {
                editor.random_edit(random);
            }
        });
    }
    plan
}

/// `rules` are parts of refusals that the default seeds must reach.
fn compare_random_plans(kind: ConsensusKind, rules: &[&str]) {
    let organisations = organisations();
    let first = variables::number("ORDAIN_SEED", 0_u64);
    let seeds = first..first + variables::number("ORDAIN_PLANS", SEEDS);
    let mut verdicts = Vec::new();
    for seed in seeds.clone() {
        let plan = random_plan(kind, seed, &organisations);
        plan.assert_same_verdict(&format!("seed {seed}"));
        verdicts.push(
            plan.refusal
                .map_or("plan accepted".to_owned(), |refusal| refusal.to_string()),
        );
    }
    if seeds == (0..SEEDS) {
        let common = [
            "plan accepted",
            "final checks",
            "maintenance checks",
            "may have at most",
            "could halt",
        ];
        let mut missing = [&common[..], rules].concat();
        missing.retain(|rule| !verdicts.iter().any(|verdict| verdict.contains(rule)));
        assert!(missing.is_empty(), "no seed reaches {missing:?}");
    }
}

#[test]
fn commands_and_intake_agree_on_raft() {
    let rules = [
        "more than one consenter",
        "same TLS certificate",
        "invalid certificate",
        "Tick",
        "Raft ID",
        "Ed25519",
    ];
    compare_random_plans(ConsensusKind::Etcdraft, &rules);
}

#[test]
fn commands_and_intake_agree_on_bft() {
    let rules = [
        "BFT option",
        "LeaderRotation",
        "have id",
        "same enrolment key",
        "no consenters",
    ];
    compare_random_plans(ConsensusKind::Bft, &rules);
}

#[test]
fn founding_admission_and_migration_accept_the_same_cas() {
    let all = organisations();
    for newcomer in &all[1..] {
        let name = newcomer.member.msp_id.as_str();
        let both = [&all[0], newcomer];
        let is_accepted = name != "Edwards";
        assert_eq!(
            Plan::found(ConsensusKind::Bft, &both, &all).is_ok(),
            is_accepted,
            "{name}"
        );

        let mut admission = Plan::found(ConsensusKind::Bft, &both[..1], &all).unwrap();
        let mut consenters = entries(&admission.current);
        consenters.extend(newcomer.entries().take(2));
        admission.step(|editor| editor.admit(newcomer));
        admission.step(|editor| editor.set_bft_consenters(consenters));

        let mut migration = Plan::found(ConsensusKind::Etcdraft, &both, &all).unwrap();
        migration.step(Editor::toggle_maintenance);
        migration.step(Editor::migrate);
        migration.step(Editor::toggle_maintenance);

        for plan in [admission, migration] {
            assert_eq!(plan.refusal.is_none(), is_accepted, "{name}: {:?}", plan.refusal);
            let reported = plan.assert_same_verdict(name);
            assert_eq!(
                reported.matches("Fabric's BFT orderers").count(),
                if is_accepted { 2 } else { 0 },
                "{reported}"
            );
        }
    }
}
