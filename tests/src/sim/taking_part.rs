//! Nodes that start, take part, end, follow.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use consensus::Ended;
use consensus::raft::core::{Event, OpenError, RaftCore, Start};
use consensus::wal::{Identity, LogState, LogWrite};
use protos::{BlockNumber, ConsenterId};

use super::asking::PULL_EVERY;
use super::config::{consenters, in_force};
use super::log::SimLog;
use super::material::{Material, TICK_MILLIS};
use super::node::{Member, Process};
use super::seed::{Micros, Wipe};
use super::timeline::{Happening, Run};
use super::world::{Holds, Plant, World};

/// How long a node that is told to end waits for others at most.
const HALT_TIME: Duration = Duration::from_secs(2);
/// The setting `EvictionSuspicion` of all nodes.
const EVICTION_SUSPICION: Duration = Duration::from_secs(4);

impl World {
    pub(super) fn starts(&mut self, node: usize) -> Holds {
        if self.nodes[node].process.is_some() || self.nodes[node].stays_down {
            return Ok(());
        }
        if !self.lost.contains_key(&node) {
            self.nodes[node].is_not = None; // a process remembers it, no disk
        }
        // Only this program finds out about a copy; the one before it heeds what is on record then.
        let is_known = self.nodes[node].copy == 0 || self.lost.contains_key(&node);
        self.nodes[node].is_older = self.is_faulty && self.chance.happens(self.options.older) && is_known;
        let mut started = Process::start(&mut self.nodes[node], node, &self.genesis, &self.configs);
        if started.is_err() && self.nodes[node].disk.has_stopped() {
            self.nodes[node].disk.crash();
            started = Process::start(&mut self.nodes[node], node, &self.genesis, &self.configs);
        }
        let process = started.map_err(|error| format!("node {node} does not start: {error}"))?;
        let (run, height) = (process.run, process.store.height());
        self.nodes[node].process = Some(process);
        self.say(node, || format!("starts, run {}, height {height}", run.number));
        self.finds_blocks(run)?;
        self.after(self.nodes[node].tick, Happening::Tick(run));
        self.after(PULL_EVERY, Happening::Pull(run));
        if self.nodes[node].joins_late {
            return self.notes_pulls(run);
        }
        self.take_part(run)
    }

    /// Notes the blocks that were written before a crash and not synced, and are there nevertheless.
    fn finds_blocks(&mut self, run: Run) -> Holds {
        let node = &self.nodes[run.node];
        let Some(process) = &node.process else {
            return Ok(());
        };
        let reader = process.store.reader();
        for number in node.synced.0..process.store.height().0 {
            let sealed = reader
                .get(BlockNumber(number))
                .map_err(|error| error.to_string())?;
            let block = sealed.ok_or("a block is missing below the height")?.decode();
            self.block_is_durable(run, &block.map_err(|error| error.to_string())?)?;
        }
        Ok(())
    }

    /// Starts the chain, if the config in force lists this node and nothing speaks against it.
    pub(super) fn take_part(&mut self, run: Run) -> Holds {
        let node = run.node;
        if self.height(node) < self.nodes[node].join_height {
            return Ok(());
        }
        let (is_not, shown) = (self.nodes[node].is_not, self.certificate(node));
        let Some(process) = self.process(run) else {
            return Ok(());
        };
        let Some(config) = in_force(process.checks.rules(), shown)? else {
            return Ok(()); // the channel has another consensus type
        };
        let by_config = process.id_of(&config.consenters, shown);
        let Some(id) = by_config.filter(|id| Some(*id) != is_not) else {
            self.nodes[node].is_not = by_config;
            self.told.left_is_lost(node);
            return self.notes_pulls(run);
        };
        let (Ok(tip), process_origin) = (process.chain_tip(), process.origin()) else {
            return self.disk_failed(run);
        };
        // The next start finds the block that it joined with in the ledger.
        self.nodes[node].joins_late = false;
        let Ok((log, state)) = self.open_log(node) else {
            return self.disk_failed(run);
        };
        self.durable.reopened(node, &state, tip.height());
        let voters = if state.members.voters.is_empty() {
            config.consenters.len()
        } else {
            state.members.voters.len()
        };
        let origin = state.retired.as_ref().map(|_| process_origin).transpose()?;
        if origin.is_some() || state.identity.as_ref().is_none_or(|own| own.id != id) {
            self.told.left_is_lost(node);
        }
        let (seed, incarnation) = (self.chance.draw(), self.chance.draw());
        // A short one leaves more for the next run.
        let halt_time = self.chance.pick(&[Duration::from_millis(TICK_MILLIS), HALT_TIME]);
        let start = Start {
            channel: Material::get().channel.clone(),
            id,
            tick: Duration::from_millis(TICK_MILLIS),
            eviction_suspicion: EVICTION_SUSPICION,
            halt_time,
            seed,
            incarnation: if self.plant == Plant::OneIncarnation {
                1
            } else {
                incarnation
            },
            tip,
            config,
            origin,
            log: state,
        };
        self.say(node, || format!("takes part as {id}"));
        let (core, actions) = match RaftCore::open(start) {
            Ok(opened) => opened,
            Err(OpenError::LostLog { .. }) => {
                self.told.left_is_lost(node);
                self.nodes[node].is_not = Some(id);
                return self.is_lost(node, id, "it is on record");
            }
            Err(OpenError::Unusable { reason }) => {
                return Err(format!("node {node} cannot take part: {reason}"));
            }
        };
        let member = Member::new(id, core, log, voters);
        if let Some(process) = self.process(run) {
            process.member = Some(member);
        }
        self.carry_out_all(run, actions)
    }

    /// The raft log on a node's disk.
    pub(super) fn open_log(&self, node: usize) -> io::Result<(SimLog, LogState)> {
        let node = &self.nodes[node];
        let copy = if self.plant == Plant::CopiesVote {
            0
        } else {
            node.copy
        };
        SimLog::open(&node.disk.root(), (!node.is_older).then_some(copy))
    }

    /// Whoever follows brings the ledger ahead of the log, and puts that on record.
    fn notes_pulls(&mut self, run: Run) -> Holds {
        let noted = self.open_log(run.node).and_then(|(mut log, state)| {
            if let Some(identity) = state.identity.and_then(Identity::followed) {
                log.append(&LogWrite {
                    identity: Some(identity),
                    ..LogWrite::default()
                })?;
            }
            log.sync()
        });
        match noted {
            Ok(()) => Ok(()),
            Err(_) => self.disk_failed(run),
        }
    }

    pub(super) fn tick(&mut self, run: Run) -> Holds {
        if self.process(run).is_none() {
            return Ok(());
        }
        self.after(self.nodes[run.node].tick, Happening::Tick(run));
        if self.is_given_its_certificate(run.node)? {
            return self.crash(run.node); // another key is used from the next start on
        }
        self.step(run, Event::Tick)
    }

    /// The TLS certificate that a node shows.
    pub(super) fn certificate(&self, node: usize) -> &'static Bytes {
        &Material::get().tls[node][self.nodes[node].certificate]
    }

    /// True once an operator gives a node the certificate that the newest config has for it, sooner or later.
    fn is_given_its_certificate(&mut self, node: usize) -> Result<bool, String> {
        let owned = &Material::get().tls[node];
        if owned.len() == 1 || !self.chance.happens(30) {
            return Ok(false);
        }
        let consenters = self.newest_consenters()?;
        let is_listed =
            |certificate: &Bytes| consenters.iter().any(|one| one.client_tls_cert == *certificate);
        let listed = owned.iter().position(is_listed);
        let Some(listed) = listed.filter(|listed| *listed != self.nodes[node].certificate) else {
            return Ok(false);
        };
        self.nodes[node].certificate = listed;
        self.say(node, || format!("has certificate {listed}"));
        Ok(true)
    }

    /// The id of a node by its own config, and the certificate that it shows.
    fn own_id(&mut self, run: Run) -> Result<Option<ConsenterId>, String> {
        let shown = self.certificate(run.node);
        let Some(process) = self.process(run) else {
            return Ok(None);
        };
        let consenters = consenters(process.checks.rules())?;
        Ok(process.id_of(&consenters, shown))
    }

    /// As the driver does at the end of a chain: what was asked for is written, so that whoever takes ledger and log over
    /// finds them quiet, and behind it what the next run must know.
    pub(super) fn ends(&mut self, run: Run, ended: &Ended) -> Holds {
        let last = self
            .member(run)
            .and_then(|member| member.core.last_write(Vec::new()));
        self.writes_the_rest(run)?;
        let left = last.as_ref().and_then(|write| write.saved.as_ref());
        let is_left = left.is_some_and(|left| left.waiting() > 0);
        self.writes_the_log(run, self.plant.in_last_write(last))?;
        if self.member(run).is_none() {
            return Ok(()); // it has crashed over that
        }
        match ended {
            Ended::Halted => {
                if is_left {
                    self.say(run.node, || "ends, and leaves what is in no block");
                    self.told.left(run);
                } else {
                    self.told.run_finished(run);
                }
                self.process_ends(run);
                Ok(())
            }
            Ended::NotMember => self.leaves(run),
            Ended::LostLog { reason } => self.loses_log(run, reason),
            Ended::OtherType => {
                self.ends_chain(run);
                Ok(())
            }
        }
    }

    /// The node follows from now on, and until the config gives it another id if it still has this one.
    fn leaves(&mut self, run: Run) -> Holds {
        let id = self.member(run).map(|member| member.id);
        let by_config = self.own_id(run)?;
        self.nodes[run.node].is_not = id.filter(|id| by_config == Some(*id));
        self.ends_chain(run);
        self.notes_pulls(run)
    }

    fn ends_chain(&mut self, run: Run) {
        if let Some(process) = self.process(run) {
            process.member = None;
        }
        self.told.run_ended(run);
        self.break_streams(run.node);
        self.after(PULL_EVERY, Happening::Pull(run));
    }

    fn loses_log(&mut self, run: Run, reason: &str) -> Holds {
        let Some(id) = self.member(run).map(|member| member.id) else {
            return Ok(());
        };
        self.is_lost(run.node, id, reason)?;
        self.leaves(run)?;
        self.nodes[run.node].is_not = Some(id);
        Ok(())
    }

    /// An operator hears that a node has lost its log.
    fn is_lost(&mut self, node: usize, id: ConsenterId, reason: &str) -> Holds {
        let has_log = self.options.wipe == Some(Wipe::LedgerEnd) && self.nodes[node].copy == 0;
        if self.wiped != Some(node) || has_log {
            return Err(format!(
                "node {node} took its log for lost, and it was not: {reason}"
            ));
        }
        self.lost.insert(node, id);
        self.votes.lost_log(node, id);
        Ok(())
    }

    /// The process ends after a halt; an operator starts it again.
    fn process_ends(&mut self, run: Run) {
        self.break_streams(run.node);
        self.nodes[run.node].process = None;
        let time = self.chance.time(Micros::millis(50), Micros::secs(2));
        self.after(time, Happening::Starts(run.node));
    }
}

impl Member {
    fn new(id: ConsenterId, core: RaftCore, log: SimLog, voters: usize) -> Self {
        Self {
            id,
            core,
            peers: Vec::new(),
            log,
            voters,
            to_persist: Vec::new(),
            persisting: Vec::new(),
            to_write: std::collections::VecDeque::new(),
            writing: Vec::new(),
            timer: None,
            catch_up: None,
            asks_whether_new: false,
            asks_what_became: None,
        }
    }
}
