//! Sends the built-in orders. From rules version 4, all that wait for the same turn share one message.

use bytes::Bytes;
use futures::future::BoxFuture;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use super::orders::OrderResult;
use super::queue::{Handover, Ticket, Turn};
use super::{Member, MemberError, OpenOrder};
use state::account::Purpose;
use state::fold::{Code, StateTx};
use state::modules::batch::{BATCH, ID_BYTES, ITEMS_MAX, KEY_BYTES};
use state::modules::{RulesVersion, asset};
use state::operations::{Key, KeyError, Outcome, Paid};
use state::store::StoreError;
use state::submit::{End, ORDER};
use state::wire::asset::{Batch, BatchMessage, Item, Transfer};

/// Derives the key of an item from the caller's key, which other members must not learn.
const ITEM_KEY: Purpose = Purpose {
    module: asset::NAME,
    kind: "item_key",
};
/// Upper bounds for the bytes of a batch besides its items, and for the framing of an item.
const BATCH_OVERHEAD: usize = 512;
const ITEM_OVERHEAD: usize = 4;

impl Member {
    /// Queues an order. The returned future sends the order, and its outcome is stored under `key`. A returned rejection
    /// is final.
    pub fn send_order(&self, item: Item, key: Option<Key>) -> BoxFuture<'_, Result<Code, MemberError>> {
        let random = || Bytes::copy_from_slice(&rand::random::<[u8; KEY_BYTES]>());
        let item = Item {
            key: key.as_ref().map_or_else(random, |key| self.item_key(key)),
            ..item
        };
        // An order that the orderers reject cannot be cancelled, and would block the account.
        if item.encoded_len() + ITEM_OVERHEAD > self.items_bytes_max() {
            return Box::pin(async { Ok(Code::Bad) });
        }
        let has_key = key.as_ref().inspect(|key| note_paid(key, &item)).is_some();
        // Such an order must not be queued, because it could then fail.
        if has_key && self.0.submitter.resembles_lost_order(&item).unwrap_or(false) {
            return Box::pin(async { Err(MemberError::Lost) });
        }
        let ticket = Ticket::new(self, OpenOrder::of_item(&item), key, Some(item.clone()));
        Box::pin(self.send_item(ticket, item, has_key))
    }

    async fn send_item(
        &self,
        mut ticket: Ticket<'_>,
        item: Item,
        has_key: bool,
    ) -> Result<Code, MemberError> {
        loop {
            let _turn = match ticket.turn().await.map_err(|error| self.unsent(error, has_key))? {
                Turn::Own(turn) => turn,
                Turn::HandedOver(Handover::Ended(end)) => {
                    return OrderResult::from_end(end.noted())?.final_code();
                }
                Turn::HandedOver(Handover::InBatch(id, batch)) => {
                    let end = self.0.submitter.wait_for_item(batch, item.key);
                    return self.wait_for_order(&id, end).await?.final_code();
                }
            };
            let is_batched = self.0.replica.position().borrow().rules >= RulesVersion::V4;
            if item.issue().is_none() {
                self.void_before_order().await?;
            }
            // The numbers are read before the check. A lost order that the check misses then takes this order's number.
            let next = |state: &StateTx<'_>| {
                (
                    asset::next_order(state, self.account()),
                    item.next_number(state, self.account()),
                )
            };
            let (batch_number, single_number) = self.0.replica.read(next)?;
            self.0.submitter.find_lost_orders(self.account()).await?;
            if is_batched {
                self.submit_batch(batch_number)?;
            } else if let Some(end) = self.earlier_end(&item, has_key)? {
                return OrderResult::from_end(end.noted())?.final_code();
            } else {
                return self.send_single(&ticket, &item, single_number).await;
            }
        }
    }

    /// Until the agent has caught up, it cannot rule out that a later copy of its records has used a key.
    fn unsent(&self, error: MemberError, has_key: bool) -> MemberError {
        if has_key && !self.0.submitter.knows_numbers() {
            return MemberError::Open(
                "the agent has not caught up with the channel since its start".to_owned(),
            );
        }
        error
    }

    /// Hands the oldest waiting items over to the submitter. The caller must have the turn.
    fn submit_batch(&self, number: u64) -> Result<(), MemberError> {
        let mut batch = Batch {
            number,
            ..Batch::default()
        };
        let (mut capacity, mut entries, mut operations) = (self.items_bytes_max(), Vec::new(), Vec::new());
        let mut queue = self.0.queue.lock();
        for (entry, item) in queue.waiting_items().take(ITEMS_MAX) {
            if let Some(end) = self.earlier_end(&item, entry.key.is_some())? {
                entry.hand_over(Handover::Ended(end));
                continue;
            }
            capacity = match capacity.checked_sub(item.encoded_len() + ITEM_OVERHEAD) {
                Some(rest) => rest,
                None if entries.is_empty() => {
                    entry.hand_over(Handover::Ended(End::TakenBack)); // the channel has lowered its size limit
                    continue;
                }
                None => break,
            };
            if item.issue().is_some() {
                batch.sender.clone_from(&self.0.organisation);
            }
            operations.extend(entry.key.clone().map(|key| (item.key.clone(), key)));
            batch.items.push(item);
            entries.push(entry);
        }
        if !entries.is_empty() {
            let id = format!("{ORDER}{}", batch.number);
            let order = self.sign_order(BATCH, &batch);
            let pending =
                self.0
                    .submitter
                    .submit_batch(&id, &BatchMessage { batch: Some(order) }, operations);
            for entry in entries {
                entry.hand_over(Handover::InBatch(id.clone(), pending.clone()));
            }
        }
        Ok(())
    }

    /// Returns the end of an item that lost records have sent, or may have sent.
    fn earlier_end(&self, item: &Item, has_key: bool) -> Result<Option<End>, MemberError> {
        Ok(match self.0.submitter.item_result(&item.key)? {
            Some((result, true)) => Some(End::InBlock(result)),
            Some((_, false)) => Some(End::Undetermined),
            None => (has_key && self.0.submitter.resembles_lost_order(item)?).then_some(End::Undetermined),
        })
    }

    /// Returns the outcome that the blocks show for a key which the records lack.
    pub fn outcome_in_blocks(&self, key: &Key) -> Result<Option<Outcome>, KeyError> {
        let item_key = self.item_key(key);
        if let Some(item) = self.0.submitter.item(&item_key)? {
            note_paid(key, &item);
        }
        match self.0.submitter.item_result(&item_key)? {
            Some(((code, receipt), true)) => Ok(Some(Outcome::from_code(code, Some(receipt), None))),
            Some((_, false)) => Err(KeyError::OtherArguments(key.name().to_owned())),
            None => Ok(None),
        }
    }

    /// Corrects the stored outcome of a key that was cancelled before an old copy of the records had caught up.
    pub fn corrected(&self, name: &str, stored: Outcome) -> Result<Outcome, StoreError> {
        if !matches!(stored, Outcome::Failed { code: None, .. }) {
            return Ok(stored);
        }
        let result = self.0.submitter.item_result(&self.key_secret(name))?;
        Ok(result.map_or(stored, |((code, receipt), _)| {
            Outcome::from_code(code, Some(receipt), None)
        }))
    }

    /// After a restore, waits until the agent knows which orders the lost records have sent. No key may fail earlier.
    pub async fn until_keys_are_known(&self) -> Result<(), MemberError> {
        if self.0.submitter.is_restored()? {
            let _turn = self.turn().await?;
            self.0.submitter.find_lost_orders(self.account()).await?;
        }
        Ok(())
    }

    /// Stops treating unused keys as possible repetitions of the operations whose keys are lost.
    pub async fn confirm_reconciled(&self) -> Result<(), MemberError> {
        let _turn = self.turn().await?;
        self.0.submitter.find_lost_orders(self.account()).await?;
        Ok(self.0.submitter.keys().forget_lost().await?)
    }

    /// Returns a secret that starts with the ID of the item for this key.
    pub(super) fn key_secret(&self, name: &str) -> [u8; 32] {
        self.0
            .key
            .derive(ITEM_KEY, self.0.replica.channel(), name.as_bytes())
    }

    fn item_key(&self, key: &Key) -> Bytes {
        let secret = self.key_secret(key.name());
        let checksum = Sha256::new()
            .chain_update(secret)
            .chain_update(key.arguments())
            .finalize();
        [&secret[..ID_BYTES], &checksum[..KEY_BYTES - ID_BYTES]]
            .concat()
            .into()
    }

    fn items_bytes_max(&self) -> usize {
        self.message_bytes_max()
            .saturating_sub(BATCH_OVERHEAD + self.0.organisation.len())
    }
}

/// Stores the recipient with the key, because the name by which the caller knows it may change owners.
fn note_paid(key: &Key, item: &Item) {
    let transfer = (item.r#type == asset::TRANSFER.kind).then(|| Transfer::decode(item.body.clone()));
    let (payee, asset, amount) = match (item.issue(), transfer) {
        (Some(issue), _) => (issue.account, issue.asset, issue.amount),
        (None, Some(Ok(transfer))) => (transfer.to, transfer.asset, transfer.amount),
        _ => return,
    };
    key.set_paid(Paid { payee, asset, amount });
}
