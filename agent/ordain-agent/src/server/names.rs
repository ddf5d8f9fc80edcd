//! Partners' names in requests. [`Payments::resolve`] decides which account a name means.

use services::Account;
use services::member::Payments;
use tonic::Status;

use crate::lookup;

/// Returns the account that `text` means, which is a partner's name or an account. `field` names the request field in
/// errors.
pub(super) fn account(payments: &Payments, field: &str, text: &str) -> Result<Account, Status> {
    payments.resolve(text).ok_or_else(|| {
        Status::invalid_argument(if payments.is_partner_name(text) {
            unknown_account(text)
        } else {
            format!(
                "invalid {field} '{text}': expected an account of 64 hexadecimal digits, or a name in \
                 Channel.Partners"
            )
        })
    })
}

/// Refuses a selection of a payment channel that is no ID, and that means no account yet.
pub(super) fn check_selection(payments: &Payments, text: &str) -> Result<(), Status> {
    if partner(&[payments], text)?.is_some() || text.is_empty() || lookup::is_id_prefix(text) {
        return Ok(());
    }
    Err(Status::not_found(format!(
        "no payment channel matches {text}: Channel.Partners has no such name, and it is not an id"
    )))
}

/// Returns the account of a name in the settings of these ordering channels, unless they disagree. A name whose account
/// is not known is an error.
pub(super) fn partner(channels: &[&Payments], name: &str) -> Result<Option<Account>, Status> {
    let is_ambiguous = |account| {
        channels
            .iter()
            .any(|payments| payments.is_name_of_other(name, account))
    };
    match channels.iter().find_map(|payments| payments.account_of(name)) {
        Some(account) => Ok((!is_ambiguous(account)).then_some(account)),
        None if channels.iter().any(|payments| payments.is_partner_name(name)) => {
            Err(Status::not_found(unknown_account(name)))
        }
        None => Ok(None),
    }
}

/// Lists the `targets` of the partner `name` under that name, because an account can have several names.
pub(super) fn apply<T: lookup::Named>(
    channels: &[&Payments],
    name: &str,
    mut targets: Vec<T>,
) -> Result<Vec<T>, Status> {
    if let Some(account) = partner(channels, name)? {
        let account = account.to_string();
        for target in &mut targets {
            if target.partner().is_some_and(|(_, partner)| partner == account) {
                target.set_partner_name(name);
            }
        }
    }
    Ok(targets)
}

fn unknown_account(name: &str) -> String {
    format!(
        "the account of {name} is not known, because no agent has answered at its address in \
         Channel.Partners yet; start that agent or correct the address, and then repeat the request"
    )
}
