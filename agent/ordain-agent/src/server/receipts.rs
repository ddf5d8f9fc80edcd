//! Adds the response headers [`RECEIPT`] and [`PAID`] to calls that move money.

use services::Account;
use services::member::{Member, Payments};
use services::state::operations::Paid;
use services::state::receipt::Receipt;
use tonic::Response;

use crate::api::{PAID, RECEIPT};

/// Adds a receipt from `member`'s ordering channel to a response.
pub(super) fn attach<T>(mut response: Response<T>, member: &Member, receipt: Option<Receipt>) -> Response<T> {
    let text = receipt.map(|Receipt { tx_id, block }| format!("{} {block} {tx_id}", member.channel()));
    if let Some(value) = text.and_then(|text| text.parse().ok()) {
        response.metadata_mut().append(RECEIPT, value);
    }
    response
}

/// Adds the receipt for the latest change to the payment channel or swap channel `id`.
pub(super) fn attach_change<T>(response: Response<T>, member: &Member, id: &[u8]) -> Response<T> {
    attach(response, member, member.replica().newest_change(id))
}

/// Adds the amount, the asset and the payee to a response.
pub(super) fn attach_paid<T>(mut response: Response<T>, payments: &Payments, paid: &Paid) -> Response<T> {
    let Ok(payee) = Account::from_bytes(&paid.payee) else {
        return response;
    };
    let (mut text, name) = (
        format!("{} {} {payee}", paid.amount, paid.asset),
        payments.name_of(payee),
    );
    if name != payee.to_string() && name.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic()) {
        text = format!("{text} {name}");
    }
    if let Ok(value) = text.parse() {
        response.metadata_mut().insert(PAID, value);
    }
    response
}
