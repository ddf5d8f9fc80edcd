//! The present and missing signatures of a config update or a plan, as in `ordain config explain`.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::http::StatusCode;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use client::config_update::plan_file::{STEPS_MAX, StoredPlan};
use client::config_update::{ExplainedUpdate, UpdateEnvelope};
use configtx::Bundle;
use serde::Serialize;

use super::changes::lines;
use super::{name, policy, update_signers};
use crate::app::App;
use crate::refusal::Refusal;

#[derive(Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Explanation {
    pub(crate) changes: Vec<String>,
    /// The signers whose signatures are counted in every step.
    pub(crate) signed: Vec<String>,
    /// Principals that could still sign.
    pub(crate) missing: Vec<String>,
    pub(crate) sentence: String,
    /// The command to run next.
    pub(crate) command: Option<String>,
}

pub(crate) async fn explain(app: &App, file: Bytes) -> Result<Explanation, Refusal> {
    let steps = read_steps(file).map_err(|error| {
        Refusal::invalid(
            format!("this file is neither a config update nor a plan of updates: {error}"),
            "choose another file, or review this one with `ordain config explain`",
        )
    })?;
    let (_, config) = app.newest_config().await?;
    evaluate(config, &steps)
}

/// Reads the steps of a plan, or a single update.
fn read_steps(file: Bytes) -> Result<Vec<UpdateEnvelope>, Box<dyn std::error::Error>> {
    match serde_json::from_slice(&file) {
        Ok(StoredPlan::Updates { steps }) => {
            let read = |step| Ok(UpdateEnvelope::from_bytes(STANDARD.decode(step)?.into())?);
            steps.iter().map(read).collect()
        }
        Ok(StoredPlan::NewChannel { .. }) => Err("it proposes a new channel".into()),
        Err(_) => Ok(vec![UpdateEnvelope::from_bytes(file)?]),
    }
}

/// A step that is still to be applied to the channel.
struct Pending {
    /// The index among all steps.
    index: usize,
    explained: ExplainedUpdate,
    signers: Vec<String>,
}

/// Explains each step of this channel against the config that the earlier steps produce, from the first step that applies.
fn pending(
    mut config: Arc<Bundle>,
    steps: &[UpdateEnvelope],
) -> Result<Vec<Pending>, Box<dyn std::error::Error>> {
    let channel = config.channel_id().clone();
    let own: Vec<_> = steps
        .iter()
        .enumerate()
        .filter(|(_, step)| *step.channel() == channel)
        .collect();
    if !(1..=STEPS_MAX).contains(&own.len()) {
        return Err(format!("it has {} updates for channel {channel}", own.len()).into());
    }
    let first = own.iter().position(|(_, step)| step.applied_to(&config).is_ok());
    let (mut pending, mut previous) = (Vec::new(), None::<&UpdateEnvelope>);
    for &(index, step) in &own[first.unwrap_or(0)..] {
        if let Some(previous) = previous.replace(step) {
            config = Arc::new(Bundle::new(channel.clone(), previous.applied_to(&config)?)?);
        }
        let signers = update_signers(step.data(), &config);
        pending.push(Pending {
            index,
            explained: ExplainedUpdate::new(&config, step)?,
            signers: signers
                .iter()
                .map(|signer| name(&signer.name().to_string()))
                .collect(),
        });
    }
    Ok(pending)
}

/// Lists the changes of all steps, and names each step that is left out.
fn changes(steps: &[UpdateEnvelope], pending: &[Pending]) -> Vec<String> {
    let of_step = |(index, update): (usize, &UpdateEnvelope)| {
        let changes = pending.iter().find(|step| step.index == index).map_or_else(
            || {
                vec![format!(
                    "not shown, because it is for channel {} and does not apply to this config",
                    update.channel()
                )]
            },
            |step| lines(&step.explained.changes),
        );
        let label = (steps.len() > 1).then(|| format!("Step {} of {}: ", index + 1, steps.len()));
        changes
            .into_iter()
            .map(move |change| label.clone().unwrap_or_default() + &change)
    };
    steps.iter().enumerate().flat_map(of_step).collect()
}

fn evaluate(config: Arc<Bundle>, steps: &[UpdateEnvelope]) -> Result<Explanation, Refusal> {
    let sequence = config.sequence();
    let pending = pending(config, steps).map_err(|error| {
        Refusal::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            format!("the update does not apply to config {sequence}: {error}"),
            "if the update has not been applied yet, create it again from the current config",
        )
    })?;
    let explanations = || pending.iter().map(|step| &step.explained.explanation);
    let missing: BTreeSet<String> = pending.iter().flat_map(|step| step.explained.missing()).collect();
    let mut signed = pending.first().map_or_default(|step| step.signers.clone());
    signed.retain(|signer| pending.iter().all(|step| step.signers.contains(signer)));
    let (sentence, command) = if explanations().all(configtx::explain::Explanation::is_allowed) {
        (
            "The update has all required signatures.".to_owned(),
            Some("ordain config submit update.pb -c connection.json"),
        )
    } else if missing.is_empty() {
        (
            "No set of signatures can authorise these changes.".to_owned(),
            None,
        )
    } else {
        (
            format!(
                "Must still be signed by {}.",
                policy::remaining(explanations().flat_map(|step| step.policies.values()))
            ),
            Some("ordain config sign update.pb -c connection.json --sign-as MSP_DIR"),
        )
    };
    Ok(Explanation {
        changes: changes(steps, &pending),
        signed,
        missing: missing.iter().map(|signer| name(signer)).collect(),
        sentence,
        command: command.map(str::to_owned),
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use prost::Message as _;
    use protos::wire::common::Block;

    use super::*;

    fn vector(name: &str) -> Bytes {
        let path = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../tests/vectors/ecdsa")
            .join(name);
        std::fs::read(path).unwrap().into()
    }

    fn explained(update: &str) -> Explanation {
        let config = Bundle::from_block(&Block::decode(vector("blocks/raft-three.block")).unwrap()).unwrap();
        evaluate(config.into(), &read_steps(vector(update)).unwrap()).unwrap()
    }

    #[test]
    fn missing_signers_are_listed_with_command() {
        let open = explained("updates/add-org-one-sig.pb");
        assert!(
            !open.missing.is_empty() && open.missing.iter().all(|one| one.contains("Org2MSP")),
            "{open:?}"
        );
        assert_eq!(open.signed.len(), 1);
        assert_eq!(
            open.sentence,
            "Must still be signed by an administrator of Org2MSP."
        );
        assert!(open.command.unwrap().starts_with("ordain config sign"));
        assert!(
            open.changes.iter().any(|change| change.contains("Org3")),
            "{:?}",
            open.changes
        );

        let complete = explained("updates/add-org.pb");
        assert_eq!(complete.missing, Vec::<String>::new());
        assert!(complete.command.unwrap().starts_with("ordain config submit"));
    }
}
