//! Raft's transport: peers, authentication by TLS certificate, and submit streams.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use bytes::Bytes;
use consensus::raft::core::Event;
use consensus::{ClusterMessage, ForwardMark, MessageKind, Peer};
use prost::Message as _;
use protos::ConsenterId;
use protos::wire::raftpb::{self, MessageType};

use super::limits::pass_through_stream;
use super::{NODES, Raft};
use crate::kernel::{LinkEvent, Material, Micros, Run, SimResult, Stream, World, violation};

impl World<Raft> {
    pub(super) fn send(
        &mut self,
        run: Run,
        to: ConsenterId,
        kind: MessageKind,
        message: &ClusterMessage,
    ) -> SimResult {
        let Some(member) = self.member(run) else {
            return Ok(());
        };
        let (id, members) = (member.id, member.state.voters);
        let receiver = member.peers.iter().find(|peer| peer.id == to).and_then(node_of);
        let mut is_vote = false;
        if let ClusterMessage::Consensus { payload, .. } = message {
            let mut hasher = DefaultHasher::new();
            payload.hash(&mut hasher);
            self.trace.record(hasher.finish());
            is_vote = self.protocol.votes.sent(run.node, id, members, payload)?;
        }
        let Some(receiver) = receiver else {
            return Ok(());
        };
        let mut message = if self.nodes[run.node].state.is_previous_release {
            as_previous_release(message)?
        } else {
            message.clone()
        };
        if self.protocol.options.has_tight_limits {
            message = pass_through_stream(message).map_err(|error| {
                format!("node {receiver} refuses a message of node {}: {error}", run.node)
            })?;
        }
        self.transmit(run.node, receiver, kind, &message);
        if is_vote && self.fails_after_vote() {
            self.crash(run.node);
        }
        Ok(())
    }

    /// The previous release's protocol cannot match a copy without a key, a holder's copy or a hand-over with the others.
    pub(super) fn record_copy(&mut self, from: usize, to: usize, entry: &Bytes, mark: Option<ForwardMark>) {
        let is_held = |mark: ForwardMark| {
            let owner = self.protocol.owners.get(&mark.key.incarnation);
            owner.is_some_and(|owner| *owner != from)
        };
        if mark.is_none_or(|mark| mark.copy.is_none() && (is_held(mark) || self.is_being_handed_over(entry)))
        {
            self.invariants.acknowledged.may_be_repeated(entry);
        }
        self.invariants.acknowledged.may_hold(to, entry);
    }

    /// Returns the TLS certificate that a node presents.
    pub(super) fn certificate(&self, node: usize) -> &'static Bytes {
        &Material::get().tls[node][self.nodes[node].state.certificate]
    }

    /// Returns the id under which `receiver` accepts messages from `sender`.
    pub(super) fn authenticate(&self, receiver: usize, sender: usize) -> Option<ConsenterId> {
        let mut peers = self.member_of(receiver)?.peers.iter();
        Some(
            peers
                .find(|peer| peer.client_tls_cert == *self.certificate(sender))?
                .id,
        )
    }

    /// Returns the id under which `sender` addresses `receiver`.
    fn peer_id(&self, sender: usize, receiver: usize) -> Option<ConsenterId> {
        let mut peers = self.member_of(sender)?.peers.iter();
        Some(peers.find(|peer| node_of(peer) == Some(receiver))?.id)
    }

    /// Closes the streams from removed peers, and opens streams to new ones.
    pub(super) fn set_peers(&mut self, run: Run, new: &[Peer]) {
        let Some(member) = self.member(run) else {
            return;
        };
        let old = std::mem::replace(&mut member.peers, new.to_vec());
        for from in old.iter().filter(|peer| !new.contains(peer)).filter_map(node_of) {
            self.reconnect(from, run.node);
        }
        for to in new.iter().filter(|peer| !old.contains(peer)).filter_map(node_of) {
            self.reconnect(run.node, to);
        }
    }

    pub(super) fn handle_link_event(&mut self, from: usize, to: usize, event: LinkEvent) {
        match event {
            LinkEvent::Cut => {
                self.network.break_stream(from, to);
            }
            LinkEvent::Restored | LinkEvent::StreamBroken => self.reconnect(from, to),
            LinkEvent::NotConnected => {
                if let Some(run) = self.run_of(from).filter(|_| self.rng.chance(300)) {
                    self.schedule_for(run, Micros(100), move |world, run| {
                        match world.peer_id(from, to) {
                            Some(to) => world.step(run, Event::Unreachable { to }),
                            None => Ok(()),
                        }
                    });
                }
            }
        }
    }

    /// Breaks a submit stream and reopens it after a delay.
    fn reconnect(&mut self, from: usize, to: usize) {
        let stream = self.network.break_stream(from, to);
        let delay = self.rng.millis(2, 400);
        self.schedule_on(from, delay, move |world| world.open_stream(stream));
    }

    pub(super) fn reconnect_all(&mut self, node: usize) {
        for other in (0..NODES).filter(|other| *other != node) {
            self.reconnect(node, other);
            self.reconnect(other, node);
        }
    }

    fn open_stream(&mut self, stream: Stream) -> SimResult {
        let Stream { from, to, .. } = stream;
        let (Some(run), Some(id)) = (self.run_of(from), self.peer_id(from, to)) else {
            return Ok(());
        };
        if self.authenticate(to, from).is_some() && self.network.open(stream) {
            return self.step(
                run,
                Event::SubmitStreamOpened {
                    to: id,
                    supports_marks: true,
                },
            );
        }
        if self.network.is_current(stream) {
            self.schedule_on(from, Micros::millis(150), move |world| world.open_stream(stream));
        }
        Ok(())
    }
}

pub(super) fn node_of(peer: &Peer) -> Option<usize> {
    Material::get().owner(&peer.server_tls_cert)
}

/// The metadata that the previous release attaches to Raft messages.
#[derive(Clone, PartialEq, prost::Message)]
struct PreviousMetadata {
    #[prost(uint64, repeated, tag = "1")]
    active_nodes: Vec<u64>,
}

/// In the previous release only leaders send metadata, and it contains only the active nodes.
fn as_previous_release(message: &ClusterMessage) -> SimResult<ClusterMessage> {
    let ClusterMessage::Consensus { payload, metadata } = message else {
        return Ok(message.clone());
    };
    let kind = raftpb::Message::decode(payload.clone())
        .map_err(violation)?
        .r#type();
    let is_from_leader = matches!(
        kind,
        MessageType::App | MessageType::Heartbeat | MessageType::Snap
    );
    let metadata = PreviousMetadata::decode(metadata.clone()).map_err(violation)?;
    let metadata = is_from_leader.then(|| metadata.encode_to_vec());
    Ok(ClusterMessage::Consensus {
        payload: without_keys(payload),
        metadata: metadata.unwrap_or_default().into(),
    })
}

/// The field with which a member declares that it forwards by keys (`docs/spec/wire.md` §9).
const READS_KEYS: &[u8] = b"\xb2\x06\x00";

fn without_keys(payload: &Bytes) -> Bytes {
    payload.slice_ref(payload.strip_suffix(READS_KEYS).unwrap_or(payload))
}

/// Removes the declaration that the previous release does not read. Both sides then forward as 0.8.0 does.
pub(super) fn for_previous_release(mut message: ClusterMessage) -> ClusterMessage {
    if let ClusterMessage::Consensus { payload, .. } = &mut message {
        *payload = without_keys(payload);
    }
    message
}
