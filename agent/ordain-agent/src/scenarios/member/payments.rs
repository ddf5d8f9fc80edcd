//! Payment channels, sub-channels and invoices.

use futures::future::{join, join_all};
use services::state::operations::random_key;
use tonic::{Code, Status};

use super::names::NAMES;
use super::{DEPOSIT, Done, User, channel, in_channel};
use crate::api::v1;
use crate::scenarios::chain::{EURO, WINDOW_MS, YEN};
use crate::scenarios::network::{PARTNER, key};
use crate::scenarios::partner::PARTNER_DEPOSIT;

impl User {
    /// Reads the agent's log of received payments, as `payment received` does.
    pub(in crate::scenarios) async fn follow(self) -> Done {
        loop {
            let request = v1::ReadPaymentsRequest {
                channel: channel(),
                first: self.books.lock().next_payment,
                follow: true,
                newest: 0,
            };
            let read: v1::ReadPaymentsResponse = match self.api.call("Agent/ReadPayments", &request).await {
                // The manual advises reading from the start, and skipping known references.
                Err(status) if status.code() == Code::OutOfRange => {
                    self.books.lock().next_payment = 0;
                    continue;
                }
                read => read?,
            };
            for payment in read.payments {
                self.books.lock().receive(payment);
            }
        }
    }

    pub(super) async fn open(self) -> Done {
        let request = v1::OpenPaymentChannelRequest {
            channel: channel(),
            partner: key(PARTNER).account().to_string(),
            asset: EURO.to_owned(),
            own: DEPOSIT,
            theirs: PARTNER_DEPOSIT,
            window_ms: WINDOW_MS,
            key: random_key(),
        };
        self.run_with_key("Agent/OpenPaymentChannel", &request).await
    }

    pub(super) async fn finish(self) -> Done {
        let request = v1::PaymentChannelRequest {
            channel: channel(),
            id: self.open_channel().await?.id,
            from_backup: false,
        };
        self.api.run("Agent/FinishPaymentChannel", &request).await
    }

    pub(super) async fn request_payment(self, amount: u64) -> Done {
        let request = v1::RequestPaymentRequest {
            channel: channel(),
            asset: EURO.to_owned(),
            amount,
        };
        let invoice: v1::RequestPaymentResponse = self.api.call("Agent/RequestPayment", &request).await?;
        let hash = hex::decode(invoice.hash).unwrap().try_into().unwrap();
        self.books.lock().invoices.push((hash, amount));
        Ok(())
    }

    /// Repeats the call, which the command advises in order to learn the outcome.
    pub(in crate::scenarios) async fn pay_invoice(self, invoice: String, amount: u64) -> Done {
        self.books.lock().asset(EURO).expenses += amount;
        let checked = v1::PayCheckedInvoiceRequest {
            channel: channel(),
            invoice,
            payee: key(PARTNER).account().to_string(),
            amount,
            ..Default::default()
        };
        self.expect_other_invoices(&checked).await;
        let pay = || self.api.run("Agent/PayCheckedInvoice", &checked);
        let _ = join(pay(), pay()).await; // the repetition reports the outcome
        pay().await
    }

    /// Sends requests that each differ from the invoice in one field.
    async fn expect_other_invoices(&self, right: &v1::PayCheckedInvoiceRequest) {
        let mut wrong = vec![right.clone(); 3];
        wrong[0].amount -= 1;
        YEN.clone_into(&mut wrong[1].asset);
        wrong[2].payee = self.account.to_string();
        for name in NAMES {
            if !self.books.lock().names.means_partner(name) {
                wrong.push(v1::PayCheckedInvoiceRequest {
                    payee: name.to_owned(),
                    ..right.clone()
                });
            }
        }
        for request in wrong {
            let response = self.api.run("Agent/PayCheckedInvoice", &request).await;
            let is_refused = response.is_err_and(|status| status.code() == Code::InvalidArgument);
            self.books
                .lock()
                .expect(is_refused, "an unexpected invoice was not refused");
        }
    }

    pub(super) async fn open_sub(self) -> Done {
        let request = v1::OpenSubChannelRequest {
            channel: channel(),
            id: self.open_channel().await?.id,
            asset: EURO.to_owned(),
            own: DEPOSIT / 5,
            theirs: PARTNER_DEPOSIT / 10,
            key: random_key(),
        };
        self.run_with_key("Agent/OpenSubChannel", &request).await
    }

    pub(super) async fn settle_sub(self) -> Done {
        let mut open = self.open_channel().await?;
        let request = v1::SubChannelRequest {
            channel: channel(),
            id: open.id,
            sub: open.sub_channels.pop().unwrap_or_default().id,
        };
        self.api.run("Agent/SettleSubChannel", &request).await
    }

    /// If `from_backup` is set, this includes payment channels whose latest state the agent could not recover.
    pub(in crate::scenarios) async fn close_all(self, from_backup: bool) -> Done {
        let close = async |id| {
            let request = v1::PaymentChannelRequest {
                channel: channel(),
                id,
                from_backup,
            };
            self.api.run("Agent/ClosePaymentChannel", &request).await
        };
        let ids = self.payment_channels().await?.into_iter().map(|found| found.id);
        join_all(ids.map(close).collect::<Vec<_>>()).await;
        Ok(())
    }

    pub(super) async fn payment_channels(&self) -> Result<Vec<v1::PaymentChannel>, Status> {
        let listed: v1::ListPaymentChannelsResponse =
            self.api.call("Agent/ListPaymentChannels", &in_channel()).await?;
        Ok(listed.payment_channels)
    }

    pub(super) async fn open_channel(&self) -> Result<v1::PaymentChannel, Status> {
        let listed = self.payment_channels().await?;
        let best = listed.into_iter().max_by_key(|found| found.stage == "open");
        best.ok_or_else(|| Status::not_found("no payment channel"))
    }
}
