//! No proposal repeats a request, and no honest leader proposes a request that it knows to be in a block.
//!
//! A leader knows the requests in the blocks that it has received since its start, within the duplicate window. Byzantine leaders may propose such
//! requests, and members still vote for them. Source: `docs/spec/bft.md` §3.2, §3.4.

use std::collections::{BTreeMap, BTreeSet};

use consensus::bft::request::RequestId;
use protos::BlockNumber;

use crate::invariants::Violation;
use crate::kernel::Run;

/// The requests in the blocks that each run of a node has received, with the newest such block.
#[derive(Debug, Default)]
pub struct Requests(BTreeMap<Run, BTreeMap<RequestId, BlockNumber>>);

impl Requests {
    /// Records a new block written by a run.
    pub fn written(
        &mut self,
        run: Run,
        number: BlockNumber,
        requests: &[RequestId],
    ) -> Result<(), Violation> {
        once(requests).map_err(|error| format!("requests: node {} takes a block with {error}", run.node))?;
        let known = self.0.entry(run).or_default();
        known.extend(requests.iter().map(|request| (*request, number)));
        Ok(())
    }

    /// Checks the requests that an honest leader proposes. `window` is the oldest block that it must remember.
    pub fn proposed(&self, run: Run, window: BlockNumber, requests: &[RequestId]) -> Result<(), Violation> {
        let node = run.node;
        once(requests).map_err(|error| format!("requests: node {node} proposes {error}"))?;
        let known = self.0.get(&run);
        let again = requests
            .iter()
            .find(|request| known.and_then(|known| known.get(request)) >= Some(&window));
        again.map_or(Ok(()), |request| {
            Err(format!(
                "requests: node {node} proposes {request:?}, which is in a block that it has"
            ))
        })
    }
}

fn once(requests: &[RequestId]) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    let twice = requests.iter().find(|request| !seen.insert(**request));
    twice.map_or(Ok(()), |request| Err(format!("{request:?} twice")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_request_is_reported() {
        let run = |number| Run { node: 2, number };
        let request = |byte| RequestId {
            client: [1; 32],
            id: [byte; 32],
        };
        let (mut requests, block) = (Requests::default(), BlockNumber(5));
        assert!(
            requests
                .proposed(run(1), block, &[request(1), request(1)])
                .is_err()
        );
        requests
            .written(run(1), block, &[request(1), request(2)])
            .unwrap();
        assert!(
            requests
                .proposed(run(1), block, &[request(3), request(2)])
                .is_err()
        );
        requests.proposed(run(1), block, &[request(3)]).unwrap();
        requests.proposed(run(1), block.next(), &[request(2)]).unwrap();
        requests.proposed(run(2), block, &[request(2)]).unwrap();
    }
}
