//! Checks that values and policies have only declared protobuf fields, with their declared types.

use bytes::Bytes;
use identity::Certificate;
use identity::principal::COMBINED_DEPTH_MAX;
use prost::Name;
use protos::decode::{decode, first_mistyped, first_unknown};
use protos::wire::common::msp_principal::Classification;
use protos::wire::common::policy::PolicyType;
use protos::wire::msp::SerializedIdentity;
use protos::wire::protos::{AcLs, AnchorPeers};
use protos::wire::{common, etcdraft, orderer};

use super::{Report, Rule};
use crate::consensus_metadata::{BFT, ETCDRAFT};
use crate::keys;

pub(super) fn check_types<M: Name + Default>(message: &[u8]) -> Result<(), Rule> {
    (first_mistyped::<M>(message).is_none() && M::decode(message).is_ok())
        .then_some(())
        .ok_or(Rule::Encoding)
}

fn check<M: Name + Default>(field: &str, message: &Bytes, report: &mut Report<'_>) {
    report.add(field, message, check_types::<M>(message));
    if let Some(unknown) = first_unknown::<M>(message) {
        report.add(
            field,
            &message.slice_ref(unknown.encoded),
            Err(Rule::UnknownField(unknown.number)),
        );
    }
}

/// Checks a message, and decodes it for the checks of its content.
pub(super) fn read<M: Name + Default>(field: &str, message: &Bytes, report: &mut Report<'_>) -> M {
    check::<M>(field, message, report);
    decode(message.clone()).unwrap_or_default()
}

/// Checks any value other than an MSP.
pub(super) fn check_value(name: &str, value: &Bytes, report: &mut Report<'_>) {
    let check = match name {
        keys::ACLS => check::<AcLs>,
        keys::ANCHOR_PEERS => check::<AnchorPeers>,
        keys::BATCH_SIZE => check::<orderer::BatchSize>,
        keys::BATCH_TIMEOUT => check::<orderer::BatchTimeout>,
        keys::BLOCK_DATA_HASHING_STRUCTURE => check::<common::BlockDataHashingStructure>,
        keys::CAPABILITIES => check::<common::Capabilities>,
        keys::CHANNEL_CREATION_POLICY => check::<common::Policy>,
        keys::CHANNEL_RESTRICTIONS => check::<orderer::ChannelRestrictions>,
        keys::CONSENSUS_TYPE => check_consensus_type,
        keys::CONSORTIUM => check::<common::Consortium>,
        keys::ENDPOINTS | keys::ORDERER_ADDRESSES => check::<common::OrdererAddresses>,
        keys::HASHING_ALGORITHM => check::<common::HashingAlgorithm>,
        keys::KAFKA_BROKERS => check::<orderer::KafkaBrokers>,
        keys::ORDERERS => check::<common::Orderers>,
        // No field of another value is known.
        _ => check::<()>,
    };
    check(name, value, report);
}

/// The consenter reports metadata that it cannot use, with the messages that tools expect.
fn check_consensus_type(name: &str, value: &Bytes, report: &mut Report<'_>) {
    let orderer::ConsensusType { r#type, metadata, .. } = read(name, value, report);
    let field = "ConsensusType.metadata";
    match r#type.as_str() {
        ETCDRAFT
            if decode::<etcdraft::ConfigMetadata>(metadata.clone())
                .is_ok_and(|raft| raft.options.is_some()) =>
        {
            check::<etcdraft::ConfigMetadata>(field, &metadata, report);
        }
        BFT if decode::<orderer::smartbft::Options>(metadata.clone())
            .is_ok_and(|bft| !bft.collect_timeout.is_empty()) =>
        {
            check::<orderer::smartbft::Options>(field, &metadata, report);
        }
        _ => {}
    }
}

pub(super) fn check_policy(name: &str, policy: &common::Policy, report: &mut Report<'_>) {
    let field = format!("policy {name}");
    if policy.r#type != PolicyType::Signature as i32 {
        return check::<common::ImplicitMetaPolicy>(&field, &policy.value, report);
    }
    for principal in read::<common::SignaturePolicyEnvelope>(&field, &policy.value, report).identities {
        check_principal(&field, &principal, COMBINED_DEPTH_MAX, report);
    }
}

fn check_principal(field: &str, principal: &common::MspPrincipal, depth: usize, report: &mut Report<'_>) {
    let encoded = &principal.principal;
    match Classification::try_from(principal.principal_classification) {
        Ok(Classification::Role) => check::<common::MspRole>(field, encoded, report),
        Ok(Classification::OrganizationUnit) => check::<common::OrganizationUnit>(field, encoded, report),
        Ok(Classification::Anonymity) => check::<common::MspIdentityAnonymity>(field, encoded, report),
        Ok(Classification::Identity) => {
            let pem = read::<SerializedIdentity>(field, encoded, report).id_bytes;
            // Other content is an Idemix identity, or matches no signer.
            if Certificate::from_pem(&pem).is_ok() {
                report.add(field, &pem, super::check_certificate(&pem));
            }
        }
        Ok(Classification::Combined) if depth > 0 => {
            for member in read::<common::CombinedPrincipal>(field, encoded, report).principals {
                check_principal(field, &member, depth - 1, report);
            }
        }
        _ => report.add(field, encoded, Err(Rule::Encoding)),
    }
}
