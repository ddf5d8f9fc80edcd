//! One simulated node: its disk, and what runs on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::Peer;
use consensus::bft::core::{BftCore, Tip};
use consensus::bft::proposal::{Decision, ExpectedBlock};
use consensus::ticket::TimerToken;
use consensus::wal::LogWrite;
use ledger::disk::SimDisk;
use protos::block::{header_hash, last_config};
use protos::wire::common::Block;
use protos::wire::smartbftprotos::Proposal;
use protos::{BlockNumber, ConsenterId, Height};

use super::checks::Checks;
use super::config::Rules;
use crate::sim::log::SimLog;
use crate::sim::seed::{Chance, Micros};
use crate::sim::timeline::Run;

/// A node; its disks outlive its processes.
pub struct Node {
    /// The log.
    pub disk: SimDisk,
    /// Counts the copies that were put in its place.
    pub copy: u64,
    pub ledger: Ledger,
    /// An older copy of both.
    pub backup: Option<(SimDisk, Ledger)>,
    /// Counts the starts.
    pub runs: u64,
    /// Length of a tick on its clock.
    pub tick: Micros,
    /// Shortest and longest time its disk takes for a sync.
    pub sync: (Micros, Micros),
    /// It stands still until then.
    pub paused_until: Micros,
    /// It does not keep to the protocol.
    pub is_traitor: bool,
    /// None while it is down.
    pub process: Option<Process>,
}

/// What a process has in memory.
pub struct Process {
    pub run: Run,
    /// By the config in force.
    pub checks: Checks,
    pub ticket: u64,
    /// The chain, while it takes part.
    pub member: Option<Member>,
}

/// A chain that takes part: what the driver keeps.
pub struct Member {
    pub id: ConsenterId,
    pub core: BftCore,
    pub peers: Vec<Peer>,
    pub log: SimLog,
    /// Goes with the first write, if the log is not yet one of this member: its id, and whether all that is there goes.
    pub new_log: Option<(ConsenterId, bool)>,
    /// Not yet appended.
    pub to_persist: Vec<(u64, LogWrite)>,
    /// Appended, to be synced.
    pub persisting: Vec<(u64, LogWrite)>,
    /// The block that was appended, to be synced.
    pub writing: Option<BlockNumber>,
    pub timer: Option<TimerToken>,
    /// Proposals to be judged.
    pub judging: BTreeMap<u64, (Proposal, ExpectedBlock)>,
}

impl Member {
    pub fn new(id: ConsenterId, core: BftCore, log: SimLog) -> Self {
        Self {
            id,
            core,
            peers: Vec::new(),
            log,
            new_log: None,
            to_persist: Vec::new(),
            persisting: Vec::new(),
            writing: None,
            timer: None,
            judging: BTreeMap::new(),
        }
    }
}

/// The blocks of one node.
#[derive(Clone)]
pub struct Ledger {
    blocks: Vec<Arc<Block>>,
    synced: usize,
}

impl Ledger {
    pub fn new(genesis: Arc<Block>) -> Self {
        Self {
            blocks: vec![genesis],
            synced: 1,
        }
    }

    pub fn height(&self) -> Height {
        Height(self.blocks.len() as u64)
    }

    /// Blocks below it survive a crash.
    pub fn synced(&self) -> Height {
        Height(self.synced as u64)
    }

    pub fn get(&self, number: BlockNumber) -> Option<&Arc<Block>> {
        self.blocks.get(usize::try_from(number.0).ok()?)
    }

    pub fn newest(&self) -> &Arc<Block> {
        self.blocks.last().expect("a genesis block")
    }

    /// Appends the block that comes next.
    pub fn append(&mut self, block: Arc<Block>) {
        self.blocks.push(block);
    }

    pub fn sync(&mut self) {
        self.synced = self.blocks.len();
    }

    /// What was not synced may be lost.
    pub fn crash(&mut self, chance: &mut Chance) {
        let kept = chance.between(self.synced as u64, self.blocks.len() as u64);
        self.blocks.truncate(usize::try_from(kept).unwrap_or(usize::MAX));
        self.sync();
    }

    /// The config in force behind a block.
    pub fn rules_after(&self, number: BlockNumber) -> Result<Rules, String> {
        let block = self.get(number).ok_or("no such block")?;
        let config = last_config(block).map_err(|error| error.to_string())?;
        Rules::read(self.get(config).ok_or("no such config block")?)
    }

    /// The newest block, as a core needs it.
    pub fn tip(&self, rules: &Rules) -> Result<Tip, String> {
        let block = self.newest();
        let header = block.header.as_ref().ok_or("a block without header")?;
        Ok(Tip {
            number: BlockNumber(header.number),
            hash: header_hash(header),
            decision: Decision::of_block(block, rules.sequence).map_err(|error| error.to_string())?,
        })
    }
}
