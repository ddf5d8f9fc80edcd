//! Envelope data that Fabric's peers survive (`docs/applications.md`, "Channels with peers").
//!
//! Before a peer validates a chaincode transaction, it reads every earlier entry of the block as a transaction,
//! regardless of the entry's header type. Releases before v3.1.6 panic if the data is a transaction whose first
//! endorsed action is missing. If any layer cannot be decoded, they wait forever for the result. Both recur after a
//! restart.

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{decode_varint, encode_varint, encoded_len_varint};

use crate::wire::protos::{ChaincodeAction, ChaincodeActionPayload, ProposalResponsePayload, Transaction};

/// A transaction with one empty endorsed action, and the key of field 1000, which transactions do not have.
const WRAPPER: &[u8] = b"\x0a\x04\x12\x02\x12\x00\xc2\x3e";

/// Whether an envelope with this `data` permanently stops a supported peer when it precedes a chaincode transaction in a
/// block. A known field with the wrong wire type counts too, although peers skip it.
pub fn is_fatal(data: &Bytes) -> bool {
    first_action(data.clone()).is_none()
}

fn first_action(data: Bytes) -> Option<ChaincodeAction> {
    let action = Transaction::decode(data).ok()?.actions.into_iter().next()?;
    let endorsed = ChaincodeActionPayload::decode(action.payload).ok()?.action?;
    let response = ProposalResponsePayload::decode(endorsed.proposal_response_payload).ok()?;
    ChaincodeAction::decode(response.extension).ok()
}

/// Returns data that carries `content` in field 1000, and that peers only mark as invalid.
pub fn wrap(content: &[u8]) -> Bytes {
    let mut data = Vec::with_capacity(wrapped_len(content.len()));
    data.extend(WRAPPER);
    encode_varint(content.len() as u64, &mut data);
    data.extend(content);
    data.into()
}

/// Returns the size of the result of [`wrap`].
pub fn wrapped_len(content_bytes: usize) -> usize {
    content_bytes.saturating_add(WRAPPER.len() + encoded_len_varint(content_bytes as u64))
}

/// Returns the content, if `data` is a result of [`wrap`].
pub fn content(data: &[u8]) -> Option<&[u8]> {
    let mut rest = data.strip_prefix(WRAPPER)?;
    (decode_varint(&mut rest).ok()? == rest.len() as u64).then_some(rest)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn data_is_fatal_unless_each_layer_of_its_first_action_decodes() {
        let fatal: [(&str, &[u8]); 9] = [
            ("empty", b""),
            ("text that is valid protobuf", b"hi"),
            ("other text", b"hello"),
            ("only field 1000", b"\xc2\x3e\x01a"),
            ("no endorsed action", b"\x0a\x00"),
            (
                "only a second endorsed action",
                b"\x0a\x00\x0a\x04\x12\x02\x12\x00",
            ),
            ("text after the action", b"\x0a\x04\x12\x02\x12\x00hello"),
            ("corrupt response", b"\x0a\x07\x12\x05\x12\x03\x0a\x01\xff"),
            ("corrupt effects", b"\x0a\x09\x12\x07\x12\x05\x0a\x03\x12\x01\xff"),
        ];
        for (name, data) in fatal {
            assert!(is_fatal(&Bytes::from_static(data)), "{name}");
        }
        assert!(!is_fatal(&Bytes::from_static(b"\x0a\x04\x12\x02\x12\x00")));
    }

    proptest! {
        #[test]
        fn wrapped_content_is_harmless_and_recoverable(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
            let data = wrap(&bytes);
            prop_assert!(!is_fatal(&data));
            prop_assert_eq!(data.len(), wrapped_len(bytes.len()));
            prop_assert_eq!(content(&data), Some(&bytes[..]));
            prop_assert_eq!(content(&data[..data.len() - 1]), None);
            let extended = [&data[..], b"hi"].concat();
            prop_assert_eq!(content(&extended), None);
        }
    }
}
