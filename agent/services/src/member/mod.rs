//! A member of a channel: everything that its agent does there, behind one handle.
//!
//! ```text
//! orderers ──> Replica ──> state, events ──┬──> Payments <── links ──> agents of other members
//!                                          ├──> ticker, arbitrator
//!                                          ├──> Listeners <── what happens elsewhere
//!    ^────────────── Submitter <───────────┴──> guard
//! ```

mod messages;
mod money;
mod options;
mod orders;
mod rejections;
mod statement;
#[cfg(test)]
mod tests;
mod watching;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use protos::{ChannelId, SealedBlock};
use sdk::{Client, ConnectionFile, Options};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use payments::arbitrator::{self, ArbError, ChainArbitrator};
pub use payments::links::MemberTls;
use payments::links::{Links, ServeGuardedAccount};
use payments::watch::channel::Events;
use payments::watch::local::Watcher;
use payments::watch::{Ct, guard, remote};
use payments::{Guards, Parts};
use state::account::{Account, AccountKey, ChannelTag};
use state::fold::{Code, Fold, FoldError};
use state::life::TaskGroup;
use state::modules::{Rules, RulesVersion, setup};
use state::replica::{Replica, ReplicaError, history};
use state::store::{Store, StoreError, View, format};
use state::submit::Submitter;
use state::ticker;
use state::wire::setup::{Setup, SetupMessage, SignedSetup, setup_message};
use votes::Listeners;

#[allow(deprecated, reason = "earlier names stay")]
pub use crate::payments::Received;
pub use messages::{MESSAGE_BYTES_MAX, MessageError, ModuleRecords};
pub use options::MemberOptions;
pub use orders::OpenOrder;
pub use payments::{
    AssetBalance, Invoice, Opening, PaymentChannelInfo, PaymentError, Payments, ReceivedPayment, SubInfo,
    Terms, UnknownChannels, WithoutGuard, mark_restored,
};
pub use statement::Booking;

/// File of the channel's state: it can be made again from the blocks.
const STATE: &str = "state.redb";
/// How long an earlier run may take to let go of files and addresses.
const CLOSING_TIME_MAX: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(20);
/// File of what only this member has: its payment channels, what it guards, and messages that are not in a block yet.
pub const OWN: &str = "own.redb";

/// What a member is told.
#[derive(Clone, Debug)]
pub struct MemberSettings {
    /// Connection file of the ordering channel.
    pub connection: PathBuf,
    /// Where the state and this member's own records lie.
    pub folder: PathBuf,
    /// The account that holds the money.
    pub key: AccountKey,
    /// Where the agents of other members connect.
    pub listen: Option<SocketAddr>,
    /// What is shown to them, and whom else to trust. None: no TLS, for trying things out on one machine.
    pub tls: Option<MemberTls>,
    /// Addresses of the other members' agents, by name.
    pub partners: BTreeMap<String, String>,
    /// Addresses of agents elsewhere that guard this member's payment channels while its own agent is off.
    pub guards: Vec<String>,
    /// MSP ids of the organisations for which this agent does the same.
    pub guard_for: Vec<String>,
    /// What payments do while none of `guards` answers.
    pub without_guard: WithoutGuard,
    /// What it agrees to by itself.
    pub terms: Terms,
}

/// Why a member does not start, or something is not done.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// The connection file, or the orderers.
    #[error(transparent)]
    Client(#[from] sdk::Error),
    #[error(transparent)]
    Connection(#[from] sdk::connection_file::ConnectionFileError),
    /// Without the first block nobody can tell the channel from another one.
    #[error("{} names no genesis block; put its file under `genesis`", .0.display())]
    NoGenesis(PathBuf),
    #[error("{}: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    /// The copy of the channel's state.
    #[error(transparent)]
    Replica(#[from] ReplicaError),
    #[error(transparent)]
    Store(#[from] StoreError),
    /// What the agent has written down about payment channels that are closed.
    #[error(transparent)]
    Arbitrator(#[from] ArbError),
    /// The address of another member's agent.
    #[error(transparent)]
    Address(#[from] sdk::connection::AddressError),
    /// It is in no block after a long time, and was taken back.
    #[error("no orderer has taken it, and the agent has taken it back: {0}; try again later")]
    TakenBack(String),
    /// It is in no block after a long time.
    #[error(
        "it is in no block yet and will still be carried out if it comes into one: {0}; do not repeat it before `statement` shows what has \
         become of it"
    )]
    Open(String),
    /// An earlier order has been in no block for a long time.
    #[error(
        "nothing was sent, since an earlier order of this account is in no block yet: {0}; `statement` lists it"
    )]
    Behind(String),
    /// The listener for other members.
    #[error("cannot listen on {address} for other members: {reason}")]
    Listen { address: SocketAddr, reason: String },
}

/// A member of a channel. Cheap to clone; its work ends with [`stop`](Self::stop).
#[derive(Clone)]
pub struct Member(Arc<Shared>);

struct Shared {
    channel: ChannelId,
    organisation: String,
    key: AccountKey,
    rules: Rules,
    fold: Fold,
    replica: Replica,
    /// The file of the replica, which is only read here.
    state: Store,
    submitter: Submitter,
    store: Store,
    payments: Payments,
    listeners: Listeners,
    arbitrator: ChainArbitrator,
    life: TaskGroup,
    /// One order of an account at a time: each has the next number.
    orders: tokio::sync::Mutex<()>,
    event_dates: statement::EventDates,
}

impl Member {
    /// Opens what lies in the folder, and goes on with it. To be called on a runtime.
    pub async fn start(settings: MemberSettings, rules: Rules) -> Result<Self, MemberError> {
        Self::start_with(settings, rules, MemberOptions::default()).await
    }

    /// The same with what the program brings along.
    pub async fn start_with(
        settings: MemberSettings,
        rules: Rules,
        options: MemberOptions,
    ) -> Result<Self, MemberError> {
        let life = TaskGroup::default();
        let started = Self::start_within(&life, settings, rules, options).await;
        if started.is_err() {
            life.end().await;
        }
        started
    }

    async fn start_within(
        life: &TaskGroup,
        settings: MemberSettings,
        rules: Rules,
        options: MemberOptions,
    ) -> Result<Self, MemberError> {
        let file = ConnectionFile::read(&settings.connection)?;
        let genesis = genesis(&file, &settings.connection)?;
        // What is in no block decides about money, too.
        let client = Client::new(&file, Options::default())?.without_stale_reads();
        let folder = &settings.folder;
        std::fs::create_dir_all(folder).map_err(|error| wrong(folder, &error))?;
        let state = open(&folder.join(STATE)).await?;
        let (types, retention) = (rules.types().clone(), options.retention);
        let fold = Fold::new(ChannelTag(*genesis.hash()), rules.clone());
        let replica = Replica::start(client.clone(), &genesis, rules.clone(), state.clone(), life)?;
        let store = open(&folder.join(OWN)).await?;
        let submitter = Submitter::start(client.clone(), replica.clone(), store.clone(), life.clone())?;
        let organisation = file.identity.msp_id.clone();
        let parts = (&replica, &submitter, store.clone());
        let (payments, arbitrator) = start_payments(life, &settings, &organisation, parts, options).await?;
        let parts = (&replica, &submitter, store.clone());
        let listeners = Listeners::start(life, &organisation, client.clone(), parts, types)?;
        life.spawn(raise_formats(replica.clone(), [state.clone(), store.clone()]));
        let ticks = (replica.clone(), organisation.clone());
        life.spawn(async move { ticker::run(client, ticks.0, &ticks.1).await });
        life.spawn(history::run(replica.clone(), retention));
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
            life: life.clone(),
            orders: tokio::sync::Mutex::default(),
            event_dates: statement::EventDates::default(),
        }));
        life.spawn(member.clone().keep_voiding());
        Ok(member)
    }

    pub fn channel(&self) -> &ChannelId {
        &self.0.channel
    }

    /// The MSP id of this member's organisation.
    pub fn organisation(&self) -> &str {
        &self.0.organisation
    }

    /// The account that holds its money.
    pub fn account(&self) -> Account {
        self.0.key.account()
    }

    /// The key of that account.
    pub fn key(&self) -> &AccountKey {
        &self.0.key
    }

    /// The state of the channel.
    pub fn replica(&self) -> &Replica {
        &self.0.replica
    }

    /// What this member sends to the channel.
    pub fn submitter(&self) -> &Submitter {
        &self.0.submitter
    }

    /// What only this member has: to be saved, and never to be written.
    pub fn records(&self) -> &Store {
        &self.0.store
    }

    /// All records of the replica's file as they are now, for a [snapshot](state::replica::snapshot).
    pub fn state_view(&self) -> Result<View, StoreError> {
        self.0.state.view()
    }

    /// Why its files are not written at the moment, if that is so. What it promises waits until they are.
    pub fn disk_trouble(&self) -> Option<String> {
        let own = self.0.store.trouble();
        own.or_else(|| self.0.replica.disk_trouble())
    }

    pub fn payments(&self) -> &Payments {
        &self.0.payments
    }

    /// What it sees elsewhere and votes on. The program runs listeners with [`Listeners::run`].
    pub fn listeners(&self) -> &Listeners {
        &self.0.listeners
    }

    /// Closes them, and brings what is open there to its end.
    pub fn arbitrator(&self) -> &ChainArbitrator {
        &self.0.arbitrator
    }

    /// What of a setup this program lacks. It stops before the first block that goes by such a setup.
    pub fn missing(&self, setup: &Setup) -> Option<FoldError> {
        self.0.fold.missing(setup)
    }

    /// Submits a setup that enough administrators have signed.
    pub async fn setup(&self, signed: SignedSetup) -> Result<Code, MemberError> {
        let key = [b"setup/", &signed.body[..]].concat();
        let message = SetupMessage {
            kind: Some(setup_message::Kind::Setup(signed)),
        };
        Ok(self.0.submitter.submit(&key, setup::NAME, &message).await?)
    }

    /// Ready when its work has ended, by [`stop`](Self::stop) or by a fault of the program, which the log names.
    pub async fn ended(&self) {
        self.0.life.ended().await;
    }

    /// Ends its work. What is durable stays, and the next start goes on with it, once all handles are dropped.
    pub async fn stop(self) {
        self.0.life.end().await;
    }
}

/// Opens a file. One that has just been closed is in use for a moment longer.
async fn open(path: &Path) -> Result<Store, StoreError> {
    let until = Instant::now() + CLOSING_TIME_MAX;
    loop {
        match Store::open(path) {
            Err(error) if error.is_in_use() && Instant::now() < until => sleep(PAUSE).await,
            opened => return opened,
        }
    }
}

/// Connects the member with the others, and has its payment channels guarded and brought to their ends.
async fn start_payments(
    life: &TaskGroup,
    settings: &MemberSettings,
    organisation: &str,
    (replica, submitter, store): (&Replica, &Submitter, Store),
    options: MemberOptions,
) -> Result<(Payments, ChainArbitrator), MemberError> {
    let (config, in_force) = watch::channel(Arc::clone(&replica.position().borrow().config));
    life.spawn(follow_config(replica.clone(), config));
    let (links, heard) = Links::new(
        life.clone(),
        settings.key.clone(),
        *replica.channel(),
        settings.tls.clone(),
        in_force,
    );
    let events = Events::new(replica.clone());
    let (channel, events_here) = (*replica.channel(), events.clone());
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
    let elsewhere = settings.guards.iter().map(|address| {
        let (parsed, links): (sdk::Address, _) = (address.parse()?, links.clone());
        let connect = move || {
            let (address, links) = (parsed.clone(), links.clone());
            async move { links.dial_guard(&address).await }
        };
        let (store, events) = (store.clone(), events.clone());
        Ok(remote::Watcher::new(address, store, events, connect))
    });
    let guards = Guards {
        life: life.clone(),
        own: guard.clone(),
        elsewhere: elsewhere.collect::<Result<_, MemberError>>()?,
        without: settings.without_guard,
    };
    let guarding = (replica.clone(), submitter.clone(), organisation.to_owned());
    life.spawn(async move { guard::run(guard, guarding.0, guarding.1, &guarding.2).await });
    let keep = |(name, address): (&String, &String)| Ok((name.clone(), links.keep(address)?));
    let partners = settings.partners.iter().map(keep);
    let parts = Parts {
        life: life.clone(),
        key: settings.key.clone(),
        replica: replica.clone(),
        submitter: submitter.clone(),
        store: store.clone(),
        partners: partners.collect::<Result<_, MemberError>>()?,
        links,
        guards,
        heard,
        terms: settings.terms.clone(),
    };
    let payments = Payments::start_with(parts, options.unknown_channels)?;
    let parts = arbitrator::Parts {
        life: life.clone(),
        key: settings.key.clone(),
        replica: replica.clone(),
        submitter: submitter.clone(),
        store,
        preimages: payments.preimages().clone(),
        payments: Arc::new(payments.clone()),
    };
    let arbitrator = ChainArbitrator::with_extensions(parts, options.arbitrator);
    arbitrator.start(Ct::new()).await?;
    life.spawn(payments.clone().serve_closes(arbitrator.clone()));
    Ok((payments, arbitrator))
}

/// Guards for the organisations in `guard_for`, and for nobody else.
fn serve_guarded(guard: &Watcher, guard_for: Vec<String>) -> ServeGuardedAccount {
    let (guard, guard_for) = (guard.clone(), Arc::new(guard_for));
    Arc::new(move |stream, organisation, account| {
        let (guard, guard_for) = (guard.clone(), Arc::clone(&guard_for));
        Box::pin(async move {
            if !guard_for.contains(&organisation) {
                tracing::warn!(
                    "{organisation} asks to be guarded, and is not among those whom this agent guards for"
                );
                let reason =
                    format!("the guard does not guard for {organisation}; name that in its Channel.GuardFor");
                let _ = remote::refuse(stream, &reason).await; // the client may have gone
                return;
            }
            if let Err(error) = remote::serve_account(stream, &organisation, account, &guard).await {
                tracing::debug!("the connection of {organisation} to its guard has ended: {error}");
            }
        })
    })
}

async fn listen(
    links: &Links,
    address: SocketAddr,
    guarded: &ServeGuardedAccount,
) -> Result<(), MemberError> {
    #[cfg(feature = "simulation")]
    if links.listen_simulated(guarded) {
        return Ok(());
    }
    let failed = |reason: String| MemberError::Listen { address, reason };
    let until = Instant::now() + CLOSING_TIME_MAX;
    let listener = loop {
        match TcpListener::bind(address).await {
            Err(_) if Instant::now() < until => sleep(PAUSE).await,
            bound => break bound.map_err(|error| failed(error.to_string()))?,
        }
    };
    links
        .listen_for_accounts(listener, guarded)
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

/// Keeps older programs out of the files once the channel goes by rules that they lack: there they would follow it no more, and go on
/// paying.
async fn raise_formats(replica: Replica, files: [Store; 2]) {
    let (mut position, mut rules) = (replica.position(), RulesVersion::V1);
    loop {
        let raised = position.wait_for(|position| position.rules > rules).await;
        let Ok(raised) = raised.map(|position| position.rules) else {
            return; // the agent is stopping
        };
        rules = raised;
        for file in &files {
            if let Err(error) = format::raise_for(file, rules).await {
                tracing::warn!("{error}; older programs can still open the file");
            }
        }
    }
}

fn genesis(file: &ConnectionFile, path: &Path) -> Result<SealedBlock, MemberError> {
    let genesis = file
        .genesis
        .as_ref()
        .ok_or_else(|| MemberError::NoGenesis(path.to_owned()))?;
    let bytes = std::fs::read(genesis).map_err(|error| wrong(genesis, &error))?;
    SealedBlock::from_bytes(bytes.into()).map_err(|error| wrong(genesis, &error))
}

fn wrong(path: &Path, error: &dyn std::fmt::Display) -> MemberError {
    MemberError::File {
        path: path.to_owned(),
        reason: error.to_string(),
    }
}
