//! The state machine for closing a payment channel. Performs no I/O.
//!
//! ```text
//! Default ──> BroadcastCommit ──> CommitmentBroadcasted
//!    │               │                     │
//!    ├───────────────┴─────────────────────┴── a dispute ──> ContractClosed ──> WaitingFullResolution ──┐
//!    └──────────────────────────────────────── agreed ──────────────────────────────────────────────────┴──> FullyResolved
//! ```
//!
//! Each state is stored before its actions run, and each step is idempotent.

pub use crate::wire::arbitrator::State as ArbitratorState;

/// Status of a payment channel on the ordering channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Unopened,
    /// Unopened, and either the deadline for opening has passed or the member has no record of it.
    Void,
    /// Open without a dispute.
    Open,
    /// A dispute has started, and may have ended.
    Disputed,
    /// Closed cooperatively and paid out.
    Agreed,
}

/// The input to one step of the state machine.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) stage: Stage,
    /// The user or the arbitrator has decided to close the payment channel.
    pub(super) must_close: bool,
    /// This member may have lost its latest states and has not recovered them yet.
    pub(super) is_unchecked: bool,
    /// The request to close is pending, or was just refused.
    pub(super) is_sent: bool,
    /// The caller has marked the payment channel as resolved.
    pub(super) is_resolved: bool,
    /// Version of the registered ledger state.
    pub(super) version: u64,
    /// Version of the state whose contracts are in the log.
    pub(super) logged: Option<u64>,
    /// Number of contracts in the log.
    pub(super) contracts: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Store and enter this state.
    Enter(ArbitratorState),
    /// Sign and submit the request to close, with the newest states.
    Close,
    /// Log the contracts of the registered state.
    LogClose,
    /// Notify subscribers and remove the log.
    Finish,
}

/// Returns the next step, or `None` to wait for an event.
pub(super) fn step(state: ArbitratorState, facts: &Facts) -> Option<Step> {
    use ArbitratorState as S;
    let enter = |state| Some(Step::Enter(state));
    let is_ended = matches!(facts.stage, Stage::Disputed | Stage::Agreed);
    match state {
        S::FullyResolved => Some(Step::Finish),
        _ if facts.is_resolved => enter(S::FullyResolved),
        // There is no step to take while the replica is being rebuilt.
        S::ContractClosed if facts.logged.is_none() => is_ended.then_some(Step::LogClose),
        S::ContractClosed => enter(S::WaitingFullResolution),
        S::WaitingFullResolution if is_ended && facts.logged < Some(facts.version) => Some(Step::LogClose),
        S::WaitingFullResolution if facts.contracts == 0 => enter(S::FullyResolved),
        S::WaitingFullResolution => None,
        S::Default | S::BroadcastCommit | S::CommitmentBroadcasted => match facts.stage {
            // A stored `FullyResolved` would also apply to a later offer with the same ID.
            Stage::Void => Some(Step::Finish),
            Stage::Agreed => enter(S::FullyResolved),
            Stage::Disputed => enter(S::ContractClosed),
            Stage::Open | Stage::Unopened if state == S::Default => {
                facts.must_close.then_some(Step::Enter(S::BroadcastCommit))
            }
            Stage::Open if facts.is_unchecked => None,
            // This also applies after a restart, when the result of the request is unknown.
            Stage::Open if !facts.is_sent => Some(Step::Close),
            Stage::Open if state == S::BroadcastCommit => enter(S::CommitmentBroadcasted),
            // The partner may still open the payment channel. If that happens, the arbitrator closes the channel.
            Stage::Open | Stage::Unopened => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::{ArbitratorState as S, *};

    fn facts(stage: Stage) -> Facts {
        Facts {
            stage,
            must_close: false,
            is_unchecked: false,
            is_sent: false,
            is_resolved: false,
            version: 5,
            logged: None,
            contracts: 0,
        }
    }

    /// Returns the states entered from `state` until the machine is stable. `Close` and `LogClose` complete
    /// immediately.
    fn states(mut state: ArbitratorState, mut facts: Facts) -> Vec<ArbitratorState> {
        let mut states = Vec::new();
        while let Some(step) = step(state, &facts) {
            match step {
                Step::Enter(next) => {
                    state = next;
                    states.push(next);
                }
                Step::Close => facts.is_sent = true,
                Step::LogClose => (facts.logged, facts.contracts) = (Some(facts.version), 1),
                Step::Finish => break,
            }
            assert!(
                states.len() < 9,
                "the state machine does not terminate: {states:?}"
            );
        }
        states
    }

    #[test]
    fn open_channel_stays_open_until_close_is_requested() {
        assert_eq!(states(S::Default, facts(Stage::Open)), []);
        let wanted = Facts {
            must_close: true,
            ..facts(Stage::Open)
        };
        let expected = [S::BroadcastCommit, S::CommitmentBroadcasted];
        assert_eq!(states(S::Default, wanted), expected);
    }

    /// The old state would become final unless refuted in time.
    #[test]
    fn restored_state_is_not_registered_until_verified() {
        let restored = Facts {
            must_close: true,
            is_unchecked: true,
            ..facts(Stage::Open)
        };
        assert_eq!(states(S::Default, restored), [S::BroadcastCommit]);
        assert_eq!(step(S::BroadcastCommit, &restored), None);
        let compared = Facts {
            is_unchecked: false,
            ..restored
        };
        assert_eq!(step(S::BroadcastCommit, &compared), Some(Step::Close));
        let disputed = Facts {
            stage: Stage::Disputed,
            ..restored
        };
        let responded = step(S::BroadcastCommit, &disputed);
        assert_eq!(responded, Some(Step::Enter(S::ContractClosed)));
    }

    #[test]
    fn close_request_is_resent_after_restart() {
        let again = step(S::CommitmentBroadcasted, &facts(Stage::Open));
        assert_eq!(again, Some(Step::Close));
        let sent = Facts {
            is_sent: true,
            ..facts(Stage::Open)
        };
        assert_eq!(step(S::CommitmentBroadcasted, &sent), None, "and not twice");
    }

    #[test]
    fn dispute_is_logged_before_waiting_for_resolution() {
        for state in [S::Default, S::BroadcastCommit, S::CommitmentBroadcasted] {
            let expected = [S::ContractClosed, S::WaitingFullResolution];
            assert_eq!(states(state, facts(Stage::Disputed)), expected, "{state:?}");
        }
        let closed = step(S::ContractClosed, &facts(Stage::Disputed));
        assert_eq!(closed, Some(Step::LogClose), "contracts first, then the state");
    }

    #[test]
    fn cooperative_close_is_resolved_immediately() {
        for state in [S::Default, S::BroadcastCommit, S::CommitmentBroadcasted] {
            let agreed = states(state, facts(Stage::Agreed));
            assert_eq!(agreed, [S::FullyResolved], "{state:?}");
        }
    }

    #[test]
    fn newer_state_replaces_logged_contracts() {
        let newer = Facts {
            logged: Some(4),
            contracts: 2,
            ..facts(Stage::Disputed)
        };
        assert_eq!(step(S::WaitingFullResolution, &newer), Some(Step::LogClose));
        let same = Facts {
            logged: Some(5),
            ..newer
        };
        assert_eq!(step(S::WaitingFullResolution, &same), None);
        let ended = Facts { contracts: 0, ..same };
        assert_eq!(states(S::WaitingFullResolution, ended), [S::FullyResolved]);
    }

    /// Simulates `state rebuild`, in which the agent replays all blocks from the start.
    #[test]
    fn contracts_are_kept_during_state_rebuild() {
        for stage in [Stage::Unopened, Stage::Open] {
            assert_eq!(step(S::ContractClosed, &facts(stage)), None);
            let waiting = Facts {
                version: 0,
                logged: Some(5),
                contracts: 1,
                ..facts(stage)
            };
            assert_eq!(step(S::WaitingFullResolution, &waiting), None);
        }
    }

    #[test]
    fn unwanted_channel_is_closed_once_partner_opens_it() {
        let unwanted = Facts {
            must_close: true,
            ..facts(Stage::Unopened)
        };
        assert_eq!(states(S::Default, unwanted), [S::BroadcastCommit]);
        let opened = states(S::BroadcastCommit, facts(Stage::Open));
        assert_eq!(opened, [S::CommitmentBroadcasted]);
        let void = step(S::BroadcastCommit, &facts(Stage::Void));
        assert_eq!(void, Some(Step::Finish));
    }

    #[test]
    fn manual_resolve_works_in_every_state() {
        for state in [
            S::Default,
            S::BroadcastCommit,
            S::ContractClosed,
            S::WaitingFullResolution,
        ] {
            let resolved = Facts {
                is_resolved: true,
                contracts: 3,
                ..facts(Stage::Disputed)
            };
            assert_eq!(states(state, resolved), [S::FullyResolved], "{state:?}");
        }
    }
}
