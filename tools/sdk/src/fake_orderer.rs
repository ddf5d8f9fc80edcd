//! An orderer for tests, and its clients.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use client::crypto::{self, KeyType, OrgKind, OrgSpec};
pub(crate) use fakeorderer::{CHANNEL, FORBIDDEN, FakeOrderer, Faults};
use protos::ChannelId;

use crate::connection::Target;
use crate::envelope::EnvelopeSigner;
use crate::msp_folder;

/// Returns a signer for the channel `test`.
pub(crate) fn signer() -> EnvelopeSigner {
    let folder = tempfile::tempdir().unwrap();
    let org = OrgSpec::new(OrgKind::Peer, "org1.test", KeyType::Ed25519).with_users(1);
    let generated = crypto::make(folder.path(), &[org], SystemTime::now()).unwrap();
    let msp = generated[0].user_msp("User1@org1.test");
    let identity = msp_folder::signing_identity(&msp, "Org1MSP").unwrap();
    EnvelopeSigner::new(Arc::new(identity), ChannelId::parse(CHANNEL).unwrap())
}

/// Returns the plaintext target for a fake orderer.
pub(crate) fn target(address: SocketAddr) -> Target {
    Target {
        address: address.to_string().parse().unwrap(),
        tls: None,
    }
}
