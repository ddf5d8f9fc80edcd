//! OpenSSL as an organisation's own CA. Its directory has `ca` and `tlsca`, as in a generated organisation.

use std::fs;
use std::path::{Path, PathBuf};

use identity::Certificate;
use rand::RngExt as _;

use crate::network::{Network, certificate_in};

const KINDS: [&str; 2] = ["ca", "tlsca"];
const KEYS: [(&str, &str); 5] = [
    ("Ed25519", "ed25519"),
    ("P-256", "ec -pkeyopt ec_paramgen_curve:P-256"),
    ("P-384", "ec -pkeyopt ec_paramgen_curve:P-384"),
    ("P-521", "ec -pkeyopt ec_paramgen_curve:P-521"),
    ("RSA", "rsa:2048"),
];
/// The issuing CA, followed by its issuers.
const CHAIN: &str = "chain.crt";
const REVOCATION_SETTINGS: &str = "[ca]
default_ca = own
[own]
database = index.txt
default_md = default
default_crl_days = 365
crl_extensions = list
[list]
authorityKeyIdentifier = keyid
";

impl Network {
    pub(crate) fn create_own_ca(&mut self) -> PathBuf {
        let name = self.new_name("own-ca");
        let directory = self.root.join(&name);
        for kind in KINDS {
            let issuers = self.pki.random_range(0..=2);
            let keys = self.create_ca(&directory.join(kind), &format!("{kind}.{name}"), issuers);
            self.kinds.insert(format!("{kind} {keys}"));
        }
        directory
    }

    /// Creates a CA below a chain of `issuers` other CAs, and returns their key types.
    fn create_ca(&mut self, directory: &Path, name: &str, issuers: u32) -> String {
        fs::create_dir_all(directory).expect("a directory");
        let skips_ed25519 = self.needs_bft_cas && directory.ends_with("ca");
        let (key, algorithm) = KEYS[self.pki.random_range(usize::from(skips_ed25519)..KEYS.len())];
        let mut keys = key.to_owned();
        let mut line = format!(
            "openssl req -x509 -newkey {algorithm} -noenc -days 3650 -subj /CN={issuers}.{name} -keyout priv_sk -out ca.pem"
        );
        let mut parents = String::new();
        if issuers > 0 {
            let parent = directory.join("parent");
            keys = format!("{key} under {}", self.create_ca(&parent, name, issuers - 1));
            parents = fs::read_to_string(parent.join(CHAIN)).expect("a chain");
            line += " -CA parent/ca.pem -CAkey parent/priv_sk";
        }
        self.run_in(directory, &line);
        let own = fs::read_to_string(directory.join("ca.pem")).expect("a certificate");
        fs::write(directory.join(CHAIN), own + &parents).expect("a chain");
        keys
    }

    /// Signs a site's requests, and writes the certificates to `output` in the layout of `new-ca`.
    pub(crate) fn sign_requests(&mut self, site: usize, ca: &Path, output: &Path) {
        for kind in KINDS {
            let issued = output.join(kind).join("issued");
            fs::create_dir_all(&issued).expect("a directory");
            fs::copy(ca.join(kind).join(CHAIN), issued.with_file_name("ca.pem")).expect("a copy");
            let requests = self.sites[site].directory.join("requests").join(kind);
            // A user needs no TLS certificate, so one directory can be missing.
            for request in fs::read_dir(requests).into_iter().flatten() {
                let request = request.expect("a request");
                let line = format!(
                    "openssl x509 -req -in {} -CA ca.pem -CAkey priv_sk -copy_extensions copy -days 365 -out {}.pem",
                    request.path().display(),
                    issued.join(request.file_name()).display()
                );
                self.run_in(&ca.join(kind), &line);
            }
        }
    }

    /// Has the site's own CA, if it has one, sign its requests, and installs the certificates.
    pub(crate) fn sign_and_install(&mut self, site: usize) {
        let Some(ca) = self.sites[site].own_ca.clone() else {
            return;
        };
        let issued = self.new_path("issued");
        self.sign_requests(site, &ca, Path::new(&issued));
        self.run(site, &format!("ordain network export --certificates {issued}"));
        self.delete_requests(site);
    }

    /// A CA signs each request only once.
    pub(crate) fn delete_requests(&self, site: usize) {
        fs::remove_dir_all(self.sites[site].directory.join("requests")).expect("the requests");
    }

    /// Returns the flag with which a command writes requests, if the site needs it.
    pub(crate) fn csr_flag(&self, site: usize) -> &'static str {
        if self.sites[site].own_ca.is_some() {
            "--csr"
        } else {
            ""
        }
    }

    /// Revokes a user's current and listed certificates, and returns the path of the CA's revocation list.
    pub(crate) fn revocation_list(&mut self, user: usize) -> String {
        let site = &self.sites[self.users[user].site];
        let ca = site.own_ca.as_ref().unwrap_or(&site.clients.directory).join("ca");
        let database = self.root.join(format!("revoked-{}", site.clients.id));
        if fs::create_dir(&database).is_ok() {
            fs::write(database.join("index.txt"), "").expect("a database");
            fs::write(database.join("settings"), REVOCATION_SETTINGS).expect("the settings");
        }
        let command = format!(
            "openssl ca -config settings -cert {} -keyfile {}/priv_sk",
            certificate_in(&ca),
            ca.display()
        );
        let certificate = certificate_in(&self.users[user].msp.join("signcerts"));
        let listed = self.listed_certificate(user);
        let serial = |file: &Path| {
            Some(
                Certificate::from_pem(&fs::read(file).ok()?)
                    .ok()?
                    .serial()
                    .to_vec(),
            )
        };
        if listed.exists() && serial(&listed) != serial(Path::new(&certificate)) {
            self.run_in(&database, &format!("{command} -revoke {}", listed.display()));
        }
        let list = self.new_path("crl");
        self.run_in(&database, &format!("{command} -revoke {certificate}"));
        self.run_in(&database, &format!("{command} -gencrl -out {list}"));
        list
    }
}
