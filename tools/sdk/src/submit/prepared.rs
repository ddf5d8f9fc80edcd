//! A signed transaction with the height that makes it idempotent, and its saved form (`docs/spec/idempotent.md`).

use bytes::{Buf as _, Bytes};
use identity::HashFamily;
use protos::envelope::Opened;
use protos::wire::common::{HeaderType, SignatureHeader};
use protos::{Height, TxId};
use sha2::{Digest as _, Sha256};

use crate::Error;
use crate::envelope::{EnvelopeSigner, Nonce};

/// Includes the format's version. No protobuf message starts like this, so no orderer takes the bytes for an envelope.
const MAGIC: &[u8] = b"OTX1";
const CHECKSUM_BYTES: usize = 32;

/// A transaction from [`Client::prepare`](crate::Client::prepare). It is ordered at most once, however often and by
/// whichever process it is [submitted](crate::Client::submit_prepared).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Prepared {
    /// No block below this height contains the transaction.
    pub(super) height: Height,
    /// Whether a copy exists that orderers do not deduplicate. No further copy may then be sent.
    pub(super) has_plain_copy: bool,
    pub(super) envelope: Bytes,
    opened: Opened,
    header: SignatureHeader,
}

fn invalid(reason: &str) -> Error {
    Error::InvalidPrepared {
        reason: reason.to_owned(),
    }
}

/// Returns the content between the magic number and the checksum, if both are correct.
fn content(saved: &[u8]) -> Option<&[u8]> {
    let (covered, checksum) = saved.split_last_chunk::<CHECKSUM_BYTES>()?;
    let content = covered.strip_prefix(MAGIC)?;
    (Sha256::digest(covered)[..] == checksum[..]).then_some(content)
}

/// Whether `data` is a saved transaction.
pub fn is_saved(data: &[u8]) -> bool {
    content(data).is_some()
}

/// Whether `line` is the first line of a saved transaction: the flag and the height, whose first byte is 0 in any real
/// chain. The envelope starts with a line feed.
pub fn is_first_saved_line(line: &[u8]) -> bool {
    matches!(line.strip_prefix(MAGIC), Some([0 | 1, 0, rest @ ..]) if rest.len() < size_of::<u64>())
}

/// Rejects a saved transaction as the data of a new one, which would be ordered again on each attempt.
pub(super) fn check_not_saved(data: &[u8]) -> Result<(), Error> {
    if is_saved(data) {
        return Err(invalid(
            "it was passed as the data of a new transaction; load it with Prepared::from_bytes",
        ));
    }
    Ok(())
}

impl Prepared {
    pub(super) fn new(envelope: Bytes, height: Height) -> Result<Self, Error> {
        let unreadable = || invalid("it contains no valid envelope");
        let opened = Opened::open(envelope.clone()).map_err(|_| unreadable())?;
        Ok(Self {
            header: opened.signature_header().map_err(|_| unreadable())?,
            height,
            has_plain_copy: false,
            envelope,
            opened,
        })
    }

    /// Loads the result of [`to_bytes`](Self::to_bytes), or of its equivalent in the Python and Node.js packages.
    pub fn from_bytes(saved: &[u8]) -> Result<Self, Error> {
        let corrupt = || invalid("the bytes are corrupt or have another format; restore them from a backup");
        let mut rest = content(saved).ok_or_else(corrupt)?;
        let flag = rest.try_get_u8().map_err(|_| corrupt())?;
        let height = rest.try_get_u64().map_err(|_| corrupt())?;
        if flag > 1 || height == 0 {
            return Err(corrupt());
        }
        Ok(Self {
            has_plain_copy: flag == 1,
            ..Self::new(Bytes::copy_from_slice(rest), Height(height))?
        })
    }

    /// Returns the bytes to store before the first submission. They contain no key, but anyone who has them can submit
    /// the transaction.
    pub fn to_bytes(&self) -> Vec<u8> {
        let flag = [u8::from(self.has_plain_copy)];
        let mut saved = [
            MAGIC,
            &flag[..],
            &self.height.0.to_be_bytes()[..],
            &self.envelope[..],
        ]
        .concat();
        let checksum = Sha256::digest(&saved);
        saved.extend_from_slice(&checksum);
        saved
    }

    /// Returns the transaction id.
    pub fn tx_id(&self) -> TxId {
        TxId::compute(&self.header.nonce, &self.header.creator)
    }

    /// Returns the signed data.
    pub fn data(&self) -> &Bytes {
        &self.opened.data
    }

    pub(super) fn check_channel(&self, signer: &EnvelopeSigner) -> Result<(), Error> {
        let signed_for = &self.opened.channel_header.channel_id;
        if signed_for != signer.channel().as_str() {
            let reason = format!("it is signed for channel {signed_for}, not {}", signer.channel());
            return Err(invalid(&reason));
        }
        Ok(())
    }

    /// Returns the envelope for a channel that needs header type `kind`. After a migration to BFT, the original signer
    /// signs again with the same nonce.
    pub(super) fn envelope_for(&self, kind: HeaderType, signer: &EnvelopeSigner) -> Result<Bytes, Error> {
        let needs_other_type =
            kind != HeaderType::Message && self.opened.channel_header.r#type == HeaderType::Message as i32;
        match Nonce::try_from(&self.header.nonce[..]) {
            Ok(nonce) if needs_other_type && self.is_signed_by(signer) => {
                let now = std::time::SystemTime::now();
                Ok(signer.try_sign(kind, self.data().clone(), nonce, now)?.bytes)
            }
            _ => Ok(self.envelope.clone()),
        }
    }

    /// Anyone can name the signer as the creator, and so could otherwise obtain a signature for any data.
    fn is_signed_by(&self, signer: &EnvelopeSigner) -> bool {
        let key = signer.certificate().public_key();
        self.header.creator == signer.creator()
            && key.verify(HashFamily::Sha2, &self.opened.payload, &self.opened.signature)
    }

    /// Whether a block entry is this transaction. The signature and the header type may differ between copies. The id
    /// would not be enough, because it hashes the nonce and the creator without a separator.
    pub(super) fn matches(&self, entry: &Bytes) -> bool {
        Opened::open(entry.clone()).is_ok_and(|other| {
            other.data == self.opened.data
                && other.signature_header().is_ok_and(|header| header == self.header)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use prost::Message as _;
    use protos::wire::common::Envelope;

    use super::*;
    use crate::fake_orderer::signer;

    const VECTOR: &[u8] = include_bytes!("../../../../tests/vectors/saved/transaction.bin");

    fn signed(signer: &EnvelopeSigner, kind: HeaderType, data: &'static str, nonce: u8) -> Bytes {
        signer
            .sign(kind, data.into(), [nonce; 24], SystemTime::now())
            .bytes
    }

    #[test]
    fn shared_vector_is_loaded_and_saved_unchanged() {
        let prepared = Prepared::from_bytes(VECTOR).unwrap();
        assert_eq!(prepared.data(), "invoice 17");
        assert_eq!(prepared.height, Height(0x01_0000_0002));
        assert!(!prepared.has_plain_copy);
        assert_eq!(prepared.to_bytes(), VECTOR);
    }

    #[test]
    fn any_changed_or_missing_byte_is_rejected() {
        for index in 0..VECTOR.len() {
            let mut changed = VECTOR.to_vec();
            changed[index] ^= 1;
            assert!(Prepared::from_bytes(&changed).is_err());
            assert!(Prepared::from_bytes(&VECTOR[..index]).is_err());
        }
    }

    #[test]
    fn saved_bytes_are_neither_data_nor_an_envelope() {
        assert!(check_not_saved(VECTOR).is_err());
        assert!(check_not_saved(&VECTOR[..100]).is_ok());
        assert!(Opened::open(VECTOR.into()).is_err());
    }

    #[test]
    fn match_needs_the_same_creator_nonce_and_data() {
        let own = signer();
        let prepared = Prepared::new(signed(&own, HeaderType::Message, "a", 1), Height(1)).unwrap();
        assert!(prepared.matches(&signed(&own, HeaderType::EndorserTransaction, "a", 1)));
        assert!(!prepared.matches(&signed(&own, HeaderType::Message, "b", 1)));
        assert!(!prepared.matches(&signed(&own, HeaderType::Message, "a", 2)));
        assert!(!prepared.matches(&signed(&signer(), HeaderType::Message, "a", 1)));
    }

    #[test]
    fn only_an_envelope_with_the_own_signature_is_signed_again() {
        let own = signer();
        let genuine = signed(&own, HeaderType::Message, "a", 1);
        let mut forged = Envelope::decode(genuine.clone()).unwrap();
        forged.signature = Bytes::from_static(&[7; 64]);
        let is_signed_again = |envelope: Bytes, signer: &EnvelopeSigner| {
            let prepared = Prepared::new(envelope.clone(), Height(1)).unwrap();
            let for_bft = prepared
                .envelope_for(HeaderType::EndorserTransaction, signer)
                .unwrap();
            assert!(prepared.matches(&for_bft));
            for_bft != envelope
        };
        assert!(is_signed_again(genuine.clone(), &own));
        assert!(!is_signed_again(genuine, &signer()));
        assert!(!is_signed_again(forged.encode_to_vec().into(), &own));
    }
}
