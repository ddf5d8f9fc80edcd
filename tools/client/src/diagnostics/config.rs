//! Checks the content of a channel's config. Needs no node.

use configtx::Bundle;
use configtx::known_good;
use sdk::verify::{keys_for_block, keys_for_proof};

use super::{Code, Finding, Severity, policies};
use crate::config_change::facts::plain;
use crate::lockout::Definition;

/// Returns findings about the consenters, certificates, MSPs, policies and size limit of `config`; empty if there are no problems.
pub fn findings(config: &Bundle) -> Vec<Finding> {
    let location = format!("channel {}", config.channel_id());
    let mut findings = policies::findings(config);
    findings.extend(too_few_consenters(config, &location));
    for fault in known_good::faults(config) {
        let severity = if fault.rule.stops_new_releases() {
            Severity::Problem
        } else {
            Severity::Warning
        };
        findings.push(Finding::new(
            severity,
            Code::UnsafeConfigEntry,
            &location,
            plain(&fault.to_string()),
        ));
    }
    for msp in Definition::all(config) {
        if let Some(what) = msp.fatal_revocation_list() {
            findings.push(Finding::problem(
                Code::OrganisationLockedOut,
                &location,
                plain(&what),
            ));
        }
        for what in msp.unusable_cas() {
            findings.push(Finding::warning(Code::CaUnusable, &location, plain(&what)));
        }
    }
    findings
}

/// The operators of a Raft channel have chosen to trust each node, but the operators of a BFT channel have not.
fn too_few_consenters(config: &Bundle, location: &str) -> Option<Finding> {
    (config.orderer().has_signature_quorum() && keys_for_proof(config) == 1).then(|| {
        let forged = if keys_for_block(config) == 1 {
            "blocks and proofs"
        } else {
            "proofs"
        };
        let what = format!(
            "BFT with {} tolerates no faulty node, and one orderer's key is enough to forge {forged}",
            cli::output::counted(config.orderer().consenters.len(), "consenter")
        );
        Finding::warning(Code::TooFewConsenters, location, what)
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use prost::Message as _;
    use protos::wire::common::policy::PolicyType;
    use protos::wire::common::signature_policy::{NOutOf, Type};
    use protos::wire::common::{Block, Policy, SignaturePolicy, SignaturePolicyEnvelope};
    use protos::wire::msp::SigningIdentityInfo;

    use super::*;
    use crate::config_edit::msp::set_msp;
    use crate::config_edit::policy::set_policy;
    use crate::msp_folder::MspFolder;

    #[test]
    fn entry_that_intake_refuses_is_reported() {
        let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa");
        let block = std::fs::read(vectors.join("blocks/raft-three.block")).unwrap();
        let config = Bundle::from_block(&Block::decode(&block[..]).unwrap()).unwrap();
        assert!(findings(&config).is_empty());
        let folder = vectors.join("crypto/peerOrganizations/org1.vec.test/msp");
        let mut settings = MspFolder::read(&folder, "Org1MSP").unwrap().settings;
        settings.signing_identity = Some(SigningIdentityInfo::default());
        let edited = set_msp(config.config().clone(), "Org1", &settings).unwrap();
        let found = findings(&Bundle::new(config.channel_id().clone(), edited).unwrap());
        assert_eq!(found[0].code, Code::UnsafeConfigEntry);
        assert!(found[0].what.contains("signing_identity"), "{found:?}");
    }

    #[test]
    fn bft_with_fewer_than_four_consenters_is_a_warning() {
        let chain = fakeorderer::SignedChain::raft(&[([127, 0, 0, 1], 1).into(); 4]);
        for (count, forged) in [(1, Some("blocks and proofs")), (3, Some("proofs")), (4, None)] {
            let genesis = chain.bft_founded_by(count).blocks[0].decode().unwrap();
            let mut found = findings(&Bundle::from_block(&genesis).unwrap());
            found.retain(|one| (&one.code, one.severity) == (&Code::TooFewConsenters, Severity::Warning));
            assert_eq!(
                found.first().and_then(|one| one.what.split("forge ").nth(1)),
                forged
            );
        }
    }

    #[test]
    fn policy_that_upgraded_peers_reject_is_a_problem() {
        let block =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa/blocks/raft-three.block");
        let config = Bundle::from_block(&Block::decode(&std::fs::read(block).unwrap()[..]).unwrap()).unwrap();
        let rule = SignaturePolicy {
            r#type: Some(Type::NOutOf(NOutOf {
                n: -1,
                rules: Vec::new(),
            })),
        };
        let envelope = SignaturePolicyEnvelope {
            rule: Some(rule),
            ..Default::default()
        };
        let policy = Policy {
            r#type: PolicyType::Signature as i32,
            value: envelope.encode_to_vec().into(),
        };
        let edited = set_policy(config.config().clone(), "/Channel/Application/Writers", policy).unwrap();
        let found = findings(&Bundle::new(config.channel_id().clone(), edited).unwrap());
        assert_eq!(
            (&found[0].code, found[0].severity),
            (&Code::UnsafeConfigEntry, Severity::Problem)
        );
        assert!(found[0].what.contains("negative threshold"), "{found:?}");
    }
}
