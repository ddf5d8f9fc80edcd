//! The `Pay` call: each message carries many payments, and several messages are processed concurrently.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use metrics::Counter;
use services::member::{Member, PaymentError};
use services::wire::payments::Pay;
use tonic::Status;

use super::channels::Channels;
use super::parse::id;
use crate::api::v1::{PayRequest, PayResponse, PayResult, Payment};

/// Maximum number of payments per message.
const PAYMENTS_MAX: usize = 10_000;

/// The state of a call.
pub(super) struct PayCall {
    channels: Arc<Channels>,
    /// The assets of each payment channel, in the order in which its state lists them. The assets never change.
    assets: BTreeMap<Bytes, Vec<String>>,
}

/// Payments in a payment channel or a sub-channel.
struct PreparedPayments {
    id: Bytes,
    sub: Option<Bytes>,
    payments: Vec<Pay>,
}

impl PreparedPayments {
    async fn pay(self, member: Member, sent: Counter) -> Vec<Result<(), PaymentError>> {
        let Self { id, sub, payments } = self;
        let paid = match sub {
            None => member.payments().pay_all(&id, payments).await,
            Some(sub) => member.payments().pay_all_in(&id, &sub, payments).await,
        };
        let good = paid.iter().filter(|paid| paid.is_ok()).count();
        sent.add(u64::try_from(good).unwrap_or(u64::MAX));
        paid
    }
}

impl PayCall {
    pub(super) fn new(channels: Arc<Channels>) -> Self {
        Self {
            channels,
            assets: BTreeMap::new(),
        }
    }

    /// Makes the payments of one message. If the message is invalid, each payment gets the error and the call
    /// continues.
    pub(super) fn pay(
        &mut self,
        request: Result<PayRequest, Status>,
    ) -> BoxFuture<'static, Result<PayResponse, Status>> {
        let request = match request {
            Ok(request) => request,
            Err(status) => return ready(Err(status)).boxed(),
        };
        let count = request.payments.len();
        let prepared = match self.prepare(&request) {
            Ok(prepared) => prepared,
            Err(status) => return ready(Ok(refused(count, status.message()))).boxed(),
        };
        let channels = Arc::clone(&self.channels);
        async move {
            let channel = channels.get(&request.channel)?;
            let id = prepared.id.clone();
            let paying = prepared.pay(channel.member.clone(), channel.sent.clone());
            let paid = match <[Payment; 1]>::try_from(request.payments) {
                Ok([single]) => channel.pending.track(id, single, paying.boxed()).await,
                Err(_) => paying.await,
            };
            let results = paid.into_iter().map(|paid| PayResult {
                error: paid.err().map_or_else(String::new, |error| error.to_string()),
            });
            Ok::<_, Status>(PayResponse {
                results: results.collect(),
            })
        }
        .boxed()
    }

    /// Validates the payments in a message. If any payment is invalid, none of them is made.
    fn prepare(&mut self, request: &PayRequest) -> Result<PreparedPayments, Status> {
        if request.payments.len() > PAYMENTS_MAX {
            let text = format!(
                "a message may contain at most {PAYMENTS_MAX} payments; no payment in this message was made"
            );
            return Err(Status::invalid_argument(text));
        }
        let id = id(&request.id)?;
        let assets = self.assets_of(&request.channel, &id)?;
        let payments = request.payments.iter().map(|payment| pay(payment, assets));
        let payments = payments.collect::<Result<_, _>>()?;
        let sub = match request.sub.as_str() {
            "" => None,
            sub => Some(self::id(sub)?),
        };
        Ok(PreparedPayments { id, sub, payments })
    }

    fn assets_of(&mut self, channel: &str, id: &Bytes) -> Result<&[String], Status> {
        let assets = match self.assets.entry(id.clone()) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let payments = self.channels.get(channel)?.member.payments().list();
                let found = payments.into_iter().find(|info| info.id == *id);
                let unknown = || format!("this agent has no payment channel {}", hex::encode(id));
                let found = found.ok_or_else(|| Status::not_found(unknown()))?;
                let assets = found.assets.into_iter().map(|balance| balance.asset);
                new.insert(assets.collect())
            }
        };
        Ok(assets.as_slice())
    }
}

fn refused(count: usize, why: &str) -> PayResponse {
    let result = PayResult {
        error: why.to_owned(),
    };
    PayResponse {
        results: vec![result; count],
    }
}

/// Converts an API payment, replacing the asset name with the index that payment channel states use.
fn pay(payment: &Payment, assets: &[String]) -> Result<Pay, Status> {
    let index = match payment.asset.as_str() {
        "" if assets.len() == 1 => Some(0),
        name => assets.iter().position(|asset| asset == name),
    };
    let index = index.and_then(|index| u32::try_from(index).ok());
    let index = index.ok_or_else(|| {
        Status::invalid_argument(format!(
            "invalid asset '{}': the payment channel holds {}; no payment in this message was made",
            payment.asset,
            assets.join(", ")
        ))
    })?;
    Ok(Pay {
        asset: index,
        amount: payment.amount,
        reference: payment.reference.clone(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn asset_may_be_omitted_if_channel_has_only_one() {
        let payment = |asset: &str| Payment {
            asset: asset.to_owned(),
            amount: 5,
            reference: Bytes::from_static(b"order 7"),
        };
        let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let (one, two) = (names(&["eur"]), names(&["eur", "points"]));
        let made = pay(&payment("points"), &two).unwrap();
        assert_eq!(
            (made.asset, made.amount, &made.reference[..]),
            (1, 5, &b"order 7"[..])
        );
        assert_eq!(pay(&payment(""), &one).unwrap().asset, 0);
        for (name, assets) in [("", &two), ("usd", &one)] {
            let error = pay(&payment(name), assets).unwrap_err();
            assert!(error.message().contains("no payment in this message"), "{error}");
        }
    }

    #[test]
    fn every_payment_in_rejected_message_gets_the_error() {
        let response = refused(2, "no such payment channel");
        let errors = response.results.iter().map(|result| result.error.as_str());
        assert_eq!(errors.collect::<Vec<_>>(), ["no such payment channel"; 2]);
    }
}
