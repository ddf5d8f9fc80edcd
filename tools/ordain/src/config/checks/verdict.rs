//! Applies the nodes' verdict to an update before any node sees it.

use std::time::SystemTime;

use client::config_change::facts::plain;
use client::config_update::{ExplainedUpdate, UpdateEnvelope};
use configtx::intake::{self, Refusal};
use configtx::validator::consenters::check_raft_ids;
use configtx::validator::{IntakeRefusal, ProposeError};
use configtx::{Bundle, forced_recovery};

use crate::config_block::refuse_faults;
use crate::warnings::warn_once;
use crate::{Failure, consenters};

/// Allowance for a future signature with its header and certificate. One from a generated CA takes half as much.
const SIGNATURE_BYTES: usize = 2 << 10;

/// How a command uses an update.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    /// The update is submitted on its own, or is a forced recovery.
    Single,
    /// The update must still fit once it is signed, because the earlier steps cannot be undone.
    PlanStep,
    /// The step has its signatures, and no later step of its plan remains to be checked.
    SignedStep,
    /// The update is only shown, or scripts expect the node's own response to it. A refusal is a warning, unless it
    /// comes from Ordain's additional checks, which a Fabric node would not run.
    Advisory,
}

/// Fails if the nodes would refuse `update` even with all its signatures. No flag overrides this check.
pub(crate) fn check(current: &Bundle, update: &UpdateEnvelope, usage: Usage) -> Result<(), Failure> {
    let reserved = match usage {
        Usage::PlanStep => reserved_bytes(current, update)?,
        Usage::Single | Usage::SignedStep | Usage::Advisory => 0,
    };
    let Err(refusal) = intake::preview(current, &update.data(), reserved, SystemTime::now()) else {
        return Ok(());
    };
    let message = format!(
        "the nodes would refuse the update: {}",
        plain(&refusal.to_string())
    );
    let is_recovery = usage == Usage::Single && forced_recovery::last_kept(update.config_update()).is_some();
    match refusal {
        Refusal::Propose(ProposeError::Refused(IntakeRefusal::NotKnownGood(fault))) => {
            refuse_faults("the update", &[*fault])
        }
        // A forced recovery is not ordered. It replaces any number of consenters, and gives each a new Raft ID.
        Refusal::Metadata(_) | Refusal::Node(_) | Refusal::SharedRaftId(_) if is_recovery => Ok(()),
        Refusal::Limit(_) | Refusal::Propose(ProposeError::Refused(_)) | Refusal::SharedRaftId(_) => {
            Err(Failure::new(message))
        }
        _ if usage == Usage::Advisory => {
            warn_once(update.channel(), &[message]);
            // The verdict ends at its first refusal, which a Fabric node may not share.
            if let Some(new) = consenters::applied(current, update) {
                check_raft_ids(current, &new)?;
            }
            Ok(())
        }
        Refusal::Node(_) => Err(Failure::new(message)
            .hint("raise the limit first: ordain config set-batch --absolute-bytes BYTES")),
        _ => Err(Failure::new(message).hint("correct the change; docs/spec/rules.md §8 lists the rules")),
    }
}

/// Returns the space for the signatures of the sender and the node and, until the update is complete, for one signature
/// of each organisation. Signing uses up this space, so it does not change the verdict.
fn reserved_bytes(current: &Bundle, update: &UpdateEnvelope) -> Result<usize, Failure> {
    let headers = 2 * SIGNATURE_BYTES;
    if ExplainedUpdate::new(current, update)?.explanation.is_allowed() {
        return Ok(headers);
    }
    let collected = update.data().len() - update.config_update().len();
    Ok(headers + (current.msps().msp_ids().count() * SIGNATURE_BYTES).saturating_sub(collected))
}

#[cfg(test)]
mod tests {
    use client::config_edit::batch::{BatchChange, set_batch};
    use client::config_edit::consenter::{TlsChange, remove_consenter, replace_consenter};
    use configtx::compute_update::compute_update;
    use prost::Message as _;
    use protos::BlockNumber;
    use protos::wire::common::{Block, ConfigUpdate};

    use super::*;

    fn raft_three() -> Bundle {
        let block = include_bytes!("../../../../../tests/vectors/ecdsa/blocks/raft-three.block");
        Bundle::from_block(&Block::decode(&block[..]).unwrap()).unwrap()
    }

    fn accepted(current: &Bundle, update: &ConfigUpdate) -> [bool; 3] {
        let update = UpdateEnvelope::new(current.channel_id().clone(), update);
        [Usage::PlanStep, Usage::Single, Usage::Advisory].map(|usage| check(current, &update, usage).is_ok())
    }

    #[test]
    fn only_plan_steps_need_space_for_future_signatures() {
        let base = raft_three();
        let with_space = |bytes: u32| {
            let change = BatchChange {
                absolute_max_bytes: Some(u32::try_from(base.config().encoded_len()).unwrap() + bytes),
                preferred_max_bytes: Some(1),
                ..BatchChange::default()
            };
            set_batch(base.config().clone(), &change).unwrap()
        };
        for (space, expected) in [
            (0, [false, false, true]),
            (6000, [false, true, true]),
            (20_000, [true; 3]),
        ] {
            let current = Bundle::new(base.channel_id().clone(), with_space(space)).unwrap();
            let update = compute_update("raft-three", current.config(), base.config()).unwrap();
            assert_eq!(accepted(&current, &update), expected, "{space}");
        }
    }

    #[test]
    fn advisory_refusal_does_not_hide_a_shared_raft_id() {
        let current = raft_three();
        let expired = include_bytes!("../../../../../tests/vectors/ecdsa/crypto/extra/tls-expired/cert.pem");
        let tls = TlsChange {
            client: Some(expired.to_vec().into()),
            server: None,
        };
        let old = "o3.ord.vec.test:7053";
        for (new, is_sent) in [(old, true), ("o9.ord.vec.test:7050", false)] {
            let edited = replace_consenter(
                current.config().clone(),
                &old.parse().unwrap(),
                &new.parse().unwrap(),
                &tls,
            );
            let update = compute_update("raft-three", current.config(), &edited.unwrap()).unwrap();
            assert_eq!(accepted(&current, &update), [false, false, is_sent]);
        }
    }

    #[test]
    fn plan_step_cannot_pose_as_a_forced_recovery() {
        let current = raft_three();
        let mut edited = current.config().clone();
        for address in ["o2.ord.vec.test:7052", "o3.ord.vec.test:7053"] {
            edited = remove_consenter(edited, &address.parse().unwrap()).unwrap();
        }
        let mut update = compute_update("raft-three", current.config(), &edited).unwrap();
        assert_eq!(accepted(&current, &update), [false, false, true]);
        forced_recovery::bind(&mut update, BlockNumber(7), &[1; 32]);
        assert_eq!(accepted(&current, &update), [false, true, true]);
    }
}
