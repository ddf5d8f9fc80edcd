//! Ethereum keys, stored as 64 hexadecimal digits in a file.

use std::fmt;
use std::path::Path;

use alloy_primitives::{Address, B256, keccak256};
use k256::ecdsa::SigningKey;

/// Offset of the recovery id in signatures.
const PARITY: u8 = 27;

/// A secret key, with its address.
#[derive(Clone)]
pub(crate) struct Key {
    secret: SigningKey,
    address: Address,
}

/// A signature with its recovery id.
pub(crate) struct RecoverableSignature {
    /// r and s, with s normalized to its low form.
    pub(crate) r_and_s: [u8; 64],
    pub(crate) is_odd: bool,
}

impl RecoverableSignature {
    /// Encodes the signature as `r`, `s` and `v`, the format that contracts expect.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = self.r_and_s.to_vec();
        bytes.push(PARITY + u8::from(self.is_odd));
        bytes
    }
}

impl Key {
    pub(crate) fn read(path: &Path) -> Result<Self, String> {
        let content = http_server::key_file::read(path);
        let content = content.map_err(|error| format!("{}: {error}", path.display()))?;
        Self::parse(&content).ok_or_else(|| {
            let path = path.display();
            format!("{path} does not contain an Ethereum key: expected one line of 64 hexadecimal digits")
        })
    }

    fn parse(content: &[u8]) -> Option<Self> {
        let digits = content.trim_ascii();
        let secret = hex::decode(digits.strip_prefix(b"0x").unwrap_or(digits)).ok()?;
        let secret = SigningKey::from_slice(&secret).ok()?;
        let point = secret.verifying_key().to_sec1_point(false);
        let hash = keccak256(point.as_bytes().get(1..)?);
        Some(Self {
            secret,
            address: Address::from_slice(&hash[12..]),
        })
    }

    pub(crate) fn address(&self) -> Address {
        self.address
    }

    pub(crate) fn sign(&self, hash: &B256) -> RecoverableSignature {
        let (signature, recovery) = self.secret.sign_prehash_recoverable(hash.as_slice());
        RecoverableSignature {
            r_and_s: signature.to_bytes().into(),
            is_odd: recovery.is_y_odd(),
        }
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.address)
    }
}

#[cfg(test)]
impl Key {
    /// Derives a deterministic key from `number`.
    pub(crate) fn from_number(number: u8) -> Self {
        Self::parse(hex::encode([number; 32]).as_bytes()).unwrap()
    }
}

#[cfg(test)]
mod tests {
    use services::modules::resolution::release::signer;

    use super::*;

    /// The first account of every development chain.
    const KNOWN: &str = "0xac0974bec39a17e36ba4a6b4d238ff944bacb478cbed5efcae784d7bf4f2ff80";

    #[test]
    fn key_derives_the_known_address() {
        let key = Key::parse(format!("{KNOWN}\n").as_bytes()).unwrap();
        let address = "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266";
        assert_eq!(key.address().to_string(), address);
        assert!(!format!("{key:?}").contains("ac0974"));
    }

    #[test]
    fn signature_recovers_the_signing_key() {
        let key = Key::from_number(7);
        for number in 0..20u8 {
            let hash = keccak256([number]);
            let signature = key.sign(&hash).to_bytes();
            assert_eq!(signer(&hash.0, &signature), Some(key.address().0.0));
        }
    }

    #[test]
    fn malformed_key_file_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("release.key");
        assert!(Key::read(&path).unwrap_err().contains("release.key"));
        for text in ["", "00", &"0".repeat(64), "not a key"] {
            std::fs::write(&path, text).unwrap();
            let error = Key::read(&path).unwrap_err();
            assert!(
                error.contains("does not contain an Ethereum key"),
                "{text}: {error}"
            );
        }
    }
}
