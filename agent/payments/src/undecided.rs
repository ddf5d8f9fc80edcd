//! The list of this member's payments that may still be made. A payment stays in it until a complete state or the payout
//! decides the payment, whether or not its caller is waiting.

use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::pair::Pair;
use super::task::{PaymentKeys, slot};
use super::{PaymentError, Payments, Waiting};
use crate::preimages::Hash;
use crate::wire::payments::Pay;
use crate::wire::payments::request::Change;
use state::modules::settlement::states::Id;
use state::operations::{Key, Pending};
use state::store::StoreError;

/// Maximum number of payments listed per payment channel, which keeps an API response small.
const LISTED_MAX: usize = 2000;

/// The undecided payments of one payment channel and its sub-channels.
pub(super) struct UndecidedPayments(Mutex<Lists>);

#[derive(Default)]
struct Lists {
    /// The requests that the payment channel's task has taken.
    taken: Vec<Listed>,
    /// The requests that wait for the task.
    queued: Vec<Weak<Vec<Listed>>>,
}

#[derive(Clone)]
pub(super) struct Listed {
    pay: Pay,
    /// Set for the payment of an invoice.
    hash: Option<Hash>,
    has_chosen_key: bool,
}

/// Keeps the payments of a request listed until the task takes the request.
pub(super) type Queued = Arc<Vec<Listed>>;

impl Listed {
    fn from_change(change: &Change, key: Option<&Key>) -> Option<Self> {
        match change {
            Change::Pay(pay) => Some(Self {
                pay: pay.clone(),
                hash: None,
                has_chosen_key: key.is_some_and(Key::is_chosen),
            }),
            Change::AddLock(lock) => Self::from_lock(lock.asset, lock.amount, &lock.hash),
            _ => None,
        }
    }

    fn from_lock(asset: u32, amount: u64, hash: &[u8]) -> Option<Self> {
        let pay = Pay {
            asset,
            amount,
            reference: hex::encode(hash).into(),
        };
        Some(Self {
            pay,
            hash: Some(hash.try_into().ok()?),
            has_chosen_key: false,
        })
    }
}

impl UndecidedPayments {
    pub(super) fn from_pair(id: &Id, pair: &Pair, keys: &PaymentKeys) -> Self {
        let payments = Self(Mutex::default());
        payments.update(id, pair, keys);
        payments
    }

    pub(super) fn queue(&self, changes: &[Change], waiting: &Waiting) -> Queued {
        let mut key = match waiting {
            Waiting::UntilDispute => None,
            Waiting::UntilDecided(key) => key.as_ref(),
        };
        let listed = changes
            .iter()
            .filter_map(|change| Listed::from_change(change, key.take()));
        let queued = Arc::new(listed.collect());
        let mut lists = self.0.lock();
        lists.queued.retain(|queued| queued.strong_count() > 0);
        lists.queued.push(Arc::downgrade(&queued));
        queued
    }

    /// Keeps listing the payments until the next update.
    pub(super) fn take(&self, queued: Queued) {
        let mut lists = self.0.lock();
        lists.taken.extend(Arc::unwrap_or_clone(queued));
    }

    /// Call this once the pair's complete states are stored.
    pub(super) fn update(&self, id: &Id, pair: &Pair, keys: &PaymentKeys) {
        let mut lists = self.0.lock();
        let open = pair
            .records()
            .flat_map(|(sub, record)| record.open.iter().map(move |request| (sub, request)));
        let requests = open.filter_map(|(sub, request)| {
            // Streams of payments have no keys, and should not pay for an allocation each.
            let slot = (!keys.is_empty()).then(|| slot(id, sub, request.number));
            Listed::from_change(request.change.as_ref()?, slot.and_then(|slot| keys.get(&slot)))
        });
        let outgoing = pair
            .complete()
            .locks
            .iter()
            .filter(|lock| lock.from == pair.record().part);
        let locks = outgoing.filter_map(|lock| Listed::from_lock(lock.asset, lock.amount, &lock.hash));
        lists.taken = if pair.has_failed_open_requests() {
            locks.collect()
        } else {
            locks.chain(requests).collect()
        };
    }

    /// Call this once the payout has decided all payments.
    pub(super) fn clear(&self) {
        self.0.lock().taken.clear();
    }

    /// Returns the first [`LISTED_MAX`] wanted payments.
    fn find(&self, is_wanted: impl Fn(&Listed) -> bool) -> Vec<Listed> {
        let lists = self.0.lock();
        let queued: Vec<_> = lists.queued.iter().filter_map(Weak::upgrade).collect();
        let all = lists
            .taken
            .iter()
            .chain(queued.iter().flat_map(|queued| queued.iter()));
        all.filter(|listed| is_wanted(listed))
            .take(LISTED_MAX)
            .cloned()
            .collect()
    }
}

impl Payments {
    /// Returns this member's payments in payment channel `id` that may still be made, up to 2,000. The reference of an
    /// invoice's payment is the invoice's hash in hexadecimal.
    pub fn undecided(&self, id: &Id) -> Vec<Pay> {
        self.listed(id, |_| true)
    }

    /// Returns whether a payment of the invoice with this hash has been made or may still be made. Returns true if the
    /// receipts cannot be read.
    pub fn may_pay(&self, hash: &Hash) -> bool {
        self.0.locks.is_paying(hash) || self.is_locked_or_paid(hash).unwrap_or(true)
    }

    /// Whether an outgoing lock with this hash is requested or exists, or its preimage is known and may be a receipt.
    pub(crate) fn is_locked_or_paid(&self, hash: &Hash) -> Result<bool, StoreError> {
        let is_listed = |id: &Id| !self.find(id, |listed| listed.hash == Some(*hash)).is_empty();
        let is_used = self.ids().iter().any(is_listed) || self.0.preimages.try_get(hash)?.is_some();
        Ok(is_used && !self.is_foreign(hash)?)
    }

    /// Like [`pay_until_decided`](Self::pay_until_decided) for one payment, unless `is_duplicate` accepts an undecided
    /// payment to the same partner. The outer error is that payment, with the name of its asset.
    pub async fn pay_unless_pending(
        &self,
        (id, sub): (&Id, Option<&Id>),
        pay: Pay,
        key: Key,
        among: Pending,
        is_duplicate: impl Fn(&Pay) -> bool,
    ) -> Result<Result<(), PaymentError>, (String, Pay)> {
        let is_duplicate =
            |listed: &Listed| among.includes(listed.has_chosen_key) && is_duplicate(&listed.pay);
        let paying = {
            let _checking = self.0.duplicate_check.lock();
            if let Some(pending) = self.find_with_partner(id, is_duplicate) {
                return Err(pending);
            }
            self.request_changes(id, sub, vec![Change::Pay(pay)], Waiting::UntilDecided(Some(key)))
        };
        let results = paying.await.map(|(_, mut results)| results.pop());
        Ok(results.and_then(|result| result.unwrap_or(Err(PaymentError::Stopping))))
    }

    /// Searches all payment channels with the partner of payment channel `id`.
    fn find_with_partner(&self, id: &Id, is_wanted: impl Fn(&Listed) -> bool) -> Option<(String, Pay)> {
        let partner = self.handle(id).ok()?.partner;
        self.ids().iter().find_map(|id| {
            let handle = self.handle(id).ok().filter(|handle| handle.partner == partner)?;
            let pay = self.listed(id, &is_wanted).into_iter().next()?;
            let asset = handle
                .family
                .borrow()
                .params
                .assets
                .get(pay.asset as usize)
                .cloned();
            Some((asset.unwrap_or_default(), pay))
        })
    }

    fn listed(&self, id: &Id, is_wanted: impl Fn(&Listed) -> bool) -> Vec<Pay> {
        // A lock is paid once its preimage is known, and a forwarded lock is another member's payment.
        let is_open = |hash: Hash| self.0.preimages.get(&hash).is_none() && !self.has_incoming(&hash);
        let found = self.find(id, is_wanted).into_iter();
        let open = found.filter(|listed| listed.hash.is_none_or(is_open));
        open.map(|listed| listed.pay).collect()
    }

    fn find(&self, id: &Id, is_wanted: impl Fn(&Listed) -> bool) -> Vec<Listed> {
        let found = self.handle(id).map(|handle| handle.undecided.find(is_wanted));
        found.unwrap_or_default()
    }
}
