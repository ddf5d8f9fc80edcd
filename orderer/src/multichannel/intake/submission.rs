//! Builds the submission for a valid envelope: the envelope itself, or the config that results from an update.

use std::time::SystemTime;

use consensus::{Chain, Members, Requirements, Submission};
use protos::status::{INTAKE_PAUSED, NODE_STOPPING, NOT_IDEMPOTENT};

use super::ordered_config;
use crate::multichannel::manager::Manager;
use crate::multichannel::node_context::NodeContext;
use crate::processor::config_update::AdmittedUpdate;
use crate::processor::{ProcessError, Proposer, ValidEnvelope, Verdict};

impl Manager {
    /// Rejects all envelopes during shutdown or a shortage, while the disk hangs, and while the HSM is failing.
    pub(super) fn check_open(&self) -> Result<(), ProcessError> {
        if self.is_closed() {
            let reason = NODE_STOPPING.to_owned();
            return Err(ProcessError::Unavailable { reason });
        }
        if let Some(low) = self.node().space.low() {
            let reason = format!("{INTAKE_PAUSED}: {low}");
            return Err(ProcessError::Unavailable { reason });
        }
        if let Some(shortage) = self.node().descriptors.shortage() {
            let reason = format!("{INTAKE_PAUSED}: {shortage}");
            return Err(ProcessError::Unavailable { reason });
        }
        if let Some(hang) = self.node().metrics.open_writes.hang() {
            let reason = format!("{INTAKE_PAUSED}: {hang}");
            return Err(ProcessError::Unavailable { reason });
        }
        if let Some(fault) = self.node().identity.fault() {
            let reason = format!("{INTAKE_PAUSED}: {fault}");
            return Err(ProcessError::Unavailable { reason });
        }
        Ok(())
    }

    /// Builds the submission to `chain` for a valid envelope.
    pub(super) fn submission(
        &self,
        chain: &dyn Chain,
        verdict: Verdict,
        now: SystemTime,
    ) -> Result<Submission, ProcessError> {
        if let Some(reason) = refusal(chain, &verdict) {
            return Err(ProcessError::Unavailable { reason });
        }
        let checked = match verdict {
            Verdict::Ready(checked) => checked,
            Verdict::Update(update) => self
                .propose_config(&update, &chain.members(), now)
                .or_else(|error| self.ordered_config(&update).ok_or(error))?,
        };
        Ok(Submission {
            envelope: checked.envelope,
            kind: checked.kind,
            config_seq: checked.config_seq,
            needs_save: false,
        })
    }

    /// Returns the config envelope for an update that another member has already committed.
    fn ordered_config(&self, update: &AdmittedUpdate) -> Option<ValidEnvelope> {
        let bundle = update.bundle();
        let channel = self.get(bundle.channel_id().as_str());
        let channel = channel.filter(|_| Requirements::for_config(bundle).rejects_duplicates)?;
        ordered_config::find(channel.view()?.reader(), update.envelope())
    }

    /// Creates the config envelope. If this fails only because the live members are not known yet, the update can be
    /// retried.
    fn propose_config(
        &self,
        update: &AdmittedUpdate,
        members: &Members,
        now: SystemTime,
    ) -> Result<ValidEnvelope, ProcessError> {
        let proposed = self.node().propose_config(update, members, now);
        if proposed.is_ok() || !members.active.is_empty() || members.ids.len() < 2 {
            return proposed;
        }
        let all_alive = Members {
            active: members.ids.clone(),
            ..members.clone()
        };
        match self.node().propose_config(update, &all_alive, now) {
            Ok(_) => Err(ProcessError::MembersUnknown),
            Err(_) => proposed,
        }
    }
}

/// Returns the reason why `chain` cannot take a valid envelope. A repeated idempotent submission is not an error.
fn refusal(chain: &dyn Chain, verdict: &Verdict) -> Option<String> {
    if verdict.envelope().idempotent_height().is_none() {
        return chain.refusal(verdict.envelope()).map(str::to_owned);
    }
    let subject = match verdict {
        Verdict::Ready(_) if chain.deduplicates() => return None,
        Verdict::Ready(_) => "this consensus type",
        Verdict::Update(_) => "config updates",
    };
    Some(format!("{NOT_IDEMPOTENT} for {subject}; submit a plain envelope"))
}

impl NodeContext {
    /// Returns the context in which this node creates or validates a config.
    pub(in crate::multichannel) fn proposer<'a>(
        &'a self,
        members: &'a Members,
        now: SystemTime,
    ) -> Proposer<'a> {
        Proposer {
            identity: &self.identity,
            consenters: &self.consenters,
            nonce: rand::random(),
            members,
            now,
        }
    }

    /// Creates this node's config envelope from an update.
    pub(in crate::multichannel) fn propose_config(
        &self,
        update: &AdmittedUpdate,
        members: &Members,
        now: SystemTime,
    ) -> Result<ValidEnvelope, ProcessError> {
        let checked = update.propose(&self.proposer(members, now))?;
        self.check_type_change(checked)
    }
}
