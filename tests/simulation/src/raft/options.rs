//! Simulation parameters drawn at random from the seed. Changing the order of the draws changes the meaning of every
//! seed.

use std::time::Duration;

use configtx::genesis::{Consensus, genesis_block};
use consensus::raft::Limits;
use protos::duration::GoDuration;
use protos::wire::common::Block;
use protos::wire::etcdraft::{self, ConfigMetadata, Consenter};
use protos::wire::orderer::BatchSize;

use super::faults::{DataLoss, Wipe};
use super::limits::TIGHT_ENVELOPE_BYTES;
use super::{NODES, TICK_MILLIS};
use crate::kernel::material::address;
use crate::kernel::{Fault, LinkQuality, Material, Micros, Operation, Options, Rng, Triggers};

const WIPES: [Wipe; 7] = [
    Wipe::Log,
    Wipe::All,
    Wipe::All,
    Wipe::AllAndLateJoin,
    Wipe::Entries,
    Wipe::LogTail,
    Wipe::LedgerTail,
];

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub(super) struct RaftOptions {
    pub(super) channel: ChannelOptions,
    /// Mean interval between multi-step operations.
    pub(super) operations: Option<Micros>,
    /// Rate at which a starting node runs the previous release, per mille.
    pub(super) previous_release: u64,
    /// Rate at which pulled blocks are forged or withheld, per mille.
    pub(super) bad_sources: u64,
    /// Partitions block only Raft messages, so a member's ledger can get far ahead of its log.
    pub(super) fetches_cross_partitions: bool,
    /// Simulated blocks are small, so a leader sends snapshots only if it retains far less than a real node.
    pub(super) retained_log_bytes: usize,
    pub(super) limits: Limits,
    pub(super) eviction_suspicion: Duration,
    /// Rate at which a ledger write stalls, per mille.
    pub(super) ledger_stalls: u64,
    /// Envelopes and Raft messages reach the size limits.
    pub(super) has_tight_limits: bool,
    /// Config updates during the fault phase also change the election timeout.
    pub(super) changes_timeouts: bool,
    /// Members notice that a process has died.
    pub(super) detects_crashes: bool,
    /// Mean interval between false reports that the leader is lost.
    pub(super) false_alarms: Option<Micros>,
    /// The nodes that run with `CutWhenIdle`.
    pub(super) cut_when_idle: [bool; NODES],
    pub(super) min_cut_interval: Duration,
    pub(super) scenarios: Scenarios,
}

/// The scenarios that run after healing.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the scenarios are independent")]
pub(super) struct Scenarios {
    pub(super) add_member: bool,
    pub(super) remove_member: bool,
    pub(super) restart_members: bool,
    pub(super) lasting_fault: bool,
    pub(super) stay_connected: bool,
    pub(super) change_type: bool,
    /// Runs unless the consensus type changes.
    pub(super) force_recovery: bool,
    pub(super) verify_as_client: bool,
}

#[derive(Debug)]
pub(super) struct ChannelOptions {
    pub(super) raft: etcdraft::Options,
    batch_size: BatchSize,
    batch_timeout: Micros,
}

pub(super) fn draw(rng: &mut Rng) -> (Options<DataLoss>, Triggers<DataLoss>, RaftOptions) {
    let members = rng.pick(&[1, 2, 3, 3, 3, 3, 3, 4, 5, 5]);
    // Short timeouts cause elections with several candidates.
    let election_ticks = rng.pick(&[2, 3, 3, 4, 5, 7, 10]);
    let membership = rng.chance(600);
    let fault_duration = rng.millis(8_000, 25_000);
    let mut channel = ChannelOptions::draw(rng, election_ticks);
    let has_tight_limits = channel.maybe_tighten(&mut rng.fork());
    let links = draw_links(rng);
    let sync = (Micros(100), Micros::millis(rng.pick(&[1, 10, 150])));
    let slow_disks = rng.chance(300).then_some(Micros::secs(3));
    let clock_drift = rng.maybe_rate(500, 250);
    let crashes = rng.maybe_interval(600, 1_000, 8_000);
    let crash_in_step = rng.maybe_rate(400, 200);
    let crash_after_vote = rng.maybe_rate(400, 400);
    let partitions = rng.maybe_interval(600, 1_000, 8_000);
    let pauses = rng.maybe_interval(300, 1_000, 8_000);
    let halts = rng.maybe_interval(450, 1_000, 8_000);
    let wipe = Fault::Protocol(DataLoss::Wipe(rng.pick(&WIPES)));
    let wipes = rng.maybe_interval(450, 1_000, 5_000);
    let restores = rng.maybe_interval(400, 300, 4_000);
    let removals = rng.maybe_interval(300, 1_000, 8_000);
    let mut faults = vec![
        (Fault::Crash, crashes),
        (Fault::PowerLoss, rng.maybe_interval(150, 4_000, 12_000)),
        (Fault::Partition, partitions),
        (Fault::Pause, pauses),
        (Fault::Halt, halts),
        (Fault::Isolate, rng.maybe_interval(600, 500, 4_000)),
        (wipe, wipes),
        (Fault::Protocol(DataLoss::RemoveChannel), removals),
        (Fault::Protocol(DataLoss::RestoreDisk), restores),
        (Fault::SlowDisk, slow_disks),
    ];
    let mut triggers = Triggers::default();
    if rng.chance(600) {
        triggers = draw_triggers(rng, wipe);
        // Protocol events need a cluster that is mostly able to make progress.
        faults.retain(|(fault, _)| matches!(fault, Fault::Isolate) || rng.chance(250));
    }
    let fetches_cross_partitions = rng.chance(350);
    if fetches_cross_partitions {
        faults.push((Fault::BlockInbound, rng.maybe_interval(800, 2_000, 10_000)));
    }
    let updates = rng.maybe_interval(600, 500, 4_000);
    let operations = rng.maybe_interval(700, 1_000, 8_000).filter(|_| membership);
    let previous_release = rng.maybe_rate(300, 700);
    let mut scenarios = draw_scenarios(rng, membership);
    let mut timing = Rng::new(rng.fork().next_u64());
    faults.push((Fault::SlowSync, timing.maybe_interval(150, 2_000, 8_000)));
    scenarios.stay_connected = timing.chance(700);
    let mut operator = Rng::new(timing.fork().next_u64());
    let common = Options {
        members,
        fault_duration,
        faults,
        links,
        sync,
        clock_drift,
        crash_in_step,
        crash_after_vote,
        updates,
        membership,
        maintenance: operator.maybe_interval(200, 500, 3_000),
        operation: Operation::draw(&mut operator),
        burst_interval: rng.millis(5, 400),
        burst_max: rng.between(1, 8),
        broadcasts: None,
        repeats: rng.maybe_rate(500, 150),
    };
    let mut side = rng.fork();
    let idle_cutters = side.pick(&[0, 0, 500, 1_000]);
    let detects_crashes = side.chance(600);
    let false_alarms = side.maybe_interval(400, 200, 4_000);
    let cut_when_idle = std::array::from_fn(|_| side.chance(idle_cutters));
    scenarios.force_recovery = side.chance(300);
    let min_cut_interval = Duration::from_millis(side.pick(&[0, 20, 500]));
    (scenarios.restart_members, scenarios.lasting_fault) = (side.chance(400), side.chance(500));
    let raft = RaftOptions {
        changes_timeouts: timing.chance(250),
        detects_crashes,
        false_alarms,
        cut_when_idle,
        min_cut_interval,
        channel,
        operations,
        previous_release,
        bad_sources: rng.maybe_rate(300, 300),
        fetches_cross_partitions,
        retained_log_bytes: rng.pick(&[0, 20_000, 2 << 20]),
        limits: draw_limits(rng),
        eviction_suspicion: Duration::from_millis(rng.pick(&[1, 4_000, 4_000, 20_000])),
        ledger_stalls: rng.maybe_rate(400, 25),
        has_tight_limits,
        scenarios,
    };
    (common, triggers, raft)
}

/// The other scenarios are drawn from separate generators.
fn draw_scenarios(rng: &mut Rng, membership: bool) -> Scenarios {
    Scenarios {
        add_member: membership && rng.chance(400),
        remove_member: membership && rng.chance(500),
        restart_members: false,
        lasting_fault: false,
        stay_connected: false,
        change_type: rng.chance(300),
        force_recovery: false,
        verify_as_client: rng.chance(200),
    }
}

fn draw_links(rng: &mut Rng) -> LinkQuality {
    LinkQuality {
        delay: (Micros(200), Micros::millis(rng.pick(&[2, 20, 200, 400]))),
        loss: rng.maybe_rate(500, 100),
        duplicates: rng.maybe_rate(400, 80),
        breaks: rng.maybe_rate(500, 60),
    }
}

fn draw_triggers(rng: &mut Rng, wipe: Fault<DataLoss>) -> Triggers<DataLoss> {
    let erase = Fault::Protocol(DataLoss::Wipe(Wipe::All));
    let triggered = [
        Fault::Isolate,
        Fault::Isolate,
        erase,
        erase,
        wipe,
        Fault::Crash,
        Fault::Halt,
    ];
    Triggers::draw(rng, &triggered)
}

/// Each limit is its default, 1, or a value that a few blocks reach.
fn draw_limits(rng: &mut Rng) -> Limits {
    let mut limits = Limits::default();
    limits.history_requests = rng.fork().pick(&[20, 100, limits.history_requests]);
    for (limit, small) in [
        (&mut limits.open_writes, 3),
        (&mut limits.open_bytes, 10_000),
        (&mut limits.leader_backlog_bytes, 20_000),
        (&mut limits.backlog_bytes, 40_000),
        (&mut limits.committed_bytes, 10_000),
        (&mut limits.pending_bytes, 20_000),
        (&mut limits.checkpoint_bytes, 20_000),
        (&mut limits.catch_up_factor, 2),
        (&mut limits.checks, 4),
        (&mut limits.unsynced_bytes, 20_000),
        (&mut limits.held_readies, 8),
        (&mut limits.forwarded_factor, 2),
    ] {
        *limit = rng.pick(&[1, small, *limit, *limit]);
    }
    limits.transfers = rng.between_u32(1, limits.transfers);
    if rng.chance(200) {
        limits.pending_timeout = Duration::from_millis(rng.pick(&[1, 3_000]));
    }
    limits.kept_blocks = rng.between(1, limits.kept_blocks);
    let mut sweeps = rng.fork();
    limits.sweep_interval = Duration::from_millis(sweeps.pick(&[1, 500, 3_000, 30_000]));
    limits.sweep_bytes = sweeps.pick(&[1, 5_000, limits.sweep_bytes]);
    limits.large_append_bytes = rng.fork().pick(&[1, 5_000, limits.large_append_bytes]);
    limits.stable_ticks = rng.between_u32(1, limits.stable_ticks);
    limits
}

fn one_or_between(rng: &mut Rng, low: u32, high: u32) -> u32 {
    if rng.chance(100) {
        1
    } else {
        rng.between_u32(low, high)
    }
}

impl ChannelOptions {
    fn draw(rng: &mut Rng, election_tick: u32) -> Self {
        Self {
            raft: etcdraft::Options {
                tick_interval: format!("{TICK_MILLIS}ms"),
                election_tick,
                heartbeat_tick: if rng.chance(800) {
                    1
                } else {
                    2.min(election_tick - 1)
                },
                max_inflight_blocks: rng.between_u32(1, 6),
                snapshot_interval_size: if rng.chance(600) {
                    one_or_between(rng, 1_000, 20_000)
                } else {
                    0
                },
            },
            batch_size: BatchSize {
                max_message_count: rng.between_u32(1, 12),
                absolute_max_bytes: 64_000,
                preferred_max_bytes: one_or_between(rng, 500, 6_000),
            },
            batch_timeout: Micros::millis(one_or_between(rng, 20, 500).into()),
        }
    }

    /// Lowers the envelope size limit in some seeds. In half of those seeds, blocks and batches of entries may also
    /// reach that limit.
    fn maybe_tighten(&mut self, rng: &mut Rng) -> bool {
        if !rng.chance(200) {
            return false;
        }
        self.batch_size.absolute_max_bytes = TIGHT_ENVELOPE_BYTES;
        if rng.chance(500) {
            self.batch_size.preferred_max_bytes = TIGHT_ENVELOPE_BYTES;
            self.batch_size.max_message_count *= 4;
        }
        true
    }

    pub(super) fn genesis(&self, members: &[usize]) -> Block {
        let material = Material::get();
        let consenter = |&node: &usize| Consenter {
            host: address(node).host().to_owned(),
            port: address(node).port().into(),
            client_tls_cert: material.tls[node][0].clone(),
            server_tls_cert: material.tls[node][0].clone(),
        };
        let mut profile = material.profile.clone();
        profile.orderer.consensus = Consensus::Etcdraft(ConfigMetadata {
            consenters: members.iter().map(consenter).collect(),
            options: Some(self.raft.clone()),
        });
        profile.orderer.batch_timeout = GoDuration::from_std(Duration::from_micros(self.batch_timeout.0));
        profile.orderer.batch_size = self.batch_size;
        genesis_block(&profile, material.channel.as_str(), [7; 24], Material::now()).expect("a genesis block")
    }
}
