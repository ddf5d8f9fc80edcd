//! The current config, and the activity and rate limits of each member (`docs/spec/bft.md` §3.10).

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use protos::ConsenterId;

use super::step::{Step, ticks};
use super::votes::Position;
use super::{Action, Notice};
use crate::bft::options::BftConfig;
use crate::bft::outline::Version;
use crate::consenter::Members;
use crate::member::Member;

/// Minimum ticks between two notices about rejected messages from one member.
const REFUSAL_NOTICE_TICKS: u64 = 40;

#[derive(Clone, Debug)]
pub(super) struct Membership {
    own: ConsenterId,
    config: BftConfig,
    peers: BTreeMap<ConsenterId, Activity>,
}

#[derive(Clone, Debug, Default)]
struct Activity {
    last_seen_at: Option<u64>,
    /// The version of the last message. It changes when the member is upgraded, taken over or handed back.
    version: Version,
    refused_at: Option<u64>,
    /// The tick and position of each recent assist (a retransmission of votes to this member).
    assists: BTreeSet<(u64, Position)>,
}

impl Membership {
    pub(super) fn new(config: BftConfig) -> Self {
        let own = config.own_id.unwrap_or(ConsenterId(0));
        let peers = BTreeMap::new();
        Self { own, config, peers }
    }

    pub(super) fn own(&self) -> ConsenterId {
        self.own
    }

    pub(super) fn config(&self) -> &BftConfig {
        &self.config
    }

    pub(super) fn contains(&self, id: ConsenterId) -> bool {
        self.config.member(id).is_some()
    }

    pub(super) fn others(&self) -> impl Iterator<Item = ConsenterId> {
        member_ids(&self.config).filter(|id| *id != self.own)
    }

    pub(super) fn peers(&self) -> Vec<Member> {
        let members = self.config.members.iter();
        members.filter(|member| member.id != self.own).cloned().collect()
    }

    /// All member ids, and the members that were recently active.
    pub(super) fn summary(&self, now: u64) -> Members {
        let window = self.activity_ticks();
        let last_seen_at = |id| self.peers.get(&id)?.last_seen_at;
        let is_active =
            |id: &ConsenterId| *id == self.own || last_seen_at(*id).is_some_and(|at| now - at <= window);
        Members {
            ids: member_ids(&self.config).collect(),
            active: member_ids(&self.config).filter(is_active).collect(),
        }
    }

    /// Ticks for which a member counts as active after its last message.
    pub(super) fn activity_ticks(&self) -> u64 {
        ticks(self.config.heartbeat_timeout)
    }

    /// Whether `id` is this member, or has sent a message during or after `tick`.
    pub(super) fn is_seen_since(&self, id: ConsenterId, tick: u64) -> bool {
        id == self.own || self.peers.get(&id).and_then(|peer| peer.last_seen_at) >= Some(tick)
    }

    pub(super) fn note_message(&mut self, from: ConsenterId, version: Version, now: u64) {
        let peer = self.peers.entry(from).or_default();
        (peer.last_seen_at, peer.version) = (Some(now), version);
    }

    pub(super) fn version(&self, id: ConsenterId) -> Version {
        self.peers.get(&id).map_or_default(|peer| peer.version)
    }

    /// The members whose last message had an unsupported version, with that version.
    pub(super) fn incompatible(&self) -> Vec<(ConsenterId, u64)> {
        let versions = self.others().filter_map(|id| match self.version(id) {
            Version::Unsupported(version) => Some((id, version)),
            Version::Zero | Version::One => None,
        });
        versions.collect()
    }

    /// Limits assists to one per position and tick, so that two members cannot respond to each other endlessly.
    pub(super) fn may_assist(&mut self, member: ConsenterId, at: Position, ctx: &Step<'_>) -> bool {
        let assists = &mut self.peers.entry(member).or_default().assists;
        assists.retain(|(tick, _)| *tick == ctx.now);
        assists.len() < ctx.limits.assists && assists.insert((ctx.now, at))
    }

    /// Reports a rejected message.
    pub(super) fn refuse(&mut self, from: ConsenterId, error: &dyn Error, ctx: &mut Step<'_>) {
        if self.take_refusal_notice(from, ctx.now) {
            let reason = error.to_string();
            ctx.notice(Notice::Refused { from, reason });
        }
    }

    /// Records and reports a message of an unsupported version. Its sender stops being active.
    pub(super) fn refuse_version(&mut self, from: ConsenterId, version: u64, ctx: &mut Step<'_>) {
        let peer = self.peers.entry(from).or_default();
        (peer.last_seen_at, peer.version) = (None, Version::Unsupported(version));
        if self.take_refusal_notice(from, ctx.now) {
            ctx.notice(Notice::Incompatible { from, version });
        }
    }

    /// Limits the rate of notices about one sender's messages.
    fn take_refusal_notice(&mut self, from: ConsenterId, now: u64) -> bool {
        let refused_at = &mut self.peers.entry(from).or_default().refused_at;
        let is_due = refused_at.is_none_or(|at| now >= at + REFUSAL_NOTICE_TICKS);
        if is_due {
            *refused_at = Some(now);
        }
        is_due
    }

    /// Whether the current config omits this node or assigns it a different id.
    pub(super) fn is_evicted(&self) -> bool {
        self.config.own_id != Some(self.own)
    }

    /// Applies a config, and returns whether it restarts the view.
    pub(super) fn reconfigure(&mut self, config: BftConfig, ctx: &mut Step<'_>) -> bool {
        let (restarts_view, old_peers) = (restarts_view(&self.config, &config), self.peers());
        self.config = config;
        if !self.is_evicted() && self.peers() != old_peers {
            ctx.push(Action::SetPeers(self.peers()));
            self.peers.retain(|id, _| self.config.member(*id).is_some());
        }
        restarts_view
    }
}

fn member_ids(config: &BftConfig) -> impl Iterator<Item = ConsenterId> {
    config.members.iter().map(|member| member.id)
}

/// All members must agree on whether a config restarts the view, because a restart changes the reported sequence.
fn restarts_view(old: &BftConfig, new: &BftConfig) -> bool {
    let options = |config: &BftConfig| BftConfig {
        sequence: old.sequence,
        last_config: old.last_config,
        members: Vec::new(),
        ..config.clone()
    };
    !member_ids(old).eq(member_ids(new)) || options(old) != options(new)
}
