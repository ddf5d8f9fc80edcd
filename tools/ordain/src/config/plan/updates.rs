//! Reviews, signs and submits the config updates of a plan.

use std::collections::BTreeMap;

use client::config_change::printable;
use client::config_update::{ExplainedUpdate, UpdateEnvelope};
use configtx::Bundle;
use configtx::identity::SigningIdentity;
use serde_json::{Value, json};

use super::apply::{Outcome, apply, check_with_nodes};
use super::sequence::{Draft, Sequence, Step};
use super::{Plan, Signers};
use crate::config::preflight::{Access, Preflight};
use crate::config::report::Report;
use crate::config::review::{self, Source};
use crate::config::show::ShowArgs;
use crate::config::task::{ChangeArgs, Submission};
use crate::config::{maintenance, replacement, terminal};
use crate::config_block::is_in_maintenance;
use crate::failure::within;
use crate::lookup::session::{Login, open};
use crate::warnings::warn;
use crate::{Failure, output, shares};

/// The pending steps of a plan after a command.
pub(in crate::config) struct Summary {
    pub(in crate::config) reports: Vec<Report>,
    /// The other fields of the JSON result.
    fields: Value,
}

impl Summary {
    pub(in crate::config) fn json(mut self) -> Value {
        self.fields["steps"] = self.reports.iter().map(Report::json).collect();
        self.fields
    }
}

/// Signs a new plan, and then shows, writes or submits it.
pub(in crate::config) async fn propose(
    drafts: Vec<Draft>,
    login: &Login,
    how: &ChangeArgs,
) -> Result<Summary, Failure> {
    let mut sequences = Sequence::by_channel(drafts.into_iter().flat_map(Draft::into_updates).collect())?;
    if sequences.is_empty() {
        eprintln!("nothing to change: the config already has these settings");
    }
    let mut pending = Vec::new();
    for sequence in &mut sequences {
        let steps = sequence.pending(open(login, &sequence.channel).await?.1)?;
        sign(sequence, &steps, &Signers::new(&how.sign_as, login))?;
        pending.push(steps);
    }
    if how.submits() {
        return submit(&sequences, login, &how.submission()).await;
    }
    let summary = review(
        &mut sequences,
        &Source::Nodes(login),
        None,
        how.preflight,
        &how.show,
    )
    .await?;
    for (sequence, steps) in sequences.iter().zip(&pending) {
        rehearse(sequence, steps, login, how.preflight).await?;
    }
    if let Some(path) = &how.output {
        Plan::Updates(sequences).write(path)?;
    }
    Ok(summary)
}

/// Shows and checks the pending steps, and signs only those. A signer need not be a member of every channel.
pub(super) async fn review(
    sequences: &mut [Sequence],
    source: &Source<'_>,
    signers: Option<&Signers<'_>>,
    preflight: Preflight,
    show: &ShowArgs,
) -> Result<Summary, Failure> {
    let mut reports = Vec::new();
    let mut skipped = Vec::new();
    for sequence in &mut *sequences {
        match source.config(&sequence.channel).await {
            Ok(current) => {
                let is_verified = current.is_verified();
                let steps = sequence.pending(current.config)?;
                if let Some(signers) = signers {
                    sign(sequence, &steps, signers)?;
                }
                reports.extend(check(sequence, &steps, is_verified, preflight, show).await?);
            }
            Err(failure) => skipped.push((sequence.channel.to_string(), failure)),
        }
    }
    if skipped.len() == sequences.len()
        && let Some((_, cause)) = skipped.pop()
    {
        if source.is_file() {
            return Err(cause);
        }
        return review_unverified(sequences, cause, signers, preflight, show);
    }
    for (channel, failure) in &skipped {
        warn(&[format!("the steps for {channel} are skipped: {failure}")]);
    }
    let skipped: Vec<_> = skipped.into_iter().map(|(channel, _)| channel).collect();
    let fields = json!({"skipped": skipped});
    Ok(Summary { reports, fields })
}

/// Shows all steps without a config, and signs them. Without `signers`, fails with `cause`.
fn review_unverified(
    sequences: &mut [Sequence],
    cause: Failure,
    signers: Option<&Signers<'_>>,
    preflight: Preflight,
    show: &ShowArgs,
) -> Result<Summary, Failure> {
    for sequence in &*sequences {
        for (index, update) in sequence.updates.iter().enumerate() {
            let listing = review::unverified(update)?;
            show.print_text(&format!("== {}\n{listing}\n", sequence.name(index)))?;
        }
    }
    let Some(signers) = signers else {
        return Err(cause);
    };
    let identities = signers.load(None)?;
    for update in sequences.iter_mut().flat_map(|sequence| &mut sequence.updates) {
        for identity in &identities {
            if !update.is_signed_by(identity) {
                update.try_sign(identity, rand::random())?;
            }
        }
        preflight.check_without_config(update, &cause)?;
    }
    output::warn(&[
        "the order of the steps is not checked; sign only if you accept each step on its own".to_owned(),
    ]);
    Ok(Summary {
        reports: Vec::new(),
        fields: json!({"skipped": []}),
    })
}

fn sign(sequence: &mut Sequence, steps: &[Step], signers: &Signers<'_>) -> Result<(), Failure> {
    let Some(last) = steps.last() else {
        return Ok(());
    };
    // Only the later config identifies the administrator of a new member.
    let identities = signers.load(Some(&last.before))?;
    for step in steps {
        for identity in &identities {
            add_signature(&mut sequence.updates[step.index], identity, &step.before)?;
        }
    }
    Ok(())
}

/// Signs if a policy of `update` counts `identity`, even a satisfied policy: another signer can still invalidate its own
/// signature.
fn add_signature(
    update: &mut UpdateEnvelope,
    identity: &SigningIdentity,
    config: &Bundle,
) -> Result<(), Failure> {
    let policies = |update: &UpdateEnvelope| {
        ExplainedUpdate::new(config, update).map(|found| found.explanation.policies)
    };
    let mut signed = update.clone();
    signed.try_sign(identity, rand::random())?;
    if policies(&signed)? != policies(update)? {
        *update = signed;
    }
    Ok(())
}

/// Checks each step on its own, because a plan may be abandoned after any of them.
async fn check(
    sequence: &Sequence,
    steps: &[Step],
    is_verified: bool,
    preflight: Preflight,
    show: &ShowArgs,
) -> Result<Vec<Report>, Failure> {
    let applied = 0..sequence.updates.len() - steps.len();
    let mut overview: Vec<_> = applied
        .map(|index| format!("{}: no longer pending", sequence.name(index)))
        .collect();
    let mut reports = Vec::new();
    for step in steps {
        let (name, update) = (sequence.name(step.index), &sequence.updates[step.index]);
        output::step(format_args!("== {name}"))?;
        let report = review::compare(&step.before, is_verified, update, show)?;
        output::step("")?;
        let checked = Box::pin(preflight.check(&step.before, update, Access::None)).await;
        checked.map_err(|failure| within(&name, failure))?;
        let missing = report
            .missing_signers()
            .map(|signers| format!("lacks signatures ({signers} can sign)"));
        let signatures = missing.as_deref().unwrap_or("signed");
        overview.push(format!(
            "{name}: leaves {}; {signatures}",
            printable(&shares::summary(&step.after))
        ));
        reports.push(report);
    }
    output::step(overview.join("\n"))?;
    if let (Some(first), Some(last)) = (steps.first(), steps.last()) {
        warn(&shares::new_warnings(&first.before, &last.after));
    }
    Ok(reports)
}

fn uses_maintenance(steps: &[Step]) -> bool {
    let mut configs = steps.iter().flat_map(|step| [&step.before, &step.after]);
    configs.any(|config| is_in_maintenance(config))
}

fn replaces_consenter(steps: &[Step]) -> bool {
    matches!(steps, [first, last] if replacement::new_address(&first.before, &last.after).is_some())
}

/// Checks the steps of a migration or a replacement against the nodes in advance, so that one that cannot finish never
/// locks clients out or removes a consenter.
async fn rehearse(
    sequence: &Sequence,
    steps: &[Step],
    login: &Login,
    preflight: Preflight,
) -> Result<(), Failure> {
    let session = if uses_maintenance(steps) {
        let (session, current) = open(&login.clone().into_orderer(), &sequence.channel).await?;
        maintenance::refuse_outsider(&session, &current)?;
        session
    } else if replaces_consenter(steps) {
        open(login, &sequence.channel).await?.0
    } else {
        return Ok(());
    };
    for step in steps {
        let update = &sequence.updates[step.index];
        let checking = check_with_nodes(&session, (&step.before, &step.after), update, preflight);
        Box::pin(checking).await?;
    }
    Ok(())
}

/// Submits the pending steps, provided that all of them have their signatures.
pub(in crate::config) async fn submit(
    sequences: &[Sequence],
    login: &Login,
    how: &Submission<'_>,
) -> Result<Summary, Failure> {
    let mut channels = Vec::new();
    let mut reports = Vec::new();
    let mut replacements = BTreeMap::new();
    let show = how.show.before_prompt(how.yes);
    for sequence in sequences {
        let (session, current) = open(login, &sequence.channel).await?;
        let steps = sequence.pending(current)?;
        reports.extend(check(sequence, &steps, session.is_verified(), how.preflight, &show).await?);
        channels.push((sequence, steps));
        if let Some(node) = Box::pin(sequence.replacement(&session)).await? {
            replacements.insert(&sequence.channel, node);
        }
    }
    for report in &reports {
        report.require_signatures("ordain config sign, in the file that --output writes")?;
    }
    let mut login = login.clone();
    let mut pending = Vec::new();
    for (sequence, steps) in channels {
        rehearse(sequence, &steps, &login, how.preflight).await?;
        if uses_maintenance(&steps) {
            login = login.into_orderer();
        }
        pending.extend(steps.into_iter().map(|step| (sequence, step)));
    }
    if !how.yes && !pending.is_empty() {
        terminal::confirm("submit these steps")?;
    }
    let mut waiting_for = None;
    for ((sequence, step), report) in pending.iter().zip(&mut reports) {
        let name = sequence.name(step.index);
        let replacement = replacements.get(&sequence.channel);
        let outcome = Box::pin(apply(sequence, step, replacement, &login, how)).await;
        let explain = |failure| {
            let failure = within(&name, failure).append("; repeating the command resumes the plan");
            maintenance::advise(failure, &step.before)
        };
        match outcome.map_err(explain)? {
            Outcome::Applied(ordered) => {
                (report.submitted, report.ordered) = (true, ordered);
                output::step(format_args!("{name}: applied"))?;
            }
            Outcome::LeftToOperator(node) => {
                output::step(format_args!(
                    "{name}: waits for the operator of {node}, who joins that node to the channel and then submits this plan"
                ))?;
                waiting_for = Some(node);
                break;
            }
        }
    }
    if waiting_for.is_none() && !how.send.no_wait {
        for node in replacements.values() {
            Box::pin(node.wait_for_vote(how.send.wait_max)).await?;
        }
    }
    let fields = json!({"waiting_for": waiting_for});
    Ok(Summary { reports, fields })
}
