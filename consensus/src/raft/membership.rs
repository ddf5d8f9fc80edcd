//! Differences between two consenter sets of a raft channel, and the raft ids of remaining members.
//!
//! A member is identified by the bytes of its client TLS certificate; host, port and server certificate may change. Ids
//! are never reused. Source: `docs/spec/rules.md` §8.3.

use std::collections::BTreeSet;

use configtx::intake::raft::{RaftMetadataError, added_and_removed};
use protos::ConsenterId;
use protos::status::ACTIVE_OUT_OF;
use protos::wire::etcdraft::Consenter;

/// A membership change. A config update may change at most one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// The members are unchanged, although their addresses may differ.
    None,
    /// A member was added.
    Add {
        /// Index in the new list.
        index: usize,
    },
    /// A member was removed.
    Remove { id: ConsenterId },
    /// The client certificate of a member was replaced; it keeps its id.
    Rotate {
        id: ConsenterId,
        /// Index in the new list.
        index: usize,
    },
}

/// The members that remain after a change would have no quorum.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{active} {ACTIVE_OUT_OF} {now} nodes are alive, configuration will result in quorum loss: to {step}, \
     {quorum} of the resulting {members} consenters must be alive, but only {alive} are known to be alive"
)]
pub struct QuorumLoss {
    /// Members that are alive before the change.
    active: usize,
    now: usize,
    step: &'static str,
    /// Active members, excluding the member being removed or changed.
    alive: usize,
    members: usize,
    /// Majority of the new member set.
    quorum: usize,
}

impl MemberChange {
    /// Finds the change from `old` to `new`. `ids` are the raft ids of `old`, in the same order; unknown ids are
    /// numbered from 1, as on a new channel.
    pub fn between(
        old: &[Consenter],
        ids: &[ConsenterId],
        new: &[Consenter],
    ) -> Result<Self, RaftMetadataError> {
        let id = |position: usize| {
            let known = ids.get(position).copied();
            known.unwrap_or(ConsenterId(position as u64 + 1))
        };
        Ok(match added_and_removed(old, new)? {
            (None, None) => Self::None,
            (Some(index), None) => Self::Add { index },
            (None, Some(gone)) => Self::Remove { id: id(gone) },
            (Some(index), Some(gone)) => Self::Rotate { id: id(gone), index },
        })
    }

    /// Checks that the new set of `members` has a quorum, given the `active` members. The quorum is not checked for an
    /// addition or rotation if the new set has at most two members.
    pub fn check_quorum(self, members: usize, active: &[ConsenterId]) -> Result<(), QuorumLoss> {
        let alive_without = |gone: Option<ConsenterId>| {
            let others = active.iter().filter(|id| Some(**id) != gone);
            others.collect::<BTreeSet<_>>().len()
        };
        let (step, alive, matters, now) = match self {
            Self::None => return Ok(()),
            Self::Add { .. } => (
                "add a consenter",
                alive_without(None),
                members > 2,
                members.saturating_sub(1),
            ),
            Self::Rotate { id, .. } => (
                "rotate a certificate",
                alive_without(Some(id)),
                members > 2,
                members,
            ),
            Self::Remove { id } => ("remove a consenter", alive_without(Some(id)), true, members + 1),
        };
        let quorum = configtx::raft::quorum(members);
        if matters && alive < quorum {
            return Err(QuorumLoss {
                active: alive_without(None),
                now,
                step,
                alive,
                members,
                quorum,
            });
        }
        Ok(())
    }
}

/// Whether a removal lowers the quorum. If it does not, a majority of the `remaining` members is also a majority of the
/// previous voters, and completes the removal without the removed member.
pub(crate) fn needs_removed_member(remaining: usize) -> bool {
    !remaining.is_multiple_of(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: u8) -> Consenter {
        Consenter {
            host: format!("o{name}"),
            port: 7050,
            client_tls_cert: vec![name].into(),
            server_tls_cert: vec![name].into(),
        }
    }

    fn members(names: &[u8]) -> Vec<Consenter> {
        names.iter().copied().map(member).collect()
    }

    fn ids(ids: &[u64]) -> Vec<ConsenterId> {
        ids.iter().copied().map(ConsenterId).collect()
    }

    fn change(old: &[u8], known: &[u64], new: &[u8]) -> Result<MemberChange, RaftMetadataError> {
        MemberChange::between(&members(old), &ids(known), &members(new))
    }

    #[test]
    fn single_add_remove_or_rotation_is_detected() {
        use MemberChange::{Add, None, Remove, Rotate};
        let five = ConsenterId(5);
        assert_eq!(change(&[1, 2, 3], &[1, 2, 5], &[3, 2, 1]), Ok(None));
        assert_eq!(
            change(&[1, 2, 3], &[1, 2, 5], &[1, 4, 2, 3]),
            Ok(Add { index: 1 })
        );
        assert_eq!(change(&[1, 2, 3], &[1, 2, 5], &[1, 2]), Ok(Remove { id: five }));
        assert_eq!(
            change(&[1, 2, 3], &[1, 2, 5], &[4, 1, 2]),
            Ok(Rotate { id: five, index: 0 })
        );
    }

    #[test]
    fn unknown_ids_default_to_new_channel_numbering() {
        let id = ConsenterId(2);
        assert_eq!(change(&[1, 2], &[], &[1]), Ok(MemberChange::Remove { id }));
    }

    #[test]
    fn address_change_is_not_a_membership_change() {
        let mut moved = members(&[1, 2]);
        moved[1].host = "elsewhere".into();
        moved[1].server_tls_cert = vec![9].into();
        assert_eq!(
            MemberChange::between(&members(&[1, 2]), &[], &moved),
            Ok(MemberChange::None)
        );
    }

    #[test]
    fn error_names_all_members_of_multiple_changes() {
        for (new, text) in [
            (&[1, 2, 3, 4, 5][..], "o4:7050, o5:7050 added, none removed"),
            (&[1], "none added, o2:7050, o3:7050 removed"),
            (&[1, 4, 5], "o4:7050, o5:7050 added, o2:7050, o3:7050 removed"),
        ] {
            let error = change(&[1, 2, 3], &[], new).unwrap_err().to_string();
            assert!(error.contains(text), "{error}");
        }
    }

    #[test]
    fn member_change_requires_live_quorum_of_new_set() {
        let add = MemberChange::Add { index: 0 };
        let remove = MemberChange::Remove { id: ConsenterId(3) };
        let rotate = MemberChange::Rotate {
            id: ConsenterId(3),
            index: 0,
        };
        for (change, members, active, expected) in [
            (add, 2, &[][..], true),
            (add, 3, &[1], false),
            (add, 3, &[1, 2], true),
            (add, 4, &[1, 2], false),
            (remove, 2, &[1, 3], false),
            (remove, 2, &[1, 2], true),
            (remove, 1, &[], false),
            (rotate, 2, &[], true),
            (rotate, 3, &[1, 3], false),
            (rotate, 3, &[1, 2], true),
            (rotate, 3, &[1, 1], false),
            (MemberChange::None, 3, &[], true),
        ] {
            let found = change.check_quorum(members, &ids(active));
            assert_eq!(found.is_ok(), expected, "{change:?} {members} {active:?}");
        }
    }
}
