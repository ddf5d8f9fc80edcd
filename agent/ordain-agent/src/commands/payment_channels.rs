//! Finds payment channels by partner or id, for the commands of `ordain-agent payment`.

use cli::Failure;

use super::Agent;
use super::waiting::Limit;
use crate::api::v1::{ChannelRequest, PaymentChannel};
use crate::lookup;

pub(super) async fn list(api: &mut Agent, channel: &str) -> Result<Vec<PaymentChannel>, Failure> {
    let request = ChannelRequest {
        channel: channel.to_owned(),
    };
    let response = api.list_payment_channels(request).await?;
    Ok(response.into_inner().payment_channels)
}

/// Returns the payment channel with this id, id prefix or partner.
pub(super) async fn find(
    api: &mut Agent,
    channel: &str,
    name: &str,
    limit: Limit,
) -> Result<PaymentChannel, Failure> {
    let channel = channel.to_owned();
    let request = lookup::list_request(ChannelRequest { channel }, name);
    let listing = async { Ok(api.list_payment_channels(request).await?) };
    let response = limit.bound(listing).await?;
    let reserved = lookup::reserved_names(&response);
    lookup::find(response.into_inner().payment_channels, name, &reserved)
}
