//! No honest leader proposes a request that is in an earlier block, however old, unless a client has resubmitted it.
//!
//! Source: `docs/spec/bft.md` §3.2.

use std::collections::{BTreeMap, BTreeSet};

use consensus::bft::request::RequestId;
use protos::{BlockNumber, Height};

use crate::invariants::Violation;

#[derive(Debug, Default)]
pub struct OrderedOnce {
    first_blocks: BTreeMap<RequestId, BlockNumber>,
    resubmitted: BTreeSet<RequestId>,
}

impl OrderedOnce {
    pub fn written(&mut self, number: BlockNumber, requests: &[RequestId]) {
        for request in requests {
            self.first_blocks.entry(*request).or_insert(number);
        }
    }

    /// Records a client's copy. It is a resubmission if it was sent after the request's block. A copy without a height is
    /// sent when it arrives.
    pub fn submitted(&mut self, request: RequestId, stated: Option<Height>) {
        let is_earlier = |number: &BlockNumber| stated.is_none_or(|height| number.0 < height.0);
        if self.first_blocks.get(&request).is_some_and(is_earlier) {
            self.resubmitted.insert(request);
        }
    }

    pub fn proposed(
        &self,
        node: usize,
        number: BlockNumber,
        requests: &[RequestId],
    ) -> Result<(), Violation> {
        let sent_once = requests
            .iter()
            .filter(|request| !self.resubmitted.contains(request));
        let mut blocks = sent_once.filter_map(|request| self.first_blocks.get(request));
        blocks.find(|first| **first < number).map_or(Ok(()), |first| {
            Err(format!(
                "ordered_once: node {node} proposes a request of block {first} for block {number}"
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_resubmission_permits_a_repeat() {
        let request = RequestId {
            client: [1; 32],
            id: [2; 32],
        };
        let mut once = OrderedOnce::default();
        once.written(BlockNumber(5), &[request]);
        for (height, is_permitted) in [(5, false), (6, true)] {
            once.submitted(request, Some(Height(height)));
            assert_eq!(once.proposed(0, BlockNumber(9), &[request]).is_ok(), is_permitted);
        }
    }
}
