//! Applies `ordain config` edits to the channels in the test vectors, and validates the resulting updates as a node
//! would.
//!
//! Each update goes through the common checks and then through the Raft consenter's validator.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bytes::Bytes;
use client::config_edit::EditError;
use client::config_edit::batch::{BatchChange, set_batch};
use client::config_edit::consenter::{
    TlsCertificates, TlsChange, add_consenter, remove_consenter, replace_consenter, rotate_certificates,
};
use client::config_edit::settings::set_maintenance;
use client::config_update::UpdateEnvelope;
use configtx::compute_update::compute_update;
use configtx::consensus_metadata::RaftMetadata;
use configtx::{Bundle, Severity, validator};
use consensus::raft::RaftValidator;
use consensus::{ConfigChange, Members, MetadataValidator as _};
use identity::SigningIdentity;
use prost::Message as _;
use protos::ConsenterId;
use protos::wire::common::{Block, Config};
use sdk::Address;

const KEY_FOLDERS: [&str; 2] = ["ecdsa", "ed25519"];
const CHANNEL: &str = "raft-three";

/// The vectors for one key type.
struct Vectors(PathBuf);

impl Vectors {
    fn from_keys(keys: &str) -> Self {
        Self(Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors").join(keys))
    }

    fn current(&self) -> Bundle {
        let bytes = std::fs::read(self.0.join(format!("blocks/{CHANNEL}.block"))).expect("a vector");
        Bundle::from_block(&Block::decode(&bytes[..]).expect("a block")).expect("a config")
    }

    fn tls(&self, node: &str) -> Bytes {
        let folder = "crypto/ordererOrganizations/ord.vec.test/orderers";
        let path = format!("{folder}/{node}.ord.vec.test/tls/server.crt");
        std::fs::read(self.0.join(path)).expect("a certificate").into()
    }

    fn orderer_admin(&self) -> SigningIdentity {
        let folder = self.0.join("crypto/extra/admin-ord");
        let read = |name: &str| std::fs::read_to_string(folder.join(name)).expect("a file");
        SigningIdentity::new("OrdererMSP", &read("cert.pem"), &read("key.pem")).expect("an identity")
    }

    /// Validates the change as nodes would with all consenters alive.
    fn validate(&self, edited: &Config) -> Result<(), String> {
        let current = self.current();
        let update = compute_update(CHANNEL, current.config(), edited).expect("an update");
        let mut envelope = UpdateEnvelope::new(current.channel_id().clone(), &update);
        envelope.sign(&self.orderer_admin(), [1; 24]);
        let proposal = validator::propose_config_update(&current, envelope.data());
        let proposal = proposal.map_err(|error| error.to_string())?;
        let ids: Vec<_> = (1..=members(&current).len() as u64).map(ConsenterId).collect();
        let change = ConfigChange {
            old: Some(&current),
            new: &proposal.bundle,
            members: &Members {
                active: ids.clone(),
                ids,
            },
            now: SystemTime::now(),
        };
        RaftValidator.validate(&change).map_err(|error| error.to_string())
    }
}

fn members(bundle: &Bundle) -> Vec<Address> {
    let metadata = &bundle.orderer().consensus_type.metadata;
    let metadata = RaftMetadata::read(metadata, Severity::Intake).expect("raft metadata");
    let members = metadata.consenters.iter();
    members
        .map(|member| address(&format!("{}:{}", member.host, member.port)))
        .collect()
}

fn address(text: &str) -> Address {
    text.parse().expect("the address should be valid")
}

#[test]
fn raft_validator_accepts_every_membership_edit() {
    for keys in KEY_FOLDERS {
        let vectors = Vectors::from_keys(keys);
        let config = || vectors.current().config().clone();
        let (third, fourth) = (
            members(&vectors.current())[2].clone(),
            address("o4.ord.vec.test:7050"),
        );
        let own = TlsCertificates {
            client: vectors.tls("o4"),
            server: vectors.tls("o4"),
        };
        let other = TlsChange {
            client: Some(vectors.tls("o4")),
            server: Some(vectors.tls("o4")),
        };
        let steps: [(&str, Result<Config, EditError>); 6] = [
            ("add", add_consenter(config(), &fourth, &own)),
            ("remove", remove_consenter(config(), &third)),
            ("replace", replace_consenter(config(), &third, &fourth, &other)),
            ("rotate", rotate_certificates(config(), &third, &other)),
            (
                "move",
                replace_consenter(config(), &third, &fourth, &TlsChange::default()),
            ),
            ("maintenance", set_maintenance(config(), true)),
        ];
        for (name, edited) in steps {
            let edited = edited.expect(name);
            assert_eq!(vectors.validate(&edited), Ok(()), "{keys}: {name}");
        }
    }
}

#[test]
fn two_membership_changes_in_one_update_are_rejected() {
    for keys in KEY_FOLDERS {
        let vectors = Vectors::from_keys(keys);
        let current = vectors.current();
        let members = members(&current);
        let edited = remove_consenter(current.config().clone(), &members[2])
            .expect("the first removal should succeed");
        let edited = remove_consenter(edited, &members[1]).expect("the second removal should succeed");
        let error = vectors.validate(&edited).expect_err("two changes");
        assert!(error.contains("one at a time"), "{error}");
    }
}

#[test]
fn edits_unrelated_to_consensus_are_accepted() {
    for keys in KEY_FOLDERS {
        let vectors = Vectors::from_keys(keys);
        let change = BatchChange {
            max_message_count: Some(77),
            ..BatchChange::default()
        };
        let edited = set_batch(vectors.current().config().clone(), &change).expect("a batch");
        assert_eq!(vectors.validate(&edited), Ok(()), "{keys}");
    }
}
