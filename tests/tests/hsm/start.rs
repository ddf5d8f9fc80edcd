//! Key lookup at startup, and its error messages.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::{fs, thread};

use client::crypto::KeyType;
use tests::fixture::binaries;
use tests::fixture::cluster::check::TIMEOUT;
use tests::fixture::command::assert_has;
use tests::fixture::network::{Network, NetworkSpec};

use crate::softhsm::{LABEL, PIN, SoftHsm, ski};

const SIGNED: &str = "General.BCCSP.PKCS11: token \"ForOrdain\" created a signature in ";

/// Creates a node configured for an empty token, and returns it with its MSP folder.
fn node() -> (SoftHsm, Network, PathBuf) {
    let hsm = SoftHsm::new();
    let mut network = Network::new(&NetworkSpec {
        key: KeyType::P256,
        ..NetworkSpec::default()
    });
    hsm.configure(&mut network.node);
    network.node.set_variable("FABRIC_LOGGING_SPEC", "debug");
    let [msp, _] = network.node_folders();
    (hsm, network, msp)
}

/// Returns the last log line of a failed start.
fn refusal(network: &mut Network) -> String {
    let status = network.node.start_expecting_failure(TIMEOUT);
    let log = network.node.stderr();
    assert_eq!(status.code(), Some(2), "{log}");
    assert!(!log.contains(PIN), "{log}");
    log.lines().last().unwrap().to_owned()
}

/// Returns the output of `orderer config check`.
fn check(hsm: &SoftHsm, network: &Network, variables: &[(&str, &str)]) -> String {
    let output = Command::new(binaries::orderer())
        .args(["config", "check"])
        .env("FABRIC_CFG_PATH", network.node.folder())
        .envs(hsm.variables())
        .envs(variables.iter().copied())
        .output()
        .unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(!printed.contains(PIN), "{printed}");
    assert_eq!(output.status.success(), printed.contains(SIGNED), "{printed}");
    printed
}

#[test]
fn missing_library_fails_startup_despite_key_file() {
    let (hsm, mut network, _) = node();
    let missing = hsm.path("missing.so");
    network
        .node
        .set_variable("ORDERER_GENERAL_BCCSP_PKCS11_LIBRARY", &missing);
    let expected = format!("General.BCCSP.PKCS11: cannot load the PKCS#11 library {missing}");
    assert_has(&refusal(&mut network), &expected);
}

#[test]
fn unknown_label_fails_startup_and_lists_labels() {
    let (_hsm, mut network, _) = node();
    network
        .node
        .set_variable("ORDERER_GENERAL_BCCSP_PKCS11_LABEL", "other");
    let expected = "has no token with the label \"other\"; available tokens: [\"ForOrdain\"]";
    assert_has(&refusal(&mut network), expected);
}

#[test]
fn start_waits_for_an_unreachable_token() {
    let (hsm, mut network, msp) = node();
    hsm.take_key(&msp);
    hsm.unplug();
    network.node.launch();
    network.node.wait_for("waiting for the HSM", TIMEOUT);
    network.node.terminate();
    assert!(network.node.wait_for_end(TIMEOUT).success());

    network.node.launch();
    network.node.wait_for("waiting for the HSM", TIMEOUT);
    hsm.plug_in();
    network.node.wait_until_ready();
}

#[test]
fn bad_pin_fails_startup_and_is_not_printed() {
    let (hsm, mut network, msp) = node();
    hsm.take_key(&msp);
    network
        .node
        .set_variable("ORDERER_GENERAL_BCCSP_PKCS11_PIN", &format!("{PIN}7"));
    let expected = "rejected the PIN (C_Login returned CKR_PIN_INCORRECT)";
    assert_has(&refusal(&mut network), expected);
    network.node.set_variable("ORDERER_GENERAL_BCCSP_PKCS11_PIN", "");
    assert_has(&refusal(&mut network), "requires a login; set Pin");
}

#[test]
fn missing_key_error_names_library_label_and_id() {
    let (hsm, mut network, msp) = node();
    let printed = refusal(&mut network);
    for expected in ["has no private key", hsm.library(), LABEL, &ski(&msp)] {
        assert_has(&printed, expected);
    }
}

#[test]
fn key_is_found_by_alt_id_or_key_ids() {
    let (hsm, network, msp) = node();
    hsm.take_key_as(&msp, &hex::encode("node-1"), &["--no-public-key"]);
    assert_has(&check(&hsm, &network, &[]), "has no private key");
    let alt_id = ("ORDERER_GENERAL_BCCSP_PKCS11_ALTID", "node-1");
    assert_has(&check(&hsm, &network, &[alt_id]), SIGNED);
    let listed = format!("[{{SKI: {}, ID: node-1}}]", ski(&msp));
    let key_ids = ("ORDERER_GENERAL_BCCSP_PKCS11_KEYIDS", listed.as_str());
    assert_has(&check(&hsm, &network, &[key_ids]), SIGNED);
}

#[test]
fn key_id_is_accepted_in_hexadecimal() {
    let (hsm, network, msp) = node();
    hsm.take_key_as(&msp, "a1b2", &["--no-public-key"]);
    for id in ["a1b2", "0xA1B2", "a1:b2", "%a1%b2"] {
        assert_has(
            &check(&hsm, &network, &[("ORDERER_GENERAL_BCCSP_PKCS11_ALTID", id)]),
            SIGNED,
        );
    }
}

#[test]
fn keys_sharing_an_id_are_distinguished() {
    let ((hsm, network, msp), (_, _other_network, other_msp)) = (node(), node());
    for msp in [&msp, &other_msp] {
        hsm.take_key_as(msp, "01", &["--force"]);
    }
    for msp in [&msp, &other_msp] {
        let folder = ("ORDERER_GENERAL_LOCALMSPDIR", msp.to_str().unwrap());
        assert_has(&check(&hsm, &network, &[folder]), SIGNED);
    }
}

#[test]
fn label_of_two_tokens_is_reported_as_ambiguous() {
    let (hsm, network, msp) = node();
    hsm.take_key(&msp);
    hsm.make_token(PIN);
    assert_has(&check(&hsm, &network, &[]), "Label is ambiguous");
}

#[test]
fn key_is_found_by_public_point_with_pin_file() {
    let (hsm, network, msp) = node();
    hsm.take_key_as(&msp, "0a0b", &[]);
    let file = hsm.path("pin");
    fs::write(&file, format!("{PIN}\n")).unwrap();
    let from_file = [
        ("ORDERER_GENERAL_BCCSP_PKCS11_PIN", ""),
        ("ORDERER_GENERAL_BCCSP_PKCS11_PIN_FILE", &file),
    ];
    assert_has(&check(&hsm, &network, &from_file), SIGNED);
}

#[test]
fn p384_key_signs_only_for_its_certificate() {
    let (hsm, network, _) = node();
    let vector = Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors/ecdsa/crypto/extra/p384");
    let msp = hsm.path("msp");
    for (folder, file) in [("signcerts", "cert.pem"), ("keystore", "key.pem")] {
        let folder = Path::new(&msp).join(folder);
        fs::create_dir_all(&folder).unwrap();
        fs::copy(vector.join(file), folder.join(file)).unwrap();
    }
    hsm.take_key_as(msp.as_ref(), &hex::encode("large"), &[]);
    assert_has(
        &check(&hsm, &network, &[("ORDERER_GENERAL_LOCALMSPDIR", &msp)]),
        SIGNED,
    );
    let other = check(&hsm, &network, &[("ORDERER_GENERAL_BCCSP_PKCS11_ALTID", "large")]);
    assert_has(&other, "signed with a key that does not match the certificate");
}

/// Servers rely on the registered spawner to supervise the signing threads.
#[test]
fn signing_threads_are_started_by_the_registered_spawner() {
    static STARTED: Mutex<Vec<&str>> = Mutex::new(Vec::new());
    hsm::spawn_threads_with(|name, work| {
        STARTED.lock().unwrap().push(name);
        thread::Builder::new().spawn(work)
    });
    let (hsm, (_, _network, msp)) = (SoftHsm::behind_proxy(0), node());
    hsm.take_key(&msp);
    hsm.name_in(&msp, PIN);
    sdk::msp_folder::signing_identity(&msp, "OrdererMSP").unwrap();
    assert_eq!(*STARTED.lock().unwrap(), ["pkcs11-sign"]);
}
