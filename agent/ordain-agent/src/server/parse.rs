//! Parses accounts and ids in requests.

use bytes::Bytes;
use services::Account;
use tonic::Status;

/// An empty string means the agent's own account.
pub(super) fn account(text: &str, own: Account) -> Result<Account, Status> {
    if text.is_empty() {
        return Ok(own);
    }
    let account = text.parse::<Account>();
    account.map_err(|error| Status::invalid_argument(format!("account is '{text}': {error}")))
}

/// Parses the id of a payment channel or sub-channel.
pub(super) fn id(text: &str) -> Result<Bytes, Status> {
    let id = hex::decode(text).ok().filter(|id| id.len() == 32);
    let what = || format!("invalid payment channel id '{text}': expected 64 hexadecimal digits");
    id.map(Bytes::from)
        .ok_or_else(|| Status::invalid_argument(what()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_account_or_id_error_names_expected_form() {
        let own = Account([7; 32]);
        assert_eq!(account("", own).unwrap(), own);
        assert_eq!(account(&own.to_string(), Account([8; 32])).unwrap(), own);
        let refused = account("bob", own).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::InvalidArgument);
        assert!(refused.message().contains("'bob'"), "{refused}");
        assert_eq!(id(&hex::encode([5; 32])).unwrap(), vec![5; 32]);
        for text in ["", "05", "zz"] {
            assert!(id(text).unwrap_err().message().contains("64 hexadecimal"));
        }
    }
}
