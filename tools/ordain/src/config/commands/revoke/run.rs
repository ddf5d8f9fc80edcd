//! Applies a revocation wherever it can, so that one failed channel does not keep a user in the others.

use configtx::Bundle;
use protos::ChannelId;
use serde_json::{Value, json};

use super::scope::{Channels, Scope};
use super::succession::Succession;
use crate::config::checks::preflight::new_config;
use crate::config::plan::sequence::Draft;
use crate::config::plan::updates;
use crate::config::review::report::Report;
use crate::config::revocation::Revocation;
use crate::config::task::ChangeArgs;
use crate::lookup::administrators::await_admission;
use crate::lookup::channels::msp_id;
use crate::lookup::member_channels::MemberChannels;
use crate::lookup::session::Login;
use crate::{Failure, output};

pub(super) struct Run {
    pub(super) revocation: Revocation,
    pub(super) succession: Option<Succession>,
    pub(super) login: Login,
    pub(super) how: ChangeArgs,
    /// The name on the command line, until the first config is read.
    pub(super) msp_id: String,
    pub(super) selection: Vec<ChannelId>,
    /// The reasons why a user may keep access in unknown channels, or with other certificates.
    pub(super) gaps: Vec<String>,
    /// The organisations that still accept a revoked certificate.
    pub(super) accepting: Vec<String>,
    pub(super) failed: Vec<(ChannelId, Failure)>,
}

impl Run {
    pub(super) async fn revoke(mut self, scope: Scope) -> Result<(), Failure> {
        let first = match self.selection.first() {
            Some(channel) => channel.clone(),
            None => self.login.file.channel_id()?,
        };
        let outcome = Box::pin(self.revoke_in_first(&first, scope)).await;
        if scope.channels == Channels::All {
            Box::pin(self.revoke_in_others(&first, outcome)).await?;
        } else if outcome? && scope.channels == Channels::First {
            output::warn(&[format!(
                "the update covers only {first}; write one for each other channel with --channel"
            )]);
        }
        self.conclude(scope)
    }

    /// Revokes in the first channel, and prints the result that scripts read. Returns false if this channel lacks the
    /// organisation and the other channels remain to be tried.
    async fn revoke_in_first(&mut self, channel: &ChannelId, scope: Scope) -> Result<bool, Failure> {
        let mut login = self.login.clone();
        login.file = login.file.for_channel(channel.as_str());
        let (session, _) = login.read().await?;
        let current = session.config_to_edit().await?;
        self.msp_id = msp_id(&current, &self.msp_id);
        if let Some(list) = self.revocation.earlier_list(&current, &self.msp_id) {
            self.revocation.lists = vec![list];
        }
        if scope.channels == Channels::All && !current.msps().contains(&self.msp_id) {
            return Ok(false);
        }
        // Compute the edit for the config at submission, which may have changed since it was read above.
        let edit = |config| {
            self.revocation
                .edit(&new_config(&current, config)?, &self.msp_id, &mut self.accepting)
        };
        self.how.change(&session, edit).await?;
        self.record().await;
        Ok(true)
    }

    async fn revoke_in_others(
        &mut self,
        first: &ChannelId,
        outcome: Result<bool, Failure>,
    ) -> Result<(), Failure> {
        let mut found = MemberChannels::find(&self.login, &self.msp_id, &self.selection).await;
        let concerns_first = found.configs.iter().any(|config| config.channel_id() == first)
            || found.unread.iter().any(|one| one.channel == *first);
        found.configs.retain(|config| config.channel_id() != first);
        found.unread.retain(|one| one.channel != *first);
        self.gaps.extend(
            found
                .unlisted
                .iter()
                .map(|cause| format!("cannot list all channels: {cause}")),
        );
        self.failed
            .extend(found.unread.into_iter().map(|one| (one.channel, one.cause)));
        let steps = self.propose_each(found.configs).await;
        match outcome {
            Ok(true) => return Ok(()),
            Err(cause) if steps.is_empty() && self.failed.is_empty() => return Err(cause),
            Err(cause) if concerns_first || steps.is_empty() => self.failed.insert(0, (first.clone(), cause)),
            _ => {}
        }
        if !steps.is_empty() {
            self.record().await;
            output::summary(&json!({"steps": steps.concat()}))?;
        } else if self.failed.is_empty() {
            output::warn(&self.gaps);
            return Err(
                Failure::new(format!("no channel has a member {} with this CA", self.msp_id))
                    .hint("check the MSP id"),
            );
        }
        Ok(())
    }

    /// Returns the steps of each channel in which the revocation has succeeded.
    async fn propose_each(&mut self, configs: Vec<Bundle>) -> Vec<Vec<Value>> {
        let mut steps = Vec::new();
        for config in configs {
            let Some(part) = self.revocation.part_for(&config, &self.msp_id) else {
                self.report_other_ca(config.channel_id());
                continue;
            };
            let channel = config.channel_id().clone();
            let proposed = async {
                let edited = part.edit(&config, &self.msp_id, &mut self.accepting)?;
                let mut draft = Draft::new(config);
                draft.step(|_| Ok::<_, Failure>(edited))?;
                Box::pin(updates::propose(vec![draft], &self.login, &self.how)).await
            };
            match proposed.await {
                Ok(summary) => steps.push(summary.reports.iter().map(Report::json).collect()),
                Err(cause) => self.failed.push((channel, cause)),
            }
        }
        steps
    }

    fn report_other_ca(&mut self, channel: &ChannelId) {
        let cause = format!("none of its CAs for {} has signed the revocation", self.msp_id);
        if self.selection.contains(channel) {
            let failure = Failure::new(cause).hint("pass a list from that channel's CA with --crl");
            self.failed.push((channel.clone(), failure));
        } else {
            output::warn(&[format!("channel {channel} is skipped: {cause}")]);
        }
    }

    /// Saves the lists. Call it only after a channel's checks have passed.
    async fn record(&mut self) {
        if !self.how.dry_run {
            self.gaps
                .extend(self.revocation.record(&self.msp_id, self.succession.as_ref()));
        }
        if let Some(succession) = self.succession.as_ref().filter(|_| self.how.submits()) {
            await_admission(&self.login.file, &succession.name, self.how.send.wait_max).await;
        }
    }

    fn conclude(&self, scope: Scope) -> Result<(), Failure> {
        output::warn(&self.gaps);
        for (channel, cause) in &self.failed {
            output::warn(&[format!("channel {channel}: {cause:#}")]);
        }
        if !self.failed.is_empty() {
            let names: Vec<_> = self.failed.iter().map(|(channel, _)| channel.as_str()).collect();
            return Err(
                Failure::new(format!("the revocation failed in {}", names.join(", "))).hint(
                    "resolve the warnings above and run the command again, or write an update for others \
                     to sign with --channel and --output",
                ),
            );
        }
        if self.how.submits() && !self.accepting.is_empty() {
            return Err(shared_ca(&self.accepting));
        }
        if scope.must_be_complete && !self.gaps.is_empty() {
            return Err(
                Failure::new("the revocation is submitted, but may be incomplete").hint(
                    "resolve the warnings above and run the command again, or select the channels with \
                     --channels",
                ),
            );
        }
        Ok(())
    }
}

/// Reports the organisations that share the CA. Call it only after the update, because any member could otherwise block
/// a revocation by copying the CA.
fn shared_ca(accepting: &[String]) -> Failure {
    Failure::new(format!(
        "the revocation is submitted, but organisations with the same CA still accept revoked \
         certificates: {}",
        accepting.join(", ")
    ))
    .hint(
        "have each run ordain config revoke --crl with your lists, which are saved in msp/crls, or \
         remove it with ordain config remove-member",
    )
}
