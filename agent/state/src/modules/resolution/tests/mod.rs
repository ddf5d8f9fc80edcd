//! Votes, tallies and resolution outcomes: `docs/spec/services.md` §3.2, §3.5 and §3.6.

mod functions;
mod money;
mod releases;
mod voters;
mod votes;

use super::testing::vote;
use crate::interface::Code;
use crate::testing::Chain;
use crate::wire::resolution::Item;

const THREE: [(&str, u64); 3] = [("bank", 1), ("north", 1), ("south", 1)];

/// Two of the three voters vote for the item, which is enough to pass.
fn both(chain: &mut Chain, item: &Item) -> Vec<Code> {
    chain.send(["bank", "north"].map(|by| vote(by, 1, vec![item.clone()])).into())
}
