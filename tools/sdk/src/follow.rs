//! Follows a channel's transactions in order.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;
use std::vec::IntoIter;

use bytes::Bytes;
use protos::{BlockNumber, ChannelId, SealedBlock, TxId};

use crate::Error;
use crate::blocks::{Blocks, FirstBlock, OpenedBlock, OpenedEntry, Signatures, Signers};
use crate::channel::{Channel, StaleReads};
use crate::cursor::{Cursor, CursorPosition, error_for, no_file};
use crate::earlier::Filter;
use crate::proof::Signer;
use crate::repeats::{Keys, Repeats};

/// The signers of blocks up to this size are verified together, which occupies the caller's thread for a few milliseconds.
pub(crate) const BATCH_BYTES_MAX: usize = 256 << 10;

/// The first transaction to deliver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Start {
    /// The first transaction of the channel.
    Oldest,
    /// The first transaction of the next new block.
    Next,
    /// The first transaction in this block or, if the block has no transactions, in a later block.
    Block(u64),
    /// The transaction after the last [saved](Transactions::save_cursor) one, or [after a position](Self::after).
    Cursor(Cursor),
}

impl Start {
    /// Starts after the last transaction that was [saved](Transactions::save_cursor) in this file, or at the channel's
    /// first transaction if the file does not exist. Fails if the file cannot be saved. Symbolic links are resolved now.
    pub fn from_cursor(path: impl AsRef<Path>) -> Result<Self, Error> {
        Cursor::read(path.as_ref()).map(Self::Cursor)
    }

    /// Starts after the transaction with this [position](Transactions::position). Following fails with
    /// [`Error::PositionLost`] if another block has replaced its block, and with [`Error::Unavailable`] if the orderers
    /// still lack that block after [`Options::patience`](crate::Options::patience).
    pub fn after(position: &str) -> Result<Self, Error> {
        Cursor::after(position).map(Self::Cursor)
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
    /// MSP id of the signer's organisation. Empty if no valid member of the channel has signed the transaction.
    pub msp_id: String,
    /// Number of the block.
    pub block: u64,
    /// Zero-based index of the transaction in its block.
    pub index: usize,
}

/// The signer and time of a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionDetails {
    /// The member whose identity and signature were validated against the config before the block. `None` if there is
    /// none: a policy that needs no signature, or a faulty orderer, can admit such a transaction. Idemix signers need
    /// the feature `idemix`.
    pub signer: Option<Signer>,
    /// The time that the signer wrote into the transaction. No orderer checks it.
    pub time: Option<SystemTime>,
}

/// A stream that yields each of a channel's transactions once, in order.
///
/// It skips a transaction that repeats an earlier one, also one from before its start. Only the previous 200,000 count
/// for a transaction that was not signed by [`Client`](crate::Client) or by the Python or Node.js package.
#[derive(Debug)]
pub struct Transactions {
    channel: ChannelId,
    blocks: Blocks,
    signers: Signers,
    cursor: Option<Cursor>,
    /// Blocks that were received, but not yet opened.
    received: Option<Vec<SealedBlock>>,
    /// The blocks after the current one.
    opened: IntoIter<OpenedBlock>,
    /// The current block; `entries` holds its remaining entries.
    block: Option<SealedBlock>,
    entries: VecDeque<(usize, OpenedEntry)>,
    /// Number of entries in that block that an earlier run has processed.
    processed: usize,
    /// The block and index of the last delivered transaction.
    last: Option<(SealedBlock, usize)>,
    drops_repeats: bool,
    /// Opened with the first block, if repeats are dropped.
    pub(crate) filter: Option<Filter>,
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
                let first = match cursor.position().cloned() {
                    None => FirstBlock::Number(BlockNumber::GENESIS),
                    Some(position) if cursor.has_file() => FirstBlock::Cursor(position),
                    Some(position) => FirstBlock::Existing(position),
                };
                (first, Some(cursor))
            }
        };
        let blocks = Blocks::open(channel.clone(), first, stale_reads, Signatures::OfLastBlock).await?;
        Ok(Self {
            signers: blocks.signers(),
            blocks,
            received: None,
            opened: IntoIter::default(),
            processed: 0,
            channel: channel.signer.channel().clone(),
            cursor,
            block: None,
            entries: VecDeque::new(),
            last: None,
            drops_repeats: true,
            filter: None,
        })
    }

    /// Also delivers transactions that repeat an earlier one, for a caller that detects them itself. The stream then
    /// reads no blocks before its position.
    #[must_use]
    pub fn keep_repeats(mut self) -> Self {
        (self.drops_repeats, self.filter) = (false, None);
        self
    }

    /// Skips repeated transactions, which is the default.
    #[must_use]
    pub fn drop_repeats(mut self) -> Self {
        self.drops_repeats = true;
        self
    }

    /// Waits for the next transaction. Cancel safe, and can be called again after an error. Returns `None` only when
    /// the runtime is shutting down.
    pub async fn next(&mut self) -> Result<Option<Transaction>, Error> {
        let next = self.next_with_details().await?;
        Ok(next.map(|(transaction, _)| transaction))
    }

    /// Like [`next`](Self::next), but also returns the transaction's signer and time.
    pub async fn next_with_details(&mut self) -> Result<Option<(Transaction, TransactionDetails)>, Error> {
        loop {
            while !self.entries.is_empty() {
                let found = self.read_entry().await?;
                self.entries.pop_front();
                if let Some((transaction, _)) = &found {
                    self.last = self.block.clone().map(|block| (block, transaction.index));
                    return Ok(found);
                }
            }
            if let Some(first) = self.opened.as_slice().first()
                && self.drops_repeats
                && self.filter.is_none()
            {
                self.filter = Some(self.open_filter(first.block.number().0)?);
            }
            if let Some(block) = self.opened.next() {
                self.enter(block);
                continue;
            }
            if self.received.is_none() {
                let next = self.blocks.next_batch(BATCH_BYTES_MAX).await;
                self.received = next.map_err(|error| error_for(self.cursor.as_ref(), error))?;
            }
            let Some(blocks) = &self.received else {
                return Ok(None);
            };
            self.opened = self.signers.open(blocks).await?.into_iter();
            self.received = None;
        }
    }

    /// Whether newer transactions may exist, because neither the source orderer nor any other is currently ordering the
    /// channel. A BFT member cannot detect that it lags, so only [`Client::height`](crate::Client::height) shows the end.
    pub fn may_be_stale(&self) -> bool {
        self.blocks.may_be_stale()
    }

    /// Returns the position of the last delivered transaction, for [`Start::after`]. Store it atomically with the
    /// effects of that transaction. Python and Node.js use the same text. `None` until this stream delivers a transaction.
    pub fn position(&self) -> Option<String> {
        self.last_position().map(|position| position.to_string())
    }

    fn last_position(&self) -> Option<CursorPosition> {
        let (block, index) = self.last.as_ref()?;
        Some(CursorPosition::new(&self.channel, block, *index))
    }

    /// Saves the position after the last delivered transaction to the file given to [`Start::from_cursor`]. Blocks
    /// until the file is synced to disk.
    pub fn save_cursor(&mut self) -> Result<(), Error> {
        let position = self.last_position();
        let window = self.filter.as_ref().map(|filter| &filter.window);
        let records = window
            .filter(|window| window.is_complete())
            .map_or(&[][..], Repeats::records);
        self.cursor.as_mut().ok_or_else(no_file)?.save(position, records)
    }

    fn open_filter(&self, start: u64) -> Result<Filter, Error> {
        let saved = self.cursor.as_ref().map(Cursor::window).transpose()?;
        Ok(Filter::new(start, saved.flatten()))
    }

    fn enter(&mut self, opened: OpenedBlock) {
        let position = self.cursor.as_ref().and_then(Cursor::position);
        let done = position.filter(|position| position.block == opened.block.number().0);
        self.processed = done.map_or(0, |position| position.index.saturating_add(1));
        self.block = Some(opened.block.clone());
        self.entries = opened.transactions().collect();
    }

    /// Decodes the next entry, unless it is skipped. Orderers reject any envelope that does not decode.
    async fn read_entry(&mut self) -> Result<Option<(Transaction, TransactionDetails)>, Error> {
        let (Some(block), Some(&(index, ref entry))) = (&self.block, self.entries.front()) else {
            return Ok(None);
        };
        let decoded = entry
            .envelope()
            .and_then(|opened| Some((opened.signature_header().ok()?, opened)));
        let Some((header, opened)) = decoded else {
            return Ok(None);
        };
        let signer = entry.signer.as_ref().map(Signer::new);
        let position = CursorPosition::new(&self.channel, block, index);
        let is_processed = index < self.processed;
        let is_new = match &mut self.filter {
            Some(filter) => {
                let keys = Keys::read(&opened, signer.is_some(), position.block);
                filter
                    .is_new(self.blocks.channel(), keys, &position, is_processed)
                    .await?
            }
            None => !is_processed,
        };
        if !is_new {
            return Ok(None);
        }
        let transaction = Transaction {
            data: opened.data,
            tx_id: TxId::compute(&header.nonce, &header.creator),
            msp_id: signer.as_ref().map_or_default(|signer| signer.msp_id.clone()),
            block: position.block,
            index,
        };
        let time = opened
            .channel_header
            .timestamp
            .and_then(|time| time.try_into().ok());
        Ok(Some((transaction, TransactionDetails { signer, time })))
    }
}
