//! Calls about orders that belong to no intention.

use services::state::operations::random_key;
use tokio::time::sleep;

use super::intentions::{RETRY_DELAY, Report};
use super::{Done, User, channel, in_channel};
use crate::api::v1;
use crate::api::v1::run_once_request::Operation;
use crate::scenarios::intentions::Kind;

impl User {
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
            to: self.account.to_string(),
            amount: 1,
            ..Default::default()
        };
        let mut request = v1::RunOnceRequest {
            key: random_key(),
            operation: Some(Operation::Transfer(request)),
        };
        loop {
            match Report::of_call(&self.api.run("Agent/RunOnce", &request).await) {
                Report::Done => break,
                Report::Unknown => self.reconcile(|kind| kind != Kind::Pay).await?,
                Report::Failed | Report::Undecided => {}
            }
            request.key = random_key();
            sleep(RETRY_DELAY).await;
        }
        self.books.lock().unblocked += 1;
        Ok(())
    }
}
