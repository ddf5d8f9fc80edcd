//! Orders, whose result comes from the state: an order ends when its number is consumed, in whichever envelope.

use protos::TxId;

use super::{End, ISSUE, ORDER, Progress, Submitter};
use crate::fold::Code;
use crate::modules::rejections::order_in;
use crate::modules::{RulesVersion, asset};
use crate::operations::Outcome;
use crate::receipt::Receipt;
use crate::wire::replica::Submission;

/// Returns the order number in a submission key.
fn order_number(key: &[u8]) -> Option<u64> {
    let suffix = str::from_utf8(key).ok()?.strip_prefix(ORDER)?;
    suffix.split('/').next()?.parse().ok()
}

/// Returns the asset's name and the issue number in a submission key.
fn issue_number(key: &[u8]) -> Option<(&str, u64)> {
    let (name, number) = str::from_utf8(key).ok()?.strip_prefix(ISSUE)?.rsplit_once('/')?;
    Some((name, number.parse().ok()?))
}

impl Submitter {
    /// Sends a message until it has a result.
    pub(super) async fn send(&self, key: &[u8], mut submission: Submission, progress: &Progress) -> End {
        let sending = self.send_until_seen(key, &mut submission, progress);
        let Some(number) = order_number(key) else {
            let first = sending.await;
            // Read before the outcome, so that the outcome includes a copy that has consumed the number.
            let is_consumed = issue_number(key).map(|(name, number)| self.is_issue_consumed(name, number));
            // The copies are looked up one by one, so a block with two of them may have arrived in between.
            let own = self.outcome(&submission).unwrap_or(first);
            let holds_for_all_copies = is_consumed.is_none_or(|is_consumed| match own.0 {
                Code::Ok | Code::Bad => true,
                // An import or a restore loses the outcome of the copy that consumed the number.
                Code::OldNumber => !progress.is_resumed,
                // Otherwise the channel records only the rejected envelope, and a later setup may accept another copy.
                _ => is_consumed || submission.earlier_tx_ids.is_empty(),
            });
            if !holds_for_all_copies {
                return End::Undetermined;
            }
            return End::InBlock(own);
        };
        tokio::select! {
            biased;
            () = self.until_consumed(number) => {}
            // A rejection that is not final leaves the number unused.
            own = sending => if own.0 != Code::OldNumber && !self.0.replica.is_consumed(number) {
                return End::InBlock(own);
            }
        }
        let own = self.outcome(&submission);
        let executed = own.filter(|(code, _)| *code == Code::Ok);
        let result =
            executed.or_else(|| self.order_result(number, progress, own.map(|(_, receipt)| receipt)));
        if result.is_none() {
            tracing::warn!(
                "order {number} has ended with an unknown result; check the balance before repeating it"
            );
        }
        result.map_or(End::Undetermined, End::InBlock)
    }

    /// Returns what the end of an order or issuance proves about it.
    pub(super) fn order_outcome(&self, key: &[u8], end: &End) -> Outcome {
        let is_final = match order_number(key) {
            Some(number) => self.0.replica.is_consumed(number),
            None => self.0.replica.position().borrow().rules >= RulesVersion::V3,
        };
        match *end {
            End::InBlock((Code::Ok, receipt)) => Outcome::Done(Some(receipt)),
            End::InBlock((code, _)) if is_final => Outcome::Failed {
                code: Some(code),
                reason: String::new(),
            },
            End::TakenBack => Outcome::cancelled(),
            End::InBlock(_) | End::Undetermined | End::Interrupted(_) => Outcome::Undecided(
                "the agent cannot determine the order's outcome; check the statement and the balance"
                    .to_owned(),
            ),
        }
    }

    fn is_issue_consumed(&self, name: &str, number: u64) -> bool {
        let next = self.0.replica.read(|state| asset::next_issue(state, name));
        next.is_ok_and(|next| next > number)
    }

    async fn until_consumed(&self, number: u64) {
        let mut position = self.0.replica.position();
        while !self.0.replica.is_consumed(number) {
            if position.changed().await.is_err() {
                return std::future::pending().await; // the agent is stopping
            }
        }
    }

    /// Compares an order with the message that consumed its number. `own` is the receipt of the agent's envelope.
    fn order_result(&self, number: u64, order: &Progress, own: Option<Receipt>) -> Option<(Code, Receipt)> {
        let consumed = self.0.replica.consumed_by(number)?;
        let receipt = Receipt {
            tx_id: TxId::from_bytes(consumed.tx_id.as_ref().try_into().ok()?),
            block: consumed.block,
        };
        if (&consumed.module, &consumed.data) != (&order.module, &order.data) {
            // Version 1 and custom modules may accept another encoding of the same order.
            let decode = |module, data| Some(order_in(module, data, RulesVersion::V1)?.1);
            let sent = decode(&order.module, &order.data)?;
            if Some(sent) != decode(&consumed.module, &consumed.data) {
                return Some((Code::OldNumber, receipt));
            }
        }
        // A replica that is still catching up supplies an old number, which an identical earlier order may have had.
        let start_height = order
            .extension
            .start_height
            .or(self.0.start_height.get().copied());
        let is_recent = start_height.is_some_and(|height| consumed.block >= height);
        let code = Code::from_number(consumed.code.try_into().ok()?)?;
        (is_recent || own == Some(receipt)).then_some((code, receipt))
    }

    /// Records the height at which the replica has all blocks from before this start.
    pub(super) async fn note_start_height(self) {
        self.0.replica.catch_up(&self.0.client).await;
        self.0
            .start_height
            .get_or_init(|| self.0.replica.position().borrow().height);
    }
}
