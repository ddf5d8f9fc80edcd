//! Invoices, encoded as one line of text.

use std::fmt;

use bytes::Bytes;
use prost::Message as _;

use crate::preimages::Hash;
use crate::wire::payments as wire;
use state::account::{Account, AccountKey, ChannelTag, Claim, Purpose};

const INVOICE: Purpose = Purpose {
    module: "payments",
    kind: "invoice",
};

/// A signed payment request. Together with the preimage of its hash it is a proof of payment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invoice {
    pub payee: Account,
    pub asset: String,
    pub amount: u64,
    /// Hash of the preimage.
    pub hash: Hash,
    signature: Bytes,
}

/// The error returned when a string is not a valid invoice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvoiceError {
    /// `position` counts from 1.
    #[error(
        "character {position} of the invoice is {character:?}, not a hexadecimal digit; copy the invoice again, as one line"
    )]
    Character { position: usize, character: char },
    #[error("the invoice is malformed or belongs to another channel; copy the whole line again")]
    Invalid,
}

impl Invoice {
    pub(crate) fn new(key: &AccountKey, channel: &ChannelTag, asset: &str, amount: u64, hash: Hash) -> Self {
        let mut invoice = Self {
            payee: key.account(),
            asset: asset.to_owned(),
            amount,
            hash,
            signature: Bytes::new(),
        };
        invoice.signature = key.sign(INVOICE, channel, &invoice.encode());
        invoice
    }

    /// Parses and verifies an invoice for this channel.
    pub fn read(text: &str, channel: &ChannelTag) -> Result<Self, InvoiceError> {
        let text = text.trim_ascii();
        if let Some((position, character)) = (1..)
            .zip(text.chars())
            .find(|(_, digit)| !digit.is_ascii_hexdigit())
        {
            return Err(InvoiceError::Character { position, character });
        }
        let bytes = hex::decode(text).map_err(|_| InvoiceError::Invalid)?;
        let message = wire::Invoice::decode(&bytes[..]).map_err(|_| InvoiceError::Invalid)?;
        let mut invoice = Self {
            payee: Account::from_bytes(&message.payee).map_err(|_| InvoiceError::Invalid)?,
            asset: message.asset,
            amount: message.amount,
            hash: Hash::try_from(&message.hash[..]).map_err(|_| InvoiceError::Invalid)?,
            signature: Bytes::new(),
        };
        let signed = invoice.encode();
        let claim = Claim::new(INVOICE, channel, invoice.payee, &signed, &message.signature);
        if !claim.is_some_and(|claim| claim.verify()) {
            return Err(InvoiceError::Invalid);
        }
        invoice.signature = message.signature;
        Ok(invoice)
    }

    fn encode(&self) -> Vec<u8> {
        let message = wire::Invoice {
            payee: self.payee.to_bytes(),
            asset: self.asset.clone(),
            amount: self.amount,
            hash: Bytes::copy_from_slice(&self.hash),
            signature: self.signature.clone(),
        };
        message.encode_to_vec()
    }
}

/// Formats the invoice as text that [`read`](Invoice::read) can parse.
impl fmt::Display for Invoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.encode()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use state::testing::key;

    #[test]
    fn invoice_round_trips_and_detects_corruption() {
        let (here, there) = (ChannelTag([1; 32]), ChannelTag([2; 32]));
        let invoice = Invoice::new(&key(1), &here, "eur", 250, [7; 32]);
        let text = invoice.to_string();
        assert_eq!(Invoice::read(&format!(" {text}\n"), &here), Ok(invoice));
        assert_eq!(
            Invoice::read(&text, &there),
            Err(InvoiceError::Invalid),
            "of another channel"
        );
        for index in (0..text.len()).step_by(7) {
            let mut wrong = text.clone().into_bytes();
            wrong[index] = if wrong[index] == b'0' { b'1' } else { b'0' };
            let wrong = String::from_utf8(wrong).unwrap();
            assert_eq!(
                Invoice::read(&wrong, &here),
                Err(InvoiceError::Invalid),
                "{wrong}"
            );
        }
        for wrong in ["", "00", &text[2..], &text[..text.len() - 2]] {
            assert_eq!(Invoice::read(wrong, &here), Err(InvoiceError::Invalid), "{wrong}");
        }
    }

    #[test]
    fn wrapped_or_quoted_invoice_is_rejected_with_the_position() {
        for (text, cause) in [
            ("0a\r\n1b2c", r"character 3 of the invoice is '\r'"),
            ("> 0a1\n> b2c\n", "character 1 of the invoice is '>'"),
            ("0a1=\r\nb2c", "character 4 of the invoice is '='"),
            ("“0a1b”", "character 1 of the invoice is '“'"),
            ("0a\u{200b}1b", r"character 3 of the invoice is '\u{200b}'"),
        ] {
            let error = Invoice::read(text, &ChannelTag([1; 32])).unwrap_err().to_string();
            assert!(error.starts_with(cause), "{error}");
        }
    }
}
