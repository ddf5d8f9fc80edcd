//! The checks before a single update replaces or moves a consenter.

use std::time::Duration;

use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use protos::wire::common::Consenter;
use sdk::connection::Address;

use super::preflight::Access;
use crate::Failure;
use crate::config::executor::route::Route;
use crate::consenters::{is_at_same_address, is_same_node};
use crate::lookup::session::Session;
use crate::membership::{Transition, Watch};
use crate::quorum::reports::Role;

/// A node that must vote after an update.
pub(crate) struct Successor {
    pub(crate) node: Watch,
    /// The former address of a node that moves.
    pub(crate) former: Option<String>,
}

/// Returns the node that takes a consenter's place, once that node is ready. A consenter that does not use its
/// new key yet, or a sole consenter that does not use its new address yet, is not returned, because its operator restarts
/// it after the update.
pub(crate) async fn prepare(
    route: Route<'_>,
    transition: Transition<'_>,
) -> Result<Option<Successor>, Failure> {
    let (current, is_bft) = (transition.before, transition.before.orderer().is_bft());
    let Some((old, new)) = changed_entry(current, transition.after) else {
        return Ok(None);
    };
    let Some(node) = route.access().watch(current, &address(&new)).await? else {
        return Ok(None);
    };
    let role = node.role().await;
    let is_moved = !is_at_same_address(&old, &new);
    let is_idle = is_idle(&role, is_moved);
    if !is_bft
        && (role == Role::NotJoined
            || (is_idle && is_moved && may_vote(route.access(), current, &old).await?))
    {
        return Err(lacks_log(&old, &new));
    }
    let former = (is_moved && is_same_node(&old, &new)).then(|| address(&old));
    let moves_later = former.is_some() && matches!(role, Role::Unreachable(_));
    let restarts_later = !(is_idle || is_moved) || (moves_later && entries(current).len() == 1);
    let Some(session) = route.waiting_session().filter(|_| !restarts_later) else {
        return Ok(None);
    };
    if let Some(former) = &former {
        node.require_confirmable(former, current).await?;
    }
    if is_bft && !moves_later {
        node.wait_until_caught_up(session, route.timeout()).await?;
    }
    Ok(Some(Successor { node, former }))
}

/// Whether a node waits to take a consenter's place. At an unchanged address, a stalled node is that consenter.
fn is_idle(role: &Role, is_moved: bool) -> bool {
    match role {
        Role::Follower(_) | Role::Tracker | Role::NotJoined => true,
        Role::Stalled(_) => is_moved,
        Role::Voter | Role::Unreachable(_) => false,
    }
}

/// The new Raft node must be ready before either update, and must vote before the old node is removed.
pub(crate) async fn wait_before_step(
    node: &Watch,
    session: &Session,
    current: &Bundle,
    timeout: Duration,
) -> Result<(), Failure> {
    if is_consenter(current, &node.address.parse()?) {
        node.confirm(None, current, timeout).await
    } else {
        node.wait_until_caught_up(session, timeout).await
    }
}

pub(crate) async fn may_vote(
    access: Access<'_>,
    config: &Bundle,
    entry: &Consenter,
) -> Result<bool, Failure> {
    // An invalid address is a reason for a replacement.
    if address(entry).parse::<Address>().is_err() {
        return Ok(false);
    }
    Ok(match access.watch(config, &address(entry)).await? {
        Some(node) => node.may_vote().await,
        None => false,
    })
}

fn lacks_log(old: &Consenter, new: &Consenter) -> Failure {
    Failure::new(format!(
        "the node at {} would get the Raft ID of consenter {}, but does not have its log",
        address(new),
        address(old)
    ))
    .hint(
        "remove the consenter (ordain config remove-consenter), and add the node (ordain config \
         add-consenter)",
    )
}

/// Compares the spelling, as the edits of a config do.
pub(crate) fn is_consenter(config: &Bundle, node: &Address) -> bool {
    entries(config)
        .iter()
        .any(|entry| address(entry) == node.to_string())
}

/// Returns the old and the new entry if they are the only difference between the consenters.
pub(crate) fn changed_entry(old: &Bundle, new: &Bundle) -> Option<(Consenter, Consenter)> {
    let only_in = |config: &Bundle, other: &Bundle| {
        let mut own = entries(config);
        let others = entries(other);
        own.retain(|entry| !others.contains(entry));
        if own.len() == 1 { own.pop() } else { None }
    };
    if old.orderer().consensus_type.kind != new.orderer().consensus_type.kind {
        return None;
    }
    only_in(old, new).zip(only_in(new, old))
}

/// Returns the address that takes the place of one consenter's address in `new`.
pub(crate) fn new_address(old: &Bundle, new: &Bundle) -> Option<Address> {
    let added = address(&changed_entry(old, new)?.1).parse().ok()?;
    (!is_consenter(old, &added)).then_some(added)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_node_is_idle_only_at_another_address() {
        for (role, expected) in [
            (Role::Voter, [false, false]),
            (Role::Stalled(String::new()), [false, true]),
            (Role::Follower(String::new()), [true, true]),
            (Role::Tracker, [true, true]),
        ] {
            assert_eq!(
                [false, true].map(|is_moved| is_idle(&role, is_moved)),
                expected,
                "{role:?}"
            );
        }
    }
}
