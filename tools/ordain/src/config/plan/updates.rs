//! Reviews, signs and submits the config updates of a plan.

use std::fmt::Write as _;
use std::sync::Arc;

use client::config_update::{ExplainedUpdate, UpdateEnvelope};
use configtx::Bundle;
use identity::SigningIdentity;
use serde_json::{Value, json};

use super::arrivals::Arrivals;
use super::checks::{Checks, Reader, advise, observer, sender, uses_maintenance};
use super::connections::Effect;
use super::sequence::{Draft, Sequence, Step};
use super::{Plan, Signers};
use crate::config::checks::preflight::Preflight;
use crate::config::checks::restarts::{self, Restarts};
use crate::config::checks::verdict::Usage;
use crate::config::executor::route::{Receipt, Route};
use crate::config::executor::{Executor, Outcome};
use crate::config::plan::maintenance;
use crate::config::review::report::Report;
use crate::config::review::show::ShowArgs;
use crate::config::review::terminal;
use crate::config::review::{self, Source};
use crate::config::task::ChangeArgs;
use crate::connect::{is_pinned, lists, wait_for};
use crate::lookup::channels::detect_silence;
use crate::lookup::session::{Login, Session, open};
use crate::lookup::verified_config::as_orderers;
use crate::membership::Transition;
use crate::warnings::warn;
use crate::{Failure, output};

/// The pending steps of a plan after a command.
pub(crate) struct Summary {
    pub(crate) reports: Vec<Report>,
    /// Empty unless the plan is completely applied.
    pub(crate) effect: Effect,
    /// The other fields of the JSON result.
    fields: Value,
}

impl Summary {
    fn unsubmitted(reports: Vec<Report>, skipped: &[String]) -> Self {
        Self {
            reports,
            effect: Effect::default(),
            fields: json!({"skipped": skipped}),
        }
    }

    pub(crate) fn json(mut self) -> Value {
        self.fields["steps"] = self.reports.iter().map(Report::json).collect();
        self.fields
    }
}

/// Signs a new plan, and then shows, writes or submits it.
pub(crate) async fn propose(drafts: Vec<Draft>, login: &Login, how: &ChangeArgs) -> Result<Summary, Failure> {
    let mut sequences = Sequence::by_channel(drafts.into_iter().flat_map(Draft::into_updates).collect())?;
    if sequences.is_empty() {
        cli::note!("nothing to change: the config already has these settings");
    }
    let checks = Checks {
        reader: Reader::Author,
        preflight: how.preflight,
        restarts: how.restarts,
        show: &how.show,
        wait_max: Some(how.send.wait_max),
    };
    let (mut reports, mut text) = (Vec::new(), String::new());
    for sequence in &mut sequences {
        let (session, current) = open(login, &sequence.channel).await?;
        let steps = sequence.pending(current)?;
        sign(sequence, &steps, &Signers::new(&how.sign_as, login))?;
        // Any writer can submit other plans, but the policies of maintenance mode may admit no administrator.
        if uses_maintenance(&steps) {
            sender(login, sequence, &steps)?;
        }
        if !how.submits() {
            let (checked, review) = checks.run(sequence, &steps, Some(&session)).await?;
            reports.extend(checked);
            text += &review;
        }
    }
    if how.submits() {
        return submit_as(Reader::Author, &sequences, login, how).await;
    }
    if let Some(path) = &how.output {
        Plan::Updates(sequences).write(path, &text)?;
    }
    Ok(Summary::unsubmitted(reports, &[]))
}

/// Shows and checks the pending steps, and signs only those. A signer need not be a member of every channel. Also returns
/// the review as text.
pub(crate) async fn review(
    sequences: &mut [Sequence],
    source: &Source<'_>,
    signers: Option<&Signers<'_>>,
    preflight: Preflight,
    show: &ShowArgs,
) -> Result<(Summary, String), Failure> {
    let (mut reports, mut text) = (Vec::new(), String::new());
    let mut skipped = Vec::new();
    let checks = Checks {
        reader: Reader::Reviewer,
        preflight,
        restarts: Restarts::default(),
        show,
        wait_max: None,
    };
    for sequence in &mut *sequences {
        match source.config(&sequence.channel).await {
            Ok(current) => {
                let steps = sequence.pending(current.config)?;
                if let Some(signers) = signers {
                    sign(sequence, &steps, signers)?;
                }
                let (checked, review) = checks.run(sequence, &steps, current.session.as_ref()).await?;
                reports.extend(checked);
                text += &review;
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
        text = review_unverified(sequences, cause, signers, preflight, show)?;
        return Ok((Summary::unsubmitted(Vec::new(), &[]), text));
    }
    for (channel, failure) in &skipped {
        warn(&[format!("the steps for {channel} are skipped: {failure}")]);
    }
    let skipped: Vec<_> = skipped.into_iter().map(|(channel, _)| channel).collect();
    if !skipped.is_empty() {
        let _ = write!(
            text,
            "The last signer cannot read {}, so those steps are not described.",
            skipped.join(", ")
        );
    }
    Ok((Summary::unsubmitted(reports, &skipped), text))
}

/// Shows and signs all steps without a config, and returns their listing. Without `signers`, fails with `cause`.
fn review_unverified(
    sequences: &mut [Sequence],
    cause: Failure,
    signers: Option<&Signers<'_>>,
    preflight: Preflight,
    show: &ShowArgs,
) -> Result<String, Failure> {
    let mut listings = Vec::new();
    for sequence in &*sequences {
        for (index, update) in sequence.updates.iter().enumerate() {
            let listing = format!("== {}\n{}\n", sequence.name(index), review::unverified(update)?);
            show.print_text(&listing)?;
            listings.push(listing);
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
    Ok(listings.join("\n"))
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

/// Submits the pending steps, provided that all of them have their signatures.
pub(crate) async fn submit(
    sequences: &[Sequence],
    login: &Login,
    how: &ChangeArgs,
) -> Result<Summary, Failure> {
    let own = [login.clone(), login.clone().into_orderer()].map(|login| login.file.identity.msp_id);
    submit_as(Reader::Sender(own.into()), sequences, login, how).await
}

async fn submit_as(
    reader: Reader,
    sequences: &[Sequence],
    login: &Login,
    how: &ChangeArgs,
) -> Result<Summary, Failure> {
    let show = how.show.before_prompt(how.yes);
    let checks = Checks {
        reader,
        preflight: how.preflight,
        restarts: how.restarts,
        show: &show,
        wait_max: Some(how.send.wait_max),
    };
    detect_silence(&login.file, Vec::new()).await;
    let mut channels = Vec::new();
    for sequence in sequences {
        channels.push(Box::pin(Channel::check(sequence, login, &checks, how)).await?);
    }
    let mut senders = Vec::new();
    for channel in &channels {
        senders.push(channel.sender(login)?);
    }
    for Channel { arrivals, latest, .. } in &channels {
        Box::pin(arrivals.wait_until_running(latest, &how.send)).await?;
    }
    if !how.yes && channels.iter().any(|channel| !channel.steps.is_empty()) {
        terminal::confirm("submit these steps")?;
    }
    let (mut waiting_for, mut awaited_restarts) = (None, None);
    for (channel, sender) in channels.iter_mut().zip(&senders) {
        match Box::pin(channel.submit(sender, how)).await? {
            Outcome::LeftToOperator(node) => waiting_for = waiting_for.or(Some(node)),
            // The other channels advance as far as they can, so that one restart serves them all.
            Outcome::AwaitsRestarts(refusal) => awaited_restarts = awaited_restarts.or(Some(refusal)),
            // Wait for the node before changing the next channel, so that an unreachable node fails in only one.
            Outcome::Sent if waiting_for.is_none() && !how.send.no_wait => {
                Box::pin(
                    channel
                        .arrivals
                        .wait_for_votes(&channel.latest, how.send.wait_max),
                )
                .await?;
            }
            Outcome::Sent => {}
        }
    }
    if let Some(refusal) = awaited_restarts {
        return Err(refusal);
    }
    let mut effect = Effect::default();
    if waiting_for.is_none() && !how.send.no_wait {
        for channel in &channels {
            // The connection files can take addresses and CAs from this config.
            if channel.is_verified {
                effect.changed.extend(channel.arrivals.changed_addresses());
                effect.configs.push(channel.latest.clone());
            }
        }
    }
    Ok(Summary {
        reports: channels.into_iter().flat_map(|channel| channel.reports).collect(),
        effect,
        fields: json!({"waiting_for": waiting_for}),
    })
}

/// The checked steps of one channel.
struct Channel<'a> {
    sequence: &'a Sequence,
    steps: Vec<Step>,
    reports: Vec<Report>,
    arrivals: Arrivals,
    /// The config after the steps that are applied so far.
    latest: Arc<Bundle>,
    is_verified: bool,
}

impl<'a> Channel<'a> {
    async fn check(
        sequence: &'a Sequence,
        login: &Login,
        checks: &Checks<'_>,
        how: &ChangeArgs,
    ) -> Result<Self, Failure> {
        let (session, latest) = open(login, &sequence.channel).await?;
        let latest = Arc::new(latest);
        let steps = sequence.pending(latest.clone())?;
        // The channel must not wait for the restarts in maintenance mode.
        if uses_maintenance(&steps) && !checks.restarts(&steps, Some(&session)).await.is_empty() {
            return Err(restarts::refusal(&latest));
        }
        let reports = checks.run(sequence, &steps, Some(&session)).await?.0;
        if let Some(last) = steps.last() {
            let pending = Transition {
                before: &latest,
                after: &last.after,
            };
            let checked = Box::pin(how.executor(&session).require_for_plan(pending)).await;
            checked.map_err(|failure| advise(failure, &steps))?;
        }
        Ok(Self {
            is_verified: session.is_verified(),
            reports,
            arrivals: Box::pin(Arrivals::find(sequence, &session, &latest)).await?,
            sequence,
            steps,
            latest,
        })
    }

    /// Returns the login that submits the steps. Fails if signatures are missing.
    fn sender(&self, login: &Login) -> Result<Login, Failure> {
        for report in &self.reports {
            report
                .require_signatures("ordain config sign, in the file that --output writes, or with peer channel signconfigtx, in the folder beside it")
                .map_err(|failure| advise(failure, &self.steps))?;
        }
        sender(login, self.sequence, &self.steps)
    }

    /// Submits steps until one is not sent, and returns the last outcome.
    async fn submit(&mut self, login: &Login, how: &ChangeArgs) -> Result<Outcome, Failure> {
        for position in 0..self.steps.len() {
            let outcome = Box::pin(self.submit_step(position, login, how)).await;
            let step = &self.steps[position];
            let name = self.sequence.name(step.index);
            let explain = |failure: Failure| {
                let failure = failure
                    .context(&name)
                    .and_hint("repeating the command resumes the plan");
                maintenance::advise(failure, &step.before, &step.after)
            };
            match outcome.map_err(explain)? {
                Outcome::Sent => {
                    self.reports[position].submitted = true;
                    self.latest = step.after.clone();
                    output::step(format_args!("{name}: applied"))?;
                }
                Outcome::LeftToOperator(node) => {
                    output::step(format_args!(
                        "{name}: waits for the operator of {node}, who joins that node to the channel and then submits this plan"
                    ))?;
                    return Ok(Outcome::LeftToOperator(node));
                }
                Outcome::AwaitsRestarts(refusal) => {
                    return Ok(Outcome::AwaitsRestarts(refusal.context(&name)));
                }
            }
        }
        Ok(Outcome::Sent)
    }

    async fn submit_step(
        &mut self,
        position: usize,
        login: &Login,
        how: &ChangeArgs,
    ) -> Result<Outcome, Failure> {
        let (step, timeout) = (&self.steps[position], how.send.wait_max);
        let login = &self.with_other_nodes(login);
        // The previous step may have removed the connected node, and the next node may lag.
        let is_ready = async || self.open_after(step.index, login).await;
        let (session, current) = wait_for("the previous step", timeout, is_ready).await?;
        if self.sequence.applied(&current) > step.index {
            return Ok(Outcome::Sent);
        }
        let mut send = how.send.clone();
        let observer = observer(login, &step.after).filter(|_| !send.no_wait);
        send.no_wait |= observer.is_some();
        let executor = Executor {
            route: Route::Session(&session, &send),
            usage: Usage::SignedStep,
            restarts: how.restarts.since(&self.steps[0].before),
            arrivals: &self.arrivals.nodes,
            ..how.executor(&session)
        };
        let record = |receipt: &Receipt| {
            self.reports[position].ordered = receipt.ordered;
            Ok(())
        };
        let outcome = executor
            .run(&current, &self.sequence.updates[step.index], record)
            .await?;
        if let (Outcome::Sent, Some(observer)) = (&outcome, observer) {
            let is_applied = async || self.open_after(step.index + 1, &observer).await;
            wait_for("the step", timeout, is_applied).await?;
        }
        Ok(outcome)
    }

    /// A moved node cannot order until its step is applied, and the connection file may list no other node.
    fn with_other_nodes(&self, login: &Login) -> Login {
        let mut extended = login.clone();
        if self.is_verified && !is_pinned() && self.arrivals.is_moving(&self.latest) {
            let mut others = as_orderers(&self.latest);
            others.retain(|node| !lists(&login.file, &node.address));
            extended.file.orderers.extend(others);
        }
        extended
    }

    /// Fails unless the connected node stays in the channel, and its config contains the first `steps` steps.
    async fn open_after(&self, steps: usize, login: &Login) -> Result<(Session, Bundle), String> {
        let opened = open(login, &self.sequence.channel).await;
        let (session, current) = opened.map_err(|failure| failure.to_string())?;
        if self.sequence.applied(&current) < steps {
            return Err("the node's config does not contain it".to_owned());
        }
        let node = session.address();
        if self.arrivals.has_removed(&node.to_string(), &current) {
            return Err(format!("{node} is about to stop serving the channel"));
        }
        Ok((session, current))
    }
}
