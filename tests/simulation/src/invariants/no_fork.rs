//! All nodes have the same header, data and consenter metadata for each block number.
//!
//! Source: Raft's state machine safety, and `docs/spec/wire.md` §8 for the metadata.

use protos::BlockNumber;
use protos::block::{Hash, header_hash, orderer_metadata};
use protos::wire::common::Block;

use super::Violation;

/// The first version of each block that any node wrote.
#[derive(Debug, Default)]
pub struct NoFork(Vec<Written>);

/// A block and the nodes that wrote it.
#[derive(Debug)]
pub struct Written {
    /// The full block, with data and metadata.
    pub block: Block,
    hash: Hash,
    nodes: Vec<usize>,
}

impl NoFork {
    /// Records that `node` has written `block`.
    pub fn written(&mut self, node: usize, block: &Block) -> Result<(), Violation> {
        let header = block.header.as_ref().ok_or("no_fork: a block without header")?;
        let number = usize::try_from(header.number).unwrap_or(usize::MAX);
        let hash = header_hash(header);
        if number == self.0.len() {
            let block = block.clone();
            let nodes = vec![node];
            self.0.push(Written { block, hash, nodes });
            return Ok(());
        }
        let known = self.0.get_mut(number).ok_or_else(|| {
            format!("no_fork: node {node} wrote block {number}, but no node wrote its predecessor")
        })?;
        let first = known.nodes[0];
        let differs = |part| {
            Err(format!(
                "no_fork: block {number} of node {node} differs in its {part} from the block of node {first}"
            ))
        };
        if known.hash != hash {
            return differs("header");
        }
        if known.block.data != block.data {
            return differs("data");
        }
        if consenter_metadata(&known.block) != consenter_metadata(block) {
            return differs("consenter metadata");
        }
        known.nodes.push(node);
        Ok(())
    }

    /// Whether one of `nodes` has written a block that contains `entry`.
    pub fn is_written_by(&self, nodes: &[usize], entry: &bytes::Bytes) -> bool {
        self.0.iter().rev().any(|written| {
            written.block.data.iter().any(|data| data.data.contains(entry))
                && written.nodes.iter().any(|node| nodes.contains(node))
        })
    }

    /// The number of the newest block that one of `nodes` has written.
    pub fn newest_of(&self, nodes: &[usize]) -> Option<usize> {
        let is_written = |written: &Written| written.nodes.iter().any(|node| nodes.contains(node));
        self.0.iter().rposition(is_written)
    }

    pub fn chain(&self) -> impl ExactSizeIterator<Item = &Block> {
        self.0.iter().map(|written| &written.block)
    }

    pub fn get(&self, number: BlockNumber) -> Option<&Block> {
        let written = self.0.get(usize::try_from(number.0).ok()?)?;
        Some(&written.block)
    }
}

fn consenter_metadata(block: &Block) -> Option<bytes::Bytes> {
    let found = orderer_metadata(block).ok()??;
    Some(found.consenter_metadata)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protos::block::next;

    use super::*;

    #[test]
    fn different_block_with_same_number_is_a_fork() {
        let block = |text: &'static str| {
            next(
                BlockNumber(0),
                &[0; 32],
                vec![Bytes::from_static(text.as_bytes())],
            )
        };
        let mut no_fork = NoFork::default();
        no_fork.written(0, &block("a")).unwrap();
        no_fork.written(1, &block("a")).unwrap();
        let error = no_fork.written(2, &block("b")).unwrap_err();
        assert_eq!(
            error,
            "no_fork: block 0 of node 2 differs in its header from the block of node 0"
        );
        let mut forged = block("a");
        forged.data = block("b").data;
        assert!(no_fork.written(2, &forged).unwrap_err().contains("its data"));
    }
}
