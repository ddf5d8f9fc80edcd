//! An orderer for tests, and its clients.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use client::crypto::{self, KeyType, OrgKind, OrgSpec};
pub(crate) use fakeorderer::{CHANNEL, FORBIDDEN, FakeOrderer, Faults};
use protos::ChannelId;

use crate::connection::Target;
use crate::envelope::EnvelopeSigner;
use crate::{ConnectionFile, msp_folder};

fn create_msp(folder: &Path) -> PathBuf {
    let org = OrgSpec::new(OrgKind::Peer, "org1.test", KeyType::Ed25519).with_users(1);
    let generated = crypto::make(folder, &[org], SystemTime::now()).unwrap();
    generated[0].user_msp("User1@org1.test")
}

/// Returns a signer for the channel `test`.
pub(crate) fn signer() -> EnvelopeSigner {
    let folder = tempfile::tempdir().unwrap();
    let identity = msp_folder::signing_identity(&create_msp(folder.path()), "Org1MSP").unwrap();
    EnvelopeSigner::new(Arc::new(identity), ChannelId::parse(CHANNEL).unwrap())
}

/// Returns a connection file for one plaintext orderer, with a new identity in `folder`.
pub(crate) fn connection_file(folder: &Path, address: SocketAddr) -> ConnectionFile {
    serde_json::from_value(serde_json::json!({
        "channel": CHANNEL,
        "identity": { "msp_id": "Org1MSP", "msp": create_msp(folder) },
        "orderers": [{ "address": address.to_string() }],
    }))
    .unwrap()
}

/// Returns the plaintext target for a fake orderer.
pub(crate) fn target(address: SocketAddr) -> Target {
    Target {
        address: address.to_string().parse().unwrap(),
        tls: None,
    }
}
