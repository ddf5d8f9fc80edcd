//! Finds payment channels by partner or id, for the commands of `ordain-agent payment`.

use cli::Failure;

use super::Agent;
use crate::api::v1::{ChannelRequest, Payment, PaymentChannel};
use crate::lookup;

pub(super) async fn list(api: &mut Agent, channel: &str) -> Result<Vec<PaymentChannel>, Failure> {
    let request = ChannelRequest {
        channel: channel.to_owned(),
    };
    let response = api.list_payment_channels(request).await?;
    Ok(response.into_inner().payment_channels)
}

/// Returns the payment channel with this id, id prefix or partner.
pub(super) async fn find(api: &mut Agent, channel: &str, name: &str) -> Result<PaymentChannel, Failure> {
    lookup::payment_channel(list(api, channel).await?, name)
}

/// Returns a human-readable description of a payment in `channel`.
pub(super) fn describe(channel: &PaymentChannel, payment: &Payment) -> String {
    let only_asset = channel.balances.first().map_or("", |balance| &balance.asset);
    let asset = if payment.asset.is_empty() {
        only_asset
    } else {
        &payment.asset
    };
    let text = format!("a payment of {} {asset} to {}", payment.amount, partner(channel));
    if payment.reference.is_empty() {
        return text;
    }
    format!(
        "{text}, '{}'",
        String::from_utf8_lossy(&payment.reference).escape_debug()
    )
}

/// Returns the partner's name from the settings, or its account if it has no name.
pub(super) fn partner(channel: &PaymentChannel) -> &String {
    match channel.partner_name.as_str() {
        "" => &channel.partner,
        _ => &channel.partner_name,
    }
}
