//! Reviews, signs and submits the config updates of a plan.

use client::config_change::facts::plain;
use client::config_update::{ExplainedUpdate, UpdateEnvelope};
use configtx::Bundle;
use configtx::identity::SigningIdentity;
use configtx::validator::consenters::{address, entries};
use serde_json::{Value, json};

use super::apply::{Outcome, apply};
use super::sequence::{Draft, Sequence, Step};
use super::{Plan, Signers, Source, Submission, open, within};
use crate::config::preflight::{Access, Preflight};
use crate::config::report::Report;
use crate::config::send;
use crate::config::session::Login;
use crate::config::show::ShowArgs;
use crate::config::task::ChangeArgs;
use crate::network::fingerprint;
use crate::{Failure, output, shares};

/// Signs a new plan, and then shows, writes or submits it.
pub(in crate::config) async fn propose(
    drafts: Vec<Draft>,
    login: &Login,
    how: &ChangeArgs,
) -> Result<Value, Failure> {
    let mut sequences = Sequence::by_channel(drafts.into_iter().flat_map(Draft::into_updates).collect())?;
    if sequences.is_empty() {
        eprintln!("nothing to change: the config already has these settings");
    }
    for sequence in &mut sequences {
        let steps = sequence.pending(open(login, &sequence.channel).await?.1)?;
        sign(sequence, &steps, &Signers::new(&how.sign_as, login))?;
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
) -> Result<Value, Failure> {
    let (mut reports, mut skipped) = (Vec::new(), Vec::new());
    let channels = sequences.len();
    for sequence in sequences {
        let steps = match source.config(&sequence.channel).await {
            Ok(current) => sequence.pending(current)?,
            Err(failure) if skipped.len() + 1 == channels => return Err(failure),
            Err(failure) => {
                output::warn(&[format!(
                    "the steps for {} are skipped: {failure}",
                    sequence.channel
                )]);
                skipped.push(sequence.channel.to_string());
                continue;
            }
        };
        if let Some(signers) = signers {
            sign(sequence, &steps, signers)?;
        }
        reports.extend(check(sequence, &steps, preflight, show).await?);
    }
    Ok(json!({"steps": reports.iter().map(Report::json).collect::<Vec<_>>(), "skipped": skipped}))
}

fn sign(sequence: &mut Sequence, steps: &[Step], signers: &Signers<'_>) -> Result<(), Failure> {
    let Some(last) = steps.last() else {
        return Ok(());
    };
    // Only the later config identifies the administrator of a new member.
    let identities = signers.load(&last.before)?;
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
        let report = Report::new(&step.before, update)?;
        output::step(format_args!("== {name}"))?;
        show.print(&report)?;
        output::step("")?;
        let checked = Box::pin(preflight.check(&step.before, update, Access::None)).await;
        checked.map_err(|failure| within(&name, failure))?;
        let missing = report
            .missing_signers()
            .map(|signers| format!("lacks signatures ({signers} can sign)"));
        let signatures = missing.as_deref().unwrap_or("signed");
        overview.push(format!(
            "{name}: leaves {}; {signatures}",
            shares::summary(&step.after)
        ));
        overview.extend(fingerprints(step));
        reports.push(report);
    }
    output::step(overview.join("\n"))?;
    if let (Some(first), Some(last)) = (steps.first(), steps.last()) {
        output::warn(&share_warnings(&first.before, &last.after));
    }
    Ok(reports)
}

fn fingerprints(step: &Step) -> Vec<String> {
    let added = step
        .after
        .msps()
        .msp_ids()
        .filter(|id| !step.before.msps().contains(id));
    added
        .map(|id| format!("  fingerprint of {}: {}", plain(id), fingerprint(&step.after, id)))
        .collect()
}

fn share_warnings(before: &Bundle, after: &Bundle) -> Vec<String> {
    let (known, mut warnings) = (shares::warnings(before), shares::warnings(after));
    warnings.retain(|warning| !known.contains(warning));
    for entry in entries(after) {
        let owners = shares::owners(before, &entry);
        for removed in owners.iter().filter(|owner| !after.msps().contains(owner)) {
            warnings.push(plain(&format!(
                "consenter {} stays although {removed} leaves, because another member also lists its TLS CA; if \
                 {removed} runs that node, remove it with ordain config remove-consenter",
                address(&entry)
            )));
        }
    }
    warnings
}

/// Submits the pending steps, provided that all of them have their signatures.
pub(in crate::config) async fn submit(
    sequences: &[Sequence],
    login: &Login,
    how: &Submission<'_>,
) -> Result<Value, Failure> {
    let (mut pending, mut reports) = (Vec::new(), Vec::new());
    for sequence in sequences {
        let steps = sequence.pending(open(login, &sequence.channel).await?.1)?;
        reports.extend(check(sequence, &steps, how.preflight, how.show).await?);
        pending.extend(steps.into_iter().map(|step| (sequence, step)));
    }
    for report in &reports {
        report.require_signatures("ordain config sign, in the file that --output writes")?;
    }
    if !how.yes && !pending.is_empty() {
        send::confirm("submit these steps")?;
    }
    let mut waiting_for = None;
    for ((sequence, step), report) in pending.iter().zip(&mut reports) {
        let name = sequence.name(step.index);
        let outcome = Box::pin(apply(sequence, step, login, how)).await;
        match outcome
            .map_err(|failure| within(&name, failure).append("; repeating the command resumes the plan"))?
        {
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
    Ok(json!({"steps": reports.iter().map(Report::json).collect::<Vec<_>>(), "waiting_for": waiting_for}))
}
