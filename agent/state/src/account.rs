//! Accounts, which are keys that hold funds, and their signatures.
//!
//! A signature covers the channel, the module, the purpose and the body, so it is not valid in any other context
//! (`docs/spec/services.md` §1.1). Verification follows ZIP 215, under which batch and single verification always
//! agree.

use std::fmt;
use std::num::NonZero;
use std::panic::resume_unwind;
use std::str::FromStr;
use std::sync::LazyLock;
use std::thread;

use ed25519_zebra::batch::{Item, Verifier};
use ed25519_zebra::{Signature, SigningKey, VerificationKey, VerificationKeyBytes};
use protos::block::Hash;
use sha2::{Digest as _, Sha256};

/// Domain separator of all account signatures.
const DOMAIN: &[u8] = b"ordain/1";
/// Number of signatures per verification batch.
const BATCH: usize = 64;
/// A batch that fails verification is verified again in parts of this size. A part that fails is verified one signature
/// at a time.
const PART: usize = 8;
/// Cached, because querying the CPU count reads files, which takes longer than verifying a signature.
static PROCESSORS: LazyLock<usize> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, NonZero::get));

/// The header hash of a channel's block 0. It binds signatures to that channel.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChannelTag(pub Hash);

/// An account, identified by its Ed25519 public key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Account(pub [u8; 32]);

/// The result of checking the mixed-case checksum of an account string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksum {
    /// The letters are all lower case or all upper case.
    Missing,
    /// The checksum matches.
    Good,
    /// A digit is mistyped.
    Wrong,
}

/// The text or bytes are not a valid [`Account`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid account: expected 64 hexadecimal digits")]
pub struct AccountError;

/// The purpose of a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Purpose {
    pub module: &'static str,
    /// The kind of message, state or order that is signed.
    pub kind: &'static str,
}

/// An account signature that has not been verified yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    account: Account,
    signature: [u8; 64],
    signed: Vec<u8>,
}

/// The private key of an account.
#[derive(Clone)]
pub struct AccountKey(SigningKey);

impl Account {
    /// Parses the 32 bytes used in messages.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, AccountError> {
        bytes.try_into().map(Self).map_err(|_| AccountError)
    }

    /// Returns the 64 hex digits with a mixed-case checksum: a letter is upper case where the SHA-256 of the lower-case
    /// text has a digit of 8 or more. All account parsers accept this form.
    pub fn with_checksum(self) -> String {
        let digits = self.to_string();
        let hash = hex::encode(Sha256::digest(&digits));
        let both = digits.chars().zip(hash.bytes());
        let written = both.map(|(digit, hash)| {
            if hash < b'8' {
                digit
            } else {
                digit.to_ascii_uppercase()
            }
        });
        written.collect()
    }

    /// Verifies the checksum of the text from which this account was parsed.
    pub fn checksum(self, text: &str) -> Checksum {
        let has = |is_of_case: fn(&u8) -> bool| text.bytes().any(|byte| is_of_case(&byte));
        if !has(u8::is_ascii_uppercase) || !has(u8::is_ascii_lowercase) {
            Checksum::Missing
        } else if text == self.with_checksum() {
            Checksum::Good
        } else {
            Checksum::Wrong
        }
    }

    pub fn to_bytes(self) -> bytes::Bytes {
        bytes::Bytes::copy_from_slice(&self.0)
    }
}

impl FromStr for Account {
    type Err = AccountError;

    fn from_str(text: &str) -> Result<Self, AccountError> {
        Self::from_bytes(&hex::decode(text).map_err(|_| AccountError)?)
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Account({self})")
    }
}

impl fmt::Debug for ChannelTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChannelTag({})", hex::encode(self.0))
    }
}

impl Purpose {
    /// Returns the bytes that are signed for `body`.
    pub fn signed_bytes(self, channel: &ChannelTag, body: &[u8]) -> Vec<u8> {
        let (module, kind) = (self.module.as_bytes(), self.kind.as_bytes());
        [DOMAIN, &channel.0, module, &[0], kind, &[0], body].concat()
    }
}

impl Claim {
    /// Creates a claim that `account` signed `body`. Returns `None` if the signature is malformed.
    pub fn new(
        purpose: Purpose,
        channel: &ChannelTag,
        account: Account,
        body: &[u8],
        signature: &[u8],
    ) -> Option<Self> {
        Some(Self {
            account,
            signature: signature.try_into().ok()?,
            signed: purpose.signed_bytes(channel, body),
        })
    }

    /// Converts the claim to a batch item, which can be verified repeatedly.
    fn item(&self) -> Item {
        let key = VerificationKeyBytes::from(self.account.0);
        Item::from((key, Signature::from_bytes(&self.signature), &self.signed))
    }

    /// Verifies the signature. All agents get the same result.
    pub fn verify(&self) -> bool {
        let key = VerificationKey::try_from(self.account.0);
        key.is_ok_and(|key| {
            key.verify(&Signature::from_bytes(&self.signature), &self.signed)
                .is_ok()
        })
    }

    /// Whether all claims are valid. Costs less than half as much as verifying each one.
    pub fn verify_all(claims: &[Self]) -> bool {
        are_good(&claims.iter().map(Self::item).collect::<Vec<_>>())
    }

    /// Returns the result of [`verify`](Self::verify) for each claim, using batches and all CPUs. Consecutive claims of
    /// the same account are cheaper.
    pub fn verify_each(claims: &[Self]) -> Vec<bool> {
        if claims.len() <= BATCH || *PROCESSORS == 1 {
            return verify_in_batches(claims);
        }
        let share = claims.len().div_ceil(*PROCESSORS).next_multiple_of(BATCH);
        thread::scope(|scope| {
            let shares = claims.chunks(share);
            let checks: Vec<_> = shares
                .map(|share| scope.spawn(move || verify_in_batches(share)))
                .collect();
            let verdicts = checks
                .into_iter()
                .flat_map(|check| check.join().unwrap_or_else(|panic| resume_unwind(panic)));
            verdicts.collect()
        })
    }
}

fn verify_in_batches(claims: &[Claim]) -> Vec<bool> {
    let items: Vec<_> = claims.iter().map(Claim::item).collect();
    items.chunks(BATCH).flat_map(verdicts).collect()
}

/// Verifies the items as one batch. On failure, retries in smaller parts and finally one by one.
fn verdicts(items: &[Item]) -> Vec<bool> {
    if let [alone] = items {
        return vec![alone.clone().verify_single().is_ok()];
    }
    if are_good(items) {
        return vec![true; items.len()];
    }
    let part = if items.len() > PART { PART } else { 1 };
    items.chunks(part).flat_map(verdicts).collect()
}

fn are_good(items: &[Item]) -> bool {
    let mut batch = Verifier::new();
    items.iter().cloned().for_each(|item| batch.queue(item));
    batch.verify(rand::rng()).is_ok()
}

impl AccountKey {
    /// Derives the key from a seed.
    pub fn from_seed(seed: [u8; 32]) -> Self {
        Self(SigningKey::from(seed))
    }

    pub fn generate() -> Self {
        Self::from_seed(rand::random())
    }

    /// Returns the seed from which the key can be derived.
    pub fn seed(&self) -> [u8; 32] {
        self.0.into()
    }

    pub fn account(&self) -> Account {
        Account(VerificationKeyBytes::from(&self.0).into())
    }

    pub fn sign(&self, purpose: Purpose, channel: &ChannelTag, body: &[u8]) -> bytes::Bytes {
        let signature = self.0.sign(&purpose.signed_bytes(channel, body));
        bytes::Bytes::copy_from_slice(&signature.to_bytes())
    }

    /// Returns a value that only this key's holder can compute, and that reveals nothing about `input`.
    pub fn derive(&self, purpose: Purpose, channel: &ChannelTag, input: &[u8]) -> [u8; 32] {
        Sha256::digest(self.sign(purpose, channel, input)).into()
    }
}

impl fmt::Debug for AccountKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AccountKey({})", self.account())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRANSFER: Purpose = Purpose {
        module: "asset",
        kind: "transfer",
    };
    const REDEEM: Purpose = Purpose {
        module: "asset",
        kind: "redeem",
    };

    #[test]
    fn signature_is_bound_to_channel_and_purpose() {
        let (here, there) = (ChannelTag([1; 32]), ChannelTag([2; 32]));
        let key = AccountKey::from_seed([7; 32]);
        let signature = key.sign(TRANSFER, &here, b"body");
        let verify = |purpose, channel, account, body: &[u8]| {
            Claim::new(purpose, channel, account, body, &signature)
                .unwrap()
                .verify()
        };
        assert!(verify(TRANSFER, &here, key.account(), b"body"));
        assert!(!verify(TRANSFER, &there, key.account(), b"body"));
        assert!(!verify(REDEEM, &here, key.account(), b"body"));
        assert!(!verify(TRANSFER, &here, key.account(), b"bodY"));
        let other = AccountKey::from_seed([8; 32]).account();
        assert!(!verify(TRANSFER, &here, other, b"body"));
    }

    /// With small-order keys, single and batch verification must agree for every message.
    #[test]
    fn batch_verification_agrees_with_single_verification() {
        let identity = {
            let mut point = [0; 32];
            point[0] = 1;
            point
        };
        let order_two = {
            let mut point = [0xff; 32];
            (point[0], point[31]) = (0xec, 0x7f);
            point
        };
        let order_four = [0; 32];
        let points = [identity, order_two, order_four];
        let channel = ChannelTag([1; 32]);
        let mut good = 0;
        for key in points {
            for commitment in points {
                let signature = [commitment, [0; 32]].concat();
                let claim = Claim::new(TRANSFER, &channel, Account(key), b"body", &signature).unwrap();
                assert_eq!(claim.verify(), Claim::verify_all(std::slice::from_ref(&claim)));
                good += usize::from(claim.verify());
            }
        }
        assert_eq!(good, 9, "the rule multiplies by the cofactor");
    }

    #[test]
    fn bad_signatures_are_found_among_many_good_ones() {
        let channel = ChannelTag([1; 32]);
        let bad = [0, BATCH, BATCH + 1, 2 * BATCH - 1, 3 * BATCH + 4];
        let claim = |number: usize| {
            let key = AccountKey::from_seed([number.to_le_bytes()[0]; 32]);
            let body = number.to_le_bytes();
            let signed = if bad.contains(&number) { [0xff; 8] } else { body };
            let signature = key.sign(TRANSFER, &channel, &signed);
            Claim::new(TRANSFER, &channel, key.account(), &body, &signature).unwrap()
        };
        let claims: Vec<_> = (0..3 * BATCH + 5).map(claim).collect();
        for count in [0, 1, BATCH, BATCH + 1, claims.len()] {
            let expected: Vec<_> = (0..count).map(|number| !bad.contains(&number)).collect();
            assert_eq!(Claim::verify_each(&claims[..count]), expected, "{count}");
        }
    }

    #[test]
    fn mistyped_digit_fails_the_checksum() {
        let account = AccountKey::from_seed([7; 32]).account();
        let text = account.with_checksum();
        assert_eq!(text.parse(), Ok(account));
        assert_eq!(account.checksum(&text), Checksum::Good);
        assert_eq!(account.checksum(&account.to_string()), Checksum::Missing);
        assert_eq!(account.checksum(&text.to_uppercase()), Checksum::Missing);
        for index in 0..text.len() {
            let mut mistyped = text.clone();
            let digit = if text.as_bytes()[index] == b'1' { "2" } else { "1" };
            mistyped.replace_range(index..=index, digit);
            let other: Account = mistyped.parse().unwrap();
            assert_eq!(other.checksum(&mistyped), Checksum::Wrong, "{mistyped}");
        }
    }

    #[test]
    fn account_text_round_trips() {
        let account = AccountKey::from_seed([7; 32]).account();
        assert_eq!(account.to_string().parse(), Ok(account));
        for text in ["", "00", "zz"] {
            assert_eq!(text.parse::<Account>(), Err(AccountError));
        }
    }
}
