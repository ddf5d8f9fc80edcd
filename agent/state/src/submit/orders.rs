//! Decides orders and issuances. Their result comes from the state: it is final once their number is consumed, in
//! whichever envelope.

use bytes::Bytes;
use prost::Message as _;

use super::{End, ISSUE, ORDER, Progress, Submitter};
use crate::fold::{Code, Writes};
use crate::modules::rejections::order_in;
use crate::modules::{RulesVersion, batch, clock};
use crate::operations::{Key, Outcome};
use crate::receipt::{self, Receipt};
use crate::replica::gate::{Closed, probe_message};
use crate::replica::orders::{ConsumedNumber, Number};
use crate::store::{StoreError, retry_read};
use crate::wire::replica::Submission;

/// The facts by which an order is recognised in the message that consumes its number.
#[derive(Clone, PartialEq, prost::Message)]
struct SentOrder {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(string, tag = "2")]
    module: String,
    #[prost(bytes = "bytes", tag = "3")]
    data: Bytes,
    #[prost(bytes = "bytes", repeated, tag = "4")]
    tx_ids: Vec<Bytes>,
    #[prost(uint64, optional, tag = "5")]
    start_height: Option<u64>,
    /// A resumed record may be an old copy, which lacks some transaction IDs.
    #[prost(bool, tag = "6")]
    is_resumed: bool,
    /// Set instead of the other facts for an item of a batch.
    #[prost(bytes = "bytes", tag = "7")]
    item_key: Bytes,
}

impl SentOrder {
    fn new(key: &[u8], submission: Submission, progress: &Progress) -> Self {
        Self {
            key: key.to_vec(),
            module: submission.module,
            data: submission.data,
            tx_ids: [submission.earlier_tx_ids, vec![submission.tx_id]].concat(),
            start_height: progress.extension.start_height,
            is_resumed: progress.is_resumed,
            item_key: Bytes::new(),
        }
    }
}

/// Returns the number in a submission key.
pub(super) fn number_in(key: &[u8]) -> Option<Number<'_>> {
    let key = str::from_utf8(key).ok()?;
    if let Some(suffix) = key.strip_prefix(ORDER) {
        return Some(Number::Order(suffix.split('/').next()?.parse().ok()?));
    }
    let (name, number) = key.strip_prefix(ISSUE)?.rsplit_once('/')?;
    Some(Number::Issue(name, number.parse().ok()?))
}

impl End {
    /// Makes the receipt available to [`of_submission`](crate::receipt::of_submission).
    #[must_use]
    pub fn noted(self) -> Self {
        if let Self::InBlock((_, receipt)) = self {
            receipt::note_submission(receipt);
        }
        self
    }

    /// Records this end under the key of its operation. `writes` must also delete the message.
    pub(super) fn record(&self, operation: &Key, writes: &mut Writes) {
        let outcome = match self {
            Self::InBlock((code, receipt)) => Outcome::from_code(*code, Some(*receipt), None),
            Self::Replayable(_, order) => return operation.defer(order.clone(), writes),
            Self::Undetermined => Outcome::Lost,
            Self::TakenBack => Outcome::cancelled(),
            // The message could not be stored, so it was never sent.
            Self::Interrupted(error) => Outcome::failed(error),
        };
        operation.decide(&outcome, writes);
    }
}

impl Submitter {
    /// Sends a message until it has a result.
    pub(super) async fn send(&self, key: &[u8], mut submission: Submission, progress: &Progress) -> End {
        let sending = self.send_until_seen(key, &mut submission, progress);
        let Some(number) = number_in(key) else {
            let first = sending.await;
            // The copies are looked up one by one, so a block with two of them may have arrived in between.
            let outcome = retry_read(|| self.outcome(&submission)).await;
            return End::InBlock(outcome.unwrap_or(first));
        };
        // Lost records may have cancelled the order, so only the blocks can decide it.
        if progress.is_resumed && retry_read(|| self.is_restored()).await {
            self.0.replica.gate().synced().await;
            if !self.is_consumed(number).await {
                return undetermined(key);
            }
        }
        let unconsumed = tokio::select! {
            biased;
            () = self.until_consumed(number) => None,
            own = sending => (!self.is_consumed(number).await).then_some(own),
        };
        if let Some(executed @ (Code::Ok, _)) = retry_read(|| self.outcome(&submission)).await {
            return End::InBlock(executed);
        }
        let order = SentOrder::new(key, submission, progress);
        match unconsumed {
            Some(own) if self.is_final_without_number(number, own.0, &order) => End::InBlock(own),
            Some((code, _)) => End::Replayable(code, order.encode_to_vec().into()),
            None => retry_read(|| self.order_result(number, &order))
                .await
                .map_or_else(|| undetermined(key), End::InBlock),
        }
    }

    /// Returns the end of an item, given the end of its batch `key`. An empty `item_key` stands for a single message.
    pub(super) async fn end_of_item(&self, key: &[u8], item_key: &Bytes, end: &End) -> End {
        if item_key.is_empty() {
            return end.clone();
        }
        match (retry_read(|| self.item_result(item_key)).await, end) {
            (Some((result, true)), _) => End::InBlock(result),
            (Some((_, false)), _) | (None, End::InBlock((Code::Ok, _))) => End::Undetermined,
            (None, End::Replayable(code, _)) => {
                let item = SentOrder {
                    key: key.to_vec(),
                    item_key: item_key.clone(),
                    ..SentOrder::default()
                };
                End::Replayable(*code, item.encode_to_vec().into())
            }
            (None, end) => end.clone(),
        }
    }

    /// Returns the current outcome of an order that has ended as [`End::Replayable`].
    pub fn replay_outcome(&self, order: Bytes) -> Outcome {
        let order = SentOrder::decode(order).unwrap_or_default();
        self.try_replay_outcome(&order)
            .unwrap_or_else(|error| Outcome::Undecided(error.to_string()))
    }

    fn try_replay_outcome(&self, order: &SentOrder) -> Result<Outcome, StoreError> {
        let Some(number) = number_in(&order.key) else {
            return Ok(Outcome::Lost);
        };
        if !self.0.replica.is_consumed(number)? {
            let reason =
                "the order was rejected, but a copy can be executed until another order takes its number";
            return Ok(Outcome::Undecided(reason.to_owned()));
        }
        let result = self.order_result(number, order)?;
        Ok(result.map_or(Outcome::Lost, |(code, receipt)| {
            Outcome::from_code(code, Some(receipt), None)
        }))
    }

    /// Whether a rejection that has left the number unused is final. The channel records only the rejected envelope of
    /// an issuance, and a later setup may accept another copy.
    fn is_final_without_number(&self, number: Number<'_>, code: Code, order: &SentOrder) -> bool {
        matches!(number, Number::Issue(..))
            && self.0.replica.position().borrow().rules >= RulesVersion::V3
            && (code == Code::Bad || order.tx_ids.len() == 1)
    }

    pub(super) async fn is_consumed(&self, number: Number<'_>) -> bool {
        retry_read(|| self.0.replica.is_consumed(number)).await
    }

    async fn until_consumed(&self, number: Number<'_>) {
        let mut position = self.0.replica.position();
        while !self.is_consumed(number).await {
            if position.changed().await.is_err() {
                return std::future::pending().await; // the agent is stopping
            }
        }
    }

    /// Compares an order with the message that consumed its number. Returns `None` if the records do not suffice.
    fn order_result(
        &self,
        number: Number<'_>,
        order: &SentOrder,
    ) -> Result<Option<(Code, Receipt)>, StoreError> {
        if !order.item_key.is_empty()
            && let Some((result, is_same)) = self.item_result(&order.item_key)?
        {
            return Ok(is_same.then_some(result));
        }
        let consumed = self.0.replica.consumed_by(number)?;
        Ok(consumed.and_then(|consumed| Self::compare_with_consumer(number, order, &consumed)))
    }

    fn compare_with_consumer(
        number: Number<'_>,
        order: &SentOrder,
        consumed: &ConsumedNumber,
    ) -> Option<(Code, Receipt)> {
        let is_identical = (&consumed.module, &consumed.data) == (&order.module, &order.data);
        // Version 1 and custom modules may accept another encoding of the same order.
        let decode = |module, data| Some(order_in(module, data, RulesVersion::V1)?.1);
        let is_batch = !order.item_key.is_empty() || batch::order_in(&order.module, &order.data).is_some();
        let is_own = match number {
            _ if is_identical && order.tx_ids.contains(&consumed.tx_id) => true,
            // Only the key of an item shows its result.
            _ if is_batch || !consumed.item_key.is_empty() => false,
            Number::Issue(..) if is_identical && order.is_resumed => return None,
            Number::Issue(..) => false,
            Number::Order(_) => {
                let is_same = is_identical
                    || Some(decode(&order.module, &order.data)?) == decode(&consumed.module, &consumed.data);
                // A stored order may have been numbered while catching up, so an identical earlier order may have the number.
                is_same && consumed.block >= order.start_height?
            }
        };
        let (code, receipt) = consumed.result()?;
        Some((if is_own { code } else { Code::OldNumber }, receipt))
    }

    /// Records the height at which a probe proves that the replica has all blocks from before this start.
    pub(super) async fn note_start_height(self) {
        self.0.replica.gate().synced().await;
        self.set_start_height();
    }

    fn set_start_height(&self) {
        let height = || self.0.replica.position().borrow().height;
        self.0.start_height.get_or_init(height);
    }

    /// Waits until the replica has the orders of all earlier runs, so that a new order gets an unused number.
    pub async fn until_numbers_are_known(&self) -> Result<(), StoreError> {
        // The gate sends no probe until a block has activated the first setup.
        if !self.knows_numbers() {
            self.submit_unrecorded(b"first probe", clock::NAME, &probe_message())
                .await?;
            self.set_start_height();
        }
        Ok(())
    }

    pub fn knows_numbers(&self) -> bool {
        self.0.start_height.get().is_some()
    }

    /// Returns the reason why [`until_numbers_are_known`](Self::until_numbers_are_known) waits, if it does.
    pub fn numbers_wait_for(&self) -> Option<Closed> {
        (!self.knows_numbers()).then(|| self.gate().check().err())?
    }
}

fn undetermined(key: &[u8]) -> End {
    let order = key.escape_ascii();
    tracing::warn!("{order} has ended with an unknown result; check the statement and the balance");
    End::Undetermined
}
