//! Reads and writes plan files. A plan of one step is that step's envelope.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use client::config_change::facts::plain;
use client::config_update::UpdateEnvelope;
use client::config_update::plan_file::StoredPlan;
use configtx::limits::UPDATE_SIGNATURES_MAX;
use protos::ChannelId;
use serde::Deserialize;

use super::new_channel::{Approval, NewChannel};
use super::sequence::is_step;
use super::{Plan, Sequence, folder};
use crate::config::file;
use crate::{Failure, output};

/// The content of a path that the operator has specified.
pub(crate) enum Document {
    Plan(Plan),
    Other(Bytes),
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
    /// Reads a plan's folder, or its file together with the signatures in the folder beside it.
    pub(crate) fn read(path: &Path) -> Result<Document, Failure> {
        if path.is_dir() {
            let sequences = Sequence::by_channel(folder::read(path)?);
            return Ok(Document::Plan(Self::Updates(
                sequences.map_err(|cause| cause.context(path.display()))?,
            )));
        }
        let content = file::read(path)?;
        let Some(mut plan) = Self::parse(path, &content)? else {
            return Ok(Document::Other(content));
        };
        if let (Self::Updates(sequences), Some(folder)) = (&mut plan, folder::of_plan(path)?) {
            folder::collect_signatures(&folder, sequences)?;
        }
        Ok(Document::Plan(plan))
    }

    fn parse(path: &Path, content: &Bytes) -> Result<Option<Self>, Failure> {
        if let Some(step) = UpdateEnvelope::from_bytes(content.clone()).ok().filter(is_step) {
            return Ok(Some(Self::Updates(Sequence::by_channel(vec![step])?)));
        }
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
            StoredPlan::Updates { steps } => {
                let updates = steps
                    .iter()
                    .map(|step| Ok(UpdateEnvelope::from_bytes(binary(step)?)?));
                Sequence::by_channel(updates.collect::<Result<_, Failure>>()?).map(Self::Updates)
            }
            StoredPlan::NewChannel {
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

    /// Writes the file, unless `path` is the plan's folder, and then the folder. `review` describes the steps.
    pub(crate) fn write(&self, path: &Path, review: &str) -> Result<(), Failure> {
        if !(path.is_dir() && matches!(self, Self::Updates(_))) {
            file::write(path, &self.encode()?)?;
        }
        if let Some(folder) = folder::of_plan(path)? {
            match self {
                Self::Updates(sequences) => folder::write_steps(&folder, sequences, review)?,
                Self::NewChannel(channel) => folder::write_channel(&folder, channel)?,
            }
            output::step(format_args!("files for Fabric's tools: {}", folder.display()))?;
        }
        output::step(format_args!("written to {}", path.display()))
    }

    fn encode(&self) -> Result<Bytes, Failure> {
        let stored = match self {
            Self::Updates(sequences) => {
                let updates: Vec<_> = sequences.iter().flat_map(|sequence| &sequence.updates).collect();
                if let [only] = updates[..]
                    && is_step(only)
                {
                    return Ok(only.unsigned());
                }
                StoredPlan::Updates {
                    steps: updates
                        .iter()
                        .map(|update| STANDARD.encode(update.unsigned()))
                        .collect(),
                }
            }
            Self::NewChannel(channel) => {
                let encode =
                    |one: &Approval| [STANDARD.encode(&one.identity), STANDARD.encode(&one.signature)];
                StoredPlan::NewChannel {
                    from: channel.from.to_string(),
                    genesis: STANDARD.encode(channel.genesis.bytes()),
                    signatures: channel.approvals.iter().map(encode).collect(),
                }
            }
        };
        Ok(serde_json::to_vec_pretty(&stored)?.into())
    }
}

fn binary(text: &str) -> Result<Bytes, Failure> {
    Ok(STANDARD.decode(text).map_err(Failure::new)?.into())
}
