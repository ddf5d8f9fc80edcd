//! Detects config updates that are already in a block. BFT clients send each update to all members. The update often
//! reaches the last members after it has been committed, when it no longer applies (`docs/spec/bft.md` §3.2).

use configtx::config_block::ConfigBlock;
use consensus::SubmissionKind;
use ledger::BlockReader;
use protos::wire::common::Block;
use protos::{BlockNumber, ConfigSeq, Envelope};

use crate::processor::{self, ValidEnvelope, config_update};

/// Maximum number of config blocks to compare, starting with the newest.
const CONFIG_BLOCKS_MAX: usize = 8;

/// Returns the config envelope that `update` produced. When this envelope is submitted, the chain recognises it and
/// responds.
pub(super) fn find(reader: &BlockReader, update: &Envelope) -> Option<ValidEnvelope> {
    let mut newest = reader.tip().ok()??;
    for _ in 0..CONFIG_BLOCKS_MAX {
        let number = newest.last_config().ok()?;
        let config = reader.get(number).ok()??.decode().ok()?;
        let envelope = made_from(&config, update);
        if envelope.is_some() {
            return envelope;
        }
        newest = reader.get(BlockNumber(number.0.checked_sub(1)?)).ok()??;
    }
    None
}

fn made_from(block: &Block, update: &Envelope) -> Option<ValidEnvelope> {
    let entry = block.data.as_ref()?.data.first()?;
    let envelope = processor::open(entry.clone()).ok()?.envelope;
    if config_update::last_update(&envelope).ok()? != *update.entry() {
        return None;
    }
    let sequence = ConfigBlock::read(block).ok()?.config.sequence;
    Some(ValidEnvelope {
        envelope,
        kind: SubmissionKind::Config,
        // The envelope was valid under the preceding config.
        config_seq: ConfigSeq(sequence.saturating_sub(1)),
        type_change_config: None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ledger::disk::SimDisk;
    use ledger::index::MemoryIndex;
    use ledger::{LedgerFactory, LedgerOptions};
    use prost::Message as _;
    use protos::{ChannelId, SealedBlock};

    use super::*;
    use crate::testing::{self, bft_block, bft_client};

    #[test]
    fn committed_update_is_found_with_its_resulting_config() {
        let disk = SimDisk::new(3);
        let index = Arc::new(MemoryIndex::default());
        let ledgers = LedgerFactory::open_on(&disk.root(), index, LedgerOptions::at("/unused")).unwrap();
        let mut store = ledgers
            .open_channel(&ChannelId::parse("bft-four").unwrap())
            .unwrap();
        for number in 0..4 {
            let block = SealedBlock::seal(&bft_block(1, number)).unwrap();
            store.append(&block).unwrap();
        }
        store.sync().unwrap();
        let reader = store.reader();
        let config = bft_block(1, 2);
        let update = ConfigBlock::read(&config).unwrap().last_update.unwrap();
        let update = processor::open(update.encode_to_vec().into()).unwrap();
        let found = find(&reader, &update.envelope).unwrap();
        assert_eq!(found.envelope.entry(), &config.data.unwrap().data[0]);
        assert_eq!(found.config_seq, ConfigSeq(0));
        let other = testing::message(&bft_client(), "bft-four", "another one");
        let other = processor::open(other).unwrap();
        assert!(find(&reader, &other.envelope).is_none());
    }
}
