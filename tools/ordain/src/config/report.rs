//! An update compared with the current config, and its outcome.

use std::path::PathBuf;

use client::config_change::printable;
use client::config_update::{ExplainedUpdate, OrderedUpdate, UpdateEnvelope};
use configtx::Bundle;
use configtx::validator::consenters::entries;
use serde_json::{Value, json};

use super::super::Failure;
use super::{needs, review};
use crate::network::fingerprint;
use crate::{consenters, shares};

pub(super) struct Report {
    channel: String,
    /// Sequence number of the current config.
    sequence: u64,
    update: ExplainedUpdate,
    /// Lines about effects that the changes do not show.
    notes: Vec<String>,
    /// Whether a node accepted the update.
    pub(super) submitted: bool,
    pub(super) ordered: Option<OrderedUpdate>,
    pub(super) written: Option<PathBuf>,
}

impl Report {
    /// Validates `update` as a node with the config `current` would.
    pub(super) fn new(current: &Bundle, update: &UpdateEnvelope) -> Result<Self, Failure> {
        let (channel, sequence) = (current.channel_id(), current.sequence());
        let mut notes = review::notices(update);
        if let Some(new) = consenters::applied(current, update) {
            notes.extend(membership(current, &new));
        }
        let update = ExplainedUpdate::new(current, update).map_err(|error| {
            Failure::new(format!(
                "the update does not apply to config {sequence} of channel {channel}: {error}"
            ))
        })?;
        Ok(Self {
            channel: channel.to_string(),
            sequence: sequence.0,
            update,
            notes,
            submitted: false,
            ordered: None,
            written: None,
        })
    }

    /// Returns the signers that could complete the update, or `None` if it has enough signatures.
    pub(super) fn missing_signers(&self) -> Option<String> {
        if self.update.explanation.is_allowed() {
            return None;
        }
        Some(needs::excerpt(&self.update.missing().join(", ")))
    }

    /// Fails if signatures are missing. The node would refuse the update too, with a less helpful message.
    pub(super) fn refuse_incomplete(&self) -> Result<(), Failure> {
        self.require_signatures(
            "--sign-as, or write the update to a file with --output and have others sign it with ordain config sign",
        )
    }

    /// Like `refuse_incomplete`, but the hint suggests adding the missing signatures with `method`.
    pub(super) fn require_signatures(&self, method: &str) -> Result<(), Failure> {
        if self.update.explanation.is_allowed() {
            return Ok(());
        }
        let missing = self.update.missing();
        let failure = Failure::new("signatures are missing, so nothing was submitted");
        if missing.is_empty() {
            return Err(failure.hint("no signature can satisfy the policies above"));
        }
        Err(failure.hint(format!(
            "add signatures from {} with {method}",
            needs::excerpt(&missing.join(", "))
        )))
    }

    /// Formats the changes, policies and signers as text.
    pub(super) fn text(&self, versions: bool) -> String {
        let tree = review::changes(&self.update.changes, versions);
        let (channel, sequence, next) = (&self.channel, self.sequence, self.sequence.saturating_add(1));
        let head = format!("channel {channel}, config {sequence} -> {next}\n\n{tree}");
        let needs = needs::policies(&self.update.explanation);
        let signatures = needs::signatures(&self.update.explanation);
        [
            vec![head],
            self.notes.clone(),
            vec!["needs".to_owned()],
            needs,
            signatures,
        ]
        .concat()
        .join("\n")
    }

    /// Returns the report as JSON.
    pub(super) fn json(&self) -> Value {
        let explanation = &self.update.explanation;
        let signers = explanation.counted.iter();
        let signers: Vec<_> = signers
            .map(|one| json!({ "msp_id": one.msp_id, "subject": one.subject }))
            .collect();
        let policies = explanation.policies.values();
        json!({
            "channel": self.channel,
            "sequence": self.sequence,
            "changes": self.update.changes,
            "policies": policies.map(needs::policy_json).collect::<Vec<_>>(),
            "signatures": explanation.given,
            "signers": signers,
            "allowed": explanation.is_allowed(),
            "written": self.written,
            "submitted": self.submitted,
            "block": self.ordered.map(|ordered| ordered.number.0),
            "new_sequence": self.ordered.map(|ordered| ordered.sequence.0),
        })
    }

    /// The outcome, if there is one.
    pub(super) fn outcome(&self) -> Option<String> {
        if let Some(ordered) = self.ordered {
            return Some(format!(
                "config {} is in block {}",
                ordered.sequence, ordered.number
            ));
        }
        if let Some(path) = &self.written {
            return Some(format!("written to {}", path.display()));
        }
        self.submitted.then(|| "submitted".to_owned())
    }
}

/// Returns the fingerprints of new members, and each member's share if the consenters change.
fn membership(current: &Bundle, new: &Bundle) -> Vec<String> {
    let added = new.msps().msp_ids().filter(|id| !current.msps().contains(id));
    let mut lines: Vec<_> = added
        .map(|id| format!("fingerprint of {}: {}", printable(id), fingerprint(new, id)))
        .collect();
    if entries(current) != entries(new) {
        lines.push(format!("leaves {}", printable(&shares::summary(new))));
    }
    lines
}
