//! Encodes Broadcast responses. The SUCCESS response is constant, so a whole batch can be sent as one slice.

use bytes::Bytes;
use prost::Message;
use protos::wire::common::Status;
use protos::wire::orderer::BroadcastResponse;

use crate::codec;
use crate::multichannel::intake::Refusal;

/// A framed SUCCESS response: the gRPC prefix, followed by field 1 with the value 200.
const SUCCESS: [u8; 8] = [0, 0, 0, 0, 3, 0x08, 0xc8, 0x01];

/// Maximum number of SUCCESS responses in one slice.
pub const SUCCESSES_MAX: usize = 128;

static SUCCESSES: [[u8; SUCCESS.len()]; SUCCESSES_MAX] = [SUCCESS; SUCCESSES_MAX];

/// Returns `count` framed SUCCESS responses, up to [`SUCCESSES_MAX`].
pub fn successes(count: usize) -> Bytes {
    Bytes::from_static(SUCCESSES[..count.min(SUCCESSES_MAX)].as_flattened())
}

/// Returns the framed response for a rejected envelope.
pub fn refused(refusal: &Refusal) -> Bytes {
    response(refusal.status, refusal.info.clone())
}

fn response(status: Status, info: String) -> Bytes {
    let response = BroadcastResponse {
        status: status as i32,
        info,
    };
    codec::framed(&response.encode_to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn success_constant_encodes_status_without_info() {
        assert_eq!(successes(1), response(Status::Success, String::new()));
        assert_eq!(successes(3).len(), 3 * SUCCESS.len());
    }
}
