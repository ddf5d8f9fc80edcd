//! The encodings of a block's time: in the nonce of a block signature, and in a block that is not signed yet
//! (`docs/spec/time.md` §1).

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use prost::Message;

use crate::block::SLOT_LAST_CONFIG;
use crate::wire::common::Block;

/// Length of the part of a nonce that makes it unique, and of Fabric's nonces.
pub const NONCE_BYTES: usize = 24;
/// Separates the time from the unique part of a nonce.
const MARKER: &[u8] = b"time";
/// The start of the year 9999, so that every client library can represent a time.
const MILLIS_MAX: u64 = 253_370_764_800_000;

/// A time that an orderer signs: whole milliseconds after the Unix epoch, and before the year 9999.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct BlockTime(u64);

/// The content of slot 1 before a block is signed. Fabric reads it as an empty `common.Metadata`.
#[derive(Message)]
struct Proposed {
    #[prost(uint64, tag = "1000")]
    millis: u64,
}

impl BlockTime {
    /// Returns `None` outside the range. Zero is outside, so that it can encode an absent time.
    pub fn from_millis(millis: u64) -> Option<Self> {
        (1..MILLIS_MAX).contains(&millis).then_some(Self(millis))
    }

    /// Rounds up, so that the result is not before `time`. Returns `None` outside the range.
    pub fn from_clock(time: SystemTime) -> Option<Self> {
        let nanos = time.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_nanos();
        Self::from_millis(nanos.div_ceil(1_000_000).try_into().ok()?)
    }

    pub fn millis(self) -> u64 {
        self.0
    }

    /// Returns the time in a signature's nonce, if it has one.
    pub fn from_nonce(nonce: &[u8]) -> Option<Self> {
        let millis = nonce.get(NONCE_BYTES..)?.strip_prefix(MARKER)?;
        Self::from_millis(u64::from_be_bytes(millis.try_into().ok()?))
    }
}

impl From<BlockTime> for SystemTime {
    fn from(time: BlockTime) -> Self {
        Self::UNIX_EPOCH + Duration::from_millis(time.0)
    }
}

/// Returns the nonce of a block signature.
pub fn nonce(unique: &[u8; NONCE_BYTES], time: Option<BlockTime>) -> Bytes {
    match time {
        Some(time) => [unique, MARKER, &time.0.to_be_bytes()].concat().into(),
        None => Bytes::copy_from_slice(unique),
    }
}

/// Records the leader's time in a new block. It goes into slot 1, which every orderer overwrites when it signs the
/// block. Fabric would not sign a block that has anything in slot 0.
pub fn propose(block: &mut Block, time: Option<BlockTime>) {
    let slots = block.metadata.as_mut();
    if let Some((slot, time)) = slots
        .and_then(|slots| slots.metadata.get_mut(SLOT_LAST_CONFIG))
        .zip(time)
    {
        *slot = Proposed { millis: time.0 }.encode_to_vec().into();
    }
}

/// Returns the time that [`propose`] has recorded.
pub fn proposed(block: &Block) -> Option<BlockTime> {
    let slot = block.metadata.as_ref()?.metadata.get(SLOT_LAST_CONFIG)?;
    BlockTime::from_millis(Proposed::decode(slot.clone()).ok()?.millis)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BlockNumber, block};

    const TIME: Option<BlockTime> = Some(BlockTime(0x0102));

    #[test]
    fn timed_nonce_keeps_its_unique_part() {
        let timed = nonce(&[7; 24], TIME);
        assert_eq!(timed, [&[7; 24][..], b"time\0\0\0\0\0\0\x01\x02"].concat());
        assert_eq!(BlockTime::from_nonce(&timed), TIME);
        assert_eq!(nonce(&[7; 24], None), &[7; 24][..]);
    }

    #[test]
    fn other_nonces_have_no_time() {
        let suffixes: [&[u8]; 5] = [
            b"",
            b"time\0\0\0\0\0\0\0\0",
            b"time\0\0\0\0\0\0\x01",
            b"time\0\0\0\0\0\0\0\x01\0",
            b"time\xff\0\0\0\0\0\0\0",
        ];
        for suffix in suffixes {
            assert_eq!(BlockTime::from_nonce(&[&[7; 24], suffix].concat()), None);
        }
    }

    #[test]
    fn clock_is_rounded_up_within_the_range() {
        let (epoch, tick) = (SystemTime::UNIX_EPOCH, Duration::from_nanos(1));
        assert_eq!(BlockTime::from_clock(epoch + tick), Some(BlockTime(1)));
        assert_eq!(BlockTime::from_clock(epoch - tick), None);
    }

    #[test]
    fn proposed_time_is_invisible_to_other_readers() {
        let mut block = block::next(BlockNumber(1), &[0; 32], Vec::new());
        assert_eq!(proposed(&block), None);
        propose(&mut block, TIME);
        assert_eq!(proposed(&block), TIME);
        let slots = &block.metadata.as_ref().unwrap().metadata;
        assert_eq!(slots[..2], [&b""[..], b"\xc0\x3e\x82\x02"]);
        assert_eq!(block::last_config(&block), Ok(BlockNumber(0)));
    }
}
