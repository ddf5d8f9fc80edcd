//! The records that a member logs before it sends messages that depend on them (`docs/spec/bft.md` §3.11).

use bytes::Bytes;
use prost::Message;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::saved_message::Content as Saved;
use protos::wire::smartbftprotos::{self, Commit, PrePrepare, Prepare, ProposedRecord, SavedMessage};
use protos::wire::smartbftprotos::{ViewChange, ViewMetadata};

/// An entry in a member's log. Serialized as `smartbftprotos.SavedMessage`.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// The member has accepted a proposal, and votes for it.
    Proposed {
        pre_prepare: PrePrepare,
        prepare: Prepare,
    },
    /// A quorum has prepared the proposal, and this member is locked on it.
    Commit(Commit),
    /// The member has entered a view after this sequence.
    NewView(ViewMetadata),
    /// The member has left the view with this number.
    ViewChange { next_view: u64 },
}

/// The reason why a log entry is not a valid record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRecord {
    #[error("cannot decode record: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("record has an unknown type or no content")]
    Incomplete,
}

impl Record {
    pub fn encode(&self) -> Bytes {
        let content = match self.clone() {
            Self::Proposed { pre_prepare, prepare } => Saved::ProposedRecord(ProposedRecord {
                pre_prepare: Some(pre_prepare),
                prepare: Some(prepare),
            }),
            Self::Commit(commit) => Saved::Commit(smartbftprotos::Message {
                content: Some(Content::Commit(commit)),
            }),
            Self::NewView(metadata) => Saved::NewView(metadata),
            Self::ViewChange { next_view } => Saved::ViewChange(ViewChange {
                next_view,
                ..ViewChange::default()
            }),
        };
        let record = SavedMessage {
            content: Some(content),
        };
        record.encode_to_vec().into()
    }

    /// Byte fields share the memory of `data`.
    pub fn decode(data: &Bytes) -> Result<Self, BadRecord> {
        let content = SavedMessage::decode(data.clone())?.content;
        Ok(match content.ok_or(BadRecord::Incomplete)? {
            Saved::ProposedRecord(ProposedRecord {
                pre_prepare: Some(pre_prepare),
                prepare: Some(prepare),
            }) => Self::Proposed { pre_prepare, prepare },
            Saved::Commit(smartbftprotos::Message {
                content: Some(Content::Commit(commit)),
            }) => Self::Commit(commit),
            Saved::NewView(metadata) => Self::NewView(metadata),
            Saved::ViewChange(ViewChange { next_view, .. }) => Self::ViewChange { next_view },
            Saved::ProposedRecord(_) | Saved::Commit(_) => return Err(BadRecord::Incomplete),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_without_content_are_rejected() {
        let proposed = Record::Proposed {
            pre_prepare: PrePrepare {
                view: 1,
                proposal: Some(smartbftprotos::Proposal {
                    payload: Bytes::from_static(b"payload"),
                    ..smartbftprotos::Proposal::default()
                }),
                ..PrePrepare::default()
            },
            prepare: Prepare {
                digest: "ab".to_owned(),
                ..Prepare::default()
            },
        };
        assert_eq!(Record::decode(&proposed.encode()), Ok(proposed));
        let cases: [(&'static [u8], &str); 3] = [
            (&[], "nothing"),
            (&[0x0a, 0], "no proposal"),
            (&[0x12, 0], "no commit"),
        ];
        for (incomplete, what) in cases {
            let found = Record::decode(&Bytes::from_static(incomplete));
            assert_eq!(found, Err(BadRecord::Incomplete), "{what}");
        }
        assert!(matches!(
            Record::decode(&Bytes::from_static(&[0x0a])),
            Err(BadRecord::Decode(_))
        ));
    }
}
