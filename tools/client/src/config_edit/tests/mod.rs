//! Each edit produces the expected delta on configs made by Fabric.

mod batch;
mod consenters;
mod options;
mod organisations;
mod settings;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use configtx::compute_update::{ComputeUpdateError, compute_update};
use configtx::consensus_metadata::RaftMetadata;
use configtx::policy_rule::parse_policy;
use configtx::update::Update;
use configtx::{Bundle, Severity, genesis, keys};
use prost::Message as _;
use protos::wire::common::{Block, Config, ConfigUpdateEnvelope};
use protos::wire::orderer::{ConsensusType, smartbft};

use super::batch::{BatchChange, set_batch};
use super::consenter::{
    TlsCertificates, TlsChange, add_consenter, add_node, remove_consenter, replace_consenter,
    rotate_certificates,
};
use super::msp::{revoke, set_msp};
use super::options::set_options;
use super::organisation::{Part, add_organisation, remove_organisation, set_anchor_peers, set_endpoints};
use super::policy::{remove_policy, set_acl, set_policy};
use super::settings::{CapabilityGroup, set_capabilities, set_maintenance};
use super::*;
use crate::connection::Address;
use crate::genesis::GenesisOrg;
use crate::msp_folder::MspFolder;

fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa")
}

fn bundle(channel: &str) -> Bundle {
    let bytes = std::fs::read(vectors().join(format!("blocks/{channel}.block"))).unwrap();
    Bundle::from_block(&Block::decode(&bytes[..]).unwrap()).unwrap()
}

fn config() -> Config {
    bundle("raft-three").config().clone()
}

fn file(path: &str) -> Bytes {
    std::fs::read(vectors().join("crypto").join(path)).unwrap().into()
}

fn address(text: &str) -> Address {
    text.parse().unwrap()
}

fn orderer_tls(name: &str) -> Bytes {
    file(&format!(
        "ordererOrganizations/ord.vec.test/orderers/{name}.ord.vec.test/tls/server.crt"
    ))
}

fn org_folder(name: &str) -> PathBuf {
    vectors().join(format!("crypto/peerOrganizations/{name}.vec.test/msp"))
}

/// The changes between `channel` and `edited`, one line for each element. Also validates the new config.
fn delta(channel: &str, edited: Config) -> Vec<String> {
    let current = bundle(channel);
    let update = compute_update(channel, current.config(), &edited).unwrap();
    Bundle::new(current.channel_id().clone(), edited).unwrap();
    let data = ConfigUpdateEnvelope {
        config_update: update.encode_to_vec().into(),
        signatures: vec![],
    };
    let update = Update::read(data.encode_to_vec().into()).unwrap();
    let changes = update.delta(&current).unwrap();
    changes
        .iter()
        .map(|change| format!("{} version {}", change.key, change.new.version))
        .collect()
}

fn delta_three(edited: Result<Config, EditError>) -> Vec<String> {
    delta("raft-three", edited.unwrap())
}

#[track_caller]
fn no_change(edited: Result<Config, EditError>) {
    let computed = compute_update("raft-three", &config(), &edited.unwrap());
    assert_eq!(computed, Err(ComputeUpdateError::NoDifference));
}
