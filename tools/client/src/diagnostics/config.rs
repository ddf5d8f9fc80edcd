//! Checks the content of a channel's config. Needs no node.

use configtx::Bundle;
use configtx::known_good::{self, Rule};

use super::{Code, Finding, Severity, policies};
use crate::config_change::facts::plain;
use crate::lockout::Definition;

/// Returns findings about the certificates, MSPs, policies and size limit of `config`; empty if there are no problems.
pub fn findings(config: &Bundle) -> Vec<Finding> {
    let location = format!("channel {}", config.channel_id());
    let mut findings = policies::findings(config);
    for fault in known_good::faults(config) {
        let severity = match fault.rule {
            // Fabric peers are known to halt at these entries.
            Rule::NotSelfSigned | Rule::SigningIdentity => Severity::Problem,
            _ => Severity::Warning,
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

#[cfg(test)]
mod tests {
    use std::path::Path;

    use prost::Message as _;
    use protos::wire::common::Block;
    use protos::wire::msp::SigningIdentityInfo;

    use super::*;
    use crate::config_edit::msp::set_msp;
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
}
