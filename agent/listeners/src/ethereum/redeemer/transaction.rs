//! Signed EIP-1559 transactions that call a contract.

use alloy_primitives::{Address, B256, keccak256};
use alloy_rlp::{Encodable, encode_list};

use crate::ethereum::key::Key;

/// The EIP-1559 transaction type.
const TYPE: u8 = 2;

#[derive(Clone, Debug)]
pub(super) struct Transaction<'a> {
    pub(super) chain_id: u64,
    /// Number of the sender's earlier transactions.
    pub(super) nonce: u64,
    /// Priority fee and maximum fee, in wei per gas.
    pub(super) tip: u64,
    pub(super) fee_max: u64,
    pub(super) gas: u64,
    pub(super) to: Address,
    pub(super) data: &'a [u8],
}

impl Transaction<'_> {
    pub(super) fn sign(&self, key: &Key) -> Vec<u8> {
        let none: Vec<u64> = Vec::new();
        let address = self.to.as_slice();
        let (amount, indexes) = (0u64, &none);
        let fields: [&dyn Encodable; 9] = [
            &self.chain_id,
            &self.nonce,
            &self.tip,
            &self.fee_max,
            &self.gas,
            &address,
            &amount,
            &self.data,
            indexes,
        ];
        let signed = key.sign(&hash(&fields));
        let (r, s) = signed.r_and_s.split_at(32);
        let (r, s) = (number(r), number(s));
        let signature: [&dyn Encodable; 3] = [&signed.is_odd, &r, &s];
        encode(&[&fields[..], &signature[..]].concat())
    }
}

/// Removes leading zeros.
fn number(bytes: &[u8]) -> &[u8] {
    let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
    &bytes[zeros..]
}

fn encode(fields: &[&dyn Encodable]) -> Vec<u8> {
    let mut bytes = vec![TYPE];
    encode_list::<_, dyn Encodable>(fields, &mut bytes);
    bytes
}

fn hash(fields: &[&dyn Encodable]) -> B256 {
    keccak256(encode(fields))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values were produced by another library with the same key.
    #[test]
    fn signed_transaction_matches_independent_implementation() {
        let small = Transaction {
            chain_id: 31_337,
            nonce: 0,
            tip: 1_500_000_000,
            fee_max: 30_000_000_000,
            gas: 123_456,
            to: Address::repeat_byte(0xab),
            data: &[1, 2, 3, 4, 5],
        };
        let large = Transaction {
            chain_id: 1,
            nonce: 300,
            tip: 0,
            fee_max: 7,
            gas: 21_000,
            to: Address::with_last_byte(1),
            data: &[0x11; 70],
        };
        let expected = [
            "02f873827a69808459682f008506fc23ac008301e24094abababababababababababababababababababab80850102030405c080a0\
             3725c044c5d32fcdc5dcca48ce3e863dec24f860225363b6408d8ebf4c8bc095a042a2e62c9d332a650418bba4b7c869b0313de619\
             6c7f7453c23a904f32a1e324",
            "02f8ab0182012c800782520894000000000000000000000000000000000000000180b8461111111111111111111111111111111111\
             1111111111111111111111111111111111111111111111111111111111111111111111111111111111111111111111111111111111\
             c001a07e5832ca1d4b781566fc780bcdad80ba020650434bef85de847d1e956087fa1ba04aed750f83c92016b5005907eeb0cfdb34\
             1ad91849a0959cc7c970dbe33df23d",
        ];
        for (transaction, expected) in [small, large].iter().zip(expected) {
            assert_eq!(hex::encode(transaction.sign(&Key::from_number(7))), expected);
        }
    }

    #[test]
    fn leading_zeros_are_removed() {
        assert_eq!(number(&[0, 0, 1, 0]), [1, 0]);
        assert!(number(&[0]).is_empty());
    }
}
