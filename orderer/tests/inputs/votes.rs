//! Whatever gets a vote can be written, fetched, verified by clients and carried in a view change.

use std::error::Error;

use configtx::chain_verify::ChainVerifier;
use consensus::bft::opening::{current_config, tip};
use consensus::bft::proposal::into_block;
use proptest::prelude::*;
use proptest::sample::select;
use prost::Message as _;
use protos::limits::Field;
use protos::wire::smartbftprotos::{Proposal, ViewData};
use protos::{BlockNumber, SealedBlock};
use tokio::runtime::Runtime;

use crate::fields::{Path, UNKNOWN, element, paths, replace, varint};
use crate::node::{BFT, ENTRY_LEVELS, FAULTY, Node, Voter, config_entry, transaction};

#[derive(Clone, Copy, Debug)]
enum Change {
    Remove,
    Repeat,
    /// Replaces the field with a number, which changes the wire type of other fields.
    Number(u64),
    /// Adds a number after the field.
    AddNumber,
    FlipLastBit,
    AddUnknownField,
    /// Precedes the field with a value of this size, which the decoder overwrites or merges.
    Pad(usize),
}

const SMALL_CHANGES: &[Change] = &[
    Change::Remove,
    Change::Repeat,
    Change::Number(3),
    Change::AddNumber,
    Change::FlipLastBit,
    Change::AddUnknownField,
    Change::Pad(100),
];

impl Change {
    fn apply(self, Field { number, encoded, .. }: Field<'_>) -> Vec<u8> {
        let (last, rest) = encoded.split_last().unwrap();
        match self {
            Self::Remove => Vec::new(),
            Self::Repeat => encoded.repeat(2),
            Self::Number(value) => varint(number, value),
            Self::AddNumber => [encoded, &varint(number, 0)].concat(),
            Self::FlipLastBit => [rest, &[last ^ 1]].concat(),
            Self::AddUnknownField => [encoded, &varint(UNKNOWN, 1)].concat(),
            Self::Pad(bytes) => [&element(number, &element(UNKNOWN, &vec![0; bytes])), encoded].concat(),
        }
    }
}

fn changed(message: &[u8], changes: &[(Path, Change)]) -> Vec<u8> {
    changes.iter().fold(message.to_vec(), |message, (path, change)| {
        replace(&message, path, &FAULTY, &|field| change.apply(field))
    })
}

struct Quorum {
    voters: [Voter; 3],
    view_data_bytes_max: usize,
}

impl Quorum {
    async fn new() -> Self {
        let node = Node::start().await;
        // The largest message has the view data of all four members.
        let view_data_bytes_max = node.chain(BFT).message_bytes_max() / 4;
        node.manager.halt().await;
        Self {
            voters: [2, 3, 4].map(Voter::new),
            view_data_bytes_max,
        }
    }

    async fn offer_entry(&self, entry: &[u8], changes: &[(Path, Change)]) -> bool {
        self.offer(self.voters[0].propose(changed(entry, changes).into()), changes)
            .await
    }

    /// Returns whether the proposal gets a vote.
    async fn offer(&self, proposal: Proposal, changes: &[(Path, Change)]) -> bool {
        let has_vote = self.voters[0].votes_for(&proposal).await;
        if has_vote && let Err(error) = self.decide(proposal).await {
            panic!("the proposal with {changes:?} gets a vote, but: {error}");
        }
        has_vote
    }

    async fn decide(&self, proposal: Proposal) -> Result<(), Box<dyn Error>> {
        let signatures = self.voters.each_ref().map(|voter| voter.sign(&proposal));
        let (block, writer) = (into_block(&proposal, &signatures)?, Voter::new(2));
        let (support, genesis) = (writer.support(), BlockNumber::GENESIS);
        // Nodes that fetch blocks and the SDK both use this verifier.
        let mut reader = ChainVerifier::after(
            (genesis, writer.expected.previous_hash),
            genesis,
            support.config(),
        );
        support.append_block(block.clone()).await?;
        reader.check_for_storage(&SealedBlock::from_bytes(block.encode_to_vec().into())?)?;
        if let Some(field) = support.config().unknown_field() {
            return Err(format!("{field} blocks all later updates").into());
        }
        let stored = tip(support, &current_config(support)?)?.decision;
        if stored.proposal != proposal {
            return Err("a restarted member has another last decision".into());
        }
        let view_data = ViewData {
            last_decision: Some(stored.proposal),
            last_decision_signatures: stored.signatures,
            in_flight_proposal: Some(proposal),
            ..ViewData::default()
        };
        if view_data.encoded_len() > self.view_data_bytes_max {
            return Err(format!("view data of {} bytes exceeds the limit", view_data.encoded_len()).into());
        }
        Ok(())
    }
}

fn single_changes(message: &[u8], levels: usize, changes: &[Change]) -> Vec<[(Path, Change); 1]> {
    let at = |path: Path| changes.iter().map(move |change| [(path.clone(), *change)]);
    paths(message, levels).into_iter().flat_map(at).collect()
}

#[tokio::test]
async fn proposal_with_one_changed_field_is_rejected_or_usable() {
    let quorum = Quorum::new().await;
    let bytes_max = quorum.voters[0].expected.bytes_max;
    let paddings = [bytes_max - 100_000, bytes_max + 200_000].map(Change::Pad);
    for entry in [config_entry(), transaction()] {
        let mut votes = 0;
        for change in [
            single_changes(&entry, 2, &paddings),
            single_changes(&entry, ENTRY_LEVELS, SMALL_CHANGES),
        ]
        .concat()
        {
            votes += usize::from(quorum.offer_entry(&entry, &change).await);
        }
        assert!(votes > 20, "only {votes} proposals reach the assertions");
        let proposal = quorum.voters[0].propose(entry).encode_to_vec();
        for change in single_changes(&proposal, 2, SMALL_CHANGES) {
            if let Ok(proposal) = Proposal::decode(&changed(&proposal, &change)[..]) {
                quorum.offer(proposal, &change).await;
            }
        }
    }
}

#[test]
fn config_with_several_changed_fields_is_rejected_or_usable() {
    let (runtime, entry) = (Runtime::new().unwrap(), config_entry());
    let quorum = runtime.block_on(Quorum::new());
    let change = prop_oneof![4 => select(SMALL_CHANGES), 1 => (0..8_u64).prop_map(Change::Number)];
    let changes = prop::collection::vec((select(paths(&entry, ENTRY_LEVELS)), change), 2..4);
    proptest!(|(changes in changes)| {
        runtime.block_on(quorum.offer_entry(&entry, &changes));
    });
}
