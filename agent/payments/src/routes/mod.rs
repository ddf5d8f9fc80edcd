//! Multi-hop payments with hash locks.
//!
//! ```text
//! payer ──lock──> member ──lock──> receiver          each lock expires earlier than the one before
//!       <─settle─        <─settle─                   the preimage travels back and becomes the payer's receipt
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `registry` | the locks of all payment channels, by hash |
//! | `next` | a pure function that chooses the next action for a lock |
//! | `driver` | the loop that executes the actions |
//! | `cleanup` | how long preimages and invoices are kept |
//! | `invoice` | payment requests |
//! | `attempts` | the invoice that this member pays with each hash |
//!
//! The loop derives each action from the records and the state of the ordering channel, so it continues after a restart
//! (`docs/spec/services.md` §2.6, §7.3).

mod attempts;
pub(crate) mod cleanup;
mod driver;
mod invoice;
pub mod next;
pub mod registry;

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::oneshot;

use super::pair::RequestError;
use super::pair::changes::{ROUTE_MAX, hash_of};
use super::{PaymentError, Payments};
use crate::preimages::{Hash, Preimage, hash};
use crate::watch::defence::delay;
use crate::wire::payments::request::Change;
use crate::wire::payments::{AddLock, Receivable, Verdict};
use state::account::Account;
use state::fold::{Writes, beats, key};
use state::modules::settlement::payment_channel;
use state::modules::settlement::states::Id;
use state::modules::{clock, setup};
use state::store::StoreError;

use cleanup::unused_key;
pub use invoice::{Invoice, InvoiceError};

const INVOICES: &[u8] = b"invoice/";
/// Maximum lifetime of a lock.
pub(super) const MAX_LOCK_LIFETIME: Duration = Duration::from_hours(7 * 24);
/// Validity period of an invoice.
const INVOICE_TIME: Duration = Duration::from_hours(30 * 24);
/// Time allowed for the payee, in addition to the time for each hop.
const RECEIVER_TIME: Duration = Duration::from_mins(20);

impl Payments {
    /// Creates an invoice, which can be paid for 30 days. The payer gets the preimage of its hash as a receipt.
    pub async fn request(&self, asset: &str, amount: u64) -> Result<Invoice, PaymentError> {
        self.ready().await; // a stale beat would make the invoice expire too early
        let (setup, now) = self
            .0
            .replica
            .read(|state| (setup::current(state), clock::beat(state)))?;
        if !setup.assets.iter().any(|known| known.name == asset) {
            return Err(PaymentError::NoAsset {
                name: asset.to_owned(),
            });
        }
        if amount == 0 {
            return Err(RequestError::Malformed.into());
        }
        let preimage: Preimage = rand::random();
        let invoice = Invoice::new(
            &self.0.key,
            self.0.replica.channel(),
            asset,
            amount,
            hash(&preimage),
        );
        let receivable = Receivable {
            preimage: Bytes::copy_from_slice(&preimage),
            asset: asset.to_owned(),
            amount,
            until: now.saturating_add(beats(&setup, INVOICE_TIME)),
        };
        let records = [
            (unused_key(receivable.until, &invoice.hash), Some(Vec::new())),
            (invoice_key(&invoice.hash), Some(receivable.encode_to_vec())),
        ];
        self.0.store.write(Writes::from(records)).await?;
        Ok(invoice)
    }

    /// Parses and verifies an invoice for this channel.
    pub fn read_invoice(&self, text: &str) -> Result<Invoice, PaymentError> {
        Ok(Invoice::read(text, self.0.replica.channel())?)
    }

    /// Pays an invoice through the hops in `route`, nearest first. Each hop is an account, or a name in the previous
    /// hop's settings. If the route is empty, the payee must be a partner. Once the amount cannot be refunded, returns
    /// the preimage, which together with the invoice proves the payment. Idempotent. Fails if this member has forwarded
    /// another payment with the same hash.
    pub async fn send_over(&self, route: &[String], invoice: &Invoice) -> Result<Preimage, PaymentError> {
        if let Some(preimage) = self.0.preimages.try_get(&invoice.hash)?
            && !self.may_return(&invoice.hash)?
        {
            return self.own_receipt(&invoice.hash, preimage);
        }
        if route.len() > ROUTE_MAX {
            return Err(PaymentError::RouteTooLong);
        }
        let (payer, outcome) = oneshot::channel();
        let money = (&invoice.asset[..], invoice.amount);
        if self.0.locks.begin_paying(&invoice.hash, money, payer) {
            let route: Vec<String> = route.iter().cloned().chain([invoice.payee.to_string()]).collect();
            let (payments, invoice) = (self.clone(), invoice.clone());
            // The payment continues if the caller is dropped.
            self.0.task_group.spawn(async move {
                match payments.begin_route(&route, &invoice).await {
                    Ok(()) => payments.0.locks.has_paid(&invoice.hash),
                    Err(error) => payments.0.locks.tell_payers(&invoice.hash, &Err(error)),
                }
            });
        }
        self.0.locks.recheck(&invoice.hash);
        // The call may have waited for a lock that this member forwards.
        let preimage = outcome.await.map_err(|_| PaymentError::Stopping)??;
        self.own_receipt(&invoice.hash, preimage)
    }

    async fn begin_route(&self, route: &[String], invoice: &Invoice) -> Result<(), PaymentError> {
        if self.0.preimages.try_get(&invoice.hash)?.is_some() {
            return Ok(()); // an earlier lock has just ended
        }
        let (first, behind) = route.split_first().ok_or(PaymentError::RouteTooLong)?;
        // A member that knows the receipt could claim a second payment, and the lost one may have taken any route.
        self.check_lost(None).await?;
        self.current().await?; // a stale beat would make the lock expire too early and be refused
        self.record_attempt(invoice).await?;
        let members = u32::try_from(behind.len()).unwrap_or(u32::MAX);
        let total_delta = self.0.terms.hop_delta.saturating_mul(members);
        let expiry = self.0.replica.read(|state| {
            let time = beats(&setup::current(state), total_delta.saturating_add(RECEIVER_TIME));
            time.saturating_add(clock::beat(state) + delay(state) + 2)
        })?;
        let lock = AddLock {
            amount: invoice.amount,
            hash: Bytes::copy_from_slice(&invoice.hash),
            expiry,
            route: behind.to_vec(),
            ..AddLock::default()
        };
        self.lock_to(first, &invoice.asset, lock).await
    }

    /// Adds a lock to a payment channel with the next hop. Returns once the lock is in a complete state.
    async fn lock_to(&self, next: &str, asset: &str, lock: AddLock) -> Result<(), PaymentError> {
        let partner = self.partner(next)?;
        let no_route = || PaymentError::NoWay {
            partner: next.to_owned(),
            amount: lock.amount,
            asset: asset.to_owned(),
        };
        let (id, asset) = self
            .channel_to(partner, asset, lock.amount)
            .ok_or_else(no_route)?;
        let mut states = self.handle(&id)?.family.subscribe();
        let add = Change::AddLock(Box::new(AddLock { asset, ..lock }));
        loop {
            states.mark_unchanged();
            match self.request_change(&id, None, add.clone()).await {
                // The lock was requested before a restart, and an upcoming state will decide that request.
                Err(PaymentError::Request(RequestError::UnderWay)) => {
                    states.changed().await.map_err(|_| PaymentError::Stopping)?;
                }
                // The earlier request has already created the lock.
                Err(PaymentError::PassedOver(Verdict::Used)) if self.pays(&add) => return Ok(()),
                result => return result.map(drop),
            }
        }
    }

    /// Whether there is an outgoing lock with the same hash.
    fn pays(&self, change: &Change) -> bool {
        hash_of(change).is_some_and(|hash| self.0.locks.case(&hash).outgoing().is_some())
    }

    /// Returns the open payment channel with `partner` that has the highest balance of the asset, and the asset's index
    /// in it.
    fn channel_to(&self, partner: Account, asset: &str, amount: u64) -> Option<(Id, u32)> {
        let mut candidates: Vec<(u64, Id, u32)> = {
            let handles = self.0.handles.lock();
            let with_partner = handles.iter().filter(|(_, handle)| handle.partner == partner);
            let candidates = with_partner.filter_map(|(id, handle)| {
                let (balance, channel_lock) = handle.family.borrow().balance(asset)?;
                (balance >= amount).then(|| (balance, id.clone(), channel_lock))
            });
            candidates.collect()
        };
        candidates.sort_unstable();
        let is_open = |id: &Id| {
            let channel = self.0.replica.read(|state| payment_channel(state, id));
            matches!(channel, Ok(Some(channel)) if channel.dispute.is_none())
        };
        let mut best_first = candidates.into_iter().rev();
        let best = best_first.find(|(_, id, _)| is_open(id));
        best.map(|(_, id, asset)| (id, asset))
    }

    /// Stores a preimage locally and at the guards of incoming locks. Outgoing locks with its hash can be settled once
    /// this returns.
    pub(super) async fn store_preimage(&self, preimage: Preimage) -> Result<(), PaymentError> {
        for (id, channel_lock) in self.0.locks.case(&hash(&preimage)).places {
            if channel_lock.lock.is_incoming {
                let published = self.handle(&id)?.guarded.preimage(preimage).await;
                published.map_err(|error| PaymentError::NotGuarded(error.to_string()))?;
            }
        }
        Ok(self.learn(preimage).await?)
    }

    /// Returns this member's invoice with the given hash.
    pub(super) fn receivable(&self, hash: &Hash) -> Result<Option<Receivable>, StoreError> {
        self.0.store.read(&invoice_key(hash))
    }
}

fn invoice_key(hash: &Hash) -> Vec<u8> {
    key(&[INVOICES, hash])
}
