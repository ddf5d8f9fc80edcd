//! Transfers, issuances and redemptions.

use std::time::Duration;

use tokio::time::sleep;

use super::{Done, User, channel, in_channel};
use crate::api::v1;
use crate::scenarios::books::{Order, payee};
use crate::scenarios::chain::{DOLLAR, POINTS};
use crate::{failure, refusal};

/// The time that the member takes to repeat a command.
const RETRY_DELAY: Duration = Duration::from_secs(3);

impl User {
    pub(super) async fn transfer(self, amount: u64) -> Done {
        let index = self.book(DOLLAR, amount);
        let request = v1::TransferRequest {
            channel: channel(),
            asset: DOLLAR.to_owned(),
            to: payee(index).to_string(),
            amount,
            ..Default::default()
        };
        let is_executed = self.order("Agent/Transfer", &request).await;
        self.books.lock().orders[index].is_executed = is_executed;
        Ok(())
    }

    pub(super) async fn issue(self, amount: u64) -> Done {
        let index = self.book(POINTS, amount);
        let request = v1::IssueRequest {
            channel: channel(),
            asset: POINTS.to_owned(),
            account: payee(index).to_string(),
            amount,
            ..Default::default()
        };
        let is_executed = self.order("Agent/Issue", &request).await;
        self.books.lock().orders[index].is_executed = is_executed;
        Ok(())
    }

    pub(super) async fn redeem(self, amount: u64) -> Done {
        self.books.lock().asset(DOLLAR).expenses += amount;
        let request = v1::RedeemRequest {
            channel: channel(),
            asset: DOLLAR.to_owned(),
            amount,
            to: "bank".to_owned(),
            once: false,
        };
        if self.order("Agent/Redeem", &request).await == Some(false) {
            self.books.lock().asset(DOLLAR).expenses -= amount;
        }
        Ok(())
    }

    pub(super) async fn cancel_order(self) -> Done {
        let open: v1::ListOpenOrdersResponse = self.api.call("Agent/ListOpenOrders", &in_channel()).await?;
        for v1::OpenOrder { id, .. } in open.orders {
            self.api
                .run(
                    "Agent/TakeBackOrder",
                    &v1::TakeBackOrderRequest {
                        channel: channel(),
                        id,
                    },
                )
                .await?;
        }
        Ok(())
    }

    /// Transfers to the account itself until that succeeds.
    pub(in crate::scenarios) async fn last_transfer(self, channel: &str, asset: &str) -> Done {
        let request = v1::TransferRequest {
            channel: channel.to_owned(),
            asset: asset.to_owned(),
            to: self.member.account().to_string(),
            amount: 1,
            ..Default::default()
        };
        while self.api.run("Agent/Transfer", &request).await.is_err() {
            sleep(RETRY_DELAY).await;
        }
        self.books.lock().unblocked += 1;
        Ok(())
    }

    fn book(&self, asset: &'static str, amount: u64) -> usize {
        let orders = &mut self.books.lock().orders;
        orders.push(Order {
            asset,
            amount,
            is_executed: None,
        });
        orders.len() - 1
    }

    /// Repeats an order while the command's output suggests that. Returns whether it was executed, if that is reported.
    async fn order(&self, method: &str, request: &impl prost::Message) -> Option<bool> {
        loop {
            let Err(status) = self.api.run(method, request).await else {
                return Some(true);
            };
            let failure = failure::status(&status);
            let output = format!("{failure} {}", failure.next().unwrap_or_default());
            if !output.contains("try again") && !output.contains("was withdrawn") {
                return status.metadata().contains_key(refusal::CODE).then_some(false);
            }
            sleep(RETRY_DELAY).await;
        }
    }
}
