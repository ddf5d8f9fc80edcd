//! Formats messages from other members for the process log.

use bytes::Bytes;
use prost::Message as _;
use protos::wire::smartbftprotos::Message;
use protos::wire::smartbftprotos::message::Content;

use crate::bft::fields::has_fields_up_to;
use crate::bft::outline::{Outline, OutlineError};

/// Messages with more fields than this are not decoded for logging.
const PARTS_MAX: usize = 1024;

/// Truncates a digest to the length of a valid one.
fn truncated(digest: &str) -> String {
    digest.chars().take(64).collect()
}

/// Summarizes a message in one line, without proposals and signatures.
pub(super) fn describe(payload: &Bytes) -> String {
    let has_too_many = match Outline::read(payload) {
        Ok(Outline { content, .. }) => {
            content.is_some_and(|(_, content)| !has_fields_up_to(PARTS_MAX, &content))
        }
        Err(error) => matches!(error, OutlineError::TooManyFields),
    };
    if has_too_many {
        return "<too many fields>".to_owned();
    }
    let Ok(Some(content)) = Message::decode(payload.clone()).map(|message| message.content) else {
        return "<unreadable>".to_owned();
    };
    let vote =
        |kind, view, seq, digest| format!("{kind}:{{view:{view} seq:{seq} digest:{:?}}}", truncated(digest));
    match &content {
        Content::PrePrepare(message) => {
            let bytes = message.proposal.as_ref().map_or(0, |one| one.payload.len());
            let (view, seq) = (message.view, message.seq);
            format!("<PrePrepare with view: {view}, seq: {seq}, payload of {bytes} bytes>")
        }
        Content::Prepare(message) => vote("prepare", message.view, message.seq, &message.digest),
        Content::Commit(message) => vote("commit", message.view, message.seq, &message.digest),
        Content::ViewChange(message) => format!("view_change:{{next_view:{}}}", message.next_view),
        Content::ViewData(message) => format!("view_data:{{signer:{}}}", message.signer),
        Content::NewView(message) => {
            format!("< NewView with {} view data >", message.signed_view_data.len())
        }
        Content::HeartBeat(message) => {
            format!("<HeartBeat with view: {}, seq: {}>", message.view, message.seq)
        }
        Content::HeartBeatResponse(message) => format!("heart_beat_response:{{view:{}}}", message.view),
        Content::StateTransferRequest(_) => "state_transfer_request:{}".to_owned(),
        Content::StateTransferResponse(message) => {
            let (view, sequence) = (message.view_num, message.sequence);
            format!("state_transfer_response:{{view_num:{view} sequence:{sequence}}}")
        }
    }
}
