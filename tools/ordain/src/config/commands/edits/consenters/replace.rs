//! `ordain config replace-consenter`

use clap::Args;
use client::config_edit::bft_consenter;
use client::config_edit::consenter::{self, ReplacementStep, replacement_steps};
use configtx::Bundle;
use configtx::validator::consenters::{address, check_raft_ids, entries};
use protos::wire::common::{Config, Consenter};
use sdk::connection::Address;

use super::{CertificateArgs, IdentityArgs, ProgressArgs};
use crate::config::checks::preflight;
use crate::config::checks::verdict::Usage;
use crate::config::executor::Executor;
use crate::config::executor::nodes::{Arrival, Submitter};
use crate::config::plan::sequence::Draft;
use crate::config::plan::updates;
use crate::config::review::report::Report;
use crate::config::task::ChangeArgs;
use crate::connect::ConnectionArgs;
use crate::consenters::is_same_node;
use crate::lookup::history::find_config;
use crate::lookup::member_channels::unchanged_channels;
use crate::lookup::session::{Login, Session};
use crate::membership::Watch;
use crate::warnings::warn;
use crate::{Failure, output, peers};

#[derive(Debug, Args)]
pub(crate) struct ReplaceConsenter {
    #[command(flatten)]
    nodes: Nodes,
    #[command(flatten)]
    how: ChangeArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, Args)]
struct Nodes {
    /// Address of the old consenter in the config.
    #[arg(value_name = "HOST:PORT")]
    old: Address,
    /// Address at which the other consenters reach the new node.
    #[arg(value_name = "NEW-HOST:PORT")]
    new: Address,
    #[command(flatten)]
    certificates: CertificateArgs,
    #[command(flatten)]
    identity: IdentityArgs,
    #[command(flatten)]
    progress: ProgressArgs,
}

/// The updates that a replacement still needs.
enum Remaining {
    /// One update that keeps the consenter's ID.
    InPlace,
    BothSteps,
    /// An interrupted run has left this step, or none.
    Rest(Option<ReplacementStep>),
}

impl ReplaceConsenter {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Self {
            nodes,
            how,
            connection,
        } = self;
        how.require_confirmation()?;
        let mut login = Login::resolve(connection)?;
        let mut session = Session::log_in(login.clone()).await?;
        login.file.orderers.extend(nodes.progress.node(&nodes.new));
        session.file.orderers.extend(nodes.progress.node(&nodes.new));
        let current = session.config_to_edit().await?;
        let remaining = nodes.remaining(&session, &current).await?;
        if !is_consenter(&current, &nodes.new) {
            output::warn(&nodes.progress.warnings(&session, &nodes.new).await);
        }
        let mut advice = nodes.endpoint_advice(&current);
        advice.extend(Box::pin(nodes.other_channels(&session)).await);
        match remaining {
            Remaining::InPlace => {
                let warning = Box::pin(nodes.kept_id_warning(&session, &current)).await?;
                output::warn(warning.as_slice());
                how.change(&session, |config| nodes.edit(config, &nodes.old))
                    .await?;
            }
            Remaining::BothSteps => Box::pin(nodes.propose(&session, current, &login, &how)).await?,
            Remaining::Rest(step) => Box::pin(nodes.resume(&session, &current, step, &how)).await?,
        }
        warn(&advice);
        Ok(())
    }
}

impl Nodes {
    async fn remaining(&self, session: &Session, current: &Bundle) -> Result<Remaining, Failure> {
        let is_raft = !current.orderer().is_bft();
        let unchanged = self.edit(current.config().clone(), &self.new);
        let is_added = unchanged.is_ok_and(|config| config == *current.config());
        if self.old == self.new {
            // Repeating a replacement that has failed must not report success.
            let node = Watch::new(session, current, self.new.clone()).await?;
            if is_added && node.is_failed_follower(current).await {
                return Ok(Remaining::Rest(None));
            }
        } else if is_consenter(current, &self.old) {
            // Without a certificate, every other consenter would pass as the new node.
            if is_raft && is_added && self.certificates.read_both().is_ok() {
                return Ok(Remaining::Rest(Some(ReplacementStep::Remove)));
            }
        } else if (is_raft || is_added)
            && let Some(earlier) = find_config(session, |config| is_consenter(config, &self.old)).await?
            && (is_added || !has_new_consenter(&earlier, current))
        {
            return Ok(Remaining::Rest((!is_added).then_some(ReplacementStep::Add)));
        }
        let in_place = preflight::new_config(current, self.edit(current.config().clone(), &self.old)?)?;
        Ok(match check_raft_ids(current, &in_place) {
            Ok(()) => Remaining::InPlace,
            Err(_) => Remaining::BothSteps,
        })
    }

    /// Gives the consenter at `address` the new address and certificates.
    fn edit(&self, config: Config, address: &Address) -> Result<Config, Failure> {
        let certificates = self.certificates.read()?;
        Ok(match self.identity.read()? {
            Some(enrolment) => {
                bft_consenter::replace(config, address, &self.new, &certificates, Some(&enrolment))?
            }
            None => consenter::replace_consenter(config, address, &self.new, &certificates)?,
        })
    }

    fn step(&self, config: Config, step: ReplacementStep) -> Result<Config, Failure> {
        Ok(if step == ReplacementStep::Add {
            consenter::add_consenter(config, &self.new, &self.certificates.read_both()?)?
        } else {
            consenter::remove_consenter(config, &self.old)?
        })
    }

    async fn propose(
        &self,
        session: &Session,
        current: Bundle,
        login: &Login,
        how: &ChangeArgs,
    ) -> Result<(), Failure> {
        let old = Watch::new(session, &current, self.old.clone()).await?;
        let steps = replacement_steps(entries(&current).len(), old.may_vote().await);
        let mut draft = Draft::new(current);
        for step in steps {
            draft.step(|config| self.step(config, step))?;
        }
        let summary = Box::pin(updates::propose(vec![draft], login, how)).await?;
        // Scripts read the fields of a single update.
        let mut json = summary.reports.last().map_or_default(Report::json);
        json["written"] = how.output.as_ref().map(|path| path.to_string_lossy()).into();
        json["steps"] = summary.reports.iter().map(Report::json).collect();
        output::summary(&json)
    }

    async fn resume(
        &self,
        session: &Session,
        current: &Bundle,
        step: Option<ReplacementStep>,
        how: &ChangeArgs,
    ) -> Result<(), Failure> {
        let edit = |config| match step {
            Some(step) => self.step(config, step),
            None => Ok(config),
        };
        let end = preflight::new_config(current, edit(current.config().clone())?)?;
        let missing = || Failure::new(format!("{} is not a consenter", self.new));
        let entry = entry(&end, &self.new).ok_or_else(missing)?;
        let has_moved = step.is_none() && self.has_moved(session, &entry).await?;
        let arrivals = [Arrival {
            entry,
            node: Watch::new(session, current, self.new.clone()).await?,
            former: has_moved.then(|| self.old.to_string()),
            submitter: Submitter::Anyone,
        }];
        let executor = Executor {
            usage: Usage::SignedStep,
            arrivals: &arrivals,
            ..how.executor(session)
        };
        how.change_with(&executor, session, edit).await?;
        if how.submits() && !how.send.no_wait {
            arrivals[0].confirm(&end, how.send.wait_max).await?;
        }
        Ok(())
    }

    /// Whether the consenter `new` is the node that had the old address.
    async fn has_moved(&self, session: &Session, new: &Consenter) -> Result<bool, Failure> {
        let earlier = find_config(session, |config| is_consenter(config, &self.old)).await?;
        let old = earlier.and_then(|earlier| entry(&earlier, &self.old));
        Ok(self.old != self.new && old.is_some_and(|old| is_same_node(&old, new)))
    }

    /// The command cannot tell whether a node that does not vote now has the consenter's log.
    async fn kept_id_warning(&self, session: &Session, current: &Bundle) -> Result<Option<String>, Failure> {
        if current.orderer().is_bft() {
            return Ok(None);
        }
        let node = Watch::new(session, current, self.new.clone()).await?;
        if node.may_vote().await {
            return Ok(None);
        }
        Ok(Some(format!(
            "{} keeps the Raft ID of consenter {}, so it must run on that consenter's data directory. For a node \
             without that data, run ordain config remove-consenter and add-consenter instead",
            self.new, self.old
        )))
    }

    async fn other_channels(&self, session: &Session) -> Option<String> {
        if self.old == self.new {
            return None;
        }
        let fact = format!("{} is also a consenter of", self.old);
        unchanged_channels(&session.file, &fact, |config| is_consenter(config, &self.old)).await
    }

    /// Endpoints have their own policy, and need not be the consenters' addresses, so the command does not change them.
    fn endpoint_advice(&self, config: &Bundle) -> Vec<String> {
        if self.old.is_same(&self.new) {
            return Vec::new();
        }
        peers::endpoint_advice(config, &self.old.to_string(), Some(&self.new.to_string()))
    }
}

/// Compares the spelling, as the edits of a config do.
fn entry(config: &Bundle, node: &Address) -> Option<Consenter> {
    entries(config)
        .into_iter()
        .find(|entry| address(entry) == node.to_string())
}

fn is_consenter(config: &Bundle, node: &Address) -> bool {
    entry(config, node).is_some()
}

/// After such a change, a removed consenter may already have a successor.
fn has_new_consenter(earlier: &Bundle, current: &Bundle) -> bool {
    let known: Vec<_> = entries(earlier).iter().map(address).collect();
    entries(current)
        .iter()
        .any(|entry| !known.contains(&address(entry)))
}
