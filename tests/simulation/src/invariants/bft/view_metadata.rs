//! Sequence, view and decision count in the block metadata advance without gaps.
//!
//! Source: `docs/spec/bft.md` §1.4.

use protos::wire::common::Block;
use protos::wire::smartbftprotos::ViewMetadata;

use crate::invariants::Violation;

/// Checks the metadata of a block against that of its predecessor.
pub fn check(block: &Block, before: &ViewMetadata, own: &ViewMetadata) -> Result<(), Violation> {
    let number = block.header.as_ref().map_or(0, |header| header.number);
    let decisions = if own.view_id == before.view_id && before.latest_sequence > 0 {
        before.decisions_in_view + 1
    } else {
        0
    };
    let expected = ViewMetadata {
        view_id: own.view_id.max(before.view_id),
        latest_sequence: before.latest_sequence + 1,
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
    use protos::BlockNumber;

    use super::*;

    #[test]
    fn gaps_are_reported() {
        let metadata = |view_id, latest_sequence, decisions_in_view| ViewMetadata {
            view_id,
            latest_sequence,
            decisions_in_view,
            ..ViewMetadata::default()
        };
        let block = |number| protos::block::next(BlockNumber(number), &[0; 32], Vec::new());
        let check = |before, own: ViewMetadata| check(&block(own.latest_sequence), &before, &own);
        assert_eq!(check(metadata(0, 0, 0), metadata(0, 1, 0)), Ok(()));
        assert_eq!(check(metadata(0, 1, 0), metadata(0, 2, 1)), Ok(()));
        assert_eq!(check(metadata(0, 2, 1), metadata(4, 3, 0)), Ok(()));
        assert!(check(metadata(0, 2, 1), metadata(0, 3, 0)).is_err());
        assert!(check(metadata(1, 2, 1), metadata(0, 3, 0)).is_err());
        assert!(check(metadata(0, 2, 1), metadata(1, 3, 2)).is_err());
    }
}
