//! Turns a seek request into steps: send block n, wait, or end with a status. Uses no I/O or clock.
//!
//! Source: `docs/spec/behaviour.md` §2.3 and `docs/spec/rules.md` §13. One difference: a stop position that is
//! `NEXT_COMMIT` or has no type is rejected as a bad request, whereas Fabric streams indefinitely.

use protos::wire::orderer::seek_info::SeekBehavior;
use protos::wire::orderer::seek_position::Type as Position;
use protos::wire::orderer::{SeekInfo, SeekPosition};
use protos::{BlockNumber, Height};

/// The final status of a seek request. The caller converts it to the wire status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeekStatus {
    /// The stop block was sent.
    Success,
    /// The request is invalid.
    BadRequest,
    /// The start is beyond the chain, or a block is not yet available and the client chose not to wait.
    NotFound,
}

/// The next action for a seek request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Step {
    /// Send this block, then step again.
    Send(BlockNumber),
    /// Step again when the height has grown.
    Wait,
    /// Send the status. Further steps return the same status.
    End(SeekStatus),
}

/// The state of a seek request in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    next: BlockNumber,
    stop: BlockNumber,
    waits: bool,
    ended: Option<SeekStatus>,
}

impl Cursor {
    /// Starts a request against a chain of `height`. The error is the status to respond with.
    pub fn new(seek: &SeekInfo, height: Height) -> Result<Self, SeekStatus> {
        let (Some(start), Some(stop)) = (&seek.start, &seek.stop) else {
            return Err(SeekStatus::BadRequest);
        };
        let next = start_number(start, height)?;
        Ok(Self {
            next,
            stop: stop_number(stop, start, next, height)?,
            waits: seek.behavior != SeekBehavior::FailIfNotReady as i32,
            ended: None,
        })
    }

    /// Returns the next step for a chain of the given `height`. The height must not decrease between calls.
    pub fn step(&mut self, height: Height) -> Step {
        if let Some(status) = self.ended {
            return Step::End(status);
        }
        if self.next.0 >= height.0 {
            return if self.waits {
                Step::Wait
            } else {
                self.end(SeekStatus::NotFound)
            };
        }
        let number = self.next;
        self.next = number.next();
        // Compare with `==` rather than `>=`, because a request that starts beyond its stop block never ends.
        if number == self.stop {
            self.ended = Some(SeekStatus::Success);
        }
        Step::Send(number)
    }

    /// The block that is sent next.
    pub fn next(&self) -> BlockNumber {
        self.next
    }

    /// The block that ends the request; if it is before the start, the request never ends.
    pub fn stop(&self) -> BlockNumber {
        self.stop
    }

    fn end(&mut self, status: SeekStatus) -> Step {
        self.ended = Some(status);
        Step::End(status)
    }
}

fn start_number(start: &SeekPosition, height: Height) -> Result<BlockNumber, SeekStatus> {
    match &start.r#type {
        Some(Position::Oldest(_)) => Ok(BlockNumber::GENESIS),
        Some(Position::Newest(_)) => Ok(height.tip().unwrap_or(BlockNumber::GENESIS)),
        Some(Position::NextCommit(_)) => Ok(height.next_number()),
        Some(Position::Specified(at)) if at.number <= height.0 => Ok(BlockNumber(at.number)),
        Some(Position::Specified(_)) | None => Err(SeekStatus::NotFound),
    }
}

fn stop_number(
    stop: &SeekPosition,
    start: &SeekPosition,
    first: BlockNumber,
    height: Height,
) -> Result<BlockNumber, SeekStatus> {
    match &stop.r#type {
        Some(Position::Oldest(_)) => Ok(first),
        Some(Position::Newest(_)) if stop == start => Ok(first),
        Some(Position::Newest(_)) => Ok(height.tip().unwrap_or(BlockNumber::GENESIS)),
        Some(Position::Specified(at)) if at.number >= first.0 => Ok(BlockNumber(at.number)),
        Some(Position::Specified(_) | Position::NextCommit(_)) | None => Err(SeekStatus::BadRequest),
    }
}

#[cfg(test)]
mod tests;
