//! Nonces for block signatures. A nonce also encodes the view for which a Commit was created.
//!
//! A Commit carries the view of its proposal, even if its sender is finishing that proposal in a later view. Commits
//! sent earlier must not count in that case, because their senders may have continued without the proposal. Fabric
//! members use random nonces.

/// Generates a unique nonce for each signature.
#[derive(Clone, Debug)]
pub(super) struct Nonces(u64);

impl Nonces {
    pub(super) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a nonce for a Commit that counts in `view`.
    pub(super) fn next(&mut self, view: u64) -> [u8; 24] {
        configtx::bft::nonce(view, self.number())
    }

    /// `SplitMix64`, which never repeats a value.
    pub(super) fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}
