//! Membership: consenter ids, their metadata in blocks, and the resulting changes of raft's voters.
//!
//! ```text
//! config block committed ─> metadata with the new ids ─> ConfigApplied ─> ids are not the voters
//!      voters follow <── committed, applied <── leader proposes one change <──┘
//! ```

use bytes::Bytes;
use prost::Message as _;
use protos::ConsenterId;
use protos::wire::etcdraft::{BlockMetadata, Consenter};

use super::config_facts::ConfigFacts;
use crate::consenter::ConsenterMetadata;
use crate::member::Member;
use crate::raft::block_metadata::consenter_ids;
use crate::raft::error::StateError;
use crate::raft::membership::MemberChange;
use crate::wal::VoterChange;

/// The consenters in a config, and the metadata that blocks record about them.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Membership {
    consenters: Vec<Consenter>,
    /// The consenter ids, in the same order as the consenters.
    ids: Vec<ConsenterId>,
    next_id: u64,
    /// Raft index recorded in the newest block.
    raft_index: u64,
    /// False once the channel has moved to another consensus type.
    is_raft: bool,
}

impl Membership {
    /// Combines the block metadata with the consenters of the config. Returns an error if they do not match.
    pub(super) fn new(consenters: Vec<Consenter>, metadata: &BlockMetadata) -> Result<Self, StateError> {
        let ids = consenter_ids(metadata, consenters.len())?;
        Ok(Self {
            consenters,
            ids,
            next_id: metadata.next_consenter_id,
            raft_index: metadata.raft_index,
            is_raft: true,
        })
    }

    /// Returns the metadata for the normal block in the log entry at `index`.
    pub(super) fn block_metadata(&mut self, index: u64) -> ConsenterMetadata {
        self.raft_index = index;
        self.metadata()
    }

    /// Returns the membership after the config block in the log entry at `index`. A block that writes `ConsensusType`
    /// carries the Raft index of the preceding block (`docs/spec/wire.md` §8).
    pub(super) fn after_config(&self, facts: Option<&ConfigFacts>, index: u64) -> Self {
        let mut after = self.clone();
        if !facts.is_some_and(|facts| facts.writes_consensus_type) {
            after.raft_index = index;
        }
        let Some(facts) = facts else {
            return after;
        };
        after.is_raft = facts.is_raft;
        if let Some(consenters) = &facts.consenters {
            after.renumber(consenters);
        }
        after
    }

    /// Assigns ids to the new consenters. Remaining members keep their ids, even if their certificate was replaced, and
    /// new members get the next unused id.
    fn renumber(&mut self, new: &[Consenter]) {
        let rotated = match MemberChange::between(&self.consenters, &self.ids, new) {
            Ok(MemberChange::Rotate { id, index }) => Some((index, id)),
            _ => None,
        };
        let mut next = self.next_id;
        let id_of = |(position, consenter): (usize, &Consenter)| {
            let old = self
                .consenters
                .iter()
                .position(|old| old.client_tls_cert == consenter.client_tls_cert);
            let kept = old.and_then(|old| self.ids.get(old).copied());
            let rotated = rotated.filter(|(index, _)| *index == position).map(|(_, id)| id);
            kept.or(rotated).unwrap_or_else(|| {
                next += 1;
                ConsenterId(next - 1)
            })
        };
        let ids = new.iter().enumerate().map(id_of).collect();
        self.ids = ids;
        self.next_id = next;
        self.consenters = new.to_vec();
    }

    /// Returns the raft index recorded in the newest block.
    pub(super) fn raft_index(&self) -> u64 {
        self.raft_index
    }

    /// Returns the member with this id.
    pub(super) fn get(&self, id: ConsenterId) -> Option<Member> {
        self.iter().find(|member| member.id == id)
    }

    /// Returns a display name: the member's id and, if it is in the config, its address.
    pub(super) fn name(&self, id: ConsenterId) -> String {
        match self.get(id) {
            Some(member) => format!("{} (member {id})", member.address()),
            None => format!("member {id}"),
        }
    }

    /// False once the channel has another consensus type.
    pub(super) fn is_raft(&self) -> bool {
        self.is_raft
    }

    /// Records that the channel has changed to another consensus type.
    pub(super) fn leave_raft(&mut self) {
        self.is_raft = false;
    }

    /// Consenter metadata of a block. Empty after a change of consensus type.
    pub(super) fn metadata(&self) -> ConsenterMetadata {
        if !self.is_raft {
            return ConsenterMetadata::default();
        }
        let metadata = BlockMetadata {
            consenter_ids: self.ids.iter().map(|id| id.0).collect(),
            next_consenter_id: self.next_id,
            raft_index: self.raft_index,
        };
        ConsenterMetadata(Bytes::from(metadata.encode_to_vec()))
    }

    /// Whether a config with these consenters removes `id` or replaces its certificate.
    pub(super) fn displaces(&self, id: ConsenterId, facts: &ConfigFacts) -> bool {
        let Some(new) = &facts.consenters else {
            return false;
        };
        matches!(
            MemberChange::between(&self.consenters, &self.ids, new),
            Ok(MemberChange::Remove { id: gone } | MemberChange::Rotate { id: gone, .. }) if gone == id
        )
    }

    /// Returns the next single change needed to make `voters` match these members.
    pub(super) fn next_change(&self, voters: &[ConsenterId]) -> Option<VoterChange> {
        let new = self.ids.iter().find(|id| !voters.contains(id));
        let gone = voters.iter().find(|id| !self.ids.contains(id));
        let add = new.copied().map(VoterChange::Add);
        add.or(gone.copied().map(VoterChange::Remove))
    }

    /// Returns the member ids in config order.
    pub(super) fn ids(&self) -> &[ConsenterId] {
        &self.ids
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Member> {
        let listed = self.ids.iter().zip(&self.consenters);
        listed.map(|(id, consenter)| Member::from_raft_entry(*id, consenter))
    }
}
