//! `ordain crypto renew`

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use client::crypto::{self, RenewalError};
use jiff::Timestamp;

use super::{FLAGS_TREE, Failure};
use crate::{files, output};

/// Mode of a new file; the old one has its own.
const FILE_MODE: u32 = 0o644;
/// Certificates of a node or user in its folder.
const TLS: [&str; 2] = ["tls/server.crt", "tls/client.crt"];
const ENROLMENT: &str = "msp/signcerts";
/// An authority that ends sooner should be replaced, which takes updates of all channels.
const AUTHORITY_WARNING_TIME: Duration = Duration::from_hours(365 * 24);

/// Renew certificates: the same key and names, valid for ten more years.
///
/// They are signed by the authority that has issued the old ones, whose key must be in the folder of identities. A node notices new
/// TLS certificates by itself. A new enrolment certificate, in signcerts, is used from the next start on. Channels need no
/// update, since nodes know each other by their keys.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain crypto renew orderer1                        all certificates of this node
  ordain crypto renew orderer1/tls/server.crt
  ordain crypto renew server.crt --crypto crypto-config")]
pub(super) struct Args {
    /// Certificate (PEM), or folder of a node or user.
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Folder with the organisations and the keys of their authorities.
    #[arg(long, value_name = "DIR", default_value = FLAGS_TREE)]
    crypto: PathBuf,
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        for path in &self.paths {
            for file in certificates(path)? {
                renew(&self.crypto, &file)?;
            }
        }
        Ok(())
    }
}

/// The file itself, or the certificates in the folder of a node or user.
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
        return Err(Failure::new(text).hint("name the folder of a node or user, or a certificate"));
    }
    Ok(found)
}

fn renew(crypto: &Path, file: &Path) -> Result<(), Failure> {
    let content = files::read(file)?;
    let renewed = match crypto::renew(crypto, files::text(&content)?, SystemTime::now()) {
        Ok(renewed) => renewed,
        Err(RenewalError::AuthorityExpires { end }) if is_far_away(&end) => {
            return output::line(format!(
                "{}: unchanged, valid as long as its authority, until {end}",
                file.display()
            ));
        }
        Err(error) => return Err(explain(file, &error)),
    };
    files::replace(file, renewed.pem.as_bytes(), FILE_MODE)?;
    let end = Timestamp::try_from(renewed.expires_at).map_err(Failure::new)?;
    output::line(format!("{}: valid until {end}", file.display()))
}

fn is_far_away(end: &str) -> bool {
    let end = end.parse::<Timestamp>();
    end.is_ok_and(|end| SystemTime::from(end) > SystemTime::now() + AUTHORITY_WARNING_TIME)
}

fn explain(file: &Path, error: &RenewalError) -> Failure {
    let failure = Failure::new(format!("{}: {error}", file.display()));
    match error {
        RenewalError::NoAuthority { .. } => failure.hint(
            "name the folder with that authority and its key with --crypto, or have whoever keeps the key issue a certificate for the \
             same key",
        ),
        RenewalError::Authority | RenewalError::AuthorityExpires { .. } => failure.hint(
            "before an authority expires, begin with a new one: ordain config set-org-msp takes an MSP folder with both",
        ),
        RenewalError::NotPem | RenewalError::Crypto(_) => failure,
    }
}

#[cfg(test)]
mod tests {
    use client::crypto::{KeyType, OrgKind, OrgSpec, extend, make};
    use configtx::identity::Certificate;

    use super::*;

    #[test]
    fn all_certificates_in_the_folder_of_a_node_are_renewed() {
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
    fn an_authority_that_ends_soon_is_an_error() {
        let root = tempfile::tempdir().unwrap();
        let org = OrgSpec::new(OrgKind::Orderer, "a.test", KeyType::Ed25519).with_node("o1", &[]);
        let long_ago = SystemTime::now() - Duration::from_hours(3600 * 24);
        let made = make(root.path(), &[org], long_ago).unwrap();
        assert!(renew_all(root.path(), &made[0].node("o1.a.test")).is_err());
    }

    fn renew_all(crypto: &Path, node: &Path) -> Result<(), Failure> {
        let renew = Args {
            paths: vec![node.to_owned()],
            crypto: crypto.to_owned(),
        };
        renew.run()
    }
}
