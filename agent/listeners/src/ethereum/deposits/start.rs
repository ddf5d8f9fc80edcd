//! Where reading begins.

use prost::Message as _;
use services::listeners::{EventError, EventStore};

use super::{CURSOR, blocks_key, read};
use crate::ethereum::reader::Cursor;

/// The value of `again_from` that was obeyed last.
const AGAIN: &[u8] = b"again";

/// What the settings say of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Start {
    /// Nothing has happened before this block.
    pub(crate) first_block: u64,
    /// Read once more from this block on.
    pub(crate) again_from: Option<u64>,
}

impl Start {
    /// The cursor from the store, moved if the settings say so.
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
                "the blocks from {from} on are read again; what was credited stays so, and counts once"
            );
            cursor = move_to(from, cursor, store).await?;
        }
        store.set(AGAIN, &from.to_be_bytes()).await?;
        Ok(cursor)
    }
}

/// Events of the blocks that are left behind stay: they count once, and are not looked for among others.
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
