//! Prints a line for each acknowledged envelope.

use std::fmt;

use serde::Serialize;

use crate::{Failure, output};

#[derive(Debug, Serialize)]
struct AckLine {
    /// Zero-based index of the envelope in the input.
    index: u64,
    #[serde(flatten)]
    name: EnvelopeName,
    #[serde(skip_serializing_if = "Option::is_none")]
    position: Option<Position>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum EnvelopeName {
    TxId(String),
    File(String),
}

impl fmt::Display for EnvelopeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::TxId(name) | Self::File(name)) = self;
        f.write_str(name)
    }
}

#[derive(Clone, Copy, Debug, Serialize)]
pub(super) struct Position {
    block: u64,
    index: usize,
}

impl From<sdk::Receipt> for Position {
    fn from(sdk::Receipt { block, index, .. }: sdk::Receipt) -> Self {
        Self { block, index }
    }
}

impl From<protos::idempotent::Position> for Position {
    fn from(position: protos::idempotent::Position) -> Self {
        Self {
            block: position.block.0,
            index: position.index as usize,
        }
    }
}

pub(super) struct Report {
    json: bool,
    pub(super) has_positions: bool,
    acknowledged: u64,
}

impl Report {
    pub(super) fn new(json: bool, has_positions: bool) -> Self {
        Self {
            json,
            has_positions,
            acknowledged: 0,
        }
    }

    /// The number of acknowledged envelopes, which is the index of the next one.
    pub(super) fn acknowledged(&self) -> u64 {
        self.acknowledged
    }

    pub(super) fn acknowledge(
        &mut self,
        name: EnvelopeName,
        position: Option<Position>,
    ) -> Result<(), Failure> {
        let index = self.acknowledged;
        let position = if self.has_positions { position } else { None };
        self.acknowledged += 1;
        if self.json {
            return output::json(&AckLine {
                index,
                name,
                position,
            });
        }
        match position {
            Some(Position { block, index }) => output::line(format_args!("{name} {block} {index}")),
            None => output::line(name),
        }
    }
}
