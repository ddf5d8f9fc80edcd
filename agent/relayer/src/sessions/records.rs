//! Session records. The relays are stored separately.

use std::collections::BTreeSet;

use prost::Message as _;
use services::fold::{Source as _, Writes};
use services::wire::relay::{Relay, Request};
use smst::Root;

use super::stage::{Stage, TreeRecord};
use super::writer::{Active, ActiveTree};
use super::{SessionsManager, StepError};
use crate::channel::ChannelError;
use crate::meter::SessionId;

/// Key range of `relay/tree/{session}{supplier}`.
const RECORDS: [&[u8]; 2] = [b"relay/tree/", b"relay/tree0"];

impl SessionsManager {
    fn record_key(&self, id: &SessionId) -> Vec<u8> {
        [RECORDS[0], id, &self.account.0].concat()
    }

    /// Durably stores the record of a session.
    pub(super) async fn save_record(&self, id: SessionId, record: TreeRecord) -> Result<(), StepError> {
        let write = Writes::from([(self.record_key(&id), Some(record.encode_to_vec()))]);
        self.records.write(write).await?;
        self.known.lock().insert(id, record);
        Ok(())
    }

    /// Removes the record of a session.
    pub(super) async fn forget(&self, id: SessionId) -> Result<(), StepError> {
        let write = Writes::from([(self.record_key(&id), None)]);
        self.records.write(write).await?;
        self.known.lock().remove(&id);
        Ok(())
    }

    /// Runs blocking work on its own thread.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, StepError> + Send + 'static,
    ) -> Result<T, StepError> {
        self.tasks.spawn_blocking(work).await?
    }

    /// Reads all records at startup, and returns the trees that accept relays.
    pub(super) fn load(&self) -> Result<Active, StepError> {
        let failed = |error: std::io::Error| StepError::File(format!("{}: {error}", self.folder.display()));
        std::fs::create_dir_all(&self.folder).map_err(failed)?;
        self.restore_skipped()?;
        let view = self.records.view()?;
        let records = view.scan(RECORDS[0], RECORDS[1], usize::MAX);
        let records = records.map_err(|error| ChannelError(error.to_string()))?;
        let mut active = Active::new();
        for (key, value) in records {
            let ids = key.strip_prefix(RECORDS[0]).unwrap_or_default();
            let Some((id, supplier)) = ids.split_first_chunk() else {
                continue;
            };
            if supplier != self.account.0 {
                tracing::warn!(
                    "session {} was served by account {}; start the agent with that account's key to claim the payment",
                    hex::encode(id),
                    hex::encode(supplier)
                );
                continue;
            }
            let record: TreeRecord = self.records.decode(&key, &value)?;
            match self.resume(*id, &record) {
                Ok(tree) => active.extend(tree.map(|tree| (*id, tree))),
                // Opening the tree is retried at claim time. The error does not affect other sessions.
                Err(error) => tracing::error!("session {}: {error}", hex::encode(id)),
            }
            self.known.lock().insert(*id, record);
        }
        Ok(active)
    }

    fn resume(&self, id: SessionId, record: &TreeRecord) -> Result<Option<ActiveTree>, StepError> {
        let header = record.header.clone().unwrap_or_default();
        if record.stage() < Stage::Claimed {
            let root = Root::from_bytes(&record.root);
            self.meter.hold_bond(
                id,
                &header,
                record.terms(),
                root.map_or(header.share, |root| root.sum()),
            );
        }
        if record.stage() != Stage::Active {
            return Ok(None);
        }
        let mut numbers = BTreeSet::new();
        let tree = self.trees.resume(&header, &mut |relay| {
            numbers.extend(number(relay));
        })?;
        self.meter.resume(id, &header, record.terms(), numbers);
        self.activate(tree, record.terms()).map(Some)
    }
}

/// Returns the request number in a leaf.
fn number(relay: &[u8]) -> Option<u64> {
    let relay = Relay::decode(relay).ok()?;
    Some(Request::decode(relay.request).ok()?.number)
}
