//! Checks whether the contract would accept the signatures of the voters.

use std::collections::BTreeMap;

use alloy_primitives::Bytes;
use services::modules::resolution::release::{Address, Digest, signer};
use services::wire::resolution::Signatures;

/// Returns the signatures in the order that the contract requires, or `None` if the signers hold less than two thirds of
/// the voting power.
pub(super) fn complete(
    digest: &Digest,
    signatures: &Signatures,
    voters: &[(Address, u64)],
) -> Option<Vec<Bytes>> {
    let power: BTreeMap<_, _> = voters.iter().copied().collect();
    // Sorted by address without duplicates.
    let signed = signatures.signatures.values().filter_map(|signature| {
        let signer = signer(digest, signature)?;
        power.contains_key(&signer).then(|| (signer, signature.clone()))
    });
    let signed: BTreeMap<_, _> = signed.collect();
    let total: u128 = power.values().copied().map(u128::from).sum();
    let reached: u128 = signed.keys().map(|signer| u128::from(power[signer])).sum();
    let is_complete = total > 0 && 3 * reached >= 2 * total;
    is_complete.then(|| signed.into_values().map(Bytes::from).collect())
}

#[cfg(test)]
mod tests {
    use alloy_primitives::B256;

    use super::*;
    use crate::ethereum::key::Key;

    const DIGEST: Digest = [9; 32];

    fn voters(count: u8) -> Vec<(Address, u64)> {
        (1..=count)
            .map(|number| (Key::from_number(number).address().0.0, 1))
            .collect()
    }

    fn signatures(by: &[u8], digest: Digest) -> Signatures {
        let sign = |number: &u8| {
            let signed = Key::from_number(*number).sign(&B256::from(digest));
            (number.to_string(), signed.to_bytes().into())
        };
        Signatures {
            signatures: by.iter().map(sign).collect(),
        }
    }

    #[test]
    fn two_thirds_of_the_contracts_voters_suffice() {
        let is_complete = |by: &[u8]| complete(&DIGEST, &signatures(by, DIGEST), &voters(4)).is_some();
        assert!(!is_complete(&[1, 2]));
        assert!(!is_complete(&[1, 2, 5, 6]), "strangers");
        assert!(is_complete(&[1, 2, 4]));
        let other = signatures(&[1, 2, 3, 4], [8; 32]);
        assert_eq!(complete(&DIGEST, &other, &voters(4)), None);
        assert_eq!(complete(&DIGEST, &signatures(&[], DIGEST), &[]), None);
    }

    #[test]
    fn signatures_are_sorted_by_address() {
        let complete = complete(&DIGEST, &signatures(&[1, 2, 3, 4, 5], DIGEST), &voters(4)).unwrap();
        let signers: Vec<_> = complete
            .iter()
            .map(|signature| signer(&DIGEST, signature).unwrap())
            .collect();
        assert_eq!(signers.len(), 4);
        assert!(signers.is_sorted());
    }
}
