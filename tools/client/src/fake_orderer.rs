//! A fake orderer, and clients for it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::SystemTime;

use fakeorderer::CHANNEL;
pub(crate) use fakeorderer::{FakeOrderer, Faults};
use protos::ChannelId;
use sdk::connection::Target;
use sdk::envelope::EnvelopeSigner;

use crate::crypto::{self, KeyType, OrgKind, OrgSpec};
use crate::msp_folder;

/// Returns a signer for the channel `test`.
pub(crate) fn signer() -> EnvelopeSigner {
    signer_for(CHANNEL, KeyType::Ed25519)
}

/// Returns a signer for `channel` with a key of type `key`.
pub(crate) fn signer_for(channel: &str, key: KeyType) -> EnvelopeSigner {
    let folder = tempfile::tempdir().unwrap();
    let org = OrgSpec::new(OrgKind::Peer, "org1.test", key).with_users(1);
    let made = crypto::make(folder.path(), &[org], SystemTime::now()).unwrap();
    let msp = made[0].user_msp("User1@org1.test");
    let identity = msp_folder::signing_identity(&msp, "Org1MSP").unwrap();
    EnvelopeSigner::new(Arc::new(identity), ChannelId::parse(channel).unwrap())
}

/// Returns a target that connects to a fake orderer without TLS.
pub(crate) fn target(address: SocketAddr) -> Target {
    Target {
        address: address.to_string().parse().unwrap(),
        tls: None,
    }
}
