//! Prevents rejected orders from being replayed. The channel allows such replays before rules version 3, for custom
//! modules, and for other copies of an issuance.
//!
//! ```text
//! dry run on the replica ──rejected──> not sent
//!        └──> record its number ──> send ──rejected──> consume the number with a no-op order
//! ```

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::time::timeout;

use super::orders::OrderResult;
use super::{Member, MemberError};
use state::fold::{Code, Writes};
use state::modules::{RulesVersion, asset, relay, setup};
use state::store::StoreError;
use state::submit::ORDER;
use state::wire::asset::{AssetMessage, Transfer, asset_message};
use state::wire::relay::{Offer, RelayMessage, relay_message};

/// Key of the record that stores the number of the last order sent without replay protection.
const EXPOSED: &[u8] = b"exposed order";
/// How long to wait for new blocks that may make a message valid after the replica has rejected the message.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);
/// Submission key suffix for an order that voids a rejected order.
pub(super) const VOID: &str = "/void";
const NOTE: &str = "voids a rejected order";

/// An order that only consumes its number.
enum Void {
    Transfer(AssetMessage),
    Offer(RelayMessage),
}

impl Member {
    /// Whether the rules make a rejected order for this module final.
    pub(super) fn rejections_are_final(&self, module: &str) -> bool {
        let rules = self.0.replica.position().borrow().rules;
        rules >= RulesVersion::V3 && [asset::NAME, relay::NAME].contains(&module)
    }

    /// Returns the code with which the channel would currently reject a message, if any.
    pub(super) async fn foresee_rejection(
        &self,
        module: &str,
        data: Bytes,
    ) -> Result<Option<Code>, StoreError> {
        if self.rejection(module, &data)?.is_none() {
            return Ok(None);
        }
        let caught_up = self.0.replica.catch_up(self.0.submitter.client());
        let _ = timeout(CATCH_UP_TIMEOUT, caught_up).await; // a stale rejection is safe: nothing is sent
        self.rejection(module, &data)
    }

    fn rejection(&self, module: &str, data: &Bytes) -> Result<Option<Code>, StoreError> {
        let signer = self.0.submitter.client().signer();
        let code = self
            .0
            .replica
            .dry_run(&self.0.fold, signer, module, data.clone())?;
        Ok(code.filter(|code| *code != Code::Ok))
    }

    /// Records the number of an order that is about to be sent. `None` means that it was cancelled.
    pub(super) async fn set_exposed(&self, number: Option<u64>) -> Result<(), StoreError> {
        if self.recorded_order()? == number {
            return Ok(());
        }
        let value = number.map(|number| number.encode_to_vec());
        self.0
            .store
            .write(Writes::from([(EXPOSED.to_vec(), value)]))
            .await
    }

    fn recorded_order(&self) -> Result<Option<u64>, StoreError> {
        self.0.store.read(EXPOSED)
    }

    /// Returns the number of a rejected order that any member can still replay, if there is one.
    pub fn replayable_order(&self) -> Result<Option<u64>, StoreError> {
        let Some(number) = self.recorded_order()? else {
            return Ok(None);
        };
        let is_open = self.open_orders().iter().any(|open| open.id.starts_with(ORDER));
        let is_replayable = !is_open && number == self.next_order()?;
        Ok(is_replayable.then_some(number))
    }

    /// Consumes `number`. Returns false if another order has used it, or the account has no harmless order to send.
    pub(super) async fn void(&self, number: u64) -> Result<bool, MemberError> {
        let key = format!("{ORDER}{number}{VOID}");
        let submitter = &self.0.submitter;
        let order = match self.void_order(number)? {
            Some(Void::Transfer(message)) => submitter.submit_order(&key, asset::NAME, &message, None),
            Some(Void::Offer(message)) => submitter.submit_order(&key, relay::NAME, &message, None),
            None => return Ok(false),
        };
        match self.wait_for_order(&key, order).await {
            Ok(OrderResult::Final(code)) => Ok(code != Code::OldNumber),
            // Only the voiding order has ended. The rejected order can still be replayed.
            Ok(OrderResult::Replayable(_)) | Err(MemberError::TakenBack(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Builds a transfer to the account itself or, if it has no funds, the withdrawal of an offer that was never made.
    /// From version 3, the transfer has amount zero and its rejection consumes the number.
    fn void_order(&self, number: u64) -> Result<Option<Void>, StoreError> {
        let account = self.account();
        let is_final = self.rejections_are_final(asset::NAME);
        let (owned, unoffered) = self.0.replica.read(|state| {
            let mut assets = setup::current(state).assets.into_iter().map(|asset| asset.name);
            let mut services = relay::services(state, 100).into_iter().map(|(name, _)| name);
            (
                assets.find(|name| asset::balance(state, account, name) > 0),
                services.find(|name| relay::offer_of(state, name, account).is_none()),
            )
        })?;
        if is_final || owned.is_some() {
            let transfer = Transfer {
                number,
                to: account.to_bytes(),
                asset: owned.unwrap_or_default(),
                amount: u64::from(!is_final),
                note: NOTE.to_owned(),
            };
            let kind = Some(asset_message::Kind::Transfer(
                self.sign_order(asset::TRANSFER, &transfer),
            ));
            return Ok(Some(Void::Transfer(AssetMessage { kind })));
        }
        let Some(service) = unoffered else {
            return Ok(None);
        };
        let offer = Offer {
            number,
            service,
            address: String::new(),
        };
        let kind = Some(relay_message::Kind::Offer(self.sign_order(relay::OFFER, &offer)));
        let message = RelayMessage { kind };
        // The setup may have removed the module in the meantime.
        let rejection = self.rejection(relay::NAME, &message.encode_to_vec().into())?;
        Ok(rejection.is_none().then_some(Void::Offer(message)))
    }

    /// Voids rejected orders whose callers are gone, or that could not be voided earlier. Runs until the replica stops.
    pub(super) async fn void_loop(self) {
        let mut position = self.0.replica.position();
        loop {
            if let Err(error) = self.void_leftover().await {
                tracing::warn!("cannot void a rejected order; retrying at the next block: {error}");
            }
            if position.changed().await.is_err() {
                return;
            }
        }
    }

    async fn void_leftover(&self) -> Result<(), MemberError> {
        if self
            .recorded_order()?
            .is_none_or(|number| self.next_order().is_ok_and(|next| next != number))
        {
            return Ok(());
        }
        self.0.submitter.wait_for_all(ORDER.as_bytes()).await;
        let _turn = self.0.orders.lock().await;
        self.void_replayable().await
    }

    /// The caller must have the turn.
    pub(super) async fn void_replayable(&self) -> Result<(), MemberError> {
        if let Some(number) = self.replayable_order()? {
            self.void(number).await?;
        }
        Ok(())
    }
}

/// Returns the error for a rejection that is not final.
pub(super) fn replayable(code: Code) -> MemberError {
    MemberError::Open(format!(
        "one submission was rejected with {code}, but under the channel's rules any member can replay the \
         order and may already have done so"
    ))
}
