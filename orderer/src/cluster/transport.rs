//! Connects one channel to its peers, with one lane per peer and message kind.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use consensus::transport::{ClusterMessage, MessageKind, Peer, SendError, Transport, VectoredMessage};
use parking_lot::Mutex;
use protos::{ChannelId, ConsenterId};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::dial::Target;
use super::directory::{Caller, CallerKey, Callers, weak};
use super::lane::{Lane, SubmitStreams};
use super::link::Link;
use super::message::QueuedMessage;
use super::protocol::{Protocol, UnusablePeer};
use super::tls_key::describe_pem;
use super::{Cluster, LOGGER};

/// The order of the lanes in a [`Route`].
const KINDS: [MessageKind; 3] = [MessageKind::Heartbeat, MessageKind::Append, MessageKind::Submit];

/// A removed peer still receives its queued entries, since the last one informs it of the removal. This is the time
/// allowed for the last entry; the route is closed after a few such intervals in any case.
const LINGER_INTERVAL: Duration = Duration::from_secs(1);
const LINGER_INTERVALS_MAX: u32 = 10;

/// The transport of one channel. When it is dropped, its streams end and calls for the channel are refused.
pub(super) struct ChannelTransport {
    cluster: Arc<Cluster>,
    protocol: Protocol,
    channel: ChannelId,
    /// Distinguishes transports of the same channel.
    token: u64,
    routes: Mutex<BTreeMap<ConsenterId, Route>>,
    /// Tasks that keep routes to removed peers open for a short time.
    lingering: Mutex<JoinSet<()>>,
    submit_streams: SubmitStreams,
}

/// The lanes and connections to one peer. Dropping the route closes its streams.
struct Route {
    target: Target,
    /// Identifies the peer's calls. `None` if the config has no usable key for them.
    caller: Option<CallerKey>,
    lanes: [Arc<Lane>; 3],
    /// Keeps the connections open.
    links: [Arc<Link>; 3],
}

impl ChannelTransport {
    pub(super) fn new(cluster: Arc<Cluster>, protocol: Protocol, channel: ChannelId, token: u64) -> Self {
        Self {
            cluster,
            protocol,
            channel,
            token,
            routes: Mutex::default(),
            lingering: Mutex::default(),
            submit_streams: Arc::default(),
        }
    }

    fn enqueue(&self, to: ConsenterId, kind: MessageKind, message: QueuedMessage) -> Result<(), SendError> {
        let routes = self.routes.lock();
        let route = routes.get(&to).ok_or(SendError::UnknownPeer(to))?;
        let [heartbeats, appends, submits] = &route.lanes;
        match kind {
            MessageKind::Heartbeat => heartbeats.send(message),
            MessageKind::Append => appends.send_or_divert(message, submits),
            MessageKind::Submit => submits.send(message),
        }
    }

    /// Returns the route to `peer`, reusing `old` if the target is unchanged.
    fn route(&self, peer: &Peer, old: Option<Route>) -> Result<Route, UnusablePeer> {
        let target = Target {
            host: peer.host.clone(),
            port: peer.port,
            server: self.protocol.server_check(peer)?,
        };
        Ok(match old {
            Some(old) if old.target == target => old,
            _ => self.new_route(peer.id, target),
        })
    }

    /// Keeps the route to a removed peer open until its queued entries have been sent. Queued envelopes are dropped,
    /// and their owners resend them to another leader.
    fn part(&self, route: Route) {
        let [heartbeats, _, submits] = &route.lanes;
        heartbeats.close();
        submits.close();
        let mut lingering = self.lingering.lock();
        while lingering.try_join_next().is_some() {} // reap finished tasks
        lingering.spawn(async move {
            for _ in 0..LINGER_INTERVALS_MAX {
                let is_empty = route.lanes[1].is_empty();
                tokio::time::sleep(LINGER_INTERVAL).await;
                if is_empty {
                    return;
                }
            }
        });
    }

    fn new_route(&self, to: ConsenterId, target: Target) -> Route {
        let links = KINDS.map(|kind| self.cluster.link(&target, kind));
        let lane = |at: usize| {
            Lane::new(
                self.protocol.clone(),
                self.channel.clone(),
                to,
                KINDS[at],
                self.cluster.send_buffer_messages,
                Arc::clone(links[at].shared()),
                Arc::clone(&self.submit_streams),
            )
        };
        let lanes = [lane(0), lane(1), lane(2)];
        // A starting node's first call also prompts the peer to reconnect.
        lanes[0].request_stream();
        Route {
            target,
            caller: None,
            lanes,
            links,
        }
    }

    /// Installs the route to `peer` and returns the key that identifies its calls.
    fn connect(
        &self,
        peer: &Peer,
        old: Option<Route>,
        routes: &mut BTreeMap<ConsenterId, Route>,
    ) -> Result<(CallerKey, Caller), UnusablePeer> {
        let mut route = self.route(peer, old)?;
        let key = self.protocol.caller_key(peer);
        route.caller = key.as_ref().ok().cloned();
        let links = weak(&route.links);
        routes.insert(peer.id, route);
        let caller = Caller { id: peer.id, links };
        Ok((key?, caller))
    }

    fn is_lost(&self, route: &Route) -> bool {
        let has_streams = |caller| self.cluster.presence.has_streams(caller);
        route.links[0].shared().is_lost() && !route.caller.as_ref().is_some_and(has_streams)
    }
}

impl Drop for Route {
    fn drop(&mut self) {
        self.lanes.iter().for_each(|lane| lane.close());
    }
}

impl Transport for ChannelTransport {
    fn set_peers(&self, peers: Vec<Peer>) {
        let mut routes = self.routes.lock();
        let mut old = std::mem::take(&mut *routes);
        let mut callers = HashMap::new();
        for peer in &peers {
            tracing::debug!(
                target: LOGGER,
                "Consenter {} is at {}:{} with client certificate {} and server certificate {} channel={}",
                peer.id,
                peer.host,
                peer.port,
                describe_pem(&peer.client_tls_cert),
                describe_pem(&peer.server_tls_cert),
                self.channel
            );
            match self.connect(peer, old.remove(&peer.id), &mut routes) {
                Ok((key, caller)) => drop(callers.insert(key, caller)),
                Err(error) => tracing::warn!(
                    target: LOGGER,
                    "Ignoring consenter {}: {error} channel={}",
                    peer.id,
                    self.channel
                ),
            }
        }
        for route in old.into_values() {
            self.part(route);
        }
        let callers = Callers {
            token: self.token,
            own: self.protocol.own_id(),
            peers: callers,
        };
        self.cluster.directory.set(&self.channel, callers);
    }

    fn send(&self, to: ConsenterId, kind: MessageKind, message: ClusterMessage) -> Result<(), SendError> {
        self.enqueue(to, kind, message.into())
    }

    fn send_vectored(
        &self,
        to: ConsenterId,
        kind: MessageKind,
        message: VectoredMessage,
    ) -> Result<(), SendError> {
        self.enqueue(to, kind, QueuedMessage::Consensus(message))
    }

    fn forget_heartbeats(&self) {
        let routes = self.routes.lock();
        routes.values().for_each(|route| route.lanes[0].forget());
    }

    fn submit_streams(&self) -> watch::Receiver<BTreeMap<ConsenterId, u64>> {
        self.submit_streams.subscribe()
    }

    fn lost_peers(&self) -> Vec<ConsenterId> {
        let routes = self.routes.lock();
        let lost = routes.iter().filter(|(_, route)| self.is_lost(route));
        lost.map(|(id, _)| *id).collect()
    }

    fn connection_changes(&self) -> watch::Receiver<()> {
        self.cluster.parts.connection_changes.subscribe()
    }

    fn open_streams(&self) {
        let routes = self.routes.lock();
        for route in routes.values().filter(|route| !self.is_lost(route)) {
            route.lanes.iter().for_each(Lane::request_stream);
        }
    }

    fn takes_marks(&self, to: ConsenterId) -> bool {
        let directory = &self.cluster.directory;
        matches!(self.protocol, Protocol::Cluster) && !directory.is_other_software(&self.channel, to)
    }

    fn is_connected_to(&self, peer: ConsenterId) -> bool {
        let routes = self.routes.lock();
        routes.get(&peer).is_some_and(|route| route.lanes[0].is_open())
    }

    fn is_refused_by(&self, peer: ConsenterId) -> bool {
        let routes = self.routes.lock();
        let submit = routes.get(&peer).map(|route| route.links[2].shared());
        submit.is_some_and(|link| link.is_refused(&self.channel))
    }
}

impl Drop for ChannelTransport {
    fn drop(&mut self) {
        self.cluster.directory.remove(&self.channel, self.token);
    }
}
