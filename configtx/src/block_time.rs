//! The time that a block's signatures prove, and the time that an orderer signs (`docs/spec/time.md`).

use std::time::Duration;

use prost::Message as _;
use protos::BlockTime;
use protos::block::{self, SLOT_SIGNATURES};
use protos::wire::common::{Block, IdentifierHeader, MetadataSignature, SignatureHeader};

use crate::block_verify::proving_signatures;
use crate::{Bundle, bft, maintenance};

/// In maintenance mode, the time returns to a clock that is further behind it than this. Smaller differences are
/// ordinary skew, so routine maintenance keeps the times in order.
const RESET_DISTANCE: Duration = Duration::from_mins(1);

/// Returns the time that the signatures of `block` prove, or `None` if it is unknown. `config` is the config that
/// applies before the block. Only valid signatures count, so a block that fails verification has no time.
pub fn block_time(block: &Block, config: &Bundle) -> Option<BlockTime> {
    signed_time(&proving_signatures(block, config).ok()?.signatures, config)
}

/// Like [`block_time`], for a block of the node's own ledger, whose signatures were verified when it was stored.
pub fn stored_block_time(block: &Block, config: &Bundle) -> Option<BlockTime> {
    signed_time(&block::metadata(block, SLOT_SIGNATURES).ok()?.signatures, config)
}

/// Returns the median, if at least f times lie on each side of it. `signatures` are from different signers.
fn signed_time(signatures: &[MetadataSignature], config: &Bundle) -> Option<BlockTime> {
    let orderer = config.orderer();
    let is_bft = orderer.has_signature_quorum();
    let faulty = if is_bft {
        bft::faulty_max(orderer.consenters.len())
    } else {
        0
    };
    // The consenters of a BFT channel sign the blocks of Raft channels with the other kind of header.
    let nonces = signatures.iter().filter_map(|one| {
        if is_bft {
            Some(
                IdentifierHeader::decode(one.identifier_header.clone())
                    .ok()?
                    .nonce,
            )
        } else {
            Some(SignatureHeader::decode(one.signature_header.clone()).ok()?.nonce)
        }
    });
    let mut times: Vec<_> = nonces.filter_map(|nonce| BlockTime::from_nonce(&nonce)).collect();
    times.sort_unstable();
    (times.len() > 2 * faulty).then(|| times[times.len() / 2])
}

/// A reading of the clock that dates the next block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clock {
    /// The time waits for a clock that is behind the previous block.
    Ordering(BlockTime),
    /// The channel is in maintenance mode, so the time returns to a clock that is far behind the previous block.
    Maintenance(BlockTime),
}

impl Clock {
    /// `config` is the config that applies before the block.
    pub fn new(now: BlockTime, config: &Bundle) -> Self {
        if maintenance::is_on(config.orderer()) {
            Self::Maintenance(now)
        } else {
            Self::Ordering(now)
        }
    }

    /// Returns the time to sign for the successor of a block with the time `previous`.
    pub fn time_after(self, previous: Option<BlockTime>) -> BlockTime {
        match (self, previous) {
            (Self::Maintenance(now), Some(previous)) if is_reset(previous, now) => now,
            (Self::Ordering(now) | Self::Maintenance(now), _) => now.max(previous.unwrap_or(now)),
        }
    }
}

/// Whether a block that is ordered in maintenance mode with the time `next` resets the time `previous`.
pub fn is_reset(previous: BlockTime, next: BlockTime) -> bool {
    Duration::from_millis(previous.millis().saturating_sub(next.millis())) > RESET_DISTANCE
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protos::BlockNumber;
    use protos::block_time::nonce;

    use super::*;
    use crate::testing::{channel, consenter};

    fn at(millis: u64) -> BlockTime {
        BlockTime::from_millis(millis).unwrap()
    }

    /// Returns a block with a signature of each consenter, by ID or by certificate. The time 0 is omitted.
    fn signed(signers: &[(u32, u64)], is_by_id: bool) -> Block {
        let mut block = block::next(BlockNumber(1), &[0; 32], Vec::new());
        let value = block::orderer_metadata_value(BlockNumber(0), "metadata".into());
        let header = block.header.clone().unwrap();
        let sign = |&(identifier, millis): &(u32, u64)| {
            let (signer, nonce) = (
                consenter(identifier),
                nonce(&[7; 24], BlockTime::from_millis(millis)),
            );
            let sign = |message: &[u8]| Bytes::from(signer.sign(message));
            if !is_by_id {
                return block::signature(&value, &header, signer.serialized().clone(), nonce, sign);
            }
            let named = IdentifierHeader { identifier, nonce }.encode_to_vec();
            MetadataSignature {
                signature: sign(&block::signed_bytes(&value, &named, &header)),
                signature_header: Bytes::new(),
                identifier_header: named.into(),
            }
        };
        let signatures = signers.iter().map(sign).collect();
        block::set_signatures(&mut block, BlockNumber(0), value.clone(), signatures);
        block
    }

    fn bft_time(signers: &[(u32, u64)]) -> Option<u64> {
        block_time(&signed(signers, true), &channel("bft-four")).map(BlockTime::millis)
    }

    #[test]
    fn byzantine_member_cannot_move_the_time_outside_honest_clocks() {
        assert_eq!(bft_time(&[(1, 100), (2, 110), (4, 1)]), Some(100));
        assert_eq!(bft_time(&[(1, 100), (2, 110), (4, 9000)]), Some(110));
        assert_eq!(bft_time(&[(1, 100), (2, 110), (3, 120), (4, 9000)]), Some(120));
        assert_eq!(bft_time(&[(4, 1), (4, 2), (4, 3), (1, 100), (2, 110)]), Some(100));
    }

    #[test]
    fn bft_time_needs_three_of_four_timed_signatures() {
        assert_eq!(bft_time(&[(1, 100), (2, 110), (3, 0)]), None);
        assert_eq!(bft_time(&[(1, 100), (2, 110), (3, 0), (4, 120)]), Some(110));
        assert_eq!(bft_time(&[(1, 100), (2, 110), (3, 0), (5, 120)]), None);
        let as_on_raft = signed(&[(1, 100), (2, 110), (3, 120)], false);
        assert_eq!(block_time(&as_on_raft, &channel("bft-four")), None);
    }

    #[test]
    fn raft_time_needs_one_valid_signature() {
        let (config, mut block) = (channel("raft-three"), signed(&[(1, 100)], false));
        assert_eq!(block_time(&block, &config), Some(at(100)));
        assert_eq!(block_time(&signed(&[(1, 0)], false), &config), None);
        block.header.as_mut().unwrap().number = 2;
        assert_eq!(block_time(&block, &config), None);
    }

    #[test]
    fn only_maintenance_resets_a_time_that_is_far_ahead() {
        let (near, far) = (Some(at(60_100)), Some(at(60_101)));
        assert_eq!(Clock::Ordering(at(100)).time_after(None), at(100));
        assert_eq!(Clock::Ordering(at(100)).time_after(Some(at(99))), at(100));
        assert_eq!(Some(Clock::Ordering(at(100)).time_after(far)), far);
        assert_eq!(Some(Clock::Maintenance(at(100)).time_after(near)), near);
        assert_eq!(Clock::Maintenance(at(100)).time_after(far), at(100));
    }
}
