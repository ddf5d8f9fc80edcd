//! Connects to orderers of the connection file.

use std::cmp::Reverse;
use std::fmt::Display;
use std::time::Duration;

use client::connection::{self, Address, ConnectError, Connection, Target};
use client::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use client::envelope::EnvelopeSigner;
use protos::BlockNumber;
use tokio::time::timeout;

use super::Wait;
use crate::Failure;

/// How long an orderer may take to name its newest block.
const NEWEST_BLOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// `SERVICE_UNAVAILABLE`: the orderer does not order the channel at the moment.
const UNAVAILABLE: i32 = 503;

pub(crate) struct ConnectedOrderer {
    /// Index in the connection file.
    pub(crate) place: usize,
    pub(crate) address: Address,
    pub(crate) connection: Connection,
    /// It does not order the channel that is to be read, nor does any other one.
    pub(crate) is_stale: bool,
}

/// Connects to the first orderer that can be reached. Prints which one, unless it is the first.
pub(crate) async fn connect(targets: &[Target]) -> Result<ConnectedOrderer, Failure> {
    let names: Vec<String> = targets.iter().map(|target| target.address.to_string()).collect();
    let what = format!("an answer from {}", names.join(" or "));
    let connecting = connection::connect_first(targets);
    let (place, connection) = Wait::default()
        .until(what, connecting)
        .await?
        .map_err(unreachable)?;
    if place > 0 {
        eprintln!(
            "cannot reach {}; using {}",
            names[..place].join(", "),
            names[place]
        );
    }
    Ok(ConnectedOrderer {
        place,
        address: targets[place].address.clone(),
        connection,
        is_stale: false,
    })
}

/// Connects to the first orderer that orders the channel. If none does, to the one with the most blocks, and prints that newer
/// ones may exist. Ask it with `best_effort`.
pub(crate) async fn connect_to_read(
    targets: &[Target],
    signer: &EnvelopeSigner,
) -> Result<ConnectedOrderer, Failure> {
    let names: Vec<String> = targets.iter().map(|target| target.address.to_string()).collect();
    let what = format!("an answer from {}", names.join(" or "));
    let found = Wait::default().until(what, survey(targets, signer)).await?;
    let ChosenOrderer {
        place,
        connection,
        newest,
        skipped,
    } = found.map_err(unreachable)?;
    let (address, channel) = (&targets[place].address, signer.channel());
    if !skipped.is_empty() {
        eprintln!("cannot reach {}; using {address}", skipped.join(", "));
    }
    if let TipStatus::Stale(number) = newest {
        eprintln!(
            "no node orders {channel} at the moment; {address} has the blocks up to {number}, and there may be newer ones"
        );
    }
    Ok(ConnectedOrderer {
        place,
        address: address.clone(),
        connection,
        is_stale: matches!(newest, TipStatus::Stale(_)),
    })
}

/// An orderer to read from.
struct ChosenOrderer {
    place: usize,
    connection: Connection,
    newest: TipStatus,
    /// The orderers that could not be reached.
    skipped: Vec<String>,
}

/// What an orderer says of its newest block, the least useful first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TipStatus {
    /// It does not say. The request that follows will tell why.
    Refused,
    /// It does not order the channel.
    Stale(BlockNumber),
    Fresh,
}

async fn survey(targets: &[Target], signer: &EnvelopeSigner) -> Result<ChosenOrderer, Vec<ConnectError>> {
    let (mut best, mut errors, mut skipped) = (None, Vec::new(), Vec::new());
    for (place, target) in targets.iter().enumerate() {
        let connection = match target.connect().await {
            Ok(connection) => connection,
            Err(error) => {
                skipped.push(target.address.to_string());
                errors.push(error);
                continue;
            }
        };
        let newest = newest(&connection, signer).await;
        let rank = (newest, Reverse(place));
        if best.as_ref().is_none_or(|(before, _)| rank > *before) {
            best = Some((rank, connection));
        }
        if newest == TipStatus::Fresh {
            break;
        }
    }
    let Some(((newest, Reverse(place)), connection)) = best else {
        return Err(errors);
    };
    Ok(ChosenOrderer {
        place,
        connection,
        newest,
        skipped,
    })
}

async fn newest(connection: &Connection, signer: &EnvelopeSigner) -> TipStatus {
    match newest_block(connection, signer, false).await {
        Ok(_) => TipStatus::Fresh,
        Err(Some(DeliverError::Refused { status: UNAVAILABLE })) => {
            let stale = newest_block(connection, signer, true).await;
            stale.map_or(TipStatus::Refused, TipStatus::Stale)
        }
        Err(_) => TipStatus::Refused,
    }
}

/// The error is none if there was no answer in time.
async fn newest_block(
    connection: &Connection,
    signer: &EnvelopeSigner,
    best_effort: bool,
) -> Result<BlockNumber, Option<DeliverError>> {
    let seek = Seek {
        headers_only: true,
        best_effort,
        ..Seek::one(Position::Newest)
    };
    let mut stream = DeliverStream::new(connection, signer.clone(), seek, Resume::NEVER);
    let Ok(answer) = timeout(NEWEST_BLOCK_TIMEOUT, stream.next()).await else {
        return Err(None);
    };
    answer?.map(|block| block.number()).ok_or(None)
}

/// The orderers that can be reached, at least one. Prints the others. A single orderer is not tried, as there is no
/// alternative.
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

/// The failure if no orderer can be reached. The first error comes first, since it concerns the preferred node.
pub(crate) fn unreachable<E: Display + Into<Failure>>(errors: Vec<E>) -> Failure {
    let mut errors = errors.into_iter();
    let Some(first) = errors.next() else {
        return Failure::usage("no node is given");
    };
    let others: Vec<String> = errors.map(|error| format!("; {error}")).collect();
    first.into().append(&others.concat())
}
