//! Refuses signers that the channel's writers policy does not allow.
//!
//! Whether a signer satisfies the policy depends only on its identity and the config, so the result is computed once
//! per signer and config. An envelope then costs one lookup and one signature verification. Only signers that are both
//! authorised and valid in their MSP are cached, so outsiders cannot exhaust memory.

use std::sync::atomic::{AtomicU32, Ordering};

use configtx::Bundle;
use configtx::keys;
use configtx::policy::PolicyError;
use identity::{AnyIdentity, IdentityCache};

use crate::processor::ProcessError;

/// Number of signers cached per channel. Beyond this number only the most recent signers are kept, and the cache holds
/// at most twice as many (about 200 MB).
const SIGNERS_MAX: usize = 16_384;

/// Number of valid signatures needed to clear a bad one.
const GOOD_NEEDED: u32 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritersPath {
    /// `/Channel/Writers`.
    Normal,
    /// `/Channel/Orderer/Writers`, which applies in maintenance mode and to consenters.
    Orderers,
}

impl WritersPath {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Normal => keys::CHANNEL_WRITERS_PATH,
            Self::Orderers => keys::ORDERER_WRITERS_PATH,
        }
    }
}

/// The reason for authorising a signer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A request that is not ordered yet. The signer must also be valid in its MSP.
    Request,
    /// A request to a channel in `General.Authentication.PublicChannels`.
    PublicRequest,
    /// A proposal or vote, on which all consenters must agree. Only the policy decides, at any cost.
    Consensus,
}

/// Signers that satisfy the policy.
#[derive(Debug)]
pub struct Writers {
    path: WritersPath,
    known: IdentityCache,
    /// Number of valid signatures still needed to clear the last bad signature.
    good_needed: AtomicU32,
}

impl Writers {
    /// Creates an empty signer cache.
    pub fn new(path: WritersPath) -> Self {
        Self {
            path,
            known: IdentityCache::new(SIGNERS_MAX),
            good_needed: AtomicU32::new(0),
        }
    }

    /// The signer with these identity bytes, if it was authorised before.
    pub fn known(&self, creator: &[u8]) -> Option<AnyIdentity> {
        self.known.get(creator)
    }

    /// The signer with these identity bytes, if it may sign a proposed entry or a vote.
    pub fn signer(&self, bundle: &Bundle, creator: &[u8]) -> Result<AnyIdentity, ProcessError> {
        self.known(creator)
            .map_or_else(|| self.authorise(bundle, creator, Purpose::Consensus), Ok)
    }

    /// Checks whether the signer with these identity bytes satisfies the policy.
    pub fn authorise(
        &self,
        bundle: &Bundle,
        creator: &[u8],
        purpose: Purpose,
    ) -> Result<AnyIdentity, ProcessError> {
        let path = self.path.as_str();
        let policy = bundle.policy(path).ok_or(ProcessError::NoPolicy { path })?;
        let identity = match purpose {
            Purpose::Request => bundle.valid_creator(creator),
            Purpose::PublicRequest | Purpose::Consensus => bundle.msps().any_identity(creator),
        };
        let identity = identity.map_err(|error| self.denied(&error))?;
        let verdict = match purpose {
            Purpose::Request | Purpose::PublicRequest => policy.evaluate_request(Some(&identity)),
            Purpose::Consensus => policy.evaluate_signers(std::slice::from_ref(&identity)),
        };
        verdict.map_err(|error| match error {
            PolicyError::NotSatisfied { reason, .. } => self.denied(&reason),
            unknown @ PolicyError::Unknown { .. } => self.denied(&unknown),
        })?;
        if identity.validate().is_ok() {
            self.known.insert(creator, identity.clone());
        }
        Ok(identity)
    }

    /// Records the result of a signature verification.
    pub fn note(&self, is_good: bool) {
        let left = |good_needed: u32| {
            if is_good {
                good_needed.checked_sub(1)
            } else {
                Some(GOOD_NEEDED)
            }
        };
        // The update fails when the value is unchanged, which is the usual case.
        let _ = self
            .good_needed
            .try_update(Ordering::Relaxed, Ordering::Relaxed, left);
    }

    /// Returns true after a bad signature, until enough valid signatures have been seen.
    pub fn has_recent_bad_signatures(&self) -> bool {
        self.good_needed.load(Ordering::Relaxed) > 0
    }

    /// Returns the error for a bad signature.
    pub fn bad_signature(&self) -> ProcessError {
        self.denied(&"the signature does not verify")
    }

    pub fn denied(&self, reason: &dyn std::fmt::Display) -> ProcessError {
        ProcessError::Denied {
            path: self.path.as_str(),
            reason: reason.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protos::wire::msp::SerializedIdentity;

    use super::*;
    use crate::testing::{self, Genesis};

    /// Returns distinct identity bytes for the same signer, by adding text before the PEM certificate.
    fn signer(number: usize) -> Vec<u8> {
        let mut identity = SerializedIdentity::decode(testing::client().serialized().clone()).unwrap();
        let text = format!("{number}\n{}", std::str::from_utf8(&identity.id_bytes).unwrap());
        identity.id_bytes = text.into();
        identity.encode_to_vec()
    }

    #[test]
    fn active_signer_stays_cached_among_many_others() {
        let bundle = Bundle::from_block(&Genesis::solo("ch").block()).unwrap();
        let writers = Writers {
            path: WritersPath::Normal,
            known: IdentityCache::new(4),
            good_needed: AtomicU32::new(0),
        };
        let (busy, idle) = (signer(0), signer(1));
        for creator in [&busy, &idle] {
            writers.authorise(&bundle, creator, Purpose::Request).unwrap();
        }
        for number in 2..40 {
            writers
                .authorise(&bundle, &signer(number), Purpose::Request)
                .unwrap();
            assert!(writers.known(&busy).is_some(), "forgotten after {number} others");
        }
        assert!(writers.known(&idle).is_none());
    }

    #[test]
    fn enough_valid_signatures_clear_a_bad_one() {
        let writers = Writers::new(WritersPath::Normal);
        writers.note(true);
        assert!(!writers.has_recent_bad_signatures());
        writers.note(false);
        (1..GOOD_NEEDED).for_each(|_| writers.note(true));
        assert!(writers.has_recent_bad_signatures());
        writers.note(true);
        assert!(!writers.has_recent_bad_signatures());
    }
}
