//! One core with an in-memory log and ledger, shared by Twins and the exhaustive search.
//!
//! Unlike [`World`], a replica can be cloned and has no network. Log writes, validations and block writes complete immediately.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;
use protos::ConfigSeq;
use protos::block::header_hash;
use protos::wire::common::Block;
use protos::wire::smartbftprotos::Message;

use super::world::*;
use crate::BuildJob as _;
use crate::bft::testing::{TestKeys, genesis};
use crate::transport::ClusterMessage;
use crate::wal::LogState;

#[derive(Clone)]
pub(super) struct Replica {
    pub(super) id: u64,
    pub(super) core: BftCore,
    pub(super) log: LogState,
    pub(super) blocks: Vec<Block>,
    /// Sent messages and their receivers.
    pub(super) outbox: Vec<(u64, ClusterMessage)>,
    /// The core waits for [`finish_fetch`](Self::finish_fetch).
    pub(super) is_fetching: bool,
    tickets: u64,
}

impl Replica {
    pub(super) fn new(config: &BftConfig, id: u64) -> Self {
        let config = BftConfig {
            own_id: Some(ConsenterId(id)),
            ..config.clone()
        };
        let genesis = into_block(&genesis().proposal, &[]).unwrap();
        Self::open(id, config, LogState::default(), vec![genesis])
    }

    /// Returns this replica after a crash and a restart.
    pub(super) fn restarted(&self) -> Self {
        let config = self.core.members.config().clone();
        Self::open(self.id, config, self.log.clone(), self.blocks.clone())
    }

    fn open(id: u64, config: BftConfig, log: LogState, blocks: Vec<Block>) -> Self {
        let records = log.entries.iter().map(|entry| Record::decode(&entry.data));
        let start = Start {
            config,
            tip: tip(&blocks),
            records: records.map(Result::unwrap).collect(),
            next_record: log.entries.last().map_or(1, |entry| entry.index + 1),
            may_have_forgotten: false,
            history: RequestHistory::new(
                HistoryLimits::default(),
                blocks.iter().map(BlockRequests::from_block),
            ),
            waiting: Vec::new(),
            halt_time: Duration::from_secs(10),
            batch_interval_max: None,
            seed: id,
        };
        let (core, actions) = BftCore::open(start, &TestKeys(id));
        let mut replica = Self {
            id,
            core,
            log,
            blocks,
            outbox: Vec::new(),
            is_fetching: false,
            tickets: 0,
        };
        replica.run(actions);
        replica
    }

    pub(super) fn handle(&mut self, event: Event) {
        let mut actions = Vec::new();
        self.core.step(event, &TestKeys(self.id), &mut actions);
        self.run(actions);
    }

    pub(super) fn receive(&mut self, from: u64, payload: Bytes) {
        let from = ConsenterId(from);
        self.handle(Event::Received { from, payload });
    }

    pub(super) fn submit(&mut self, request: Request) {
        self.tickets += 1;
        let ticket = TicketId(self.tickets);
        self.handle(Event::Submitted { ticket, request });
    }

    /// Ends the running fetch with the blocks that follow the ledger.
    pub(super) fn finish_fetch(&mut self, blocks: Vec<Block>) {
        for block in blocks {
            self.blocks.push(block.clone());
            self.handle(Event::Pulled { block });
        }
        let event = self.end_fetch();
        self.handle(event);
    }

    fn end_fetch(&mut self) -> Event {
        self.is_fetching = false;
        let (tip, config) = (tip(&self.blocks), self.core.members.config().clone());
        Event::CaughtUp { tip, config }
    }

    fn run(&mut self, mut actions: Vec<Action>) {
        let mut events = VecDeque::new();
        loop {
            events.extend(actions.drain(..).filter_map(|action| self.execute(action)));
            let Some(event) = events.pop_front() else { return };
            self.core.step(event, &TestKeys(self.id), &mut actions);
        }
    }

    /// Returns the event that reports the action's completion.
    fn execute(&mut self, action: Action) -> Option<Event> {
        match action {
            Action::Persist { number, write } => {
                self.log.apply(&write);
                return Some(Event::Persisted { number });
            }
            Action::Build(job) => return Some(job.run()),
            Action::Validate {
                token,
                proposal,
                expected,
            } => {
                let result = check(&proposal, &expected)
                    .map(|checked| ProposalSummary::new(&proposal, checked.requests));
                let result = result.map_err(|error| error.to_string());
                return Some(Event::Validated { token, result });
            }
            Action::WriteBlock { number, block, .. } => {
                self.blocks.push(block);
                return Some(Event::Written { number });
            }
            Action::ArmBatchTimer { token, .. } => return Some(Event::BatchTimerFired { token }),
            Action::EndCatchUp => return self.is_fetching.then(|| self.end_fetch()),
            Action::CatchUp => self.is_fetching = true,
            Action::Send { to, message, .. } => self.outbox.push((to.0, message)),
            Action::SetPeers(_) | Action::Place(..) | Action::Resolve { .. } | Action::Notice(_) => {}
            Action::Errored(_) | Action::Broken { .. } | Action::End(_) => {
                panic!("member {} stopped: {action:?}", self.id)
            }
        }
        None
    }
}

fn tip(blocks: &[Block]) -> Tip {
    let block = blocks.last().unwrap();
    let header = block.header.as_ref().unwrap();
    Tip {
        number: BlockNumber(header.number),
        hash: header_hash(header),
        decision: Decision::from_block(block, ConfigSeq(0)).unwrap(),
    }
}

pub(super) fn encode(content: Content) -> Bytes {
    let content = Some(content);
    Message { content }.encode_to_vec().into()
}

pub(super) fn decode(payload: &Bytes) -> Content {
    Message::decode(payload.clone()).unwrap().content.unwrap()
}
