//! Finds payment channels by partner or id, for the commands of `ordain-agent payment`.

use cli::Failure;
use services::Account;

use super::Agent;
use crate::api::v1::{ChannelRequest, Payment, PaymentChannel};

pub(super) async fn list(api: &mut Agent, channel: &str) -> Result<Vec<PaymentChannel>, Failure> {
    let request = ChannelRequest {
        channel: channel.to_owned(),
    };
    let response = api.list_payment_channels(request).await?;
    Ok(response.into_inner().payment_channels)
}

/// Returns the payment channel with this id, id prefix or partner.
pub(super) async fn find(api: &mut Agent, channel: &str, name: &str) -> Result<PaymentChannel, Failure> {
    choose(list(api, channel).await?, name)
}

/// If a partner has several payment channels and exactly one is open, selects that one.
fn choose(mut channels: Vec<PaymentChannel>, name: &str) -> Result<PaymentChannel, Failure> {
    // Users may enter accounts with the capital letters of the checksum.
    let account = name.parse::<Account>().map(|account| account.to_string());
    let is_with = |channel: &PaymentChannel| {
        channel.partner_name == name || account.as_ref().is_ok_and(|account| channel.partner == *account)
    };
    channels.retain(|channel| is_with(channel) || channel.id.starts_with(name));
    let is_open = |channel: &PaymentChannel| channel.stage == "open" && is_with(channel);
    if channels.iter().filter(|channel| is_open(channel)).count() == 1 {
        channels.retain(is_open);
    }
    let hint = "run ordain-agent payment list to see the payment channels";
    match (channels.pop(), channels.is_empty()) {
        (Some(only), true) => Ok(only),
        (None, _) => Err(Failure::new(format!("no payment channel matches {name}")).hint(hint)),
        _ => Err(Failure::new(format!("{name} matches several payment channels; specify the id")).hint(hint)),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payment_channel_is_found_by_partner_or_id() {
        let channel = |id: &str, name: &str| PaymentChannel {
            id: id.to_owned(),
            partner_name: name.to_owned(),
            ..PaymentChannel::default()
        };
        let all = || {
            vec![
                channel("ab01", "north"),
                channel("ab02", "south"),
                channel("cd03", "south"),
            ]
        };
        for (name, id) in [("north", "ab01"), ("ab02", "ab02"), ("cd", "cd03")] {
            assert_eq!(choose(all(), name).unwrap().id, id);
        }
        for name in ["south", "ab", "west"] {
            choose(all(), name).unwrap_err();
        }
        let mut all = all();
        all[2].stage = "open".to_owned();
        assert_eq!(
            choose(all, "south").unwrap().id,
            "cd03",
            "the other one is closing"
        );
    }

    #[test]
    fn unnamed_partner_is_found_with_or_without_checksum() {
        let account = Account([0xab; 32]);
        let unnamed = PaymentChannel {
            id: "cd01".to_owned(),
            partner: account.to_string(),
            partner_name: account.to_string(),
            ..PaymentChannel::default()
        };
        for text in [account.to_string(), account.with_checksum()] {
            assert_eq!(choose(vec![unnamed.clone()], &text).unwrap().id, "cd01");
        }
    }
}
