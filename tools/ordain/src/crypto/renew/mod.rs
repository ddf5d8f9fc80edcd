//! `ordain crypto renew`

mod ca;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use client::crypto::{self, CryptoError, RenewalError};
use jiff::Timestamp;
use serde::Serialize;

use super::{FLAGS_TREE, Failure};
use crate::files::{self, save_backup};
use crate::organisation::slots::{CaKind, Slot, request_renewal};
use crate::{organisation, output};

/// Mode of a new file; an existing file keeps its mode.
const FILE_MODE: u32 = 0o644;
const KEY_MODE: u32 = 0o600;
/// Paths of the TLS certificates within a node or user directory.
const TLS: [&str; 2] = ["tls/server.crt", "tls/client.crt"];
const ENROLMENT: &str = "msp/signcerts";
/// A CA that expires sooner than this should be replaced, which requires updating all channels.
const CA_WARNING_TIME: Duration = Duration::from_hours(365 * 24);

/// Renew certificates for ten years, optionally with new TLS keys.
///
/// The certificates keep their names. The CA that issued the old certificates signs the new ones, so its key must be in
/// the --crypto directory. A node reloads TLS certificates automatically, and uses a new enrolment certificate
/// (signcerts) after a restart. Channel configs need to be updated only if the key changes: after --new-key, run ordain
/// config rotate.
///
/// With your own CAs, pass --csr in the directory of ordain network init-member, have the requests signed, and install
/// the certificates with ordain network export --certificates.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain crypto renew orderer1  # all certificates of this node
  ordain crypto renew orderer1/tls/server.crt
  ordain crypto renew --new-key orderer1 orderer2 orderer3 && ordain config \\
      rotate
  # the CAs, and all their certificates below this directory
  ordain crypto renew --ca .
  # requests for your own CAs, for all nodes and users
  ordain crypto renew --csr
  ordain crypto renew server.crt --crypto crypto-config")]
pub(super) struct Args {
    /// Certificate (PEM), or directory of a node or user. users/NAME also selects a user whose directory was handed over.
    #[arg(required_unless_present = "csr", value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Directory with the organisations and their CA keys.
    #[arg(long, value_name = "DIR", default_value = FLAGS_TREE)]
    crypto: PathBuf,
    /// Also replace the TLS keys, and keep the old files as NAME.old. Enrolment certificates in a directory are left unchanged.
    #[arg(long)]
    new_key: bool,
    /// Renew the root CAs for their existing keys, even if they have expired, and every certificate that they issued in
    /// the .pem and .crt files below PATH and --crypto. Then restart the nodes, and run ordain config set-org-msp.
    #[arg(long, conflicts_with = "new_key")]
    ca: bool,
    /// Write signing requests for your own CAs instead, by default for all nodes and users. With --new-key, they are for
    /// new enrolment and TLS keys. No file in use changes.
    #[arg(long, conflicts_with_all = ["ca", "crypto"])]
    csr: bool,
}

/// The state of one certificate file after the command.
#[derive(Serialize)]
struct Renewal {
    certificate: String,
    /// The file with the new key, if there is one.
    key: Option<String>,
    renewed: bool,
    expires: String,
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        if self.csr {
            return request_renewal(&self.paths, self.new_key);
        }
        organisation::check_links(self.root())?;
        let renewals = self.renew();
        // Some certificates may be renewed despite a failure.
        organisation::refresh(self.root());
        let renewals = renewals?;
        self.print_deliveries(&renewals)?;
        output::summary(&serde_json::json!({"certificates": renewals}))
    }

    fn root(&self) -> &Path {
        self.crypto.parent().unwrap_or(&self.crypto)
    }

    fn handed_over(&self) -> Result<Vec<Slot>, Failure> {
        let mut slots = Vec::new();
        for directory in organisation::all_in(self.root()) {
            slots.extend(
                directory
                    .valid_user_slots()?
                    .into_iter()
                    .filter(Slot::is_handed_over),
            );
        }
        Ok(slots)
    }

    fn print_deliveries(&self, renewals: &[Renewal]) -> Result<(), Failure> {
        let renewed = renewals.iter().filter(|one| one.renewed);
        let mut files: BTreeSet<_> = renewed.map(|one| Path::new(&one.certificate)).collect();
        for directory in organisation::all_in(self.root()) {
            for slot in directory
                .valid_user_slots()?
                .iter()
                .filter(|slot| files.remove(slot.copy.as_path()))
            {
                cli::note!("{}", slot.delivery_step());
                if self.ca && slot.ca == CaKind::Signing {
                    cli::note!("{}", directory.ca_delivery_step(slot));
                }
            }
        }
        for folder in files.iter().filter_map(|file| file.parent()) {
            if !self.ca && (folder.ends_with("tls") || folder.ends_with(ENROLMENT)) {
                cli::note!("next: copy {} to the machine that uses it", folder.display());
            }
        }
        Ok(())
    }

    fn renew(&self) -> Result<Vec<Renewal>, Failure> {
        let handed_over = self.handed_over()?;
        if self.ca {
            let copies = handed_over.into_iter().map(|slot| slot.copy);
            return ca::renew(
                &self.crypto,
                &copies.chain(self.paths.clone()).collect::<Vec<_>>(),
            );
        }
        let mut files = Vec::new();
        for path in &self.paths {
            let slots = handed_over.iter().filter(|slot| slot.was_at(path));
            let copies: Vec<_> = slots.map(|slot| slot.copy.clone()).collect();
            files.extend(if copies.is_empty() {
                certificates(path)?
            } else {
                copies
            });
        }
        if self.new_key {
            files.retain(|file| self.paths.contains(file) || !is_enrolment(file));
            return renew_keys(&self.crypto, &files);
        }
        files.iter().map(|file| renew(&self.crypto, file)).collect()
    }
}

fn is_enrolment(file: &Path) -> bool {
    file.parent().is_some_and(|folder| folder.ends_with("signcerts"))
}

/// Issues all certificates before it replaces the first file, so that a mistake in one path changes nothing.
fn renew_keys(crypto: &Path, certificates: &[PathBuf]) -> Result<Vec<Renewal>, Failure> {
    if certificates.is_empty() {
        return Err(Failure::new("no TLS certificate was found")
            .hint("specify the directory of a node, or its tls/server.crt"));
    }
    let mut issued = BTreeMap::new();
    for file in certificates {
        let content = files::read_text(file)?;
        let renewed = crypto::renew_with_new_key(crypto, &content, SystemTime::now());
        let renewed = renewed.map_err(|error| explain(file, &error))?;
        // A node's folder can be specified twice: directly, and through its symlink in the crypto folder.
        let resolved = file.canonicalize().map_err(|error| Failure::file(file, &error))?;
        issued.insert(resolved, (file, key_file(file)?, renewed));
    }
    let mut renewals = Vec::new();
    for (file, key_file, (certificate, key)) in issued.into_values() {
        save_backup(&key_file, &key_file)?;
        save_backup(file, file)?;
        files::replace(&key_file, key.as_bytes(), KEY_MODE)?;
        files::replace(file, certificate.pem.as_bytes(), FILE_MODE)?;
        let end = Timestamp::try_from(certificate.expires_at).map_err(Failure::new)?;
        output::step(format_args!("{}: new key, valid until {end}", file.display()))?;
        renewals.push(Renewal {
            certificate: file.display().to_string(),
            key: Some(key_file.display().to_string()),
            renewed: true,
            expires: end.to_string(),
        });
    }
    cli::note!("before restarting any of these nodes, run: ordain config rotate");
    cli::note!(
        "enrolment keys are unchanged; if one was exposed, see docs/operating/security.md#if-a-key-is-compromised"
    );
    Ok(renewals)
}

/// Returns the key file for a certificate, such as `NAME.key` for `NAME.crt`.
fn key_file(certificate: &Path) -> Result<PathBuf, Failure> {
    let key = certificate.with_extension("key");
    if key.is_file() {
        return Ok(key);
    }
    Err(Failure::new(format!(
        "cannot replace the key of {}: {} does not exist",
        certificate.display(),
        key.display()
    ))
    .hint("--new-key requires the TLS key to be stored next to its certificate, for example tls/server.key"))
}

/// Returns `path` if it is a file, or the certificates in it if it is a node or user directory.
fn certificates(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let enrolled = fs::read_dir(path.join(ENROLMENT)).into_iter().flatten().flatten();
    let tls = TLS.map(|file| path.join(file)).into_iter();
    let found: Vec<_> = tls
        .filter(|file| file.is_file())
        .chain(enrolled.map(|entry| entry.path()))
        .collect();
    if found.is_empty() {
        let text = format!("{} has neither tls/server.crt nor {ENROLMENT}", path.display());
        return Err(Failure::new(text).hint("specify the directory of a node or user, or a certificate"));
    }
    Ok(found)
}

fn renew(crypto: &Path, file: &Path) -> Result<Renewal, Failure> {
    let renewal = |renewed, expires| Renewal {
        certificate: file.display().to_string(),
        key: None,
        renewed,
        expires,
    };
    let content = files::read_text(file)?;
    let renewed = match crypto::renew(crypto, &content, SystemTime::now()) {
        Ok(renewed) => renewed,
        Err(RenewalError::AuthorityExpires { end }) if is_far_away(&end) => {
            output::step(format!(
                "{}: unchanged; already valid until its CA expires on {end}",
                file.display()
            ))?;
            return Ok(renewal(false, end));
        }
        Err(error) => return Err(explain(file, &error)),
    };
    files::replace(file, renewed.pem.as_bytes(), FILE_MODE)?;
    let end = Timestamp::try_from(renewed.expires_at).map_err(Failure::new)?;
    output::step(format!("{}: valid until {end}", file.display()))?;
    Ok(renewal(true, end.to_string()))
}

fn is_far_away(end: &str) -> bool {
    let end = end.parse::<Timestamp>();
    end.is_ok_and(|end| end > Timestamp::now() + CA_WARNING_TIME)
}

fn explain(file: &Path, error: &RenewalError) -> Failure {
    let failure = Failure::new(format!("{}: {error}", file.display()));
    match error {
        RenewalError::NoAuthority { .. } | RenewalError::Crypto(CryptoError::NoFile { .. }) => failure.hint(
            "use --crypto to specify the directory with that CA and its key; with your own CA, write \
             requests with ordain crypto renew --csr; with Fabric CA, see \
             docs/operating/migrate-routine.md#renew-certificates",
        ),
        RenewalError::Authority | RenewalError::AuthorityExpires { .. } => failure.hint(
            "renew the CAs together with their certificates: run ordain crypto renew --ca DIR with the \
             organisation's directory (docs/operating/emergencies.md)",
        ),
        RenewalError::NotPem | RenewalError::Crypto(_) => failure,
    }
}

#[cfg(test)]
mod tests {
    use client::crypto::{KeyType, OrgKind, OrgSpec, extend, make};
    use identity::Certificate;

    use super::*;

    #[test]
    fn all_certificates_in_node_folder_are_renewed() {
        let root = tempfile::tempdir().unwrap();
        let now = SystemTime::now();
        let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::Ed25519);
        let made = make(root.path(), std::slice::from_ref(&org), now).unwrap();
        let earlier = now - Duration::from_hours(24);
        extend(root.path(), &[org.with_node("o1", &[])], earlier).unwrap();
        let node = made[0].node("o1.a.test");
        let ends = || {
            let files = certificates(&node).unwrap();
            let end = |file: &PathBuf| {
                Certificate::from_pem(&fs::read(file).unwrap())
                    .unwrap()
                    .expires_at()
            };
            files.iter().map(end).collect::<Vec<_>>()
        };
        let before = ends();
        renew_all(root.path(), &node).unwrap();
        let after = ends();
        assert_eq!(after.len(), 2);
        assert!(std::iter::zip(&before, &after).all(|(before, after)| after > before));

        renew_all(root.path(), &node).unwrap();
        assert_eq!(ends(), after);
    }

    #[test]
    fn certificate_never_starts_before_its_ca() {
        let (root, now) = (tempfile::tempdir().unwrap(), SystemTime::now());
        let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256).with_node("o1", &[]);
        let made = make(root.path(), &[org], now + Duration::from_mins(4)).unwrap();
        let old = fs::read_to_string(made[0].enrolment_certificate("o1.a.test")).unwrap();
        let (new, _) = crypto::renew_with_new_key(root.path(), &old, now).unwrap();
        let start = |pem: &str| Certificate::from_pem(pem.as_bytes()).unwrap().valid_from();
        assert_eq!(start(&new.pem), start(&old));
    }

    #[test]
    fn renewal_fails_if_ca_expires_soon() {
        let root = tempfile::tempdir().unwrap();
        let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::Ed25519).with_node("o1", &[]);
        let long_ago = SystemTime::now() - Duration::from_hours(3600 * 24);
        let made = make(root.path(), &[org], long_ago).unwrap();
        assert!(renew_all(root.path(), &made[0].node("o1.a.test")).is_err());
    }

    #[test]
    fn new_key_replaces_only_the_tls_pair_and_keeps_copies() {
        let root = tempfile::tempdir().unwrap();
        let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::P256).with_node("o1", &["127.0.0.1"]);
        let paths = make(root.path(), &[org], SystemTime::now()).unwrap().remove(0);
        let (node, enrolment) = (paths.node("o1.a.test"), paths.enrolment_certificate("o1.a.test"));
        let read = |name: &str| fs::read(node.join("tls").join(name)).unwrap();
        let (first, enrolled) = (read("server.key"), fs::read(&enrolment).unwrap());
        let renew = |paths: &[&Path]| {
            let paths = paths.iter().map(PathBuf::from).collect();
            let crypto = root.path().to_owned();
            Args {
                paths,
                crypto,
                new_key: true,
                ca: false,
                csr: false,
            }
            .run()
        };

        renew(&[&node, &enrolment]).unwrap_err();
        assert_eq!(read("server.key"), first);

        renew(&[&node, &node]).unwrap();
        let second = read("server.key");
        renew(&[&node]).unwrap();
        assert_ne!(first, second);
        assert_eq!([read("server.key.old"), read("server.key.old2")], [first, second]);
        assert_eq!(fs::read(&enrolment).unwrap(), enrolled);
        let pair = sdk::connection_file::TlsFiles {
            ca: paths.tls_ca(),
            certificate: Some(node.join("tls/server.crt")),
            key: Some(node.join("tls/server.key")),
            server_name: None,
        };
        pair.load().unwrap();
    }

    fn renew_all(crypto: &Path, node: &Path) -> Result<(), Failure> {
        let renew = Args {
            paths: vec![node.to_owned()],
            crypto: crypto.to_owned(),
            new_key: false,
            ca: false,
            csr: false,
        };
        renew.run()
    }
}
