//! This node's place in BFT channels, whose consenters are recognised by the keys of their enrolment certificates.

use client::doctor::Finding;
use consensus::Member;

use super::channels::{at_own_address, key_of_pem};
use crate::config::Config;
use crate::server::local_msp;

/// Whether `members` have this node's identity. Faults of the identity itself are found by the check of the settings.
pub(super) fn own_place(config: &Config, place: &str, members: &[Member]) -> Option<Finding> {
    let own = local_msp::own_certificate(&config.general).ok()?;
    let own = key_of_pem(own.to_pem().as_bytes())?;
    let has_own_key = |member: &&Member| {
        let identity = member.identity.as_ref();
        identity.and_then(|identity| key_of_pem(&identity.certificate)) == Some(own)
    };
    if let Some(member) = members.iter().find(has_own_key) {
        let what = format!(
            "it is the consenter {}, with the enrolment key that the config has",
            member.address()
        );
        return Some(Finding::ok(place, what));
    }
    let Some(member) = at_own_address(config, members) else {
        return Some(Finding::ok(place, "it is none of the consenters, so it follows"));
    };
    let what = format!(
        "the config has another enrolment key for {}, which looks like this node: with this one it only follows",
        member.address()
    );
    let next = "give General.LocalMSPDir its old certificate and key back, and restart the node. A renewed certificate needs \
                the same key";
    Some(Finding::problem(place, what, next))
}
