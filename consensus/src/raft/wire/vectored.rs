//! Encodes a Raft message without copying the data of its entries.

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, encode_key, encode_varint, skip_field};
use protos::wire::raftpb;

/// Field number of the entries in `raftpb.Message`.
const ENTRIES: u32 = 7;
/// The last field of `raftpb.Entry`.
const DATA: u32 = 4;

/// Encodes a message as a list of buffers whose concatenation equals prost's encoding.
pub(super) fn encode(mut message: raftpb::Message) -> Vec<Bytes> {
    let entries = std::mem::take(&mut message.entries);
    let mut rest = Bytes::from(message.encode_to_vec());
    let mut buffers = vec![rest.split_to(offset_of_entries(&rest))];
    for entry in entries {
        buffers.extend(encode_entry(entry));
    }
    buffers.push(rest);
    buffers
}

fn offset_of_entries(message: &[u8]) -> usize {
    let (mut rest, mut offset) = (message, 0);
    while let Ok((field @ ..ENTRIES, wire_type)) = decode_key(&mut rest)
        && skip_field(wire_type, field, &mut rest, DecodeContext::default()).is_ok()
    {
        offset = message.len() - rest.len();
    }
    offset
}

fn encode_entry(mut entry: raftpb::Entry) -> [Bytes; 2] {
    let mut head = Vec::new();
    put_field_head(ENTRIES, entry.encoded_len(), &mut head);
    let data = entry.data.take();
    entry.encode_raw(&mut head);
    if let Some(data) = &data {
        put_field_head(DATA, data.len(), &mut head);
    }
    [head.into(), data.unwrap_or_default()]
}

fn put_field_head(field: u32, length: usize, out: &mut Vec<u8>) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(length as u64, out);
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn buffers_equal_the_plain_encoding_and_share_the_data(
            term in prop_oneof![Just(0), any::<u64>()],
            commit in prop_oneof![Just(0), any::<u64>()],
            sizes in vec(0..300_usize, 0..4),
        ) {
            let entry = |size: usize| raftpb::Entry {
                term,
                data: (size > 0).then(|| vec![7; size].into()),
                ..raftpb::Entry::default()
            };
            let entries = sizes.into_iter().map(entry).collect();
            let message = raftpb::Message { term, entries, commit, ..raftpb::Message::default() };
            let buffers = encode(message.clone());
            prop_assert_eq!(buffers.concat(), message.encode_to_vec());
            for data in message.entries.iter().filter_map(|entry| entry.data.as_ref()) {
                prop_assert!(buffers.iter().any(|buffer| buffer.as_ptr() == data.as_ptr()));
            }
        }
    }
}
