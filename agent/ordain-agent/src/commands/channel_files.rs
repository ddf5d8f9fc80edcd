//! Access to the files that an agent keeps for a channel, used for snapshots and backups.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cli::Failure;
use protos::SealedBlock;
use sdk::connection_file::ConnectionFile;
use services::modules::Rules;
use services::replica::snapshot::{Import, Scope, SnapshotError, Writer};
use services::store::Store;
use services::{AccountKey, ChannelTag};
use tokio::time::timeout;

use super::AgentArgs;
use crate::api::SnapshotsClient;
use crate::api::v1::ChannelRequest;
use crate::config::{ChannelConfig, Config};
use crate::key_file;

/// Name of the state file in the agent's folder for a channel. The other files there hold the agent's own records.
pub(super) const FILE: &str = "state.redb";
/// Message size limit, well above the size of any response that carries records.
pub(super) const MESSAGE_BYTES_MAX: usize = 64 << 20;

const TRUST: &str = "--trust imports the snapshot without verification, so the exporter controls the balances that this agent sees";

/// The files that an agent keeps for one channel.
pub(super) struct ChannelFiles {
    pub(super) name: String,
    connection: ConnectionFile,
    genesis: SealedBlock,
    folder: PathBuf,
}

impl ChannelFiles {
    pub(super) fn new(config: &Config, channel: &ChannelConfig) -> Result<Self, Failure> {
        let (name, connection) = (channel.name()?, ConnectionFile::read(&channel.connection)?);
        Ok(Self {
            genesis: super::setup::genesis(&connection)?,
            folder: config.folder.join(&name),
            name,
            connection,
        })
    }

    /// Returns the files of the channel named by `--channel`, or of the only channel.
    pub(super) fn chosen(agent: &AgentArgs, config: &Config) -> Result<Self, Failure> {
        let wanted = agent.channel();
        if wanted.is_empty() && config.channels.len() > 1 {
            return Err(
                Failure::usage("this agent follows several channels").hint("select one with --channel")
            );
        }
        for channel in &config.channels {
            if wanted.is_empty() || channel.name()? == wanted {
                return Self::new(config, channel);
            }
        }
        Err(Failure::new(format!(
            "channel {wanted} is not configured in the agent's settings"
        )))
    }

    pub(super) fn tag(&self) -> ChannelTag {
        ChannelTag(*self.genesis.hash())
    }

    /// Writes a snapshot to a new file and returns its height. Returns `None` and leaves no file if the agent has no
    /// state yet.
    pub(super) async fn export(
        &self,
        agent: &AgentArgs,
        key: &AccountKey,
        scope: Scope,
        file: &Path,
    ) -> Result<Option<u64>, Failure> {
        let writer = Writer::create(file, self.tag(), scope)?;
        let height = self.write(agent, key, writer).await;
        if !matches!(height, Ok(Some(_))) {
            let _ = fs::remove_file(file); // report the original error, not a cleanup error
        }
        height
    }

    async fn write(
        &self,
        agent: &AgentArgs,
        key: &AccountKey,
        mut writer: Writer,
    ) -> Result<Option<u64>, Failure> {
        let state = self.folder.join(FILE);
        if !state.exists() {
            return Ok(None);
        }
        match Store::open(&state) {
            Ok(store) => writer.push_all(&store.view()?)?,
            Err(error) if error.is_in_use() => self.request_from_agent(agent, &mut writer).await?,
            Err(error) => return Err(error.into()),
        }
        match writer.finish(key) {
            Err(SnapshotError::NoState) => Ok(None),
            height => Ok(Some(height?)),
        }
    }

    /// Gets the records from the running agent, which has the file open.
    async fn request_from_agent(&self, agent: &AgentArgs, writer: &mut Writer) -> Result<(), Failure> {
        let mut api =
            SnapshotsClient::new(agent.transport().await?).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let channel = self.name.clone();
        let mut responses = api.read_state(ChannelRequest { channel }).await?.into_inner();
        while let Some(response) = responses.message().await? {
            for record in response.records {
                writer.push(&record.key, &record.value)?;
            }
        }
        Ok(())
    }

    pub(super) async fn stage(&self, file: &Path, scope: Scope) -> Result<Import, Failure> {
        key_file::create_folder(&self.folder).map_err(|error| Failure::file(&self.folder, &error))?;
        Ok(Import::stage(file, self.tag(), scope, &self.folder.join(FILE)).await?)
    }

    pub(super) async fn verify(
        &self,
        import: &Import,
        rules: &Rules,
        limit: Duration,
    ) -> Result<String, Failure> {
        cli::note!(
            "waiting for the tickers to publish state hashes; on an idle channel this takes two beats"
        );
        let verified = timeout(
            limit,
            import.verify_with(&self.connection, &self.genesis, rules.clone()),
        )
        .await;
        let verified = verified.map_err(|_| {
            Failure::new(format!(
                "timed out after {limit:?} waiting for a majority of the tickers to publish a state hash"
            ))
            .hint(format!(
                "check that the tickers' agents are running, or increase --timeout. {TRUST}"
            ))
        })?;
        match verified {
            Ok(confirmation) => {
                let tickers = Vec::from_iter(confirmation.tickers).join(", ");
                Ok(format!("confirmed by {tickers} at block {}", confirmation.block))
            }
            Err(error @ SnapshotError::Unverifiable(_)) => Err(Failure::new(error).hint(TRUST)),
            Err(error) => Err(error.into()),
        }
    }
}
