//! The steps that every task shares: fetch, compute, show, sign, confirm, submit.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Args;
use client::config_update::UpdateEnvelope;
use configtx::Bundle;
use configtx::compute_update::{ComputeUpdateError, compute_update};
use protos::wire::common::Config;

use crate::Failure;
use crate::config::checks::preflight::{self, Access, Preflight};
use crate::config::checks::restarts::{self, Restarts};
use crate::config::checks::verdict::Usage;
use crate::config::executor::Executor;
use crate::config::executor::route::{Receipt, Route};
use crate::config::review::report::Report;
use crate::config::review::show::ShowArgs;
use crate::config::review::terminal;
use crate::config::signers::{self, SignAs};
use crate::config::{file, review};
use crate::copies::CopyArgs;
use crate::lookup::session::Session;
use crate::send::SendArgs;

/// Options common to all config changes.
#[derive(Debug, Args)]
pub(crate) struct ChangeArgs {
    /// Identity to sign with: MSPID=DIR, a connection file, or an MSP directory. May be repeated [default: the connection
    /// file's identity and, if needed, the administrators of its organisation and of the orderer organisation].
    #[arg(long, value_name = "IDENTITY", help_heading = "Approval")]
    pub(crate) sign_as: Vec<SignAs>,
    /// Write the update to this file for others to sign (ordain config sign), and do not submit it.
    #[arg(long, value_name = "FILE", help_heading = "Approval")]
    pub(crate) output: Option<PathBuf>,
    /// Show the change and exit.
    #[arg(long, conflicts_with_all = ["output", "yes"], help_heading = "Approval")]
    pub(crate) dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(short, long, help_heading = "Approval")]
    pub(crate) yes: bool,
    #[command(flatten)]
    pub(crate) preflight: Preflight,
    #[command(flatten, next_help_heading = "Approval")]
    pub(crate) copies: CopyArgs,
    #[command(flatten)]
    pub(crate) show: ShowArgs,
    #[command(flatten)]
    pub(crate) send: SendArgs,
    #[command(flatten)]
    pub(crate) restarts: Restarts,
}

impl ChangeArgs {
    /// Returns the defaults, for a command that lacks some of these flags.
    pub(crate) fn new(send: SendArgs) -> Self {
        Self {
            sign_as: Vec::new(),
            output: None,
            dry_run: false,
            yes: false,
            preflight: Preflight::default(),
            copies: CopyArgs::default(),
            show: ShowArgs::inherited(),
            send,
            restarts: Restarts::default(),
        }
    }

    pub(crate) fn require_confirmation(&self) -> Result<(), Failure> {
        terminal::require_confirmation(self.yes || !self.submits())
    }

    /// Returns the executor of a single update.
    pub(crate) fn executor<'a>(&'a self, session: &'a Session) -> Executor<'a> {
        Executor {
            route: Route::Session(session, &self.send),
            usage: Usage::Single,
            preflight: self.preflight,
            restarts: self.restarts,
            copies: &self.copies,
            arrivals: &[],
        }
    }

    pub(crate) fn submits(&self) -> bool {
        !self.dry_run && self.output.is_none()
    }

    /// Applies `edit` to the config of the session's channel.
    pub(crate) async fn change(
        &self,
        session: &Session,
        edit: impl FnOnce(Config) -> Result<Config, Failure>,
    ) -> Result<(), Failure> {
        self.change_with(&self.executor(session), session, edit).await
    }

    pub(crate) async fn change_with(
        &self,
        executor: &Executor<'_>,
        session: &Session,
        edit: impl FnOnce(Config) -> Result<Config, Failure>,
    ) -> Result<(), Failure> {
        let current = session.config_to_edit().await?;
        let is_verified = session.is_verified();
        let edited = edit(current.config().clone())?;
        let Some(mut update) = compute(&current, &edited)? else {
            cli::note!("nothing to change: the config already has these settings");
            return self.show.nothing(&current);
        };
        signers::sign_as(&mut update, &self.sign_as, session, &current)?;
        self.preflight
            .check(&current, &update, Access::Session(session))
            .await?;
        let show = self.show.before_prompt(self.yes || !self.submits());
        let mut report = review::compare(&current, is_verified, &update, &show)?;
        if !self.submits() {
            restarts::announce(Some(session), &current, &update).await;
        }
        if let Some(path) = &self.output {
            write(path, &update, session)?;
            report.written = Some(path.clone());
        } else if self.submits() {
            report.refuse_incomplete()?;
            return Box::pin(self.submit(executor, &current, &update, report)).await;
        }
        self.show.finish(&report)
    }

    /// Confirms and submits a single reviewed update, and waits until it takes effect.
    pub(crate) async fn submit(
        &self,
        executor: &Executor<'_>,
        current: &Bundle,
        update: &UpdateEnvelope,
        mut report: Report,
    ) -> Result<(), Failure> {
        if !self.yes {
            terminal::confirm(&format!("submit this update to channel {}", update.channel()))?;
        }
        let print = |receipt: &Receipt| {
            (report.submitted, report.ordered) = (true, receipt.ordered);
            self.show.finish(&report)
        };
        Box::pin(executor.run(current, update, print))
            .await?
            .require_sent()
    }
}

/// Computes the update from the current config to `edited`, or `None` if they are equal. Fails if nodes of this version
/// could not run the new config.
pub(crate) fn compute(current: &Bundle, edited: &Config) -> Result<Option<UpdateEnvelope>, Failure> {
    let channel = current.channel_id();
    let update = match compute_update(channel.as_str(), current.config(), edited) {
        Err(ComputeUpdateError::NoDifference) => return Ok(None),
        computed => computed.map_err(Failure::new)?,
    };
    refuse_unknown_msp_ids(current, &preflight::new_config(current, edited.clone())?)?;
    Ok(Some(UpdateEnvelope::new(channel.clone(), &update)))
}

/// Rejects policies that newly name an unknown organisation, such as `OrdererMsp` for `OrdererMSP`. They can lock all
/// members out, and an organisation added later under that name could satisfy them.
fn refuse_unknown_msp_ids(current: &Bundle, new: &Bundle) -> Result<(), Failure> {
    let before = current.policies().unknown_msp_ids();
    let mut unknown = new.policies().unknown_msp_ids().into_iter();
    let is_new = |(path, msp_id): &(&str, &str)| {
        !before.contains(&(*path, *msp_id)) && !current.msps().contains(msp_id)
    };
    let Some((path, msp_id)) = unknown.find(is_new) else {
        return Ok(());
    };
    let known: Vec<_> = new.msps().msp_ids().collect();
    let refusal =
        format!("{path} would refer to {msp_id}, but the channel has no organisation with this MSP id");
    Err(Failure::new(refusal).hint(format!(
        "the channel has {}; add the organisation before referring to it in a policy",
        known.join(", ")
    )))
}

pub(crate) fn write(path: &Path, update: &UpdateEnvelope, session: &Session) -> Result<(), Failure> {
    let sealed = update.try_seal(&session.identity, rand::random(), SystemTime::now())?;
    file::write(path, &sealed)
}

#[cfg(test)]
mod tests {
    use client::config_edit::batch::{BatchChange, set_batch};
    use client::config_edit::policy::set_policy;
    use client::diagnostics::policies::findings;
    use configtx::policy_rule::parse_policy;
    use prost::Message as _;
    use protos::wire::common::Block;

    use super::*;

    fn config() -> Bundle {
        let block = "../../tests/vectors/ecdsa/blocks/raft-three.block";
        let block = std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(block)).unwrap();
        Bundle::from_block(&Block::decode(&block[..]).unwrap()).unwrap()
    }

    #[tokio::test]
    async fn size_limit_blocking_updates_is_rejected_and_diagnosed() {
        let check = async |current: &Bundle, edited: Config| {
            let update = compute(current, &edited).unwrap().unwrap();
            Preflight::default().check(current, &update, Access::None).await
        };
        let current = config();
        let with_limit = |bytes| {
            let change = BatchChange {
                absolute_max_bytes: Some(bytes),
                preferred_max_bytes: Some(50),
                ..BatchChange::default()
            };
            set_batch(current.config().clone(), &change).unwrap()
        };
        check(&current, with_limit(100_000)).await.unwrap();
        let error = check(&current, with_limit(10_000)).await.unwrap_err().to_string();
        assert!(error.contains("could never be changed again"), "{error}");

        let locked = Bundle::new(current.channel_id().clone(), with_limit(10_000)).unwrap();
        assert_eq!([&current, &locked].map(|config| findings(config).len()), [0, 1]);
        let error = check(&locked, with_limit(10_001)).await.unwrap_err().to_string();
        assert!(error.contains("AbsoluteMaxBytes is 10000"), "{error}");
    }

    #[test]
    fn policy_naming_unknown_organisation_is_rejected() {
        let current = config();
        let with_rule = |before: &Bundle, path: &str, rule: &str| {
            let rule = parse_policy("Signature", rule).unwrap();
            set_policy(before.config().clone(), path, rule).unwrap()
        };
        let admins = "/Channel/Orderer/Admins";
        let good = with_rule(&current, admins, "OR('Org1MSP.admin')");
        assert!(compute(&current, &good).unwrap().is_some());
        let mistyped = with_rule(&current, admins, "OR('Org1Msp.admin')");
        let error = compute(&current, &mistyped).unwrap_err().to_string();
        assert!(
            error.contains("/Channel/Orderer/Admins would refer to Org1Msp"),
            "{error}"
        );

        // A config that already has the mistake still accepts other changes.
        let locked = Bundle::new(current.channel_id().clone(), mistyped).unwrap();
        let other = with_rule(&locked, "/Channel/Application/Admins", "OR('Org1MSP.admin')");
        assert!(compute(&locked, &other).unwrap().is_some());
    }
}
