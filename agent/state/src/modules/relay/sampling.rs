//! Sampled sessions. A supplier commits to a secret, and the secret determines which relays count.
//!
//! | party | cannot | because |
//! |---|---|---|
//! | application | predict which requests count | the secret is revealed only after the last request |
//! | supplier | choose a lucky secret | it commits before the first request |
//! | supplier | predict which requests count, and stop while it is ahead | the hash covers the application's signature |
//! | supplier | try a request again | it cannot alter that signature, and the hash does not cover the response |
//!
//! Hashing the request alone would not be enough: session IDs, numbers and often payloads are known in advance.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::claims::{again, check_signature};
use super::{COMMIT, NAME, decode_signed, session, terms};
use crate::account::{Account, AccountKey, ChannelTag, Purpose};
use crate::interface::{BlockCtx, Code, StateTx, key};
use crate::wire::relay::{Commit, Relay, Sample, SessionHeader, Signed};

/// The signature for this purpose is never published. A supplier's secret is derived from it.
const SECRET: Purpose = super::purpose("sampling_secret");

/// Decides which relays of one supplier in one session count.
#[derive(Clone, Copy)]
pub struct Sampler {
    secret: [u8; 32],
    difficulty: u64,
}

impl Sampler {
    /// Derives the secret from the supplier's key, so that no crash or restore can lose it.
    pub fn derive(key: &AccountKey, channel: &ChannelTag, session: &[u8], difficulty: u64) -> Self {
        let secret = Sha256::digest(key.sign(SECRET, channel, session)).into();
        Self { secret, difficulty }
    }

    /// Creates a sampler from a revealed secret. Returns `None` unless the secret has 32 bytes.
    pub fn from_secret(secret: &[u8], difficulty: u64) -> Option<Self> {
        let secret = secret.try_into().ok()?;
        Some(Self { secret, difficulty })
    }

    /// Returns the secret, which must stay private until the session's grace period has ended.
    pub fn secret(&self) -> Bytes {
        Bytes::copy_from_slice(&self.secret)
    }

    /// Returns the hash that the supplier publishes before the first request.
    pub fn commitment(&self) -> Bytes {
        let hash = Sha256::new_with_prefix("ordain relay commitment").chain_update(self.secret);
        Bytes::copy_from_slice(&hash.finalize())
    }

    /// Whether a relay meets the difficulty.
    pub fn counts(&self, relay: &Relay) -> bool {
        let hash = Sha256::new_with_prefix("ordain relay sample")
            .chain_update(self.secret)
            .chain_update(Sha256::digest(&relay.request))
            .chain_update(&relay.request_signature)
            .finalize();
        let value = hash[..8]
            .iter()
            .fold(0, |value, byte| value << 8 | u64::from(*byte));
        value <= u64::MAX / self.difficulty.max(1)
    }
}

pub(super) fn sample_key(session: &[u8], supplier: Account) -> Vec<u8> {
    key(&[b"sample/", session, &supplier.0])
}

pub(super) fn uncommitted_key(supplier: &[u8], session: &[u8]) -> Vec<u8> {
    key(&[b"uncommitted/", supplier, session])
}

/// Returns a supplier's record in a sampled session, or `None` before its commitment and after settlement.
pub fn sample(state: &StateTx<'_>, session: &[u8], supplier: Account) -> Option<Sample> {
    state.read_of(NAME, &sample_key(session, supplier))
}

/// Returns up to `max` sampled sessions that lack this supplier's commitment.
pub fn uncommitted(state: &StateTx<'_>, supplier: Account, max: usize) -> Vec<SessionHeader> {
    let ids = state.list_of::<u64>(NAME, &uncommitted_key(&supplier.0, &[]), max);
    ids.into_iter()
        .filter_map(|(id, _)| session(state, &id))
        .collect()
}

pub(super) fn commit(state: &mut StateTx<'_>, signed: &Signed, block: &BlockCtx<'_>) -> Result<(), Code> {
    let (supplier, commit): (Account, Commit) = decode_signed(&signed.account, &signed.body, block.rules)?;
    if commit.commitment.len() != 32 {
        return Err(Code::Bad);
    }
    let header = session(state, &commit.session).ok_or(Code::Unknown)?;
    if !header.suppliers.contains(&signed.account) || !terms(state, &header.id).is_sampled() {
        return Err(Code::Denied);
    }
    if let Some(stored) = sample(state, &header.id, supplier) {
        return Err(again(stored.commitment == commit.commitment));
    }
    if block.beat > header.session_end {
        return Err(Code::Late);
    }
    let sample = Sample {
        commitment: commit.commitment,
        ..Sample::default()
    };
    state.write(&sample_key(&header.id, supplier), &sample);
    state.remove(&uncommitted_key(&supplier.0, &header.id));
    check_signature(signed, COMMIT, block)
}

/// Stores the secret of a claim if it matches the commitment. Claims in unsampled sessions must have no secret.
pub(super) fn reveal(
    state: &mut StateTx<'_>,
    session: &[u8],
    supplier: Account,
    secret: Bytes,
) -> Result<(), Code> {
    let terms = terms(state, session);
    if !terms.is_sampled() {
        return secret.is_empty().then_some(()).ok_or(Code::Bad);
    }
    let sample = sample(state, session, supplier).ok_or(Code::Denied)?;
    let sampler = Sampler::from_secret(&secret, terms.difficulty).ok_or(Code::Bad)?;
    if sampler.commitment() != sample.commitment {
        return Err(Code::Bad);
    }
    state.write(&sample_key(session, supplier), &Sample { secret, ..sample });
    Ok(())
}

/// Stores the path of a challenge. Challenges in unsampled sessions must have no path.
pub(super) fn add_path(
    state: &mut StateTx<'_>,
    session: &[u8],
    supplier: Account,
    path: Bytes,
) -> Result<(), Code> {
    match sample(state, session, supplier) {
        None if path.is_empty() => Ok(()),
        Some(mut sample) if path.len() == size_of::<smst::Path>() => {
            sample.paths.push(path);
            state.write(&sample_key(session, supplier), &sample);
            Ok(())
        }
        _ => Err(Code::Bad),
    }
}
