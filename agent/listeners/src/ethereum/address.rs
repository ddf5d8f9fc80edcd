//! Parses Ethereum addresses.

use alloy_primitives::Address;

const DIGITS: usize = 40;

/// An error from parsing an Ethereum address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The text is not `0x` followed by 40 hexadecimal digits.
    #[error("an Ethereum address must be 0x followed by 40 hexadecimal digits")]
    Form,
    /// The checksum in the capital letters does not match the digits.
    #[error("the address has an invalid checksum and is probably mistyped; next: copy the address again")]
    Checksum,
    /// The zero address, for which no key exists.
    #[error("the zero address is not allowed, because funds sent to it are lost")]
    Zero,
}

/// Parses an address. Its capital letters are a checksum (EIP-55), unless all letters have the same case.
pub fn parse_address(text: &str) -> Result<[u8; 20], AddressError> {
    let digits = text.strip_prefix("0x").ok_or(AddressError::Form)?;
    if digits.len() != DIGITS {
        return Err(AddressError::Form);
    }
    let address: Address = digits.parse().map_err(|_| AddressError::Form)?;
    let has = |is_case: fn(&u8) -> bool| digits.as_bytes().iter().any(is_case);
    let has_checksum = has(u8::is_ascii_uppercase) && has(u8::is_ascii_lowercase);
    if has_checksum && address.to_checksum(None) != text {
        return Err(AddressError::Checksum);
    }
    if address.is_zero() {
        return Err(AddressError::Zero);
    }
    Ok(address.0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An example from EIP-55.
    const KNOWN: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

    #[test]
    fn mistyped_address_fails_the_checksum() {
        let known = parse_address(KNOWN).unwrap();
        assert_eq!(known[..2], [0x5a, 0xae]);
        let mistyped = KNOWN.replace("6053", "6063");
        assert_eq!(parse_address(&mistyped), Err(AddressError::Checksum));
        assert_eq!(
            parse_address(&KNOWN.replace("aAe", "Aae")),
            Err(AddressError::Checksum)
        );
    }

    #[test]
    fn single_case_address_has_no_checksum() {
        let known = parse_address(KNOWN);
        assert_eq!(parse_address(&KNOWN.to_lowercase()), known);
        assert_eq!(parse_address(&format!("0x{}", KNOWN[2..].to_uppercase())), known);
    }

    #[test]
    fn malformed_and_zero_addresses_are_rejected() {
        for text in [
            "",
            &KNOWN[2..],
            &KNOWN[..41],
            "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAeg",
        ] {
            assert_eq!(parse_address(text), Err(AddressError::Form), "{text}");
        }
        let zero = format!("0x{}", "0".repeat(40));
        assert_eq!(parse_address(&zero), Err(AddressError::Zero));
    }
}
