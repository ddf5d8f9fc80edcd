//! Finds the orders that a later copy of these records has sent, as after a restore, so that none is repeated.
//!
//! The blocks show the key of an item in a batch. Of a single order they show only the content, so every unused key with
//! that content gets an unknown outcome.
//!
//! | key | record |
//! |---|---|
//! | `checked/order` | the first order number that these records have neither used nor checked |
//! | `checked/issue/{asset}` | the same for an asset's issue numbers |
//! | `checked/item/{id}` | a copy of the replica's record of a lost item, which an import or pruning would delete |
//! | `checked/restored` | empty; present from a restore until the first check |

use prost::Message as _;
use protos::TxId;
use protos::wire::msp::SerializedIdentity;
use sha2::{Digest as _, Sha256};

use super::{End, Submitter};
use crate::account::Account;
use crate::fold::{Code, StateTx, Writes, key};
use crate::modules::batch::items_in;
use crate::modules::{asset, setup};
use crate::operations::note_lost;
use crate::receipt::Receipt;
use crate::replica::orders::{ConsumedNumber, Number, item_id};
use crate::replica::read_state;
use crate::store::{Store, StoreError};
use crate::wire::asset::Item;

const RESTORED: &[u8] = b"checked/restored";
/// The evidence that orders were sent in blocks of which the replica has no records.
const ANY_ORDER: &[u8] = b"order/any";
/// Number of records that are checked per write.
const PAGE: usize = 10_000;

fn cursor(number: Number<'_>) -> Vec<u8> {
    match number {
        Number::Order(_) => b"checked/order".to_vec(),
        Number::Issue(name, _) => key(&[b"checked/issue/", name.as_bytes()]),
    }
}

/// Returns the record which states that all numbers before `next` are checked.
fn checked_until(next: Number<'_>) -> (Vec<u8>, Option<Vec<u8>>) {
    (cursor(next), Some(next.value().encode_to_vec()))
}

fn item_copy(item_key: &[u8]) -> Vec<u8> {
    key(&[b"checked/item/", item_id(item_key)])
}

fn evidence_id(item: &Item) -> Vec<u8> {
    let content = Sha256::new()
        .chain_update(&item.r#type)
        .chain_update([0])
        .chain_update(&item.body);
    key(&[b"order/equal/", &content.finalize()])
}

/// The result of an item, and whether its checksum equals that of the key that found it.
pub type ItemResult = ((Code, Receipt), bool);

/// The next numbers of an account and of all assets.
struct NextNumbers {
    order: u64,
    issues: Vec<(String, u64)>,
}

impl NextNumbers {
    fn read(state: &StateTx<'_>, account: Account) -> Self {
        let names = setup::current(state).assets.into_iter().map(|asset| asset.name);
        let issues = names.map(|name| (name.clone(), asset::next_issue(state, &name)));
        Self {
            order: asset::next_order(state, account),
            issues: issues.collect(),
        }
    }

    fn iter(&self) -> impl Iterator<Item = Number<'_>> {
        let issues = self.issues.iter().map(|(name, next)| Number::Issue(name, *next));
        issues.chain([Number::Order(self.order)])
    }
}

/// Starts the checks at the replica's stored `state`, unless `own` shows where they continue. Call this before the replica
/// applies further blocks.
pub async fn prepare(own: &Store, state: &Store, account: Account) -> Result<(), StoreError> {
    if own.get(&cursor(Number::Order(0)))?.is_some() {
        return Ok(());
    }
    let next = read_state(state, |state| NextNumbers::read(state, account))?;
    own.write(next.iter().map(checked_until).collect()).await
}

/// Marks records as restored from a backup. If they do not show which orders they know, all orders are checked.
pub async fn mark_restored(own: &Store) -> Result<(), StoreError> {
    let first = Number::Order(own.read(&cursor(Number::Order(0)))?.unwrap_or(0));
    own.write(Writes::from([
        (RESTORED.to_vec(), Some(Vec::new())),
        checked_until(first),
    ]))
    .await
}

impl Submitter {
    /// Whether the records are restored and not checked yet. Any unused key may then belong to an executed order.
    pub fn is_restored(&self) -> Result<bool, StoreError> {
        Ok(self.0.store.get(RESTORED)?.is_some())
    }

    /// Stores evidence of the orders whose keys are lost. The numbers must be known, and no order may be pending.
    pub async fn find_lost_orders(&self, account: Account) -> Result<(), StoreError> {
        let is_restored = self.is_restored()?;
        let numbers = self.0.replica.read(|state| NextNumbers::read(state, account))?;
        for end in numbers.iter() {
            let is_all_own = match end {
                Number::Order(_) => true,
                // Other agents use the same issue numbers, but the lost records may have had another certificate.
                Number::Issue(name, _) => is_restored && self.is_issuer(name)?,
            };
            let mut next = self.0.store.read(&cursor(end))?.unwrap_or(0);
            while next < end.value() {
                let mut writes = Writes::new();
                next = self.check_page(end.with_value(next), end.value(), is_all_own, &mut writes)?;
                writes.extend([checked_until(end.with_value(next))]);
                self.0.store.write(writes).await?;
            }
        }
        if is_restored {
            self.0
                .store
                .write(Writes::from([(RESTORED.to_vec(), None)]))
                .await?;
        }
        Ok(())
    }

    /// Returns the first number that is still unchecked.
    fn check_page(
        &self,
        first: Number<'_>,
        end: u64,
        is_all_own: bool,
        writes: &mut Writes,
    ) -> Result<u64, StoreError> {
        let page = self.0.replica.consumed_from(first, end, PAGE)?;
        let next = page.last().map_or(end, |(last, _)| last + 1);
        if is_all_own && page.len() as u64 != next - first.value() {
            note_lost(ANY_ORDER, writes);
        }
        for (_, consumed) in page {
            if !consumed.item_key.is_empty() {
                // Another account's item is recorded only if it is an issuance.
                let is_own = matches!(first, Number::Order(_));
                writes
                    .extend(is_own.then(|| (item_copy(&consumed.item_key), Some(consumed.encode_to_vec()))));
            } else if is_all_own || self.has_sent(&consumed)? {
                for item in items_in(&consumed.module, &consumed.data) {
                    note_lost(&evidence_id(&item), writes);
                }
            }
        }
        Ok(next)
    }

    fn item_record(&self, item_key: &[u8]) -> Result<Option<ConsumedNumber>, StoreError> {
        match self.0.replica.item(item_key)? {
            None => self.0.store.read(&item_copy(item_key)),
            record => Ok(record),
        }
    }

    /// Returns the order in the account's item with the same ID as this key.
    pub fn item(&self, item_key: &[u8]) -> Result<Option<Item>, StoreError> {
        Ok(self
            .item_record(item_key)?
            .and_then(|record| items_in(&record.module, &record.data).pop()))
    }

    /// Returns the result of that item.
    pub fn item_result(&self, item_key: &[u8]) -> Result<Option<ItemResult>, StoreError> {
        let record = self.item_record(item_key)?;
        Ok(record.and_then(|record| Some((record.result()?, record.item_key == item_key))))
    }

    fn is_issuer(&self, name: &str) -> Result<bool, StoreError> {
        let own = SerializedIdentity::decode(self.0.client.signer().creator().clone()).unwrap_or_default();
        self.0
            .replica
            .read(|state| asset::is_issuer(&setup::current(state), name, &own.mspid))
    }

    fn has_sent(&self, consumed: &ConsumedNumber) -> Result<bool, StoreError> {
        let tx_id = TxId::from_bytes(consumed.tx_id.as_ref().try_into().unwrap_or_default());
        Ok(self.0.replica.outcome(&tx_id)?.is_some())
    }

    /// Whether an order whose key is lost may have had the same content.
    pub fn resembles_lost_order(&self, item: &Item) -> Result<bool, StoreError> {
        let keys = &self.0.keys;
        Ok(keys.has_lost(ANY_ORDER)? || keys.has_lost(&evidence_id(item))?)
    }

    /// Excludes the numbers of an ended order from the checks, unless another order has taken them.
    pub(super) async fn skip_own_numbers(
        &self,
        first: Number<'_>,
        orders: &[Item],
        end: &End,
        writes: &mut Writes,
    ) {
        let is_own = match end {
            // A batch may have been ordered in another envelope.
            End::InBlock((Code::OldNumber, _)) => {
                let consumer = self
                    .0
                    .replica
                    .consumed_by(first)
                    .ok()
                    .flatten()
                    .unwrap_or_default();
                orders
                    .first()
                    .is_some_and(|item| !item.key.is_empty() && item.key == consumer.item_key)
            }
            End::InBlock(_) => true,
            // Its key has an unknown outcome already, but lost records may have given its number to another key.
            End::Undetermined => self.is_restored().is_ok_and(|is_restored| !is_restored),
            End::Replayable(..) | End::TakenBack | End::Interrupted(_) => false,
        };
        let next = first.value().saturating_add(orders.len().max(1) as u64);
        if is_own && self.is_consumed(first.with_value(next - 1)).await {
            writes.extend([checked_until(first.with_value(next))]);
        }
    }
}
