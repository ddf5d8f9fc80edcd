//! An arbitrator's durable state: the closing stage and the open contracts.
//!
//! | key | record |
//! |---|---|
//! | `arb/{payment channel}state/{number}` | marker that this state was entered |
//! | `arb/{payment channel}locks` | [`CommitSet`]: the hash locks of the state registered in the dispute |
//! | `arb/{payment channel}open/{resolver}` | an unresolved contract |

use std::collections::BTreeSet;

use async_trait::async_trait;
use prost::Message as _;

use super::ArbitratorState;
use super::contract_resolver::ContractResolver;
use super::error::LogError;
pub use crate::wire::arbitrator::CommitSet;
use state::fold::Writes;
use state::fold::state::Record;
use state::modules::settlement::states::Id;
use state::store::Store;

const RECORDS: &[u8] = b"arb/";
const ID_BYTES: usize = 32;
const STATE: &[u8] = b"state/";
const LOCKS: &[u8] = b"locks";
const OPEN: &[u8] = b"open/";

/// The log of one payment channel. Each write is atomic, and durable when it returns.
#[async_trait]
pub trait ArbitratorLog: Send + Sync {
    /// Returns the most recently entered state.
    fn current_state(&self) -> Result<ArbitratorState, LogError>;
    /// Whether a state was ever entered.
    fn has_entered(&self, state: ArbitratorState) -> Result<bool, LogError>;
    async fn commit_state(&self, state: ArbitratorState) -> Result<(), LogError>;
    /// Replaces all contracts with those of a dispute.
    async fn log_close(
        &self,
        locks: &CommitSet,
        resolvers: &[Box<dyn ContractResolver>],
    ) -> Result<(), LogError>;
    /// Returns the hash locks in the registered state.
    fn fetch_commit_set(&self) -> Result<Option<CommitSet>, LogError>;
    /// Returns the encoded open contracts.
    fn fetch_unresolved_contracts(&self) -> Result<Vec<Vec<u8>>, LogError>;
    /// Replaces the resolver stored under the key `old`.
    async fn swap_contract(&self, old: &[u8], new: &dyn ContractResolver) -> Result<(), LogError>;
    async fn resolve_contract(&self, key: &[u8]) -> Result<(), LogError>;
    async fn wipe_history(&self) -> Result<(), LogError>;
}

/// A log backed by a [`Store`]. Cheap to clone.
#[derive(Clone)]
pub struct StoreLog {
    store: Store,
    id: Id,
}

impl StoreLog {
    /// Opens the log for the payment channel `id`.
    pub fn new(store: Store, id: Id) -> Self {
        Self { store, id }
    }

    fn key(&self, parts: &[&[u8]]) -> Vec<u8> {
        [RECORDS, &self.id, &parts.concat()].concat()
    }

    fn scan(&self, area: &[u8]) -> Result<Vec<Record>, LogError> {
        Ok(self.store.scan_prefix(&self.key(&[area]))?)
    }
}

#[async_trait]
impl ArbitratorLog for StoreLog {
    fn current_state(&self) -> Result<ArbitratorState, LogError> {
        let states = self.scan(STATE)?;
        let Some((key, _)) = states.last() else {
            return Ok(ArbitratorState::Default);
        };
        let number = key.last().copied().unwrap_or_default();
        ArbitratorState::try_from(i32::from(number)).map_err(|_| LogError::Unreadable)
    }

    fn has_entered(&self, state: ArbitratorState) -> Result<bool, LogError> {
        let record = self.store.get(&self.key(&[STATE, &[number(state)]]))?;
        Ok(record.is_some())
    }

    async fn commit_state(&self, state: ArbitratorState) -> Result<(), LogError> {
        let write = (self.key(&[STATE, &[number(state)]]), Some(Vec::new()));
        Ok(self.store.write(Writes::from([write])).await?)
    }

    async fn log_close(
        &self,
        locks: &CommitSet,
        resolvers: &[Box<dyn ContractResolver>],
    ) -> Result<(), LogError> {
        let before = self.scan(OPEN)?.into_iter();
        let mut writes: Writes = before.map(|(key, _)| (key, None)).collect();
        writes.insert(self.key(&[LOCKS]), Some(locks.encode_to_vec()));
        for resolver in resolvers {
            let key = self.key(&[OPEN, &resolver.resolver_key()]);
            writes.insert(key, Some(resolver.encode()));
        }
        Ok(self.store.write(writes).await?)
    }

    fn fetch_commit_set(&self) -> Result<Option<CommitSet>, LogError> {
        let record = self.store.get(&self.key(&[LOCKS]))?;
        let locks = record.map(|value| CommitSet::decode(&value[..]));
        locks.transpose().map_err(|_| LogError::Unreadable)
    }

    fn fetch_unresolved_contracts(&self) -> Result<Vec<Vec<u8>>, LogError> {
        let contracts = self.scan(OPEN)?.into_iter();
        Ok(contracts.map(|(_, value)| value).collect())
    }

    async fn swap_contract(&self, old: &[u8], new: &dyn ContractResolver) -> Result<(), LogError> {
        let mut writes = Writes::from([(self.key(&[OPEN, old]), None)]);
        // Insert the new resolver last, because the old and new resolvers may have the same key.
        writes.insert(self.key(&[OPEN, &new.resolver_key()]), Some(new.encode()));
        Ok(self.store.write(writes).await?)
    }

    async fn resolve_contract(&self, key: &[u8]) -> Result<(), LogError> {
        let write = (self.key(&[OPEN, key]), None);
        Ok(self.store.write(Writes::from([write])).await?)
    }

    async fn wipe_history(&self) -> Result<(), LogError> {
        let records = self.scan(b"")?.into_iter();
        let writes = records.map(|(key, _)| (key, None)).collect();
        Ok(self.store.write(writes).await?)
    }
}

/// Returns the number for `state`. These numbers are part of stored keys and must not change.
fn number(state: ArbitratorState) -> u8 {
    match state {
        ArbitratorState::Default => 0,
        ArbitratorState::BroadcastCommit => 1,
        ArbitratorState::CommitmentBroadcasted => 2,
        ArbitratorState::ContractClosed => 3,
        ArbitratorState::WaitingFullResolution => 4,
        ArbitratorState::FullyResolved => 5,
    }
}

/// Returns the IDs of the payment channels that have a log.
pub(super) fn on_record(store: &Store) -> Result<BTreeSet<Id>, LogError> {
    let records = store.scan_prefix(RECORDS)?;
    Ok(records.iter().filter_map(|(key, _)| id(key)).collect())
}

fn id(key: &[u8]) -> Option<Id> {
    let id = key.get(RECORDS.len()..RECORDS.len() + ID_BYTES)?;
    Some(Id::copy_from_slice(id))
}
