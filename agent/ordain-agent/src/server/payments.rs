//! Calls that open payment channels and sub-channels, and the API representation of payment channels.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use cli::Failure;
use services::Account;
use services::member::{AssetBalance, Opening, PaymentChannelInfo, PaymentError};
use services::modules::settlement::states::other;
use services::state::operations::{KeyError, Outcome};
use services::wire::payments::Pay;
use tonic::{Response, Status};

use super::channels::{Channel, Channels};
use super::outcomes::payment_error;
use super::parse::id;
use super::{keys, names, once};
use crate::api::v1::{
    Done, OpenPaymentChannelRequest, OpenPaymentChannelResponse, OpenSubChannelRequest,
    OpenSubChannelResponse, Payment, PaymentChannel, PaymentChannelBalance, SubChannel, SubChannelRequest,
};
use crate::lookup;
use crate::refusal::failed;

/// Default dispute window of a payment channel.
const WINDOW: Duration = Duration::from_hours(24);

/// The payment channel that a request means, and possibly one of its sub-channels.
pub(super) struct Selected {
    pub(super) id: Bytes,
    pub(super) sub: Option<Bytes>,
    pub(super) partner: Account,
    pub(super) assets: Vec<String>,
}

/// Finds a payment channel by its partner, ID or ID prefix. Full IDs need no listing, which keeps streams fast.
pub(super) fn select(channel: &Channel, to: &str, sub: &str) -> Result<Selected, Status> {
    let payments = channel.member.payments();
    if to.is_empty() {
        return Err(Status::invalid_argument(
            "the request names no payment channel; specify its ID or partner",
        ));
    }
    let not_found = |failure: Failure| Status::not_found(failure.to_string());
    let find = || {
        let listed = names::apply(&[payments], to, list(channel))?;
        lookup::find(listed, to, &payments.partner_names()).map_err(not_found)
    };
    let full = |text: &str| id(text).ok().filter(|_| text.len() == 2 * size_of::<Account>());
    let known = full(to).filter(|id| !payments.is_partner_name(to) && payments.family(id).is_some());
    let selected = known.map_or_else(|| id(&find()?.id), Ok)?;
    let sub = match full(sub) {
        None if !sub.is_empty() => Some(id(&lookup::sub_channel(&find()?, sub).map_err(not_found)?)?),
        sub => sub,
    };
    let ended = || Status::not_found(format!("the payment channel {to} has ended"));
    let family = payments.family(&selected).ok_or_else(ended)?.borrow().clone();
    Ok(Selected {
        id: selected,
        sub,
        partner: family.params.account(other(family.part)).ok_or_else(ended)?,
        assets: family.params.assets.clone(),
    })
}

/// Returns the partner that a request means, even if its payment channel has ended.
pub(super) fn partner(channel: &Channel, to: &str, selected: &Result<Selected, Status>) -> Option<Account> {
    let named = || channel.member.payments().account_of(to);
    selected
        .as_ref()
        .map(|selected| selected.partner)
        .ok()
        .or_else(named)
}

pub(super) async fn open(
    channels: &Channels,
    mut request: OpenPaymentChannelRequest,
) -> Result<Response<OpenPaymentChannelResponse>, Status> {
    let member = &channels.get(&std::mem::take(&mut request.channel))?.member;
    let (payments, arguments) = (member.payments(), once::arguments("open", &request));
    let opening = Opening {
        partner: request.partner,
        asset: request.asset,
        own: request.own,
        theirs: request.theirs,
        window: match request.window_ms {
            0 => WINDOW,
            millis => Duration::from_millis(millis),
        },
    };
    payments.ready().await;
    let check = || match payments.accepts_opening(&opening, &request.key) {
        Ok(true) => Ok(()),
        Ok(false) => Err(Status::invalid_argument(
            KeyError::OtherArguments(request.key.clone()).to_string(),
        )),
        Err(error @ PaymentError::NoPartner { .. }) => Err(Status::not_found(error.to_string())),
        Err(error) => Err(failed(error)),
    };
    let open = async |key| {
        Ok(match payments.open_once(opening.clone(), key).await {
            Ok(id) => Outcome::Done(member.replica().newest_change(&id)),
            Err(error) => error.outcome(),
        })
    };
    let response = keys::run(member, (&request.key, &arguments), check, open).await?;
    let id = hex::encode(once::result(member, &request.key)?.payee);
    Ok(response.map(|_| OpenPaymentChannelResponse { id }))
}

pub(super) async fn open_sub(
    channels: &Channels,
    mut request: OpenSubChannelRequest,
) -> Result<OpenSubChannelResponse, Status> {
    let channel = channels.get(&std::mem::take(&mut request.channel))?;
    let (member, payments) = (&channel.member, channel.member.payments());
    let check = || names::check_selection(payments, &request.id);
    let open = async |key| {
        let selected = select(channel, &request.id, "");
        let partner = partner(channel, &request.id, &selected);
        if let Err(error) = payments.check_lost(partner).await {
            return Ok(error.outcome());
        }
        let (id, deposits) = (selected?.id, [request.own, request.theirs]);
        let Err(error) = payments.open_sub_once(&id, &request.asset, deposits, key).await else {
            return Ok(Outcome::Done(None));
        };
        // The records may have turned out to be an old copy in the meantime.
        Ok(payments
            .check_lost(partner)
            .await
            .err()
            .unwrap_or(error)
            .outcome())
    };
    keys::run(
        member,
        (&request.key, &once::arguments("sub", &request)),
        check,
        open,
    )
    .await?;
    let sub = hex::encode(once::result(member, &request.key)?.payee);
    Ok(OpenSubChannelResponse { sub })
}

pub(super) async fn settle_sub(channels: &Channels, request: &SubChannelRequest) -> Result<Done, Status> {
    let channel = channels.get(&request.channel)?;
    let (id, sub) = (id(&request.id)?, id(&request.sub)?);
    let settled = channel.member.payments().settle_sub(&id, &sub).await;
    settled.map_err(payment_error)?;
    Ok(Done {})
}

/// Lists the open payment channels.
pub(super) fn list(channel: &Channel) -> Vec<PaymentChannel> {
    let payments = channel.member.payments();
    // Read before the balances, so that a payment that completes in between is not missing from both.
    let with_undecided = |id| {
        let undecided = payments.undecided(&id);
        (id, undecided)
    };
    let mut undecided: BTreeMap<_, _> = payments.ids().into_iter().map(with_undecided).collect();
    let channels = payments.list().into_iter();
    let channels = channels.map(|info| {
        let pending = pending(undecided.remove(&info.id).unwrap_or_default(), &info);
        let sub_channels = info.subs.into_iter().map(|sub| SubChannel {
            id: hex::encode(&sub.id),
            balances: balances(sub.assets),
        });
        PaymentChannel {
            id: hex::encode(&info.id),
            waits_for: payments.waits_for(&info.id).unwrap_or_default(),
            pending,
            partner: info.partner.to_string(),
            partner_name: info.partner_name,
            balances: balances(info.assets),
            stage: info.stage,
            until_beat: info.until.unwrap_or_default(),
            sub_channels: sub_channels.collect(),
        }
    });
    channels.collect()
}

fn pending(undecided: Vec<Pay>, info: &PaymentChannelInfo) -> Vec<Payment> {
    let listed = undecided.into_iter().map(|pay| {
        let asset = info.assets.get(pay.asset as usize);
        Payment {
            asset: asset.map_or_default(|balance| balance.asset.clone()),
            amount: pay.amount,
            reference: pay.reference,
            key: String::new(),
        }
    });
    listed.collect()
}

fn balances(assets: Vec<AssetBalance>) -> Vec<PaymentChannelBalance> {
    let balances = assets.into_iter().map(|balance| PaymentChannelBalance {
        asset: balance.asset,
        own: balance.own,
        theirs: balance.theirs,
        locked: balance.locked,
    });
    balances.collect()
}
