//! Nonces that state a height below which their transaction cannot be (`docs/spec/clients.md`, "Heights in nonces").

use protos::Height;

use crate::envelope::Nonce;

const MARKER: &[u8] = b"OTN1";

/// Returns a random nonce. `height` is one that the channel has reached.
pub(crate) fn new(height: Option<Height>) -> Nonce {
    let mut nonce: Nonce = rand::random();
    if let Some(height) = height {
        let prefix = [MARKER, &height.0.to_be_bytes()].concat();
        nonce[..prefix.len()].copy_from_slice(&prefix);
    }
    nonce
}

/// Returns the height in the nonce of a transaction in `block`, unless that block disproves it.
pub(crate) fn stated_height(nonce: &[u8], block: u64) -> Option<u64> {
    let nonce = <&Nonce>::try_from(nonce).ok()?;
    let height = u64::from_be_bytes(*nonce.strip_prefix(MARKER)?.first_chunk()?);
    (1..=block).contains(&height).then_some(height)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(serde::Deserialize)]
    struct Case {
        name: String,
        nonce: String,
        block: u64,
        height: Option<u64>,
    }

    #[test]
    fn shared_nonces_state_the_expected_heights() {
        let cases = include_str!("../../../tests/vectors/reading/nonces.json");
        for case in serde_json::from_str::<Vec<Case>>(cases).unwrap() {
            let nonce = hex::decode(case.nonce).unwrap();
            assert_eq!(stated_height(&nonce, case.block), case.height, "{}", case.name);
            if let Some(height) = case.height {
                assert_eq!(new(Some(Height(height)))[..12], nonce[..12]);
            }
        }
    }
}
