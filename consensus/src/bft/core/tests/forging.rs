//! Builders for forged messages and log records.

use protos::wire::smartbftprotos::{
    Commit, PrePrepare, Prepare, Proposal, SignedViewData, StateTransferResponse, ViewChange, ViewData,
};

use super::world::*;
use crate::bft::proposal::{ExpectedBlock, view_metadata};
use crate::bft::signature::{sign_block, sign_view_data};
use crate::bft::testing::{TestKeys, sign};
use crate::wal::{EntryKind, LogEntry};

pub(super) fn view_change(next_view: u64) -> Content {
    Content::ViewChange(ViewChange {
        next_view,
        ..ViewChange::default()
    })
}

pub(super) fn state(view_num: u64, sequence: u64) -> Content {
    Content::StateTransferResponse(StateTransferResponse { view_num, sequence })
}

/// A proposal for the next block of member `id`.
pub(super) fn proposal(world: &World, id: u64, view: u64, requests: Vec<Request>) -> Proposal {
    let expected = ExpectedBlock {
        metadata: world.core(id).ledger.next_metadata(view),
        ..world.core(id).expected()
    };
    let entries = requests
        .into_iter()
        .map(|request| request.submission.envelope.into_entry());
    build(&expected, entries.collect())
}

pub(super) fn pre_prepare(proposal: &Proposal) -> PrePrepare {
    let metadata = view_metadata(proposal);
    PrePrepare {
        view: metadata.view_id,
        seq: metadata.latest_sequence,
        proposal: Some(proposal.clone()),
        prev_commit_signatures: Vec::new(),
    }
}

pub(super) fn prepare(proposal: &Proposal, view: u64) -> Prepare {
    Prepare {
        view,
        seq: view_metadata(proposal).latest_sequence,
        digest: digest(proposal),
        assist: false,
    }
}

pub(super) fn commit(proposal: &Proposal, signer: u64, for_view: u64) -> Commit {
    let (metadata, nonce) = (view_metadata(proposal), configtx::bft::nonce(for_view, 0));
    Commit {
        view: metadata.view_id,
        seq: metadata.latest_sequence,
        digest: digest(proposal),
        signature: sign_block(proposal, ConsenterId(signer), nonce, &TestKeys(signer)),
        assist: false,
    }
}

/// Makes member 2, the leader of view 1, propose another block `seq` to members 3 and 4 and vote for it. Neither may
/// write a block that differs from the block of member 1.
pub(super) fn assert_no_fork_after_other_proposal(world: &mut World, seq: u64) {
    let entry = request("other").submission.envelope.into_entry();
    let proposal = build(&world.core(4).expected(), vec![entry]);
    let view = 1;
    let messages = [
        Content::PrePrepare(PrePrepare {
            view,
            seq,
            ..pre_prepare(&proposal)
        }),
        Content::Prepare(Prepare {
            seq,
            ..prepare(&proposal, view)
        }),
        Content::Commit(Commit {
            view,
            seq,
            digest: digest(&proposal),
            signature: Some(sign(&proposal, 2)),
            assist: false,
        }),
    ];
    for message in messages {
        world.forge(2, 3, message.clone());
        world.forge(2, 4, message);
    }
    world.ticks(SECOND);

    let index = usize::try_from(seq).unwrap();
    let decided = world.node(1).blocks[index].header.clone();
    for id in [3, 4] {
        let block = world.node(id).blocks.get(index);
        assert!(
            block.is_none_or(|block| block.header == decided),
            "members 1 and {id} have written different blocks {seq}"
        );
    }
}

/// Builds view data signed by `signer` that contains the last decision of member `like`.
pub(super) fn view_data(
    world: &World,
    signer: u64,
    like: u64,
    next_view: u64,
    prepared: Option<&Proposal>,
) -> SignedViewData {
    let data = ViewData {
        next_view,
        in_flight_proposal: prepared.cloned(),
        in_flight_prepared: prepared.is_some(),
        ..world.own_view_data(like)
    };
    sign_view_data(&data, ConsenterId(signer), &TestKeys(signer)).unwrap()
}

pub(super) fn accepted(proposal: &Proposal, for_view: u64) -> Record {
    Record::Proposed {
        pre_prepare: pre_prepare(proposal),
        prepare: prepare(proposal, for_view),
    }
}

/// Returns the log records that member `id` would have when locked on `proposal` in `view`.
pub(super) fn locked(proposal: &Proposal, id: u64, view: u64) -> Vec<Record> {
    vec![
        accepted(proposal, view),
        Record::Commit(commit(proposal, id, view)),
    ]
}

/// Restarts a member with these records, waiting for `view`.
pub(super) fn restart_with(world: &mut World, id: u64, mut records: Vec<Record>, view: u64) {
    records.push(Record::ViewChange { next_view: view - 1 });
    let entries = (1..).zip(records).map(|(index, record)| LogEntry {
        index,
        term: 0,
        kind: EntryKind::Normal,
        data: record.encode(),
    });
    world.crash(id);
    world.node(id).log.entries = entries.collect();
    world.start(id);
}
