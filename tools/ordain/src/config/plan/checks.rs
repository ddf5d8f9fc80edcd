//! The checks of a plan's pending steps. Writing, signing, explaining and submitting all run them before anything is sent.

use std::time::Duration;

use client::config_change::printable;
use client::config_update::UpdateEnvelope;
use client::consenters::reduced_tolerance;
use configtx::Bundle;
use configtx::maintenance::{is_on, readers_path, writers_path};
use identity::SigningIdentity;

use super::describe;
use super::nodes::is_read_only;
use super::sequence::{Sequence, Step};
use crate::config::checks::preflight::{Access, Preflight};
use crate::config::checks::restarts::{DEMAND, History, Restarts};
use crate::config::checks::verdict::Usage;
use crate::config::checks::votes::Evidence;
use crate::config::checks::{bft_nodes, votes};
use crate::config::plan::maintenance::how_to_leave;
use crate::config::review;
use crate::config::review::report::Report;
use crate::config::review::show::ShowArgs;
use crate::lookup::session::{Login, Session};
use crate::organisation::Directory;
use crate::peers::gateway::Orderers;
use crate::warnings::{printed, warn, warn_once};
use crate::{Failure, output, peers, shares};

/// The reader of a review.
pub(crate) enum Reader {
    Author,
    /// Submits the plan for these organisations, which have reviewed a channel's steps if they have signed the last
    /// one. Anyone can append a step to a signed plan.
    Sender(Vec<String>),
    Reviewer,
}

pub(crate) struct Checks<'a> {
    pub(crate) reader: Reader,
    pub(crate) preflight: Preflight,
    pub(crate) restarts: Restarts,
    pub(crate) show: &'a ShowArgs,
    /// How long to wait for inactive consenters. With `None`, nodes that are not ready only cause a warning, because a
    /// signer need not be able to reach them all.
    pub(crate) wait_max: Option<Duration>,
}

impl Checks<'_> {
    /// Shows and checks each step against the config that the earlier steps produce, because a plan may be abandoned after
    /// any of them. `session` is `None` for a config from a file that the operator trusts. Also returns the whole review as text.
    pub(crate) async fn run(
        &self,
        sequence: &Sequence,
        steps: &[Step],
        session: Option<&Session>,
    ) -> Result<(Vec<Report>, String), Failure> {
        let applied = 0..sequence.updates.len() - steps.len();
        let mut overview: Vec<_> = applied
            .map(|index| format!("{}: no longer pending", sequence.name(index)))
            .collect();
        let is_verified = session.is_none_or(Session::is_verified);
        let report = |step: &Step| Report::new(&step.before, &sequence.updates[step.index]);
        let reports = steps.iter().map(report).collect::<Result<Vec<_>, _>>()?;
        let is_brief = self.is_brief(&reports, is_verified);
        let restarts = self.restarts(steps, session).await;
        for (position, (step, report)) in steps.iter().zip(&reports).enumerate() {
            let (name, update) = (sequence.name(step.index), &sequence.updates[step.index]);
            if !is_brief {
                output::step(format_args!("== {name}"))?;
                review::compare(&step.before, is_verified, update, self.show)?;
                output::step("")?;
            }
            warn_once(&sequence.channel, &describe::warnings(&step.before, &step.after));
            let is_single = sequence.updates.len() == 1 && report.missing_signers().is_none();
            let usage = if is_single {
                Usage::SignedStep
            } else {
                Usage::PlanStep
            };
            let checked = Box::pin(self.step(step, update, usage, session)).await;
            if let Err(failure) = checked {
                // A warning can name the cause, such as another member's claim to a leaving node.
                warn_about_result(steps);
                return Err(advise(failure.context(&name), steps));
            }
            let missing = report
                .missing_signers()
                .map(|signers| format!("lacks signatures ({signers} can sign)"));
            let signatures = missing.as_deref().unwrap_or("signed");
            let description = printable(&describe::step(&step.before, &step.after));
            if restarts.contains(&position) {
                overview.push(format!(
                    "{DEMAND} {name}, once the peers have config {}",
                    step.before.sequence()
                ));
            }
            overview.push(format!("{name}: {description}; {signatures}"));
        }
        output::step(overview.join("\n"))?;
        warn_about_result(steps);
        Box::pin(warn_about_tolerance(sequence, steps, session)).await?;
        if let [first, .., last] = steps {
            let warning = peers::plan_warning(&first.before, &last.after);
            warn_once(&sequence.channel, warning.as_slice());
        }
        let warnings = printed(&sequence.channel).into_iter();
        overview.extend(warnings.map(|warning| format!("warning: {}", printable(&warning))));
        for (step, report) in steps.iter().zip(&reports) {
            overview.push(format!(
                "\n== {}\n{}",
                sequence.name(step.index),
                report.text(false)
            ));
        }
        Ok((reports, overview.join("\n") + "\n\n"))
    }

    /// Returns the positions of the steps before which the peers must restart.
    pub(crate) async fn restarts(&self, steps: &[Step], session: Option<&Session>) -> Vec<usize> {
        let Some(first) = steps.first() else {
            return Vec::new();
        };
        let later = steps.iter().map(|step| Orderers::new(&step.after)).collect();
        let history = session.map_or(History::Unknown, History::Session);
        self.restarts.find(history, &first.before, later).await
    }

    fn is_brief(&self, reports: &[Report], is_verified: bool) -> bool {
        let is_known = match &self.reader {
            Reader::Author => true,
            Reader::Sender(own) => is_verified && reports.last().is_some_and(|last| last.is_signed_by(own)),
            Reader::Reviewer => false,
        };
        is_known && !self.show.is_verbose()
    }

    async fn step(
        &self,
        step: &Step,
        update: &UpdateEnvelope,
        usage: Usage,
        session: Option<&Session>,
    ) -> Result<(), Failure> {
        votes::require_enough_consenters(step.transition())?;
        let access = session.map_or(Access::None, Access::Session);
        self.preflight
            .check_as(usage, &step.before, update, access)
            .await?;
        let Some(session) = session else {
            return Ok(());
        };
        match self.require_ready(step, session).await {
            Err(cause) if self.wait_max.is_none() => {
                warn(&[format!(
                    "the plan cannot be submitted from this host now: {cause}"
                )]);
                Ok(())
            }
            result => result,
        }
    }

    async fn require_ready(&self, step: &Step, session: &Session) -> Result<(), Failure> {
        bft_nodes::require_ready(
            &session.file,
            Some(session),
            &step.before,
            &step.after,
            Evidence::Required,
        )
        .await?;
        votes::require_active(&session.file, step.transition(), self.wait_max).await
    }
}

/// A replacement adds a consenter and removes another, so a resumed plan also compares with its start.
async fn warn_about_tolerance(
    sequence: &Sequence,
    steps: &[Step],
    session: Option<&Session>,
) -> Result<(), Failure> {
    let (Some(first), Some(last)) = (steps.first(), steps.last()) else {
        return Ok(());
    };
    let span = match session {
        Some(session) => sequence.span(session, &first.before).await?,
        None => None,
    };
    let start = span.as_ref().map_or(&first.before, |[start, _]| start);
    warn_once(
        &sequence.channel,
        reduced_tolerance(start, &last.after).as_slice(),
    );
    Ok(())
}

fn warn_about_result(steps: &[Step]) {
    if let (Some(first), Some(last)) = (steps.first(), steps.last()) {
        warn_once(
            first.before.channel_id(),
            &shares::new_warnings(&first.before, &last.after),
        );
    }
}

/// Adds advice to a failure that occurs before the first of `steps` is sent.
pub(crate) fn advise(failure: Failure, steps: &[Step]) -> Failure {
    match steps.first() {
        Some(first) => failure.append(&how_to_leave(&first.before)),
        None => failure,
    }
}

pub(crate) fn uses_maintenance(steps: &[Step]) -> bool {
    let mut configs = steps.iter().flat_map(|step| [&step.before, &step.after]);
    configs.any(|config| is_on(config.orderer()))
}

/// Returns the login that submits `steps`. Fails if it would lose its access to the channel halfway.
pub(crate) fn sender(login: &Login, sequence: &Sequence, steps: &[Step]) -> Result<Login, Failure> {
    let orderer = login.clone().into_orderer();
    let node = steps.first().and_then(|first| as_node(login, &first.before));
    let login = if uses_maintenance(steps) {
        &orderer
    } else {
        node.as_ref().unwrap_or(login)
    };
    let own = login.file.signing_identity()?;
    for step in steps {
        let config = &step.before;
        let paths = [readers_path(config.orderer()), writers_path(config.orderer())];
        // A session switches to the nodes' administrator if its own identity cannot read.
        let fallback = (!satisfies(config, &own, paths[0]))
            .then(|| orderer.file.signing_identity().ok())
            .flatten()
            .or_else(|| login.maintenance_sender(&own, config));
        let identity = fallback.as_ref().unwrap_or(&own);
        if let Some(path) = paths.into_iter().find(|path| !satisfies(config, identity, path)) {
            let failure = no_access(config, identity.msp_id(), path);
            return Err(advise(failure.context(sequence.name(step.index)), steps));
        }
    }
    Ok(login.clone())
}

/// Returns a login with the identity of an own node, the only one with which a read-only member can write.
fn as_node(login: &Login, config: &Bundle) -> Option<Login> {
    if login.origin.is_none() || !is_read_only(config, &login.file.identity.msp_id) {
        return None;
    }
    let directory = Directory::current().ok()?;
    directory.org.nodes.iter().find_map(|name| {
        let mut login = login.clone();
        login.file.identity.msp = directory.paths.node_msp(name);
        let identity = login.file.signing_identity().ok()?;
        satisfies(config, &identity, writers_path(config.orderer())).then_some(login)
    })
}

/// Returns the connection file's own login if only that can read `config`. A node that has sent the removal of its
/// orderer group cannot read the resulting block.
pub(crate) fn observer(sender: &Login, config: &Bundle) -> Option<Login> {
    let can_read = |login: &Login| {
        let identity = login.file.signing_identity();
        identity.is_ok_and(|identity| satisfies(config, &identity, readers_path(config.orderer())))
    };
    let own = Login::new(sender.origin.clone()?, false);
    (!can_read(sender) && can_read(&own)).then_some(own)
}

fn satisfies(config: &Bundle, identity: &SigningIdentity, path: &str) -> bool {
    let creator = config.valid_creator(identity.serialized()).ok();
    creator
        .zip(config.policy(path))
        .is_some_and(|(creator, policy)| policy.evaluate_request(Some(&creator)).is_ok())
}

fn no_access(config: &Bundle, msp_id: &str, path: &str) -> Failure {
    let cause =
        format!("the connection's identity of {msp_id} would not satisfy {path}, so nothing was submitted");
    if !is_on(config.orderer()) {
        return Failure::new(cause).hint("have a member that can write until the last step submit the plan");
    }
    Failure::usage(format!(
        "{cause}; only orderer organisations have access in maintenance mode"
    ))
    .hint("pass the --msp and --msp-id of an orderer organisation's administrator")
}
