//! Maps the peers authorized for each channel to their consenter IDs.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use identity::PublicKey;
use parking_lot::{Mutex, RwLock};
use protos::{ChannelId, ConsenterId};

use super::counters::RefusalReason;
use super::link::Link;
use super::tls_key::TlsKey;

/// Debounce interval for liveness signals from a peer that opens streams for hundreds of channels.
const LIVENESS_DEBOUNCE: Duration = Duration::from_millis(50);

/// Why the first message of a stream does not authenticate its sender.
#[derive(Debug, thiserror::Error)]
pub(super) enum AuthError {
    #[error(transparent)]
    Decode(#[from] prost::DecodeError),
    #[error("the first message is not a NodeAuthRequest")]
    NoRequest,
    #[error("this node is not a consenter of the channel")]
    UnknownChannel,
    #[error("the channel does not use BFT")]
    NotBft,
    #[error("the request is addressed to consenter {to}, but this node is consenter {own}")]
    OtherCallee { to: ConsenterId, own: ConsenterId },
    #[error("consenter {0} is not a peer of this node in the channel")]
    UnknownCaller(ConsenterId),
    #[error("the request from consenter {0} is bound to a different TLS session")]
    OtherSession(ConsenterId),
    #[error("the request does not match the enrolment key of consenter {0} in the channel config")]
    OtherKey(ConsenterId),
}

/// The peers of all channels, indexed by their authentication keys.
#[derive(Debug, Default)]
pub(super) struct Directory {
    channels: RwLock<HashMap<ChannelId, Callers>>,
    /// When each peer last called.
    last_call: Mutex<HashMap<CallerKey, Instant>>,
    /// Peers that run another implementation.
    others: Mutex<HashSet<CallerKey>>,
}

/// The peers that are authorized to call this node on a channel.
#[derive(Debug)]
pub(super) struct Callers {
    /// Identifies the channel transport that registered these peers.
    pub(super) token: u64,
    /// This node's ID, for protocols that address calls by ID.
    pub(super) own: Option<ConsenterId>,
    pub(super) peers: HashMap<CallerKey, Caller>,
}

/// How a caller is recognised.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum CallerKey {
    /// `Cluster/Step` identifies a caller by the public key of its TLS certificate.
    Tls(TlsKey),
    /// `ClusterNodeService/Step` identifies a caller by its ID and the public key of its enrolment certificate.
    Enrolment(ConsenterId, Arc<PublicKey>),
}

impl CallerKey {
    /// Returns the same value for all channels, in each of which a member may have a different ID.
    pub(super) fn without_id(&self) -> Self {
        match self {
            Self::Tls(_) => self.clone(),
            Self::Enrolment(_, key) => Self::Enrolment(ConsenterId(0), Arc::clone(key)),
        }
    }
}

/// A peer that is authorized to call this node.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) id: ConsenterId,
    pub(super) links: Vec<Weak<Link>>,
}

impl Directory {
    /// Replaces the peers of `channel`.
    pub(super) fn set(&self, channel: &ChannelId, callers: Callers) {
        self.channels.write().insert(channel.clone(), callers);
    }

    /// Removes the peers registered by transport `token`, unless a later transport has replaced them.
    pub(super) fn remove(&self, channel: &ChannelId, token: u64) {
        let mut channels = self.channels.write();
        if channels
            .get(channel)
            .is_some_and(|callers| callers.token == token)
        {
            channels.remove(channel);
        }
    }

    /// Returns the consenter in `channel` that has this key.
    pub(super) fn caller(
        &self,
        channel: &str,
        key: &CallerKey,
    ) -> Result<(ChannelId, ConsenterId), RefusalReason> {
        let channels = self.channels.read();
        let (channel, callers) = channels
            .get_key_value(channel)
            .ok_or(RefusalReason::UnknownChannel)?;
        let caller = callers.peers.get(key).ok_or(RefusalReason::NotAuthorized)?;
        Ok((channel.clone(), caller.id))
    }

    /// Returns the enrolment key of consenter `from` of `channel`. `to` is the ID by which the caller addresses this
    /// node.
    pub(super) fn enrolment_key(
        &self,
        channel: &str,
        from: ConsenterId,
        to: ConsenterId,
    ) -> Result<Arc<PublicKey>, AuthError> {
        let channels = self.channels.read();
        let callers = channels.get(channel).ok_or(AuthError::UnknownChannel)?;
        let own = callers.own.ok_or(AuthError::NotBft)?;
        if own != to {
            return Err(AuthError::OtherCallee { to, own });
        }
        let key = callers.peers.keys().find_map(|key| match key {
            CallerKey::Enrolment(id, key) if *id == from => Some(Arc::clone(key)),
            _ => None,
        });
        key.ok_or(AuthError::UnknownCaller(from))
    }

    /// Returns the IDs of the peers in `channel` whose keys match, in ascending order.
    pub(super) fn select(
        &self,
        channel: &ChannelId,
        is_match: impl Fn(&CallerKey) -> bool,
    ) -> Vec<ConsenterId> {
        let channels = self.channels.read();
        let peers = channels
            .get(channel)
            .into_iter()
            .flat_map(|callers| &callers.peers);
        let mut ids: Vec<_> = peers
            .filter(|(key, _)| is_match(key))
            .map(|(_, caller)| caller.id)
            .collect();
        ids.sort_unstable();
        ids
    }

    /// Returns the milliseconds by which this node's clock is ahead of each peer in `channel` whose clock is known.
    pub(super) fn clock_leads(&self, channel: &ChannelId) -> Vec<i64> {
        let channels = self.channels.read();
        let peers = channels
            .get(channel)
            .into_iter()
            .flat_map(|callers| callers.peers.values());
        let links = peers.flat_map(|peer| &peer.links).filter_map(Weak::upgrade);
        links.filter_map(|link| link.shared().clock.lead()).collect()
    }

    /// Formats the consenters of `channel` and their keys for logging.
    pub(super) fn describe(&self, channel: &str) -> String {
        let channels = self.channels.read();
        let peers = channels.get(channel).map(|callers| &callers.peers);
        let mut known: Vec<String> = peers
            .into_iter()
            .flatten()
            .map(|(key, caller)| format!("{}: {key}", caller.id))
            .collect();
        known.sort_unstable();
        known.join(", ")
    }

    /// Returns whether this node orders `channel` as part of a cluster.
    pub(super) fn has(&self, channel: &str) -> bool {
        self.channels.read().contains_key(channel)
    }

    /// Returns the channels in which a peer has this key, with the peer's ID in each.
    pub(super) fn channels_of(&self, key: &CallerKey) -> Vec<(ChannelId, ConsenterId)> {
        let channels = self.channels.read();
        let found = channels
            .iter()
            .filter_map(|(channel, callers)| Some((channel.clone(), callers.peers.get(key)?.id)));
        found.collect()
    }

    /// Returns the number of channels in which a peer has this key, under any ID.
    pub(super) fn count_channels(&self, key: &CallerKey) -> usize {
        let key = key.without_id();
        let channels = self.channels.read();
        let has_key = |callers: &&Callers| callers.peers.keys().any(|peer| peer.without_id() == key);
        channels.values().filter(has_key).count()
    }

    /// Whether a peer of any channel has this key.
    pub(super) fn knows(&self, key: &CallerKey) -> bool {
        let channels = self.channels.read();
        channels.values().any(|callers| callers.peers.contains_key(key))
    }

    /// Records whether a peer runs another implementation.
    pub(super) fn runs(&self, key: &CallerKey, is_other: bool) {
        if !is_other {
            self.others.lock().remove(key);
        } else if self.knows(key) {
            self.others.lock().insert(key.clone());
        }
    }

    /// Returns whether a consenter of `channel` runs another implementation, based on its last call.
    pub(super) fn is_other_software(&self, channel: &ChannelId, id: ConsenterId) -> bool {
        let channels = self.channels.read();
        let mut peers = channels
            .get(channel)
            .into_iter()
            .flat_map(|callers| &callers.peers);
        let key = peers.find_map(|(key, caller)| (caller.id == id).then_some(key));
        key.is_some_and(|key| self.others.lock().contains(key))
    }

    /// Records a call from the peer with `key` and immediately retries connections and streams to it. Ignores unknown
    /// keys.
    pub(super) fn record_call(&self, key: &CallerKey, now: Instant) {
        if !self.knows(key) || !self.is_due(key, now) {
            return;
        }
        let channels = self.channels.read();
        let callers = channels.values().filter_map(|callers| callers.peers.get(key));
        // Channels usually share their links.
        let mut woken = HashSet::new();
        for link in callers.flat_map(|caller| &caller.links) {
            if woken.insert(link.as_ptr())
                && let Some(link) = Weak::upgrade(link)
            {
                link.wake();
            }
        }
    }

    fn is_due(&self, key: &CallerKey, now: Instant) -> bool {
        let mut last_call = self.last_call.lock();
        let last = last_call.get(key).copied();
        let due = last.is_none_or(|last| now.saturating_duration_since(last) >= LIVENESS_DEBOUNCE);
        if due {
            last_call.retain(|_, last| now.saturating_duration_since(*last) < LIVENESS_DEBOUNCE);
            last_call.insert(key.clone(), now);
        }
        due
    }
}

impl fmt::Display for CallerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tls(key) => write!(f, "key {key}"),
            Self::Enrolment(..) => f.write_str("identified by its enrolment key on a BFT channel"),
        }
    }
}

pub(super) fn weak(links: &[Arc<Link>]) -> Vec<Weak<Link>> {
    links.iter().map(Arc::downgrade).collect()
}
