//! Compares the MSPs of a new channel, which come from the system channel, with the MSPs of the channel that it copies.

use client::config_change::facts::plain;
use configtx::Bundle;
use protos::wire::msp::FabricMspConfig;

use crate::Failure;
use crate::lookup::channels::msp_settings;
use crate::warnings::warn_once;

/// Fails if `new` would accept a certificate that `source` has revoked.
pub(crate) fn require_revocations(source: &Bundle, new: &Bundle) -> Result<(), Failure> {
    let Some(msp_id) = new.msps().msp_ids().find(|id| lacks_revocations(source, new, id)) else {
        return Ok(());
    };
    Err(Failure::new(format!(
        "cannot create channel {}: it would accept certificates of {} that {} has revoked, because the system \
         channel lacks those revocations",
        new.channel_id(),
        plain(msp_id),
        source.channel_id()
    ))
    .hint("revoke them on the system channel too with ordain config revoke, or name the organisations with --org to continue without the revocations"))
}

pub(crate) fn warn_about_differences(source: &Bundle, new: &Bundle) {
    let from = source.channel_id();
    let channel = new.channel_id();
    let warnings = new.msps().msp_ids().filter_map(|msp_id| {
        let difference = difference(source, new, msp_id)?;
        Some(format!(
            "{channel} takes {} from the system channel, {difference} {from}",
            plain(msp_id)
        ))
    });
    warn_once(channel, &warnings.collect::<Vec<_>>());
}

fn difference(source: &Bundle, new: &Bundle, msp_id: &str) -> Option<&'static str> {
    let without_revocations = |config| {
        let settings = msp_settings(config, msp_id).ok()?;
        Some(FabricMspConfig {
            revocation_list: Vec::new(),
            ..settings
        })
    };
    if !source.msps().contains(msp_id) {
        // Application organisations are named by the request, whereas all orderer organisations are copied.
        let mut orderers = new.orderer().organizations.values();
        let is_orderer = orderers.any(|org| org.msp_id == msp_id);
        is_orderer.then_some("although it is not a member of")
    } else if lacks_revocations(source, new, msp_id) {
        Some("and so accepts certificates that are revoked in")
    } else if without_revocations(source) != without_revocations(new) {
        Some("where its CAs, administrators or roles differ from those in")
    } else {
        None
    }
}

pub(crate) fn lacks_revocations(source: &Bundle, new: &Bundle, msp_id: &str) -> bool {
    let msps = new.msps().msp(msp_id).zip(source.msps().msp(msp_id));
    msps.is_some_and(|(new, source)| new.lacks_revocations_of(source))
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use protos::wire::common::Block;

    use super::*;

    fn config(block: &[u8]) -> Bundle {
        Bundle::from_block(&Block::decode(block).unwrap()).unwrap()
    }

    #[test]
    fn only_missing_revocations_refuse_a_copy() {
        let plain = config(include_bytes!(
            "../../../../../tests/vectors/ecdsa/blocks/raft-one.block"
        ));
        let revoking = config(include_bytes!(
            "../../../../../tests/vectors/ecdsa/blocks/raft-one-crl.block"
        ));
        let error = require_revocations(&revoking, &plain).unwrap_err().to_string();
        assert!(error.contains("certificates of Org1MSP"), "{error}");
        assert!(
            difference(&revoking, &plain, "Org1MSP")
                .unwrap()
                .contains("revoked")
        );
        for source in [&plain, &revoking] {
            require_revocations(source, &revoking).unwrap();
            assert_eq!(difference(source, &revoking, "Org1MSP"), None);
        }
    }
}
