//! Connection files for fake orderers.

use std::net::SocketAddr;
use std::path::Path;
use std::time::SystemTime;

use client::crypto::{self, KeyType, OrgKind, OrgSpec};
use fakeorderer::CHANNEL;
use sdk::connection_file::{ConnectionFile, IdentityFiles, OrdererAddresses};

/// Creates a connection file and the identity that it references.
pub(crate) fn file(folder: &Path, orderers: &[SocketAddr]) -> ConnectionFile {
    let org = OrgSpec::new(OrgKind::Peer, "org1.test", KeyType::Ed25519).with_users(1);
    let generated = crypto::make(&folder.join("crypto"), &[org], SystemTime::now()).unwrap();
    let address = |address: &SocketAddr| OrdererAddresses {
        address: address.to_string(),
        ..OrdererAddresses::default()
    };
    ConnectionFile {
        channel: CHANNEL.to_owned(),
        genesis: None,
        identity: IdentityFiles {
            msp_id: "Org1MSP".to_owned(),
            msp: generated[0].user_msp("User1@org1.test"),
        },
        identities: Vec::new(),
        tls: None,
        admin_tls: None,
        operations_tls: None,
        orderers: orderers.iter().map(address).collect(),
    }
}
