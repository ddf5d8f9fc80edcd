//! A connection to a channel, and the identity used to access the channel.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use client::administrators;
use configtx::Bundle;
use configtx::maintenance;
use identity::SigningIdentity;
use node_api::participation::{ChannelInfo, Status};
use protos::{ChannelId, SealedBlock};
use sdk::config_fetch::{FetchedConfig, newest_config};
use sdk::connection::{Address, Connection, Target};
use sdk::connection_file::{ConnectionFile, OrdererAddresses};
use sdk::envelope::EnvelopeSigner;
use sdk::participation::{AdminClient, AdminError};
use tokio::time::timeout;

use super::LOOKUP_TIMEOUT;
use super::verified_config::{self, Verdict, with_founders};
use crate::config_block::{config_in_block, read_block};
use crate::connect::{ConnectionArgs, Wait, connect_to_read, first_response, is_pinned, lists, tls_for};
use crate::quorum::change::LAG_TOLERANCE;
use crate::warnings::warn_once;
use crate::{Failure, admin_tls};

/// Timeout for querying a new node.
const NEW_NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time after which the config is read over a new connection. The node or the connection may have failed during a prompt.
const CONFIG_TIMEOUT: Duration = Duration::from_secs(10);

/// A node's progress in replicating a channel.
pub(crate) enum Progress {
    Follows,
    /// The node is behind or cannot be queried; contains the reason.
    Behind(String),
    /// The node is running, but its admin listener is unknown.
    Unknown,
}

impl Progress {
    /// Fails with the reason if the node is known to lag.
    pub(crate) fn refuse_lag(self) -> Result<(), String> {
        match self {
            Self::Behind(reason) => Err(reason),
            Self::Follows | Self::Unknown => Ok(()),
        }
    }

    fn from_info(info: &ChannelInfo, newest: u64) -> Self {
        let is_near = info.height.saturating_add(LAG_TOLERANCE) > newest;
        if is_near && info.status == Status::Active {
            return Self::Follows;
        }
        let reason = info.reason.as_ref().map(|reason| format!(" ({reason})"));
        let (height, all) = (info.height, newest.saturating_add(1));
        Self::Behind(format!(
            "the node has {height} of {all} blocks{}",
            reason.unwrap_or_default()
        ))
    }
}

pub(crate) struct Session {
    /// The listed and the learned orderers, beginning with the connected one.
    pub(crate) targets: Vec<Target>,
    /// The connection file, with the connected node first.
    pub(crate) file: ConnectionFile,
    pub(crate) connection: Connection,
    pub(crate) identity: Arc<SigningIdentity>,
    pub(crate) signer: EnvelopeSigner,
    /// The connection file to search for administrators, or `None` if the command line specifies the identity.
    pub(crate) origin: Option<ConnectionFile>,
    /// The config block that was read last, and the result of its verification.
    last_config: Mutex<Option<(SealedBlock, Verdict)>>,
}

/// A connection file with the identity for a [`Session`].
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) file: ConnectionFile,
    pub(crate) origin: Option<ConnectionFile>,
}

impl Login {
    pub(crate) fn new(file: ConnectionFile, names_identity: bool) -> Self {
        Self {
            origin: (!names_identity).then(|| file.clone()),
            file,
        }
    }

    pub(crate) fn resolve(arguments: ConnectionArgs) -> Result<Self, Failure> {
        let names_identity = arguments.names_identity();
        Ok(Self::new(arguments.resolve()?, names_identity))
    }

    /// Only orderer organisations can read a system channel.
    async fn for_system_channel(self) -> Self {
        let orderer = self.clone().into_orderer();
        if orderer.file.identity != self.file.identity && selects_system_channel(&self.file).await {
            return orderer;
        }
        self
    }

    /// Switches to the nodes' administrator, if the file has one. Only orderer organisations can read a channel in
    /// maintenance mode, and only orderer organisations are members of all channels of a node.
    pub(crate) fn into_orderer(mut self) -> Self {
        let admin = self
            .origin
            .as_ref()
            .and_then(|file| administrators::of_nodes(file, None));
        if let Some(admin) = admin.filter(|admin| admin.msp_id != self.file.identity.msp_id) {
            self.file.identity = admin;
        }
        self
    }

    /// Returns the administrator that submits updates instead of `own` in maintenance mode, which excludes users.
    pub(crate) fn maintenance_sender(
        &self,
        own: &SigningIdentity,
        config: &Bundle,
    ) -> Option<SigningIdentity> {
        let writers = config.policy(maintenance::writers_path(config.orderer()))?;
        let may_write = |identity: &SigningIdentity| {
            let creator = config.valid_creator(identity.serialized());
            creator.is_ok_and(|creator| writers.evaluate_request(Some(&creator)).is_ok())
        };
        if !maintenance::is_on(config.orderer()) || may_write(own) {
            return None;
        }
        let file = self.origin.as_ref()?;
        let admins = [
            administrators::of_own_organisation(file),
            administrators::of_nodes(file, Some(config)),
        ];
        let mut admins = admins.into_iter().filter_map(|files| files?.load().ok());
        admins.find(may_write)
    }

    /// Connects and reads the current config, from the founders' nodes if the listed ones fail.
    pub(crate) async fn read(self) -> Result<(Session, FetchedConfig), Failure> {
        match Box::pin(self.clone().read_listed()).await {
            Err(failure) => Box::pin(self.read_from_founders()).await.ok_or(failure),
            read => read,
        }
    }

    async fn read_listed(self) -> Result<(Session, FetchedConfig), Failure> {
        let session = Session::log_in(self).await?;
        let current = session.config().await?;
        Ok((session, current))
    }

    async fn read_from_founders(self) -> Option<(Session, FetchedConfig)> {
        let Self { file: own, origin } = self;
        let file = with_founders(&own)?;
        if is_pinned() || file.orderers.iter().all(|node| lists(&own, &node.address)) {
            return None;
        }
        let (mut session, config) = Self { file, origin }.read_listed().await.ok()?;
        session.file.orderers.extend(own.orderers);
        Some((session, config))
    }
}

/// Connects to `channel`, which need not be the channel of the connection file, and returns its current config. Uses
/// the nodes' administrator if the connection's identity cannot read the channel.
pub(crate) async fn open(login: &Login, channel: &ChannelId) -> Result<(Session, Bundle), Failure> {
    let mut login = login.clone();
    login.file = login.file.for_channel(channel.as_str());
    let mut read = login.clone().read().await;
    if read.is_err() {
        let orderer = login.clone().into_orderer();
        if orderer.file.identity != login.file.identity {
            read = orderer.read().await.or(read);
        }
    }
    let (session, current) =
        read.map_err(|failure| failure.context(format!("cannot read channel {channel}")))?;
    Ok((session, current.bundle))
}

/// Like [`open`], for a config from which an update is computed. See [`Session::config_to_edit`].
pub(crate) async fn open_to_edit(login: &Login, channel: &ChannelId) -> Result<(Session, Bundle), Failure> {
    let (session, config) = open(login, channel).await?;
    session.refuse_unconfirmed()?;
    Ok((session, config))
}

/// Returns the config of `channel`, if it exists and the file's identity may read it.
pub(crate) async fn readable_config(file: &ConnectionFile, channel: &ChannelId) -> Option<Bundle> {
    let signer = EnvelopeSigner::new(Arc::new(file.signing_identity().ok()?), channel.clone());
    let targets = file.targets().ok()?;
    let file = file.for_channel(channel.as_str());
    let requests = targets.iter().map(async |target| {
        let config = newest_config(&target.connect().await.ok()?, &signer).await.ok()?;
        verify(&file, &target.address, &config).await.ok()?;
        Some(config)
    });
    Some(first_response(LOOKUP_TIMEOUT, requests).await?.bundle)
}

/// Verifies the config that `node` has sent, and warns if that is not possible. Fails if it is forged.
async fn verify(file: &ConnectionFile, node: &Address, config: &FetchedConfig) -> Result<Verdict, Failure> {
    let verdict = Box::pin(verified_config::verify(file, node, &config.block)).await?;
    if let Verdict::NoGenesis(cause) | Verdict::Unconfirmed(cause) = &verdict {
        let warning = format!("the config from {node} is not verified: {cause}");
        warn_once(config.bundle.channel_id(), &[warning]);
    }
    Ok(verdict)
}

impl Session {
    /// Connects to the first node in the connection file that is ordering the channel, or else to the node with the
    /// most blocks.
    pub(crate) async fn open(arguments: ConnectionArgs) -> Result<Self, Failure> {
        Self::log_in(Login::resolve(arguments)?).await
    }

    pub(crate) async fn log_in(login: Login) -> Result<Self, Failure> {
        let Login { mut file, origin } = login.for_system_channel().await;
        let identity = Arc::new(file.signing_identity()?);
        let signer = EnvelopeSigner::new(identity.clone(), file.channel_id()?);
        let mut targets = crate::connect::targets(&file).await?;
        let reached = connect_to_read(&targets, &signer).await?;
        targets.rotate_left(reached.index);
        let listed = file
            .targets()?
            .iter()
            .position(|target| target.address == reached.address);
        file.orderers.rotate_left(listed.unwrap_or(0));
        Ok(Self {
            targets,
            connection: reached.connection,
            file,
            identity,
            signer,
            origin,
            last_config: Mutex::default(),
        })
    }

    /// The address of the connected node.
    pub(crate) fn address(&self) -> Address {
        self.targets[0].address.clone()
    }

    /// Returns the identity that submits an update of `config`.
    pub(crate) fn sender(&self, config: &Bundle) -> Arc<SigningIdentity> {
        let login = Login {
            file: self.file.clone(),
            origin: self.origin.clone(),
        };
        let admin = login.maintenance_sender(&self.identity, config);
        admin.map_or_else(|| Arc::clone(&self.identity), Arc::new)
    }

    /// Returns a target for `address` that uses the connection file's TLS settings and the channel's TLS CAs.
    pub(crate) async fn target(&self, address: &Address) -> Result<Target, Failure> {
        let tls = tls_for(&self.file, &self.config().await?.bundle)?;
        Ok(Target {
            address: address.clone(),
            tls,
        })
    }

    /// Connects to another node, to check its address and TLS certificate.
    pub(crate) async fn probe(&self, address: &Address) -> Result<(), Failure> {
        let target = self.target(address).await?;
        let mut wait = Wait::at_most(Some(NEW_NODE_TIMEOUT));
        wait.until(format_args!("a response from {address}"), target.connect())
            .await??;
        Ok(())
    }

    /// Returns the replication progress of the prospective consenter at `address`. A follower serves no blocks, so this
    /// queries its admin listener: `admin`, or else the one in the connection file.
    pub(crate) async fn progress(&self, address: &Address, admin: Option<&Address>) -> Progress {
        let asked = async {
            let newest = self.config().await?.newest.0;
            let Some(admin) = self.admin(address, admin).await? else {
                self.target(address).await?.connect().await?;
                return Ok(Progress::Unknown);
            };
            Ok::<_, Failure>(match admin.info(self.signer.channel()).await {
                Err(AdminError::Refused { status: 404, .. }) => Progress::Behind(format!(
                    "the node has not joined the channel and has 0 of {} blocks",
                    newest.saturating_add(1)
                )),
                info => Progress::from_info(&info?, newest),
            })
        };
        match timeout(NEW_NODE_TIMEOUT, asked).await {
            Ok(Ok(progress)) => progress,
            Ok(Err(failure)) => Progress::Behind(failure.to_string()),
            Err(_) => Progress::Behind(format!("no response within {NEW_NODE_TIMEOUT:?}")),
        }
    }

    /// Returns a node's admin listener, taken from `given` or from the connection file.
    async fn admin(
        &self,
        address: &Address,
        given: Option<&Address>,
    ) -> Result<Option<AdminClient>, Failure> {
        let address = address.to_string();
        let nodes = self.file.orderers.iter();
        let listed = nodes
            .filter(|node| node.address == address)
            .find_map(|node| node.admin.clone());
        let Some(admin) = given.map(Address::to_string).or(listed) else {
            return Ok(None);
        };
        let mut file = ConnectionFile {
            orderers: vec![OrdererAddresses {
                address,
                admin: Some(admin),
                operations: None,
            }],
            ..self.file.clone()
        };
        file.admin_tls = admin_tls::resolve(&file, None).await?;
        Ok(Some(file.admins()?.remove(0)))
    }

    /// Returns the current config, after [`verify`].
    pub(crate) async fn config(&self) -> Result<FetchedConfig, Failure> {
        let (node, config) = self.fetch_config().await?;
        let last = self.last_config().clone();
        if last.is_none_or(|(block, _)| block.bytes() != config.block.bytes()) {
            let verdict = verify(&self.file, &node, &config).await?;
            *self.last_config() = Some((config.block.clone(), verdict));
        }
        Ok(config)
    }

    /// Returns the config from which an update is computed. An update repeats whole values, so its signatures would
    /// also cover the changes that a node has made in a forged config.
    pub(crate) async fn config_to_edit(&self) -> Result<Bundle, Failure> {
        let config = self.config().await?;
        self.refuse_unconfirmed()?;
        Ok(config.bundle)
    }

    fn refuse_unconfirmed(&self) -> Result<(), Failure> {
        if !matches!(*self.last_config(), Some((_, Verdict::Unconfirmed(_)))) {
            return Ok(());
        }
        Err(Failure::new(format!(
            "cannot verify the config of channel {} against its genesis block, so nothing was signed",
            self.signer.channel()
        ))
        .hint("repeat the command, or select another node with --orderer"))
    }

    /// Whether the last result of [`config`](Self::config) is verified, or comes from the operator's own node.
    pub(crate) fn is_verified(&self) -> bool {
        matches!(
            *self.last_config(),
            Some((_, Verdict::Verified | Verdict::OwnNode))
        )
    }

    fn last_config(&self) -> MutexGuard<'_, Option<(SealedBlock, Verdict)>> {
        self.last_config.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn fetch_config(&self) -> Result<(Address, FetchedConfig), Failure> {
        let config = timeout(CONFIG_TIMEOUT, newest_config(&self.connection, &self.signer));
        if let Ok(config) = Wait::default().until("the channel's config", config).await? {
            return Ok((self.address(), config?));
        }
        let reached = Box::pin(connect_to_read(&self.targets, &self.signer)).await?;
        let config = newest_config(&reached.connection, &self.signer).await?;
        Ok((reached.address, config))
    }
}

/// Whether the file's channel is a system channel. The first node that knows decides, so a hung node causes no delay.
async fn selects_system_channel(file: &ConnectionFile) -> bool {
    if let Some(path) = &file.genesis {
        let genesis = read_block(path).and_then(|block| config_in_block(&block));
        return genesis.is_ok_and(|config| config.has_consortiums());
    }
    let admins = admin_tls::listeners(file).await.unwrap_or_default();
    let requests = admins.iter().map(async |(_, admin)| {
        if let Some(system) = admin.system_channel().await.ok()? {
            return Some(system.name == file.channel);
        }
        admin.info(&file.channel_id().ok()?).await.ok().map(|_| false)
    });
    first_response(LOOKUP_TIMEOUT, requests).await == Some(true)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn active_node_near_the_newest_block_has_caught_up() {
        for (status, height, expected) in [
            ("active", 101, true),
            ("active", 101 - LAG_TOLERANCE, true),
            ("active", 100 - LAG_TOLERANCE, false),
            ("onboarding", 101, false),
        ] {
            let info = json!({"name": "ch", "url": "", "consensusRelation": "follower", "status": status, "height": height});
            let progress = Progress::from_info(&serde_json::from_value(info).unwrap(), 100);
            assert_eq!(progress.refuse_lag().is_ok(), expected, "{status} {height}");
        }
    }
}
