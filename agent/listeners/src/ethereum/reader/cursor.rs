//! The cursor, with enough history to handle reorganisations.

use alloy_primitives::B256;
use prost::Message;

use crate::ethereum::blocks::Blocks;

/// Deepest reorganisation that is handled. Ethereum finalizes after 64 to 96 blocks.
pub(super) const DEPTH: u64 = 256;

/// How far the listener has read.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Cursor {
    /// The first unread block.
    #[prost(uint64, tag = "1")]
    pub(crate) next: u64,
    /// The most recent blocks, in the groups in which they were read.
    #[prost(message, repeated, tag = "2")]
    pub(crate) groups: Vec<Group>,
    /// The first block number of each group that was removed and has not been replaced yet.
    #[prost(uint64, repeated, tag = "3")]
    pub(crate) taken_back: Vec<u64>,
}

/// Blocks that were read together.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Group {
    #[prost(uint64, tag = "1")]
    pub(crate) first: u64,
    /// Hash of the group's last block.
    #[prost(bytes = "vec", tag = "2")]
    pub(crate) end: Vec<u8>,
}

impl Cursor {
    /// Returns whether blocks with this parent hash extend the last group.
    pub(super) fn is_followed_by(&self, before: &B256) -> bool {
        self.groups
            .last()
            .is_none_or(|group| group.end == before.as_slice())
    }

    /// Adds the next blocks. Returns the first blocks of groups that are no longer needed: those that were removed, and
    /// those that are too old for a reorganisation.
    pub(super) fn add(&mut self, blocks: &Blocks) -> Vec<u64> {
        let mut past = std::mem::take(&mut self.taken_back);
        past.retain(|first| *first != blocks.first);
        self.next = blocks.last + 1;
        self.groups.push(Group {
            first: blocks.first,
            end: blocks.end.to_vec(),
        });
        // A group is old only if the next group also starts that far back.
        let is_old = |after: &Group| after.first + DEPTH <= blocks.last;
        let old = self
            .groups
            .iter()
            .skip(1)
            .take_while(|after| is_old(after))
            .count();
        past.extend(self.groups.drain(..old).map(|group| group.first));
        past
    }

    /// Removes the last group, and returns its first block, where reading continues.
    pub(super) fn take_back(&mut self) -> Option<u64> {
        let first = self.groups.pop()?.first;
        self.next = first;
        self.taken_back.push(first);
        Some(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn blocks(first: u64, last: u64) -> Blocks {
        Blocks {
            first,
            last,
            before: B256::ZERO,
            end: B256::with_last_byte(1),
            events: Vec::new(),
        }
    }

    #[test]
    fn only_groups_within_reorganisation_depth_are_kept() {
        let mut cursor = Cursor::default();
        assert!(cursor.add(&blocks(0, 999)).is_empty());
        assert!(cursor.add(&blocks(1000, 1000)).is_empty());
        for number in 1001..1000 + DEPTH {
            assert!(cursor.add(&blocks(number, number)).is_empty(), "{number}");
        }
        let number = 1000 + DEPTH;
        assert_eq!(cursor.add(&blocks(number, number)), [0]);
        assert_eq!(cursor.groups.len() as u64, DEPTH + 1);
    }

    #[test]
    fn removed_groups_are_tracked_until_replaced() {
        let mut cursor = Cursor::default();
        for number in 0..4 {
            cursor.add(&blocks(number, number));
        }
        assert_eq!((cursor.take_back(), cursor.take_back()), (Some(3), Some(2)));
        assert_eq!((cursor.next, &cursor.taken_back[..]), (2, &[3, 2][..]));
        assert_eq!(cursor.add(&blocks(2, 5)), [3]);
        assert_eq!((cursor.next, cursor.taken_back.len()), (6, 0));
    }

    /// The encoding is stored on agents' disks.
    #[test]
    fn encoding_is_stable() {
        let mut cursor = Cursor::default();
        cursor.add(&blocks(5, 7));
        let hash = format!("{}01", "00".repeat(31));
        assert_eq!(
            hex::encode(cursor.encode_to_vec()),
            format!("0808122408051220{hash}")
        );
        assert_eq!(Cursor::decode(&cursor.encode_to_vec()[..]), Ok(cursor));
    }
}
