//! Follows a channel's transactions in order.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::vec::IntoIter;

use bytes::Bytes;
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::msp::SerializedIdentity;
use protos::{BlockNumber, ChannelId, SealedBlock, TxId, block};

use crate::Error;
use crate::blocks::{Blocks, FirstBlock};
use crate::channel::{Channel, StaleReads};
use crate::cursor::{Cursor, CursorPosition};
use crate::repeats::Repeats;

/// The first transaction to deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// The first transaction of the channel.
    Oldest,
    /// The first transaction of the next new block.
    Next,
    /// The first transaction in this block or, if the block has no transactions, in a later block.
    Block(u64),
    /// The transaction after the last [saved](Transactions::save_cursor) one.
    Cursor(Cursor),
}

impl Start {
    /// Starts after the last transaction that was [saved](Transactions::save_cursor) in this file, or at the channel's
    /// first transaction if the file does not exist.
    pub fn from_cursor(path: impl AsRef<Path>) -> Result<Self, Error> {
        Cursor::read(path.as_ref()).map(Self::Cursor)
    }
}

/// A transaction in a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The submitted data.
    pub data: Bytes,
    /// The transaction id, which is the SHA-256 hash of the nonce and creator. It matches the id in the submitter's
    /// [`Receipt`](crate::Receipt).
    pub tx_id: TxId,
    /// MSP id of the submitter's organisation.
    pub msp_id: String,
    /// Number of the block.
    pub block: u64,
    /// Zero-based index of the transaction in its block.
    pub index: usize,
}

/// A stream that yields each of a channel's transactions exactly once, in order.
#[derive(Debug)]
pub struct Transactions {
    channel: ChannelId,
    blocks: Blocks,
    cursor: Option<Cursor>,
    /// The current block; `entries` holds its remaining entries.
    block: Option<SealedBlock>,
    entries: IntoIter<(usize, Bytes)>,
    /// Index of the last delivered transaction in that block.
    last: Option<usize>,
    repeats: Option<Repeats>,
}

impl Transactions {
    pub(crate) async fn open(
        channel: Arc<Channel>,
        start: Start,
        stale_reads: StaleReads,
    ) -> Result<Self, Error> {
        let (first, cursor) = match start {
            Start::Oldest => (FirstBlock::Number(BlockNumber::GENESIS), None),
            Start::Next => (FirstBlock::Next, None),
            Start::Block(number) => (FirstBlock::Number(BlockNumber(number)), None),
            Start::Cursor(cursor) => {
                cursor.check(channel.signer.channel())?;
                // Start at the cursor's block: it may contain unprocessed transactions, and its hash identifies the
                // chain.
                let first = cursor.position().cloned();
                let first = first.map_or(FirstBlock::Number(BlockNumber::GENESIS), FirstBlock::Cursor);
                (first, Some(cursor))
            }
        };
        Ok(Self {
            blocks: Blocks::open(channel.clone(), first, stale_reads).await?,
            channel: channel.signer.channel().clone(),
            cursor,
            block: None,
            entries: Vec::new().into_iter(),
            last: None,
            repeats: None,
        })
    }

    /// Skips a transaction if one of the previous 200,000 in this stream has the same creator and nonce. A faulty BFT
    /// leader, or a client that resends a plain envelope, can cause such repeats. Blocks before the start are not read.
    #[must_use]
    pub fn drop_repeats(mut self) -> Self {
        self.repeats.get_or_insert_default();
        self
    }

    /// Waits for the next transaction. Cancel safe, and can be called again after an error. Returns `None` only when
    /// the runtime is shutting down.
    pub async fn next(&mut self) -> Result<Option<Transaction>, Error> {
        loop {
            for (index, entry) in self.entries.by_ref() {
                let block = self.block.as_ref().map_or(0, |block| block.number().0);
                if let Some(transaction) = read(entry, block, index) {
                    self.last = Some(index);
                    return Ok(Some(transaction));
                }
            }
            match self.blocks.next().await? {
                Some(block) => self.enter(block)?,
                None => return Ok(None),
            }
        }
    }

    /// Whether newer transactions may exist, because neither the source orderer nor any other is currently ordering the
    /// channel.
    pub fn may_be_stale(&self) -> bool {
        self.blocks.may_be_stale()
    }

    /// Saves the position after the last delivered transaction to the file given to [`Start::from_cursor`]. Blocks
    /// until the file is synced to disk.
    pub fn save_cursor(&mut self) -> Result<(), Error> {
        let Some(cursor) = &mut self.cursor else {
            return Err(Error::Cursor {
                path: PathBuf::new(),
                reason: "no cursor file was specified; use Start::from_cursor".to_owned(),
            });
        };
        match (&self.block, self.last) {
            (Some(block), Some(index)) => cursor.save(CursorPosition::new(&self.channel, block, index)),
            _ => Ok(()),
        }
    }

    fn enter(&mut self, block: SealedBlock) -> Result<(), Error> {
        let decoded = block.decode().map_err(|error| Error::Untrusted {
            reason: error.to_string(),
        })?;
        let is_config = block.number() == BlockNumber::GENESIS || block::is_config_block(&decoded);
        let entries = decoded.data.filter(|_| !is_config).unwrap_or_default().data;
        let position = self.cursor.as_ref().and_then(Cursor::position);
        let done = position.filter(|position| position.block == block.number().0);
        let done = done.map_or(0, |position| position.index + 1);
        let left = entries.into_iter().enumerate().filter(|(index, entry)| {
            let is_repeat = self
                .repeats
                .as_mut()
                .is_some_and(|repeats| repeats.is_repeat(entry));
            !is_repeat && *index >= done
        });
        self.entries = left.collect::<Vec<_>>().into_iter();
        (self.block, self.last) = (Some(block), None);
        Ok(())
    }
}

/// Decodes a transaction. Orderers reject any envelope for which this would fail.
fn read(entry: Bytes, block: u64, index: usize) -> Option<Transaction> {
    let opened = Opened::open(entry).ok()?;
    let header = opened.signature_header().ok()?;
    let creator = SerializedIdentity::decode(header.creator.clone()).ok()?;
    Some(Transaction {
        data: opened.data,
        tx_id: TxId::compute(&header.nonce, &header.creator),
        msp_id: creator.mspid,
        block,
        index,
    })
}
