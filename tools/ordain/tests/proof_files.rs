//! Tests the options of `ordain verify` with the stored proofs.

mod program;

use std::path::{Path, PathBuf};

use program::{ordain, stderr, succeed};
use serde_json::Value;

fn vectors() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/proofs")
}

/// Returns the hashes of a proof's first and last config.
fn hashes(name: &str) -> [String; 2] {
    let cases: Vec<Value> =
        serde_json::from_slice(&std::fs::read(vectors().join("cases.json")).unwrap()).unwrap();
    let case = cases.iter().find(|case| case["name"] == name).unwrap();
    [&case["genesis"], &case["proven"]["config_hash"]].map(|hash| hash.as_str().unwrap().to_owned())
}

fn assert_rejected(arguments: &str, reason: &str) {
    let output = ordain(&vectors(), arguments);
    assert_eq!(output.status.code(), Some(1), "{arguments}");
    assert!(stderr(&output).contains(reason), "{}", stderr(&output));
}

#[test]
fn unmet_requirements_fail_the_command() {
    let [genesis, last] = hashes("migrated");
    let verify = format!("verify migrated.proof --genesis {genesis} --require-bft --config-hash");
    succeed(&vectors(), &format!("{verify} {last}"));
    assert_rejected(&format!("{verify} {genesis}"), "ends at a config with the hash");
    let [genesis, _] = hashes("raft-expired-signer");
    assert_rejected(
        &format!("verify raft-expired-signer.proof --genesis {genesis} --require-bft"),
        "BFT",
    );
}

#[test]
fn proof_from_a_later_config_needs_that_config() {
    let [genesis, last] = hashes("migrated");
    let [start, _] = hashes("later-config");
    succeed(
        &vectors(),
        &format!("verify later-config.proof --trusted-config {start}"),
    );
    succeed(
        &vectors(),
        &format!("verify migrated.proof --trusted-config {last}"),
    );
    assert_rejected(
        &format!("verify later-config.proof --genesis {genesis}"),
        "--trusted-config",
    );
}

#[test]
fn missing_orderer_ou_causes_a_warning() {
    for (name, warns) in [("no-orderer-ou", true), ("raft-expired-signer", false)] {
        let [genesis, _] = hashes(name);
        let output = ordain(&vectors(), &format!("verify {name}.proof --genesis {genesis}"));
        assert!(output.status.success(), "{}", stderr(&output));
        assert_eq!(stderr(&output).contains("orderer OU"), warns);
    }
}
