//! Detects transactions that a channel contains more than once (`docs/spec/clients.md`, "Repeated transactions").

use std::collections::HashSet;

use protos::envelope::Opened;
use sha2::{Digest as _, Sha256};

use crate::cursor::CursorPosition;
use crate::nonce::stated_height;

/// As many transactions as the orderers remember. They take about 25 MB.
pub(crate) const WINDOW: usize = 200_000;
/// Old records are deleted in bulk, from memory and from a cursor's file.
pub(crate) const KEPT_MAX: usize = 2 * WINDOW;

pub(crate) type Digest = [u8; 16];
/// The digest of a transaction, and the digest of its position.
pub(crate) type Record = [Digest; 2];

fn digest(parts: &[&[u8]]) -> Digest {
    let hash = parts.iter().fold(Sha256::new(), Sha256::chain_update).finalize();
    std::array::from_fn(|index| hash[index])
}

pub(crate) fn position_digest(position: &CursorPosition) -> Digest {
    digest(&[position.to_string().as_bytes()])
}

/// Returns the records up to and including that of `position`, if there is one.
pub(crate) fn until<'a>(records: &'a [Record], position: &CursorPosition) -> Option<&'a [Record]> {
    let wanted = position_digest(position);
    let last = records.iter().rposition(|[_, position]| *position == wanted)?;
    Some(&records[..=last])
}

/// Returns the records that a window holds.
pub(crate) fn newest(records: &[Record]) -> &[Record] {
    &records[records.len().saturating_sub(WINDOW)..]
}

/// Identifies the copies of a transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Keys {
    pub(crate) own: Digest,
    /// The key that the transaction has with a valid signer.
    pub(crate) signed: Digest,
    /// No copy is below this height, according to the nonce.
    pub(crate) height: Option<u64>,
}

impl Keys {
    pub(crate) fn read(envelope: &Opened, is_signed: bool, block: u64) -> Self {
        let header = envelope.signature_header().unwrap_or_default();
        // Orderers accept an empty nonce, which must not make all of a signer's transactions the same.
        let nonce = Some(&header.nonce).filter(|nonce| !nonce.is_empty());
        let nonce = Sha256::digest(nonce.unwrap_or(&envelope.payload));
        let signed = digest(&[&[1], &nonce, &header.creator]);
        // Anyone can copy a creator and a nonce, so a transaction without a valid signer must not claim them.
        let own = if is_signed {
            signed
        } else {
            digest(&[&[0], &envelope.payload])
        };
        let height = stated_height(&header.nonce, block);
        Self { own, signed, height }
    }

    /// Whether the transaction repeats one with these own keys.
    pub(crate) fn are_in(&self, earlier: &HashSet<Digest>) -> bool {
        earlier.contains(&self.signed) || earlier.contains(&self.own)
    }
}

/// The window of a stream: the transactions that it remembers. The default window is not complete.
#[derive(Debug, Default)]
pub(crate) struct Repeats {
    keys: HashSet<Digest>,
    records: Vec<Record>,
    is_complete: bool,
}

impl Repeats {
    pub(crate) fn new(records: &[Record]) -> Self {
        let mut window = Self::default();
        window.complete(records);
        window
    }

    /// Adds the records from before the stream.
    pub(crate) fn complete(&mut self, earlier: &[Record]) {
        self.records = [newest(earlier), &self.records].concat();
        self.keys = newest(&self.records).iter().map(|[key, _]| *key).collect();
        self.is_complete = true;
    }

    /// False while the window lacks transactions from before its stream. It must then not be saved.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the window at `position`, unless `records` lack that position or may have lost the start of its window.
    pub(crate) fn at(position: &CursorPosition, records: &[Record]) -> Option<Self> {
        let earlier = until(records, position)?;
        (earlier.len() >= WINDOW || records.len() < WINDOW).then(|| Self::new(earlier))
    }

    /// Oldest first.
    pub(crate) fn records(&self) -> &[Record] {
        &self.records
    }

    /// Whether the transaction repeats a remembered one.
    pub(crate) fn has(&self, keys: &Keys) -> bool {
        keys.are_in(&self.keys)
    }

    /// Remembers the transaction, unless it repeats a remembered one.
    pub(crate) fn add(&mut self, keys: &Keys, position: &CursorPosition) {
        if self.has(keys) {
            return;
        }
        self.keys.insert(keys.own);
        self.records.push([keys.own, position_digest(position)]);
        if let Some(oldest) = self.records.len().checked_sub(WINDOW + 1) {
            self.keys.remove(&self.records[oldest][0]);
            self.is_complete = true;
        }
        if self.records.len() >= KEPT_MAX {
            self.records.drain(..KEPT_MAX - WINDOW);
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protos::wire::common::{Envelope, Header, Payload, SignatureHeader};

    use super::*;

    fn is_repeat(window: &mut Repeats, [nonce, creator, data]: [&str; 3], is_signed: bool) -> bool {
        let signature_header = SignatureHeader {
            creator: creator.to_owned().into(),
            nonce: nonce.to_owned().into(),
        };
        let header = Header {
            channel_header: vec![8, 3].into(),
            signature_header: signature_header.encode_to_vec().into(),
        };
        let payload = Payload {
            header: Some(header),
            data: data.to_owned().into(),
        };
        let envelope = Envelope {
            payload: payload.encode_to_vec().into(),
            ..Envelope::default()
        };
        let position = CursorPosition {
            channel: "test".to_owned(),
            block: 7,
            hash: "00".repeat(32),
            index: 0,
        };
        let opened = Opened::open(envelope.encode_to_vec().into()).unwrap();
        let keys = Keys::read(&opened, is_signed, position.block);
        let is_repeat = window.has(&keys);
        window.add(&keys, &position);
        is_repeat
    }

    #[test]
    fn forged_copies_do_not_hide_the_real_transaction() {
        let window = &mut Repeats::default();
        assert!(!is_repeat(window, ["no", "nce", "real"], false));
        assert!(is_repeat(window, ["no", "nce", "real"], false));
        assert!(!is_repeat(window, ["no", "nce", "other"], false));
        assert!(!is_repeat(window, ["n", "once", "same ID"], true));
        assert!(!is_repeat(window, ["no", "nce", "real"], true));
        assert!(is_repeat(window, ["no", "nce", "signed again"], true));
        assert!(is_repeat(window, ["no", "nce", "forged later"], false));
    }

    #[test]
    fn transactions_without_a_nonce_differ_by_their_payload() {
        let window = &mut Repeats::default();
        assert!(!is_repeat(window, ["", "creator", "first"], false));
        assert!(!is_repeat(window, ["", "creator", "first"], true));
        assert!(!is_repeat(window, ["", "creator", "second"], true));
        assert!(is_repeat(window, ["", "creator", "second"], true));
        assert!(is_repeat(window, ["", "creator", "second"], false));
    }

    #[test]
    fn records_match_the_specification() {
        let window = &mut Repeats::default();
        is_repeat(window, ["nonce", "creator", "x"], false);
        is_repeat(window, ["nonce", "creator", "x"], true);
        assert_eq!(
            hex::encode(window.records().as_flattened().as_flattened()),
            concat!(
                "276d2f7061d6edea4bec37e0448ee6263f6f9b5f08234a5d72b5ced62d286ac4",
                "38274652ca3514443f6bfc1e1e5b2dc03f6f9b5f08234a5d72b5ced62d286ac4"
            )
        );
    }

    #[test]
    fn window_forgets_only_beyond_its_size() {
        let window = &mut Repeats::default();
        for nonce in 0..=KEPT_MAX {
            assert!(!is_repeat(window, [&nonce.to_string(), "", ""], true));
        }
        assert_eq!((window.keys.len(), window.records.len()), (WINDOW, WINDOW + 1));
        assert!(is_repeat(window, [&(WINDOW + 1).to_string(), "", ""], true));
        assert!(!is_repeat(window, [&WINDOW.to_string(), "", ""], true));
    }
}
