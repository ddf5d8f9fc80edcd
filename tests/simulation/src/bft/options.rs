//! Simulation parameters drawn at random from the seed. Changing the order of the draws changes the meaning of every
//! seed.

use configtx::bft::faulty_max;
use consensus::bft::Limits;
use consensus::bft::core::HistoryLimits;
use protos::wire::orderer::{BatchSize, smartbft};

use super::config::Settings;
use super::data_loss::Wipe;
use super::faults::BftFault;
use crate::kernel::{Fault, LinkQuality, Material, Micros, Operation, Options, Rng};

/// Rate at which each setting takes its smallest valid value.
const SMALLEST_RATE: u64 = 40;
/// An auto-remove timeout that no run reaches, in milliseconds.
const NO_REMOVAL: u64 = 24 * 3_600_000;

#[derive(Debug)]
pub(super) struct BftOptions {
    /// The number of Byzantine members. The rest of the fault budget f is available for members that have lost data.
    pub(super) byzantine: usize,
    /// Whether the faults stay the same for many timeouts: the adversary keeps one plan, and one minority is cut off most of
    /// the time. Faults that keep changing cancel each other's effects.
    pub(super) is_steady: bool,
    pub(super) settings: Settings,
    /// No config block fits into a batch.
    pub(super) has_small_batches: bool,
    /// Minimum and maximum time to validate a proposal.
    pub(super) validation: (Micros, Micros),
    /// The kinds of data loss. Empty in seeds without data loss.
    pub(super) wipes: Vec<Wipe>,
    /// Seeds with pruning always use a small common window, because only older blocks are pruned.
    pub(super) history: HistoryLimits,
    /// Whether a Byzantine node floods a member at the end of the fault phase.
    pub(super) flood: bool,
    /// Rate of fetches that reach no source.
    pub(super) fetch_failures: u64,
    /// Rate at which a member crashes after fetching a block.
    pub(super) crash_in_fetch: u64,
    pub(super) limits: Limits,
    pub(super) origin: Origin,
    /// The message size limit in the nodes' own settings.
    pub(super) receive_bytes_max: usize,
}

/// The state in which the channel begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// The genesis block has the type BFT.
    Genesis,
    /// The channel has migrated from Raft, and orders immediately.
    Migrated,
    /// The channel has migrated from Raft and is still in maintenance mode. Its nodes have saved envelopes.
    Migrating,
}

impl Origin {
    fn draw(rng: &mut Rng, allows_updates: bool) -> Self {
        match (rng.chance(200), allows_updates && rng.fork().chance(600)) {
            (false, _) => Self::Genesis,
            (true, false) => Self::Migrated,
            (true, true) => Self::Migrating,
        }
    }
}

pub(super) fn draw(rng: &mut Rng) -> (Options<BftFault>, BftOptions) {
    let is_steady = rng.chance(200);
    // "Calm" seeds inject data loss but few other faults, because most other faults cause a view change, which ends a
    // recovery early.
    let is_fault_free = !is_steady && rng.chance(150);
    let members = draw_members(rng, is_steady, is_fault_free);
    let tolerated = faulty_max(members);
    let updates = rng.maybe_interval(if is_steady { 0 } else { 600 }, 800, 5_000);
    let mut settings = draw_settings(rng);
    // A config block does not fit into a small batch.
    let has_small_batches = updates.is_none() && rng.chance(600);
    if has_small_batches {
        settings.batch = draw_small_batch(rng);
        let largest = Material::get().envelopes.iter().map(|one| one.len() as u64).max();
        settings.options.request_max_bytes = rng.pick(&[0, largest.unwrap_or(0)]);
    }
    let (byzantine, fault_duration) = if is_steady {
        // Several consecutive view changes must fit into the fault phase.
        settings.options.view_change_timeout = millis(rng.between(1_500, 2_500));
        (tolerated, rng.millis(15_000, 30_000))
    } else if is_fault_free {
        (rng.index(tolerated), rng.millis(10_000, 20_000))
    } else {
        let byzantine = rng.index(tolerated + 1).max(rng.index(tolerated + 1));
        (byzantine, rng.millis(6_000, 20_000))
    };
    let links = LinkQuality {
        delay: (Micros(200), Micros::millis(rng.pick(&[2, 20, 150, 400]))),
        loss: rng.maybe_rate(500, 100),
        duplicates: rng.maybe_rate(400, 80),
        breaks: rng.maybe_rate(300, 40),
    };
    let sync = (Micros(100), Micros::millis(rng.pick(&[1, 10, 100])));
    let validation = (Micros(50), Micros::millis(rng.pick(&[1, 50])));
    let clock_drift = rng.maybe_rate(500, 250);
    let crash_in_step = rng.maybe_rate(400, 200);
    let crash_after_vote = rng.maybe_rate(400, 100);
    let mut faults = draw_faults(rng, is_steady);
    let membership = updates.is_some() && rng.chance(700);
    faults.retain(|_| !is_fault_free || rng.chance(250));
    let mut wipes = Vec::new();
    if is_fault_free || byzantine < tolerated && rng.chance(700) {
        wipes = draw_wipes(rng);
        let interval = Micros(fault_duration.0 / rng.pick(&[4, 4, 12]));
        faults.push((Fault::Protocol(BftFault::LoseData), Some(interval)));
    }
    let slow_syncs = Rng::new(rng.fork().next_u64()).maybe_interval(150, 2_000, 8_000);
    faults.push((Fault::SlowSync, slow_syncs.filter(|_| !is_fault_free)));
    let prunes = faults
        .iter()
        .any(|fault| matches!(fault, (Fault::Protocol(BftFault::Prune), Some(_))));
    let allows_updates = !has_small_batches && !is_steady;
    let bft = BftOptions {
        byzantine,
        is_steady,
        settings,
        has_small_batches,
        validation,
        wipes,
        history: draw_history(rng, prunes),
        flood: byzantine > 0 && rng.chance(100),
        fetch_failures: rng.pick(&[0, 300, 700]),
        crash_in_fetch: rng.maybe_rate(300, 100),
        limits: draw_limits(&mut rng.fork()),
        origin: Origin::draw(rng, allows_updates),
        receive_bytes_max: rng.pick(&[1, 2_000, 100 << 20]),
    };
    // Some channels are mostly idle, so that a recovery can complete before the next block.
    let is_quiet = rng.chance(if is_fault_free { 800 } else { 50 });
    let mut operator = Rng::new(rng.fork().next_u64());
    let maintenance_rate = if bft.origin == Origin::Migrating {
        1000
    } else {
        200
    };
    let maintenance = operator.maybe_interval(maintenance_rate, 500, 3_000);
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
        maintenance: maintenance.filter(|_| allows_updates),
        operation: Operation::draw(&mut operator).filter(|_| !has_small_batches),
        burst_interval: if is_quiet {
            rng.millis(1_500, 4_000)
        } else {
            rng.millis(50, 800)
        },
        burst_max: rng.between(1, 6) + if has_small_batches { 4 } else { 0 },
        broadcasts: Some(rng.pick(&[0, 300, 1000])),
        repeats: rng.maybe_rate(500, 150),
    };
    (common, bft)
}

fn draw_history(rng: &mut Rng, prunes: bool) -> HistoryLimits {
    if prunes || rng.chance(500) {
        HistoryLimits::new(rng.pick(&[1, 4_000, 20_000]), rng.pick(&[0, 4, 40]))
    } else {
        HistoryLimits::default()
    }
}

/// Each limit is its default, or occasionally its smallest value.
fn draw_limits(rng: &mut Rng) -> Limits {
    let mut limits = Limits::default();
    for (limit, smallest) in [
        (&mut limits.validations, 1),
        (&mut limits.kept_messages, 2),
        (&mut limits.share_bytes, 1),
        (&mut limits.assists, 1),
    ] {
        *limit = rng.pick(&[smallest, *limit, *limit, *limit]);
    }
    for limit in [
        &mut limits.open_writes,
        &mut limits.startup_ticks,
        &mut limits.behind_ticks,
        &mut limits.stall_ticks,
        &mut limits.undecided_ticks,
        &mut limits.handover_ticks,
        &mut limits.state_request_ticks,
        &mut limits.backoff_ticks,
    ] {
        *limit = draw_limit(rng, *limit, *limit);
    }
    limits
}

/// Returns a value in `low..=high`, or occasionally 1 or another value below that range.
fn draw_limit(rng: &mut Rng, low: u64, high: u64) -> u64 {
    match rng.between(0, 999) / SMALLEST_RATE {
        0 => 1,
        1 => rng.between(1, low),
        _ => rng.between(low, high),
    }
}

fn draw_wipes(rng: &mut Rng) -> Vec<Wipe> {
    let kinds = [Wipe::Log, Wipe::All, Wipe::RestoreDisk, Wipe::RestoreDisk];
    if rng.chance(400) {
        kinds.to_vec()
    } else {
        vec![rng.pick(&kinds)]
    }
}

/// Returns limits under which a batch reaches its size limit before its count limit. BFT allows no size limit below
/// 10,240 bytes.
fn draw_small_batch(rng: &mut Rng) -> BatchSize {
    BatchSize {
        max_message_count: 20,
        absolute_max_bytes: rng.between_u32(9_500, 14_000).max(10_240),
        preferred_max_bytes: 10_000,
    }
}

/// Returns the recurring faults other than data loss, with their mean intervals.
fn draw_faults(rng: &mut Rng, is_steady: bool) -> Vec<(Fault<BftFault>, Option<Micros>)> {
    let cut_offs = if is_steady { 900 } else { 50 };
    vec![
        (Fault::Crash, rng.maybe_interval(600, 1_000, 8_000)),
        (Fault::PowerLoss, rng.maybe_interval(200, 3_000, 12_000)),
        (Fault::Partition, rng.maybe_interval(500, 1_000, 8_000)),
        (Fault::Pause, rng.maybe_interval(300, 1_000, 8_000)),
        (Fault::Halt, rng.maybe_interval(400, 1_000, 8_000)),
        (Fault::SlowDisk, rng.maybe_interval(300, 1_000, 6_000)),
        (
            Fault::Protocol(BftFault::Prune),
            rng.maybe_interval(200, 1_000, 4_000),
        ),
        (
            Fault::Protocol(BftFault::Filter),
            rng.maybe_interval(600, 1_000, 6_000),
        ),
        (
            Fault::Protocol(BftFault::CutOffMinority),
            rng.maybe_interval(cut_offs, 500, 4_000),
        ),
        (
            Fault::Protocol(BftFault::Resign),
            rng.maybe_interval(200, 300, 3_000),
        ),
    ]
}

/// Large groups are slow to simulate, so they are rare. Steady seeds and some calm seeds prefer groups with several faulty
/// members.
fn draw_members(rng: &mut Rng, is_steady: bool, is_calm: bool) -> usize {
    let large = 8 + rng.index(3);
    if is_steady || is_calm && rng.chance(300) {
        rng.pick(&[4, 5, 7, 7, 7, 7, 7, large])
    } else if !is_calm && rng.chance(2 * SMALLEST_RATE) {
        1 + rng.index(3)
    } else {
        rng.pick(&[4, 4, 4, 4, 4, 4, 4, 4, 4, 4, 5, 5, 6, 7, 7, 7, 7, large])
    }
}

fn millis(millis: u64) -> String {
    format!("{millis}ms")
}

/// Timeouts are short, so that a short simulation covers many events. Some timeouts are short enough to depose honest
/// leaders.
pub(super) fn draw_settings(rng: &mut Rng) -> Settings {
    let shortest = rng.pick(&[500, 1_500, 1_500]);
    let complain_timeout = draw_limit(rng, shortest, 4_000);
    let forward_timeout = draw_limit(rng, 500, 1_500).min(complain_timeout);
    let view_change_timeout = draw_limit(rng, shortest + 500, 5_000);
    let resend_interval = draw_limit(rng, 500, 1_500).min(view_change_timeout);
    let pool_size = rng.pick(&[40, 400]);
    Settings {
        batch: BatchSize {
            max_message_count: rng.between_u32(1, 12),
            // A config block that lists ten members must fit.
            absolute_max_bytes: rng.between_u32(120_000, 200_000),
            preferred_max_bytes: 10_000,
        },
        options: smartbft::Options {
            request_batch_max_interval: millis(draw_limit(rng, 10, 300)),
            request_pool_size: draw_limit(rng, pool_size, pool_size),
            request_forward_timeout: millis(forward_timeout),
            request_complain_timeout: millis(complain_timeout),
            request_auto_remove_timeout: millis(
                draw_limit(rng, NO_REMOVAL, NO_REMOVAL).max(complain_timeout),
            ),
            view_change_resend_interval: millis(resend_interval),
            view_change_timeout: millis(view_change_timeout),
            leader_heartbeat_timeout: millis(draw_limit(rng, shortest, 4_000)),
            leader_heartbeat_count: draw_limit(rng, 3, 6),
            collect_timeout: millis(draw_limit(rng, 250, 1_000)),
            sync_on_start: rng.chance(300),
            speed_up_view_change: rng.chance(300),
            ..configtx::genesis::bft_options()
        },
    }
}
