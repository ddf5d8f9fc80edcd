//! Checks this node's membership in BFT channels, whose consenters are identified by the keys of their enrolment
//! certificates.

use std::slice;

use client::diagnostics::{Code, Finding};
use configtx::Bundle;
use configtx::validator::consenters::check_identity;
use consensus::Member;

use super::channels::{at_own_address, key_from_pem};
use crate::config::Config;
use crate::server::local_msp;

/// Checks whether `members` lists this node's identity. Errors in the identity itself are reported by the settings
/// check.
pub(super) fn check_own_entry(
    config: &Config,
    bundle: &Bundle,
    location: &str,
    members: &[Member],
) -> Option<Finding> {
    let own = local_msp::own_certificate(&config.general).ok()?;
    let own = key_from_pem(own.to_pem().as_bytes())?;
    let has_own_key = |member: &&Member| {
        let identity = member.identity.as_ref();
        identity.and_then(|identity| key_from_pem(&identity.certificate)) == Some(own)
    };
    if let Some(member) = members.iter().find(has_own_key) {
        // An invalid entry is reported with the channel, and no setting of this node repairs it.
        let entry = member.identity.as_ref()?;
        check_identity(bundle, &entry.msp_id, &entry.certificate).ok()?;
        return Some(with_own_key(config, location, member, members));
    }
    let Some(member) = at_own_address(config, members) else {
        return Some(Finding::ok(
            location,
            "this node is not a consenter, so it is a follower",
        ));
    };
    let what = format!(
        "the config lists a different enrolment key for {}, which appears to be this node: with its current \
         key the node cannot vote",
        member.address()
    );
    let next = "restore the old certificate and key in General.LocalMSPDir, and restart the node. A renewed certificate \
         must use the same key";
    Some(Finding::problem(Code::ConsenterIdentityMismatch, location, what).with_next(next))
}

/// Checks the address and MSP ID of `member`, the consenter that has this node's key.
fn with_own_key(config: &Config, location: &str, member: &Member, members: &[Member]) -> Finding {
    let address = member.address();
    let is_at_own_address = at_own_address(config, slice::from_ref(member)).is_some();
    if let Some(at_address) = at_own_address(config, members).filter(|_| !is_at_own_address) {
        let what = format!(
            "this node listens on the address of consenter {}, but has the enrolment key of {address}",
            at_address.address()
        );
        return Finding::problem(Code::ConsenterIdentityMismatch, location, what).with_next(
            "put this node's certificate and key in General.LocalMSPDir, and restart it. If they are already \
             there, the config is wrong: docs/operating/bft.md#wrong-identities",
        );
    }
    let own = &config.general.local_msp_id;
    match member.identity.as_ref().map(|identity| &identity.msp_id) {
        Some(listed) if listed != own => Finding::problem(
            Code::ConsenterIdentityMismatch,
            location,
            format!("this node is consenter {address} of {listed}, but General.LocalMSPID is {own}"),
        )
        .with_next(format!(
            "set General.LocalMSPID to {listed}, and restart the node"
        )),
        _ => Finding::ok(
            location,
            format!("this node is consenter {address}, and its enrolment key matches the config"),
        ),
    }
}
