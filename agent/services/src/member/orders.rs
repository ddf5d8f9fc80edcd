//! Pending orders of this member's account.

use std::time::Duration;

use futures::future::BoxFuture;
use prost::Message as _;
use tokio::sync::MutexGuard;
use tokio::time::timeout;

use super::queue::{Queue, Withdrawal, cancelled};
use super::rejections::VOID;
use super::{Member, MemberError};
use state::account::Account;
use state::fold::Code;
use state::modules::asset;
use state::operations::{KEY_ID, Outcome, Pending};
use state::submit::{End, ISSUE, ORDER, OpenMessage};
use state::wire::asset::asset_message::Kind;
use state::wire::asset::{AssetMessage, Issue, Order, Redemption, Transfer};

/// How long a caller waits for the block. Longer than orderers usually need to elect a leader or restart.
pub(super) const RESULT_TIMEOUT: Duration = Duration::from_mins(3);

/// The result of an order that is in a block.
pub(super) enum OrderResult {
    Final(Code),
    /// The order was rejected, but a copy can still be executed.
    Replayable(Code),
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

    /// Returns `None` if the message is not an order.
    fn from_message(open: &OpenMessage, last_error: Option<&str>) -> Option<Self> {
        let id = std::str::from_utf8(&open.key).ok()?;
        if !is_order(id) {
            return None;
        }
        let waits_for = match (&open.refusal, last_error) {
            (Some(refusal), _) => format!("the orderers rejected the order: {refusal}"),
            (None, Some(last_error)) => format!("the agent cannot follow the channel: {last_error}"),
            (None, None) if open.may_be_ordered => "the order was sent, but is not in a block yet".to_owned(),
            (None, None) => "no orderer has accepted the order yet".to_owned(),
        };
        let other = Self {
            id: id.to_owned(),
            may_be_ordered: open.may_be_ordered,
            waits_for,
            ..Self::of_kind(&open.module)
        };
        let message = AssetMessage::decode(open.data.clone()).ok();
        let kind = message.filter(|_| open.module == asset::NAME);
        Some(match kind.and_then(|message| message.kind) {
            Some(Kind::Issue(Issue {
                asset,
                account,
                amount,
                ..
            })) => Self {
                kind: "issue".to_owned(),
                asset,
                amount,
                to: account_text(&account),
                ..other
            },
            Some(Kind::Transfer(order)) => {
                let Transfer {
                    to,
                    asset,
                    amount,
                    note,
                    ..
                } = body(&order);
                Self {
                    kind: "transfer".to_owned(),
                    asset,
                    amount,
                    to: account_text(&to),
                    note,
                    ..other
                }
            }
            Some(Kind::Redeem(order)) => {
                let Redemption {
                    asset, amount, to, ..
                } = body(&order);
                Self {
                    kind: "redeem".to_owned(),
                    asset,
                    amount,
                    to,
                    ..other
                }
            }
            None => other,
        })
    }
}

fn is_order(id: &str) -> bool {
    id.starts_with(ORDER) || id.starts_with(ISSUE)
}

fn account_text(account: &[u8]) -> String {
    Account::from_bytes(account).map_or_else(|_| String::new(), |account| account.to_string())
}

fn body<B: prost::Message + Default>(order: &Order) -> B {
    B::decode(order.body.clone()).unwrap_or_default() // this agent encoded it
}

impl Member {
    /// Returns the orders that are not in a block yet, oldest first, including those whose callers are gone.
    pub fn open_orders(&self) -> Vec<OpenOrder> {
        self.open_orders_with(&self.0.queue.lock(), Pending::All)
    }

    pub(super) fn open_orders_with(&self, queue: &Queue, among: Pending) -> Vec<OpenOrder> {
        let last_error = self.0.replica.position().borrow().trouble.clone();
        let open = self.0.submitter.open(among);
        let orders = open
            .iter()
            .filter_map(|open| OpenOrder::from_message(open, last_error.as_deref()));
        orders
            .chain(queue.waiting(self.queue_waits_for(), among))
            .collect()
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
            (None, Some(name)) => match keys.slot(name) {
                Some(slot) => String::from_utf8_lossy(&slot).into_owned(),
                None => return keys.cancel_unused(name).await.unwrap_or(false),
            },
            (None, None) => id.to_owned(),
        };
        self.take_back_submitted(&submission).await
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

    /// Serializes orders, because each needs the next sequence number.
    pub(super) async fn turn(&self) -> Result<MutexGuard<'_, ()>, MemberError> {
        let turn = timeout(RESULT_TIMEOUT, self.0.orders.lock()).await;
        turn.map_err(|_| MemberError::Behind("other orders are already queued".to_owned()))
    }

    /// Waits, with a timeout, until no order whose key starts with `begin` is pending.
    pub(super) async fn wait_for_earlier(&self, begin: &str) -> Result<(), MemberError> {
        let earlier = self.0.submitter.wait_for_all(begin.as_bytes());
        timeout(RESULT_TIMEOUT, earlier).await.map_err(|_| {
            let open = self.open_orders().into_iter();
            let mut open = open.filter(|open| open.id.starts_with(begin));
            MemberError::Behind(open.next().map_or_else(String::new, |open| open.waits_for))
        })
    }

    /// Waits, with a timeout, until the next order number is known.
    pub(super) async fn wait_for_numbers(&self) -> Result<(), MemberError> {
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
        match timeout(RESULT_TIMEOUT, submitted).await {
            Ok(End::InBlock((code, _))) => Ok(OrderResult::Final(code)),
            Ok(End::Replayable(code, _)) => Ok(OrderResult::Replayable(code)),
            Ok(End::Undetermined) => {
                let unknown = "the agent has lost the records that show its result";
                Err(MemberError::Open(unknown.to_owned()))
            }
            Ok(End::TakenBack) => Err(cancelled()),
            Ok(End::Interrupted(error)) => Err(error.into()),
            Err(_) => {
                let open = self.open_orders().into_iter().find(|open| open.id == key);
                let why = open.map_or_else(String::new, |open| open.waits_for);
                if self.take_back_submitted(key).await {
                    Err(MemberError::TakenBack(format!("it timed out: {why}")))
                } else {
                    Err(MemberError::Open(why))
                }
            }
        }
    }
}
