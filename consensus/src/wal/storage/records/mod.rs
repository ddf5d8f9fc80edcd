//! Binary encoding of a channel's small records and its checkpoint. Simulated nodes use the same encoding.
//!
//! Each record begins with the version byte 1. Integers are fixed-width and little-endian.
//!
//! | record | fields after the version |
//! |---|---|
//! | number of a channel | `u64` |
//! | marker | number, inode number, times of creation and of the last change in nanoseconds: `u64` each |
//! | bounds | first `u64`, next `u64` |
//! | identity | id, votes from, pulled: `u64` each; then the byte 0, or 1 and the reason for the loss as UTF-8 |
//! | hard state | term, vote, commit: `u64` each |
//! | members | index `u64`, then each id `u64` |
//! | retired | hash of the genesis block, 32 bytes; the byte 0, or 1 and the hash of block 1; metadata to the end. Empty if not retired |
//! | saved origin | like `retired`. Empty unless the saved envelopes have outlasted their channel |
//! | unordered | see `saves` |
//! | taken part | term, the id from which the list is complete: `u64` each; then each id `u64` |
//! | checkpoint | index, term, block number, count of voters: `u64` each; each voter `u64`; the block to the end |

use bytes::Bytes;
use protos::{BlockNumber, ConsenterId};

use super::marker::Marker;
use crate::wal::{
    Checkpoint, HardState, Identity, LogState, LogWrite, Loss, MembersAt, Participants, RetiredLogOrigin,
};

mod fields;
mod saves;

pub use fields::InvalidRecord;
use fields::{Reader, record};
pub use saves::{read_save, save_bytes};

pub(super) const IDENTITY: &str = "identity";
const HARD_STATE: &str = "hard-state";
const MEMBERS: &str = "members";
const RETIRED: &str = "retired";
const UNORDERED: &str = "unordered";
const TAKEN_PART: &str = "taken-part";
const SAVED_ORIGIN: &str = "saved-origin";
/// Names of all records that a channel may have.
pub const NAMES: [&str; 7] = [
    IDENTITY,
    HARD_STATE,
    MEMBERS,
    RETIRED,
    UNORDERED,
    TAKEN_PART,
    SAVED_ORIGIN,
];

/// Tag that precedes the loss reason in an identity record.
const LOST: u8 = 1;
const NOT_LOST: u8 = 0;

/// Tags that indicate whether block 1 existed.
const WITHOUT: u8 = 0;
const WITH: u8 = 1;

/// The entries that a channel has: `first..next`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Bounds {
    pub(super) first: u64,
    /// One past the newest index; equal to `first` if there are no entries.
    pub(super) next: u64,
}

impl Bounds {
    pub(super) fn is_empty(self) -> bool {
        self.first >= self.next
    }
}

/// Returns the names and encodings of the records that a write replaces.
pub fn encode_records(write: &LogWrite) -> Vec<(&'static str, Vec<u8>)> {
    let is_back = write.resets || write.returns;
    let retired = write.retires.as_deref();
    let replaces_saved = write.save.as_ref().is_some_and(|save| save.extends == 0);
    let records = [
        (IDENTITY, write.identity.as_ref().map(identity_bytes)),
        (HARD_STATE, write.hard_state.map(hard_state_bytes)),
        (
            RETIRED,
            (retired.is_some() || is_back).then(|| retired_bytes(retired)),
        ),
        (MEMBERS, write.members.as_ref().map(members_bytes)),
        (UNORDERED, replaces_saved.then(|| record([]))),
        (
            SAVED_ORIGIN,
            replaces_saved.then(|| retired_bytes(write.saved_origin.as_deref())),
        ),
        (TAKEN_PART, write.participants.as_deref().map(participants_bytes)),
    ];
    let records = records.into_iter();
    records
        .filter_map(|(name, record)| Some((name, record?)))
        .collect()
}

/// Decodes the named record into `state`. Unknown names are ignored.
pub fn read_record(name: &str, record: &Bytes, state: &mut LogState) -> Result<(), InvalidRecord> {
    match name {
        IDENTITY => state.identity = Some(read_identity(record)?),
        HARD_STATE => state.hard_state = read_hard_state(record)?,
        RETIRED => state.retired = read_retired(record)?,
        MEMBERS => state.members = read_members(record)?,
        UNORDERED => {
            // The first save of a run clears the record, so a record with envelopes is newer than all saves.
            let saved = saves::read_unordered(record)?;
            if !saved.envelopes.is_empty() {
                state.saved = saved;
            }
        }
        SAVED_ORIGIN => state.saved.origin = read_retired(record)?,
        TAKEN_PART => state.participants = read_participants(record)?,
        _ => {}
    }
    Ok(())
}

pub(super) fn number_bytes(number: u64) -> Vec<u8> {
    record([number])
}

pub(super) fn read_number(bytes: &[u8]) -> Result<u64, InvalidRecord> {
    let mut reader = Reader::new(bytes)?;
    let number = reader.number()?;
    reader.end()?;
    Ok(number)
}

pub(super) fn marker_bytes(marker: Marker) -> Vec<u8> {
    record([marker.number, marker.inode, marker.created, marker.changed])
}

pub(super) fn read_marker(bytes: &[u8]) -> Result<Marker, InvalidRecord> {
    let mut reader = Reader::new(bytes)?;
    let marker = Marker {
        number: reader.number()?,
        inode: reader.number()?,
        created: reader.number()?,
        changed: reader.number()?,
    };
    reader.end()?;
    Ok(marker)
}

pub(super) fn bounds_bytes(bounds: Bounds) -> Vec<u8> {
    record([bounds.first, bounds.next])
}

pub(super) fn read_bounds(bytes: &[u8]) -> Result<Bounds, InvalidRecord> {
    let mut reader = Reader::new(bytes)?;
    let (first, next) = (reader.number()?, reader.number()?);
    reader.end()?;
    Ok(Bounds { first, next })
}

fn identity_bytes(identity: &Identity) -> Vec<u8> {
    let mut bytes = record([identity.id.0, identity.votes_from, identity.pulled]);
    match &identity.lost {
        None => bytes.push(NOT_LOST),
        Some(loss) => {
            bytes.push(LOST);
            bytes.extend_from_slice(loss_text(loss).as_bytes());
        }
    }
    bytes
}

/// These prefixes are tags of the disk format, and must never change.
const COPIED: &str = "the raft log is a copy, and may lack votes and blocks of the original:";
const UNPROVEN: &str = "the raft log is missing, which would show whether these blocks are the newest;";

/// The stored text is a tag, followed by a next step.
fn loss_text(loss: &Loss) -> String {
    let tag = match loss {
        Loss::Copied => COPIED,
        Loss::Unproven => UNPROVEN,
        Loss::Incomplete(reason) => return reason.clone(),
    };
    format!("{tag} see `orderer ledger accept-copy --help`")
}

fn read_loss(bytes: &[u8]) -> Loss {
    match String::from_utf8_lossy(bytes) {
        text if text.starts_with(COPIED) => Loss::Copied,
        text if text.starts_with(UNPROVEN) => Loss::Unproven,
        text => Loss::Incomplete(text.into_owned()),
    }
}

fn read_identity(bytes: &[u8]) -> Result<Identity, InvalidRecord> {
    let mut reader = Reader::new(bytes)?;
    let id = ConsenterId(reader.number()?);
    let (votes_from, pulled) = (reader.number()?, reader.number()?);
    let lost = match reader.rest {
        [NOT_LOST] => None,
        [LOST, reason @ ..] => Some(read_loss(reason)),
        _ => return Err(reader.error()),
    };
    Ok(Identity {
        id,
        lost,
        votes_from,
        pulled,
    })
}

fn retired_bytes(retired: Option<&RetiredLogOrigin>) -> Vec<u8> {
    let mut bytes = record([]);
    if let Some(retired) = retired {
        bytes.extend_from_slice(&retired.genesis);
        match &retired.first {
            None => bytes.push(WITHOUT),
            Some(first) => {
                bytes.push(WITH);
                bytes.extend_from_slice(first);
            }
        }
        bytes.extend_from_slice(&retired.members);
    }
    bytes
}

fn read_retired(bytes: &Bytes) -> Result<Option<RetiredLogOrigin>, InvalidRecord> {
    let mut reader = Reader::new(bytes)?;
    if reader.rest.is_empty() {
        return Ok(None);
    }
    let genesis = reader.hash()?;
    let first = match reader.rest.split_first() {
        Some((&WITHOUT, rest)) => {
            reader.rest = rest;
            None
        }
        Some((&WITH, rest)) => {
            reader.rest = rest;
            Some(reader.hash()?)
        }
        _ => return Err(reader.error()),
    };
    let members = bytes.slice(bytes.len() - reader.rest.len()..);
    Ok(Some(RetiredLogOrigin {
        genesis,
        first,
        members,
    }))
}

fn hard_state_bytes(state: HardState) -> Vec<u8> {
    record([state.term, state.vote, state.commit])
}

fn read_hard_state(bytes: &[u8]) -> Result<HardState, InvalidRecord> {
    let mut reader = Reader::new(bytes)?;
    let state = HardState {
        term: reader.number()?,
        vote: reader.number()?,
        commit: reader.number()?,
    };
    reader.end()?;
    Ok(state)
}

fn members_bytes(members: &MembersAt) -> Vec<u8> {
    let ids = members.voters.iter().map(|id| id.0);
    record(std::iter::once(members.index).chain(ids))
}

fn read_members(bytes: &[u8]) -> Result<MembersAt, InvalidRecord> {
    let mut reader = Reader::new(bytes)?;
    Ok(MembersAt {
        index: reader.number()?,
        voters: reader.numbers()?.into_iter().map(ConsenterId).collect(),
    })
}

fn participants_bytes(participants: &Participants) -> Vec<u8> {
    let head = [participants.term, participants.known_from];
    record(head.into_iter().chain(participants.ids.iter().map(|id| id.0)))
}

fn read_participants(bytes: &[u8]) -> Result<Participants, InvalidRecord> {
    let mut reader = Reader::new(bytes)?;
    Ok(Participants {
        term: reader.number()?,
        known_from: reader.number()?,
        ids: reader.numbers()?.into_iter().map(ConsenterId).collect(),
    })
}

/// Encodes a checkpoint for storage.
pub fn checkpoint_bytes(checkpoint: &Checkpoint) -> Bytes {
    let Checkpoint {
        index,
        term,
        voters,
        block_number,
        block,
    } = checkpoint;
    let head = [*index, *term, block_number.0, voters.len() as u64];
    let mut bytes = record(head.into_iter().chain(voters.iter().map(|id| id.0)));
    bytes.extend_from_slice(block);
    bytes.into()
}

/// Decodes the output of [`checkpoint_bytes`].
pub fn read_checkpoint(bytes: &Bytes) -> Result<Checkpoint, InvalidRecord> {
    let mut reader = Reader::new(bytes)?;
    let (index, term) = (reader.number()?, reader.number()?);
    let block_number = BlockNumber(reader.number()?);
    let count = reader.number()?;
    let voters = (0..count).map(|_| reader.number().map(ConsenterId));
    let voters = voters.collect::<Result<_, _>>()?;
    let block = bytes.slice(bytes.len() - reader.rest.len()..);
    Ok(Checkpoint {
        index,
        term,
        voters,
        block_number,
        block,
    })
}

#[cfg(test)]
mod tests;
