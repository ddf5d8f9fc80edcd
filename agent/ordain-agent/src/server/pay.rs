//! The `Pay` call: each message carries many payments, and several messages are processed concurrently.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use cli::Failure;
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use services::member::PaymentError;
use services::state::operations::{Key, Outcome, Paid, Pending};
use services::wire::payments::Pay;
use tonic::Status;

use super::channels::{Channel, Channels};
use super::parse::id;
use super::{names, outcomes, payments};
use crate::api::v1::{PayRequest, PayResponse, PayResult, Payment, SinglePayment};
use crate::{in_flight, lookup};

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
    async fn pay(self, channel: &Channel) -> Vec<Result<(), PaymentError>> {
        let Self { id, sub, payments } = self;
        let paid = channel
            .member
            .payments()
            .pay_until_decided(&id, sub.as_ref(), payments, None)
            .await;
        let good = paid.iter().filter(|paid| paid.is_ok()).count();
        channel.sent.add(u64::try_from(good).unwrap_or(u64::MAX));
        paid
    }
}

/// Makes a single payment whose outcome is stored under `key`. An error means that nothing was sent.
pub(super) async fn once(
    channel: &Channel,
    request: &SinglePayment,
    key: Key,
    among: Pending,
) -> Result<Outcome, Status> {
    if request.to.is_empty() {
        return Err(Status::invalid_argument(
            "the field to is empty; specify a payment channel or partner",
        ));
    }
    let not_found = |failure: Failure| Status::not_found(failure.to_string());
    let partners = channel.member.payments().partner_names();
    let listed = names::apply(&[channel.member.payments()], &request.to, payments::list(channel))?;
    let found = lookup::find(listed, &request.to, &partners).map_err(not_found)?;
    let payment = request.payment.clone().unwrap_or_default();
    let sub = match request.sub.as_str() {
        "" => None,
        name => Some(id(&lookup::sub_channel(&found, name).map_err(not_found)?)?),
    };
    let assets: Vec<_> = found
        .balances
        .iter()
        .map(|balance| balance.asset.clone())
        .collect();
    let (id, pay) = (id(&found.id)?, pay(&payment, &assets)?);
    key.set_paid(Paid {
        payee: hex::decode(&found.partner).unwrap_or_default().into(),
        asset: assets.get(pay.asset as usize).cloned().unwrap_or_default(),
        amount: pay.amount,
    });
    let is_duplicate =
        |other: &Pay| request.once && in_flight::repeats(&payment, &other.reference, other.amount);
    let attempt = || async {
        let payments = channel.member.payments();
        let paying =
            payments.pay_unless_pending((&id, sub.as_ref()), pay.clone(), key.clone(), among, is_duplicate);
        paying.await.map_err(
            |(
                asset,
                Pay {
                    amount, reference, ..
                },
            )| {
                in_flight::describe(
                    &found,
                    &Payment {
                        asset,
                        amount,
                        reference,
                    },
                )
            },
        )
    };
    Ok(match in_flight::unless_pending(&payment, None, attempt).await {
        Ok(Ok(())) => {
            channel.sent.inc();
            Outcome::Done(None)
        }
        Ok(Err(error)) => error.outcome(),
        Err(refusal) => Outcome::Duplicate(format!("{refusal}. Next: {}", in_flight::HINT)),
    })
}

/// An undecided payment gets no result, and ends the call.
fn pay_result(paid: Result<(), PaymentError>) -> Result<PayResult, Status> {
    let error = match paid {
        Ok(()) => String::new(),
        Err(error) if matches!(error.outcome(), Outcome::Failed { .. }) => error.to_string(),
        Err(error) => return Err(outcomes::payment_error(error)),
    };
    Ok(PayResult { error })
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
            let paid = prepared.pay(channels.get(&request.channel)?).await;
            let results = paid.into_iter().map(pay_result).collect::<Result<_, _>>()?;
            Ok::<_, Status>(PayResponse { results })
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
