//! Events, actions and messages as lines of a trace have them.

use bytes::Bytes;
use consensus::bft::core::{Action, Event};
use consensus::bft::proposal::{digest, view_metadata};
use consensus::bft::records::Record;
use consensus::wal::LogWrite;
use consensus::{ClusterMessage, TicketError};
use prost::Message as _;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{self, Proposal, SignedViewData, ViewData};

pub(super) fn event(event: &Event) -> String {
    match event {
        Event::Received { from, payload } => format!("from {from}: {}", message(payload)),
        Event::Submitted { ticket, request } => format!("Submitted {}: {}", ticket.0, short(&request.id.id)),
        Event::Forwarded { from, request } => format!("from {from}: request {}", short(&request.id.id)),
        Event::Judged { token, result } => {
            let result = result.as_ref().map(Vec::len);
            format!("Judged {token}: {result:?}")
        }
        Event::ConfigApplied { number, config } => format!(
            "ConfigApplied {number}, sequence {}, members {:?}",
            config.sequence,
            config
                .members
                .iter()
                .map(|member| member.id.0)
                .collect::<Vec<_>>()
        ),
        Event::Pulled { block } => format!(
            "Pulled {}",
            block.header.as_ref().map_or(0, |header| header.number)
        ),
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
        Action::SetPeers(peers) => format!(
            "SetPeers {:?}",
            peers.iter().map(|peer| peer.id.0).collect::<Vec<_>>()
        ),
        Action::Judge { token, proposal, .. } => format!("Judge {token}: {}", self::proposal(Some(proposal))),
        Action::WriteBlock { number, .. } => format!("WriteBlock {number}"),
        Action::Resolve { tickets, outcome } => {
            let outcome = outcome.as_ref().map_err(TicketError::to_string);
            let tickets: Vec<_> = tickets.iter().map(|ticket| ticket.0).collect();
            format!("Resolve {tickets:?}: {outcome:?}")
        }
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

/// One message, with view and sequence as `view/sequence`.
pub(super) fn message(payload: &Bytes) -> String {
    let content = match smartbftprotos::Message::decode(payload.clone()) {
        Ok(message) => message.content,
        Err(error) => return format!("no message, {} bytes: {error}", payload.len()),
    };
    match content {
        Some(Content::PrePrepare(message)) => format!(
            "PrePrepare {}/{} {}",
            message.view,
            message.seq,
            proposal(message.proposal.as_ref())
        ),
        Some(Content::Prepare(message)) => format!(
            "Prepare {}/{} {}{}",
            message.view,
            message.seq,
            first(&message.digest),
            assist(message.assist)
        ),
        Some(Content::Commit(message)) => format!(
            "Commit {}/{} {}{}",
            message.view,
            message.seq,
            first(&message.digest),
            assist(message.assist)
        ),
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
        "{}/{}:{}",
        metadata.view_id,
        metadata.latest_sequence,
        first(&digest(proposal))
    )
}

fn first(digest: &str) -> String {
    digest.chars().take(6).collect()
}

fn assist(assist: bool) -> &'static str {
    if assist { ", assists" } else { "" }
}

fn short(hash: &[u8]) -> String {
    hex::encode(&hash[..3])
}
