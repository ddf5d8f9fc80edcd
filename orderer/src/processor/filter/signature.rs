//! Refuses signers that the channel's writers policy does not allow.
//!
//! Whether a signer satisfies the policy depends on its identity and the config only, so it is found out once for each
//! signer and config. An envelope then costs one look-up and its signature. Only allowed signers are remembered, so
//! outsiders cannot fill the memory.

use std::sync::atomic::{AtomicU32, Ordering};

use configtx::Bundle;
use configtx::identity::{AnyIdentity, IdentityCache};
use configtx::keys;
use configtx::policy::PolicyError;

use crate::processor::ProcessError;

/// Signers of a channel that are remembered. Of more, those that signed lately are, and at most twice as many: some 200
/// MB.
const SIGNERS_MAX: usize = 16_384;

/// Good signatures that are needed after a bad one.
const GOOD_NEEDED: u32 = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritersPath {
    /// `/Channel/Writers`.
    Normal,
    /// `/Channel/Orderer/Writers`: in maintenance, and for consenters.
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

/// Signers that satisfy the policy.
#[derive(Debug)]
pub struct Writers {
    path: WritersPath,
    known: IdentityCache,
    /// Good signatures that are still needed.
    good_needed: AtomicU32,
}

impl Writers {
    /// No signer is known at first.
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

    /// The signer with these identity bytes, if it satisfies the policy.
    pub fn signer(&self, bundle: &Bundle, creator: &[u8]) -> Result<AnyIdentity, ProcessError> {
        self.known(creator)
            .map_or_else(|| self.authorise(bundle, creator), Ok)
    }

    /// Checks whether the signer with these identity bytes satisfies the policy.
    pub fn authorise(&self, bundle: &Bundle, creator: &[u8]) -> Result<AnyIdentity, ProcessError> {
        let path = self.path.as_str();
        let policy = bundle.policy(path).ok_or(ProcessError::NoPolicy { path })?;
        let identity = bundle
            .msps()
            .any_identity(creator)
            .map_err(|error| self.denied(&error))?;
        policy
            .evaluate_signers(std::slice::from_ref(&identity))
            .map_err(|error| match error {
                PolicyError::NotSatisfied { reason, .. } => self.denied(&reason),
                unknown @ PolicyError::Unknown { .. } => self.denied(&unknown),
            })?;
        self.known.insert(creator, identity.clone());
        Ok(identity)
    }

    /// Notes the result for a signature.
    pub fn note(&self, is_good: bool) {
        let left = |good_needed: u32| {
            if is_good {
                good_needed.checked_sub(1)
            } else {
                Some(GOOD_NEEDED)
            }
        };
        // Fails if nothing changes, which is nearly always.
        let _ = self
            .good_needed
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, left);
    }

    /// True after a bad signature, until enough good ones were seen.
    pub fn has_recent_bad_signatures(&self) -> bool {
        self.good_needed.load(Ordering::Relaxed) > 0
    }

    /// The refusal of a bad signature.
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

    /// The bytes of another signer. Text before a certificate in PEM changes them, and not who it is.
    fn signer(number: usize) -> Vec<u8> {
        let mut identity = SerializedIdentity::decode(testing::client().serialized().clone()).unwrap();
        let text = format!("{number}\n{}", std::str::from_utf8(&identity.id_bytes).unwrap());
        identity.id_bytes = text.into();
        identity.encode_to_vec()
    }

    #[test]
    fn who_signs_is_remembered_however_many_others_come() {
        let bundle = Bundle::from_block(&Genesis::solo("ch").block()).unwrap();
        let writers = Writers {
            path: WritersPath::Normal,
            known: IdentityCache::new(4),
            good_needed: AtomicU32::new(0),
        };
        let (busy, idle) = (signer(0), signer(1));
        for creator in [&busy, &idle] {
            writers.authorise(&bundle, creator).unwrap();
        }
        for number in 2..40 {
            writers.authorise(&bundle, &signer(number)).unwrap();
            assert!(writers.known(&busy).is_some(), "forgotten after {number} others");
        }
        assert!(writers.known(&idle).is_none());
    }

    #[test]
    fn many_good_signatures_make_up_for_a_bad_one() {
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
