//! Maintains one connection to each other member and reconnects when it is lost.

pub mod connection;
pub(super) mod tls;

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use backoff::with_jitter;
use bytes::Bytes;
use configtx::Bundle;
use futures::future::BoxFuture;
use http_server::tls::{Acceptor, Incoming};
use parking_lot::Mutex;
use sdk::Backoff;
use sdk::tls::authorities::OrganisationCas;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::instances::{self, Instances};
use super::links::connection::{Introduction, PeerConnection, handshake};
pub use super::links::tls::{MemberTls, Stream, guarded_as};
use super::links::tls::{Transport, organisation_of};
use crate::watch::remote;
use crate::wire::payments::PairMessage;
use state::account::{Account, AccountKey, ChannelTag};
use state::tasks::TaskGroup;

/// Timeout for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
const RECONNECT_DELAY: Duration = Duration::from_millis(100);
/// Backoff after failed connection attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(5));
/// Capacity of a member's outgoing queue. When it is full the connection is dropped, and pending messages are resent on
/// the next connection.
const WAITING_MAX: usize = 256;
/// Maximum number of connected members per organisation.
const CONNECTIONS_MAX: usize = 1000;

/// The error that a guard returns to an agent whose organisation it cannot identify.
const UNKNOWN_TO_GUARD: &str = "the agent's certificate (Channel.TLS.Certificate) was not issued by the TLS CA of an organisation in the \
     channel, so the guard cannot identify the agent's organisation; request a certificate from that CA";

/// An event on the connection to a member.
#[derive(Debug)]
pub enum PeerEvent {
    Connected(Account),
    Said(Account, Vec<PairMessage>),
}

/// The newest connection to a member.
struct Outbox {
    /// Distinguishes this connection from older ones.
    number: u64,
    messages: mpsc::Sender<Vec<PairMessage>>,
    /// MSP ID of the organisation that issued the peer's certificate; empty if the peer presented none.
    organisation: String,
    /// The peer's instance ID and remote address.
    instance: Bytes,
    address: String,
    /// Notified when that instance responds to a liveness check.
    alive: watch::Receiver<()>,
}

/// Guards payment channels for the organisation and account at the other end, until the connection closes.
pub type ServeGuarded = Arc<dyn Fn(Guarded, String, Account) -> BoxFuture<'static, ()> + Send + Sync>;
/// A connection to a guard, or from an agent that requests a guard.
pub type Guarded = Box<dyn Stream>;

/// The set of connections to other members. Cheap to clone.
#[derive(Clone)]
pub struct Links(Arc<Shared>);

struct Shared {
    task_group: TaskGroup,
    /// This agent's MSP ID, or empty if the agent states none.
    organisation: String,
    key: AccountKey,
    channel: ChannelTag,
    tls: Option<MemberTls>,
    to: Mutex<BTreeMap<Account, Outbox>>,
    event_sender: mpsc::Sender<PeerEvent>,
    /// The current channel config. Certificates issued by its organisations are accepted.
    config: watch::Receiver<Arc<Bundle>>,
    instances: Instances,
    /// The accounts of the guards that have been reached, by address.
    guards: Mutex<BTreeMap<String, (Account, Option<String>)>>,
}

impl Links {
    /// `organisation` is the MSP ID that this agent states to its peers.
    pub fn new(
        organisation: &str,
        task_group: TaskGroup,
        key: AccountKey,
        channel: ChannelTag,
        tls: Option<MemberTls>,
        config: watch::Receiver<Arc<Bundle>>,
    ) -> (Self, mpsc::Receiver<PeerEvent>) {
        let (event_sender, inbox) = mpsc::channel(WAITING_MAX);
        let shared = Shared {
            task_group,
            organisation: organisation.to_owned(),
            key,
            channel,
            tls,
            to: Mutex::default(),
            event_sender,
            config,
            instances: Instances::default(),
            guards: Mutex::default(),
        };
        (Self(Arc::new(shared)), inbox)
    }

    /// Whether there is a connection to this member.
    pub fn is_connected(&self, account: Account) -> bool {
        self.0.to.lock().contains_key(&account)
    }

    /// Returns the tracker for other agents that use this account's key.
    pub(crate) fn instances(&self) -> &Instances {
        &self.0.instances
    }

    /// Installs a fake connection to a member and returns the messages sent to it.
    #[cfg(test)]
    pub(crate) fn stand_in(&self, account: Account) -> mpsc::Receiver<Vec<PairMessage>> {
        let (messages, queued) = mpsc::channel(WAITING_MAX);
        let stand_in = Outbox {
            number: 0,
            messages,
            organisation: String::new(),
            instance: Bytes::new(),
            address: String::new(),
            alive: watch::channel(()).1,
        };
        self.0.to.lock().insert(account, stand_in);
        queued
    }

    /// Sends messages to a member if it is connected. Lost messages have to be sent again after the next `Connected`.
    pub fn send(&self, to: Account, messages: Vec<PairMessage>) {
        if messages.is_empty() {
            return;
        }
        let mut links = self.0.to.lock();
        if links
            .get(&to)
            .is_some_and(|link| link.messages.try_send(messages).is_err())
        {
            links.remove(&to); // closes the connection; pending messages are resent on the next one
        }
    }

    /// Closes the connection to a member. Both sides resend all pending messages on the next connection.
    pub(crate) fn hang_up_on(&self, account: Account) {
        self.0.to.lock().remove(&account);
    }

    /// Returns the MSP ID of a connected member's organisation, or an empty string if it is unknown.
    pub(crate) fn organisation(&self, account: Account) -> String {
        let links = self.0.to.lock();
        links
            .get(&account)
            .map_or_else(String::new, |link| link.organisation.clone())
    }

    /// Accepts connections from other members. Connections that request a guard are passed to `guarded`, together with
    /// the organisation that issued the peer's certificate, and the peer's authenticated account.
    pub fn listen(
        &self,
        listener: TcpListener,
        guarded: &ServeGuarded,
    ) -> Result<(), http_server::tls::TlsError> {
        let server_tls = self.0.tls.as_ref().map(MemberTls::server);
        let acceptor = Acceptor::for_grpc(server_tls.as_ref(), HANDSHAKE_TIMEOUT)?;
        acceptor.register("partner");
        let mut config = self.0.config.clone();
        acceptor.set_channel_roots(OrganisationCas::from_msps(config.borrow_and_update().msps()));
        let renewed = acceptor.clone();
        self.0.task_group.spawn(async move {
            while config.changed().await.is_ok() {
                renewed.set_channel_roots(OrganisationCas::from_msps(config.borrow_and_update().msps()));
            }
        });
        let (links, guarded) = (self.clone(), Arc::clone(guarded));
        let incoming = Incoming::new(listener, acceptor);
        let mut incoming = incoming.map_err(|source| http_server::tls::TlsError::Unreadable {
            file: "listener".into(),
            source,
        })?;
        self.0.task_group.spawn(async move {
            while let Some(connection) = incoming.accept().await {
                let (links, guarded) = (links.clone(), Arc::clone(&guarded));
                let task_group = links.0.task_group.clone();
                task_group.spawn(async move {
                    let address = connection.peer().remote_addr.to_string();
                    if let Err(error) = links
                        .admit(Transport::accepted(connection), address, &guarded)
                        .await
                    {
                        tracing::debug!("connection from a member closed: {error}");
                    }
                });
            }
        });
        Ok(())
    }

    /// Maintains a connection to the agent at `address`. The receiver gets the agent's account after the first
    /// handshake.
    pub fn keep(
        &self,
        address: &str,
    ) -> Result<watch::Receiver<Option<Account>>, sdk::connection::AddressError> {
        let address: sdk::Address = address.parse()?;
        let (known, account) = watch::channel(None);
        let links = self.clone();
        self.0.task_group.spawn(async move {
            let mut backoff = BACKOFF;
            while !known.is_closed() || known.borrow().is_some() {
                let partner = *known.borrow();
                if partner.is_some_and(|partner| links.is_connected(partner)) {
                    // The other side connected first. Dialling now would make the two sides keep replacing each other's
                    // connections.
                    sleep(RECONNECT_DELAY).await;
                    continue;
                }
                let delay = match links.dial(&address, &known).await {
                    Ok(()) => {
                        backoff.reset();
                        RECONNECT_DELAY
                    }
                    Err(error) => {
                        tracing::debug!("cannot connect to the agent at {address}: {error}");
                        let partner = *known.borrow();
                        if partner.is_some_and(|partner| links.0.instances.refused_by(partner).is_some()) {
                            instances::REFUSED_DELAY
                        } else {
                            backoff.next_pause()
                        }
                    }
                };
                // Add jitter, so that the two sides do not connect at the same time.
                sleep(with_jitter(delay)).await;
            }
        });
        Ok(account)
    }

    /// Accepts connections on a simulated machine. Returns false on a real machine.
    #[cfg(feature = "simulation")]
    pub fn listen_simulated(&self, guarded: &ServeGuarded) -> bool {
        let Some(host) = sdk::connection::simulation::host() else {
            return false;
        };
        let links = self.clone();
        let guarded = Arc::clone(guarded);
        let mut incoming = host.listen();
        self.0.task_group.spawn(async move {
            while let Some(peer) = incoming.recv().await {
                let (accepting, guarded) = (links.clone(), Arc::clone(&guarded));
                links.0.task_group.spawn(async move {
                    let transport = Transport::simulated(peer).await;
                    drop(accepting.admit(transport, String::new(), &guarded).await);
                });
            }
        });
        true
    }

    /// Serves an accepted connection from a partner or from an agent that requests a guard.
    async fn admit(
        &self,
        transport: io::Result<Transport>,
        address: String,
        guarded: &ServeGuarded,
    ) -> io::Result<()> {
        let (peer, organisation) = self.handshake(transport?, false).await?;
        if !peer.asks_for_guard {
            return self
                .serve(peer, (organisation.unwrap_or_default(), address), None)
                .await;
        }
        let Some(organisation) = organisation else {
            return remote::refuse(peer.into_stream(), UNKNOWN_TO_GUARD).await;
        };
        let account = peer.account;
        guarded(Box::new(peer.into_stream()), organisation, account).await;
        Ok(())
    }

    /// Connects to a remote guard.
    pub async fn dial_guard(&self, address: &sdk::Address) -> io::Result<Guarded> {
        let (connection, organisation) = self.handshake(self.open(address).await?, true).await?;
        self.0
            .guards
            .lock()
            .insert(address.to_string(), (connection.account, organisation));
        Ok(Box::new(connection.into_stream()))
    }

    /// Returns `None` if the guard at `address` has not been reached yet.
    pub(crate) fn guard_account(&self, address: &str) -> Option<Account> {
        Some(self.guard(address)?.0)
    }

    /// Whether the guard at `address` belongs to the organisation of a connected partner, which is not this member's.
    pub(crate) fn is_partners_guard(&self, address: &str, partner: Account) -> bool {
        let organisation = self.organisation(partner);
        !organisation.is_empty()
            && organisation != self.0.organisation
            && self
                .guard(address)
                .is_some_and(|(_, its)| its == Some(organisation))
    }

    fn guard(&self, address: &str) -> Option<(Account, Option<String>)> {
        let address: sdk::Address = address.parse().ok()?;
        self.0.guards.lock().get(&address.to_string()).cloned()
    }

    /// Authenticates the peer's account. Also returns the organisation that issued the peer's certificate.
    async fn handshake(
        &self,
        transport: Transport,
        asks_for_guard: bool,
    ) -> io::Result<(PeerConnection<Guarded>, Option<String>)> {
        let Transport {
            stream,
            certificates,
            session,
        } = transport;
        let introduction = Introduction {
            instance: self.0.instances.own.clone(),
            organisation: self.0.organisation.clone(),
            asks_for_guard,
        };
        let exchange = handshake(stream, session, &self.0.key, &self.0.channel, introduction);
        let mut peer = timeout(HANDSHAKE_TIMEOUT, exchange).await??;
        // Taken, because the peer chooses its size.
        let stated = std::mem::take(&mut peer.stated_organisation);
        let cas = OrganisationCas::from_msps(self.0.config.borrow().msps());
        Ok((peer, organisation_of(&certificates, &stated, &cas)))
    }

    async fn open(&self, address: &sdk::Address) -> io::Result<Transport> {
        let tls = self.0.tls.as_ref().map(|tls| tls.client(&self.0.config.borrow()));
        Transport::dial(address, tls.transpose()?, HANDSHAKE_TIMEOUT).await
    }

    /// Returns when the connection has closed. Fails if it could not be established.
    async fn dial(&self, address: &sdk::Address, known: &watch::Sender<Option<Account>>) -> io::Result<()> {
        let (peer, organisation) = self.handshake(self.open(address).await?, false).await?;
        let from = (organisation.unwrap_or_default(), address.to_string());
        match self.serve(peer, from, Some(known)).await {
            // The partner keeps its connection to another instance.
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return Err(error),
            Err(error) => tracing::debug!("connection to the agent at {address} closed: {error}"),
            Ok(()) => {}
        }
        Ok(())
    }

    /// Transfers messages both ways until the connection breaks. `known` gets the account of a dialled partner.
    async fn serve(
        &self,
        peer: PeerConnection<Guarded>,
        (organisation, address): (String, String),
        known: Option<&watch::Sender<Option<Account>>>,
    ) -> io::Result<()> {
        let (account, instance) = (peer.account, peer.instance.clone());
        if let Some(first) = self.other_instance(account, &instance, &address).await {
            return refuse(peer, first).await;
        }
        let (mut outgoing, mut incoming) = peer.split();
        let (messages, mut waiting) = mpsc::channel(WAITING_MAX);
        let (is_alive, alive) = watch::channel(());
        let number = rand::random();
        let outbox = Outbox {
            number,
            messages,
            organisation,
            instance,
            address,
            alive,
        };
        self.connect(account, outbox)?;
        if let Some(known) = known {
            known.send_replace(Some(account));
        }
        let gone = || io::Error::other("the agent is stopping");
        self.0
            .event_sender
            .send(PeerEvent::Connected(account))
            .await
            .map_err(|_| gone())?;
        let sending = async {
            let mut queued = Vec::new();
            // Batch queued messages, because one write costs the same regardless of the number of messages.
            while waiting.recv_many(&mut queued, WAITING_MAX).await > 0 {
                outgoing.send(queued.drain(..).flatten().collect()).await?;
            }
            Ok(())
        };
        let receiving = async {
            loop {
                let mut messages = incoming.messages().await?;
                let response = self.0.instances.receive(account, &mut messages, &is_alive)?;
                self.send(account, response);
                self.0
                    .event_sender
                    .send(PeerEvent::Said(account, messages))
                    .await
                    .map_err(|_| gone())?;
            }
        };
        let ended = tokio::select! {
            ended = sending => ended,
            ended = receiving => ended,
        };
        let mut links = self.0.to.lock();
        if links.get(&account).is_some_and(|link| link.number == number) {
            links.remove(&account);
        }
        ended
    }

    /// Registers a connection. Anyone can create accounts, so connections are limited per organisation.
    fn connect(&self, account: Account, outbox: Outbox) -> io::Result<()> {
        let mut links = self.0.to.lock();
        let others = links.iter().filter(|(other, _)| **other != account);
        let count = others
            .filter(|(_, link)| link.organisation == outbox.organisation)
            .count();
        if count >= CONNECTIONS_MAX {
            return Err(io::Error::other(format!(
                "{} has reached the limit of {CONNECTIONS_MAX} connections",
                outbox.organisation
            )));
        }
        links.insert(account, outbox);
        Ok(())
    }

    /// Returns the address of another instance connected with this account, if that instance responds.
    async fn other_instance(&self, account: Account, instance: &Bytes, address: &str) -> Option<String> {
        let (mut alive, first) = {
            let links = self.0.to.lock();
            let link = links.get(&account)?;
            if link.instance == *instance {
                return None;
            }
            let mut alive = link.alive.clone();
            alive.mark_unchanged();
            let notice = vec![instances::other_instance(address.to_owned(), false)];
            link.messages.try_send(notice).ok()?;
            (alive, link.address.clone())
        };
        let responded = timeout(instances::RESPONSE_TIMEOUT, alive.changed()).await;
        matches!(responded, Ok(Ok(()))).then_some(first)
    }
}

/// Closes the connection of an agent whose account is already connected from `first`.
async fn refuse<S: AsyncRead + AsyncWrite + Unpin>(peer: PeerConnection<S>, first: String) -> io::Result<()> {
    let (mut outgoing, mut incoming) = peer.split();
    outgoing
        .send(vec![instances::other_instance(first, true)])
        .await?;
    // Wait for the peer to close, because closing here could discard data that it has not read yet.
    let closed = async { while incoming.messages().await.is_ok() {} };
    let _ = timeout(instances::RESPONSE_TIMEOUT, closed).await;
    Ok(())
}
