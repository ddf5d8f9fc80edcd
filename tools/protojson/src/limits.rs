//! Limits on the memory that a conversion uses (`docs/spec/limits.md`).

use std::cell::Cell;

use prost_reflect::{Kind, MessageDescriptor};
use protos::limits::{LIST_ELEMENTS_FLOOR, LimitError, fields};

use super::LAYER_DEPTH_MAX;
use super::error::Reason;

/// Maximum number of values in a JSON document. A config has about 200 per organisation.
pub(super) const VALUES_MAX: usize = 1_000_000;

/// Minimum number of bytes per field in a message with more than [`LIST_ELEMENTS_FLOOR`] fields. Any signed envelope is
/// larger than this minimum.
const FIELD_BYTES_MIN: usize = 256;
/// The JSON output is limited to this size or to [`OUTPUT_RATIO_MAX`] times the message size, whichever is larger.
const OUTPUT_BYTES_FLOOR: usize = 128 << 20;
const OUTPUT_RATIO_MAX: usize = 8;

/// Counts the fields that decoding `bytes` would allocate, unknown ones included. Does not look into opaque bytes.
pub(super) fn check_fields(kind: &MessageDescriptor, bytes: &[u8]) -> Result<(), LimitError> {
    let limit = LIST_ELEMENTS_FLOOR.max(bytes.len() / FIELD_BYTES_MIN);
    if bytes.len() <= limit {
        return Ok(());
    }
    LimitError::check(count_fields(kind, bytes, LAYER_DEPTH_MAX), limit, "fields")
}

/// Returns an upper bound on the number of fields. Data that cannot be inspected counts as one field per two bytes.
fn count_fields(kind: &MessageDescriptor, bytes: &[u8], depth: usize) -> usize {
    let (mut count, mut unread) = (0, bytes.len());
    for field in fields(bytes).flatten() {
        unread -= field.encoded.len();
        let described = kind.get_field(field.number);
        let is_packed = described
            .as_ref()
            .is_some_and(prost_reflect::FieldDescriptor::is_packed);
        count += match (described.map(|described| described.kind()), field.content) {
            (Some(Kind::Message(below)), Some(content)) if depth > 0 => {
                1 + count_fields(&below, content, depth - 1)
            }
            (Some(Kind::Message(_)) | None, None) => field.encoded.len() / 2,
            _ if is_packed => field.encoded.len(),
            _ => 1,
        };
    }
    // The decoder allocates the fields of an unterminated group before it fails.
    let is_group = bytes.get(bytes.len() - unread).is_some_and(|key| key & 7 == 3);
    count + if is_group { unread / 2 } else { 0 }
}

/// The size of the JSON that a conversion has produced so far.
#[derive(Debug)]
pub(super) struct OutputBudget {
    pub(super) used: Cell<usize>,
    limit: usize,
}

impl OutputBudget {
    pub(super) fn for_input(bytes: usize) -> Self {
        Self {
            used: Cell::new(0),
            limit: OUTPUT_BYTES_FLOOR.max(bytes.saturating_mul(OUTPUT_RATIO_MAX)),
        }
    }

    pub(super) fn check(&self, type_name: &str) -> Result<(), Reason> {
        LimitError::check(self.used.get(), self.limit, "bytes of JSON")
            .map_err(|error| exceeded(type_name, error))
    }
}

pub(super) fn exceeded(type_name: &str, error: LimitError) -> Reason {
    Reason::TooLarge {
        type_name: type_name.to_owned(),
        source: error,
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protos::wire::common::{Block, BlockData, BlockMetadata};

    use super::*;
    use crate::opaque::View;
    use crate::{Depth, JsonError, Options, Show, schema};

    fn show(block: &Block, lenient: bool, limit: usize) -> Result<String, JsonError> {
        let used = Cell::new(0);
        let show = Show {
            options: Options { lenient },
            output: &OutputBudget { used, limit },
        };
        let (kind, bytes) = (schema::find("common.Block")?, block.encode_to_vec().into());
        Ok(crate::text::write(&show.bytes(
            kind,
            bytes,
            View::Open,
            Depth::full(),
        )?))
    }

    #[test]
    fn block_above_the_output_limit_is_shown_only_leniently() {
        let data = vec![b"\x12\x01s"[..].into(); 100];
        let block = Block {
            header: None,
            data: Some(BlockData { data }),
            metadata: Some(BlockMetadata::default()),
        };
        assert_eq!(
            show(&block, false, 10_000).unwrap().matches("signature").count(),
            100
        );
        let error = show(&block, false, 1000).unwrap_err().to_string();
        assert!(
            error.ends_with("exceeds the limit of 1000 bytes of JSON"),
            "{error}"
        );
        assert!(show(&block, true, 1000).unwrap().contains("\"EgFz\""));
    }

    #[test]
    fn fields_in_unknown_groups_are_counted() {
        let kind = schema::find("common.Envelope").unwrap();
        let unterminated = [&[0x1b][..], &[0x08, 0x00].repeat(LIST_ELEMENTS_FLOOR + 1)].concat();
        assert!(check_fields(&kind, &unterminated).is_err());
        assert!(check_fields(&kind, &[&unterminated[..], &[0x1c]].concat()).is_err());
    }

    #[test]
    fn output_limit_is_128_mib_or_eight_times_the_input() {
        for (input, limit) in [(0, 128 << 20), (20 << 20, 160 << 20)] {
            let budget = OutputBudget::for_input(input);
            budget.used.set(limit);
            assert!(budget.check("common.Block").is_ok());
            budget.used.set(limit + 1);
            assert!(budget.check("common.Block").is_err());
        }
    }
}
