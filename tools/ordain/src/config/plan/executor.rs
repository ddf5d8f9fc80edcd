//! Carries a config update to its channel. Every command submits through this module: a plan once for each step, and a
//! single update as its only step.
//!
//! ```text
//! conditions before ─▶ preflight ─▶ send ─▶ conditions after
//! ```

use std::time::Duration;

use client::config_update::{OrderedUpdate, UpdateEnvelope};
use configtx::Bundle;
use sdk::connection::Address;
use sdk::participation::AdminClient;

use super::arrivals::Arrivals;
use super::conditions::{After, Before, Options, conditions};
use crate::config::preflight::{Access, Preflight, new_config};
use crate::config::replacement::{self, Successor};
use crate::config::{bft_nodes, votes};
use crate::connect::{is_same_address, wait_for};
use crate::lookup::channels::listeners;
use crate::lookup::session::Session;
use crate::membership::{Transition, Watch, wait_for_removal};
use crate::send::SendArgs;
use crate::{Failure, joining};

pub(crate) struct Executor<'a> {
    pub(in crate::config) session: &'a Session,
    pub(in crate::config) send: &'a SendArgs,
    pub(in crate::config) preflight: Preflight,
    pub(in crate::config) options: &'a Options,
    pub(in crate::config) arrivals: &'a Arrivals,
}

pub(in crate::config) enum Outcome {
    Sent,
    /// The step adds the consenter at this address, and only its admin listener shows whether it has caught up.
    LeftToOperator(String),
}

/// The nodes that the conditions after the update observe. They are looked up first, because the update can remove the
/// connected node.
#[derive(Default)]
struct Observed {
    added: Vec<Watch>,
    successor: Option<Successor>,
}

impl Executor<'_> {
    /// Applies `update` to `current`. Calls `on_sent` as soon as it is submitted, because the later waits can fail.
    pub(in crate::config) async fn run(
        &self,
        current: &Bundle,
        update: &UpdateEnvelope,
        on_sent: impl FnOnce(Option<OrderedUpdate>) -> Result<(), Failure>,
    ) -> Result<Outcome, Failure> {
        let next = new_config(current, update.applied_to(current)?)?;
        let transition = Transition {
            before: current,
            after: &next,
        };
        let conditions = conditions(transition, self.options);
        let mut observed = Observed::default();
        for condition in &conditions.before {
            if let Some(outcome) = Box::pin(self.require(condition, transition, &mut observed)).await? {
                return Ok(outcome);
            }
        }
        // The config and the nodes may have changed since the review.
        Box::pin(
            self.preflight
                .check(current, update, Access::Session(self.session)),
        )
        .await?;
        for condition in conditions.after.iter().filter(|_| !self.send.no_wait) {
            if let After::Votes(node) = condition {
                let node = Watch::new(self.session, &next, node.parse()?).await?;
                let node = node.before_addition(&next, self.send.adds_running_node);
                observed.added.push(Box::pin(node).await);
            }
        }
        let ordered = Box::pin(self.send.send(self.session, current.sequence(), update)).await?;
        on_sent(ordered)?;
        if let Some(ordered) = ordered {
            for condition in &conditions.after {
                Box::pin(self.confirm(condition, &next, ordered, &observed)).await?;
            }
        }
        Ok(Outcome::Sent)
    }

    /// Waits until `condition` holds. Returns an outcome if this operator must not send the update.
    async fn require(
        &self,
        condition: &Before,
        transition: Transition<'_>,
        observed: &mut Observed,
    ) -> Result<Option<Outcome>, Failure> {
        let (session, timeout) = (self.session, self.send.wait_max);
        let Transition { before, after } = transition;
        match condition {
            Before::Own(node) | Before::CaughtUp(node) => {
                let mut listed = listeners(&session.file).await?.into_iter();
                let Some((own, admin)) = listed.find(|(own, _)| is_same_address(own, node)) else {
                    return Ok(Some(Outcome::LeftToOperator(node.clone())));
                };
                if matches!(condition, Before::CaughtUp(_)) {
                    catch_up(session, &own.parse()?, &admin, timeout).await?;
                }
            }
            Before::Arrivals => self.arrivals.wait_before_step(before, timeout).await?,
            Before::Replacement(node) => {
                let node = Watch::new(session, before, node.parse()?).await?;
                replacement::wait_before_step(&node, session, before, timeout).await?;
            }
            Before::Quorum(evidence) => {
                votes::require_enough_consenters(transition)?;
                votes::require_quorum(&session.file, transition, *evidence, timeout).await?;
            }
            Before::Connected(evidence) => {
                votes::require_connected(&session.file, transition, *evidence, timeout).await?;
            }
            Before::ReadyForBft(evidence) => {
                bft_nodes::require_ready(session, before, after, *evidence).await?;
            }
            Before::Successor => {
                observed.successor = replacement::prepare(session, transition, self.send).await?;
            }
        }
        Ok(None)
    }

    async fn confirm(
        &self,
        condition: &After,
        config: &Bundle,
        ordered: OrderedUpdate,
        observed: &Observed,
    ) -> Result<(), Failure> {
        let timeout = self.send.wait_max;
        match condition {
            After::Votes(address) => {
                for node in observed
                    .added
                    .iter()
                    .filter(|node| is_same_address(&node.address, address))
                {
                    node.confirm_addition(config, timeout).await?;
                }
            }
            After::SuccessorVotes => {
                if let Some(Successor { node, former }) = &observed.successor {
                    node.confirm(former.as_deref(), config, timeout).await?;
                }
            }
            After::Ordering => wait_for_removal(&self.session.file, config, ordered.number, timeout).await,
        }
        Ok(())
    }
}

/// Joins the operator's node to the session's channel, and waits until it has the blocks.
pub(in crate::config) async fn catch_up(
    session: &Session,
    node: &Address,
    admin: &AdminClient,
    timeout: Duration,
) -> Result<(), Failure> {
    joining::follow(admin, session).await?;
    let has_blocks = async || session.progress(node, None).await.refuse_lag();
    wait_for(&format!("{node} to catch up"), timeout, has_blocks).await
}
