//! Binary encoding of saved envelopes.
//!
//! | data | fields after the version |
//! |---|---|
//! | save | needed earlier saves, last block searched, count of ranges: `u64` each; each range of pending ids: start, end; then each envelope: id, incarnation, config sequence, length: `u64` each; one byte of flags (1: it is a config; 2: ignored); its bytes |
//! | record `unordered`, which is only read and cleared | term, incarnation, numbers assigned, count forwarded, last block searched: `u64` each; then each envelope: config sequence, its number or 0, the newest block when it was forwarded or 0, length: `u64` each; four bytes (1 if it is a config; 1 if it has a number; 1 if it was forwarded; 0 pending, 1 ordered, 2 abandoned); its bytes. Empty if there are no envelopes |

use bytes::Bytes;
use protos::{BlockNumber, ConfigSeq, Envelope};

use super::fields::{InvalidRecord, Reader, record};
use crate::chain::SubmissionKind;
use crate::wal::{Save, SavedEnvelope, SavedEnvelopes};

/// The size of the fields that precede an envelope in a save.
const ENVELOPE_HEAD_BYTES: usize = 33;
const IS_CONFIG: u8 = 1;
/// The state of a pending envelope in the record `unordered`.
const PENDING: u8 = 0;

/// Encodes a save for storage.
pub fn save_bytes(save: &Save) -> Bytes {
    let head = [save.extends, save.searched.0, save.pending.len() as u64];
    let ranges = save.pending.iter().flat_map(|range| [range.start, range.end]);
    let mut bytes = record(head.into_iter().chain(ranges));
    bytes.reserve(save.bytes() + save.added.len() * ENVELOPE_HEAD_BYTES);
    for saved in &save.added {
        let entry = saved.envelope.entry();
        for number in [
            saved.id,
            saved.incarnation,
            saved.config_seq.0,
            entry.len() as u64,
        ] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        let is_config = saved.kind == SubmissionKind::Config;
        bytes.push(u8::from(is_config) * IS_CONFIG);
        bytes.extend_from_slice(entry);
    }
    bytes.into()
}

/// Decodes the output of [`save_bytes`].
pub fn read_save(bytes: &Bytes) -> Result<Save, InvalidRecord> {
    let mut reader = Reader::new(bytes)?;
    let (extends, searched) = (reader.number()?, BlockNumber(reader.number()?));
    let pending = (0..reader.number()?).map(|_| Ok(reader.number()?..reader.number()?));
    let pending = pending.collect::<Result<_, _>>()?;
    let mut added = Vec::new();
    while !reader.rest.is_empty() {
        let (id, incarnation) = (reader.number()?, reader.number()?);
        let (config_seq, len) = (ConfigSeq(reader.number()?), reader.number()?);
        let [flags] = reader.array()?;
        added.push(SavedEnvelope {
            id,
            incarnation,
            envelope: read_envelope(&mut reader, bytes, len)?,
            kind: kind(flags & IS_CONFIG),
            config_seq,
        });
    }
    Ok(Save {
        extends,
        searched,
        pending,
        added,
    })
}

/// Decodes the record `unordered`. Envelopes without a number continue the numbering, as their leader expects.
pub(super) fn read_unordered(bytes: &Bytes) -> Result<SavedEnvelopes, InvalidRecord> {
    let mut reader = Reader::new(bytes)?;
    let mut saved = SavedEnvelopes::default();
    if reader.rest.is_empty() {
        return Ok(saved);
    }
    let (_term, incarnation) = (reader.number()?, reader.number()?);
    let (mut last_number, _forwarded) = (reader.number()?, reader.number()?);
    saved.searched = BlockNumber(reader.number()?);
    while !reader.rest.is_empty() {
        let (config_seq, number) = (ConfigSeq(reader.number()?), reader.number()?);
        let (_forwarded_at, len) = (reader.number()?, reader.number()?);
        let [is_config, is_numbered, _was_forwarded, state] = reader.array()?;
        let envelope = read_envelope(&mut reader, bytes, len)?;
        if state == PENDING {
            last_number = last_number.saturating_add((is_numbered == 0).into());
            saved.envelopes.push(SavedEnvelope {
                id: if is_numbered == 0 { last_number } else { number },
                incarnation,
                envelope,
                kind: kind(is_config),
                config_seq,
            });
        }
    }
    Ok(saved)
}

fn read_envelope(reader: &mut Reader<'_>, bytes: &Bytes, len: u64) -> Result<Envelope, InvalidRecord> {
    Envelope::from_received(reader.slice(bytes, len)?).map_err(|_| reader.error())
}

fn kind(is_config: u8) -> SubmissionKind {
    match is_config {
        0 => SubmissionKind::Normal,
        _ => SubmissionKind::Config,
    }
}
