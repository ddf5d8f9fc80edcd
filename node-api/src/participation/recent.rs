//! Joining a channel at a recent block. Only Ordain's nodes have this route.

use std::fmt;
use std::str::FromStr;

use protos::BlockNumber;
use protos::block::Hash;

/// Accepts the same form as a join, and optionally the query `at=NUMBER@HASH`. The path is separate because other
/// implementations would ignore a parameter on the standard path and fetch all blocks.
pub const JOIN_RECENT_PATH: &str = "/participation/v1/join-recent";

/// A block that the operator trusts: `NUMBER@HASH`, with its header hash in hex.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrustedBlock {
    /// Number of the block.
    pub number: BlockNumber,
    /// The block's header hash.
    pub hash: Hash,
}

/// The string is not a valid block number and hash.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected NUMBER@HASH, where HASH is the block header hash as 64 hexadecimal digits")]
#[non_exhaustive]
pub struct InvalidTrustedBlock;

impl FromStr for TrustedBlock {
    type Err = InvalidTrustedBlock;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (number, digits) = text.split_once('@').ok_or(InvalidTrustedBlock)?;
        let number = BlockNumber(number.parse().map_err(|_| InvalidTrustedBlock)?);
        let mut hash = Hash::default();
        if digits.len() != 2 * hash.len() || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(InvalidTrustedBlock);
        }
        for (at, byte) in hash.iter_mut().enumerate() {
            *byte = u8::from_str_radix(&digits[2 * at..][..2], 16).map_err(|_| InvalidTrustedBlock)?;
        }
        Ok(Self { number, hash })
    }
}

impl fmt::Display for TrustedBlock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@", self.number.0)?;
        self.hash.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trusted_block_requires_number_and_full_hash() {
        let text = format!("7@{}", "0a".repeat(32));
        let block: TrustedBlock = text.parse().unwrap();
        assert_eq!((block.number, block.hash), (BlockNumber(7), [10; 32]));
        assert_eq!(block.to_string(), text);
        let with_hash = |digits: &str| format!("7@{}", digits.repeat(32));
        for wrong in ["7", "7@0a", &text[1..], &with_hash("+a"), &with_hash("ä")] {
            assert_eq!(wrong.parse::<TrustedBlock>(), Err(InvalidTrustedBlock), "{wrong}");
        }
    }
}
