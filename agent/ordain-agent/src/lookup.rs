//! Selects a payment channel, sub-channel, swap channel or resolution by the name that a user gives.

use cli::Failure;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response};

use crate::api::v1::{PaymentChannel, SubChannel, SwapChannel};
use crate::format::SHORT_ID_LENGTH;

/// Response header of the lists of channels, with a value for each partner whose name is also an ID prefix.
const RESERVED_NAME: &str = "ordain-reserved-name";
/// Request header of the lists of channels, with the name that the caller is about to look up.
const WANTED_NAME: &str = "ordain-wanted-name-bin";

/// An object that users select by its ID, an ID prefix or its partner.
pub(crate) trait Target {
    const KIND: &str;
    /// The command that lists these objects.
    const LIST: &str;

    fn id(&self) -> String;

    /// Returns the partner's name and account.
    fn partner(&self) -> Option<(&str, &str)> {
        None
    }

    /// Whether a partner's name selects this object rather than the partner's inactive ones.
    fn is_active(&self) -> bool {
        true
    }
}

/// A target that has a partner.
pub(crate) trait Named: Target {
    fn set_partner_name(&mut self, name: &str);
}

/// Returns the only target that `name` can mean. A name in `reserved` belongs to a partner, so it selects no other
/// partner's ID: the member that opens a channel can choose the start of its ID.
pub(crate) fn find<T: Target>(mut targets: Vec<T>, name: &str, reserved: &[String]) -> Result<T, Failure> {
    // Users may enter accounts with the capital letters of the checksum.
    let is_with = |target: &T| {
        !name.is_empty()
            && target
                .partner()
                .is_some_and(|(partner, account)| partner == name || account.eq_ignore_ascii_case(name))
    };
    let is_reserved = reserved.iter().any(|partner| partner == name);
    let has_active = targets.iter().any(|target| is_with(target) && target.is_active());
    targets.retain(|target| {
        (is_with(target) && (target.is_active() || !has_active)) || (!is_reserved && has_prefix(target, name))
    });
    let kind = T::KIND;
    let message = match targets.len() {
        1 => return Ok(targets.remove(0)),
        0 if is_hex(name) && name.len() < SHORT_ID_LENGTH => {
            format!(
                "no {kind} matches {name:?}, and an id prefix needs at least {SHORT_ID_LENGTH} characters"
            )
        }
        0 => format!("no {kind} matches {name}"),
        _ => {
            let ids: Vec<_> = targets.iter().map(T::id).collect();
            format!(
                "{name} matches several {kind}s; specify the id: {}",
                ids.join(", ")
            )
        }
    };
    Err(Failure::new(message).hint(format!("run ordain-agent {} to see the {kind}s", T::LIST)))
}

fn is_hex(name: &str) -> bool {
    name.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// Whether `name` has the form of an ID, an ID prefix or an account.
pub(crate) fn is_id_prefix(name: &str) -> bool {
    name.len() >= SHORT_ID_LENGTH && is_hex(name)
}

fn has_prefix(target: &impl Target, name: &str) -> bool {
    is_id_prefix(name) && target.id().starts_with(&name.to_ascii_lowercase())
}

/// Creates a request for a list in which [`find`] is to look up `name`.
pub(crate) fn list_request<M>(message: M, name: &str) -> Request<M> {
    let mut request = Request::new(message);
    let name = MetadataValue::from_bytes(name.as_bytes());
    request.metadata_mut().insert_bin(WANTED_NAME, name);
    request
}

/// Returns the name of a [`list_request`], or an empty string.
pub(crate) fn wanted_name<M>(request: &Request<M>) -> String {
    let name = request.metadata().get_bin(WANTED_NAME);
    let name = name.and_then(|name| name.to_bytes().ok()).unwrap_or_default();
    String::from_utf8_lossy(&name).into_owned()
}

/// Creates a response from which [`reserved_names`] reads the `partners` whose names start the ID of a listed target.
pub(crate) fn list_response<T: Target, M>(
    targets: Vec<T>,
    mut partners: Vec<String>,
    message: impl FnOnce(Vec<T>) -> M,
) -> Response<M> {
    partners.retain(|name| targets.iter().any(|target| has_prefix(target, name)));
    let mut response = Response::new(message(targets));
    for name in partners.iter().filter_map(|name| name.parse().ok()) {
        response.metadata_mut().append(RESERVED_NAME, name);
    }
    response
}

pub(crate) fn reserved_names<T>(response: &Response<T>) -> Vec<String> {
    let names = response.metadata().get_all(RESERVED_NAME).iter();
    names
        .filter_map(|name| name.to_str().ok())
        .map(str::to_owned)
        .collect()
}

impl Target for PaymentChannel {
    const KIND: &str = "payment channel";
    const LIST: &str = "payment list";

    fn id(&self) -> String {
        self.id.clone()
    }

    fn partner(&self) -> Option<(&str, &str)> {
        Some((&self.partner_name, &self.partner))
    }

    fn is_active(&self) -> bool {
        self.stage == "open"
    }
}

impl Named for PaymentChannel {
    fn set_partner_name(&mut self, name: &str) {
        name.clone_into(&mut self.partner_name);
    }
}

impl Target for SwapChannel {
    const KIND: &str = "swap channel";
    const LIST: &str = "swap list";

    fn id(&self) -> String {
        self.id.clone()
    }

    fn partner(&self) -> Option<(&str, &str)> {
        Some((&self.partner_name, &self.partner))
    }

    fn is_active(&self) -> bool {
        self.stage != "closing"
    }
}

impl Named for SwapChannel {
    fn set_partner_name(&mut self, name: &str) {
        name.clone_into(&mut self.partner_name);
    }
}

impl Target for SubChannel {
    const KIND: &str = "sub-channel";
    const LIST: &str = "payment list";

    fn id(&self) -> String {
        self.id.clone()
    }
}

/// Returns the full id of a sub-channel.
pub(crate) fn sub_channel(channel: &PaymentChannel, name: &str) -> Result<String, Failure> {
    Ok(find(channel.sub_channels.clone(), name, &[])?.id)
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
    use services::Account;

    use super::*;
    use crate::format::short;

    /// IDs, partners and stages.
    const CHANNELS: [(&str, &str, &str); 6] = [
        ("ab01234500", "north", "open"),
        ("ab01234511", "south", "closing"),
        ("cd01234500", "south", "open"),
        ("1c01234500", "east", "open"),
        ("2c01234500", "east", "open"),
        ("3c01234500", "2c012345", "closing"),
    ];

    fn payment_channels() -> Vec<PaymentChannel> {
        let channels = CHANNELS.map(|(id, name, stage)| PaymentChannel {
            id: id.to_owned(),
            partner_name: name.to_owned(),
            stage: stage.to_owned(),
            ..PaymentChannel::default()
        });
        channels.into()
    }

    #[test]
    fn payments_and_swaps_select_only_an_unambiguous_channel() {
        let swaps = CHANNELS.map(|(id, name, stage)| SwapChannel {
            id: id.to_owned(),
            partner_name: name.to_owned(),
            stage: stage.to_owned(),
            ..SwapChannel::default()
        });
        for (name, expected) in [
            ("north", Some("ab01234500")),
            ("south", Some("cd01234500")),
            ("ab01234511", Some("ab01234511")),
            (short("1c01234500"), Some("1c01234500")),
            ("CD012345", Some("cd01234500")),
            ("", None),
            ("1c", None),
            ("1c01234", None),
            ("west", None),
            ("east", None),
            ("ab012345", None),
            ("2c012345", None),
        ] {
            let payment = find(payment_channels(), name, &[]).map(|found| found.id);
            let swap = find(swaps.to_vec(), name, &[]).map(|found| found.id);
            assert_eq!(
                [payment.ok().as_deref(), swap.ok().as_deref()],
                [expected; 2],
                "{name}"
            );
        }
    }

    #[test]
    fn ambiguous_prefix_is_refused_with_the_full_ids() {
        let error = find(payment_channels(), "ab012345", &[]).unwrap_err().to_string();
        assert!(error.contains("ab01234500, ab01234511"), "{error}");
    }

    #[test]
    fn name_of_a_partner_without_a_channel_is_no_id_prefix() {
        let partners = ["north", "1c012345", "99999999"].map(str::to_owned);
        let response = list_response(payment_channels(), partners.into(), |channels| channels);
        let reserved = reserved_names(&response);
        assert_eq!(reserved, ["1c012345"]);
        find(response.into_inner(), "1c012345", &reserved).unwrap_err();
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
            assert_eq!(find(vec![unnamed.clone()], &text, &[]).unwrap().id, "cd01");
        }
    }

    #[test]
    fn sub_channel_is_found_by_a_long_unique_prefix() {
        let subs = CHANNELS.map(|(id, ..)| SubChannel {
            id: id.to_owned(),
            ..SubChannel::default()
        });
        let channel = PaymentChannel {
            sub_channels: subs.into(),
            ..PaymentChannel::default()
        };
        assert_eq!(sub_channel(&channel, "cd012345").unwrap(), "cd01234500");
        for name in ["", "cd", "ab012345"] {
            sub_channel(&channel, name).unwrap_err();
        }
    }
}
