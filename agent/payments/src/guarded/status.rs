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
    /// The guard has the account of the member or the partner. It does not count, because it cannot defend the
    /// member against the partner while the member is offline.
    pub(crate) is_party: bool,
    pub(crate) account: Option<Account>,
}

impl GuardStatus {
    /// Records the guard's account, which is `None` until the guard has been reached.
    pub(crate) fn identify(&mut self, account: Option<Account>, parties: [Option<Account>; 2]) {
        self.account = account;
        self.is_party = account.is_some() && parties.contains(&account);
    }

    /// Whether `required` confirmations are impossible even if all guards respond.
    pub(super) fn are_too_few(all: &[Self], required: usize) -> bool {
        Self::count(all, |_| true) < required
    }

    /// Returns the number of guards that satisfy `condition`. An agent with several addresses counts once.
    pub(super) fn count(all: &[Self], condition: impl Fn(&Self) -> bool) -> usize {
        let counted = all.iter().filter(|status| !status.is_party && condition(status));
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
