//! Decides which segments of a channel may be pruned.

use std::time::Duration;

use ledger::Segment;
use protos::BlockNumber;

use crate::config::Window;

/// A segment file and its file system metadata.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentFile {
    pub(super) segment: Segment,
    pub(super) bytes: u64,
    /// Time since the last write.
    pub(super) age: Duration,
}

/// Another consenter of the channel.
#[derive(Clone, Debug)]
pub(super) struct Consenter {
    pub(super) address: String,
    /// The last reported height; 0 if none was reported.
    pub(super) height: u64,
    pub(super) is_reachable: bool,
}

/// Returns how many of the oldest `files` are outside the window. The newest file is always inside the window.
pub(super) fn outside(files: &[SegmentFile], window: Window) -> usize {
    let Some((newest, closed)) = files.split_last() else {
        return 0;
    };
    let mut newer_bytes = newest.bytes;
    // Search from the newest file, because a repair makes a file appear newer than its successors.
    let last = closed.iter().rposition(|file| {
        let is_outside = match window {
            Window::Time(time) => file.age >= time,
            Window::Bytes(bytes) => newer_bytes >= bytes,
            Window::Blocks(blocks) => newest.segment.end.0 - file.segment.end.0 >= blocks,
        };
        newer_bytes += file.bytes;
        is_outside
    });
    last.map_or(0, |last| last + 1)
}

/// Returns how many of the `due` oldest `files` may be pruned, and which consenters hold back the rest. Blocks that a
/// consenter lacks are kept as long as that consenter responds. If it does not respond, they are kept for one more
/// window.
pub(super) fn prunable_count(
    files: &[SegmentFile],
    due: usize,
    window: Window,
    others: &[Consenter],
) -> (usize, Option<String>) {
    let allowed = |other: &Consenter| {
        let has = files.partition_point(|file| file.segment.end <= BlockNumber(other.height));
        if other.is_reachable {
            has
        } else {
            has.max(outside(files, window.doubled()))
        }
    };
    let count = others.iter().map(allowed).fold(due, usize::min);
    let holding = others.iter().filter(|other| allowed(other) < due);
    let texts: Vec<_> = holding.map(|other| describe(other, window)).collect();
    (count, (!texts.is_empty()).then(|| texts.join("; ")))
}

fn describe(other: &Consenter, window: Window) -> String {
    let Consenter { address, height, .. } = other;
    if other.is_reachable {
        format!("{address} has only {height} blocks, so the blocks that it still needs are retained")
    } else {
        let limit = window.doubled();
        format!(
            "{address} is not responding, so blocks that it may still need are retained, up to a limit of {limit}"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns ten files, each with 10 blocks and 100 bytes. The oldest is 10 s old and the newest is 1 s old.
    fn files() -> Vec<SegmentFile> {
        let file = |index: u64| SegmentFile {
            segment: Segment {
                first: BlockNumber(10 * index),
                end: BlockNumber(10 * index + 10),
            },
            bytes: 100,
            age: Duration::from_secs(10 - index),
        };
        (0..10).map(file).collect()
    }

    fn other(height: u64, is_reachable: bool) -> Consenter {
        Consenter {
            address: "o2:7050".to_owned(),
            height,
            is_reachable,
        }
    }

    #[test]
    fn window_and_newest_file_are_always_kept() {
        let seconds = |seconds| Window::Time(Duration::from_secs(seconds));
        for (window, count) in [
            (seconds(11), 0),
            (seconds(8), 3),
            (seconds(0), 9),
            (Window::Bytes(1), 9),
            (Window::Bytes(300), 7),
            (Window::Bytes(301), 6),
            (Window::Blocks(30), 7),
            (Window::Blocks(31), 6),
            (Window::Blocks(100), 0),
        ] {
            assert_eq!(outside(&files(), window), count, "{window}");
        }
        let mut repaired = files();
        repaired[0].age = Duration::ZERO;
        assert_eq!(outside(&repaired, seconds(8)), 3);
    }

    #[test]
    fn lagging_consenter_holds_back_pruning() {
        let may_go = |others: &[Consenter]| prunable_count(&files(), 8, Window::Blocks(20), others);
        assert_eq!(may_go(&[other(80, true), other(99, false)]), (8, None));
        let (count, named) = may_go(&[other(100, true), other(29, true)]);
        assert_eq!(count, 2);
        assert!(named.unwrap().starts_with("o2:7050 has only 29 blocks"));
        let (count, named) = may_go(&[other(29, false)]);
        assert_eq!(count, 6);
        assert!(named.unwrap().starts_with("o2:7050 is not responding"));
        assert_eq!(may_go(&[other(75, false)]).0, 7);
    }
}
