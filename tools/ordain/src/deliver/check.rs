//! Verifies delivered blocks, from the genesis block if the connection file names one. Otherwise the first config is
//! trusted, and the summary reports that.

use configtx::block_verify::verify_unlinked;
use protos::{BlockNumber, SealedBlock};
use sdk::deliver::{DeliverError, Position};
use sdk::verify::{ChainVerifier, VerifyError};

use super::{Failure, Node};

/// Fails if two blocks with the same number differ.
fn check_same(known: &SealedBlock, got: &SealedBlock) -> Result<(), Failure> {
    if known.hash() == got.hash() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "block {} on this node differs from the genesis file",
        got.number()
    ))
    .hint(
        "the node serves a different channel with the same name, or the connection file belongs to \
         another network",
    ))
}

/// Fetches the block before `first`, which must not be block 0.
pub(super) async fn block_before(node: &Node, first: BlockNumber) -> Result<SealedBlock, Failure> {
    match node.one(Position::Number(BlockNumber(first.0 - 1))).await {
        Err(error @ DeliverError::Refused { status: 404 }) => Err(missing_block(node, first, error).await),
        previous => Ok(previous?),
    }
}

/// Explains why the block before `first` cannot be fetched; most often the chain is shorter.
async fn missing_block(node: &Node, first: BlockNumber, error: DeliverError) -> Failure {
    match node.one(Position::Newest).await {
        Ok(newest) if newest.number().next() < first => Failure::new(format!(
            "block {first} does not exist yet: the newest block is {}",
            newest.number()
        ))
        .hint("pass --from next --follow to wait for new blocks"),
        _ => error.into(),
    }
}

/// Verifies blocks in order.
pub(super) struct Check {
    state: State,
    trust: String,
}

enum State {
    Off,
    BySource,
    /// Block 0 has not arrived yet.
    Waiting(Option<SealedBlock>),
    Running(Box<ChainVerifier>),
}

impl Check {
    /// Prepares to verify blocks starting at `first`.
    pub(super) async fn prepare(
        node: &Node,
        first: BlockNumber,
        known: Option<SealedBlock>,
    ) -> Result<Self, Failure> {
        if first == BlockNumber::GENESIS {
            return Ok(Self::from_genesis(known));
        }
        let previous = block_before(node, first).await?;
        let number = previous
            .last_config()
            .map_err(|error| Failure::new(format!("block {}: {error}", previous.number())))?;
        let config = if number == previous.number() {
            previous.clone()
        } else {
            node.one(Position::Number(number)).await?
        };
        let known = known.filter(|known| known.number() == config.number());
        if let Some(known) = &known {
            check_same(known, &config)?;
        }
        let verifier = ChainVerifier::after(&previous, &config)?;
        if config.number() != previous.number() {
            let decoded = previous.decode().map_err(VerifyError::from)?;
            verify_unlinked(&decoded, verifier.bundle()).map_err(VerifyError::from)?;
        }
        let trust = match known {
            Some(_) => format!(
                "block {} was verified against the config in the genesis file",
                previous.number()
            ),
            None => format!("the config in block {number} was not verified"),
        };
        Ok(Self {
            state: State::Running(Box::new(verifier)),
            trust,
        })
    }

    pub(super) fn none() -> Self {
        Self {
            state: State::Off,
            trust: String::new(),
        }
    }

    /// For a source that verifies its blocks itself, starting from the genesis block.
    pub(super) fn by_source(known: Option<SealedBlock>) -> Self {
        Self {
            state: State::BySource,
            ..Self::from_genesis(known)
        }
    }

    fn from_genesis(known: Option<SealedBlock>) -> Self {
        let trust = match known {
            Some(_) => "block 0 matches the genesis file",
            None => "block 0 was not verified",
        };
        Self {
            state: State::Waiting(known),
            trust: trust.to_owned(),
        }
    }

    pub(super) fn is_on(&self) -> bool {
        !matches!(self.state, State::Off)
    }

    /// Returns the number of leading blocks that pass [`next`](Self::next).
    pub(super) fn run(&mut self, blocks: &[SealedBlock]) -> usize {
        blocks.iter().take_while(|block| self.next(block).is_ok()).count()
    }

    pub(super) fn next(&mut self, block: &SealedBlock) -> Result<(), Failure> {
        match &mut self.state {
            State::Off | State::BySource => Ok(()),
            State::Running(verifier) => Ok(verifier.check(block)?),
            State::Waiting(known) => {
                if let Some(known) = known {
                    check_same(known, block)?;
                }
                self.state = State::Running(Box::new(ChainVerifier::from_genesis(block)?));
                Ok(())
            }
        }
    }

    pub(super) fn refuse_fork(&self, block: &SealedBlock) -> Result<(), Failure> {
        match &self.state {
            State::Running(verifier) => Ok(verifier.refuse_fork(block)?),
            _ => Ok(()),
        }
    }

    pub(super) fn summary(&self, first: BlockNumber, count: u64) -> String {
        let Some(more) = count.checked_sub(1) else {
            return "no blocks".to_owned();
        };
        let range = match more {
            0 => format!("block {first}"),
            _ => format!("blocks {first} to {}", first.0.saturating_add(more)),
        };
        if self.is_on() {
            format!(
                "{range}: links, data hashes and signatures verified; {}",
                self.trust
            )
        } else {
            format!("{range}: nothing verified")
        }
    }
}
