//! Connects to the orderers listed in the connection file.

use std::cmp::Reverse;
use std::fmt::Display;
use std::time::Duration;

use configtx::Bundle;
use configtx::validator::consenters::{entries, quorum};
use futures::future::join_all;
use sdk::ConnectionFile;
use sdk::blocks::{BlockSource, ReadError, Tip};
use sdk::connection::{Address, ConnectError, Connection, Target};
use sdk::deliver::DeliverService;
use sdk::envelope::EnvelopeSigner;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Wait;
use super::orderers::{is_pinned, sdk_client, with_failover_error};
use crate::Failure;

/// A node that does not respond within this time counts as stopped.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time without a response after which the next node is asked too.
const HEDGE_DELAY: Duration = Duration::from_secs(2);

pub(crate) struct ConnectedOrderer {
    /// Index in the connection file.
    pub(crate) index: usize,
    pub(crate) address: Address,
    pub(crate) connection: Connection,
    /// Whether no node, including this one, is currently ordering the channel.
    pub(crate) is_stale: bool,
    /// A height that covers all committed blocks, if a node is ordering the channel.
    ordered_height: Option<u64>,
}

impl ConnectedOrderer {
    /// Fails with the status of an incomplete result unless the blocks below `height` include all that were committed
    /// when this node was chosen. `result` describes what the command has found in them.
    pub(crate) fn require_complete(&self, height: u64, result: impl Display) -> Result<(), Failure> {
        if self.ordered_height.is_some_and(|ordered| ordered <= height) {
            return Ok(());
        }
        Err(Failure::incomplete(format!(
            "{result}, but there may be newer blocks: no node that orders the channel has delivered its newest block"
        ))
        .hint("check the nodes with ordain status, and repeat the command when a quorum of them is reachable"))
    }

    /// Prepares [`require_complete`](Self::require_complete) on a BFT channel, where a member also delivers while it
    /// lags or has no quorum. Prefers a member that has all committed blocks, unless the command line names the node.
    pub(crate) async fn confirm(mut self, source: &BlockSource, file: &ConnectionFile) -> Self {
        let config = sdk_client(file).ok().and_then(|client| client.starting_config());
        let Some(config) = config.filter(|config| config.orderer().is_bft() && !is_pinned()) else {
            return self;
        };
        let tip = async |node| {
            let tip = timeout(RESPONSE_TIMEOUT, source.tip(node)).await.ok()?.ok()?;
            tip.is_fresh.then_some((tip.height, node))
        };
        let tips: Vec<_> = join_all(source.nodes_from(0).map(tip))
            .await
            .into_iter()
            .flatten()
            .collect();
        let witness = witness(tips.clone(), &config);
        if let Some((needed, node)) = witness
            && !tips
                .iter()
                .any(|(height, node)| *node == self.index && *height >= needed)
        {
            source.prefer(node);
        }
        self.ordered_height = witness.map(|(height, _)| height);
        self
    }
}

/// Returns the lowest of the heights and nodes in `tips` that must have every committed block. A quorum has each such
/// block, but may include all members that are not in `tips`.
fn witness(mut tips: Vec<(u64, usize)>, config: &Bundle) -> Option<(u64, usize)> {
    tips.sort_unstable();
    tips.get(entries(config).len().saturating_sub(quorum(config)))
        .copied()
}

/// Starts each request when the previous one has ended or is slow, until a response `is_final`. Returns the responses
/// with the indexes of their requests, in that order.
pub(crate) async fn in_turn<T: Send + 'static>(
    requests: impl Iterator<Item = impl Future<Output = T> + Send + 'static>,
    is_final: impl Fn(&T) -> bool,
) -> Vec<(usize, T)> {
    let mut requests = requests.enumerate();
    let mut pending = JoinSet::new();
    let mut responses = Vec::new();
    while !responses.last().is_some_and(|(_, response)| is_final(response)) {
        if let Some((index, request)) = requests.next() {
            pending.spawn(async move { (index, request.await) });
        }
        match timeout(HEDGE_DELAY, pending.join_next()).await {
            Ok(Some(response)) => responses.extend(response.ok()),
            Ok(None) => break,
            Err(_) => {}
        }
    }
    responses.sort_by_key(|(index, _)| *index);
    responses
}

/// The state of a connected node, from the least to the most preferred.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum NodeState {
    Silent,
    LacksChannel,
    /// The next request reports the reason.
    Rejects,
    Delivers(Tip),
}

async fn probe(source: BlockSource, node: usize) -> Result<(NodeState, Connection), ConnectError> {
    let connection = source.connect(node).await?;
    let state = match source.tip(node).await {
        Ok(tip) => NodeState::Delivers(tip),
        Err(ReadError::Connect(error)) => return Err(error),
        Err(error) if error.is_not_found() => NodeState::LacksChannel,
        Err(error) if error.is_transient() => NodeState::Silent,
        Err(_) => NodeState::Rejects,
    };
    Ok((state, connection))
}

/// Like [`connect_to_read`], but does not probe a single orderer, and accepts one without the channel.
pub(crate) async fn connect_to_write(
    targets: &[Target],
    signer: &EnvelopeSigner,
) -> Result<(usize, Connection), Failure> {
    if let [only] = targets {
        let what = format!("a response from {}", only.address);
        let connected = Wait::default().until(what, only.connect()).await?;
        return Ok((0, connected.map_err(|error| unreachable(vec![error]))?));
    }
    let source = BlockSource::new(targets, signer.clone(), DeliverService::Orderer);
    // The envelope may be the request that creates the channel.
    let (reached, _) = best_node(&source).await?;
    Ok((reached.index, reached.connection))
}

/// Connects to the orderer that [`choose`] finds.
pub(crate) async fn connect_to_read(
    targets: &[Target],
    signer: &EnvelopeSigner,
) -> Result<ConnectedOrderer, Failure> {
    choose(&BlockSource::new(
        targets,
        signer.clone(),
        DeliverService::Orderer,
    ))
    .await
}

/// Prefers the first node that is ordering the channel. Otherwise selects the node with the most blocks, and warns that
/// newer blocks may exist. Read from it with `best_effort`.
pub(crate) async fn choose(source: &BlockSource) -> Result<ConnectedOrderer, Failure> {
    let (reached, state) = best_node(source).await?;
    if state != NodeState::LacksChannel {
        return Ok(reached);
    }
    Err(Failure::new(format!(
        "no reachable node serves channel {}: {} responds with NOT_FOUND",
        source.channel(),
        reached.address
    ))
    .hint(
        "check the channel name with ordain channel list. A node serves a channel only as a consenter, \
         so not before its organisation is admitted or after it is removed",
    ))
}

async fn best_node(source: &BlockSource) -> Result<(ConnectedOrderer, NodeState), Failure> {
    let names: Vec<String> = source
        .nodes_from(0)
        .map(|node| source.address(node).to_string())
        .collect();
    let probes = source.nodes_from(0).map(|node| probe(source.clone(), node));
    let survey = in_turn(
        probes,
        |probed| matches!(probed, Ok((NodeState::Delivers(tip), _)) if tip.is_fresh),
    );
    let what = format!("a response from {}", names.join(" or "));
    let mut connected = Vec::new();
    let mut errors = Vec::new();
    let mut asked = 0;
    for (node, probed) in Wait::default().until(what, survey).await? {
        asked = node + 1;
        match probed {
            Ok((state, connection)) => connected.push((state, node, connection)),
            Err(error) => errors.push(error),
        }
    }
    let skipped = (0..asked).filter(|node| connected.iter().all(|(_, other, _)| other != node));
    let skipped: Vec<_> = skipped.map(|node| names[node].as_str()).collect();
    let best = connected
        .into_iter()
        .max_by_key(|(state, node, _)| (*state, Reverse(*node)));
    let (condition, index, connection) = best.ok_or_else(|| unreachable(errors))?;
    source.prefer(index);
    let (address, channel) = (source.address(index), source.channel());
    if !skipped.is_empty() {
        cli::note!("cannot reach {}; using {address}", skipped.join(", "));
    }
    let stale = match condition {
        NodeState::Delivers(tip) if !tip.is_fresh => Some(tip),
        _ => None,
    };
    if let Some(number) = stale.map(|tip| tip.height.saturating_sub(1)) {
        cli::note!(
            "no node is currently ordering {channel}; {address} has blocks up to {number}, but there may be \
             newer blocks"
        );
    }
    let reached = ConnectedOrderer {
        index,
        address: address.clone(),
        connection,
        is_stale: stale.is_some(),
        ordered_height: match condition {
            NodeState::Delivers(tip) if tip.is_fresh => Some(tip.height),
            _ => None,
        },
    };
    Ok((reached, condition))
}

/// Returns the reachable orderers that have the channel of `signer` (at least one orderer), and reports the others. A
/// single orderer is not probed, because there is no alternative.
pub(crate) async fn reachable(
    targets: Vec<Target>,
    signer: Option<EnvelopeSigner>,
) -> Result<Vec<Target>, Failure> {
    let Some(signer) = signer.filter(|_| targets.len() > 1) else {
        return Ok(targets);
    };
    let source = BlockSource::new(&targets, signer, DeliverService::Orderer);
    let mut good = Vec::new();
    let mut useless = Vec::new();
    let mut errors = Vec::new();
    for (node, target) in targets.into_iter().enumerate() {
        match probe(source.clone(), node).await {
            Ok((NodeState::Silent | NodeState::LacksChannel, _)) => useless.push(target),
            Ok(_) => good.push(target),
            Err(error) => errors.push(error),
        }
    }
    if good.is_empty() {
        // The next request reports the reason.
        good = std::mem::take(&mut useless);
    }
    if good.is_empty() {
        return Err(unreachable(errors));
    }
    for target in useless {
        cli::note!("not used: {} does not serve {}", target.address, source.channel());
    }
    for error in errors {
        cli::note!("not used: {error}");
    }
    Ok(good)
}

/// Builds the failure reported when no orderer is reachable. It leads with the first error, which concerns the
/// preferred node.
pub(crate) fn unreachable<E: Display + Into<Failure>>(errors: Vec<E>) -> Failure {
    let mut errors = errors.into_iter();
    let Some(first) = errors.next() else {
        return Failure::usage("no node specified");
    };
    let others: Vec<String> = errors.map(|error| format!("; {error}")).collect();
    with_failover_error(first.into().append(&others.concat()))
}
