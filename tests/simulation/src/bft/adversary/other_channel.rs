//! A second channel on the same nodes, with the same keys. The adversary can replay whatever honest members sign there.
//!
//! No cores run this channel. Its members may have reached any view at any height, so their signatures are made on demand.

use bytes::Bytes;
use consensus::bft::proposal::{self, Decision, ExpectedBlock};
use protos::block::{header_hash, read_header_bytes};
use protos::wire::common::HeaderType;
use protos::wire::smartbftprotos::{Proposal, ViewMetadata};
use protos::{BlockNumber, ConfigSeq};

use crate::bft::config::envelope;

const NAME: &str = "other";
const HEIGHT: u64 = 64;

/// Returns the decided proposal for `sequence`, or the last decided proposal if there is none.
pub(super) fn proposal(sequence: u64) -> Proposal {
    static CHAIN: std::sync::OnceLock<Vec<Proposal>> = std::sync::OnceLock::new();
    let chain = CHAIN.get_or_init(|| std::iter::successors(genesis(), next).collect());
    chain[usize::try_from(sequence.min(HEIGHT - 1)).unwrap_or(0)].clone()
}

fn genesis() -> Option<Proposal> {
    let material = crate::kernel::Material::get();
    let now = crate::kernel::Material::now();
    let block = configtx::genesis::genesis_block(&material.profile, NAME, [0; 24], now).ok()?;
    Some(Decision::from_block(&block, ConfigSeq(0)).ok()?.proposal)
}

fn next(previous: &Proposal) -> Option<Proposal> {
    let header = read_header_bytes(&previous.header)?;
    let expected = ExpectedBlock {
        number: BlockNumber(header.number + 1),
        previous_hash: header_hash(&header),
        last_config: BlockNumber::GENESIS,
        config_seq: ConfigSeq(0),
        metadata: ViewMetadata {
            latest_sequence: header.number + 1,
            decisions_in_view: header.number,
            ..ViewMetadata::default()
        },
        count_max: usize::MAX,
        bytes_max: usize::MAX,
    };
    let entry = envelope(
        HeaderType::EndorserTransaction,
        NAME,
        "client",
        header.number,
        Bytes::new(),
    );
    (expected.number.0 < HEIGHT).then(|| proposal::build(&expected, vec![entry]))
}
