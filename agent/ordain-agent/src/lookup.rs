//! Selects a payment channel or sub-channel by the name that a user gives.

use cli::Failure;
use services::Account;

use crate::api::v1::PaymentChannel;

/// If a partner has several payment channels and exactly one is open, selects that one.
pub(crate) fn payment_channel(
    mut channels: Vec<PaymentChannel>,
    name: &str,
) -> Result<PaymentChannel, Failure> {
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

/// Returns the sub-channel with this id or id prefix.
pub(crate) fn sub_channel(channel: &PaymentChannel, name: &str) -> Result<String, Failure> {
    let ids = channel.sub_channels.iter().map(|sub| &sub.id);
    let mut found = ids.filter(|id| id.starts_with(name));
    match (found.next(), found.next()) {
        (Some(only), None) => Ok(only.clone()),
        (None, _) => Err(Failure::new(format!("no sub-channel matches {name}"))
            .hint("run ordain-agent payment list to see the sub-channels")),
        _ => Err(Failure::new(format!(
            "{name} matches several sub-channels; specify a longer id prefix"
        ))),
    }
}

/// Returns the partner's name from the settings, or its account if it has no name.
pub(crate) fn partner(channel: &PaymentChannel) -> &String {
    match channel.partner_name.as_str() {
        "" => &channel.partner,
        _ => &channel.partner_name,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::v1::SubChannel;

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
            assert_eq!(payment_channel(all(), name).unwrap().id, id);
        }
        for name in ["south", "ab", "west"] {
            payment_channel(all(), name).unwrap_err();
        }
        let mut all = all();
        all[2].stage = "open".to_owned();
        assert_eq!(
            payment_channel(all, "south").unwrap().id,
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
            assert_eq!(payment_channel(vec![unnamed.clone()], &text).unwrap().id, "cd01");
        }
    }

    #[test]
    fn sub_channel_is_found_by_id_prefix() {
        let sub = |id: &str| SubChannel {
            id: id.to_owned(),
            ..SubChannel::default()
        };
        let channel = PaymentChannel {
            sub_channels: ["ab01", "ab02"].map(sub).into(),
            ..PaymentChannel::default()
        };
        assert_eq!(sub_channel(&channel, "ab02").unwrap(), "ab02");
        for name in ["ab", "cd"] {
            sub_channel(&channel, name).unwrap_err();
        }
    }
}
