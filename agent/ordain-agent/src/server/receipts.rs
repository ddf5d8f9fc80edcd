//! Adds the response header [`RECEIPT`] to calls that move money.

use services::member::Member;
use services::state::receipt::Receipt;
use tonic::Response;

use crate::api::RECEIPT;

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
