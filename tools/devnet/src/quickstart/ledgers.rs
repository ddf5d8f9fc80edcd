//! Checks that all nodes have identical ledgers that contain each acknowledged envelope exactly once.

use futures::future::try_join_all;
use load::{LedgerCount, LedgerCounter, SentEnvelopes};
use protos::wire::common::Block;
use protos::{BlockNumber, SealedBlock};
use sdk::Target;
use sdk::connection::ConnectError;
use sdk::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use sdk::verify::{ChainVerifier, VerifyError};

#[derive(Debug, thiserror::Error)]
pub(super) enum LedgersError {
    #[error("{name}: {source}")]
    Connect { name: String, source: ConnectError },
    #[error("cannot fetch blocks from {name}: {source}")]
    Deliver { name: String, source: DeliverError },
    #[error("the ledger of {name} ends before block {number}")]
    Short { name: String, number: BlockNumber },
    #[error("block {number} of {name} failed verification: {source}")]
    Verify {
        name: String,
        number: BlockNumber,
        source: VerifyError,
    },
    #[error("block {number} differs between {name} and {first}: the channel has forked")]
    Fork {
        number: BlockNumber,
        name: String,
        first: String,
    },
    #[error(
        "the ledger of {name} is missing {} acknowledged envelopes and contains {} duplicated envelopes",
        counted.missing,
        counted.repeated
    )]
    Broken { name: String, counted: LedgerCount },
}

struct Ledger<'a> {
    name: String,
    blocks: DeliverStream,
    verifier: Option<ChainVerifier>,
    count: LedgerCounter<'a>,
}

/// Verifies every block up to `tip` on all nodes, and compares headers and data. Returns the count of the load test's
/// envelopes, which is the same on all nodes.
pub(super) async fn compare(
    nodes: Vec<(String, Target)>,
    signer: &EnvelopeSigner,
    genesis: &SealedBlock,
    tip: BlockNumber,
    account: &SentEnvelopes,
) -> Result<LedgerCount, LedgersError> {
    let opened = nodes
        .into_iter()
        .map(|(name, target)| Ledger::open(name, target, signer, tip, account));
    let mut ledgers = try_join_all(opened).await?;
    for number in (0..=tip.0).map(BlockNumber) {
        let blocks = try_join_all(ledgers.iter_mut().map(|ledger| ledger.next(number, genesis))).await?;
        let names = ledgers.iter().map(|ledger| &*ledger.name);
        check_equal(number, &names.zip(&blocks).collect::<Vec<_>>())?;
    }
    let mut counted = LedgerCount::default();
    for ledger in &ledgers {
        counted = ledger.count.outcome();
        if counted.missing > 0 || counted.repeated > 0 {
            let name = ledger.name.clone();
            return Err(LedgersError::Broken { name, counted });
        }
    }
    Ok(counted)
}

/// Compares the data itself, as data hashes do not cover the boundaries between entries.
fn check_equal(number: BlockNumber, blocks: &[(&str, &Block)]) -> Result<(), LedgersError> {
    let Some(((first, expected), others)) = blocks.split_first() else {
        return Ok(());
    };
    let differs =
        |(_, block): &&(&str, &Block)| block.header != expected.header || block.data != expected.data;
    match others.iter().find(differs) {
        None => Ok(()),
        Some((other, _)) => Err(LedgersError::Fork {
            number,
            name: (*other).to_owned(),
            first: (*first).to_owned(),
        }),
    }
}

impl<'a> Ledger<'a> {
    async fn open(
        name: String,
        target: Target,
        signer: &EnvelopeSigner,
        tip: BlockNumber,
        account: &'a SentEnvelopes,
    ) -> Result<Self, LedgersError> {
        let connection = target.connect().await.map_err(|source| LedgersError::Connect {
            name: name.clone(),
            source,
        })?;
        let seek = Seek::range(Position::Oldest, Position::Number(tip));
        Ok(Self {
            name,
            blocks: DeliverStream::new(&connection, signer.clone(), seek, Resume::default()),
            verifier: None,
            count: account.count(),
        })
    }

    async fn next(&mut self, number: BlockNumber, genesis: &SealedBlock) -> Result<Block, LedgersError> {
        let name = || self.name.clone();
        let next = self.blocks.next().await;
        let block = next
            .map_err(|source| LedgersError::Deliver { name: name(), source })?
            .ok_or_else(|| LedgersError::Short { name: name(), number })?;
        self.verify(&block, genesis)
            .map_err(|source| LedgersError::Verify {
                name: self.name.clone(),
                number,
                source,
            })
            .inspect(|_| self.count.take(&block))
    }

    /// Verifies a block. Verification starts from the genesis block that all nodes joined with, so a ledger with a
    /// different block 0 fails at the first hash link.
    fn verify(&mut self, block: &SealedBlock, genesis: &SealedBlock) -> Result<Block, VerifyError> {
        match &mut self.verifier {
            Some(verifier) => verifier.check(block)?,
            None => self.verifier = Some(ChainVerifier::from_genesis(genesis)?),
        }
        Ok(block.decode()?)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protos::wire::common::BlockData;

    use super::*;

    fn block(entries: &[&'static str]) -> Block {
        let data = entries.iter().map(|entry| Bytes::from(*entry)).collect();
        Block {
            data: Some(BlockData { data }),
            ..Block::default()
        }
    }

    #[test]
    fn different_entry_boundaries_are_a_fork() {
        let (whole, same_again, cut) = (block(&["ab", "c"]), block(&["ab", "c"]), block(&["a", "bc"]));
        check_equal(BlockNumber(3), &[("one", &whole), ("two", &same_again)]).unwrap();
        let error = check_equal(
            BlockNumber(3),
            &[("one", &whole), ("two", &same_again), ("three", &cut)],
        );
        assert_eq!(
            error.unwrap_err().to_string(),
            "block 3 differs between three and one: the channel has forked"
        );
    }
}
