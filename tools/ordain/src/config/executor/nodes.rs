//! Waits for the nodes that an update changes: for each kind of change, before the update and after it.

use std::time::Duration;

use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use protos::wire::common::Consenter;
use sdk::connection::Address;
use sdk::participation::AdminClient;

use super::route::Receipt;
use super::{Executor, Outcome};
use crate::connect::{is_same_address, wait_for};
use crate::consenters::is_same_consenter;
use crate::lookup::channels::listeners;
use crate::lookup::session::Session;
use crate::membership::{NodeChange, Watch, wait_for_removal};
use crate::quorum::reports::Role;
use crate::{Failure, joining};

/// A consenter that one of a plan's steps adds, moves or gives a new key.
pub(crate) struct Arrival {
    pub(crate) entry: Consenter,
    pub(crate) node: Watch,
    /// The former address, if the operator has moved the node.
    pub(crate) former: Option<String>,
    pub(crate) submitter: Submitter,
}

/// Who can submit the step of an [`Arrival`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Submitter {
    /// The node's operator, because only its admin listener shows whether it has caught up.
    Operator,
    /// Any member, because the plan changes nothing else, and the old node is removed only once it is not needed.
    Anyone,
}

/// A condition that must hold after an update. Nodes are looked up before it, because it can remove the connected node.
pub(super) enum Completion {
    /// The command does not wait, or the node is restarted after the update.
    Unobserved,
    /// The node votes, and the others reach it if it has a former address.
    Votes(Watch, Option<String>),
    /// The new node votes, if it has been seen running.
    VotesIfRunning(Watch),
    /// The remaining consenters order.
    Ordering,
}

impl Arrival {
    pub(crate) fn is_in(&self, config: &Bundle) -> bool {
        entries(config)
            .iter()
            .any(|entry| is_same_consenter(entry, &self.entry))
    }

    pub(crate) async fn confirm(&self, config: &Bundle, timeout: Duration) -> Result<(), Failure> {
        self.node.confirm(self.former.as_deref(), config, timeout).await
    }
}

impl Executor<'_> {
    /// Waits until the node is ready for the update to `next`.
    pub(super) async fn prepare(&self, change: &NodeChange, next: &Bundle) -> Result<Completion, Failure> {
        match change {
            NodeChange::Add(new) => self.prepare_addition(new, next).await,
            NodeChange::Remove(_) => Ok(Completion::Ordering),
            NodeChange::Move { from, to } => self.prepare_move(address(from), to, next).await,
            NodeChange::Renew(to) | NodeChange::Rekey { to, .. } => self.prepare_certificates(to, next).await,
            NodeChange::Replace { new, .. } => match self.route.waiting_session() {
                Some(session) => self.prepare_successor(session, new, None, next).await,
                None => self.prepare_addition(new, next).await,
            },
        }
    }

    /// Waits until the update to `config` has taken effect.
    pub(super) async fn complete(
        &self,
        completion: &Completion,
        config: &Bundle,
        receipt: &Receipt,
    ) -> Result<(), Failure> {
        let timeout = self.route.timeout();
        match completion {
            Completion::Unobserved => {}
            Completion::Votes(node, former) => node.confirm(former.as_deref(), config, timeout).await?,
            Completion::VotesIfRunning(node) => {
                if node.has_run().await {
                    self.route.wait_for_consenters(config).await?;
                    node.confirm_addition(config, timeout).await?;
                }
            }
            Completion::Ordering => {
                if let Some((file, ordered)) = self.route.file().zip(receipt.ordered) {
                    wait_for_removal(file, config, ordered.number, timeout).await;
                }
            }
        }
        Ok(())
    }

    async fn prepare_addition(&self, new: &Consenter, next: &Bundle) -> Result<Completion, Failure> {
        let node = self.route.watch_added(next, &address(new)).await?;
        Ok(node.map_or(Completion::Unobserved, Completion::VotesIfRunning))
    }

    async fn prepare_move(
        &self,
        former: String,
        to: &Consenter,
        next: &Bundle,
    ) -> Result<Completion, Failure> {
        let Some(node) = self.route.access().watch(next, &address(to)).await? else {
            return Ok(Completion::Unobserved);
        };
        node.require_data(&former).await?;
        let moves_later = matches!(node.role().await, Role::Unreachable(_));
        // A sole consenter must order the update at its former address.
        let is_sole = moves_later && entries(next).len() == 1;
        let Some(session) = self.route.waiting_session().filter(|_| !is_sole) else {
            return Ok(Completion::Unobserved);
        };
        node.require_confirmable(&former, next).await?;
        if moves_later {
            return Ok(Completion::Votes(node, Some(former)));
        }
        self.prepare_successor(session, to, Some(former), next).await
    }

    async fn prepare_certificates(&self, to: &Consenter, next: &Bundle) -> Result<Completion, Failure> {
        let Some(node) = self.route.access().watch(next, &address(to)).await? else {
            return Ok(Completion::Unobserved);
        };
        match (node.role().await, self.route.waiting_session()) {
            (Role::NotJoined, _) if !next.orderer().is_bft() => Err(lacks_log(&node.address)),
            (Role::NotJoined | Role::Follower(_) | Role::Tracker, Some(session)) => {
                self.prepare_successor(session, to, None, next).await
            }
            // A node that votes or stalls is the present consenter, which its operator restarts after the update.
            (Role::Voter | Role::Stalled(_) | Role::Unreachable(_), _) | (_, None) => {
                Ok(Completion::Unobserved)
            }
        }
    }

    /// A running node takes over a consenter's entry. On Raft, it already has that consenter's log.
    async fn prepare_successor(
        &self,
        session: &Session,
        entry: &Consenter,
        former: Option<String>,
        next: &Bundle,
    ) -> Result<Completion, Failure> {
        let node = Watch::new(session, next, address(entry).parse()?).await?;
        if next.orderer().is_bft() {
            node.wait_until_caught_up(session, self.route.timeout()).await?;
        }
        Ok(Completion::Votes(node, former))
    }

    /// Joins the operator's node at `node`. Returns an outcome if another operator must submit the step.
    pub(super) async fn join(&self, session: &Session, node: &str) -> Result<Option<Outcome>, Failure> {
        let timeout = self.route.timeout();
        let is_open =
            |one: &&Arrival| one.submitter == Submitter::Anyone && is_same_address(&one.node.address, node);
        let mut listed = listeners(&session.file).await?.into_iter();
        let own = listed.find(|(own, _)| is_same_address(own, node));
        match (own, self.arrivals.iter().find(is_open)) {
            // A node with a system channel fetches the blocks only once it is a consenter.
            (Some(_), Some(one)) if one.node.role().await == Role::Tracker => {}
            (Some((own, admin)), _) => catch_up(session, &own.parse()?, &admin, timeout).await?,
            (None, Some(one)) => one.node.wait_until_caught_up(session, timeout).await?,
            (None, None) => return Ok(Some(Outcome::LeftToOperator(node.to_owned()))),
        }
        Ok(None)
    }

    /// The nodes of earlier steps must vote, and a replacement must be ready even before the old node is removed.
    pub(super) async fn wait_for_arrivals(&self, session: &Session, current: &Bundle) -> Result<(), Failure> {
        for one in self.arrivals {
            if one.is_in(current) {
                one.confirm(current, self.route.timeout()).await?;
            } else if one.submitter == Submitter::Anyone {
                self.join(session, &one.node.address).await?;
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

fn lacks_log(node: &str) -> Failure {
    Failure::new(format!(
        "the node at {node} would get the Raft ID of that consenter, but does not have its log"
    ))
    .hint(
        "remove the consenter (ordain config remove-consenter), and add the node (ordain config \
         add-consenter)",
    )
}
