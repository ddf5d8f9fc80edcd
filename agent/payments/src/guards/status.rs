//! Counts the confirmations of remote guards, for payment channels and swap channels.

use state::account::Account;

/// A remote guard's status for one channel.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct GuardStatus {
    /// The number of the latest update that the guard has confirmed.
    pub(crate) known: Option<u64>,
    pub(crate) is_compared: bool,
    /// The guard has a signed state that the member lacks.
    pub(crate) is_ahead: bool,
    pub(crate) is_partner: bool,
    pub(crate) account: Option<Account>,
}

impl GuardStatus {
    /// Returns whether this guard's confirmation counts. The partner would not defend the member against the partner's
    /// own actions, so the partner's confirmation counts only if there is no other guard.
    pub(super) fn counts(&self, all: &[Self]) -> bool {
        !self.is_partner || all.len() == 1
    }

    /// Returns the number of guards that satisfy `condition`. An agent with several addresses counts once.
    pub(super) fn count(all: &[Self], condition: impl Fn(&Self) -> bool) -> usize {
        let counted = all
            .iter()
            .filter(|status| status.counts(all) && condition(status));
        let mut accounts: Vec<_> = counted.map(|status| status.account).collect();
        accounts.sort_unstable();
        accounts.dedup_by(|one, other| one.is_some() && one == other);
        accounts.len()
    }

    pub(crate) fn confirmations(all: &[Self], number: u64) -> usize {
        Self::count(all, |status| status.known >= Some(number))
    }

    pub(super) fn any_ahead(all: &[Self]) -> bool {
        all.iter().any(|status| status.is_ahead)
    }
}
