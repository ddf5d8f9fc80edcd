//! Keys and certificate signing requests for an orderer organisation that has its own CAs.

use std::path::Path;

use super::profile::{Profile, Usage, new_key};
use super::{CryptoError, FileTree, OrgPaths, OrgSpec};

/// Creates P-256 keys at their usual `paths`, and their requests in `requests/ca` and `requests/tlsca`.
pub fn signing_requests(org: &OrgSpec, paths: &OrgPaths) -> Result<FileTree, CryptoError> {
    let mut tree = FileTree::default();
    let mut add = |folder: &Path, side: &str, name: &str, role: &str, hosts: Vec<String>| {
        for (ca, key_file, usage) in [
            (
                "ca",
                "msp/keystore/priv_sk".to_owned(),
                Usage::Enrolment(role.to_owned()),
            ),
            ("tlsca", format!("tls/{side}.key"), Usage::Tls(hosts)),
        ] {
            let profile = Profile {
                domain: org.domain.clone(),
                name: name.to_owned(),
                usage,
            };
            let key = new_key()?;
            let key_file = folder.join(key_file);
            let request = profile.request(&key, &key_file)?;
            tree.private(key_file, &key);
            tree.public(format!("requests/{ca}/{name}.csr"), &request.to_pem());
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
