//! The channel gets another consensus type: every node must have the block that says so, and no chain may go on.
//!
//! This software refuses such an update, other members let it pass. So it is handed in as one that was found good.

use client::envelope::EnvelopeSigner;
use configtx::encode::encode_config_envelope;
use configtx::validator::propose_config_update;
use consensus::{Submission, SubmissionKind};
use prost::Message as _;
use protos::Envelope;
use protos::envelope::Opened;
use protos::wire::common::{Config, HeaderType};
use protos::wire::orderer::ConsensusType;

use super::config::is_raft;
use super::material::{Material, nonce_of};
use super::newcomer::{EVERY, PROGRESS_TIMEOUT};
use super::world::{Holds, World};

const OTHER_TYPE: &str = "solo";

impl World {
    /// One member may be down meanwhile, and comes back when all others have ended.
    pub(super) fn changes_type(&mut self) -> Holds {
        let members = self.members();
        let away = members[self.chance.index(members.len())];
        let is_away = members.len() > 2 && self.chance.happens(500);
        if is_away {
            self.goes_down_for_now(away)?;
        }
        let end = self.now + PROGRESS_TIMEOUT;
        while !self.members().is_empty() {
            if self.now > end {
                return Err("liveness: the consensus type does not change".to_owned());
            }
            self.hands_in_another_type()?;
            self.run_until(self.now + EVERY)?;
        }
        self.all_have_ended(is_away.then_some(away))?;
        if is_away {
            self.comes_up(away);
        }
        self.all_have_ended(None)
    }

    /// Waits until every node but this one has the block and no chain.
    fn all_have_ended(&mut self, but: Option<usize>) -> Holds {
        let end = self.now + PROGRESS_TIMEOUT;
        while let Some(node) = (0..self.nodes.len()).find(|node| Some(*node) != but && self.goes_on(*node)) {
            if self.now > end {
                return Err(format!(
                    "liveness: the consensus type changes, and node {node} goes on"
                ));
            }
            self.run_until(self.now + EVERY)?;
        }
        Ok(())
    }

    fn goes_on(&self, node: usize) -> bool {
        let node = &self.nodes[node];
        let has_ended =
            |process: &super::node::Process| process.member.is_none() && !is_raft(process.checks.rules());
        node.runs > 0 && !node.process.as_ref().is_some_and(has_ended)
    }

    /// Through every member, since only one of them can have it ordered.
    fn hands_in_another_type(&mut self) -> Holds {
        for run in self.running() {
            let Some(process) = self.process(run) else {
                continue;
            };
            let rules = process.checks.rules();
            if process.member.is_none() || !is_raft(rules) {
                continue;
            }
            let config_seq = rules.bundle().sequence();
            let current = rules.bundle().config();
            let update = Material::get().update(current, &with_other_type(current)?, config_seq.0);
            let update = update.ok_or("the type is no other one")?;
            let inner = Opened::open(update.clone())
                .map_err(|error| error.to_string())?
                .data;
            let proposal = propose_config_update(rules.bundle(), inner).map_err(|error| error.to_string())?;
            let data = encode_config_envelope(proposal.bundle.config(), &update);
            let envelope = wrapped(run.node, data)?;
            self.submit(
                run,
                Submission {
                    envelope,
                    kind: SubmissionKind::Config,
                    config_seq,
                },
            )?;
        }
        Ok(())
    }
}

fn with_other_type(config: &Config) -> Result<Config, String> {
    let mut config = config.clone();
    let orderer = config
        .channel_group
        .as_mut()
        .and_then(|root| root.groups.get_mut("Orderer"));
    let value = orderer.and_then(|orderer| orderer.values.get_mut("ConsensusType"));
    let value = value.ok_or("a config without consensus type")?;
    let mut consensus = ConsensusType::decode(value.value.clone()).map_err(|error| error.to_string())?;
    OTHER_TYPE.clone_into(&mut consensus.r#type);
    value.value = consensus.encode_to_vec().into();
    Ok(config)
}

/// The config in the name of a node.
fn wrapped(node: usize, data: Vec<u8>) -> Result<Envelope, String> {
    let material = Material::get();
    let signer = EnvelopeSigner::new(material.nodes[node].clone(), material.channel.clone());
    let nonce = nonce_of(u64::MAX - node as u64);
    let envelope = signer.sign(HeaderType::Config, data.into(), nonce, Material::now());
    Envelope::from_received(envelope.bytes).map_err(|error| error.to_string())
}
