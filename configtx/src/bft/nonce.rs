//! Nonces of block signatures.
//!
//! Consenters agree on a block in one view. A consenter that signed the block in that view may abandon it in the next
//! view, where other consenters may be induced to sign the same block. Signatures from different views must therefore
//! not be combined into a proof. The signed data does not include the view, so our consenters encode the view in the
//! nonce. Fabric's nonces are random.

/// Prefix of a nonce that encodes a view.
const VIEW_PREFIX: &[u8; 8] = b"for view";

/// Returns the nonce for a signature in `view`. `unique` must differ on every call.
pub fn nonce(view: u64, unique: u64) -> [u8; 24] {
    let mut nonce = [0; 24];
    nonce[..8].copy_from_slice(VIEW_PREFIX);
    nonce[8..16].copy_from_slice(&view.to_be_bytes());
    nonce[16..].copy_from_slice(&unique.to_be_bytes());
    nonce
}

/// Returns the view encoded in the nonce, if any.
pub fn signed_view(nonce: &[u8]) -> Option<u64> {
    let view = nonce.strip_prefix(VIEW_PREFIX)?.first_chunk()?;
    Some(u64::from_be_bytes(*view))
}

/// Returns the sets of signature indexes that may prove a block. `views` holds the view of each signature, if known.
pub fn proof_sets(views: &[Option<u64>]) -> Vec<Vec<usize>> {
    let mut known: Vec<_> = views.iter().flatten().collect();
    known.sort_unstable();
    known.dedup();
    if known.len() < 2 {
        return vec![(0..views.len()).collect()];
    }
    let indexes = |view: &u64| {
        let all = views.iter().enumerate();
        let counts = all.filter(|(_, other)| other.is_none_or(|other| other == *view));
        counts.map(|(position, _)| position).collect()
    };
    known.into_iter().map(indexes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nonce_encodes_its_view() {
        assert_eq!(signed_view(&nonce(u64::MAX, 3)), Some(u64::MAX));
        assert_eq!(signed_view(&[7; 24]), None);
        assert_eq!(signed_view(b"for view"), None);
    }

    #[test]
    fn signatures_of_different_views_do_not_count_together() {
        assert_eq!(proof_sets(&[]), vec![Vec::<usize>::new()]);
        assert_eq!(proof_sets(&[None, Some(2), Some(2)]), [[0, 1, 2]]);
        assert_eq!(proof_sets(&[Some(3), None, Some(2)]), [[1, 2], [0, 1]]);
    }
}
