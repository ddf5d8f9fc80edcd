//! The present and missing signatures of a config update, as in `ordain config explain`.

use axum::http::StatusCode;
use bytes::Bytes;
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
    /// The signers whose signatures are counted.
    pub(crate) signed: Vec<String>,
    /// Principals that could still sign.
    pub(crate) missing: Vec<String>,
    pub(crate) sentence: String,
    /// The command to run next.
    pub(crate) command: Option<String>,
}

pub(crate) async fn explain(app: &App, update: Bytes) -> Result<Explanation, Refusal> {
    let update = UpdateEnvelope::from_bytes(update).map_err(|error| {
        Refusal::invalid(
            format!("this file is not a config update: {error}"),
            "choose a CONFIG_UPDATE envelope, as written by `ordain config ... --output`",
        )
    })?;
    let (_, config) = app.newest_config().await?;
    evaluate(&config, &update)
}

fn evaluate(config: &Bundle, update: &UpdateEnvelope) -> Result<Explanation, Refusal> {
    let explained = ExplainedUpdate::new(config, update).map_err(|error| {
        Refusal::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            format!(
                "the update does not apply to config {}: {error}",
                config.sequence()
            ),
            "if the update has not been applied yet, create it again from the current config",
        )
    })?;
    let explanation = &explained.explanation;
    let missing: Vec<String> = explained.missing().iter().map(|signer| name(signer)).collect();
    let (sentence, command) = if explanation.is_allowed() {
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
                policy::remaining(explanation.policies.values())
            ),
            Some("ordain config sign update.pb -c connection.json --sign-as MSP_DIR"),
        )
    };
    Ok(Explanation {
        changes: lines(&explained.changes),
        signed: update_signers(update.data(), config)
            .iter()
            .map(|signer| name(&signer.name().to_string()))
            .collect(),
        missing,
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
        evaluate(&config, &UpdateEnvelope::from_bytes(vector(update)).unwrap()).unwrap()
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
