//! Determines the block at which reading starts.

use prost::Message as _;
use services::listeners::{EventError, EventStore};

use super::{CURSOR, blocks_key, read};
use crate::ethereum::reader::Cursor;

/// Key of the last `again_from` value that was applied.
const AGAIN: &[u8] = b"again";

/// The configured starting point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Start {
    /// The contract has no events before this block.
    pub(crate) first_block: u64,
    /// If set, reread the chain once from this block.
    pub(crate) again_from: Option<u64>,
}

impl Start {
    /// Loads the cursor from the store, and moves it if the settings require that.
    pub(super) async fn cursor(&self, store: &dyn EventStore) -> Result<Cursor, EventError> {
        let mut cursor: Cursor = read(store, CURSOR).await?.unwrap_or_default();
        if cursor.next < self.first_block {
            cursor = move_to(self.first_block, cursor, store).await?;
        }
        let Some(from) = self.again_from else {
            return Ok(cursor);
        };
        let obeyed = store.get(AGAIN).await?;
        if obeyed.as_deref() == Some(&from.to_be_bytes()) {
            return Ok(cursor);
        }
        if from < cursor.next {
            tracing::info!(
                "rereading from block {from}; deposits that were already credited are not credited again"
            );
            cursor = move_to(from, cursor, store).await?;
        }
        store.set(AGAIN, &from.to_be_bytes()).await?;
        Ok(cursor)
    }
}

/// Moves the cursor. Events in the skipped blocks remain valid: each is counted once, and none is expected to reappear
/// in another block.
async fn move_to(next: u64, old: Cursor, store: &dyn EventStore) -> Result<Cursor, EventError> {
    let cursor = Cursor {
        next,
        ..Cursor::default()
    };
    store.set(CURSOR, &cursor.encode_to_vec()).await?;
    let groups = old.groups.iter().map(|group| group.first);
    for first in groups.chain(old.taken_back).chain([old.next]) {
        store.delete(&blocks_key(first)).await?;
    }
    Ok(cursor)
}
