//! A SoftHSM token in a temporary folder.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use identity::Certificate;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use tests::fixture::command::succeed;
use tests::fixture::process::Node;
use tests::fixture::variables;

pub(crate) const LABEL: &str = "ForOrdain";
/// Has a leading zero, which would be lost if the PIN were parsed as a number.
pub(crate) const PIN: &str = "098765432101";
pub(crate) const DEBIAN_LIBRARY: &str = "/usr/lib/softhsm/libsofthsm2.so";

pub(crate) struct SoftHsm {
    folder: TempDir,
    library: PathBuf,
}

impl SoftHsm {
    pub(crate) fn new() -> Self {
        let hsm = Self::without_token();
        hsm.make_token(PIN);
        hsm
    }

    pub(crate) fn without_token() -> Self {
        let hsm = Self {
            folder: TempDir::with_prefix("ordain-").unwrap(),
            library: variables::path("ORDAIN_SOFTHSM").unwrap_or_else(|| DEBIAN_LIBRARY.into()),
        };
        let settings = format!("directories.tokendir = {}\n", hsm.path("tokens"));
        fs::write(hsm.path("softhsm2.conf"), settings).unwrap();
        fs::create_dir(hsm.path("tokens")).unwrap();
        fs::create_dir(hsm.path("away")).unwrap();
        hsm
    }

    /// Creates a token behind `proxy.c`, which locates SoftHSM's settings automatically.
    pub(crate) fn behind_proxy(delay_ms: u32) -> Self {
        let mut hsm = Self::new();
        let proxy = hsm.path("proxy.so");
        succeed(
            Command::new("cc")
                .args(["-shared", "-fPIC", "-o", &proxy])
                .arg(format!("-DFOLDER=\"{}\"", hsm.folder.path().display()))
                .arg(format!("-DSOFTHSM=\"{}\"", hsm.library.display()))
                .arg(format!("-DDELAY_MS={delay_ms}"))
                .args([concat!(env!("CARGO_MANIFEST_DIR"), "/tests/hsm/proxy.c"), "-ldl"]),
        );
        hsm.library = proxy.into();
        hsm
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    pub(crate) fn library(&self) -> &str {
        self.library.to_str().unwrap()
    }

    pub(crate) fn make_token(&self, pin: &str) {
        self.util(&[
            "--init-token",
            "--free",
            "--label",
            LABEL,
            "--so-pin",
            "1234",
            "--pin",
            pin,
        ]);
    }

    /// Moves the key of an MSP folder into the token, with the ID that Fabric would assign.
    pub(crate) fn take_key(&self, msp: &Path) {
        self.take_key_as(msp, &ski(msp), &["--no-public-key"]);
    }

    /// Like `take_key`, with a hexadecimal `id` and extra import arguments.
    pub(crate) fn take_key_as(&self, msp: &Path, id: &str, more: &[&str]) {
        let key = only_file(&msp.join("keystore"));
        let import = ["--import", key.to_str().unwrap(), "--id", id, "--label", "key"];
        self.util(&[&import[..], &["--token", LABEL, "--pin", PIN], more].concat());
        fs::remove_file(key).unwrap();
    }

    /// Configures a node to use the token, through Fabric's environment variables.
    pub(crate) fn configure(&self, node: &mut Node) {
        for (name, value) in self.variables() {
            node.set_variable(name, &value);
        }
    }

    pub(crate) fn variables(&self) -> [(&'static str, String); 5] {
        [
            ("SOFTHSM2_CONF", self.path("softhsm2.conf")),
            ("ORDERER_GENERAL_BCCSP_DEFAULT", "PKCS11".to_owned()),
            ("ORDERER_GENERAL_BCCSP_PKCS11_LIBRARY", self.library().to_owned()),
            ("ORDERER_GENERAL_BCCSP_PKCS11_LABEL", LABEL.to_owned()),
            ("ORDERER_GENERAL_BCCSP_PKCS11_PIN", PIN.to_owned()),
        ]
    }

    /// Configures an MSP folder so that the tools use the token.
    pub(crate) fn name_in(&self, msp: &Path, pin: &str) {
        let settings = format!("Library: {}\nLabel: {LABEL}\nPin: {pin}\n", self.library());
        fs::write(msp.join("pkcs11.yaml"), settings).unwrap();
    }

    /// Makes the token unavailable to running processes.
    pub(crate) fn unplug(&self) {
        self.move_token("tokens", "away");
    }

    pub(crate) fn plug_in(&self) {
        self.move_token("away", "tokens");
    }

    fn move_token(&self, from: &str, to: &str) {
        let token = only_file(self.path(from).as_ref());
        let destination = Path::new(&self.path(to)).join(token.file_name().unwrap());
        fs::rename(token, destination).unwrap();
    }

    /// Returns the value that the proxy recorded for each call with this name.
    pub(crate) fn calls(&self, name: &str) -> Vec<u64> {
        let text = fs::read_to_string(self.path("calls")).unwrap();
        let numbers = text.lines().filter_map(|line| line.strip_prefix(name));
        numbers.filter_map(|number| number.trim().parse().ok()).collect()
    }

    fn util(&self, arguments: &[&str]) {
        let mut command = Command::new("softhsm2-util");
        succeed(
            command
                .args(arguments)
                .env("SOFTHSM2_CONF", self.path("softhsm2.conf")),
        );
    }
}

/// The SHA-256 of the public key in an MSP folder's certificate, in hexadecimal.
pub(crate) fn ski(msp: &Path) -> String {
    let certificate = fs::read(only_file(&msp.join("signcerts"))).unwrap();
    let certificate = Certificate::from_pem(&certificate).unwrap();
    hex::encode(Sha256::digest(certificate.public_key().as_bytes()))
}

fn only_file(folder: &Path) -> PathBuf {
    fs::read_dir(folder).unwrap().next().unwrap().unwrap().path()
}
