//! The quorum, block validation policy and options of a BFT channel.
//!
//! Source: `docs/spec/rules.md` §2.

mod nonce;
mod options;

use prost::Message;
use protos::wire::common::{
    Consenter, MspPrincipal, Policy, SignaturePolicy, SignaturePolicyEnvelope, msp_principal,
    policy::PolicyType, signature_policy,
};
use protos::wire::msp::SerializedIdentity;

pub use nonce::{nonce, proof_sets, signed_view};
pub use options::{BftOptionsError, check_options, effective_options};

/// Returns the maximum number of Byzantine nodes tolerated: fewer than a third of `consenters`.
pub fn faulty_max(consenters: usize) -> usize {
    consenters.saturating_sub(1) / 3
}

/// Returns the number of signatures that a block needs: `(n + f + 1) / 2` rounded up, for `f` faulty nodes.
pub fn quorum(consenters: usize) -> usize {
    (consenters + faulty_max(consenters) + 1).div_ceil(2)
}

/// Returns the serialized identity of a consenter, as it appears in a signature header.
pub fn serialized_identity(consenter: &Consenter) -> Vec<u8> {
    let identity = SerializedIdentity {
        mspid: consenter.msp_id.clone(),
        id_bytes: consenter.identity.clone(),
    };
    identity.encode_to_vec()
}

/// Returns the `BlockValidation` policy that a channel with these consenters must have, byte for byte: a quorum of
/// exactly these identities, in configured order.
pub fn block_validation_policy(consenters: &[Consenter]) -> Policy {
    let indexes = 0..i32::try_from(consenters.len()).unwrap_or(i32::MAX);
    let rule = signature_policy::NOutOf {
        n: i32::try_from(quorum(consenters.len())).unwrap_or(i32::MAX),
        rules: indexes
            .map(|index| SignaturePolicy {
                r#type: Some(signature_policy::Type::SignedBy(index)),
            })
            .collect(),
    };
    let envelope = SignaturePolicyEnvelope {
        version: 0,
        rule: Some(SignaturePolicy {
            r#type: Some(signature_policy::Type::NOutOf(rule)),
        }),
        identities: consenters
            .iter()
            .map(|consenter| MspPrincipal {
                principal_classification: msp_principal::Classification::Identity as i32,
                principal: serialized_identity(consenter).into(),
            })
            .collect(),
    };
    Policy {
        r#type: PolicyType::Signature as i32,
        value: envelope.encode_to_vec().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_is_safe_and_live_with_faulty_nodes() {
        for (n, q) in [(1, 1), (2, 2), (3, 2), (4, 3), (5, 4), (6, 4), (7, 5), (10, 7)] {
            assert_eq!(quorum(n), q, "{n} consenters");
        }
    }
}
