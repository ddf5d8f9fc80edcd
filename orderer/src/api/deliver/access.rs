//! Checks whether a client may read a channel: before the first block, and again when the config changes.

use std::time::{Duration, SystemTime};

use configtx::maintenance;
use configtx::policy::{PolicyError, SignedData, accepted_identities};
use configtx::signer::SignerError;
use identity::AnyIdentity;
use protos::ConfigSeq;

use super::request::SeekRequest;
use crate::cause::{Cause, cause};
use crate::processor::Rules;
use crate::processor::filter::expiry;

/// Reason for denying or revoking read access. The client sees only FORBIDDEN.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AccessDenied {
    /// The client's certificate has expired.
    #[error("deliver client identity expired {:.1}s before", .ago.as_secs_f64())]
    Expired { ago: Duration },
    /// The creator is invalid, or the readers policy is not met.
    #[error("{0}: permission denied")]
    Policy(#[source] Cause),
}

/// Authorization state of one request.
#[derive(Clone, Debug)]
pub struct Access {
    /// Certificate expiry time; `None` if expiry is not checked.
    expires_at: Option<SystemTime>,
    /// Sequence of the config under which the policy was last satisfied.
    granted_at: Option<ConfigSeq>,
}

impl Access {
    /// Creates the state for a request that is not yet authorized.
    pub fn new(request: &SeekRequest, no_expiration_checks: bool) -> Self {
        let expires_at = identity::expires_at(request.creator());
        Self {
            expires_at: expires_at.filter(|_| !no_expiration_checks),
            granted_at: None,
        }
    }

    /// Checks certificate expiry, and re-evaluates the policy if the config has changed.
    pub fn check(
        &mut self,
        request: &SeekRequest,
        rules: &Rules,
        now: SystemTime,
    ) -> Result<(), AccessDenied> {
        if let Some(ago) = expiry::expired_for(self.expires_at, now) {
            return Err(AccessDenied::Expired { ago });
        }
        let sequence = rules.bundle().sequence();
        if self.granted_at == Some(sequence) {
            return Ok(());
        }
        may_read(request, rules)?;
        self.granted_at = Some(sequence);
        Ok(())
    }
}

fn may_read(request: &SeekRequest, rules: &Rules) -> Result<(), AccessDenied> {
    let bundle = rules.bundle();
    let path = maintenance::readers_path(bundle.orderer());
    let Some(policy) = bundle.policy(path) else {
        let reason = format!("policy {path} does not exist");
        return Err(AccessDenied::Policy(cause(reason)));
    };
    let reader = reader(request, rules).map_err(|error| PolicyError::NotSatisfied {
        policy: path.to_owned(),
        reason: error.to_string(),
    });
    let verdict = reader.and_then(|reader| policy.evaluate_request(reader.as_ref()));
    verdict.map_err(|error| AccessDenied::Policy(cause(error)))
}

/// Returns the signer of the request. Only a public channel accepts an invalid signer, or none.
fn reader(request: &SeekRequest, rules: &Rules) -> Result<Option<AnyIdentity>, SignerError> {
    let signed = SignedData {
        identity: request.creator(),
        data: request.payload(),
        signature: request.signature(),
    };
    let reader = if rules.is_public() {
        accepted_identities(rules.bundle().msps(), &[signed]).pop()
    } else {
        Some(rules.bundle().signer(&signed)?)
    };
    if let Some(reader) = &reader {
        reader.check_idemix_request(request.signature())?;
        reader.check_as_fabric()?;
    }
    Ok(reader)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::testing;

    #[test]
    fn reader_that_fabric_cannot_parse_is_denied() {
        let bundle = configtx::Bundle::from_block(&testing::Genesis::solo("ch").block()).unwrap();
        let rules = Rules::new(Arc::new(bundle), false).unwrap();
        let seek = testing::with_lone_return("ch", protos::wire::common::HeaderType::DeliverSeekInfo);
        let request = SeekRequest::parse(seek).unwrap();
        let error = Access::new(&request, false)
            .check(&request, &rules, SystemTime::now())
            .unwrap_err();
        assert!(error.to_string().contains("Fabric cannot parse"), "{error}");
    }

    #[test]
    fn open_policy_admits_an_invalid_reader_only_on_a_public_channel() {
        let kind = protos::wire::common::HeaderType::DeliverSeekInfo;
        let impostor = testing::signed(&testing::impostor(), "ch", kind as i32, Vec::new());
        for seek in [impostor, testing::with_creator("ch", kind, b"")] {
            let request = SeekRequest::parse(seek).unwrap();
            for is_public in [false, true] {
                let rules = Rules::new(Arc::new(testing::open_channel()), false).unwrap();
                let rules = rules.with_public_access(is_public);
                let access = Access::new(&request, false).check(&request, &rules, SystemTime::now());
                assert_eq!(access.is_ok(), is_public, "{access:?}");
            }
        }
    }

    #[test]
    fn idemix_member_reads_only_with_its_proven_pseudonym() {
        let rules = Rules::new(Arc::new(testing::idemix_channel()), false).unwrap();
        let check = |name| {
            let request = SeekRequest::parse(testing::idemix_vector(name)).unwrap();
            Access::new(&request, false).check(&request, &rules, SystemTime::now())
        };
        check("seek-member.pb").unwrap();
        let error = check("seek-mismatch.pb").unwrap_err();
        assert!(error.to_string().contains("a different pseudonym"), "{error}");
    }

    #[test]
    fn idemix_reader_that_one_release_refuses_is_denied() {
        for (channel, file, reason) in [
            (
                testing::idemix_channel_in_next_epoch(),
                "seek-member.pb",
                "the MSP has epoch 1",
            ),
            (testing::idemix_channel(), "seek-long-scalar.pb", "not canonical"),
        ] {
            let rules = Rules::new(Arc::new(channel), false).unwrap();
            let request = SeekRequest::parse(testing::idemix_vector(file)).unwrap();
            let access = Access::new(&request, false).check(&request, &rules, SystemTime::now());
            let error = access.unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
    }
}
