//! Payments with keys. Each message of the `Pay` call carries many, and several messages are processed concurrently.

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::join_all;
use services::member::PaymentError;
use services::state::operations::{Claim, Key, Outcome, Paid};
use services::wire::payments::Pay;
use tonic::Status;

use super::channels::{Channel, Channels};
use super::payments::{self, Selected};
use super::{once, outcomes};
use crate::api::v1::run_once_request::Operation;
use crate::api::v1::{PayRequest, PayResponse, PayResult, Payment, RunOnceRequest, SinglePayment};

/// Maximum number of payments per message.
const PAYMENTS_MAX: usize = 10_000;

/// Makes a single payment whose outcome is stored under `key`. An error means that nothing was sent.
pub(super) async fn once(channel: &Channel, request: &SinglePayment, key: Key) -> Result<Outcome, Status> {
    let payment = request.payment.clone().unwrap_or_default();
    let mut outcomes = send(channel, (&request.to, &request.sub), &[(&payment, key)]).await?;
    Ok(outcomes.pop().unwrap_or(Outcome::Lost))
}

/// Makes payments whose keys are unused. If any payment is invalid, none of them is made.
async fn send(
    channel: &Channel,
    (to, sub): (&str, &str),
    keyed: &[(&Payment, Key)],
) -> Result<Vec<Outcome>, Status> {
    let payments = channel.member.payments();
    let selected = payments::select(channel, to, sub);
    let partner = payments::partner(channel, to, &selected);
    if let Err(error) = payments.check_lost(partner).await {
        return Ok(vec![error.outcome(); keyed.len()]);
    }
    let selected = selected?;
    let pays = keyed
        .iter()
        .map(|(payment, key)| prepare(&selected, payment, key));
    let pays = pays.collect::<Result<_, _>>()?;
    let keys: Vec<_> = keyed.iter().map(|(_, key)| key.clone()).collect();
    let paid = payments
        .pay_until_decided(&selected.id, selected.sub.as_ref(), pays, keys)
        .await;
    let good = paid.iter().filter(|paid| paid.is_ok()).count();
    channel.sent.add(u64::try_from(good).unwrap_or(u64::MAX));
    // The records may have turned out to be an old copy in the meantime.
    let lost = if good < paid.len() {
        payments.check_lost(partner).await.err()
    } else {
        None
    };
    let outcome = |paid: Result<(), PaymentError>| match paid {
        Ok(()) => Outcome::Done(None),
        Err(error) => lost.as_ref().unwrap_or(&error).outcome(),
    };
    Ok(paid.into_iter().map(outcome).collect())
}

fn prepare(selected: &Selected, payment: &Payment, key: &Key) -> Result<Pay, Status> {
    let pay = pay(payment, &selected.assets)?;
    key.set_paid(Paid {
        payee: Bytes::copy_from_slice(&selected.partner.0),
        asset: selected
            .assets
            .get(pay.asset as usize)
            .cloned()
            .unwrap_or_default(),
        amount: pay.amount,
    });
    Ok(pay)
}

/// Handles one message of the `Pay` call. The payments with unused keys are made together. The others follow as single
/// payments, because waiting for one key while holding others could deadlock.
pub(super) async fn message(channels: &Channels, request: PayRequest) -> Result<PayResponse, Status> {
    if request.payments.len() > PAYMENTS_MAX {
        // Earlier messages may have used the keys, so no payment may be reported as failed.
        return Err(Status::invalid_argument(format!(
            "a message may contain at most {PAYMENTS_MAX} payments; send the same keys in smaller messages"
        )));
    }
    let channel = channels.get(&request.channel)?;
    let (mut positions, mut unused, mut others) = (Vec::new(), Vec::new(), Vec::new());
    for (position, payment) in request.payments.iter().enumerate() {
        let (_, arguments) = once::split(operation(&request, payment));
        let claim = channel.member.submitter().keys().claim(&payment.key, &arguments);
        if let Some(Ok(Claim::New(key))) = claim.now_or_never() {
            key.set_streamed();
            positions.push(position);
            unused.push((payment, key));
        } else {
            others.push(position);
        }
    }
    let mut results = vec![PayResult::default(); request.payments.len()];
    for (position, result) in positions
        .into_iter()
        .zip(pay_unused(channel, &request, unused).await)
    {
        results[position] = pay_result(result)?;
    }
    let repeat = |position: &usize| {
        let payment = &request.payments[*position];
        let (key, operation) = (payment.key.clone(), Some(operation(&request, payment)));
        once::run(channels, RunOnceRequest { key, operation })
    };
    for (position, result) in others.iter().zip(join_all(others.iter().map(repeat)).await) {
        results[*position] = pay_result(result.map(drop))?;
    }
    Ok(PayResponse { results })
}

async fn pay_unused(
    channel: &Channel,
    request: &PayRequest,
    unused: Vec<(&Payment, Key)>,
) -> Vec<Result<(), Status>> {
    let sent = send(channel, (&request.id, &request.sub), &unused).await;
    let mut results = vec![Ok(()); unused.len()];
    // The write that completes a payment also stores its outcome.
    let failures = results
        .iter_mut()
        .zip(unused)
        .enumerate()
        .filter_map(|(index, (result, (_, key)))| {
            let outcome = sent
                .as_ref()
                .map(|outcomes| outcomes[index].clone())
                .map_err(Status::clone);
            (!matches!(outcome, Ok(Outcome::Done(_)))).then_some(async move {
                *result = outcomes::finish(&channel.member, &key, outcome).await.map(drop);
            })
        });
    join_all(failures.collect::<Vec<_>>()).await;
    results
}

fn operation(request: &PayRequest, payment: &Payment) -> Operation {
    Operation::Pay(SinglePayment {
        channel: request.channel.clone(),
        to: request.id.clone(),
        sub: request.sub.clone(),
        payment: Some(payment.clone()),
    })
}

/// A payment whose outcome is undecided or unknown gets no result, and ends the call.
fn pay_result(paid: Result<(), Status>) -> Result<PayResult, Status> {
    let error = match paid {
        Ok(()) => String::new(),
        Err(status) if outcomes::has_failed(&status) => status.message().to_owned(),
        Err(status) => return Err(status),
    };
    Ok(PayResult { error })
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
            key: String::new(),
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
}
