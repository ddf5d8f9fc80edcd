//! The moves that the operator has requested. The connection file alone cannot show them, because it may list another
//! way to the same node, such as a forwarded port.

use std::path::PathBuf;

use devnet::network::is_local;
use sdk::connection::Address;
use serde::{Deserialize, Serialize};

use super::Directory;
use super::slots::update;
use crate::connect::{includes, is_same_address};
use crate::{Failure, files};

/// Holds a node's last [`Move`], in its directory below `crypto`.
const RECORD: &str = "move.json";

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Move {
    /// The node's earlier addresses in the connection file. A corrected move has several.
    pub(crate) from: Vec<String>,
    pub(crate) to: String,
    /// The connection file has only the old entry, without a record of the move. `from` then has all entries without an admin listener.
    #[serde(skip)]
    pub(crate) is_inferred: bool,
}

impl Directory {
    /// Returns the moves to the nodes' current addresses, whether or not the channels have them.
    pub(crate) fn moves(&self) -> Result<Vec<Move>, Failure> {
        let mut moves = Vec::new();
        for (name, address) in self.nodes()? {
            let found = self
                .recorded_move(name)?
                .or_else(|| self.inferred_move(name, &address));
            moves.extend(found.filter(|one| is_same_address(&one.to, &address.to_string())));
        }
        Ok(moves)
    }

    pub(crate) fn record_move(&self, name: &str, old: &Address, new: &Address) -> Result<(), Failure> {
        let mut from = self
            .recorded_move(name)?
            .map_or_else(Vec::new, |earlier| self.leftovers(&earlier));
        from.push(old.to_string());
        let record = Move {
            from,
            to: new.to_string(),
            is_inferred: false,
        };
        update(
            &self.paths.node(name).join(RECORD),
            &serde_json::to_string(&record)?,
        )
        .map(drop)
    }

    /// Returns the earlier addresses that the connection file still lists, which it does until a move is confirmed.
    pub(crate) fn leftovers(&self, moved: &Move) -> Vec<String> {
        let mut entries = self.entries_without_admin();
        entries.retain(|entry| includes(&moved.from, entry));
        entries
    }

    /// Returns the directory that is copied to the node's machine.
    pub(crate) fn node_folder(&self, name: &str) -> PathBuf {
        self.root.join(name.split('.').next().unwrap_or(name))
    }

    fn recorded_move(&self, name: &str) -> Result<Option<Move>, Failure> {
        let file = self.paths.node(name).join(RECORD);
        if !file.exists() {
            return Ok(None);
        }
        input::json::parse(&files::read_text(&file)?).map_err(|error| {
            Failure::new(format!("cannot parse {}: {error}", file.display()))
                .hint("delete the file; ordain config update-member --add completes a pending move")
        })
    }

    /// Infers a move that has no record, if the node's settings have the port of `address`. The connection file is not
    /// enough, because `config fetch --refresh` adds the same entries beside forwarded ports.
    fn inferred_move(&self, name: &str, address: &Address) -> Option<Move> {
        if !self.listens_on(name, address.port()) {
            return None;
        }
        let mut from = self.entries_without_admin();
        from.retain(|old| !is_local(address) || old.parse().is_ok_and(|old| is_local(&old)));
        Some(Move {
            from,
            to: address.to_string(),
            is_inferred: true,
        })
    }

    fn entries_without_admin(&self) -> Vec<String> {
        let entries = self
            .connection
            .orderers
            .iter()
            .filter(|node| node.admin.is_none());
        entries.map(|node| node.address.clone()).collect()
    }
}
