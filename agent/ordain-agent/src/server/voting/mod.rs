//! Listeners and votes.
//!
//! | module | contents |
//! |---|---|
//! | `findings` | problems, for `/readyz` and `ordain-agent doctor` |
//! | `metrics` | metrics |

mod findings;
mod metrics;

use std::collections::BTreeMap;
use std::time::Duration;

use listeners::ethereum;
use services::account::ChannelTag;
use services::fold::StateTx;
use services::listeners::{ListenError, ListenerInfo, OpenResolution, Settings};
use services::member::Member;
use services::modules::resolution::release::{self, HandOver};
use services::modules::{RulesVersion, asset, resolution, setup};
use services::store::StoreError;
use supervisor::Task;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

pub(super) use self::metrics::Gauges;

/// Maximum number of resolutions read at a time. A single voter can open a thousand.
const RESOLUTIONS_MAX: usize = 10_000;
/// A missing vote counts as late after this time, since voters do not see events simultaneously.
const LATE_AFTER: Duration = Duration::from_mins(10);
/// Delay between attempts to sign voter lists.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// A snapshot of a channel's votes and listeners.
#[derive(Clone, Debug, Default)]
pub(crate) struct VotingStatus {
    open: usize,
    /// For each current or former voter, the number of resolutions that lack its vote.
    missing: BTreeMap<String, usize>,
    /// For each voter, the number of overdue resolutions that lack its vote. A resolution counts against another
    /// organisation only if this agent's organisation has voted for it.
    late: BTreeMap<String, usize>,
    /// This agent's organisation.
    own: String,
    /// Number of observed events that are still undecided.
    waiting: usize,
    listeners: Vec<ListenerInfo>,
    /// Voter lists that cannot be submitted to their contracts yet, by asset.
    handovers: Vec<(String, HandOver)>,
    /// Escrowed assets that have no minimum redemption.
    any_amount: Vec<String>,
    /// Voters that sign releases and have left the channel.
    gone: Vec<String>,
    /// Whether the remaining voters can sign releases without the voters in `gone`.
    is_payable: bool,
}

impl VotingStatus {
    pub(super) fn from_member(member: &Member) -> Result<Self, StoreError> {
        let listeners = member.listeners();
        let voters = member.replica().read(resolution::voters)?;
        let mut voting = Self {
            missing: voters.into_keys().map(|name| (name, 0)).collect(),
            own: member.organisation().to_owned(),
            waiting: listeners.waiting(),
            listeners: listeners.states(),
            ..Self::default()
        };
        for resolution in listeners.open(RESOLUTIONS_MAX)? {
            voting.count(&resolution);
        }
        let replica = member.replica();
        replica.read(|state| voting.check_escrows(state, replica.channel()))?;
        Ok(voting)
    }

    fn check_escrows(&mut self, state: &StateTx<'_>, channel: &ChannelTag) {
        let setup = setup::current(state);
        for asset in &setup.assets {
            if let Some(contract) = release::contract_of(state, &setup, channel, &asset.name) {
                let newest = release::hand_overs(state, &contract, &asset.name)
                    .into_iter()
                    .next();
                self.handovers
                    .extend(newest.map(|newest| (asset.name.clone(), newest)));
                (self.gone, self.is_payable) = release::gone(state);
                let has_limits = RulesVersion::of(&setup) > RulesVersion::V1;
                if has_limits && asset::smallest_redemption(&setup, &asset.name) == 1 {
                    self.any_amount.push(asset.name.clone());
                }
            }
        }
    }

    fn count(&mut self, resolution: &OpenResolution) {
        self.open += 1;
        let is_late = resolution.age > LATE_AFTER;
        let has_voted = resolution.votes.contains(&self.own);
        for name in &resolution.missing {
            *self.missing.entry(name.clone()).or_default() += 1;
            // If this agent's organisation has not voted either, the event may never have happened, so other voters are
            // not reported as late.
            if is_late && (has_voted || *name == self.own) {
                *self.late.entry(name.clone()).or_default() += 1;
            }
        }
    }
}

/// Starts the configured listeners, which run until the member stops.
pub(super) fn listen(member: &Member, listeners: &BTreeMap<String, Settings>) {
    for (name, settings) in listeners {
        if let Err(error) = member.listeners().run(name, settings.clone()) {
            tracing::error!("{error}");
        }
    }
    if let Some(settings) = listeners.get(ethereum::NAME) {
        Task::scoped("voter list signer").spawn(sign_lists(member.clone(), settings.clone()));
    }
}

/// Signs voter lists independently of the listener. A former voter's listener has stopped, but the voter must still
/// sign the list that removes it.
async fn sign_lists(member: Member, settings: Settings) {
    let mut position = member.replica().position();
    loop {
        let service = member.listeners().service(ethereum::NAME, settings.clone());
        match ethereum::sign_lists(CancellationToken::new(), service).await {
            Ok(()) | Err(ListenError::Cancelled) => return,
            // The listener logs the same error as a warning.
            Err(error) => tracing::debug!("cannot sign voter lists: {error}"),
        }
        sleep(RETRY_INTERVAL).await;
        if position.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use services::wire::resolution::Resolution;

    use super::*;

    pub(super) fn voting(own: &str, resolutions: &[(&[&str], u64)]) -> VotingStatus {
        let mut voting = VotingStatus {
            own: own.to_owned(),
            ..VotingStatus::default()
        };
        for (missing, minutes) in resolutions {
            let has_voted = !missing.contains(&own);
            voting.count(&OpenResolution {
                id: vec![1; 32],
                resolution: Resolution::default(),
                votes: has_voted.then(|| own.to_owned()).into_iter().collect(),
                missing: missing.iter().map(|name| (*name).to_owned()).collect(),
                power: 1,
                needed: Some(3),
                left: Duration::from_hours(1),
                age: Duration::from_mins(*minutes),
            });
        }
        voting
    }

    #[test]
    fn vote_is_late_only_after_own_vote_and_timeout() {
        let voting = voting(
            "north",
            &[
                (&["south", "west"], 11),
                (&["west"], 1),
                (&["north", "south"], 11),
            ],
        );
        let count = |counts: &BTreeMap<String, usize>| {
            let counts = ["north", "south", "west"].map(|name| counts.get(name).copied());
            counts.map(Option::unwrap_or_default)
        };
        assert_eq!((voting.open, count(&voting.missing)), (3, [1, 2, 2]));
        assert_eq!(count(&voting.late), [1, 1, 1]);
    }
}
