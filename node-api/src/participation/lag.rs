//! Decides when a lagging node has stalled. Used by nodes to check themselves, and by tools to compare nodes.

use std::time::Duration;

/// A lagging node counts as stalled after this long without a new block. On a busy channel, some blocks are always in
/// flight.
const STALLED_TIME_MIN: Duration = Duration::from_mins(1);

/// Describes the problem if a node that lacks `missing` blocks has stalled. `since_block` is the time since its last
/// block. Returns `None` if the node is catching up.
pub fn stalled(missing: u64, since_block: Duration) -> Option<String> {
    let is_stalled = missing > 0 && since_block >= STALLED_TIME_MIN;
    is_stalled.then(|| {
        let (blocks, are) = if missing == 1 {
            ("block", "is")
        } else {
            ("blocks", "are")
        };
        let time = format_duration(since_block);
        format!(
            "{missing} {blocks} that other nodes have {are} missing on this node, and no block has arrived for {time}"
        )
    })
}

fn format_duration(time: Duration) -> String {
    match time.as_secs() / 60 {
        minutes @ 0..120 => format!("{minutes} min"),
        minutes => format!("{} h", minutes / 60),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_reported_only_after_stalling() {
        let minutes = Duration::from_mins;
        assert_eq!(stalled(0, minutes(500)), None);
        assert_eq!(stalled(900, Duration::from_secs(59)), None);
        let message = |missing, time| stalled(missing, time).unwrap();
        assert_eq!(
            message(1, minutes(1)),
            "1 block that other nodes have is missing on this node, and no block has arrived for 1 min"
        );
        assert!(message(62, minutes(119)).ends_with("for 119 min"));
        assert!(message(62, minutes(180)).ends_with("for 3 h"));
    }
}
