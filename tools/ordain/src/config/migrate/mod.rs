//! Consensus type migration as a sequence of updates. Each update is computed from the current config, so an
//! interrupted migration can be resumed.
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

use std::time::Duration;

use client::config_edit::settings::set_maintenance;
use client::config_update::{OrderedUpdate, UpdateEnvelope};
use configtx::Bundle;
use configtx::orderer_config::{ConsensusState, ConsensusType};
use protos::wire::common::Config;
use serde_json::json;

use super::super::connect::ConnectionArgs;
use super::super::{Failure, consenters, output, prompt};
use super::preflight::{Access, Preflight};
use super::report::Report;
use super::send::{self, SendArgs};
use super::session::{Login, Session};
use super::signers::{self, SignAs};
use super::task;

pub(super) use bft::Args as ToBft;
pub(super) use raft::Args as ToRaft;

/// Appended to the error message while the channel is rejecting clients.
const IN_MAINTENANCE: &str = "; the channel is in maintenance mode: run the command again, or leave maintenance mode with ordain config \
     maintenance off";
/// The advice shown if the new BFT members fail to order anything.
const NOT_ORDERING: &str = "the consensus type is now BFT, so a quorum of nodes must be running BFT; restart any Fabric nodes. Run \
     ordain doctor to check for other causes; for incorrect identities, see \
     docs/operating/bft.md#wrong-identities";

#[derive(Debug, clap::Args)]
struct MigrationArgs {
    /// Identity to sign with: MSPID=DIR, a connection file, or an MSP directory. May be repeated [default: the connection
    /// file's identity and, if needed, the administrators of its organisation and of the orderer organisation].
    #[arg(long, value_name = "IDENTITY", help_heading = "Signing")]
    sign_as: Vec<SignAs>,
    /// Verify everything, show the steps and exit.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// How long to retry each update while the node is not ready to accept it, and how long to wait for its block
    /// afterwards.
    #[arg(long, visible_alias = "timeout", value_name = "TIME", default_value = "60s", value_parser = super::super::genesis::duration)]
    wait_max: Duration,
    #[command(flatten)]
    preflight: Preflight,
    #[command(flatten)]
    connection: ConnectionArgs,
}

struct Migration {
    session: Session,
    sign_as: Vec<SignAs>,
    dry_run: bool,
    yes: bool,
    wait_max: Duration,
    preflight: Preflight,
}

type Edit = Box<dyn Fn(Config) -> Result<Config, Failure>>;

/// One config update.
struct Step {
    description: String,
    edit: Edit,
    /// Whether the channel is in maintenance mode at this step.
    is_in_maintenance: bool,
}

impl Step {
    fn maintenance(on: bool) -> Self {
        Self {
            description: format!("maintenance mode {}", if on { "on" } else { "off" }),
            edit: Box::new(move |config| Ok(set_maintenance(config, on)?)),
            is_in_maintenance: !on,
        }
    }
}

/// Returns the remaining steps from type `from` to type `to`. `change` builds the step that changes the type.
fn remaining(
    now: &ConsensusType,
    (from, to): (&str, &str),
    change: impl FnOnce() -> Result<Step, Failure>,
) -> Result<Vec<Step>, Failure> {
    let (kind, state) = (&now.kind[..], now.state);
    match state {
        ConsensusState::Normal if kind == from => {
            Ok(vec![Step::maintenance(true), change()?, Step::maintenance(false)])
        }
        ConsensusState::Maintenance if kind == from => Ok(vec![change()?, Step::maintenance(false)]),
        ConsensusState::Maintenance if kind == to => Ok(vec![Step::maintenance(false)]),
        ConsensusState::Normal if kind == to => Ok(Vec::new()),
        _ => Err(Failure::new(format!(
            "cannot migrate a channel of consensus type {kind} in state {state} to {to}"
        ))),
    }
}

impl MigrationArgs {
    /// Connects and reads the current config.
    async fn open(self) -> Result<(Migration, Bundle), Failure> {
        if !self.dry_run {
            let instead = "pass --yes to migrate without confirmation, or --dry-run to see the steps";
            prompt::require_terminal(self.yes, "submit", instead)?;
        }
        let session = Session::log_in(Login::resolve(self.connection)?.into_orderer()).await?;
        let current = session.config().await?.bundle;
        let migration = Migration {
            session,
            sign_as: self.sign_as,
            dry_run: self.dry_run,
            yes: self.yes,
            wait_max: self.wait_max,
            preflight: self.preflight,
        };
        Ok((migration, current))
    }
}

impl Migration {
    async fn run(&self, current: &Bundle, steps: &[Step]) -> Result<(), Failure> {
        let ordered = self.submit_all(current, steps).await?;
        let steps = steps.iter().enumerate().map(|(index, step)| {
            let ordered = ordered.get(index).copied().flatten();
            json!({
                "description": step.description,
                "block": ordered.map(|ordered| ordered.number.0),
                "new_sequence": ordered.map(|ordered| ordered.sequence.0),
            })
        });
        output::summary(&json!({
            "channel": current.channel_id().as_str(),
            "steps": steps.collect::<Vec<_>>(),
            "submitted": !ordered.is_empty(),
        }))
    }

    /// Submits each step after the previous one is committed. Returns their blocks.
    async fn submit_all(
        &self,
        current: &Bundle,
        steps: &[Step],
    ) -> Result<Vec<Option<OrderedUpdate>>, Failure> {
        let mut ordered = Vec::new();
        if steps.is_empty() {
            let kind = &current.orderer().consensus_type.kind;
            eprintln!("nothing to change: the consensus type is {kind}");
            return Ok(ordered);
        }
        refuse_outsider(&self.session, current)?;
        self.rehearse(current, steps).await?;
        if self.dry_run {
            steps
                .iter()
                .try_for_each(|step| output::step(&step.description))?;
            return Ok(ordered);
        }
        if !self.yes {
            for step in steps {
                eprintln!("  {}", step.description);
            }
            send::confirm(&format!("apply these steps to channel {}", current.channel_id()))?;
        }
        for step in steps {
            let block = self.submit(step).await.map_err(|failure| {
                if step.is_in_maintenance {
                    failure.append(IN_MAINTENANCE)
                } else {
                    failure
                }
            })?;
            ordered.push(block);
        }
        Ok(ordered)
    }

    /// Builds and validates every update up front, so that a migration that cannot finish never locks clients out.
    async fn rehearse(&self, current: &Bundle, steps: &[Step]) -> Result<(), Failure> {
        let mut config = Bundle::new(current.channel_id().clone(), current.config().clone())?;
        for step in steps {
            let Some(update) = self.prepare(step, &config)? else {
                continue;
            };
            let next = Bundle::new(config.channel_id().clone(), update.applied_to(&config)?)?;
            if is_move_to_bft(&config, &next) {
                self.preflight.check(&config, &update, Access::None).await?;
                output::warn(&bft::verify(&self.session, &config, &next).await?);
            } else {
                self.preflight
                    .check(&config, &update, Access::Session(&self.session))
                    .await?;
            }
            config = next;
        }
        Ok(())
    }

    /// Returns the signed update for a step, or `None` if `current` already includes the change.
    fn prepare(&self, step: &Step, current: &Bundle) -> Result<Option<UpdateEnvelope>, Failure> {
        let edited = (step.edit)(current.config().clone())?;
        let Some(mut update) = task::compute(current, &edited)? else {
            return Ok(None);
        };
        signers::sign_as(&mut update, &self.sign_as, &self.session, current)?;
        Report::new(current, &update)?.refuse_incomplete()?;
        Ok(Some(update))
    }

    /// Submits one update, computed from the current config, and waits for its block.
    async fn submit(&self, step: &Step) -> Result<Option<OrderedUpdate>, Failure> {
        let current = self.session.config().await?.bundle;
        let Some(update) = self.prepare(step, &current)? else {
            return Ok(None);
        };
        let next = consenters::applied(&current, &update);
        if let Some(next) = next.filter(|next| is_move_to_bft(&current, next)) {
            // This step cannot be undone, and a node may have stopped or changed its keys since the rehearsal.
            bft::verify(&self.session, &current, &next).await?;
        }
        let send = SendArgs::waiting(self.wait_max);
        let ordered = send.send(&self.session, current.sequence(), &update).await;
        let ordered = ordered.map_err(|failure| {
            if current.orderer().is_bft() {
                failure.hint(NOT_ORDERING)
            } else {
                failure
            }
        });
        let Some(ordered) = ordered? else {
            return Ok(None);
        };
        output::step(format!(
            "{}: config {} is in block {}",
            step.description, ordered.sequence, ordered.number
        ))?;
        Ok(Some(ordered))
    }
}

fn is_move_to_bft(current: &Bundle, next: &Bundle) -> bool {
    next.orderer().is_bft() && !current.orderer().is_bft()
}

/// Rejects identities outside the orderer organisations. An identity that cannot read the channel in maintenance mode
/// could not finish the migration.
fn refuse_outsider(session: &Session, current: &Bundle) -> Result<(), Failure> {
    let own = session.identity.msp_id();
    let organisations = &current.orderer().organizations;
    if organisations.values().any(|org| org.msp_id == own) {
        return Ok(());
    }
    let ids: Vec<_> = organisations.values().map(|org| org.msp_id.as_str()).collect();
    Err(Failure::usage(format!(
        "the connection's identity belongs to {own}, but only orderer organisations have access in maintenance mode"
    ))
    .hint(format!(
        "pass the --msp and --msp-id of an administrator of {}",
        ids.join(" or ")
    )))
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
            let change = || {
                Ok(Step {
                    description: "the change".to_owned(),
                    edit: Box::new(Ok),
                    is_in_maintenance: true,
                })
            };
            let steps = remaining(&consensus, (ETCDRAFT, BFT), change).ok()?;
            Some(steps.into_iter().map(|step| step.description).collect::<Vec<_>>())
        };
        let (normal, maintenance) = (ConsensusState::Normal, ConsensusState::Maintenance);
        let steps = ["maintenance mode on", "the change", "maintenance mode off"].map(str::to_owned);
        assert_eq!(left(ETCDRAFT, normal).unwrap(), steps);
        assert_eq!(left(ETCDRAFT, maintenance).unwrap(), steps[1..]);
        assert_eq!(left(BFT, maintenance).unwrap(), steps[2..]);
        assert_eq!(left(BFT, normal), Some(Vec::new()));
        assert_eq!(left(SOLO, normal), None);
    }
}
