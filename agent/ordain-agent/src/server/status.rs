//! Implements the `GetStatus` and `ListFindings` calls.

use client::diagnostics::{Code, Finding, Severity};
use services::store::StoreError;
use tonic::Status;

use super::channels::{Channel, Channels};
use super::findings::{Snapshot, did_not_start};
use super::{certificates, rules, swaps};
use crate::api::v1;
use crate::finding;
use crate::refusal::failed;

/// Returns the findings of all channels.
pub(super) fn findings(channels: &Channels) -> Vec<Finding> {
    let running = channels.running().flat_map(|(name, channel)| {
        let found =
            Snapshot::from_channel(channel).and_then(|snapshot| evaluate(channels, name, channel, &snapshot));
        found.unwrap_or_else(|error| {
            let next = "check the disk and the agent's data directory";
            vec![finding::problem(
                finding::Code::StateUnreadable,
                format!("channel {name}"),
                error.to_string(),
                next,
            )]
        })
    });
    let broken = channels
        .broken()
        .map(|(name, reason)| did_not_start(name, reason));
    running.chain(broken).collect()
}

fn evaluate(
    channels: &Channels,
    name: &str,
    channel: &Channel,
    snapshot: &Snapshot,
) -> Result<Vec<Finding>, StoreError> {
    let of_rules = rules::findings(&channel.member, name)?;
    Ok([
        snapshot.findings(name),
        swaps::warnings(channels, name),
        of_rules,
        certificates::findings(name, channel),
    ]
    .concat())
}

pub(super) fn list_findings(channels: &Channels) -> v1::ListFindingsResponse {
    let findings = findings(channels).into_iter().map(|found| v1::CodedFinding {
        code: match &found.code {
            Code::Reported(code) => code.clone(),
            _ => "ok".to_owned(),
        },
        place: found.place.clone(),
        finding: Some(finding(found)),
    });
    v1::ListFindingsResponse {
        findings: findings.collect(),
    }
}

/// Collects the status of all channels.
pub(super) fn collect(channels: &Channels) -> Result<v1::GetStatusResponse, Status> {
    let running = channels
        .running()
        .map(|(name, channel)| running(channels, name, channel));
    let broken = channels.broken().map(|(name, reason)| {
        Ok(v1::ChannelStatus {
            channel: name.clone(),
            findings: vec![finding(did_not_start(name, reason))],
            ..v1::ChannelStatus::default()
        })
    });
    Ok(v1::GetStatusResponse {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        channels: running.chain(broken).collect::<Result<_, Status>>()?,
    })
}

fn running(channels: &Channels, name: &str, channel: &Channel) -> Result<v1::ChannelStatus, Status> {
    let snapshot = Snapshot::from_channel(channel).map_err(failed)?;
    let findings = evaluate(channels, name, channel, &snapshot).map_err(failed)?;
    let member = &channel.member;
    let position = member.replica().position().borrow().clone();
    let digests = member.replica().beat_digests().into_iter();
    let digests = digests.map(|digest| v1::ModuleDigest {
        module: digest.module,
        digest: hex::encode(&digest.digest),
    });
    Ok(v1::ChannelStatus {
        channel: name.to_owned(),
        organisation: member.organisation().to_owned(),
        account: member.account().to_string(),
        height: position.height,
        orderer_height: snapshot.orderer_height,
        beat: position.beat,
        next_event: position.next_event,
        open_submissions: u32::try_from(member.submitter().open().len()).unwrap_or(u32::MAX),
        digests: digests.collect(),
        findings: findings.into_iter().map(finding).collect(),
    })
}

fn finding(finding: Finding) -> v1::Finding {
    let severity = match finding.severity {
        Severity::Ok => v1::Severity::Ok,
        Severity::Warning => v1::Severity::Warning,
        Severity::Problem => v1::Severity::Problem,
    };
    v1::Finding {
        severity: severity.into(),
        what: finding.what,
        next: finding.next.unwrap_or_default(),
    }
}
