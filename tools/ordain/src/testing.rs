//! A signer for tests.

use std::sync::Arc;
use std::time::SystemTime;

use client::crypto::{KeyType, OrgKind, OrgSpec, make};
use client::msp_folder;
use protos::ChannelId;
use sdk::envelope::EnvelopeSigner;

/// Returns a signer for an `Org1MSP` user on the channel `test`.
pub(crate) fn signer() -> EnvelopeSigner {
    let folder = tempfile::tempdir().unwrap();
    let org = OrgSpec::new(OrgKind::Peer, "org1.test", KeyType::Ed25519).with_users(1);
    let made = make(folder.path(), &[org], SystemTime::now()).unwrap();
    let identity = msp_folder::signing_identity(&made[0].user_msp("User1@org1.test"), "Org1MSP").unwrap();
    EnvelopeSigner::new(Arc::new(identity), ChannelId::parse("test").unwrap())
}
