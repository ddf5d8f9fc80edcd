//! A channel member: a single handle to everything that an agent does on one channel.
//!
//! ```text
//! orderers ──> Replica ──> state, events ──┬──> Payments <── links ──> agents of other members
//!                                          ├──> ticker, arbitrator
//!                                          ├──> Listeners <── external events
//!    ^────────────── Submitter <───────────┴──> guard
//! ```

mod batches;
mod days;
mod messages;
mod money;
mod options;
mod orders;
mod queue;
mod rejections;
mod statement;
#[cfg(test)]
mod tests;
mod watching;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use protos::{ChannelId, SealedBlock};
use sdk::{Client, ConnectionFile, Options};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use payments::arbitrator::{self, ArbError, ChainArbitrator};
pub use payments::links::MemberTls;
use payments::links::{Links, ServeGuarded, guarded_as};
use payments::watch::channel::Events;
use payments::watch::local::Watcher;
use payments::watch::{defence, remote};
use payments::{Guards, Parts};
use state::account::{Account, AccountKey, ChannelTag};
use state::fold::{Code, Fold, FoldError};
use state::modules::{Rules, RulesVersion, setup};
use state::replica::{Replica, ReplicaError, history};
use state::store::{Store, StoreError, View, format};
use state::submit::{Submitter, lost};
use state::tasks::TaskGroup;
use state::ticker;
use state::wire::setup::{Setup, SignedSetup};
use votes::Listeners;

pub use messages::{MESSAGE_BYTES_MAX, MessageError, ModuleRecords};
pub use money::AssetOrder;
pub use options::MemberOptions;
pub use orders::OpenOrder;
pub use payments::{
    AssetBalance, Invoice, Opening, PaymentChannelInfo, PaymentError, Payments, ReceivedPayment, SubInfo,
    Terms, UnknownChannels, WithoutGuard,
};
pub use statement::Booking;

/// File with the channel's state, which can be rebuilt from the blocks.
const STATE: &str = "state.redb";
/// How long to wait for a previous run to release its files and addresses. Closing a file syncs it, which takes seconds
/// on a busy machine.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// File with this member's private records: its payment channels, the channels it guards, and its pending messages.
pub const OWN: &str = "own.redb";

/// The settings of a member.
#[derive(Clone, Debug)]
pub struct MemberSettings {
    /// Connection file of the ordering channel.
    pub connection: PathBuf,
    /// Folder for the state and this member's own records.
    pub folder: PathBuf,
    /// Key of the account that holds the funds.
    pub key: AccountKey,
    /// Listen address for other members' agents.
    pub listen: Option<SocketAddr>,
    /// TLS identity and trusted CAs. `None` disables TLS, for local testing.
    pub tls: Option<MemberTls>,
    /// Addresses of the other members' agents, by name.
    pub partners: BTreeMap<String, String>,
    /// Addresses of remote agents that guard this member's payment channels while its own agent is offline.
    pub guards: Vec<String>,
    /// MSP ids of the organisations whose payment channels this agent guards.
    pub guard_for: Vec<String>,
    /// How payments behave while none of `guards` responds.
    pub without_guard: WithoutGuard,
    /// The terms that the member accepts automatically.
    pub terms: Terms,
}

/// An error while starting a member or executing one of its operations.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// An error from the connection file or the orderers.
    #[error(transparent)]
    Client(#[from] sdk::Error),
    #[error(transparent)]
    Connection(#[from] sdk::connection_file::ConnectionFileError),
    /// Without the genesis block, the channel cannot be distinguished from another one.
    #[error("{} does not specify a genesis block; set `genesis` to the path of the genesis block file", .0.display())]
    NoGenesis(PathBuf),
    #[error("{}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    /// An error from the local copy of the channel's state.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    #[error(transparent)]
    Store(#[from] StoreError),
    /// An error from the agent's records of closed payment channels.
    #[error(transparent)]
    Arbitrator(#[from] ArbError),
    /// The address of another member's agent is invalid.
    #[error(transparent)]
    Address(#[from] sdk::connection::AddressError),
    /// The order was cancelled, by a user or after a timeout. It has never left the agent.
    #[error("the agent cancelled the order before sending it: {0}; try again later")]
    TakenBack(String),
    /// The order's result is unknown, usually because the order was not in a block before the timeout.
    #[error(
        "the order may have been executed or may still be executed: {0}; repeat it only with its key, or after \
         `statement` shows its outcome"
    )]
    Open(String),
    /// The records that would show whether the order was executed are lost.
    #[error(
        "the order's result is unknown, because the agent has lost the records that show it; check the statement"
    )]
    Lost,
    /// An earlier order has been pending for a long time.
    #[error(
        "nothing was sent, because an earlier order from this account is still pending: {0}; run `statement` \
         to see pending orders"
    )]
    Behind(String),
    /// The listener for other members failed to start.
    #[error("cannot listen on {address} for connections from other members: {reason}")]
    Listen { address: SocketAddr, reason: String },
}

/// A member of a channel. Cheap to clone; call [`stop`](Self::stop) to end its tasks.
#[derive(Clone)]
pub struct Member(Arc<Shared>);

struct Shared {
    channel: ChannelId,
    organisation: String,
    key: AccountKey,
    rules: Rules,
    fold: Fold,
    replica: Replica,
    /// The replica's file. Read-only here.
    state: Store,
    submitter: Submitter,
    store: Store,
    payments: Payments,
    listeners: Listeners,
    arbitrator: ChainArbitrator,
    tasks: TaskGroup,
    /// Serializes the account's orders, because each needs the next sequence number.
    orders: tokio::sync::Mutex<()>,
    queue: parking_lot::Mutex<queue::Queue>,
    event_dates: statement::EventDates,
}

impl Member {
    /// Opens the records in the folder and resumes from them. Must be called within a Tokio runtime.
    pub async fn start(settings: MemberSettings, rules: Rules) -> Result<Self, MemberError> {
        Self::start_with(settings, rules, MemberOptions::default()).await
    }

    /// Like [`start`](Self::start), with additional options.
    pub async fn start_with(
        settings: MemberSettings,
        rules: Rules,
        options: MemberOptions,
    ) -> Result<Self, MemberError> {
        let tasks = TaskGroup::default();
        let started = Self::start_within(&tasks, settings, rules, options).await;
        if started.is_err() {
            tasks.end().await;
        }
        started
    }

    async fn start_within(
        tasks: &TaskGroup,
        settings: MemberSettings,
        rules: Rules,
        options: MemberOptions,
    ) -> Result<Self, MemberError> {
        let file = ConnectionFile::read(&settings.connection)?;
        let genesis = genesis(&file, &settings.connection)?;
        // Stale reads are not allowed, because decisions about funds also depend on a message being absent from all
        // blocks.
        let client = Client::new(&file, Options::default())?.without_stale_reads();
        let folder = &settings.folder;
        std::fs::create_dir_all(folder).map_err(|error| wrong(folder, &error))?;
        let state = open(&folder.join(STATE)).await?;
        let store = open(&folder.join(OWN)).await?;
        lost::prepare(&store, &state, settings.key.account()).await?;
        let types = rules.types().clone();
        let retention = options.retention;
        let fold = Fold::new(ChannelTag(*genesis.hash()), rules.clone());
        let account = Some(settings.key.account());
        let replica = Replica::start(
            account,
            client.clone(),
            &genesis,
            rules.clone(),
            state.clone(),
            tasks,
        )?;
        let submitter = Submitter::start(client.clone(), replica.clone(), store.clone(), tasks.clone())?;
        if let Some(silence_max) = options.silence_max {
            submitter.gate().set_silence_max(silence_max);
        }
        let organisation = file.identity.msp_id.clone();
        let parts = (&replica, &submitter, store.clone());
        let (payments, arbitrator) = start_payments(tasks, &settings, &organisation, parts, options).await?;
        let parts = (&replica, &submitter, store.clone());
        let listeners = Listeners::start(tasks, &organisation, client.clone(), parts, types)?;
        tasks.spawn(raise_formats(replica.clone(), [state.clone(), store.clone()]));
        let ticks = (replica.clone(), organisation.clone());
        tasks.spawn(async move { ticker::run(client, ticks.0, &ticks.1).await });
        tasks.spawn(history::run(replica.clone(), retention));
        let member = Self(Arc::new(Shared {
            channel: file.channel_id()?,
            organisation,
            key: settings.key,
            rules,
            fold,
            replica,
            state,
            submitter,
            store,
            payments,
            listeners,
            arbitrator,
            tasks: tasks.clone(),
            orders: tokio::sync::Mutex::default(),
            queue: parking_lot::Mutex::default(),
            event_dates: statement::EventDates::default(),
        }));
        tasks.spawn(member.clone().void_loop());
        tasks.spawn(member.clone().mark_days());
        Ok(member)
    }

    pub fn channel(&self) -> &ChannelId {
        &self.0.channel
    }

    /// Returns the MSP id of this member's organisation.
    pub fn organisation(&self) -> &str {
        &self.0.organisation
    }

    /// Returns the account that holds this member's funds.
    pub fn account(&self) -> Account {
        self.0.key.account()
    }

    /// Returns the account's key.
    pub fn key(&self) -> &AccountKey {
        &self.0.key
    }

    /// Returns the replica of the channel's state.
    pub fn replica(&self) -> &Replica {
        &self.0.replica
    }

    /// Returns the submitter for this member's messages to the channel.
    pub fn submitter(&self) -> &Submitter {
        &self.0.submitter
    }

    /// Returns this member's private records. Use them for backups, and do not write to them.
    pub fn records(&self) -> &Store {
        &self.0.store
    }

    /// Returns a consistent view of the replica's file, for a [snapshot](state::replica::snapshot).
    pub fn state_view(&self) -> Result<View, StoreError> {
        self.0.state.view()
    }

    /// Returns the error that currently prevents writing the member's files, if any. New commitments wait until writes
    /// succeed.
    pub fn disk_trouble(&self) -> Option<String> {
        let own = self.0.store.trouble();
        own.or_else(|| self.0.replica.disk_trouble())
    }

    pub fn payments(&self) -> &Payments {
        &self.0.payments
    }

    /// Returns the listeners, which observe external events and vote on them. Start one with [`Listeners::run`].
    pub fn listeners(&self) -> &Listeners {
        &self.0.listeners
    }

    /// Returns the arbitrator, which closes payment channels and resolves their open contracts.
    pub fn arbitrator(&self) -> &ChainArbitrator {
        &self.0.arbitrator
    }

    /// Returns the part of a setup that this binary does not support, if any. The member stops before the first block
    /// that uses an unsupported setup.
    pub fn missing(&self, setup: &Setup) -> Option<FoldError> {
        self.0.fold.missing(setup)
    }

    /// Submits a setup that enough administrators have signed.
    pub async fn setup(&self, signed: SignedSetup) -> Result<Code, MemberError> {
        let key = [b"setup/", &signed.body[..]].concat();
        let message = setup::message(signed);
        Ok(self.0.submitter.submit(&key, setup::NAME, &message).await?)
    }

    /// Resolves when the member's tasks have ended, either because [`stop`](Self::stop) was called or because of a bug,
    /// which is logged.
    pub async fn ended(&self) {
        self.0.tasks.ended().await;
    }

    /// Stops the member's tasks. Once all handles are dropped, the next start resumes from the durable state.
    pub async fn stop(self) {
        self.0.tasks.end().await;
    }
}

/// Marks a member's own records (`own.redb`) as restored from a backup. Must be called before an agent uses them.
pub async fn mark_restored(store: &Store) -> Result<(), StoreError> {
    lost::mark_restored(store).await?;
    payments::mark_restored(store).await
}

/// Opens a file, retrying because a file that was just closed stays locked briefly.
async fn open(path: &Path) -> Result<Store, StoreError> {
    let until = Instant::now() + RELEASE_TIMEOUT;
    loop {
        match Store::open(path) {
            Err(error) if error.is_in_use() && Instant::now() < until => sleep(RETRY_DELAY).await,
            opened => return opened,
        }
    }
}

/// Connects the member to its partners, and starts the guard and the arbitrator for its payment channels.
async fn start_payments(
    tasks: &TaskGroup,
    settings: &MemberSettings,
    organisation: &str,
    (replica, submitter, store): (&Replica, &Submitter, Store),
    options: MemberOptions,
) -> Result<(Payments, ChainArbitrator), MemberError> {
    let (config, current_config) = watch::channel(Arc::clone(&replica.position().borrow().config));
    tasks.spawn(follow_config(replica.clone(), config));
    let (links, peer_events) = Links::new(
        organisation,
        tasks.clone(),
        settings.key.clone(),
        *replica.channel(),
        settings.tls.clone(),
        current_config,
    );
    let events = Events::new(replica.clone());
    let channel = *replica.channel();
    let events_here = events.clone();
    let guard = Watcher::open(
        store.clone(),
        channel,
        organisation,
        events_here,
        submitter.clone(),
    )?
    .with_account(settings.key.account());
    if let Some(address) = settings.listen {
        listen(
            &links,
            address,
            &serve_guarded(
                &guard.confirming(replica, submitter.gate()),
                settings.guard_for.clone(),
            ),
        )
        .await?;
    }
    let remote = settings.guards.iter().map(|address| {
        let (parsed, links): (sdk::Address, _) = (address.parse()?, links.clone());
        let connect = move || {
            let (address, links) = (parsed.clone(), links.clone());
            async move { links.dial_guard(&address).await }
        };
        let (store, events) = (store.clone(), events.clone());
        Ok(remote::Watcher::new(address, store, events, connect))
    });
    let guards = Guards {
        tasks: tasks.clone(),
        own: guard.clone(),
        remote: remote.collect::<Result<_, MemberError>>()?,
        without: settings.without_guard,
    };
    let guarding = (replica.clone(), submitter.clone(), organisation.to_owned());
    tasks.spawn(async move { defence::run(guard, guarding.0, guarding.1, &guarding.2).await });
    let keep = |(name, address): (&String, &String)| Ok((name.clone(), links.keep(address)?));
    let partners = settings.partners.iter().map(keep);
    let parts = Parts {
        tasks: tasks.clone(),
        key: settings.key.clone(),
        replica: replica.clone(),
        submitter: submitter.clone(),
        store: store.clone(),
        partners: partners.collect::<Result<_, MemberError>>()?,
        links,
        guards,
        peer_events,
        addresses: settings.partners.clone(),
        terms: settings.terms.clone(),
        unknown_channels: options.unknown_channels,
        confirmations: options.guard_confirmations.unwrap_or(NonZeroUsize::MIN),
    };
    let payments = Payments::start(parts)?;
    let parts = arbitrator::Parts {
        tasks: tasks.clone(),
        key: settings.key.clone(),
        replica: replica.clone(),
        submitter: submitter.clone(),
        store,
        preimages: payments.preimages().clone(),
        payments: Arc::new(payments.clone()),
    };
    let arbitrator = ChainArbitrator::with_extensions(parts, options.arbitrator);
    arbitrator.start(CancellationToken::new()).await?;
    tasks.spawn(payments.clone().serve_closes(arbitrator.clone()));
    Ok((payments, arbitrator))
}

/// Serves as guard only for the organisations in `guard_for`.
fn serve_guarded(guard: &Watcher, guard_for: Vec<String>) -> ServeGuarded {
    let (guard, guard_for) = (guard.clone(), Arc::new(guard_for));
    Arc::new(move |stream, organisation, account| {
        let (guard, guard_for) = (guard.clone(), Arc::clone(&guard_for));
        Box::pin(async move {
            let Some(organisation) = guarded_as(&organisation, &guard_for) else {
                tracing::warn!(
                    "{organisation} asked this agent to be its guard, but is not listed in Channel.GuardFor"
                );
                let reason = format!(
                    "the guard does not serve {organisation}; add that organisation to the guard's Channel.GuardFor"
                );
                let _ = remote::refuse(stream, &reason).await; // the client may have disconnected
                return;
            };
            if let Err(error) = remote::serve(stream, &organisation, account, &guard).await {
                tracing::debug!("the guard connection from {organisation} was closed: {error}");
            }
        })
    })
}

async fn listen(links: &Links, address: SocketAddr, guarded: &ServeGuarded) -> Result<(), MemberError> {
    #[cfg(feature = "simulation")]
    if links.listen_simulated(guarded) {
        return Ok(());
    }
    let failed = |reason: String| MemberError::Listen { address, reason };
    let until = Instant::now() + RELEASE_TIMEOUT;
    let listener = loop {
        match TcpListener::bind(address).await {
            Err(_) if Instant::now() < until => sleep(RETRY_DELAY).await,
            bound => break bound.map_err(|error| failed(error.to_string()))?,
        }
    };
    links
        .listen(listener, guarded)
        .map_err(|error| failed(error.to_string()))
}

async fn follow_config(replica: Replica, config: watch::Sender<Arc<configtx::Bundle>>) {
    let mut position = replica.position();
    while position.changed().await.is_ok() {
        let now = Arc::clone(&position.borrow_and_update().config);
        config.send_if_modified(|before| {
            let is_other = !Arc::ptr_eq(before, &now);
            *before = now;
            is_other
        });
    }
}

/// Prevents older binaries from opening the files once the channel uses rules that those binaries do not support. An
/// older binary would stop following the channel but keep making payments.
async fn raise_formats(replica: Replica, files: [Store; 2]) {
    let mut position = replica.position();
    let mut rules = RulesVersion::V1;
    loop {
        let raised = position.wait_for(|position| position.rules > rules).await;
        let Ok(raised) = raised.map(|position| position.rules) else {
            return; // the agent is stopping
        };
        rules = raised;
        for file in &files {
            if let Err(error) = format::raise_for(file, rules).await {
                tracing::warn!("{error}; older versions can still open the file");
            }
        }
    }
}

fn genesis(file: &ConnectionFile, path: &Path) -> Result<SealedBlock, MemberError> {
    let genesis = file
        .genesis
        .as_ref()
        .ok_or_else(|| MemberError::NoGenesis(path.to_owned()))?;
    let bytes = input::file::read(genesis).map_err(|error| wrong(genesis, &error))?;
    SealedBlock::from_bytes(bytes.into()).map_err(|error| wrong(genesis, &error))
}

fn wrong(path: &Path, error: &dyn std::fmt::Display) -> MemberError {
    MemberError::File {
        path: path.to_owned(),
        reason: error.to_string(),
    }
}
