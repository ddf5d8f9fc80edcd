//! SHA-256 from `aws-lc-rs`, which is 50 % faster than the `sha2` crate on CPUs without SHA instructions.

use aws_lc_rs::digest::{Context, SHA256};

/// A SHA-256 hash.
pub type Hash = [u8; 32];

/// An incremental SHA-256 hasher.
#[derive(Clone)]
pub struct Sha256(Context);

impl Sha256 {
    pub fn digest(bytes: impl AsRef<[u8]>) -> Hash {
        let mut hasher = Self::default();
        hasher.update(bytes);
        hasher.finalize()
    }

    pub fn update(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.update(bytes.as_ref());
    }

    pub fn finalize(self) -> Hash {
        let mut hash = Hash::default();
        hash.copy_from_slice(self.0.finish().as_ref());
        hash
    }
}

impl Default for Sha256 {
    fn default() -> Self {
        Self(Context::new(&SHA256))
    }
}

impl std::fmt::Debug for Sha256 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sha256").finish_non_exhaustive()
    }
}
