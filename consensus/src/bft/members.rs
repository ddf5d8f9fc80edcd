//! The consenters of BFT channels, exposed through the interface that all consensus types share.

use configtx::Bundle;
use configtx::consensus_metadata::{Consenters, consenters_of};
use prost::Message as _;
use protos::BlockNumber;
use protos::wire::smartbftprotos::ViewMetadata;

use super::validator::BftValidator;
use crate::consenter::ConsenterMetadata;
use crate::member::{Member, Membership};
use crate::requirements::Requirements;

impl Membership for BftValidator {
    /// The config contains the ids, so no blocks need to be read.
    fn members(&self, config: &Bundle, _: &ConsenterMetadata) -> Result<Option<Vec<Member>>, String> {
        let orderer = config.orderer();
        match consenters_of(orderer).map_err(|error| error.to_string())? {
            Consenters::Bft(_) => Ok(Some(Member::listed(config))),
            Consenters::Solo | Consenters::Raft(_) => {
                let kind = &orderer.consensus_type.kind;
                Err(format!("the channel's consensus type is {kind}"))
            }
        }
    }

    fn requirements(&self) -> Requirements {
        Requirements {
            signature_quorum: true,
            endorser_transactions_only: true,
            listed_identities: true,
            verifies_proposals: true,
            rejects_duplicates: true,
        }
    }

    /// Sequences must be consecutive, and views must never decrease.
    fn check_block(
        &self,
        number: BlockNumber,
        recorded: &ConsenterMetadata,
        before: &ConsenterMetadata,
        _config: &Bundle,
    ) -> Vec<String> {
        let Some(metadata) = read(recorded) else {
            return Vec::new(); // ordered by the previous consensus type
        };
        let before = read(before).unwrap_or_default();
        let (sequence, view) = (metadata.latest_sequence, metadata.view_id);
        let mut faults = Vec::new();
        if before.latest_sequence.checked_add(1) != Some(sequence) {
            let before = before.latest_sequence;
            faults.push(format!(
                "block {number} has sequence {sequence}, but the previous block has sequence {before}"
            ));
        }
        if view < before.view_id {
            let before = before.view_id;
            faults.push(format!(
                "block {number} has view {view}, but the previous block has view {before}"
            ));
        }
        faults
    }

    fn describe(&self, own: &Member, members: &[Member], metadata: &ConsenterMetadata) -> String {
        let ids: Vec<_> = members.iter().map(|member| member.id.0).collect();
        let ViewMetadata {
            view_id,
            latest_sequence,
            ..
        } = read(metadata).unwrap_or_default();
        format!(
            "BFT member {} of {ids:?}, view {view_id}, sequence {latest_sequence}",
            own.id
        )
    }
}

/// Returns `None` for blocks that were not ordered by BFT.
fn read(ConsenterMetadata(metadata): &ConsenterMetadata) -> Option<ViewMetadata> {
    let read = ViewMetadata::decode(metadata.clone()).ok();
    read.filter(|_| !metadata.is_empty())
}
