//! Formats events, actions and messages for the trace.

use consensus::ClusterMessage;
use consensus::raft::core::{Action, Event};
use consensus::wal::LogWrite;
use prost::Message as _;

use crate::kernel::block_number;
use crate::kernel::trace::{format_ids, format_resolve};

pub(super) fn event(event: &Event) -> String {
    match event {
        Event::Received { from, message } => format!("from {from}: {}", format_message(message)),
        Event::Submitted { ticket, .. } => format!("Submitted {}", ticket.0),
        Event::ConfigApplied { number, config } => {
            format!("ConfigApplied {number}, sequence {}", config.sequence)
        }
        Event::Built(_) => "Built".to_owned(),
        Event::HistoryRead(_) => "HistoryRead".to_owned(),
        Event::Pulled { block } => format!("Pulled {}", block_number(block)),
        Event::CaughtUp { tip, .. } => format!("CaughtUp {}", tip.number),
        other => format!("{other:?}"),
    }
}

pub(super) fn action(action: &Action) -> String {
    match action {
        Action::Persist { number, write } => format!("Persist {number}: {}", format_write(write)),
        Action::Send { to, kind, message } => {
            format!("to {to} ({kind:?}): {}", format_message(&message.clone().into()))
        }
        Action::Forward { to, message } => format!("to {to}: {}", format_message(message)),
        Action::Build(_) => "Build".to_owned(),
        Action::SetPeers(peers) => format!("SetPeers {}", format_ids(peers)),
        Action::FetchHeight(_) => "FetchHeight".to_owned(),
        Action::WriteBlock { number, .. } => format!("WriteBlock {number}"),
        Action::WriteConfigBlock { number, .. } => format!("WriteConfigBlock {number}"),
        Action::Resolve { tickets, outcome } => format_resolve(tickets, outcome),
        other => format!("{other:?}"),
    }
}

fn format_write(write: &LogWrite) -> String {
    let mut parts = Vec::new();
    if let Some(state) = write.hard_state {
        parts.push(format!(
            "term {} vote {} commit {}",
            state.term, state.vote, state.commit
        ));
    }
    if let [first, .., last] | [first @ last] = &write.entries[..] {
        parts.push(format!(
            "entries {}..={} of term {}",
            first.index, last.index, last.term
        ));
    }
    if let Some(members) = &write.members {
        parts.push(format!("members {:?}", members.voters));
    }
    if let Some(checkpoint) = &write.checkpoint {
        parts.push(format!(
            "checkpoint {} (resets: {})",
            checkpoint.index, write.resets
        ));
    }
    if let Some(identity) = &write.identity {
        parts.push(format!("{identity:?}"));
    }
    parts.join(", ")
}

fn format_message(message: &ClusterMessage) -> String {
    match message {
        ClusterMessage::Consensus { payload, .. } => {
            match protos::wire::raftpb::Message::decode(payload.clone()) {
                Ok(raft) => {
                    let kind = raft.r#type();
                    let (to, from, entries) = (raft.to, raft.from, raft.entries.len());
                    format!(
                        "{kind:?} {from}->{to} term {} after {}/{} entries {entries} commit {} reject {}",
                        raft.term, raft.log_term, raft.index, raft.commit, raft.reject
                    )
                }
                Err(error) => format!("invalid Raft message: {error}"),
            }
        }
        ClusterMessage::Submit { mark, .. } => format!("Submit {mark:?}"),
    }
}
