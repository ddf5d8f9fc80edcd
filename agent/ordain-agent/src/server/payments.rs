//! Calls for sub-channels, and the API representation of payment channels.

use std::collections::BTreeMap;

use services::member::{AssetBalance, PaymentChannelInfo};
use services::wire::payments::Pay;
use tonic::Status;

use super::channels::{Channel, Channels};
use super::outcomes::payment_error;
use super::parse::id;
use crate::api::v1::{
    Done, OpenSubChannelRequest, OpenSubChannelResponse, Payment, PaymentChannel, PaymentChannelBalance,
    SubChannel, SubChannelRequest,
};

pub(super) async fn open_sub(
    channels: &Channels,
    request: &OpenSubChannelRequest,
) -> Result<OpenSubChannelResponse, Status> {
    let channel = channels.get(&request.channel)?;
    let id = id(&request.id)?;
    let payments = channel.member.payments();
    let opened = payments.open_sub(&id, &request.asset, request.own, request.theirs);
    let sub = opened.await.map_err(payment_error)?;
    Ok(OpenSubChannelResponse {
        sub: hex::encode(sub),
    })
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
            asset: asset.map(|balance| balance.asset.clone()).unwrap_or_default(),
            amount: pay.amount,
            reference: pay.reference,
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
