//! Checks whether the orderers still have the blocks that an agent needs.

use std::ops::Range;
use std::time::Duration;

use client::diagnostics::{Code, Finding};
use protos::BlockNumber;
use protos::wire::common::Status;
use sdk::connection::Target;
use sdk::connection_file::{ConnectionFile, ConnectionFileError};
use sdk::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use tokio::time::timeout;

use super::AgentArgs;
use crate::api::AgentClient;
use crate::api::v1::GetStatusRequest;
use crate::config::Config;
use crate::orderers;

/// Timeout for each header. The orderer may have to fetch it from an archive.
const HEADER_TIMEOUT: Duration = Duration::from_secs(15);
/// Number of blocks that `doctor` samples. Orderers prune the oldest blocks first, retaining only the config blocks.
const SAMPLE: u64 = 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Availability {
    Complete,
    /// No reachable orderer has this block.
    Missing(u64),
    /// No orderer is reachable. Contains the reason.
    Unknown(String),
}

/// Reads the header of each existing block in `range` from any orderer that has it.
pub(super) async fn check(
    file: &ConnectionFile,
    range: Range<u64>,
) -> Result<Availability, ConnectionFileError> {
    let (signer, responses) = (file.signer()?, orderers::heights(file).await?);
    let mut sources = Vec::new();
    let mut reason = "the connection file does not list any orderers".to_owned();
    for (target, response) in responses {
        match response {
            Ok(height) => sources.push((target, height)),
            Err(error) => reason = format!("{}: {error}", target.address),
        }
    }
    let Some(height) = sources.iter().map(|(_, height)| *height).max() else {
        return Ok(Availability::Unknown(reason));
    };
    let (mut next, end) = (range.start, range.end.min(height));
    while next < end {
        let (before, mut failure) = (next, None);
        for (target, height) in &sources {
            if let Err(error) = read_headers(target, &signer, &mut next, end.min(*height)).await {
                failure = Some(format!("{}: {error}", target.address));
            }
        }
        if next == before {
            return Ok(failure.map_or(Availability::Missing(next), Availability::Unknown));
        }
    }
    Ok(Availability::Complete)
}

/// Advances `next` up to `end`, or to the first block that the orderer lacks.
async fn read_headers(
    target: &Target,
    signer: &EnvelopeSigner,
    next: &mut u64,
    end: u64,
) -> Result<(), String> {
    if *next >= end {
        return Ok(());
    }
    let connection = target.connect().await.map_err(|error| error.to_string())?;
    let [first, last] = [*next, end - 1].map(|number| Position::Number(BlockNumber(number)));
    let seek = Seek {
        headers_only: true,
        best_effort: true,
        fail_if_missing: true,
        ..Seek::range(first, last)
    };
    let mut stream = DeliverStream::new(&connection, signer.clone(), seek, Resume::NEVER);
    loop {
        let header = timeout(HEADER_TIMEOUT, stream.next()).await;
        match header.map_err(|_| format!("timed out waiting for block {next}"))? {
            Ok(Some(_)) => *next += 1,
            Ok(None) => return Ok(()),
            Err(DeliverError::Refused { status }) if status == Status::NotFound as i32 => return Ok(()),
            Err(error) => return Err(error.to_string()),
        }
    }
}

/// Returns the findings for `doctor`. Agent, file and orderer failures are reported by other checks.
pub(super) async fn findings(agent: &AgentArgs, config: &Config) -> Vec<Finding> {
    let status = match agent.open(Duration::ZERO).await.map(AgentClient::new) {
        Ok(mut api) => api.get_status(GetStatusRequest {}).await.ok(),
        Err(_) => None,
    };
    let running = status.map_or_default(|status| status.into_inner().channels);
    let mut findings = Vec::new();
    for file in config
        .channels
        .iter()
        .flat_map(|channel| ConnectionFile::read(&channel.connection))
    {
        let height = running.iter().find(|status| status.channel == file.channel);
        findings.extend(finding(&file, height.map(|status| status.height)).await);
    }
    findings
}

/// Checks whether the orderers have pruned blocks of one channel. `height` is the agent's height, or `None` if the
/// agent is not running.
async fn finding(file: &ConnectionFile, height: Option<u64>) -> Option<Finding> {
    let location = format!("channel {}", file.channel);
    let missing = async |first: u64| match check(file, first..first.saturating_add(SAMPLE)).await {
        Ok(Availability::Missing(number)) => Some(number),
        _ => None,
    };
    // The agent also needs the preceding block in order to verify the next block.
    if let Some(height) = height
        && let Some(number) = missing(height.saturating_sub(1)).await
    {
        let what =
            format!("the agent cannot continue: it needs block {number}, which the orderers have pruned");
        let next = "stop the agent and run ordain-agent state import with a recent snapshot from another member, or add \
             an orderer that has all blocks to the connection file";
        return Some(Finding::problem(Code::BlocksPruned, location, what).with_next(next));
    }
    let number = missing(0).await?;
    let what =
        format!("the orderers have pruned block {number}, so the state cannot be rebuilt from the chain");
    let next = "run ordain-agent backup, which includes a snapshot, more often than the orderers prune blocks, or add \
         an orderer that has all blocks to the connection file";
    Some(Finding::warning(Code::BlocksPruned, location, what).with_next(next))
}
