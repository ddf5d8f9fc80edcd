//! An update compared with the current config, and its outcome.

use std::path::PathBuf;

use client::config_change::tree::Tree;
use client::config_change::{Change, ChangeKind, printable};
use client::config_update::{ExplainedUpdate, OrderedUpdate, UpdateEnvelope};
use configtx::tree::Kind;
use configtx::update::Update;
use configtx::validator::consenters::entries;
use configtx::{Bundle, forced_recovery};
use serde_json::{Value, json};

use super::needs;
use crate::config_block::fingerprint;
use crate::{Failure, consenters, shares};

pub(crate) struct Report {
    channel: String,
    /// Sequence number of the current config.
    sequence: u64,
    update: ExplainedUpdate,
    /// Lines about effects that the changes do not show.
    notes: Vec<String>,
    /// Whether a node accepted the update.
    pub(crate) submitted: bool,
    pub(crate) ordered: Option<OrderedUpdate>,
    pub(crate) written: Option<PathBuf>,
}

impl Report {
    /// Validates `update` as a node with the config `current` would.
    pub(crate) fn new(current: &Bundle, update: &UpdateEnvelope) -> Result<Self, Failure> {
        let (channel, sequence) = (current.channel_id(), current.sequence());
        let mut notes = notices(update);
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
    pub(crate) fn missing_signers(&self) -> Option<String> {
        if self.update.explanation.is_allowed() {
            return None;
        }
        Some(needs::excerpt(&self.update.missing().join(", ")))
    }

    /// Whether the update has a valid signature of one of these organisations.
    pub(crate) fn is_signed_by(&self, msp_ids: &[String]) -> bool {
        let mut signers = self.update.explanation.counted.iter();
        signers.any(|signer| msp_ids.contains(&signer.msp_id))
    }

    /// Fails if signatures are missing. The node would refuse the update too, with a less helpful message.
    pub(crate) fn refuse_incomplete(&self) -> Result<(), Failure> {
        self.require_signatures(
            "--sign-as, or write the update to a file with --output and have others sign it with ordain \
             config sign",
        )
    }

    /// Like `refuse_incomplete`, but the hint suggests adding the missing signatures with `method`.
    pub(crate) fn require_signatures(&self, method: &str) -> Result<(), Failure> {
        if self.update.explanation.is_allowed() {
            return Ok(());
        }
        let missing = self.update.missing();
        let failure = Failure::new("signatures are missing, so nothing was submitted");
        if missing.is_empty() {
            return Err(failure.hint("no signature can satisfy the policies that the review shows"));
        }
        Err(failure.hint(format!(
            "add signatures from {} with {method}",
            needs::excerpt(&missing.join(", "))
        )))
    }

    /// Formats the changes, policies and signers as text.
    pub(crate) fn text(&self, versions: bool) -> String {
        let tree = changes(&self.update.changes, versions);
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
    pub(crate) fn json(&self) -> Value {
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
    pub(crate) fn outcome(&self) -> Option<String> {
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

/// Formats changes as a tree. The content of a removed group is omitted, because its owner chooses the size.
pub(crate) fn changes(changes: &[Change], versions: bool) -> String {
    let mut shown: Vec<Change> = Vec::new();
    for change in changes {
        let removed = shown
            .last()
            .filter(|last| last.key.kind == Kind::Group && last.what() == ChangeKind::Removed);
        let rest = removed.and_then(|group| change.key.path.strip_prefix(&group.key.path));
        if !rest.is_some_and(|rest| rest.starts_with('/')) {
            shown.push(change.clone());
        }
    }
    let tree = Tree {
        changes: &shown,
        versions,
        // `terminal::print` adds the colours after it has escaped the text.
        colours: false,
    };
    tree.to_string()
}

/// Describes the effects of `update` that are not changes of the config.
pub(crate) fn notices(update: &UpdateEnvelope) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some((number, hash)) = forced_recovery::last_kept(update.config_update()) {
        lines.push(format!(
            "Forced recovery: the channel will continue after block {number}, with hash {}.\n\
             All later blocks will be LOST. Check that your peers and applications have none.",
            hex::encode(hash)
        ));
    }
    if let Some(field) = Update::read(update.data())
        .ok()
        .and_then(|read| read.unknown_field())
    {
        let field = printable(&field.to_string());
        lines.push(format!("NOT SHOWN: {field}, which this version cannot read"));
    }
    lines
}
