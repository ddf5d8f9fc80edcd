//! Carries a config update to its channel. Every command submits through this module: a plan once for each step, and a
//! single update as its only step.
//!
//! ```text
//! preflight ─▶ conditions ─▶ send ─▶ completion of each node's change
//! ```

mod conditions;
pub(super) mod nodes;
pub(super) mod route;

use client::config_update::UpdateEnvelope;
use configtx::Bundle;
use sdk::ConnectionFile;

use self::conditions::{Condition, conditions};
use self::nodes::{Arrival, Completion};
use self::route::{Receipt, Route};
use super::checks::preflight::{Access, Preflight, new_config};
use super::checks::restarts::Restarts;
use super::checks::verdict::Usage;
use super::checks::{bft_nodes, votes};
use crate::Failure;
use crate::connect::is_own_node;
use crate::copies::CopyArgs;
use crate::lookup::session::Session;
use crate::membership::Transition;
use crate::peers::gateway::Orderers;
use crate::warnings::warn_once;

pub(crate) struct Executor<'a> {
    pub(crate) route: Route<'a>,
    pub(crate) usage: Usage,
    pub(crate) preflight: Preflight,
    pub(crate) restarts: Restarts,
    pub(crate) copies: &'a CopyArgs,
    /// The nodes of all steps of the plan.
    pub(crate) arrivals: &'a [Arrival],
}

pub(crate) enum Outcome {
    Sent,
    /// The step adds the consenter at this address, and only its admin listener shows whether it has caught up.
    LeftToOperator(String),
    /// The peers must restart before this step. A plan can continue in its other channels.
    AwaitsRestarts(Failure),
}

impl Outcome {
    /// For a command that has no other step to continue with.
    pub(crate) fn require_sent(self) -> Result<(), Failure> {
        match self {
            Self::Sent => Ok(()),
            Self::LeftToOperator(node) => Err(Failure::new(format!(
                "the operator of {node} must submit this update"
            ))),
            Self::AwaitsRestarts(refusal) => Err(refusal),
        }
    }
}

impl<'a> Executor<'a> {
    /// Applies `update` to `current`. Calls `on_sent` as soon as it is submitted, because the later waits can fail.
    pub(crate) async fn run(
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
        // The config and the nodes may have changed since the review.
        let access = self.route.access();
        Box::pin(self.preflight.check_as(self.usage, current, update, access)).await?;
        let mut completions = Vec::new();
        for condition in &conditions(transition, self.usage) {
            if let Some(outcome) = Box::pin(self.require(condition, transition, &mut completions)).await? {
                return Ok(outcome);
            }
        }
        let receipt = Box::pin(self.route.send(current, update)).await?;
        on_sent(&receipt)?;
        for completion in &completions {
            Box::pin(self.complete(completion, &next, &receipt)).await?;
        }
        Ok(Outcome::Sent)
    }

    /// Before a plan's first step, checks the conditions whose failure at a later step would leave it half done.
    pub(crate) async fn require_for_plan(&self, pending: Transition<'_>) -> Result<(), Failure> {
        let mut early = Vec::new();
        // A new consenter may fetch the blocks before the old one leaves.
        if pending.added().is_empty() {
            early.push(Condition::OtherCopy);
        }
        // Maintenance mode orders no envelope.
        if pending.is_migration() && pending.after.orderer().is_bft() {
            early.push(Condition::EnvelopesFitBft);
        }
        for condition in &early {
            Box::pin(self.require(condition, pending, &mut Vec::new())).await?;
        }
        Ok(())
    }

    /// Waits until `condition` holds. Returns an outcome if this operator must not send the update.
    async fn require(
        &self,
        condition: &Condition,
        transition: Transition<'_>,
        completions: &mut Vec<Completion>,
    ) -> Result<Option<Outcome>, Failure> {
        let (access, timeout) = (self.route.access(), self.route.timeout());
        let Transition { before, after } = transition;
        match condition {
            Condition::Independent => votes::require_enough_consenters(transition)?,
            Condition::Own(node) => {
                let is_own = is_own_node(&session(access)?.file, node);
                return Ok((!is_own).then(|| Outcome::LeftToOperator(node.clone())));
            }
            Condition::Joined(node) => return Box::pin(self.join(session(access)?, node)).await,
            Condition::Arrivals => Box::pin(self.wait_for_arrivals(session(access)?, before)).await?,
            Condition::Ready(change) => completions.push(Box::pin(self.prepare(change, after)).await?),
            Condition::Quorum(evidence) => {
                let check = async |file| votes::require_quorum(file, transition, *evidence, timeout).await;
                self.with_file("the quorum", before, check).await?;
            }
            Condition::Connected(evidence) => {
                let check = async |file| votes::require_connected(file, transition, *evidence, timeout).await;
                self.with_file("the remaining consenters", before, check).await?;
            }
            Condition::OtherCopy => {
                let check = async |file| self.copies.require_for_update(file, transition).await;
                self.with_file("that the blocks have another copy", before, check)
                    .await?;
            }
            Condition::EnvelopesFitBft => {
                let check = async |file| bft_nodes::require_fit_envelopes(file, before, timeout).await;
                self.with_file("the saved envelopes", before, check).await?;
            }
            Condition::ReadyForBft(evidence) => {
                let session = access.session();
                let check =
                    async |file| bft_nodes::require_ready(file, session, before, after, *evidence).await;
                self.with_file("the consenters' keys", before, check).await?;
            }
            Condition::Gateways => {
                let checked = self
                    .restarts
                    .require(self.route.history(), before, Orderers::new(after));
                return Ok(checked.await.err().map(Outcome::AwaitsRestarts));
            }
        }
        Ok(None)
    }

    /// Without a connection file, `channel update` knows only one node, as osnadmin does. It then warns.
    async fn with_file(
        &self,
        subject: &str,
        config: &Bundle,
        check: impl AsyncFnOnce(&'a ConnectionFile) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if let Some(file) = self.route.file() {
            return Box::pin(check(file)).await;
        }
        let warning = format!("cannot check {subject} without a connection file");
        warn_once(config.channel_id(), &[warning]);
        Ok(())
    }
}

fn session(access: Access<'_>) -> Result<&Session, Failure> {
    let missing = || Failure::new("cannot submit a plan without an identity of the channel");
    access.session().ok_or_else(missing)
}
