//! Custom arbitrator logs: one file for each payment channel that is being closed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use prost::Message;
use services::ChannelTag;
use services::arbitrator::{
    ArbitratorLog, ArbitratorState, CommitSet, ContractResolver, LogError, LogStorage, async_trait,
};
use services::modules::settlement::states::Id;
use services::store::StoreError;

/// The resolvers of a payment channel write concurrently.
static WRITING: Mutex<()> = Mutex::new(());

/// Holds the directory that contains the files.
pub struct Files(pub PathBuf);

struct FileLog {
    file: PathBuf,
    id: Id,
}

#[derive(Message)]
struct Content {
    #[prost(bytes = "bytes", tag = "1")]
    id: Id,
    #[prost(int32, repeated, tag = "2")]
    states: Vec<i32>,
    #[prost(message, optional, tag = "3")]
    locks: Option<CommitSet>,
    #[prost(btree_map = "string, bytes", tag = "4")]
    contracts: BTreeMap<String, Vec<u8>>,
}

impl LogStorage for Files {
    fn open(&self, channel: &ChannelTag, id: &Id) -> Arc<dyn ArbitratorLog> {
        let file = self.0.join(format!("{}.{}", hex(id), hex(&channel.0)));
        Arc::new(FileLog { file, id: id.clone() })
    }

    fn ids(&self, channel: &ChannelTag) -> Result<BTreeSet<Id>, LogError> {
        let mut ids = BTreeSet::new();
        for entry in fs::read_dir(&self.0).map_err(failed(&self.0))? {
            let file = entry.map_err(failed(&self.0))?.path();
            if file.extension().is_some_and(|end| *end == *hex(&channel.0)) {
                ids.extend(read(&file)?.map(|content| content.id));
            }
        }
        Ok(ids)
    }
}

fn hex(bytes: &[u8]) -> String {
    format!("{:x}", Id::copy_from_slice(bytes))
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    move |error| StoreError {
        path: path.to_owned(),
        reason: error.to_string(),
    }
}

fn read(file: &Path) -> Result<Option<Content>, LogError> {
    match fs::read(file) {
        Ok(bytes) => Content::decode(&bytes[..])
            .map(Some)
            .map_err(|_| LogError::Unreadable),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(failed(file)(error).into()),
    }
}

/// Every log write must be atomic and durable.
fn replace(file: &Path, bytes: &[u8]) -> io::Result<()> {
    let new = file.with_extension("new");
    let mut written = File::create(&new)?;
    written.write_all(bytes)?;
    written.sync_all()?;
    fs::rename(new, file)?;
    File::open(file.with_file_name("."))?.sync_all()
}

impl FileLog {
    fn content(&self) -> Result<Content, LogError> {
        Ok(read(&self.file)?.unwrap_or_default())
    }

    fn change(&self, change: impl FnOnce(&mut Content)) -> Result<(), LogError> {
        let _writing = WRITING.lock();
        let mut content = self.content()?;
        content.id = self.id.clone();
        change(&mut content);
        Ok(replace(&self.file, &content.encode_to_vec()).map_err(failed(&self.file))?)
    }
}

fn entry(resolver: &dyn ContractResolver) -> (String, Vec<u8>) {
    (hex(&resolver.resolver_key()), resolver.encode())
}

#[async_trait]
impl ArbitratorLog for FileLog {
    fn current_state(&self) -> Result<ArbitratorState, LogError> {
        let last = self.content()?.states.pop().unwrap_or_default();
        ArbitratorState::try_from(last).map_err(|_| LogError::Unreadable)
    }

    fn has_entered(&self, state: ArbitratorState) -> Result<bool, LogError> {
        Ok(self.content()?.states.contains(&state.into()))
    }

    async fn commit_state(&self, state: ArbitratorState) -> Result<(), LogError> {
        self.change(|content| content.states.push(state.into()))
    }

    async fn log_close(
        &self,
        locks: &CommitSet,
        resolvers: &[Box<dyn ContractResolver>],
    ) -> Result<(), LogError> {
        self.change(|content| {
            content.locks = Some(locks.clone());
            content.contracts = resolvers.iter().map(|resolver| entry(&**resolver)).collect();
        })
    }

    fn fetch_commit_set(&self) -> Result<Option<CommitSet>, LogError> {
        Ok(self.content()?.locks)
    }

    fn fetch_unresolved_contracts(&self) -> Result<Vec<Vec<u8>>, LogError> {
        Ok(self.content()?.contracts.into_values().collect())
    }

    async fn swap_contract(&self, old: &[u8], new: &dyn ContractResolver) -> Result<(), LogError> {
        self.change(|content| {
            content.contracts.remove(&hex(old));
            content.contracts.extend([entry(new)]);
        })
    }

    async fn resolve_contract(&self, key: &[u8]) -> Result<(), LogError> {
        self.change(|content| drop(content.contracts.remove(&hex(key))))
    }

    /// Renames the file and keeps it for audits.
    async fn wipe_history(&self) -> Result<(), LogError> {
        Ok(fs::rename(&self.file, self.file.with_extension("closed")).map_err(failed(&self.file))?)
    }
}
