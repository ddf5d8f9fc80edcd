//! View changes: in-flight proposals and validation of new-view evidence.

use bytes::Bytes;
use consensus::bft::core::evidence::{
    NewViewVerdict, ViewDataVerdict, validate_new_view, validate_view_data,
};
use consensus::bft::core::in_flight::{self, InFlight};
use consensus::bft::proposal::{self, Decision, ExpectedBlock, view_metadata};
use consensus::bft::signature::sign_block;
use prost::Message;
use protos::block::{header_hash, read_header_bytes};
use protos::wire::common;
use protos::wire::common::{ChannelHeader, Header, Payload, SignatureHeader};
use protos::wire::smartbftprotos::{NewView, Proposal, Signature, SignedViewData, ViewData, ViewMetadata};
use protos::{BlockNumber, ConfigSeq, ConsenterId};
use serde::Deserialize;
use serde_json::Value;

use super::members::{self, Signatures};
use crate::findings::Findings;
use crate::vectors::{Hex, parse};

/// The view used by all cases.
const VIEW: u64 = 1;

#[derive(Deserialize)]
struct InFlightCase {
    members: usize,
    outcome: String,
    /// One state per reporting member, separated by spaces.
    states: Vec<String>,
}

pub(super) fn in_flight(cases: &Value, findings: &mut Findings) -> Result<(), String> {
    for case in parse::<Vec<InFlightCase>>(cases)? {
        for states in &case.states {
            let data: Vec<_> = states.split(' ').map(reported).collect();
            let outcome = match in_flight::in_flight(&data, case.members) {
                InFlight::Nothing => "none".to_owned(),
                InFlight::Undecided => "undecided".to_owned(),
                InFlight::Finish(proposal) => String::from_utf8_lossy(&proposal.payload).into_owned(),
            };
            let what = format!("{} members, {states}", case.members);
            findings.equal(&what, &case.outcome, &outcome);
        }
    }
    Ok(())
}

fn reported(state: &str) -> ViewData {
    let proposal = |sequence, name: &str| Proposal {
        payload: name.to_ascii_uppercase().into(),
        metadata: metadata(sequence).encode_to_vec().into(),
        ..Proposal::default()
    };
    let (decided, in_flight) = match state {
        "-" => (10, None),
        "D" => (11, None),
        "old" => (10, Some(proposal(10, state))),
        _ => (10, Some(proposal(11, state))),
    };
    ViewData {
        next_view: VIEW,
        last_decision: Some(proposal(decided, "decided")),
        last_decision_signatures: Vec::new(),
        in_flight_prepared: in_flight.is_some() && (state == "old" || state == state.to_ascii_uppercase()),
        in_flight_proposal: in_flight,
    }
}

#[derive(Deserialize)]
struct ViewDataCase {
    case: String,
    own_sequence: u64,
    sender: u64,
    #[serde(flatten)]
    entry: Entry,
    blocks_delivered: u64,
    expected: String,
}

#[derive(Deserialize)]
struct Entry {
    signer: u64,
    signature_valid: bool,
    #[serde(alias = "raw_view_data")]
    view_data: Hex,
}

pub(super) fn view_data(cases: &Value, findings: &mut Findings) -> Result<(), String> {
    let (config, keys) = (members::config(1..=4), Signatures(is_good));
    for case in parse::<Vec<ViewDataCase>>(cases)? {
        let signed = case.entry.signed()?;
        let (mut own, mut delivered) = (decision(case.own_sequence), 0);
        let found = loop {
            let sender = ConsenterId(case.sender);
            match validate_view_data(&signed, sender, VIEW, &own, &config, &keys) {
                ViewDataVerdict::NextDecision(decision) => own = decision,
                ViewDataVerdict::Counts(_) => break "accepted",
                ViewDataVerdict::Refused(_) => break "refused",
            }
            delivered += 1;
        };
        findings.equal(&case.case, &case.expected.as_str(), &found);
        findings.equal(&case.case, &case.blocks_delivered, &delivered);
    }
    Ok(())
}

#[derive(Deserialize)]
struct NewViewCase {
    case: String,
    own_sequence: u64,
    entries: Vec<Entry>,
    blocks_delivered: u64,
    expected: String,
}

pub(super) fn new_view(cases: &Value, findings: &mut Findings) -> Result<(), String> {
    let (config, keys) = (members::config(1..=4), Signatures(is_good));
    for case in parse::<Vec<NewViewCase>>(cases)? {
        let entries = case.entries.iter().map(Entry::signed);
        let message = NewView {
            signed_view_data: entries.collect::<Result<_, _>>()?,
        };
        let (mut own, mut delivered) = (decision(case.own_sequence), 0);
        let found = loop {
            match validate_new_view(&message, VIEW, &own, &config, &keys) {
                NewViewVerdict::NextDecision(decision) => own = decision,
                NewViewVerdict::Refused(_) => break "refused".to_owned(),
                NewViewVerdict::Sync => break "sync".to_owned(),
                NewViewVerdict::Start(InFlight::Nothing) => break "nothing in flight".to_owned(),
                NewViewVerdict::Unvouched(_) | NewViewVerdict::Start(InFlight::Undecided) => {
                    break "undecided".to_owned();
                }
                NewViewVerdict::Start(InFlight::Finish(proposal)) => {
                    break format!("in flight {}", hex::encode(&proposal.payload));
                }
            }
            delivered += 1;
        };
        findings.equal(&case.case, &case.expected, &found);
        findings.equal(&case.case, &case.blocks_delivered, &delivered);
    }
    Ok(())
}

impl Entry {
    /// Signs the view data, after replacing the one-byte decision placeholder with a real block.
    fn signed(&self) -> Result<SignedViewData, String> {
        let mut data = ViewData::decode(self.view_data.0.clone()).map_err(|error| error.to_string())?;
        data.last_decision = data.last_decision.as_ref().map(block_for);
        if let Some(proposal) = &data.last_decision {
            let signatures = data.last_decision_signatures.iter();
            data.last_decision_signatures = signatures.map(|one| signature_for(one, proposal)).collect();
        }
        let signature = if self.signature_valid {
            good(self.signer)
        } else {
            Bytes::new()
        };
        Ok(SignedViewData {
            raw_view_data: data.encode_to_vec().into(),
            signer: self.signer,
            signature,
        })
    }
}

fn good(member: u64) -> Bytes {
    format!("good{member}").into()
}

fn is_good(member: &str, _: &[u8], signature: &[u8]) -> bool {
    signature == format!("good{member}").as_bytes()
}

fn signature_for(stated: &Signature, proposal: &Proposal) -> Signature {
    let signed = sign_block(
        proposal,
        ConsenterId(stated.signer),
        [7; 24],
        &Signatures(is_good),
    )
    .expect("a signature");
    Signature {
        value: stated.value.clone(),
        ..signed
    }
}

fn metadata(latest_sequence: u64) -> ViewMetadata {
    ViewMetadata {
        latest_sequence,
        ..ViewMetadata::default()
    }
}

/// Returns the decision with this sequence number in the chain that all cases share.
fn decision(sequence: u64) -> Decision {
    let genesis = Proposal {
        verification_sequence: u64::MAX,
        ..proposal::build(&expected(None, ViewMetadata::default()), vec![entry(b"genesis")])
    };
    let next = |before: Proposal, sequence| {
        proposal::build(
            &expected(Some(&before), metadata(sequence)),
            vec![entry(b"usual")],
        )
    };
    Decision {
        proposal: (1..=sequence).fold(genesis, next),
        signatures: Vec::new(),
    }
}

/// Returns the block for a decision placeholder. This is the block from [`decision`], unless the case specifies
/// "other".
fn block_for(stated: &Proposal) -> Proposal {
    let metadata = view_metadata(stated);
    let Some(before) = metadata.latest_sequence.checked_sub(1) else {
        return decision(0).proposal;
    };
    let content: &[u8] = if stated.payload == "other" {
        b"other"
    } else {
        b"usual"
    };
    let before = decision(before).proposal;
    proposal::build(&expected(Some(&before), metadata), vec![entry(content)])
}

fn expected(before: Option<&Proposal>, metadata: ViewMetadata) -> ExpectedBlock {
    let before = before.and_then(|before| read_header_bytes(&before.header));
    ExpectedBlock {
        number: before
            .as_ref()
            .map_or(BlockNumber(0), |header| BlockNumber(header.number).next()),
        previous_hash: before.as_ref().map_or([0; 32], header_hash),
        last_config: BlockNumber(0),
        config_seq: ConfigSeq(0),
        metadata,
        count_max: 1,
        bytes_max: 1000,
    }
}

fn entry(content: &'static [u8]) -> Bytes {
    let header = Header {
        channel_header: ChannelHeader {
            channel_id: "ch".to_owned(),
            ..ChannelHeader::default()
        }
        .encode_to_vec()
        .into(),
        signature_header: SignatureHeader::default().encode_to_vec().into(),
    };
    let payload = Payload {
        header: Some(header),
        data: Bytes::from_static(content),
    };
    let envelope = common::Envelope {
        payload: payload.encode_to_vec().into(),
        signature: Bytes::from_static(b"signature"),
    };
    envelope.encode_to_vec().into()
}
