//! Messages between orderers: `orderer.Cluster/Step` and `orderer.ClusterNodeService/Step`, as client and as server
//! (`docs/spec/behaviour.md` §6, `docs/adr/018-peer-connections.md`).
//!
//! ```text
//! chain ─> Transport ─> lane: one bounded queue      link: one connection      ~~ TLS, key pinned ~~>  the other
//!                       for each channel, peer, ──>  for each peer and kind,                           node's ingress
//!                       kind                         one stream for each lane                          ─> its chain
//!
//! listener ─> ingress: the caller's key ─> directory: channel, consenter id ─> Receivers ─> Chain::receive
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`ingress`] | the services: authorise each message and pass it on |
//! | `limits` | block size limits, and the budgets of each caller |
//! | `connections` | the incoming connections of one caller, and their windows |
//! | `refusal` | reasons for closing a stream |
//! | `directory` | which peers may call for which channel |
//! | `presence` | which peers have open streams to this node |
//! | [`clock`] | compares this node's clock with its peers' clocks |
//! | `transport` | one channel's peers and their lanes |
//! | `lane` | the queue for one channel, peer and kind |
//! | `copies` | retransmissions of large BFT messages |
//! | `link` | one connection, replaced when it breaks |
//! | `stream` | one `Step` stream |
//! | `protocol` | differences between the two services |
//! | `node_auth` | caller authentication on BFT channels |
//! | `dial`, `client_tls` | TCP, TLS with the expected server, HTTP/2 |
//! | [`tls_key`] | the public keys by which orderers identify each other |
//! | `message` | encoding |
//! | `backoff` | reconnect backoff |
//! | `expiry`, [`counters`] | certificate expiry warnings; counts of refused and dropped messages |
//! | [`catchup`] | fetches blocks that the node lacks |
//! | [`onboarding`] | follows channels in which this node is not a consenter |
//!
//! Flow control: two of a consenter's connections get large windows (`http_server::window`), and an unread stream does not
//! delay other streams. While a chain's inbox is full, only streams with envelopes from other implementations are
//! paused; other messages are dropped and later resent.
//!
//! The messages are interpreted in `consensus`.

mod backoff;
pub mod catchup;
mod client_tls;
pub mod clock;
mod connections;
mod copies;
pub mod counters;
mod dial;
mod directory;
mod expiry;
pub mod ingress;
mod lane;
mod limits;
mod link;
pub mod message;
mod node_auth;
pub mod onboarding;
mod presence;
mod protocol;
mod refusal;
mod stream;
pub mod tls_key;
mod transport;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use configtx::Bundle;
use consensus::transport::MessageKind;
use consensus::{Member, Transport};
use identity::SigningIdentity;
use input::advice::NEXT;
use logging::limiter::LogLimiter;
use ordain_tls::authorities::OrganisationCas;
use ordain_tls::expiry::{ExpiringCertificate, Role};
use ordain_tls::holds_for;
use parking_lot::Mutex;
use protos::{ChannelId, ConsenterId};
use tokio::sync::watch;

use crate::config::General;
use crate::metrics::Metrics;
use crate::tls::roots::{self, Roots};
use crate::tls::{OwnPair, OwnPairs, TlsError, files};
use client_tls::ClientTls;
use dial::Target;
use directory::Directory;
use expiry::Expiry;
use link::{Link, LinkContext, LinkSettings};
use node_auth::NodeIdentity;
use presence::Presence;
use protocol::Protocol;
use tls_key::{describe, describe_pem};
use transport::ChannelTransport;

pub use counters::{Counters, RefusalReason};
pub use ingress::{Receivers, Step};
pub use tls_key::TlsKey;

/// Logger name of this module, the same as in Fabric.
pub const LOGGER: &str = "orderer.common.cluster";

/// The gRPC method for Raft channels.
pub const STEP: &str = "/orderer.Cluster/Step";
/// The gRPC method for BFT channels.
pub const NODE_STEP: &str = "/orderer.ClusterNodeService/Step";

/// Minimum interval between log messages about the same peer error.
const MESSAGE_INTERVAL: Duration = Duration::from_mins(1);
/// Interval between warnings that a config lists a different certificate for this node.
const OTHER_KEY_INTERVAL: Duration = Duration::from_mins(5);
/// Leaves room for the streams of removed channels, which end only after their last write.
const CHANNELS_PER_LINK_MAX: usize = dial::STREAMS_MAX - 24;

/// The number distinguishes the links of a peer that shares more channels than one connection can carry.
type LinkKey = (Target, MessageKind, usize);

/// Returns advice for when a config with `members` members lists a different key for this node at `address`.
pub fn key_mismatch_advice(address: &str, members: usize) -> String {
    if members == 1 {
        return String::from(
            "restore the node's old certificate and key and restart the node, since no other node can order \
             a config update. Then install the new files while the node is running, and run ordain config \
             rotate",
        );
    }
    format!(
        "restore the node's old certificate and key or, if the channel has a leader, update its config with \
         ordain config rotate, or for this channel alone with ordain config rotate-consenter-cert {address} \
         --tls-cert FILE"
    )
}

/// This node's connections to the other orderers.
pub struct Cluster {
    /// The missing setting, if any, that prevents this node from running multi-consenter channels.
    missing_setting: Option<&'static str>,
    /// The client certificate for outgoing calls, if configured.
    client_pair: Option<Arc<OwnPair>>,
    /// The server certificate and port for incoming cluster calls; `None` without TLS.
    served: Option<(Arc<OwnPair>, u16)>,
    /// The certificate that names this node's hosts for clients, and their port.
    for_clients: Option<(Arc<OwnPair>, u16)>,
    /// The public key of `served`.
    own_key: Mutex<Option<TlsKey>>,
    root_cas: Vec<PathBuf>,
    time_shift: Duration,
    /// The CAs used to verify peers. Locked while `tls` changes.
    roots: Mutex<Roots>,
    /// `None` until the channel CAs have been set.
    tls: watch::Sender<Option<Arc<ClientTls>>>,
    send_buffer_messages: usize,
    parts: LinkContext,
    directory: Directory,
    presence: Presence,
    links: Mutex<BTreeMap<LinkKey, Weak<Link>>>,
    /// A counter that gives each transport a unique token.
    tokens: AtomicU64,
}

impl Cluster {
    /// Loads the CA files. Also succeeds without TLS, but no peer is reachable then.
    ///
    /// Connects only after the channel CAs have been [set](Self::set_channel_roots).
    pub fn new(general: &General, own: &OwnPairs, metrics: Arc<Metrics>) -> Result<Arc<Self>, TlsError> {
        let settings = &general.cluster;
        let roots = Roots::from_files(&settings.root_cas)?;
        let listener = settings.listener.as_ref().map(|listener| &listener.listen);
        let port = listener.unwrap_or(&general.listen).port;
        let own_key = own.for_orderers().map(|pair| key_of(pair)).transpose()?;
        let tls = watch::Sender::new(None);
        let parts = LinkContext {
            settings: LinkSettings {
                dial_timeout: settings.dial_timeout,
                rpc_timeout: settings.rpc_timeout,
                backoff: settings.backoff,
            },
            counters: Arc::default(),
            messages: Arc::new(LogLimiter::new(1, MESSAGE_INTERVAL)),
            expiry: Arc::new(Expiry::new(settings.certificate_warning_time)),
            tls: tls.subscribe(),
            connection_changes: watch::Sender::new(()),
            metrics,
        };
        Ok(Arc::new(Self {
            missing_setting: general.missing_cluster_setting(),
            client_pair: own.client.clone(),
            served: own.for_orderers().cloned().zip(Some(port)),
            for_clients: own
                .general
                .as_ref()
                .or(own.for_orderers())
                .cloned()
                .zip(Some(general.listen.port)),
            own_key: Mutex::new(own_key),
            root_cas: settings.root_cas.clone(),
            time_shift: settings.handshake_time_shift,
            roots: Mutex::new(roots),
            tls,
            send_buffer_messages: settings.send_buffer_messages,
            parts,
            directory: Directory::default(),
            presence: Presence::default(),
            links: Mutex::default(),
            tokens: AtomicU64::new(0),
        }))
    }

    /// Describes the missing setting that prevents this node from serving multi-consenter channels, if any.
    pub fn missing_setting(&self) -> Option<&'static str> {
        self.missing_setting
    }

    /// Returns whether the member with this PEM server certificate is this node, by comparing public keys
    /// (`docs/spec/rules.md` §12).
    pub fn is_self(&self, server_tls_cert: &[u8]) -> bool {
        let key = TlsKey::from_pem(server_tls_cert).ok();
        key.is_some() && key == *self.own_key.lock()
    }

    /// Returns the index of this node in `members`. Logs a warning if it is missing because of a [key
    /// mismatch](Self::key_mismatch_hint).
    pub fn own_index(&self, members: &[Member]) -> Option<usize> {
        let limited = |text: &String| {
            let messages = self.messages();
            messages.admit_within(OTHER_KEY_INTERVAL, text.clone(), Instant::now())
        };
        if let Some(text) = self.key_mismatch_hint(members)
            && limited(&text).is_some()
        {
            tracing::warn!(target: LOGGER, "{text}");
        }
        self.find_own_index(members)
    }

    fn find_own_index(&self, members: &[Member]) -> Option<usize> {
        let is_self = |member: &Member| self.is_self(&member.server_tls_cert);
        members.iter().position(is_self)
    }

    /// If no member has this node's key but one has its address, describes that member, followed by [`NEXT`] and
    /// advice. This happens when the node's key files and the channel config were not updated together.
    pub fn key_mismatch_hint(&self, members: &[Member]) -> Option<String> {
        if self.find_own_index(members).is_some() {
            return None;
        }
        let member = self.at_own_address(members)?;
        let pair = &self.served.as_ref()?.0;
        let (certificate, address) = (pair.certificate(), member.address());
        let on_disk = files::certificates(&pair.files().certificate).unwrap_or_default();
        let on_disk = on_disk.first().and_then(|der| TlsKey::from_der(der).ok());
        let advice = if on_disk.is_some() && on_disk == TlsKey::from_pem(&member.server_tls_cert).ok() {
            format!(
                "activate the key in the node's files: run ordain config rotate {address}, or restart the node"
            )
        } else {
            key_mismatch_advice(&address, members.len())
        };
        Some(format!(
            "the channel's config has a different TLS certificate for {address}, which appears to be this \
             node, so the node runs only as a follower: expected {}, this node has {}{NEXT}{advice}",
            describe_pem(&member.server_tls_cert),
            describe(&certificate),
        ))
    }

    /// Returns the first member that has this node's port and a host name for which this node's certificate is valid.
    pub fn at_own_address<'a>(&self, members: &'a [Member]) -> Option<&'a Member> {
        let (pair, port) = self.served.as_ref()?;
        let certificate = pair.certificate();
        let matches_address =
            |member: &&Member| member.port == *port && holds_for(&certificate, &member.host);
        members.iter().find(matches_address)
    }

    /// Returns whether `config` publishes an endpoint of this node. A config does not name the node behind an endpoint,
    /// and a proxy can change the port. The certificate therefore decides, unless a consenter uses the same host.
    pub fn is_published(&self, config: &Bundle, msp_id: &str) -> bool {
        let Some((pair, port)) = &self.for_clients else {
            return false;
        };
        let (certificate, roster) = (pair.certificate(), config.roster());
        let entries = roster.entries().iter();
        let in_use: Vec<_> = entries
            .flat_map(|entry| entry.address.iter().chain(&entry.endpoint))
            .collect();
        roster.sources().iter().any(|endpoint| {
            let (host, owners) = (endpoint.address.host(), &endpoint.msp_ids);
            let is_wildcard = || holds_for(&certificate, &format!("x{host}"));
            (owners.is_empty() || owners.iter().any(|owner| owner == msp_id))
                && holds_for(&certificate, host)
                && (in_use.iter().all(|address| address.host() != host)
                    || (endpoint.address.port() == *port && !is_wildcard()))
        })
    }

    /// Returns the peers in `channel` that have dialled this node at `address`, and are still connected.
    pub(crate) fn reached_by(&self, channel: &ChannelId, address: &str) -> Vec<ConsenterId> {
        let Ok(address) = address.parse() else {
            return Vec::new();
        };
        self.directory
            .select(channel, |caller| self.presence.has_stream_to(caller, &address))
    }

    /// Returns the milliseconds by which this node's clock is ahead of most other consenters of `channel`.
    pub(crate) fn clock_lead(&self, channel: &ChannelId) -> Option<i64> {
        clock::majority_lead(self.directory.clock_leads(channel))
    }

    /// Creates the transport that connects a channel to its peers. Dropping the transport closes its streams, and later
    /// calls for the channel are rejected. [`Transport::set_peers`] must be called within a `tokio` runtime, which runs
    /// the connections.
    pub fn transport(self: &Arc<Self>, channel: &ChannelId) -> Arc<dyn Transport> {
        self.transport_speaking(Protocol::Cluster, channel)
    }

    /// Creates the transport for a BFT channel in which this node is consenter `own`. The node authenticates to its
    /// peers by signing with `identity`.
    pub fn node_transport(
        self: &Arc<Self>,
        channel: &ChannelId,
        own: ConsenterId,
        identity: Arc<SigningIdentity>,
    ) -> Arc<dyn Transport> {
        let own = NodeIdentity {
            id: own,
            signer: identity,
        };
        self.transport_speaking(Protocol::Node(own), channel)
    }

    fn transport_speaking(self: &Arc<Self>, protocol: Protocol, channel: &ChannelId) -> Arc<dyn Transport> {
        let token = self.tokens.fetch_add(1, Ordering::Relaxed);
        Arc::new(ChannelTransport::new(
            Arc::clone(self),
            protocol,
            channel.clone(),
            token,
        ))
    }

    /// Replaces the TLS root CAs of the channels' organisations, which verify other orderers in addition to
    /// `General.Cluster.RootCAs`. Reads no files.
    pub fn set_channel_roots(&self, roots: OrganisationCas) {
        let mut held = self.roots.lock();
        held.from_channels = roots;
        self.use_roots(&held);
    }

    /// Reloads the TLS files. If the certificate has changed, the connections are replaced. The key stays the same.
    ///
    /// On error, the previous settings stay in use.
    pub fn reload(&self) -> Result<(), TlsError> {
        let mut held = self.roots.lock();
        let file_roots = roots::read(&self.root_cas)?;
        if let Some(pair) = &self.client_pair {
            pair.renew()?;
        }
        held.from_settings = file_roots;
        self.use_own_certificate(&held);
        Ok(())
    }

    /// Called after the node's keys have changed. Updates the key that identifies this node and replaces its
    /// connections.
    pub fn use_new_keys(&self) {
        *self.own_key.lock() = self.served.as_ref().and_then(|(pair, _)| key_of(pair).ok());
        self.use_own_certificate(&self.roots.lock());
    }

    fn use_own_certificate(&self, roots: &Roots) {
        let has_started = self.tls.borrow().is_some();
        if has_started {
            self.use_roots(roots);
        }
    }

    fn use_roots(&self, roots: &Roots) {
        let Some(pair) = &self.client_pair else { return };
        let tls = ClientTls::new(pair.shown(), roots.authorities(), self.time_shift);
        let whose = "this node's client certificate for other orderers";
        self.expiry().check(tls.certificate(), whose);
        self.tls.send_replace(Some(Arc::new(tls)));
    }

    /// Lists the certificate for outgoing calls and the CAs from the settings, as loaded.
    pub fn certificates(&self) -> Vec<ExpiringCertificate> {
        let own = self
            .client_pair
            .iter()
            .flat_map(|pair| pair.certificates(Role::Client));
        own.chain(self.roots.lock().certificates(&self.root_cas))
            .collect()
    }

    pub fn counters(&self) -> &Counters {
        &self.parts.counters
    }

    fn metrics(&self) -> &Arc<Metrics> {
        &self.parts.metrics
    }

    /// Rate limiter for log messages about other orderers.
    fn messages(&self) -> &LogLimiter<String> {
        &self.parts.messages
    }

    fn expiry(&self) -> &Expiry {
        &self.parts.expiry
    }

    /// Returns a connection to `target` for `kind` that has a free stream. Each channel holds one reference and keeps
    /// its stream open, so a stream above the peer's limit would wait indefinitely.
    fn link(&self, target: &Target, kind: MessageKind) -> Arc<Link> {
        let mut links = self.links.lock();
        let is_full = |link: &Weak<Link>| link.strong_count() >= CHANNELS_PER_LINK_MAX;
        let mut key = (target.clone(), kind, 0);
        while links.get(&key).is_some_and(is_full) {
            key.2 += 1;
        }
        if let Some(link) = links.get(&key).and_then(Weak::upgrade) {
            return link;
        }
        links.retain(|_, link| link.strong_count() > 0);
        let link = Arc::new(Link::new(target.clone(), self.parts.clone()));
        links.insert(key, Arc::downgrade(&link));
        link
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster")
            .field("lack", &self.missing_setting)
            .finish_non_exhaustive()
    }
}

fn key_of(pair: &OwnPair) -> Result<TlsKey, TlsError> {
    TlsKey::from_der(&pair.certificate()).map_err(|error| TlsError::Broken {
        file: pair.files().certificate.clone(),
        what: error.to_string(),
    })
}

#[cfg(test)]
mod tests;
