//! Finds settings that can make a config unchangeable: policies that name unknown organisations, and a size limit that
//! no update fits into.

use configtx::Bundle;
use prost::Message as _;

use super::{Code, Finding};

/// Allowance for a small update with a few signatures and its headers.
const UPDATE_BYTES: usize = 8 << 10;

/// Returns findings about the policies and the size limit of `config`; empty if there are no problems.
pub fn findings(config: &Bundle) -> Vec<Finding> {
    let unknown = config.policies().unknown_msp_ids().into_iter();
    let found = unknown.map(|(path, msp_id)| {
        let location = format!("policy {path} of {}", config.channel_id());
        let what =
            format!("the policy references {msp_id}, but the channel has no organisation with this MSP id");
        let next = format!(
            "run ordain config set-policy {path} RULE. If that update can no longer be signed, first add an \
             organisation with the id {msp_id}, whose administrator can sign it; any organisation added with \
             that id gains this permission"
        );
        Finding::warning(Code::UnknownOrganisation, location, what).with_next(next)
    });
    found.chain(check_size_limit(config)).collect()
}

/// Returns the smallest `absolute_max_bytes` at which `config` can still be changed: the limit also applies to the
/// envelope with the next config.
pub fn absolute_bytes_min(config: &Bundle) -> usize {
    config.config().encoded_len() + UPDATE_BYTES
}

fn check_size_limit(config: &Bundle) -> Option<Finding> {
    let (limit, needed) = (
        config.orderer().batch_size.absolute_max_bytes as usize,
        absolute_bytes_min(config),
    );
    (limit < needed).then(|| {
        let what = format!(
            "the channel limits envelopes to {limit} bytes, but a config update needs about {needed} bytes"
        );
        Finding::warning(
            Code::SizeLimitTooLow,
            format!("channel {}", config.channel_id()),
            what,
        )
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use configtx::policy_rule::parse_policy;
    use protos::wire::common::Block;

    use super::*;
    use crate::config_edit::policy::set_policy;

    #[test]
    fn policy_with_mistyped_organisation_is_reported() {
        let block = "../../tests/vectors/ecdsa/blocks/raft-three.block";
        let block = std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(block)).unwrap();
        let config = Bundle::from_block(&Block::decode(&block[..]).unwrap()).unwrap();
        assert!(findings(&config).is_empty());
        let rule = parse_policy("Signature", "OR('Org1Msp.member')").unwrap();
        let edited = set_policy(config.config().clone(), "/Channel/Application/Writers", rule).unwrap();
        let found = findings(&Bundle::new(config.channel_id().clone(), edited).unwrap());
        assert_eq!(found.len(), 1);
        assert!(found[0].place.starts_with("policy /Channel/Application/Writers"));
        assert!(
            found[0].what.contains("the policy references Org1Msp"),
            "{found:?}"
        );
    }
}
