//! Connects to the orderers listed in the connection file.

use std::fmt::Display;

use client::connection::{self, Address, ConnectError, Connection, Target};
use client::deliver::DeliverService;
use client::envelope::EnvelopeSigner;
use sdk::blocks::{BlockSource, Tip};

use super::Wait;
use crate::Failure;

pub(crate) struct ConnectedOrderer {
    /// Index in the connection file.
    pub(crate) index: usize,
    pub(crate) address: Address,
    pub(crate) connection: Connection,
    /// Whether no node, including this one, is currently ordering the channel.
    pub(crate) is_stale: bool,
}

/// Connects to the first reachable orderer. Prints its address unless it is the first orderer in the list.
pub(crate) async fn connect(targets: &[Target]) -> Result<ConnectedOrderer, Failure> {
    let names: Vec<String> = targets.iter().map(|target| target.address.to_string()).collect();
    let what = format!("a response from {}", names.join(" or "));
    let connecting = connection::connect_first(targets);
    let (index, connection) = Wait::default()
        .until(what, connecting)
        .await?
        .map_err(unreachable)?;
    if index > 0 {
        eprintln!(
            "cannot reach {}; using {}",
            names[..index].join(", "),
            names[index]
        );
    }
    Ok(ConnectedOrderer {
        index,
        address: targets[index].address.clone(),
        connection,
        is_stale: false,
    })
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
    let names: Vec<String> = source
        .nodes_from(0)
        .map(|node| source.address(node).to_string())
        .collect();
    let (mut errors, mut skipped) = (Vec::<ConnectError>::new(), Vec::new());
    let survey = async {
        let mut best: Option<(Option<Tip>, usize, Connection)> = None;
        for node in source.nodes_from(0) {
            let connection = match source.connect(node).await {
                Ok(connection) => connection,
                Err(error) => {
                    skipped.push(names[node].as_str());
                    errors.push(error);
                    continue;
                }
            };
            // A node that rejects the request is the last choice. The next request reports the reason.
            let tip = source.tip(node).await.ok();
            if best.as_ref().is_none_or(|(best, ..)| tip > *best) {
                best = Some((tip, node, connection));
            }
            if tip.is_some_and(|tip| tip.is_fresh) {
                break;
            }
        }
        best
    };
    let what = format!("a response from {}", names.join(" or "));
    let best = Wait::default().until(what, survey).await?;
    let (tip, index, connection) = best.ok_or_else(|| unreachable(errors))?;
    source.prefer(index);
    let (address, channel) = (source.address(index), source.channel());
    if !skipped.is_empty() {
        eprintln!("cannot reach {}; using {address}", skipped.join(", "));
    }
    let stale = tip.filter(|tip| !tip.is_fresh);
    if let Some(number) = stale.map(|tip| tip.height.saturating_sub(1)) {
        eprintln!(
            "no node is currently ordering {channel}; {address} has blocks up to {number}, but there may be \
             newer blocks"
        );
    }
    Ok(ConnectedOrderer {
        index,
        address: address.clone(),
        connection,
        is_stale: stale.is_some(),
    })
}

/// Returns the reachable orderers (at least one) and reports the others. A single orderer is not probed, because there
/// is no alternative.
pub(crate) async fn reachable(targets: Vec<Target>) -> Result<Vec<Target>, Failure> {
    if targets.len() == 1 {
        return Ok(targets);
    }
    let (mut good, mut errors) = (Vec::new(), Vec::new());
    for target in targets {
        match target.connect().await {
            Ok(_) => good.push(target),
            Err(error) => errors.push(error),
        }
    }
    if good.is_empty() {
        return Err(unreachable(errors));
    }
    for error in errors {
        eprintln!("not used: {error}");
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
    first.into().append(&others.concat())
}
