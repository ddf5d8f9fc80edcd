//! Formats events, actions and messages for the trace.

use bytes::Bytes;
use consensus::ClusterMessage;
use consensus::bft::core::{Action, Event};
use consensus::bft::proposal::{digest, view_metadata};
use consensus::bft::records::Record;
use consensus::wal::LogWrite;
use prost::Message as _;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{self, Proposal, SignedViewData, ViewData};

use crate::kernel::block_number;
use crate::kernel::trace::{format_ids, format_resolve};

pub(super) fn event(event: &Event) -> String {
    match event {
        Event::Received { from, payload } => format!("from {from}: {}", message(payload)),
        Event::Submitted { ticket, request } => format!("Submitted {}: {}", ticket.0, short(&request.id.id)),
        Event::Forwarded { from, request } => format!("from {from}: request {}", short(&request.id.id)),
        Event::Validated { token, result } => {
            let result = result.as_ref().map(|summary| summary.requests.len());
            format!("Validated {token}: {result:?}")
        }
        Event::ConfigApplied { number, config } => {
            let members = format_ids(&config.members);
            format!(
                "ConfigApplied {number}, sequence {}, members {members}",
                config.sequence
            )
        }
        Event::Built(_) => "Built".to_owned(),
        Event::Pulled { block } => format!("Pulled {}", block_number(block)),
        Event::CaughtUp { tip, .. } => format!("CaughtUp {}", tip.number),
        other => format!("{other:?}"),
    }
}

pub(super) fn action(action: &Action) -> String {
    match action {
        Action::Persist { number, write } => format!("Persist {number}: {}", log_write(write)),
        Action::Send { to, kind, message } => match message {
            ClusterMessage::Consensus { payload, .. } => {
                format!("to {to} ({kind:?}): {}", self::message(payload))
            }
            ClusterMessage::Submit { .. } => format!("to {to}: a request"),
        },
        Action::Build(_) => "Build".to_owned(),
        Action::SetPeers(peers) => format!("SetPeers {}", format_ids(peers)),
        Action::Validate { token, proposal, .. } => {
            format!("Validate {token}: {}", self::proposal(Some(proposal)))
        }
        Action::WriteBlock { number, .. } => format!("WriteBlock {number}"),
        Action::Resolve { tickets, outcome } => format_resolve(tickets, outcome),
        other => format!("{other:?}"),
    }
}

fn log_write(write: &LogWrite) -> String {
    let records = write
        .entries
        .iter()
        .map(|entry| match Record::decode(&entry.data) {
            Ok(Record::Proposed { pre_prepare, .. }) => {
                format!(
                    "{} proposed {}",
                    entry.index,
                    proposal(pre_prepare.proposal.as_ref())
                )
            }
            Ok(Record::Commit(commit)) => format!("{} commit {}/{}", entry.index, commit.view, commit.seq),
            Ok(other) => format!("{} {other:?}", entry.index),
            Err(error) => format!("{} {error}", entry.index),
        });
    let mut parts: Vec<_> = records.collect();
    parts.extend(write.compact_below.map(|below| format!("compact below {below}")));
    parts.extend(write.identity.as_ref().map(|identity| format!("{identity:?}")));
    parts.extend(write.resets.then(|| "resets".to_owned()));
    parts.join(", ")
}

/// Formats a message, with view and sequence as `view/sequence`.
pub(super) fn message(payload: &Bytes) -> String {
    let content = match smartbftprotos::Message::decode(payload.clone()) {
        Ok(message) => message.content,
        Err(error) => return format!("invalid message, {} bytes: {error}", payload.len()),
    };
    match content {
        Some(Content::PrePrepare(message)) => format!(
            "PrePrepare {}/{} {}",
            message.view,
            message.seq,
            proposal(message.proposal.as_ref())
        ),
        Some(Content::Prepare(sent)) => vote("Prepare", sent.view, sent.seq, &sent.digest, sent.assist),
        Some(Content::Commit(sent)) => vote("Commit", sent.view, sent.seq, &sent.digest, sent.assist),
        Some(Content::ViewChange(message)) => format!("ViewChange {}", message.next_view),
        Some(Content::ViewData(message)) => view_data(&message),
        Some(Content::NewView(message)) => {
            let data: Vec<_> = message.signed_view_data.iter().map(view_data).collect();
            format!("NewView [{}]", data.join("; "))
        }
        Some(other) => format!("{other:?}"),
        None => "an empty message".to_owned(),
    }
}

fn view_data(signed: &SignedViewData) -> String {
    let Ok(data) = ViewData::decode(signed.raw_view_data.clone()) else {
        return format!("unreadable view data of {}", signed.signer);
    };
    format!(
        "ViewData of {} for {}: last {}, in flight {} (prepared: {})",
        signed.signer,
        data.next_view,
        proposal(data.last_decision.as_ref()),
        proposal(data.in_flight_proposal.as_ref()),
        data.in_flight_prepared
    )
}

fn proposal(proposal: Option<&Proposal>) -> String {
    let Some(proposal) = proposal else {
        return "none".to_owned();
    };
    let metadata = view_metadata(proposal);
    format!(
        "{}/{}:{:.6}",
        metadata.view_id,
        metadata.latest_sequence,
        digest(proposal)
    )
}

fn vote(kind: &str, view: u64, sequence: u64, digest: &str, assist: bool) -> String {
    let assist = if assist { ", assist" } else { "" };
    format!("{kind} {view}/{sequence} {digest:.6}{assist}")
}

fn short(hash: &[u8]) -> String {
    hex::encode(&hash[..3])
}
