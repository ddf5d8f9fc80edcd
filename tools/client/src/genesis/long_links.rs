//! The settings that keep the channel of a new network fast between regions.

use configtx::genesis::{Consensus, OrdererProfile};

/// Raft commits this many blocks per round trip. With a block every 25 ms, the window lasts for a round trip of 400 ms.
const RAFT_INFLIGHT_BLOCKS: u32 = 16;

/// BFT decides one block at a time, so only larger blocks help. The request pool holds two such blocks.
const BFT_MESSAGE_COUNT: u32 = 2000;

/// Widens the Raft window, or raises the size of BFT blocks unless `orderer` sets it.
pub fn tune_for_long_links(orderer: &mut OrdererProfile) {
    match &mut orderer.consensus {
        Consensus::Etcdraft(metadata) => {
            metadata.options.get_or_insert_default().max_inflight_blocks = RAFT_INFLIGHT_BLOCKS;
        }
        Consensus::Bft { .. } if orderer.batch_size.max_message_count == 0 => {
            orderer.batch_size.max_message_count = BFT_MESSAGE_COUNT;
        }
        _ => {}
    }
}
