//! Splits a certificate or revocation list without parsing its signed part.

use crate::der::{self, Reader};

/// The three parts of a certificate: the signed part and the algorithm, both as whole elements, and the signature.
///
/// Parsed exactly as strictly as in Fabric, which allows elements after the signature.
pub struct Parts<'a> {
    pub tbs: &'a [u8],
    pub algorithm: &'a [u8],
    pub signature: Box<[u8]>,
}

impl<'a> Parts<'a> {
    pub fn split(der: &'a [u8]) -> Option<Self> {
        let mut whole = Reader::new(der);
        let mut parts = whole.sequence()?;
        let (tbs, algorithm) = (parts.element()?, parts.element()?);
        let signature = right_aligned(parts.read(der::BIT_STRING)?)?;
        let legal = whole.is_empty() && tbs[0] == der::SEQUENCE;
        legal.then_some(Self {
            tbs,
            algorithm,
            signature,
        })
    }

    /// The algorithm in the signed part, after the version and the serial number.
    pub(crate) fn inner_algorithm(&self) -> Option<&'a [u8]> {
        /// `version [0]`, explicitly tagged.
        const VERSION: u8 = 0xa0;
        let mut fields = Reader::new(self.tbs).sequence()?;
        fields.read_optional(VERSION);
        fields.read(der::INTEGER)?;
        fields.element()
    }
}

/// Right-aligns the bits of a BIT STRING to whole bytes. Unused bits must be zero.
pub fn right_aligned(content: &[u8]) -> Option<Box<[u8]>> {
    let (&unused, bytes) = content.split_first()?;
    if unused == 0 {
        return Some(bytes.into());
    }
    let last = bytes.last()?;
    if unused > 7 || last.trailing_zeros() < u32::from(unused) {
        return None;
    }
    let above = [0].iter().chain(bytes).map(|byte| byte << (8 - unused));
    Some(
        above
            .zip(bytes)
            .map(|(carried, byte)| carried | byte >> unused)
            .collect(),
    )
}
