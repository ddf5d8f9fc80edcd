//! The messages of a Broadcast stream with idempotent submission (`docs/spec/idempotent.md`).

use bytes::Bytes;
use prost::Message as _;

use crate::envelope::{OpenError, Opened};
use crate::wire::common::{self, Status};
use crate::{BlockNumber, Height, limits};

#[allow(clippy::pedantic, reason = "generated code")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/ordain.rs"));
}

pub use generated::{Disposition, IdempotentRequest, IdempotentResponse};

/// The request metadata that selects these messages, with the value `true`.
pub const METADATA: &str = "x-idempotent";

/// A copy that states this height is never ordered. It requests the node's height.
pub const QUERY: Height = Height(0);

/// The greatest size of a request's keys, height and length.
const OVERHEAD_BYTES_MAX: usize = 22;

/// The location of an envelope in the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Position {
    pub block: BlockNumber,
    /// Zero-based index in the block.
    pub index: u32,
}

impl Position {
    pub fn new(block: BlockNumber, index: u32) -> Self {
        Self { block, index }
    }
}

impl IdempotentRequest {
    /// Returns the encoded request for an envelope that is in no block below `absent_below`.
    pub fn wrap(envelope: Bytes, Height(absent_below): Height) -> Bytes {
        let request = Self {
            absent_below,
            envelope,
        };
        request.encode_to_vec().into()
    }

    /// Distinguishes a request from an envelope, which has a payload.
    pub fn is_request(message: &[u8]) -> bool {
        limits::contents(message, 1).next().is_none() && limits::contents(message, 15).next().is_some()
    }

    /// Opens a request, or a plain envelope.
    pub fn open(message: Bytes) -> Result<Opened, OpenError> {
        if !Self::is_request(&message) {
            return Opened::open(message);
        }
        let received = message.len();
        let mut request = Self::decode(message).map_err(OpenError::Envelope)?;
        if received - request.envelope.len() > OVERHEAD_BYTES_MAX {
            // Queues count only the envelope, so it must not keep padding in memory.
            request.envelope = Bytes::copy_from_slice(&request.envelope);
        }
        let mut opened = Opened::open(request.envelope)?;
        opened.envelope = opened.envelope.into_idempotent(Height(request.absent_below));
        Ok(opened)
    }
}

impl IdempotentResponse {
    pub fn new(disposition: Disposition, status: Status, info: String) -> Self {
        Self {
            status: status as i32,
            info,
            disposition: disposition as i32,
            ..Self::default()
        }
    }

    pub fn unavailable(disposition: Disposition, info: String) -> Self {
        Self::new(disposition, Status::ServiceUnavailable, info)
    }

    pub fn ordered(position: Position) -> Self {
        Self {
            block: position.block.0,
            index: position.index,
            ..Self::new(Disposition::Ordered, Status::Success, String::new())
        }
    }

    pub fn stale(Height(height): Height, info: String) -> Self {
        Self {
            height,
            ..Self::unavailable(Disposition::Stale, info)
        }
    }

    pub fn position(&self) -> Option<Position> {
        (self.disposition() == Disposition::Ordered)
            .then(|| Position::new(BlockNumber(self.block), self.index))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_is_not_an_envelope_for_other_nodes() {
        let request = IdempotentRequest::wrap(Bytes::from_static(b"\x0a\x01p"), Height(7));
        assert_eq!(request[..], *b"\x70\x07\x7a\x03\x0a\x01p");
        assert!(IdempotentRequest::is_request(&request));
        assert!(!IdempotentRequest::is_request(
            &[&request[..], b"\x0a\x01p"].concat()
        ));
        assert_eq!(Opened::open(request).unwrap_err(), OpenError::NoPayload);
    }

    #[test]
    fn response_encoding_is_stable() {
        let response = IdempotentResponse::ordered(Position::new(BlockNumber(5), 2));
        assert_eq!(response.encode_to_vec(), b"\x08\xc8\x01\x60\x01\x68\x05\x70\x02");
        let response = IdempotentResponse::stale(Height(9), String::new());
        assert_eq!(response.encode_to_vec(), b"\x08\xf7\x03\x60\x02\x78\x09");
    }
}
