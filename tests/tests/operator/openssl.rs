//! OpenSSL as an organisation's own CA. Its directory has `ca` and `tlsca`, as in a generated organisation.

use std::fs;
use std::path::{Path, PathBuf};

use crate::network::{Network, certificate_in};

const KINDS: [&str; 2] = ["ca", "tlsca"];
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
            fs::create_dir_all(directory.join(kind)).expect("a directory");
            self.run_in(
                &directory.join(kind),
                &format!(
                    "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650 \
                     -subj /CN={kind}.{name} -keyout priv_sk -out ca.pem"
                ),
            );
        }
        directory
    }

    /// Signs a site's requests, and writes the certificates to `output` in the layout of `new-ca`.
    pub(crate) fn sign_requests(&mut self, site: usize, ca: &Path, output: &Path) {
        for kind in KINDS {
            let issued = output.join(kind).join("issued");
            fs::create_dir_all(&issued).expect("a directory");
            fs::copy(ca.join(kind).join("ca.pem"), issued.with_file_name("ca.pem")).expect("a copy");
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

    /// Revokes a user's certificate, and returns the path of the CA's revocation list.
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
        let list = self.new_path("crl");
        self.run_in(&database, &format!("{command} -revoke {certificate}"));
        self.run_in(&database, &format!("{command} -gencrl -out {list}"));
        list
    }
}
