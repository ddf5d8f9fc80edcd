//! Consensus type migrations, as plans. A plan starts from the current config, so an interrupted migration can be
//! resumed.
//!
//! ```text
//! old type ─▶ old type, maintenance ─▶ new type, maintenance ─▶ new type
//! ```
//!
//! | file | from | to |
//! |---|---|---|
//! | `raft` | solo | Raft |
//! | `bft` | Raft | BFT |

mod bft;
mod raft;

use client::config_edit::EditError;
use client::config_edit::settings::set_maintenance;
use configtx::orderer_config::{ConsensusState, ConsensusType};
use protos::wire::common::Config;
use serde_json::json;

use crate::config::plan::maintenance::how_to_leave;
use crate::config::plan::sequence::Draft;
use crate::config::plan::updates;
use crate::config::review::report::Report;
use crate::config::task::ChangeArgs;
use crate::connect::ConnectionArgs;
use crate::lookup::session::{self, Login, Session};
use crate::{Failure, output};

pub(crate) use bft::Args as ToBft;
pub(crate) use raft::Args as ToRaft;

#[derive(Debug, clap::Args)]
struct MigrationArgs {
    #[command(flatten)]
    how: ChangeArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

struct Migration {
    how: ChangeArgs,
    login: Login,
    session: Session,
    draft: Draft,
    /// One for each step of the draft.
    descriptions: Vec<String>,
    /// How to leave maintenance mode, if an earlier run has entered it.
    advice: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    MaintenanceOn,
    ChangeType,
    MaintenanceOff,
}

/// Returns the remaining stages from type `from` to type `to`.
fn remaining(now: &ConsensusType, from: &str, to: &str) -> Result<&'static [Stage], Failure> {
    const ALL: &[Stage] = &[Stage::MaintenanceOn, Stage::ChangeType, Stage::MaintenanceOff];
    let (kind, state) = (&now.kind[..], now.state);
    match state {
        ConsensusState::Normal if kind == from => Ok(ALL),
        ConsensusState::Maintenance if kind == from => Ok(&ALL[1..]),
        ConsensusState::Maintenance if kind == to => Ok(&ALL[2..]),
        ConsensusState::Normal if kind == to => Ok(&[]),
        _ => Err(Failure::new(format!(
            "cannot migrate a channel of consensus type {kind} in state {state} to {to}"
        ))),
    }
}

impl MigrationArgs {
    /// Connects and reads the current config.
    async fn open(self) -> Result<Migration, Failure> {
        self.how.require_confirmation()?;
        let login = Login::resolve(self.connection)?.into_orderer();
        let (session, current) = session::open_to_edit(&login, &login.file.channel_id()?).await?;
        Ok(Migration {
            how: self.how,
            login,
            session,
            advice: how_to_leave(&current),
            draft: Draft::new(current),
            descriptions: Vec::new(),
        })
    }
}

impl Migration {
    fn step(
        &mut self,
        description: String,
        edit: impl FnOnce(Config) -> Result<Config, EditError>,
    ) -> Result<(), Failure> {
        self.descriptions.push(description);
        self.draft
            .step(edit)
            .map_err(|failure| failure.append(&self.advice))
    }

    /// Adds the remaining steps. `change` adds the one that changes the type.
    fn add_stages(
        &mut self,
        (from, to): (&str, &str),
        change: impl Fn(&mut Self) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        for stage in remaining(&self.draft.latest().orderer().consensus_type, from, to)? {
            match stage {
                Stage::MaintenanceOn => self.step("maintenance mode on".to_owned(), |config| {
                    set_maintenance(config, true)
                }),
                Stage::ChangeType => change(self),
                Stage::MaintenanceOff => self.step("maintenance mode off".to_owned(), |config| {
                    set_maintenance(config, false)
                }),
            }?;
        }
        Ok(())
    }

    /// Shows, writes or submits the plan.
    async fn propose(self) -> Result<(), Failure> {
        let channel = self.draft.latest().channel_id().clone();
        let mut reports = Vec::new();
        if self.descriptions.is_empty() {
            let kind = &self.draft.latest().orderer().consensus_type.kind;
            cli::note!("nothing to change: the consensus type is {kind}");
        } else {
            let summary = Box::pin(updates::propose(vec![self.draft], &self.login, &self.how));
            reports = summary.await?.reports;
        }
        if self.how.dry_run {
            reports.iter().try_for_each(Report::refuse_incomplete)?;
        }
        // Another administrator may have applied the first steps meanwhile.
        let pending = &self.descriptions[self.descriptions.len() - reports.len()..];
        let mut steps = Vec::new();
        for (description, report) in pending.iter().zip(&reports) {
            if let Some(outcome) = report.outcome() {
                output::step(format_args!("{description}: {outcome}"))?;
            } else if self.how.dry_run {
                output::step(description)?;
            }
            steps.push(json!({
                "description": description,
                "block": report.ordered.map(|ordered| ordered.number.0),
                "new_sequence": report.ordered.map(|ordered| ordered.sequence.0),
            }));
        }
        let is_submitted = reports.iter().any(|report| report.submitted);
        output::summary(&json!({"channel": channel.as_str(), "steps": steps, "submitted": is_submitted}))
    }
}

#[cfg(test)]
mod tests {
    use configtx::consensus_metadata::{BFT, ETCDRAFT, SOLO};

    use super::*;

    #[test]
    fn interrupted_migration_resumes_at_any_step() {
        let left = |kind: &str, state| {
            let consensus = ConsensusType {
                kind: kind.to_owned(),
                metadata: bytes::Bytes::new(),
                state,
            };
            remaining(&consensus, ETCDRAFT, BFT).ok()
        };
        let (normal, maintenance) = (ConsensusState::Normal, ConsensusState::Maintenance);
        let stages = [Stage::MaintenanceOn, Stage::ChangeType, Stage::MaintenanceOff];
        assert_eq!(left(ETCDRAFT, normal).unwrap(), stages);
        assert_eq!(left(ETCDRAFT, maintenance).unwrap(), &stages[1..]);
        assert_eq!(left(BFT, maintenance).unwrap(), &stages[2..]);
        assert!(left(BFT, normal).unwrap().is_empty());
        assert_eq!(left(SOLO, normal), None);
    }
}
