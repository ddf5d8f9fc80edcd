//! Implements the `GetStatus` call.

use client::doctor::{Finding, Severity};
use tonic::Status;

use super::channels::{Channel, Channels};
use super::findings::{Snapshot, did_not_start};
use super::{rules, swaps};
use crate::api::v1;
use crate::refusal::failed;

/// Collects the status of all channels.
pub(super) fn collect(channels: &Channels) -> Result<v1::GetStatusResponse, Status> {
    let running = channels.running().map(|(name, channel)| {
        let mut status = running(name, channel)?;
        status
            .findings
            .extend(swaps::warnings(channels, name).into_iter().map(finding));
        let of_rules = rules::findings(&channel.member, name).map_err(failed)?;
        status.findings.extend(of_rules.into_iter().map(finding));
        Ok(status)
    });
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

fn running(name: &str, channel: &Channel) -> Result<v1::ChannelStatus, Status> {
    let snapshot = Snapshot::from_channel(channel).map_err(failed)?;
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
        findings: snapshot.findings(name).into_iter().map(finding).collect(),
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
