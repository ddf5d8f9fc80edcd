//! Builds the agent's findings. `docs/services/findings.md` lists their codes, which must never be renamed.

use client::diagnostics::{self, Finding};

macro_rules! codes {
    ($($variant:ident = $name:literal,)*) => {
        /// The condition that a finding reports.
        #[derive(Clone, Copy)]
        pub(crate) enum Code {
            $($variant,)*
        }

        impl Code {
            #[cfg(test)]
            const NAMES: &[&str] = &[$($name,)*];

            fn reported(self) -> diagnostics::Code {
                let name = match self {
                    $(Self::$variant => $name,)*
                };
                diagnostics::Code::Reported(name.to_owned())
            }
        }
    };
}

codes! {
    ChannelNotStarted = "channel_not_started",
    StateUnreadable = "state_unreadable",
    DiskUnwritable = "disk_unwritable",
    HsmFailing = "hsm_failing",
    NoOrderer = "no_orderer",
    ReplicaStalled = "replica_stalled",
    ReplicaBehind = "replica_behind",
    ReplicaUnconfirmed = "replica_unconfirmed",
    ReplicaUnusable = "replica_unusable",
    CannotSubmit = "cannot_submit",
    MessageRefused = "message_refused",
    StateDiffers = "state_differs",
    WrongSum = "wrong_sum",
    ClockStalled = "clock_stalled",
    ClockTooFast = "clock_too_fast",
    NoSetup = "no_setup",
    OldRules = "old_rules",
    UpgradeRequired = "upgrade_required",
    UnknownSetupOrganisation = "unknown_setup_organisation",
    UnknownGuarded = "unknown_guarded",
    RoleMissing = "role_missing",
    EnvelopeLimitLow = "envelope_limit_low",
    OrderReplayable = "order_replayable",
    KeysLost = "keys_lost",
    PaymentChannelRestored = "payment_channel_restored",
    RecordsOutdated = "records_outdated",
    OtherAgentConnected = "other_agent_connected",
    OtherAgentRefused = "other_agent_refused",
    GuardRejectsStates = "guard_rejects_states",
    GuardBlocksPayments = "guard_blocks_payments",
    TooFewGuards = "too_few_guards",
    PartnerIsOnlyGuard = "partner_is_only_guard",
    ContractUrgent = "contract_urgent",
    SwapChannelBlocked = "swap_channel_blocked",
    RelayNotStarted = "relay_not_started",
    LimitMissing = "limit_missing",
    GatewayAssetDiffers = "gateway_asset_differs",
    TooManyChallengers = "too_many_challengers",
    SessionStepLate = "session_step_late",
    ServiceUnknown = "service_unknown",
    ServiceNotOffered = "service_not_offered",
    ServiceAssetDiffers = "service_asset_differs",
    ServicePriceLow = "service_price_low",
    StakeLow = "stake_low",
    OwnVotesMissing = "own_votes_missing",
    VotesMissing = "votes_missing",
    VoterLeft = "voter_left",
    EscrowUnpayable = "escrow_unpayable",
    VoterListUnsigned = "voter_list_unsigned",
    VoterChangePending = "voter_change_pending",
    VoterDelayShort = "voter_delay_short",
    NoSmallestRedemption = "no_smallest_redemption",
    ListenerFailed = "listener_failed",
    ListenerLagging = "listener_lagging",
    ListenerWarning = "listener_warning",
    AgentCertificateExpires = "agent_certificate_expires",
    AgentCertificateExpired = "agent_certificate_expired",
    AgentRestartRequired = "agent_restart_required",
}

pub(crate) fn warning(
    code: Code,
    location: impl Into<String>,
    what: impl Into<String>,
    next: impl Into<String>,
) -> Finding {
    Finding::warning(code.reported(), location, what).with_next(next)
}

pub(crate) fn problem(
    code: Code,
    location: impl Into<String>,
    what: impl Into<String>,
    next: impl Into<String>,
) -> Finding {
    Finding::problem(code.reported(), location, what).with_next(next)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::Code;

    #[test]
    fn every_code_is_unique_and_documented() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let read = |page: &str| fs::read_to_string(root.join("../../docs").join(page)).unwrap();
        let table = read("services/findings.md");
        let page = read("operating/findings.md") + &table;
        let mut names = BTreeSet::new();
        for &name in Code::NAMES {
            assert_eq!(page.matches(&format!("| `{name}` |")).count(), 1, "{name}");
            assert!(names.insert(name), "two codes have the name {name}");
        }
        for row in table.split("\n| `").skip(1) {
            assert!(names.contains(row.split('`').next().unwrap()), "unused: {row}");
        }
    }
}
