//! Keys and certificate signing requests (PKCS #10) for an orderer organisation that has its own CAs.

use std::path::Path;

use super::certificate::{Attribute, Name, Purpose};
use super::key::PrivateKey;
use super::{CryptoError, FileTree, KeyType, OrgPaths, OrgSpec, der, pem_block};

const EXTENSION_REQUEST: &[u32] = &[1, 2, 840, 113_549, 1, 9, 14];

/// Creates P-256 keys at their usual `paths`, and their requests in `requests/ca` and `requests/tlsca`.
pub fn signing_requests(org: &OrgSpec, paths: &OrgPaths) -> Result<FileTree, CryptoError> {
    let mut tree = FileTree::default();
    let mut add = |folder: &Path, side: &str, name: &str, role: &str, names: Vec<String>| {
        for (ca, key_file, unit, purpose) in [
            ("ca", "msp/keystore/priv_sk".to_owned(), role, Purpose::Enrolment),
            ("tlsca", format!("tls/{side}.key"), "", Purpose::Tls { names }),
        ] {
            let subject = Name::default()
                .with(Attribute::Organization, &[&org.domain])
                .with(Attribute::OrganizationalUnit, &[unit])
                .with(Attribute::CommonName, &[name]);
            let key = PrivateKey::generate(KeyType::P256)?;
            tree.private(folder.join(key_file), &key.pem());
            tree.public(
                format!("requests/{ca}/{name}.csr"),
                &request(&subject, &key, &purpose)?,
            );
        }
        Ok::<_, CryptoError>(())
    };
    let admin = org.admin_name();
    add(&paths.user(&admin), "client", &admin, "admin", Vec::new())?;
    for name in org.users.iter().map(|user| &user.common_name) {
        add(&paths.user(name), "client", name, "client", Vec::new())?;
    }
    for node in &org.nodes {
        let name = &node.common_name;
        add(
            &paths.node(name),
            "server",
            name,
            "orderer",
            node.alternative_names.clone(),
        )?;
    }
    Ok(tree)
}

fn request(subject: &Name, key: &PrivateKey, purpose: &Purpose) -> Result<String, CryptoError> {
    let extensions = der::sequence(&purpose.extensions(&key.identifier(), None)?);
    let attribute = der::sequence(&[der::oid(EXTENSION_REQUEST), der::set_of(vec![extensions])]);
    let info = der::sequence(&[
        der::unsigned(&[0]),
        subject.encode(),
        key.public_key_info()?,
        der::element(0xa0, &attribute),
    ]);
    let signature = der::bit_string(&key.sign(&info)?);
    Ok(pem_block(
        "CERTIFICATE REQUEST",
        &der::sequence(&[info, key.signature_algorithm(), signature]),
    ))
}
