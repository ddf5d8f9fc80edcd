//! Warnings about fault tolerance and about the settings of BFT channels.

use configtx::validator::consenters::entries;
use configtx::{Bundle, bft};
use prost::Message as _;
use protos::wire::orderer::smartbft::Options;

/// The default limit on messages between members that run Fabric or Ordain 0.1.
const MESSAGE_BYTES_MAX: u64 = 100 << 20;

/// The advice that accompanies the [`oversized_new_view`] warning.
pub const NEW_VIEW_ADVICE: &str = "if the channel has such members, lower AbsoluteMaxBytes (ordain config set-batch \
                                   --absolute-bytes), or raise their General.MaxRecvMsgSize and MaxSendMsgSize";

/// Returns a warning if the largest `NewView` of a BFT channel exceeds the default message limit of older members.
pub fn oversized_new_view(config: &Bundle) -> Option<String> {
    let bytes = new_view_bytes(config);
    // Headers and signatures add to the size of the blocks.
    (bytes >= MESSAGE_BYTES_MAX).then(|| {
        format!(
            "a view change may require a message of about {} MiB (2 x quorum x AbsoluteMaxBytes), and \
             members that run Fabric or Ordain 0.1 accept at most {} MiB by default",
            bytes >> 20,
            MESSAGE_BYTES_MAX >> 20
        )
    })
}

/// Each member of a quorum contributes its last decision and a proposal in flight.
fn new_view_bytes(config: &Bundle) -> u64 {
    let orderer = config.orderer();
    if !orderer.is_bft() {
        return 0;
    }
    let blocks = 2 * bft::quorum(orderer.consenters.len()) as u64;
    blocks.saturating_mul(orderer.batch_size.absolute_max_bytes.into())
}

/// Returns warnings about the settings that an update changes, except [`reduced_tolerance`].
pub(super) fn warnings(old: &Bundle, new: &Bundle) -> Vec<String> {
    let mut warnings = Vec::new();
    if new_view_bytes(new) > new_view_bytes(old) {
        warnings.extend(oversized_new_view(new).map(|what| format!("{what}; {NEW_VIEW_ADVICE}")));
    }
    if is_unprotected(new) && !is_unprotected(old) {
        warnings.push("BFT with fewer than four consenters cannot tolerate any faulty nodes".to_owned());
    }
    if old.orderer().is_bft() && new.orderer().is_bft() {
        warnings.extend(without_effect(old, new));
    }
    warnings
}

/// Returns a warning if `end` tolerates fewer failures than `start`. Pass the two ends of a plan, not those of a step:
/// a replacement raises the tolerance only until it removes the old node.
pub fn reduced_tolerance(start: &Bundle, end: &Bundle) -> Option<String> {
    let (before, after) = (tolerated_faults(start), tolerated_faults(end));
    (after < before).then(|| {
        format!(
            "fault tolerance will decrease: the channel will tolerate the failure of {after} of {} consenters, down \
             from {before} of {}",
            entries(end).len(),
            entries(start).len()
        )
    })
}

fn tolerated_faults(config: &Bundle) -> usize {
    let consenters = entries(config).len();
    if config.orderer().is_bft() {
        bft::faulty_max(consenters)
    } else {
        consenters.saturating_sub(1) / 2
    }
}

fn is_unprotected(config: &Bundle) -> bool {
    let orderer = config.orderer();
    orderer.is_bft() && bft::faulty_max(orderer.consenters.len()) == 0
}

fn without_effect(old: &Bundle, new: &Bundle) -> Vec<String> {
    let (old, new) = (old.orderer(), new.orderer());
    let [before, after] = [old, new].map(|orderer| {
        let options = Options::decode(orderer.consensus_type.metadata.clone());
        options.unwrap_or_default()
    });
    let (count, bytes) = (
        "MaxMessageCount: ordain config set-batch --max-messages",
        "AbsoluteMaxBytes: ordain config set-batch --absolute-bytes",
    );
    let (old_size, new_size) = (old.batch_size, new.batch_size);
    let settings = [
        (
            before.request_batch_max_count != after.request_batch_max_count,
            "RequestBatchMaxCount",
            count,
        ),
        (
            before.request_batch_max_bytes != after.request_batch_max_bytes,
            "RequestBatchMaxBytes",
            bytes,
        ),
        (
            // `PreferredMaxBytes` must be lowered together with the absolute limit, so that case is not reported.
            old_size.preferred_max_bytes != new_size.preferred_max_bytes
                && old_size.absolute_max_bytes == new_size.absolute_max_bytes,
            "PreferredMaxBytes",
            bytes,
        ),
        (
            old.batch_timeout != new.batch_timeout,
            "BatchTimeout",
            "RequestBatchMaxInterval: ordain config set-options RequestBatchMaxInterval=TIME",
        ),
    ];
    let changed = settings.into_iter().filter(|(is_changed, ..)| *is_changed);
    changed
        .map(|(_, name, instead)| {
            format!("{name} has no effect on a BFT channel; blocks are limited by {instead}")
        })
        .collect()
}
