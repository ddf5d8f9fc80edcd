//! Pending orders of this member's account.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::MutexGuard;
use tokio::time::timeout;

use super::queue::{Withdrawal, cancelled};
use super::rejections::{VOID, replayable};
use super::{Member, MemberError};
use state::account::Account;
use state::fold::Code;
use state::modules::batch::items_in;
use state::modules::{asset, relay};
use state::operations::{KEY_ID, Outcome};
use state::store::StoreError;
use state::submit::{End, ISSUE, ORDER, OpenMessage};
use state::wire::asset::{Item, Redemption, Transfer};

/// How long a caller waits for the block. Longer than orderers usually need to elect a leader or restart.
pub(super) const RESULT_TIMEOUT: Duration = Duration::from_mins(3);

/// The result of an order that is in a block.
pub(super) enum OrderResult {
    Final(Code),
    /// The order was rejected, but a copy can still be executed.
    Replayable(Code),
}

impl OrderResult {
    pub(super) fn from_end(end: End) -> Result<Self, MemberError> {
        match end {
            End::InBlock((code, _)) => Ok(Self::Final(code)),
            End::Replayable(code, _) => Ok(Self::Replayable(code)),
            End::Undetermined => Err(MemberError::Lost),
            End::TakenBack => Err(cancelled()),
            End::Interrupted(error) => Err(error.into()),
        }
    }

    pub(super) fn final_code(self) -> Result<Code, MemberError> {
        match self {
            Self::Final(code) => Ok(code),
            Self::Replayable(code) => Err(replayable(code)),
        }
    }
}

/// An order that is not in a block yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenOrder {
    /// The id to pass to [`Member::take_back`].
    pub id: String,
    /// `issue`, `transfer`, `redeem`, or the name of a module.
    pub kind: String,
    /// Name of the asset.
    pub asset: String,
    /// Amount, in the asset's unit.
    pub amount: u64,
    /// The recipient.
    pub to: String,
    /// The sender's note.
    pub note: String,
    /// Whether an orderer may have received the order, in which case it cannot be cancelled.
    pub may_be_ordered: bool,
    /// Human-readable reason why the order is pending.
    pub waits_for: String,
}

impl OpenOrder {
    pub(super) fn of_kind(kind: &str) -> Self {
        Self {
            id: String::new(),
            kind: kind.to_owned(),
            asset: String::new(),
            amount: 0,
            to: String::new(),
            note: String::new(),
            may_be_ordered: false,
            waits_for: String::new(),
        }
    }

    pub(super) fn of_item(item: &Item) -> Self {
        let (asset, amount, to, note) = if let Some(issue) = item.issue() {
            (
                issue.asset,
                issue.amount,
                account_text(&issue.account),
                String::new(),
            )
        } else if item.r#type == asset::TRANSFER.kind {
            let transfer: Transfer = body(item);
            (
                transfer.asset,
                transfer.amount,
                account_text(&transfer.to),
                transfer.note,
            )
        } else if item.r#type == asset::REDEEM.kind {
            let redemption: Redemption = body(item);
            (redemption.asset, redemption.amount, redemption.to, String::new())
        } else {
            return Self::of_kind(relay::NAME);
        };
        Self {
            asset,
            amount,
            to,
            note,
            ..Self::of_kind(&item.r#type)
        }
    }

    /// Returns the orders in a message.
    fn from_message(open: &OpenMessage, last_error: Option<&str>) -> Vec<Self> {
        let Some(id) = std::str::from_utf8(&open.key).ok().filter(|id| is_order(id)) else {
            return Vec::new();
        };
        let waits_for = match (&open.refusal, last_error) {
            (Some(refusal), _) => format!("the orderers rejected the order: {refusal}"),
            (None, Some(last_error)) => format!("the agent cannot follow the channel: {last_error}"),
            (None, None) if open.may_be_ordered => "the order was sent, but is not in a block yet".to_owned(),
            (None, None) => "no orderer has accepted the order yet".to_owned(),
        };
        let mut orders: Vec<_> = items_in(&open.module, &open.data)
            .iter()
            .map(Self::of_item)
            .collect();
        if orders.is_empty() {
            orders.push(Self::of_kind(&open.module));
        }
        let pending = |order| Self {
            id: id.to_owned(),
            may_be_ordered: open.may_be_ordered,
            waits_for: waits_for.clone(),
            ..order
        };
        orders.into_iter().map(pending).collect()
    }
}

fn is_order(id: &str) -> bool {
    id.starts_with(ORDER) || id.starts_with(ISSUE)
}

fn account_text(account: &[u8]) -> String {
    Account::from_bytes(account).map_or_else(|_| String::new(), |account| account.to_string())
}

fn body<B: prost::Message + Default>(item: &Item) -> B {
    B::decode(item.body.clone()).unwrap_or_default() // this agent encoded it
}

impl Member {
    /// Returns the orders that are not in a block yet, oldest first, including those whose callers are gone.
    pub fn open_orders(&self) -> Vec<OpenOrder> {
        // The lock prevents a gap while an order moves from the queue to the submitter.
        let queue = self.0.queue.lock();
        let last_error = self.0.replica.position().borrow().trouble.clone();
        let open = self.0.submitter.open();
        let orders = open
            .iter()
            .flat_map(|open| OpenOrder::from_message(open, last_error.as_deref()));
        orders.chain(queue.waiting(self.queue_waits_for())).collect()
    }

    fn queue_waits_for(&self) -> String {
        match self.0.submitter.numbers_wait_for() {
            Some(closed) => closed.to_string(),
            None => "an earlier order from this account is still pending".to_owned(),
        }
    }

    /// Cancels an order that has never left the agent. Returns false if it is in a block or may still be ordered, even
    /// by an orderer that has rejected it.
    pub async fn take_back(&self, id: &str) -> bool {
        let name = id.strip_prefix(KEY_ID);
        let keys = self.0.submitter.keys();
        let queued = self.0.queue.lock().withdraw(id, name);
        let submission = match (queued, name) {
            (Some(Withdrawal::Removed(entry)), _) => {
                let Some(key) = &entry.key else {
                    return true;
                };
                return key.finish(&Outcome::cancelled()).await.is_ok();
            }
            (Some(Withdrawal::Submitted(submission)), _) => submission,
            (None, Some(name)) => match self.0.submitter.message_of(name) {
                Some(message) => String::from_utf8_lossy(&message).into_owned(),
                None if self.may_be_lost(name).unwrap_or(true) => return false,
                None => return keys.cancel_unused(name).await.unwrap_or(false),
            },
            (None, None) => id.to_owned(),
        };
        self.take_back_submitted(&submission).await
    }

    /// Whether lost records may have used this key.
    fn may_be_lost(&self, name: &str) -> Result<bool, StoreError> {
        let submitter = &self.0.submitter;
        let is_in_block = submitter.item(&self.key_secret(name))?.is_some();
        Ok(is_in_block || submitter.is_restored()? || submitter.keys().has_lost(b"")?)
    }

    async fn take_back_submitted(&self, id: &str) -> bool {
        let is_taken = is_order(id) && self.0.submitter.take_back(id.as_bytes()).await;
        if is_taken && id.starts_with(ORDER) && !id.ends_with(VOID) {
            let _ = self.set_exposed(None).await; // on failure, the order's number is merely voided later
        }
        is_taken
    }

    /// Returns whether this account has appeared on the channel or as a partner. An unseen account may have no owner.
    pub fn has_seen(&self, account: Account) -> Result<bool, MemberError> {
        let is_known = account == self.account() || self.0.payments.has_met(account);
        Ok(is_known || self.0.replica.read(|state| asset::is_known(state, account))?)
    }

    /// Serializes orders, because each needs the next sequence number. Waits for all earlier orders, even those whose
    /// callers are gone.
    pub(super) async fn turn(&self) -> Result<MutexGuard<'_, ()>, MemberError> {
        let turn = timeout(RESULT_TIMEOUT, self.0.orders.lock()).await;
        let turn = turn.map_err(|_| MemberError::Behind("other orders are already queued".to_owned()))?;
        self.wait_for_earlier(ORDER).await?;
        self.wait_for_earlier(ISSUE).await?;
        self.wait_for_numbers().await?;
        Ok(turn)
    }

    /// Waits, with a timeout, until no order whose key starts with `begin` is pending.
    async fn wait_for_earlier(&self, begin: &str) -> Result<(), MemberError> {
        let earlier = self.0.submitter.wait_for_all(begin.as_bytes());
        timeout(RESULT_TIMEOUT, earlier).await.map_err(|_| {
            let open = self.open_orders().into_iter();
            let mut open = open.filter(|open| open.id.starts_with(begin));
            MemberError::Behind(open.next().map_or_else(String::new, |open| open.waits_for))
        })
    }

    /// Waits, with a timeout, until the next order number is known.
    async fn wait_for_numbers(&self) -> Result<(), MemberError> {
        let known = timeout(RESULT_TIMEOUT, self.0.submitter.until_numbers_are_known()).await;
        let late = |_| MemberError::TakenBack(format!("it timed out: {}", self.queue_waits_for()));
        Ok(known.map_err(late)??)
    }

    /// Waits for the result code of the order with this key. On timeout, cancels the order if it has never left the
    /// agent.
    pub(super) async fn wait_for_order(
        &self,
        key: &str,
        submitted: BoxFuture<'_, End>,
    ) -> Result<OrderResult, MemberError> {
        if let Ok(end) = timeout(RESULT_TIMEOUT, submitted).await {
            return OrderResult::from_end(end);
        }
        let open = self.open_orders().into_iter().find(|open| open.id == key);
        let why = open.map_or_else(String::new, |open| open.waits_for);
        if self.take_back_submitted(key).await {
            Err(MemberError::TakenBack(format!("it timed out: {why}")))
        } else {
            Err(MemberError::Open(why))
        }
    }
}
