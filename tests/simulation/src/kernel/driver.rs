//! The part of a node's driver that all protocols share: stepping, timers, the log writer and the transport.

use std::mem::take;
use std::time::Duration;

use consensus::ticket::{Outcome, TicketId, TimerToken};
use consensus::wal::LogWrite;
use consensus::{BuildJob, ClusterMessage, MessageKind};

use super::network::Delivery;
use super::{Input, Micros, Operation, Protocol, Run, SimResult, World};
use crate::Bug;

/// Rate of slow block builds, per mille.
const SLOW_BUILDS: u64 = 20;

impl<P: Protocol> World<P> {
    pub fn schedule_start(&mut self, node: usize, delay: Micros) {
        self.schedule(delay, move |world| {
            if world.nodes[node].process.is_some() || world.nodes[node].is_held_down {
                return Ok(());
            }
            P::start(world, node)
        });
    }

    pub fn next_run(&mut self, node: usize) -> Run {
        self.nodes[node].runs += 1;
        let number = self.nodes[node].runs;
        Run { node, number }
    }

    /// Ticks the core now and periodically until the process ends.
    pub fn tick(&mut self, run: Run) -> SimResult {
        self.schedule_for(run, self.nodes[run.node].tick, Self::tick);
        P::on_tick(self, run)?;
        self.hand_over(run)?;
        self.with_member(run, |member| member.saver.tick(Duration::from_micros(P::TICK.0)));
        self.step(run, Input::Tick.into())
    }

    fn schedule_input(&mut self, run: Run, delay: Micros, input: Input) {
        self.schedule_for(run, delay, move |world, run| world.step(run, input.into()));
    }

    /// Passes an event to the core, if there is one, and executes the resulting actions.
    pub fn step(&mut self, run: Run, event: P::Event) -> SimResult {
        if self.member(run).is_none() {
            return Ok(());
        }
        self.log(run.node, || format!("<- {}", P::format_event(&event)));
        self.trace.events += 1;
        self.trace.record((self.now.0, run));
        self.note_maintenance(run);
        let actions = P::step(self, run, event)?;
        self.check_losses(run)?;
        self.check_connected(run)?;
        self.trace.record(actions.len());
        self.execute_all(run, actions)?;
        self.poll_saver(run)
    }

    /// Executes actions in order. The node may crash between two of them.
    pub fn execute_all(&mut self, run: Run, actions: Vec<P::Action>) -> SimResult {
        let crashes = self.in_fault_phase && self.rng.next_u64() % 100_000 < self.options.crash_in_step;
        let crash_before = (crashes && !actions.is_empty()).then(|| self.rng.index(actions.len()));
        for (index, action) in actions.into_iter().enumerate() {
            if crash_before == Some(index) {
                self.log(run.node, || format!("crashes before action {index} of a step"));
                self.crash(run.node);
                break;
            }
            self.log(run.node, || format!("-> {}", P::format_action(&action)));
            P::execute(self, run, action)?;
            if self.member(run).is_none() {
                break;
            }
        }
        Ok(())
    }

    /// Runs a job requested by the core. Some jobs are slow enough that elections and timeouts occur before they
    /// finish.
    pub fn build(&mut self, run: Run, job: impl BuildJob<Event = P::Event>) {
        let is_slow = self.in_fault_phase && self.rng.chance(SLOW_BUILDS);
        let delay = if is_slow {
            self.rng.millis(1, 1_000)
        } else {
            Micros(50)
        };
        self.schedule_for(run, delay, move |world, run| world.step(run, job.run()));
    }

    pub fn arm_batch_timer(&mut self, run: Run, token: TimerToken, delay: Duration) {
        self.with_member(run, |member| member.batch_timer = Some(token));
        self.schedule_for(run, delay.into(), move |world, run| {
            if world.member(run).and_then(|member| member.batch_timer) != Some(token) {
                return Ok(());
            }
            world.step(run, Input::BatchTimerFired(token).into())
        });
    }

    /// Records the outcome that an honest node reports to its clients.
    pub fn resolve(
        &mut self,
        run: Run,
        tickets: impl IntoIterator<Item = TicketId>,
        outcome: &Outcome,
    ) -> SimResult {
        if self.nodes[run.node].is_byzantine {
            return Ok(());
        }
        for ticket in tickets {
            if self.has_met_maintenance(run, ticket) {
                self.invariants.acknowledged.met_maintenance(run, ticket);
            }
            if self.may_fail(run, ticket) {
                self.invariants.acknowledged.allow_expiry(run, ticket);
            }
            if !self.resolve_handed_over(run, ticket, outcome) && !self.resolve_copy(run, ticket, outcome) {
                self.invariants.acknowledged.resolved(run, ticket, outcome)?;
            }
        }
        Ok(())
    }

    /// A client that waits for a block has not been promised anything, so a maintenance or an outage may end its wait.
    fn may_fail(&self, run: Run, ticket: TicketId) -> bool {
        let is_delayed =
            self.has_met_maintenance(run, ticket) || self.operations.running == Some(Operation::Outage);
        is_delayed && !self.invariants.acknowledged.needs_save(run, ticket)
    }

    /// Sends a message from node to node.
    pub fn transmit(&mut self, from: usize, to: usize, kind: MessageKind, message: &ClusterMessage) {
        let stream = self.network.stream(from, to);
        let arrivals = match self.network.send((from, to), kind, self.now, &mut self.rng) {
            Delivery::At(arrivals) => arrivals,
            Delivery::Lost => return,
            Delivery::Failed(event) => return P::on_link(self, from, to, event),
        };
        for (copy, time) in arrivals.into_iter().enumerate() {
            // A duplicate travels on the original's connection, which ends with the receiving process.
            let only_for = (copy > 0).then_some(self.nodes[to].runs);
            let message = message.clone();
            self.schedule_on(to, Micros(time.0 - self.now.0), move |world| {
                let receiver = world
                    .run_of(to)
                    .filter(|run| only_for.is_none_or(|number| number == run.number));
                match receiver {
                    Some(run) if world.network.carries(stream, kind) => P::receive(world, run, from, message),
                    _ => Ok(()),
                }
            });
        }
    }

    /// Queues a log write. The core is notified when the write is durable.
    pub fn persist(&mut self, run: Run, number: u64, write: LogWrite) -> SimResult {
        self.with_member(run, |member| member.queued.push((Some(number), write)));
        if self.has_bug(Bug::PersistedBeforeSync) {
            self.schedule_input(run, Micros(0), Input::Persisted(number));
        }
        self.append_to_log(run)
    }

    /// Appends the queued writes, unless a sync is in progress.
    pub(super) fn append_to_log(&mut self, run: Run) -> SimResult {
        let member = self.member(run);
        let Some(member) = member.filter(|member| member.unsynced.is_empty() && !member.queued.is_empty())
        else {
            return Ok(());
        };
        member.unsynced = take(&mut member.queued);
        if member
            .unsynced
            .iter()
            .any(|(_, write)| member.log.append(write).is_err())
        {
            return self.disk_failed(run);
        }
        self.schedule_sync(run, Self::sync_log);
        Ok(())
    }

    /// Runs `task` after the latency of a disk sync.
    pub fn schedule_sync(&mut self, run: Run, task: fn(&mut Self, Run) -> SimResult) {
        let node = &mut self.nodes[run.node];
        let slow = node.slow_sync.take_if(|_| self.rng.chance(700));
        node.slow_until = slow.map_or(node.slow_until, |latency| self.now + latency);
        let delay = slow.unwrap_or_else(|| self.rng.duration(node.sync));
        self.schedule_for(run, delay, task);
    }

    fn sync_log(&mut self, run: Run) -> SimResult {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        let (numbers, writes): (Vec<_>, Vec<_>) = take(&mut member.unsynced).into_iter().unzip();
        if member.log.sync().is_err() {
            return self.disk_failed(run);
        }
        self.invariants.durable.synced(run.node, &writes);
        P::on_log_synced(&mut self.nodes[run.node].state, &writes);
        if numbers.contains(&None) {
            self.save_synced(run)?;
        }
        let number = numbers.into_iter().flatten().last();
        if let Some(number) = number.filter(|_| !self.has_bug(Bug::PersistedBeforeSync)) {
            self.step(run, Input::Persisted(number).into())?;
        }
        self.poll_saver(run)
    }

    /// Makes all outstanding log writes durable, followed by a last save and by `last`. The node may crash in the process.
    pub fn flush_log(&mut self, run: Run, last: Option<LogWrite>) -> SimResult {
        self.sync_outstanding(run, None)?;
        self.save_at_end(run)?;
        self.sync_outstanding(run, last)
    }

    fn sync_outstanding(&mut self, run: Run, last: Option<LogWrite>) -> SimResult {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        let appended = member.unsynced.len();
        let outstanding = member.unsynced.drain(..).chain(member.queued.drain(..));
        let writes: Vec<_> = outstanding.map(|(_, write)| write).chain(last).collect();
        let written = writes[appended..]
            .iter()
            .try_for_each(|write| member.log.append(write));
        if written.and_then(|()| member.log.sync()).is_err() {
            return self.disk_failed(run);
        }
        self.invariants.durable.synced(run.node, &writes);
        self.save_synced(run)
    }

    /// Begins a graceful shutdown of a member. Submissions still reach the core until the front end is closed.
    pub fn halt(&mut self, run: Run) -> SimResult {
        if self.member(run).is_none() {
            return Ok(());
        }
        let delay = self.rng.millis(0, 50);
        self.schedule_input(run, delay, Input::AllSubmitted);
        self.step(run, Input::Halt.into())
    }

    /// Completes a graceful shutdown and schedules the restart.
    pub fn exit(&mut self, run: Run) {
        self.invariants.acknowledged.run_ended(run);
        self.nodes[run.node].process = None;
        // After a fast restart, the leader may still hold the envelopes that the node has saved.
        let (min, max) = self.rng.pick(&[(1, 20), (50, 2_000)]);
        let delay = self.rng.millis(min, max);
        self.schedule_start(run.node, delay);
    }
}
