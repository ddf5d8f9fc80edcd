//! Installs the certificates that an organisation's own CAs have issued for its signing requests.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use client::crypto::node_ous_yaml;
use client::genesis::Member;
use configtx::Bundle;
use configtx::identity::{Certificate, SigningIdentity};
use devnet::network::genesis_file;

use super::member::{Directory, PUBLIC_MODE};
use crate::crypto::certificate_files;
use crate::{Failure, ca_chain, files};

const REISSUE: &str = "have one CA sign all requests of a directory, with the requested subjects and extensions; nothing was changed";

/// Certificates in any order.
pub(super) struct Pool(Vec<Arc<Certificate>>);

impl Pool {
    pub(super) fn read(paths: Vec<PathBuf>) -> Result<Self, Failure> {
        let mut found: Vec<Arc<Certificate>> = Vec::new();
        for path in certificate_files(paths)? {
            found.extend(ca_chain::read(&path)?);
        }
        // A reissued certificate takes precedence.
        found.sort_by_key(|certificate| std::cmp::Reverse(certificate.valid_from()));
        Ok(Self(found))
    }

    /// Returns the CAs of `leaf` as PEM, from its issuer to the root.
    pub(super) fn chain(&self, leaf: &Certificate) -> Result<Vec<String>, Failure> {
        let chain = ca_chain::issuers(&self.0, leaf).map_err(|failure| {
            failure.hint(
                "pass the certificates of all CAs up to the root to ordain network export --certificates",
            )
        })?;
        Ok(chain.iter().map(|ca| ca.to_pem()).collect())
    }

    /// Pairs the key in a file with the certificate that was issued for `request`.
    fn pair(&self, msp_id: &str, key: &Path, request: &str) -> Result<SigningIdentity, Failure> {
        let key = files::read(key)?;
        let key = files::text(&key)?;
        let found = self
            .0
            .iter()
            .find_map(|one| SigningIdentity::new(msp_id, &one.to_pem(), key).ok());
        found.ok_or_else(|| {
            Failure::new(format!("no certificate matches requests/{request}.csr"))
                .hint("have every request signed, and pass all certificates; nothing was changed")
        })
    }
}

/// A node or user with its new certificates.
struct Holder {
    name: String,
    role: &'static str,
    msp: PathBuf,
    tls_file: PathBuf,
    enrolment: SigningIdentity,
    tls: SigningIdentity,
}

impl Holder {
    fn files(&self) -> [(PathBuf, String); 2] {
        [
            (
                self.msp.join(format!("signcerts/{}-cert.pem", self.name)),
                self.enrolment.certificate().to_pem(),
            ),
            (self.tls_file.clone(), self.tls.certificate().to_pem()),
        ]
    }

    fn check(&self, member: &Member, config: &Bundle, pool: &Pool) -> Result<(), Failure> {
        let (enrolment, tls) = (self.enrolment.certificate(), self.tls.certificate());
        if !enrolment
            .organizational_units()
            .iter()
            .any(|unit| unit == self.role)
        {
            return Err(Failure::new(format!("the subject lacks OU={}", self.role)));
        }
        config.identify(self.enrolment.serialized())?.validate()?;
        if pool.chain(tls)? != member.tls_ca {
            return Err(Failure::new("the TLS certificate is from another CA"));
        }
        if enrolment.expires_at().min(tls.expires_at()) < SystemTime::now() {
            return Err(Failure::new("a certificate has expired"));
        }
        Ok(())
    }
}

/// Validates all certificates before it writes any file.
pub(super) fn install(directory: &Directory, pool: &Pool) -> Result<(), Failure> {
    if genesis_file(&directory.root).exists() {
        return Err(Failure::new(
            "cannot install certificates: the organisation has already joined a channel",
        )
        .hint("change its CAs with ordain config replace-ca"));
    }
    let holders = holders(directory, pool)?;
    let leaves: BTreeMap<_, _> = holders.iter().flat_map(Holder::files).collect();
    let member = directory.describe(pool, |file| Ok(Certificate::from_pem(leaves[file].as_bytes())?))?;
    let config = member
        .validate()
        .map_err(|error| Failure::new(error).hint(REISSUE))?;
    for holder in &holders {
        holder.check(&member, &config, pool).map_err(|error| {
            Failure::new(format!("cannot use the certificates of {}: {error}", holder.name)).hint(REISSUE)
        })?;
    }
    leaves.iter().try_for_each(|(file, pem)| write(file, pem))?;
    // Admin listeners accept every certificate below this CA, so they trust the issuing CA rather than its root.
    let tls_ca = &member.tls_ca[0];
    for holder in &holders {
        write(&holder.tls_file.with_file_name("ca.crt"), tls_ca)?;
        write_cas(&holder.msp, &member)?;
    }
    write(&directory.paths.tls_ca(), tls_ca)?;
    write_cas(&directory.paths.msp(), &member)
}

fn holders(directory: &Directory, pool: &Pool) -> Result<Vec<Holder>, Failure> {
    let Directory {
        org,
        paths,
        connection,
        ..
    } = directory;
    let holder = |msp: PathBuf, role, side: &str| -> Result<Holder, Failure> {
        let name = msp
            .parent()
            .and_then(Path::file_name)
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let tls_file = msp.with_file_name("tls").join(format!("{side}.crt"));
        Ok(Holder {
            enrolment: pool.pair(&org.msp_id, &msp.join("keystore/priv_sk"), &format!("ca/{name}"))?,
            tls: pool.pair(
                &org.msp_id,
                &tls_file.with_extension("key"),
                &format!("tlsca/{name}"),
            )?,
            name,
            role,
            msp,
            tls_file,
        })
    };
    let nodes = org
        .nodes
        .iter()
        .map(|name| holder(paths.node_msp(name), "orderer", "server"));
    let users = connection.identities.iter().chain([&connection.identity]);
    let users = users.map(|user| holder(user.msp.clone(), "client", "client"));
    let admin = holder(paths.user_msp(&paths.admin_name()), "admin", "client");
    nodes.chain(users).chain([admin]).collect()
}

fn write_cas(msp: &Path, member: &Member) -> Result<(), Failure> {
    for (prefix, chain) in [("", &member.ca), ("tls", &member.tls_ca)] {
        // An earlier run may have installed a longer chain.
        let stale = msp.join(format!("{prefix}intermediatecerts"));
        if stale.exists() {
            fs::remove_dir_all(&stale).map_err(|error| Failure::file(&stale, &error))?;
        }
        for (index, pem) in chain.iter().enumerate() {
            write(&msp.join(format!("{prefix}{}", ca_file(chain, index))), pem)?;
        }
    }
    write(&msp.join("config.yaml"), &node_ous_yaml(&ca_file(&member.ca, 0)))
}

fn ca_file(chain: &[String], index: usize) -> String {
    if index + 1 == chain.len() {
        "cacerts/ca.pem".to_owned()
    } else {
        format!("intermediatecerts/ca{index}.pem")
    }
}

fn write(file: &Path, content: &str) -> Result<(), Failure> {
    if let Some(parent) = file.parent() {
        fs::create_dir_all(parent).map_err(|error| Failure::file(parent, &error))?;
    }
    files::replace(file, content.as_bytes(), PUBLIC_MODE)
}
