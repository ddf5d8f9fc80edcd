//! Swap channels, in which the member buys francs for yen.

use services::state::operations::random_key;
use tonic::Status;

use super::{DEPOSIT, Done, User};
use crate::api::v1;
use crate::scenarios::books::RATE;
use crate::scenarios::chain::{FRANC, WINDOW_MS, YEN};
use crate::scenarios::network::{PARTNER, key};
use crate::scenarios::partner::PARTNER_DEPOSIT;

impl User {
    pub(super) async fn open_swap(self) -> Done {
        let request = v1::OpenSwapChannelRequest {
            partner: key(PARTNER).account().to_string(),
            own: vec![amount(YEN, DEPOSIT)],
            theirs: vec![amount(FRANC, PARTNER_DEPOSIT)],
            window_ms: WINDOW_MS,
            key: random_key(),
        };
        self.run_with_key("Swaps/OpenSwapChannel", &request).await
    }

    /// Accepts the partner's offer, or makes an offer if there is none.
    pub(super) async fn exchange(self) -> Done {
        let v1::SwapChannel {
            id,
            partners_offer,
            version,
            ..
        } = self.open_swap_channel().await?;
        if partners_offer.is_none() {
            return self.offer(id).await;
        }
        self.books.lock().asset(YEN).expenses += 1;
        let request = v1::AcceptExchangeRequest {
            id: id.clone(),
            exchange: partners_offer,
            key: random_key(),
        };
        self.api.run("Swaps/AcceptExchange", &request).await?;
        let mut books = self.books.lock();
        // Concurrent calls accept the same offer.
        if books.exchanges.insert((id, version)) {
            books.asset(FRANC).income += RATE;
        }
        Ok(())
    }

    pub(super) async fn withdraw_offer(self) -> Done {
        let id = self.open_swap_channel().await?.id;
        self.offer(id.clone()).await?;
        self.api
            .run("Swaps/WithdrawOffer", &v1::SwapChannelRequest { id })
            .await
    }

    pub(in crate::scenarios) async fn end_swaps(self, method: &str) -> Done {
        for v1::SwapChannel { id, .. } in self.swap_channels().await? {
            self.api.run(method, &v1::SwapChannelRequest { id }).await?;
        }
        Ok(())
    }

    async fn offer(&self, id: String) -> Done {
        self.books.lock().asset(YEN).expenses += 1;
        let exchange = Some(v1::SwapExchange {
            give: Some(amount(YEN, 1)),
            get: Some(amount(FRANC, RATE)),
        });
        self.api
            .run(
                "Swaps/OfferExchange",
                &v1::OfferExchangeRequest {
                    id,
                    exchange,
                    valid_for_ms: WINDOW_MS,
                    key: random_key(),
                },
            )
            .await
    }

    async fn open_swap_channel(&self) -> Result<v1::SwapChannel, Status> {
        let open = self
            .swap_channels()
            .await?
            .into_iter()
            .find(|found| found.stage == "open");
        open.ok_or_else(|| Status::not_found("no open swap channel"))
    }

    async fn swap_channels(&self) -> Result<Vec<v1::SwapChannel>, Status> {
        let listed: v1::ListSwapChannelsResponse = self.api.call("Swaps/ListSwapChannels", &()).await?;
        Ok(listed.swap_channels)
    }
}

fn amount(asset: &str, amount: u64) -> v1::SwapAmount {
    v1::SwapAmount {
        channel: String::new(),
        asset: asset.to_owned(),
        amount,
    }
}
