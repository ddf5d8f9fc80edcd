//! Framed Deliver responses. A block is sent as its stored bytes, preceded by a short prefix.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use protos::SealedBlock;
use protos::block;
use protos::wire::common::{Block, Status};
use protos::wire::orderer::{DeliverResponse, deliver_response};

use crate::codec;

/// Returns the two parts of a framed block response: the prefix and the stored block bytes.
pub fn block(block: &SealedBlock) -> [Bytes; 2] {
    let head = block.deliver_frame_head();
    let mut out = BytesMut::with_capacity(codec::PREFIX_BYTES + head.len());
    codec::put_prefix(&mut out, head.len() + block.bytes().len());
    out.put_slice(&head);
    [out.freeze(), block.bytes().clone()]
}

/// Returns a framed response with only the header and metadata, and an empty prefix. Config blocks are always sent in
/// full.
pub fn header_with_signatures(sealed: &SealedBlock) -> [Bytes; 2] {
    match sealed.decode() {
        Ok(decoded) if !block::is_config_block(&decoded) => {
            let stripped = Block {
                data: None,
                ..decoded
            };
            [Bytes::new(), respond(deliver_response::Type::Block(stripped))]
        }
        // Stored blocks have been validated and should decode. If one does not, send it unchanged for the client to
        // verify.
        _ => self::block(sealed),
    }
}

/// Returns the framed status that ends a request.
pub fn status(status: Status) -> Bytes {
    respond(deliver_response::Type::Status(status as i32))
}

fn respond(content: deliver_response::Type) -> Bytes {
    let response = DeliverResponse {
        r#type: Some(content),
    };
    codec::framed(&response.encode_to_vec())
}
