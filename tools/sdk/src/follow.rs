//! Follows a channel's transactions in order.

use std::iter::Enumerate;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;
use std::vec::IntoIter;

use bytes::Bytes;
use protos::{BlockNumber, ChannelId, SealedBlock, TxId};
use tokio::task::JoinSet;

use crate::Error;
use crate::blocks::{Blocks, FirstBlock, OpenedBlock, OpenedEntry, Signatures, Signers};
use crate::channel::{Channel, StaleReads};
use crate::cursor::{Cursor, CursorPosition, error_for, no_file};
use crate::proof::Signer;
use crate::repeats::Repeats;
use crate::reread::window_before;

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
    /// first transaction if the file does not exist.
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
/// It skips a transaction that repeats one of the previous 200,000. They include the transactions before a position,
/// which are read again, and before a cursor, which saves them.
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
    entries: Enumerate<IntoIter<OpenedEntry>>,
    /// Number of entries in that block that an earlier run has processed.
    processed: usize,
    /// The block and index of the last delivered transaction.
    last: Option<(SealedBlock, usize)>,
    drops_repeats: bool,
    /// Opened with the first block, if repeats are dropped.
    window: Option<Repeats>,
    /// Rebuilds the window in a task, so that a cancelled call loses no progress.
    reread: JoinSet<Result<Repeats, Error>>,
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
            entries: Enumerate::default(),
            last: None,
            drops_repeats: true,
            window: None,
            reread: JoinSet::new(),
        })
    }

    /// Also delivers transactions that repeat an earlier one, for a caller that detects them itself. The stream then
    /// reads no blocks before its position.
    #[must_use]
    pub fn keep_repeats(mut self) -> Self {
        (self.drops_repeats, self.window) = (false, None);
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
            while let Some((index, entry)) = self.entries.next() {
                if let Some(found) = self.read(&entry, index) {
                    self.last = self.block.clone().map(|block| (block, index));
                    return Ok(Some(found));
                }
            }
            if self.drops_repeats && self.window.is_none() && self.opened.len() > 0 {
                let Some(window) = self.open_window().await? else {
                    return Ok(None);
                };
                self.window = Some(window);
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
    /// channel.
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
        let records = self.window.as_ref().map_or(&[][..], Repeats::records);
        self.cursor.as_mut().ok_or_else(no_file)?.save(position, records)
    }

    /// Returns `None` if the runtime is shutting down.
    async fn open_window(&mut self) -> Result<Option<Repeats>, Error> {
        let cursor = self.cursor.as_ref();
        let Some((cursor, position)) = cursor.zip(cursor.and_then(Cursor::position)) else {
            return Ok(Some(Repeats::default()));
        };
        if self.reread.is_empty() {
            if let Some(saved) = cursor.window()? {
                return Ok(Some(saved));
            }
            let channel = Arc::clone(self.blocks.channel());
            self.reread.spawn(window_before(channel, position.block));
        }
        self.reread.join_next().await.and_then(Result::ok).transpose()
    }

    fn enter(&mut self, opened: OpenedBlock) {
        let position = self.cursor.as_ref().and_then(Cursor::position);
        let done = position.filter(|position| position.block == opened.block.number().0);
        self.processed = done.map_or(0, |position| position.index.saturating_add(1));
        self.block = Some(opened.block.clone());
        self.entries = opened.transactions();
    }

    /// Decodes an entry of the current block, unless it is skipped. Orderers reject any envelope that does not decode.
    fn read(&mut self, entry: &OpenedEntry, index: usize) -> Option<(Transaction, TransactionDetails)> {
        let opened = entry.envelope()?;
        let header = opened.signature_header().ok()?;
        let signer = entry.signer.as_ref().map(Signer::new);
        let position = CursorPosition::new(&self.channel, self.block.as_ref()?, index);
        let window = self.window.as_mut();
        let is_repeat = window.is_some_and(|window| window.is_repeat(&opened, signer.is_some(), &position));
        if is_repeat || index < self.processed {
            return None;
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
        Some((transaction, TransactionDetails { signer, time }))
    }
}
