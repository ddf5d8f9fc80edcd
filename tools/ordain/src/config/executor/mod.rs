//! Carries a config update to its channel. Every command submits through this module: a plan once for each step, and a
//! single update as its only step.
//!
//! ```text
//! preflight ─▶ conditions before ─▶ send ─▶ conditions after
//! ```

pub(crate) mod conditions;
pub(super) mod route;

use std::time::Duration;

use client::config_update::UpdateEnvelope;
use configtx::Bundle;
use sdk::connection::Address;
use sdk::participation::AdminClient;

use self::conditions::{After, Before, Kind, Options, conditions};
use self::route::{Receipt, Route};
use super::checks::preflight::{Preflight, new_config};
use super::checks::replacement::{self, Successor};
use super::checks::restarts::{History, Restarts};
use super::checks::verdict::Usage;
use super::checks::{bft_nodes, votes};
use crate::connect::{is_same_address, wait_for};
use crate::lookup::channels::listeners;
use crate::lookup::session::Session;
use crate::membership::{Transition, Watch, wait_for_removal};
use crate::peers::gateway::Orderers;
use crate::{Failure, joining};

pub(crate) struct Executor<'a> {
    pub(crate) route: Route<'a>,
    pub(crate) preflight: Preflight,
    pub(crate) restarts: Restarts,
    pub(crate) options: &'a Options,
    /// The nodes that a plan's earlier steps have added or moved, each with its former address.
    pub(crate) arrivals: &'a [(&'a Watch, Option<&'a str>)],
}

pub(crate) enum Outcome {
    Sent,
    /// The step adds the consenter at this address, and only its admin listener shows whether it has caught up.
    LeftToOperator(String),
    /// The peers must restart before this step. A plan can continue in its other channels.
    AwaitsRestarts(Failure),
}

/// The nodes that the conditions after the update observe. They are looked up first, because the update can remove the
/// connected node.
#[derive(Default)]
struct Observed {
    added: Vec<Watch>,
    successor: Option<Successor>,
}

impl Executor<'_> {
    /// Like [`run_step`](Self::run_step), for the only step.
    pub(crate) async fn run(
        &self,
        current: &Bundle,
        update: &UpdateEnvelope,
        on_sent: impl FnOnce(&Receipt) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        match Box::pin(self.run_step(current, update, on_sent)).await? {
            Outcome::Sent => Ok(()),
            Outcome::LeftToOperator(node) => Err(Failure::new(format!(
                "the operator of {node} must submit this update"
            ))),
            Outcome::AwaitsRestarts(refusal) => Err(refusal),
        }
    }

    /// Applies `update` to `current`. Calls `on_sent` as soon as it is submitted, because the later waits can fail.
    pub(crate) async fn run_step(
        &self,
        current: &Bundle,
        update: &UpdateEnvelope,
        on_sent: impl FnOnce(&Receipt) -> Result<(), Failure>,
    ) -> Result<Outcome, Failure> {
        let next = new_config(current, update.applied_to(current)?)?;
        let transition = Transition {
            before: current,
            after: &next,
        };
        let usage = match self.options.kind {
            Kind::Single if self.options.returns_node_response => Usage::Advisory,
            Kind::Single => Usage::Single,
            Kind::Plan | Kind::Replacement(_) => Usage::SignedStep,
        };
        // The config and the nodes may have changed since the review.
        Box::pin(
            self.preflight
                .check_as(usage, current, update, self.route.access()),
        )
        .await?;
        let conditions = conditions(transition, self.options);
        let mut observed = Observed::default();
        for condition in &conditions.before {
            if let Some(outcome) = Box::pin(self.require(condition, transition, &mut observed)).await? {
                return Ok(outcome);
            }
        }
        for condition in &conditions.after {
            if let After::Votes(node) = condition {
                observed
                    .added
                    .extend(Box::pin(self.route.watch_added(&next, node)).await?);
            }
        }
        let receipt = Box::pin(self.route.send(current, update)).await?;
        on_sent(&receipt)?;
        for condition in &conditions.after {
            Box::pin(self.confirm(condition, &next, &receipt, &observed)).await?;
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
        let (access, timeout) = (self.route.access(), self.route.timeout());
        let Transition { before, after } = transition;
        match (condition, access.file(), access.session()) {
            (Before::Own(node) | Before::CaughtUp(node), _, Some(session)) => {
                let mut listed = listeners(&session.file).await?.into_iter();
                let Some((own, admin)) = listed.find(|(own, _)| is_same_address(own, node)) else {
                    return Ok(Some(Outcome::LeftToOperator(node.clone())));
                };
                if matches!(condition, Before::CaughtUp(_)) {
                    catch_up(session, &own.parse()?, &admin, timeout).await?;
                }
            }
            (Before::Arrivals, ..) => {
                for (node, former) in self.arrivals {
                    node.confirm(*former, before, timeout).await?;
                }
            }
            (Before::Replacement(node), _, Some(session)) => {
                let node = Watch::new(session, before, node.parse()?).await?;
                replacement::wait_before_step(&node, session, before, timeout).await?;
            }
            (Before::Gateways, ..) => {
                let checked = self
                    .restarts
                    .require(History::Route(self.route), before, Orderers::new(after));
                return Ok(checked.await.err().map(Outcome::AwaitsRestarts));
            }
            (Before::Independent, ..) => votes::require_enough_consenters(transition)?,
            (Before::Quorum(evidence), Some(file), _) => {
                votes::require_quorum(file, transition, *evidence, timeout).await?;
            }
            (Before::Connected(evidence), Some(file), _) => {
                votes::require_connected(file, transition, *evidence, timeout).await?;
            }
            (Before::ReadyForBft(evidence), Some(file), session) => {
                bft_nodes::require_ready(file, session, before, after, *evidence).await?;
            }
            (Before::Successor, ..) => {
                observed.successor = replacement::prepare(self.route, transition).await?;
            }
            // Without a connection file, `channel update` knows only one node.
            _ => {}
        }
        Ok(None)
    }

    async fn confirm(
        &self,
        condition: &After,
        config: &Bundle,
        receipt: &Receipt,
        observed: &Observed,
    ) -> Result<(), Failure> {
        let timeout = self.route.timeout();
        match condition {
            After::Votes(address) => {
                let node = observed
                    .added
                    .iter()
                    .find(|node| is_same_address(&node.address, address));
                if let Some(node) = node
                    && node.has_run().await
                {
                    self.route.wait_for_consenters(config).await?;
                    node.confirm_addition(config, timeout).await?;
                }
            }
            After::SuccessorVotes => {
                if let Some(Successor { node, former }) = &observed.successor {
                    node.confirm(former.as_deref(), config, timeout).await?;
                }
            }
            After::Ordering => {
                if let Some((file, ordered)) = self.route.file().zip(receipt.ordered) {
                    wait_for_removal(file, config, ordered.number, timeout).await;
                }
            }
        }
        Ok(())
    }
}

/// Joins the operator's node to the session's channel, and waits until it has the blocks.
pub(crate) async fn catch_up(
    session: &Session,
    node: &Address,
    admin: &AdminClient,
    timeout: Duration,
) -> Result<(), Failure> {
    joining::follow(admin, session).await?;
    let has_blocks = async || session.progress(node, None).await.refuse_lag();
    wait_for(&format!("{node} to catch up"), timeout, has_blocks).await
}
