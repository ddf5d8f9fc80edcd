//! Feeds the Raft core with messages that Fabric's orderers sent to a member with an empty log (`docs/spec/wire.md`
//! §12).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use consensus::ClusterMessage;
use consensus::raft::core::{Action, ActiveConfig, Event, Notice, RaftCore, Start, Tip};
use consensus::wal::LogState;
use orderer::processor::Rules;
use prost::Message;
use protos::block::header_hash;
use protos::wire::common::Block;
use protos::wire::etcdraft::BlockMetadata;
use protos::wire::orderer::StepRequest;
use protos::wire::orderer::step_request::Payload;
use protos::wire::raftpb::{self, MessageType};
use protos::{BlockNumber, ConsenterId};
use serde::Deserialize;
use serde_json::Value;
use simulation::kernel::Material;
use simulation::raft::config::{Checks, Configs, consenters, core_config};

use crate::findings::Findings;
use crate::vectors::{Base64, Folder, parse};

#[derive(Deserialize)]
struct Case {
    genesis: String,
    /// Recipient of the messages.
    consenter: u64,
    messages: Vec<Received>,
    /// Blocks that the member writes from the log, as stored by the sender.
    blocks: Vec<Written>,
}

#[derive(Deserialize)]
struct Received {
    from: u64,
    /// Ticks since the previous message.
    ticks: u32,
    step_request_b64: Base64,
}

#[derive(Deserialize)]
struct Written {
    number: u64,
    header_hash_hex: String,
}

pub(crate) fn check(folder: &Folder, case: &Value, findings: &mut Findings) -> Result<(), String> {
    let case: Case = parse(case)?;
    let mut member = Member::open(&folder.block(&case.genesis)?, ConsenterId(case.consenter))?;
    for (index, received) in case.messages.iter().enumerate() {
        for _ in 0..received.ticks {
            member.step(Event::Tick)?;
        }
        let (message, raft) = read(received)?;
        let what = format!("message {index}, {:?}", raft.r#type());
        member.sent.clear();
        if raft.r#type() == MessageType::Snap {
            member.leader_state.clone_from(&raft.snapshot);
        }
        let from = ConsenterId(received.from);
        let taken = member.step(Event::Received { from, message });
        taken.map_err(|reason| format!("{what}: {reason}"))?;
        findings.verdict(&what, true, &member.has_responded(&raft));
    }
    let line = |block: &Written| format!("{} {}", block.number, block.header_hash_hex);
    let expected: Vec<_> = case.blocks.iter().map(line).collect();
    findings.same_list("blocks", &expected, &member.written);
    Ok(())
}

fn read(received: &Received) -> Result<(ClusterMessage, raftpb::Message), String> {
    let request = StepRequest::decode(received.step_request_b64.0.clone());
    let Some(Payload::ConsensusRequest(request)) = request.map_err(|error| error.to_string())?.payload else {
        return Err("a StepRequest contains no Raft message".to_owned());
    };
    let raft = raftpb::Message::decode(request.payload.clone()).map_err(|error| error.to_string())?;
    let message = ClusterMessage::Consensus {
        payload: request.payload,
        metadata: request.metadata,
    };
    Ok((message, raft))
}

/// A Raft core with instantaneous disk I/O.
struct Member {
    core: RaftCore,
    /// The member's certificate.
    shown: Bytes,
    configs: Configs,
    checks: Checks,
    /// The newest snapshot received from the leader.
    leader_state: Option<raftpb::Snapshot>,
    written: Vec<String>,
    sent: Vec<raftpb::Message>,
}

impl Member {
    /// Creates a member that has only the genesis block of a channel with existing blocks.
    fn open(genesis: &Block, id: ConsenterId) -> Result<Self, String> {
        let mut configs = Configs::default();
        let rules = configs.first(genesis)?;
        let index = usize::try_from(id.0 - 1).map_err(|error| error.to_string())?;
        let shown = consenters(&rules)?.swap_remove(index).client_tls_cert;
        let config = config_of(&rules, &shown)?;
        let voters = (1..=config.consenters.len() as u64).collect();
        let (core, actions) = RaftCore::open(Start {
            channel: rules.bundle().channel_id().clone(),
            id,
            seed: 1,
            incarnation: 1,
            tip: tip(genesis, voters, 0)?,
            config,
            log: LogState::default(),
            restored: Vec::new(),
            origin: None,
            tick: Duration::from_millis(500),
            eviction_suspicion: Duration::from_mins(10),
            halt_time: Duration::from_secs(2),
            retained_log_bytes: 2 << 20,
            limits: consensus::raft::Limits::default(),
            removed: None,
        })
        .map_err(|error| error.to_string())?;
        let mut member = Self {
            core,
            shown,
            configs,
            checks: Checks::new(rules, Arc::clone(&Material::get().nodes[0]), 1),
            leader_state: None,
            written: Vec::new(),
            sent: Vec::new(),
        };
        member.execute_all(actions)?;
        Ok(member)
    }

    fn step(&mut self, event: Event) -> Result<(), String> {
        let mut actions = Vec::new();
        self.core.step(event, &self.checks, &mut actions);
        self.execute_all(actions)
    }

    fn execute_all(&mut self, mut actions: Vec<Action>) -> Result<(), String> {
        while !actions.is_empty() {
            let reports = actions.drain(..).map(|action| self.execute(action));
            let reports: Vec<_> = reports.collect::<Result<_, _>>()?;
            for event in reports.into_iter().flatten() {
                self.core.step(event, &self.checks, &mut actions);
            }
        }
        Ok(())
    }

    /// Executes one action and returns the resulting event, if any.
    fn execute(&mut self, action: Action) -> Result<Option<Event>, String> {
        Ok(match action {
            Action::Persist { number, .. } => Some(Event::Persisted { number }),
            Action::WriteBlock { number, block, .. } => {
                self.note(&block);
                Some(Event::Written { number })
            }
            Action::WriteConfigBlock { number, block, .. } => {
                self.note(&block);
                let rules = self.configs.after(self.checks.rules(), &block)?;
                let config = config_of(&rules, &self.shown)?;
                self.checks.set_rules(rules);
                Some(Event::ConfigApplied { number, config })
            }
            Action::CheckIfNew => Some(Event::ChannelHasBlocks { is_known: false }),
            Action::CatchUp { .. } => Some(self.caught_up()?),
            Action::Send { message, .. } => {
                if let ClusterMessage::Consensus { payload, .. } = message.into() {
                    let sent = raftpb::Message::decode(payload).map_err(|error| error.to_string())?;
                    self.sent.push(sent);
                }
                None
            }
            Action::Notice(Notice::Refused { reason, .. }) => return Err(format!("refused: {reason}")),
            Action::Errored(_) | Action::End(_) => return Err(format!("the chain ends: {action:?}")),
            _ => None,
        })
    }

    fn note(&mut self, block: &Block) {
        let header = block.header.clone().unwrap_or_default();
        let hash = hex::encode(header_hash(&header));
        self.written.push(format!("{} {hash}", header.number));
    }

    /// Simulates catching up to the leader's snapshot, which contains the last block.
    fn caught_up(&self) -> Result<Event, String> {
        let state = self
            .leader_state
            .clone()
            .ok_or("blocks are wanted that nobody named")?;
        let metadata = state.metadata.unwrap_or_default();
        let block = Block::decode(state.data.unwrap_or_default()).map_err(|error| error.to_string())?;
        let voters = metadata.conf_state.unwrap_or_default().voters;
        Ok(Event::CaughtUp {
            tip: tip(&block, voters, metadata.index)?,
            config: config_of(self.checks.rules(), &self.shown)?,
        })
    }

    /// Checks that the sender of `message` got the expected response.
    fn has_responded(&self, message: &raftpb::Message) -> Result<(), String> {
        let response = match message.r#type() {
            MessageType::App | MessageType::Snap => MessageType::AppResp,
            MessageType::Heartbeat => MessageType::HeartbeatResp,
            MessageType::PreVote => MessageType::PreVoteResp,
            MessageType::Vote => MessageType::VoteResp,
            // The recipient of a leadership transfer requests votes.
            MessageType::TimeoutNow => MessageType::Vote,
            _ => return Ok(()),
        };
        let is_vote = matches!(response, MessageType::PreVoteResp | MessageType::VoteResp);
        let is_response = |sent: &&raftpb::Message| sent.to == message.from && sent.r#type() == response;
        match self.sent.iter().find(is_response) {
            None => Err(format!("no {response:?} was sent")),
            Some(sent) if is_vote && sent.reject => Err("the vote was refused".to_owned()),
            Some(_) => Ok(()),
        }
    }
}

fn config_of(rules: &Rules, shown: &Bytes) -> Result<ActiveConfig, String> {
    core_config(rules, shown)?.ok_or_else(|| "the channel is not one of raft".to_owned())
}

fn tip(block: &Block, voters: Vec<u64>, raft_index: u64) -> Result<Tip, String> {
    let header = block.header.clone().ok_or("a block has no header")?;
    Ok(Tip {
        number: BlockNumber(header.number),
        hash: header_hash(&header),
        metadata: BlockMetadata {
            next_consenter_id: voters.iter().max().map_or(1, |last| last + 1),
            consenter_ids: voters,
            raft_index,
        },
        entry: block.encode_to_vec().into(),
    })
}
