//! The plan file: JSON, with binary data in base64.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use client::config_change::facts::plain;
use client::config_update::UpdateEnvelope;
use configtx::limits::UPDATE_SIGNATURES_MAX;
use protos::ChannelId;
use serde::{Deserialize, Serialize};

use super::new_channel::{Approval, NewChannel};
use super::{Plan, Sequence};
use crate::config::file;
use crate::{Failure, output};

#[derive(Serialize, Deserialize)]
#[serde(tag = "plan", deny_unknown_fields)]
enum Stored {
    /// Each step is the content of an update file.
    #[serde(rename = "updates/1")]
    Updates { steps: Vec<String> },
    /// Each signature follows its serialized identity.
    #[serde(rename = "channel/1")]
    NewChannel {
        from: String,
        genesis: String,
        signatures: Vec<[String; 2]>,
    },
}

/// The field that distinguishes a plan from other JSON files.
#[derive(Deserialize)]
struct Tag {
    plan: Option<String>,
}

/// Also recognises a plan that is no longer valid JSON, such as a truncated copy.
fn is_plan(content: &[u8]) -> bool {
    match serde_json::from_slice::<Tag>(content) {
        Ok(tag) => tag.plan.is_some(),
        Err(_) => std::str::from_utf8(content)
            .is_ok_and(|text| text.trim_start().starts_with('{') && text.contains("\"plan\"")),
    }
}

impl Plan {
    /// Parses `content`, which was read from `path`. Returns `None` for another kind of file.
    pub(in crate::config) fn parse(path: &Path, content: &[u8]) -> Result<Option<Self>, Failure> {
        if !is_plan(content) {
            return Ok(None);
        }
        Self::decode(content).map(Some).map_err(|cause| {
            Failure::new(format!(
                "{} is not a valid plan: {}",
                path.display(),
                plain(&cause.to_string())
            ))
            .hint("ask its author for a new copy, written by this version of ordain")
        })
    }

    fn decode(content: &[u8]) -> Result<Self, Failure> {
        match input::json::parse(&input::text::decode(content)?)? {
            Stored::Updates { steps } => {
                let updates = steps
                    .iter()
                    .map(|step| Ok(UpdateEnvelope::from_bytes(binary(step)?)?));
                Sequence::by_channel(updates.collect::<Result<_, Failure>>()?).map(Self::Updates)
            }
            Stored::NewChannel {
                from,
                genesis,
                signatures,
            } => {
                if signatures.len() > UPDATE_SIGNATURES_MAX {
                    return Err(Failure::new(format!(
                        "it has more than {UPDATE_SIGNATURES_MAX} signatures"
                    )));
                }
                let mut channel = NewChannel::new(ChannelId::parse(&from)?, binary(&genesis)?)?;
                for [identity, signature] in &signatures {
                    channel.approvals.push(Approval {
                        identity: binary(identity)?,
                        signature: binary(signature)?,
                    });
                }
                Ok(Self::NewChannel(Box::new(channel)))
            }
        }
    }

    pub(super) fn write(&self, path: &Path) -> Result<(), Failure> {
        let stored = match self {
            Self::Updates(sequences) => {
                let updates = sequences.iter().flat_map(|sequence| &sequence.updates);
                Stored::Updates {
                    steps: updates.map(|update| STANDARD.encode(update.unsigned())).collect(),
                }
            }
            Self::NewChannel(channel) => {
                let encode =
                    |one: &Approval| [STANDARD.encode(&one.identity), STANDARD.encode(&one.signature)];
                Stored::NewChannel {
                    from: channel.from.to_string(),
                    genesis: STANDARD.encode(channel.genesis.bytes()),
                    signatures: channel.approvals.iter().map(encode).collect(),
                }
            }
        };
        file::write(path, &serde_json::to_vec_pretty(&stored)?)?;
        output::step(format_args!("written to {}", path.display()))
    }
}

fn binary(text: &str) -> Result<Bytes, Failure> {
    Ok(STANDARD.decode(text).map_err(Failure::new)?.into())
}
