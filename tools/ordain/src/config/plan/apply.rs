//! Submits one step of a plan when the nodes are ready for it.

use std::time::Duration;

use client::config_update::OrderedUpdate;
use client::connection::Address;
use configtx::Bundle;
use configtx::validator::consenters::{address, entries, quorum};

use super::arrivals::Arrivals;
use super::checks::observer;
use super::nodes::{includes, is_same_node};
use super::sequence::{Sequence, Step};
use crate::activity::{Activity, activity};
use crate::config::bft_nodes;
use crate::config::preflight::Access;
use crate::config::task::Submission;
use crate::connect::{is_same_address, wait_for};
use crate::lookup::channels::listeners;
use crate::lookup::session::{Login, Session, open};
use crate::{Failure, admin_tls, joining};

pub(super) enum Outcome {
    Applied(Option<OrderedUpdate>),
    /// The step adds the consenter at this address, and only its admin listener shows whether it has caught up.
    LeftToOperator(String),
}

pub(super) async fn apply(
    sequence: &Sequence,
    step: &Step,
    arrivals: &Arrivals,
    login: &Login,
    how: &Submission<'_>,
) -> Result<Outcome, Failure> {
    let update = &sequence.updates[step.index];
    let timeout = how.send.wait_max;
    // The previous step may have removed the connected node, and the next node may lag.
    let is_ready = async || {
        let (session, current) = open_after(sequence, step.index, login).await?;
        if arrivals.has_removed(&session.address().to_string(), &current) {
            return Err(format!(
                "{} is about to stop serving the channel",
                session.address()
            ));
        }
        Ok((session, current))
    };
    let (session, current) = wait_for("the previous step", timeout, is_ready).await?;
    if sequence.applied(&current) > step.index {
        return Ok(Outcome::Applied(None));
    }
    let is_same_type = current.orderer().consensus_type.kind == step.after.orderer().consensus_type.kind;
    if let Some(node) = arrivals.replacement() {
        node.wait_before_step(&session, &current, timeout).await?;
    } else if is_same_type {
        if let Some(node) = await_consenters(&session, login, (&current, &step.after), timeout).await? {
            return Ok(Outcome::LeftToOperator(node));
        }
        arrivals
            .wait_before_removal(&current, &step.after, timeout)
            .await?;
    }
    // The config and the nodes may have changed since the plan was checked.
    Box::pin(how.preflight.check(&current, update, Access::Session(&session))).await?;
    bft_nodes::require_ready(&session, &current, &step.after).await?;
    let mut send = how.send.clone();
    if step.index > 0 {
        send = send.waiting_for_quorum();
    }
    let observer = observer(login, &step.after).filter(|_| !send.no_wait);
    send.no_wait |= observer.is_some();
    let ordered = send.send(&session, current.sequence(), update).await?;
    if let Some(observer) = observer {
        let is_applied = async || open_after(sequence, step.index + 1, &observer).await;
        wait_for("the step", timeout, is_applied).await?;
    }
    send.wait_for_members(&session, &current, update, ordered).await;
    Ok(Outcome::Applied(ordered))
}

/// Fails unless the channel's config contains the first `steps` steps.
async fn open_after(sequence: &Sequence, steps: usize, login: &Login) -> Result<(Session, Bundle), String> {
    let opened = open(login, &sequence.channel)
        .await
        .map_err(|failure| failure.to_string())?;
    if sequence.applied(&opened.1) < steps {
        return Err("the node's config does not contain it".to_owned());
    }
    Ok(opened)
}

/// Joins the operator's new nodes, and waits until the consenters of `new` can order. Returns a new consenter that only its own operator can check.
async fn await_consenters(
    session: &Session,
    login: &Login,
    (current, new): (&Bundle, &Bundle),
    timeout: Duration,
) -> Result<Option<String>, Failure> {
    let (before, after) = (addresses(current), addresses(new));
    for entry in entries(new) {
        let added = address(&entry);
        if before.contains(&added) {
            continue;
        }
        let mut listed = listeners(&login.file).await?.into_iter();
        let Some((own, admin)) = listed.find(|(node, _)| is_same_address(node, &added)) else {
            return Ok(Some(added));
        };
        // The others send a moved node no blocks until they know its address.
        if entries(current).iter().any(|old| is_same_node(old, &entry)) {
            continue;
        }
        joining::follow(&admin, session).await?;
        let own: Address = own.parse()?;
        wait_for(&format!("{added} to catch up"), timeout, async || {
            session.progress(&own, None).await.refuse_lag()
        })
        .await?;
    }
    if before != after {
        wait_for("a quorum of the new consenters", timeout, async || {
            check_quorum(session, new, None).await
        })
        .await?;
    }
    Ok(None)
}

fn addresses(config: &Bundle) -> Vec<String> {
    entries(config).iter().map(address).collect()
}

/// Fails if `step` changes the consenters, and could not be applied without those that are inactive now.
pub(super) async fn check_future_quorum(session: &Session, step: &Step) -> Result<(), String> {
    let (before, after) = (entries(&step.before), entries(&step.after));
    // A Raft node does not count the member that an update adds or rotates.
    let changed = after.iter().find(|new| {
        before
            .iter()
            .all(|old| old.client_tls_cert != new.client_tls_cert)
    });
    let absent = changed.filter(|_| !step.after.orderer().is_bft()).map(address);
    if absent.is_none() && addresses(&step.before) == addresses(&step.after) {
        return Ok(());
    }
    check_quorum(session, &step.after, absent.as_deref()).await
}

/// Fails if one of the operator's nodes reports too many consenters of `new` as inactive. BFT nodes accept such an
/// update. `absent` is the address of a consenter that does not count even if it is active.
async fn check_quorum(session: &Session, new: &Bundle, absent: Option<&str>) -> Result<(), String> {
    let consenters = addresses(new);
    for (node, admin) in admin_tls::listeners(&session.file).await.unwrap_or_default() {
        let Some(consensus) = admin
            .info(new.channel_id())
            .await
            .ok()
            .and_then(|info| info.consensus)
        else {
            continue;
        };
        // A node that has moved hears from no member until they know its address.
        if includes(&consenters, &node) && !includes(&consensus.addresses, &node) {
            continue;
        }
        let inactive: Vec<_> = std::iter::zip(&consensus.members, &consensus.addresses)
            .filter(|(id, address)| {
                activity(&consensus, **id) == Activity::Inactive && consenters.contains(address)
            })
            .map(|(_, address)| address.as_str())
            .collect();
        let missing = inactive.len() + usize::from(absent.is_some_and(|absent| !inactive.contains(&absent)));
        if !inactive.is_empty() && consenters.len() < quorum(new) + missing {
            return Err(format!("{} is not active", inactive.join(", ")));
        }
    }
    Ok(())
}
