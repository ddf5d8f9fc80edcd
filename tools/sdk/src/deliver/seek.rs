//! Requests for blocks: positions, ranges, options (`docs/spec/behaviour.md` §2.3).

use protos::BlockNumber;
use protos::wire::orderer::seek_info::{SeekBehavior, SeekContentType, SeekErrorResponse};
use protos::wire::orderer::{
    SeekInfo, SeekNewest, SeekNextCommit, SeekOldest, SeekPosition, SeekSpecified, seek_position,
};

/// A position in the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    /// Block 0.
    Oldest,
    /// The newest block at the time of the request.
    Newest,
    /// The block after the newest one at the time of the request. Valid only as a start position.
    NextCommit,
    /// The block with this number.
    Number(BlockNumber),
}

impl Position {
    fn to_wire(self) -> SeekPosition {
        let kind = match self {
            Self::Oldest => seek_position::Type::Oldest(SeekOldest {}),
            Self::Newest => seek_position::Type::Newest(SeekNewest {}),
            Self::NextCommit => seek_position::Type::NextCommit(SeekNextCommit {}),
            Self::Number(BlockNumber(number)) => seek_position::Type::Specified(SeekSpecified { number }),
        };
        SeekPosition { r#type: Some(kind) }
    }
}

/// The range and options of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seek {
    /// The first block.
    pub start: Position,
    /// The last block, or `None` to deliver new blocks indefinitely.
    pub stop: Option<Position>,
    /// Whether to end with `NOT_FOUND` instead of waiting when a block does not exist yet.
    pub fail_if_missing: bool,
    /// Continue with existing blocks while the channel's consensus reports an error.
    pub best_effort: bool,
    /// Omit the data of blocks, except config blocks.
    pub headers_only: bool,
}

impl Seek {
    /// Requests all blocks from `start` onwards, indefinitely.
    pub fn follow(start: Position) -> Self {
        Self {
            start,
            stop: None,
            fail_if_missing: false,
            best_effort: false,
            headers_only: false,
        }
    }

    /// Requests the blocks from `start` to `stop`, inclusive.
    pub fn range(start: Position, stop: Position) -> Self {
        Self {
            stop: Some(stop),
            ..Self::follow(start)
        }
    }

    /// Requests the block at `position`. The request fails if the block does not exist.
    pub fn one(position: Position) -> Self {
        Self {
            fail_if_missing: true,
            ..Self::range(position, position)
        }
    }

    pub(super) fn to_wire(self) -> SeekInfo {
        let for_ever = Position::Number(BlockNumber(u64::MAX));
        let behavior = if self.fail_if_missing {
            SeekBehavior::FailIfNotReady
        } else {
            SeekBehavior::BlockUntilReady
        };
        let error_response = if self.best_effort {
            SeekErrorResponse::BestEffort
        } else {
            SeekErrorResponse::Strict
        };
        let content_type = if self.headers_only {
            SeekContentType::HeaderWithSig
        } else {
            SeekContentType::Block
        };
        SeekInfo {
            start: Some(self.start.to_wire()),
            stop: Some(self.stop.unwrap_or(for_ever).to_wire()),
            behavior: behavior as i32,
            error_response: error_response as i32,
            content_type: content_type as i32,
        }
    }
}
