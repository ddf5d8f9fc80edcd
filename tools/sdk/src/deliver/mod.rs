//! Fetches and follows blocks (`docs/spec/behaviour.md` §2).
//!
//! [`Seek`] selects the blocks; [`DeliverStream`] returns each once, in order, with its original bytes. If the
//! connection breaks, the stream resumes at the next block after a delay. A request up to [`Position::Newest`] is
//! resumed only before its first block, because the newest block changes.

mod reader;
mod seek;
#[cfg(test)]
mod tests;

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::{FutureExt as _, StreamExt as _, stream};
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use protos::wire::common::{self, HeaderType};
use protos::{BlockNumber, SealedBlock};
use tokio::sync::oneshot;
use tonic::{Request, Status, Streaming};

use crate::Backoff;
use crate::broadcast::status_name;
use crate::connection::{Connection, describe};
use crate::envelope::EnvelopeSigner;

pub use reader::{BlockReader, DeliverService};
pub use seek::{Position, Seek};

/// Smaller blocks are copied. Each would otherwise keep a receive buffer in memory, whose size the node controls.
const SHARED_BYTES_MIN: usize = 1 << 20;

/// The retry policy for broken connections and unavailable nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resume {
    /// Maximum number of consecutive attempts without receiving a block; 0 disables resuming.
    pub tries_max: u32,
    /// Delay before the first attempt. The delay doubles with each attempt.
    pub pause_first: Duration,
    /// Maximum delay between attempts.
    pub pause_max: Duration,
}

impl Resume {
    /// Never resumes.
    pub const NEVER: Self = Self {
        tries_max: 0,
        pause_first: Duration::ZERO,
        pause_max: Duration::ZERO,
    };

    fn delay(&self, tries: u32) -> Duration {
        Backoff::new(self.pause_first, self.pause_max).pause_after(tries)
    }
}

impl Default for Resume {
    /// Retries for about two minutes.
    fn default() -> Self {
        Self {
            tries_max: 30,
            pause_first: Duration::from_millis(100),
            pause_max: Duration::from_secs(5),
        }
    }
}

/// An error receiving blocks.
#[derive(Debug, thiserror::Error)]
pub enum DeliverError {
    /// The node ended delivery with a status other than SUCCESS. The protocol carries no reason.
    #[error("the node ended delivery with {}{}", status_name(*status), explanation(*status))]
    Refused {
        /// The `common.Status` code.
        status: i32,
    },
    /// The connection broke, and resuming was disabled or failed.
    #[error("the deliver stream failed: {}", describe(source))]
    Broken {
        /// The last gRPC status.
        source: Box<Status>,
    },
    /// A message is not a valid `orderer.DeliverResponse`, or its block is invalid.
    #[error("cannot decode the response: {reason}")]
    Malformed {
        /// The decoding error.
        reason: String,
    },
    /// A block has an unexpected number.
    #[error("received block {got} instead of block {expected}")]
    OutOfTurn {
        /// The expected number.
        expected: BlockNumber,
        /// The number of the block.
        got: BlockNumber,
    },
}

/// Returns the usual reason for a status (`docs/spec/behaviour.md` §2.2).
pub(crate) fn explanation(status: i32) -> &'static str {
    match common::Status::try_from(status) {
        Ok(common::Status::BadRequest) => {
            ": the request is malformed, or the clocks differ by more than 15 minutes, or the TLS client \
             certificate does not match the certificate hash in the request"
        }
        Ok(common::Status::Forbidden) => {
            ": the identity does not satisfy the channel's readers policy, or has expired, or the channel is in \
             maintenance mode"
        }
        Ok(common::Status::NotFound) => ": the node does not serve this channel, or has no such block",
        Ok(common::Status::ServiceUnavailable) => {
            ": consensus is currently unavailable on the channel, or the node has too many readers"
        }
        Ok(common::Status::InternalServerError) => {
            ": the next block is corrupt on the node's disk, and no other node has supplied it; run `ordain \
             doctor` to identify it"
        }
        _ => "",
    }
}

/// An ordered stream of a channel's blocks.
#[derive(Debug)]
pub struct DeliverStream {
    connection: Connection,
    signer: EnvelopeSigner,
    service: DeliverService,
    seek: Seek,
    resume: Resume,
    stream: Option<OpenStream>,
    /// The number of the next block, once the first block has been received.
    next: Option<BlockNumber>,
    tries: u32,
    ended: bool,
    /// The error that followed the last run of blocks.
    deferred: Option<DeliverError>,
}

#[derive(Debug)]
struct OpenStream {
    blocks: Streaming<Bytes>,
    /// Ends the request when dropped. Otherwise an abandoned call would stay open on both sides until its connection ends.
    _request: oneshot::Sender<()>,
}

/// The content of a message.
pub(crate) enum ResponseContent {
    Block(Bytes),
    Status(i32),
}

/// A reason to resume the stream.
enum Interruption {
    Broken(Status),
    Unavailable,
}

impl DeliverStream {
    /// Prepares the stream. The request is sent with the first call of [`next`](Self::next).
    pub fn new(connection: &Connection, signer: EnvelopeSigner, seek: Seek, resume: Resume) -> Self {
        Self {
            signer: signer.bound_to(connection.certificate_hash()),
            connection: connection.clone(),
            service: DeliverService::Orderer,
            seek,
            resume,
            stream: None,
            next: None,
            tries: 0,
            ended: false,
            deferred: None,
        }
    }

    /// Selects the kind of node to read from. The default is an orderer.
    #[must_use]
    pub fn with_service(self, service: DeliverService) -> Self {
        Self { service, ..self }
    }

    /// Returns the next block, or `None` after the last one. Cancel safe.
    pub async fn next(&mut self) -> Result<Option<SealedBlock>, DeliverError> {
        self.deferred.take().map_or(Ok(()), Err)?;
        loop {
            if self.ended || self.is_past_stop() {
                return Ok(None);
            }
            match self.receive().await {
                Ok(ResponseContent::Block(bytes)) => return self.accept(bytes).map(Some),
                Ok(ResponseContent::Status(status)) if status == common::Status::Success as i32 => {
                    self.ended = true;
                    return Ok(None);
                }
                Ok(ResponseContent::Status(status))
                    if status == common::Status::ServiceUnavailable as i32 =>
                {
                    self.resume_or_fail(Interruption::Unavailable).await?;
                }
                Ok(ResponseContent::Status(status)) => {
                    self.ended = true;
                    return Err(DeliverError::Refused { status });
                }
                Err(Failure::Stream(status)) => self.resume_or_fail(Interruption::Broken(status)).await?,
                Err(Failure::Malformed(reason)) => {
                    self.ended = true;
                    return Err(DeliverError::Malformed { reason });
                }
            }
        }
    }

    /// Waits for the next block, and adds those that have already arrived until they reach `bytes_max`. Returns no
    /// blocks after the last one. Cancel safe.
    pub(crate) async fn next_run(&mut self, bytes_max: usize) -> Result<Vec<SealedBlock>, DeliverError> {
        let (mut next, mut run, mut bytes) = (self.next().await?, Vec::new(), 0);
        while let Some(block) = next.take() {
            bytes += memory_bytes(&block);
            run.push(block);
            if bytes < bytes_max {
                match self.next().now_or_never() {
                    Some(Ok(block)) => next = block,
                    Some(Err(error)) => self.deferred = Some(error),
                    None => {}
                }
            }
        }
        Ok(run)
    }

    fn accept(&mut self, bytes: Bytes) -> Result<SealedBlock, DeliverError> {
        let is_small = bytes.len() < SHARED_BYTES_MIN;
        let bytes = if is_small {
            Bytes::copy_from_slice(&bytes)
        } else {
            bytes
        };
        let block = SealedBlock::from_bytes(bytes).map_err(|error| {
            self.ended = true;
            DeliverError::Malformed {
                reason: error.to_string(),
            }
        })?;
        let got = block.number();
        if let Some(expected) = self.expected().filter(|expected| *expected != got) {
            self.ended = true;
            return Err(DeliverError::OutOfTurn { expected, got });
        }
        self.next = Some(got.next());
        self.tries = 0;
        Ok(block)
    }

    fn expected(&self) -> Option<BlockNumber> {
        self.next.or(match self.seek.start {
            Position::Oldest => Some(BlockNumber::GENESIS),
            Position::Number(number) => Some(number),
            Position::Newest | Position::NextCommit => None,
        })
    }

    /// Whether the stream broke between the last block and its final status.
    fn is_past_stop(&self) -> bool {
        match (self.stream.as_ref(), self.next, self.seek.stop) {
            (None, Some(next), Some(Position::Number(stop))) => next > stop,
            _ => false,
        }
    }

    /// Whether resuming preserves the stop position. A position that the node resolves on receipt would change.
    fn is_resumable(&self) -> bool {
        self.next.is_none() || matches!(self.seek.stop, None | Some(Position::Number(_)))
    }

    async fn receive(&mut self) -> Result<ResponseContent, Failure> {
        if self.stream.is_none() {
            self.stream = Some(self.request().await?);
        }
        let Some(open) = &mut self.stream else {
            return Err(Failure::Stream(Status::internal("no stream")));
        };
        match open.blocks.message().await? {
            Some(message) => parse(message).map_err(|e| Failure::Malformed(e.to_string())),
            None => Err(Failure::Stream(Status::unavailable(
                "the node ended the stream without a status",
            ))),
        }
    }

    /// Sends the seek request. If blocks have already been received, the request starts at the next block number.
    async fn request(&self) -> Result<OpenStream, Status> {
        let seek = Seek {
            start: self.next.map_or(self.seek.start, Position::Number),
            ..self.seek
        };
        let data = Bytes::from(seek.to_wire().encode_to_vec());
        let kind = HeaderType::DeliverSeekInfo;
        let envelope = self
            .signer
            .try_sign(kind, data, rand::random(), SystemTime::now());
        let envelope = envelope.map_err(|error| Status::unavailable(error.to_string()))?;
        // Keep the request stream open, because some servers treat its end as the end of the call.
        let (request, given_up) = oneshot::channel::<()>();
        let end = stream::once(given_up).filter_map(|_| std::future::ready(None));
        let messages = stream::iter([envelope.bytes]).chain(end);
        Ok(OpenStream {
            blocks: self
                .connection
                .stream(self.service.path(), Request::new(messages))
                .await?,
            _request: request,
        })
    }

    /// Waits before the next attempt, or fails.
    async fn resume_or_fail(&mut self, interruption: Interruption) -> Result<(), DeliverError> {
        self.stream = None;
        if self.tries >= self.resume.tries_max || !self.is_resumable() {
            self.ended = true;
            return Err(match interruption {
                Interruption::Broken(source) => DeliverError::Broken {
                    source: Box::new(source),
                },
                Interruption::Unavailable => DeliverError::Refused {
                    status: common::Status::ServiceUnavailable as i32,
                },
            });
        }
        self.tries += 1;
        tokio::time::sleep(self.resume.delay(self.tries)).await;
        Ok(())
    }
}

/// Includes the fixed size, because a faulty node can send blocks of a few bytes.
pub(crate) fn memory_bytes(block: &SealedBlock) -> usize {
    size_of::<SealedBlock>() + block.bytes().len()
}

enum Failure {
    Stream(Status),
    Malformed(String),
}

impl From<Status> for Failure {
    fn from(status: Status) -> Self {
        Self::Stream(status)
    }
}

/// Parses an `orderer.DeliverResponse` without decoding its block. As in protobuf, the last field wins.
pub(crate) fn parse(message: Bytes) -> Result<ResponseContent, prost::DecodeError> {
    let mut rest = message;
    let mut response = ResponseContent::Status(common::Status::Unknown as i32);
    while !rest.is_empty() {
        match decode_key(&mut rest)? {
            (1, WireType::Varint) => {
                let status = decode_varint(&mut rest)?;
                response = ResponseContent::Status(i32::try_from(status).unwrap_or(i32::MAX));
            }
            (2, WireType::LengthDelimited) => {
                let mut block = Bytes::new();
                let context = DecodeContext::default();
                prost::encoding::bytes::merge(WireType::LengthDelimited, &mut block, &mut rest, context)?;
                response = ResponseContent::Block(block);
            }
            (number, wire_type) => skip_field(wire_type, number, &mut rest, DecodeContext::default())?,
        }
    }
    Ok(response)
}
