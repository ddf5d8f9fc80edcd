//! Decides whether a node votes, and whether a quorum remains. Pure functions of the nodes' reports.
//!
//! | file | contents |
//! |---|---|
//! | `reports` | the nodes' reports on one channel, and whether they show a member as active |
//! | `vote` | whether one node votes |
//! | `stop` | the members that must [remain](remains) if nodes stop |
//! | `change` | the members that must remain if an update changes the consenters |

pub(crate) mod change;
pub(crate) mod reports;
pub(crate) mod stop;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod vote;

use reports::{Activity, ActivityIn, Report, Reports};

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoQuorum {
    /// Too many members are known to be inactive.
    #[error("{} is not active", inactive.join(", "))]
    Inactive { available: usize, inactive: Vec<String> },
    /// The reports neither confirm nor deny the quorum.
    #[error("only {available} members are known to be active")]
    Unconfirmed { available: usize, inactive: Vec<String> },
}

impl NoQuorum {
    fn available(&self) -> usize {
        let (Self::Inactive { available, .. } | Self::Unconfirmed { available, .. }) = self;
        *available
    }
}

/// Fails unless `needed` of the `kept` members are active. `None` is a member whose ID no report has.
///
/// A BFT member lists only its own contacts, so a member that it misses may still vote with the others. One view with a
/// quorum is therefore enough, if it does not rely on a member whose own view lacks one. The leader's view cannot be
/// overruled, because only the members that it hears participate.
fn remains(
    reports: &Reports,
    activity_in: ActivityIn,
    kept: &[Option<u64>],
    needed: usize,
) -> Result<(), NoQuorum> {
    let has_quorum = |witness: &Report, isolated: &[u64]| {
        let activity = |id| {
            if reports.has_failed(id) || isolated.contains(&id) {
                return Activity::Inactive;
            }
            activity_in(witness, id)
        };
        count(reports, activity, kept, needed).is_ok()
    };
    let bft = || reports.witnesses().filter(|(_, cluster)| cluster.is_bft());
    let isolated = bft().filter(|(witness, _)| !has_quorum(witness, &[]));
    let isolated: Vec<_> = isolated.map(|(_, cluster)| cluster.id).collect();
    let is_leader_isolated =
        bft().any(|(_, cluster)| cluster.id == cluster.leader && isolated.contains(&cluster.id));
    if !is_leader_isolated && bft().any(|(witness, _)| has_quorum(witness, &isolated)) {
        return Ok(());
    }
    count(reports, |id| reports.activity(activity_in, id), kept, needed)
}

fn count(
    reports: &Reports,
    activity: impl Fn(u64) -> Activity + Copy,
    kept: &[Option<u64>],
    needed: usize,
) -> Result<(), NoQuorum> {
    let ids = || kept.iter().flatten().copied();
    let with = |wanted| ids().filter(move |id| activity(*id) == wanted);
    let is_reporting = |id: &u64| reports.of_member(*id).is_some();
    let (reporting, others): (Vec<_>, Vec<_>) = with(Activity::Active).partition(is_reporting);
    let others_max = ids().filter(|id| !is_reporting(id)).count();
    let available = reporting.len() + others.len().min(others_max.saturating_sub(reports.unidentified));
    if available >= needed {
        return Ok(());
    }
    let inactive: Vec<_> = with(Activity::Inactive)
        .map(|id| reports.address_of(id))
        .collect();
    if kept.len() >= needed + inactive.len() {
        return Err(NoQuorum::Unconfirmed { available, inactive });
    }
    Err(NoQuorum::Inactive { available, inactive })
}
