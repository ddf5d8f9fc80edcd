//! Sequence, view and decision count in the block metadata advance without gaps.
//!
//! Source: `docs/spec/bft.md` §1.4. The sequence counts the blocks since BFT began, so it equals the block number unless
//! the channel has migrated from Raft.

use protos::BlockNumber;
use protos::wire::common::Block;
use protos::wire::smartbftprotos::ViewMetadata;

use crate::invariants::Violation;

/// Checks the metadata of a block against its number and the metadata of its predecessor. `first_config` is the first
/// block with a BFT config.
pub fn check(
    block: &Block,
    first_config: BlockNumber,
    before: &ViewMetadata,
    own: &ViewMetadata,
) -> Result<(), Violation> {
    let number = block.header.as_ref().map_or(0, |header| header.number);
    let decisions = if own.view_id == before.view_id && before.latest_sequence > 0 {
        before.decisions_in_view + 1
    } else {
        0
    };
    let expected = ViewMetadata {
        view_id: own.view_id.max(before.view_id),
        latest_sequence: number - first_config.0,
        decisions_in_view: decisions,
        ..ViewMetadata::default()
    };
    if *own == expected {
        return Ok(());
    }
    Err(format!(
        "view_metadata: block {number} has {own:?} after {before:?}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metadata(view_id: u64, latest_sequence: u64, decisions_in_view: u64) -> ViewMetadata {
        ViewMetadata {
            view_id,
            latest_sequence,
            decisions_in_view,
            ..ViewMetadata::default()
        }
    }

    #[test]
    fn gaps_are_reported() {
        let block = |number| protos::block::next(BlockNumber(number), &[0; 32], Vec::new());
        let check = |before, own: ViewMetadata| {
            check(&block(own.latest_sequence), BlockNumber::GENESIS, &before, &own)
        };
        assert_eq!(check(metadata(0, 0, 0), metadata(0, 1, 0)), Ok(()));
        assert_eq!(check(metadata(0, 1, 0), metadata(0, 2, 1)), Ok(()));
        assert_eq!(check(metadata(0, 2, 1), metadata(4, 3, 0)), Ok(()));
        assert!(check(metadata(0, 2, 1), metadata(0, 3, 0)).is_err());
        assert!(check(metadata(1, 2, 1), metadata(0, 3, 0)).is_err());
        assert!(check(metadata(0, 2, 1), metadata(1, 3, 2)).is_err());
    }

    #[test]
    fn sequence_must_count_blocks_since_first_bft_config() {
        let block = protos::block::next(BlockNumber(7), &[0; 32], Vec::new());
        let check = |first_config, sequence| {
            let (before, own) = (metadata(0, sequence - 1, 0), metadata(1, sequence, 0));
            check(&block, BlockNumber(first_config), &before, &own)
        };
        assert_eq!(check(0, 7), Ok(()));
        assert_eq!(check(2, 5), Ok(()));
        assert!(check(0, 5).is_err());
        assert!(check(2, 7).is_err());
    }
}
