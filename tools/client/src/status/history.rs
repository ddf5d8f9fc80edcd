//! Compares the blocks of nodes, because nodes at equal heights can still have forked.
//!
//! Each node reports the hash of its newest block. The corresponding blocks are fetched from the highest node and
//! compared. Only on a mismatch are more blocks fetched, to find the first difference.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream;
use node_api::readiness::{Reason, ReasonCode};
use protos::ChannelId;
use protos::block::Hash;
use sdk::participation::BlockChoice;

use super::{NodeAccess, NodeStatus};

/// Time limit for a comparison.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum number of concurrent comparisons.
const CONCURRENT_MAX: usize = 16;

/// One node's copy of a channel.
#[derive(Clone, Copy)]
struct Holder<'a> {
    node: usize,
    access: &'a NodeAccess,
    height: u64,
    newest_hash: Option<Hash>,
}

/// A channel, the node on which it has the greatest height, and another node to compare with.
type Pair<'a> = (ChannelId, Holder<'a>, Holder<'a>);

/// Two nodes with different blocks.
struct Difference {
    channel: String,
    nodes: [usize; 2],
    message: String,
}

/// Compares the nodes' blocks, and adds a problem to both nodes of each pair whose blocks differ.
pub(super) async fn compare(access: &[NodeAccess], nodes: &mut [NodeStatus]) {
    // Collect the futures first: a closure in the stream would prevent this future from being spawned as a task.
    let comparing: Vec<_> = pairs(access, nodes).into_iter().map(compare_pair).collect();
    let found: Vec<Difference> = stream::iter(comparing)
        .buffer_unordered(CONCURRENT_MAX)
        .filter_map(std::future::ready)
        .collect()
        .await;
    for Difference {
        channel,
        nodes: affected,
        message,
    } in found
    {
        for node_name in affected {
            let reason = Reason::blocking(ReasonCode::TwoHistories, message.as_str());
            nodes[node_name].add_problem(&channel, reason);
        }
    }
}

async fn compare_pair((channel, highest, other): Pair<'_>) -> Option<Difference> {
    let compared = tokio::time::timeout(COMPARE_TIMEOUT, difference(&channel, highest, other)).await;
    Some(Difference {
        message: compared.ok()??,
        channel: channel.to_string(),
        nodes: [highest.node, other.node],
    })
}

/// Pairs each node with the node that has the greatest height in the same channel.
fn pairs<'a>(access: &'a [NodeAccess], nodes: &[NodeStatus]) -> Vec<Pair<'a>> {
    let mut holders: BTreeMap<ChannelId, Vec<Holder<'a>>> = BTreeMap::new();
    for (node, (access, status)) in access.iter().zip(nodes).enumerate() {
        for channel in &status.channels {
            let height = channel.report.info.height;
            if let (Ok(id), true) = (ChannelId::parse(&channel.report.info.name), height > 0) {
                holders.entry(id).or_default().push(Holder {
                    node,
                    access,
                    height,
                    newest_hash: channel.report.newest_hash(),
                });
            }
        }
    }
    let mut pairs = Vec::new();
    for (channel, mut holders) in holders {
        holders.sort_by_key(|holder| std::cmp::Reverse(holder.height));
        if let [highest, others @ ..] = &holders[..] {
            pairs.extend(others.iter().map(|other| (channel.clone(), *highest, *other)));
        }
    }
    pairs
}

/// Describes the difference. Returns `None` if there is none or it cannot be determined.
async fn difference(channel: &ChannelId, highest: Holder<'_>, other: Holder<'_>) -> Option<String> {
    let newest = other.height - 1;
    if !differs(channel, highest, other, newest).await? {
        return None;
    }
    let first = first_difference(channel, highest, other, newest).await;
    let (one, other) = (&highest.access.name, &other.access.name);
    Some(match first {
        Some(number) => format!(
            "the channel has two histories: block {number} is the first block that differs between {one} and {other}"
        ),
        None => format!("the channel has two histories: block {newest} differs between {one} and {other}"),
    })
}

async fn first_difference(
    channel: &ChannelId,
    one: Holder<'_>,
    other: Holder<'_>,
    newest: u64,
) -> Option<u64> {
    // Invariant: all blocks below `same` match, and block `different` does not.
    let (mut same, mut different) = (0, newest);
    while same < different {
        let middle = same + (different - same) / 2;
        if differs(channel, one, other, middle).await? {
            different = middle;
        } else {
            same = middle + 1;
        }
    }
    Some(different)
}

async fn differs(channel: &ChannelId, one: Holder<'_>, other: Holder<'_>, number: u64) -> Option<bool> {
    Some(one.hash(channel, number).await? != other.hash(channel, number).await?)
}

impl Holder<'_> {
    async fn hash(&self, channel: &ChannelId, number: u64) -> Option<Hash> {
        let newest = self.newest_hash.filter(|_| number + 1 == self.height);
        if newest.is_some() {
            return newest;
        }
        let admin = self.access.admin.as_ref()?;
        let block = admin.block(channel, BlockChoice::Number(number)).await.ok()?;
        Some(*block.hash())
    }
}
