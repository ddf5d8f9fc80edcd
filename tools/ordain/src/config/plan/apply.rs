//! Submits one step of a plan when the nodes are ready for it.

use std::time::Duration;

use client::config_update::OrderedUpdate;
use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use sdk::connection::Address;

use super::arrivals::Arrivals;
use super::checks::observer;
use super::sequence::{Sequence, Step};
use crate::config::preflight::Access;
use crate::config::task::Submission;
use crate::config::{bft_nodes, replacement, votes};
use crate::connect::{includes, is_same_address, wait_for};
use crate::consenters::is_same_node;
use crate::lookup::channels::listeners;
use crate::lookup::session::{Login, Session, open};
use crate::membership::Transition;
use crate::{Failure, joining};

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
    let transition = Transition {
        before: &current,
        after: &step.after,
    };
    let is_same_type = current.orderer().consensus_type.kind == step.after.orderer().consensus_type.kind;
    if let Some(node) = arrivals.replacement() {
        replacement::wait_before_step(node, &session, &current, how.send).await?;
    } else if is_same_type {
        if let Some(node) = await_consenters(&session, login, transition, timeout).await? {
            return Ok(Outcome::LeftToOperator(node));
        }
        arrivals.wait_before_step(&current, &step.after, timeout).await?;
    }
    // The config and the nodes may have changed since the plan was checked.
    Box::pin(votes::require_quorum(&session.file, transition, timeout)).await?;
    Box::pin(votes::require_connected(&session.file, transition, timeout)).await?;
    Box::pin(how.preflight.check(&current, update, Access::Session(&session))).await?;
    bft_nodes::require_ready(&session, &current, &step.after).await?;
    let mut send = how.send.clone();
    if step.index > 0 {
        send = send.waiting_for_quorum();
    }
    let observer = observer(login, &step.after).filter(|_| !send.no_wait);
    send.no_wait |= observer.is_some();
    let added = Box::pin(send.watch_added(&session, transition)).await?;
    let ordered = send.send(&session, current.sequence(), update).await?;
    if let Some(observer) = observer {
        let is_applied = async || open_after(sequence, step.index + 1, &observer).await;
        wait_for("the step", timeout, is_applied).await?;
    }
    if let Some(ordered) = ordered {
        Box::pin(transition.wait(&added, &session.file, ordered.number, timeout)).await?;
    }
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

/// Joins the operator's new nodes, and waits until they have caught up. Returns a new consenter that only its own operator can check.
async fn await_consenters(
    session: &Session,
    login: &Login,
    transition: Transition<'_>,
    timeout: Duration,
) -> Result<Option<String>, Failure> {
    let before: Vec<_> = entries(transition.before).iter().map(address).collect();
    for entry in entries(transition.after) {
        let added = address(&entry);
        if includes(&before, &added) {
            continue;
        }
        let mut listed = listeners(&login.file).await?.into_iter();
        let Some((own, admin)) = listed.find(|(node, _)| is_same_address(node, &added)) else {
            return Ok(Some(added));
        };
        // The others send a moved node no blocks until they know its address.
        if entries(transition.before)
            .iter()
            .any(|old| is_same_node(old, &entry))
        {
            continue;
        }
        joining::follow(&admin, session).await?;
        let own: Address = own.parse()?;
        wait_for(&format!("{added} to catch up"), timeout, async || {
            session.progress(&own, None).await.refuse_lag()
        })
        .await?;
    }
    Ok(None)
}
