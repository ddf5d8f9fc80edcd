//! Checks the exact encoding of messages and log records.

use bytes::Bytes;
use consensus::bft::Record;
use prost::Message as _;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{
    Commit, HeartBeat, HeartBeatResponse, Message, NewView, PrePrepare, Prepare, Proposal, Signature,
    SignedViewData, StateTransferRequest, StateTransferResponse, ViewChange, ViewData, ViewMetadata,
};
use serde::Deserialize;
use serde_json::Value;

use crate::findings::Findings;
use crate::vectors::parse;

#[derive(Deserialize)]
struct Case {
    message: String,
    bytes: String,
}

/// The messages are built in file order.
pub(super) fn check(cases: &Value, findings: &mut Findings) -> Result<(), String> {
    let cases: Vec<Case> = parse(cases)?;
    let mut made: Vec<Vec<u8>> = contents().into_iter().map(encode).collect();
    made.push(view_data().encode_to_vec());
    made.extend(view_metadata().iter().map(ViewMetadata::encode_to_vec));
    made.extend(records().iter().map(|record| record.encode().to_vec()));
    findings.equal("number of messages", &cases.len(), &made.len());
    for (case, made) in cases.iter().zip(made) {
        findings.hex(&case.message, &case.bytes, made);
    }
    for record in records() {
        let read = Record::decode(&record.encode());
        findings.equal(
            "record",
            &format!("{:?}", Ok::<_, String>(&record)),
            &format!("{read:?}"),
        );
    }
    Ok(())
}

fn encode(content: Content) -> Vec<u8> {
    let content = Some(content);
    Message { content }.encode_to_vec()
}

fn contents() -> Vec<Content> {
    let prepare = |view, seq, assist| {
        let digest = "ab".to_owned();
        Content::Prepare(Prepare {
            view,
            seq,
            digest,
            assist,
        })
    };
    let signed = SignedViewData {
        raw_view_data: bytes(&[8, 1]),
        signer: 2,
        signature: bytes(&[9]),
    };
    vec![
        Content::PrePrepare(PrePrepare {
            view: 1,
            seq: 2,
            proposal: Some(proposal()),
            prev_commit_signatures: Vec::new(),
        }),
        prepare(0, 1, false),
        prepare(1, 2, true),
        Content::Commit(commit()),
        Content::ViewChange(ViewChange {
            next_view: 3,
            reason: String::new(),
        }),
        Content::ViewData(signed.clone()),
        Content::NewView(NewView {
            signed_view_data: vec![signed],
        }),
        Content::HeartBeat(HeartBeat { view: 0, seq: 5 }),
        Content::HeartBeat(HeartBeat { view: 1, seq: 5 }),
        Content::HeartBeatResponse(HeartBeatResponse { view: 4 }),
        Content::StateTransferRequest(StateTransferRequest {}),
        Content::StateTransferResponse(StateTransferResponse {
            view_num: 1,
            sequence: 8,
        }),
    ]
}

fn view_data() -> ViewData {
    ViewData {
        next_view: 1,
        last_decision: Some(Proposal {
            metadata: Bytes::new(),
            verification_sequence: u64::MAX,
            ..proposal()
        }),
        last_decision_signatures: Vec::new(),
        in_flight_proposal: Some(proposal()),
        in_flight_prepared: true,
    }
}

fn view_metadata() -> [ViewMetadata; 3] {
    let of = |view_id, latest_sequence, decisions_in_view| ViewMetadata {
        view_id,
        latest_sequence,
        decisions_in_view,
        ..ViewMetadata::default()
    };
    let rotating = ViewMetadata {
        black_list: vec![3, 200],
        prev_commit_signature_digest: bytes(&[0xaa, 0xbb]),
        ..of(2, 300, 5)
    };
    [of(0, 1, 0), of(2, 300, 5), rotating]
}

fn records() -> [Record; 3] {
    [
        Record::NewView(ViewMetadata {
            view_id: 1,
            latest_sequence: 7,
            ..ViewMetadata::default()
        }),
        Record::ViewChange { next_view: 0 },
        Record::Commit(commit()),
    ]
}

fn proposal() -> Proposal {
    Proposal {
        header: bytes(&[1]),
        payload: bytes(&[2]),
        metadata: bytes(&[0x10, 1]),
        verification_sequence: 3,
    }
}

fn commit() -> Commit {
    Commit {
        view: 1,
        seq: 2,
        digest: "ab".to_owned(),
        signature: Some(Signature {
            signer: 2,
            value: bytes(&[7]),
            msg: bytes(&[8]),
        }),
        assist: false,
    }
}

fn bytes(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}
