//! The keys of one organisation, from a tree of `ordain crypto`.

use std::fs::read_to_string;
use std::path::Path;

use client::crypto::{OrgKind, OrgPaths};
use identity::SigningIdentity;
use sdk::msp_folder::signing_identity;

use super::Issuer;

pub(crate) struct Organisation {
    pub(crate) msp_id: String,
    pub(crate) paths: OrgPaths,
    pub(crate) ca: Issuer,
    pub(crate) admin: SigningIdentity,
    pub(crate) user: SigningIdentity,
    pub(crate) nodes: Vec<Node>,
}

pub(crate) struct Node {
    /// The common name, which is also a host name.
    pub(crate) name: String,
    pub(crate) identity: SigningIdentity,
}

impl Organisation {
    /// Reads an orderer organisation whose nodes are named `orderer1`, `orderer2` and so on.
    pub(crate) fn read(tree: &Path, msp_id: &str, domain: &str, nodes: usize) -> Self {
        let paths = OrgPaths::below(tree, OrgKind::Orderer, domain);
        let user =
            |name: &str| signing_identity(&paths.user_msp(&format!("{name}@{domain}")), msp_id).unwrap();
        let node = |number: usize| {
            let name = format!("orderer{number}.{domain}");
            let identity = signing_identity(&paths.node_msp(&name), msp_id).unwrap();
            Node { name, identity }
        };
        let [certificate, key] = [&format!("ca.{domain}-cert.pem"), "priv_sk"]
            .map(|file: &str| read_to_string(paths.root().join("ca").join(file)).unwrap());
        Self {
            msp_id: msp_id.to_owned(),
            ca: Issuer(SigningIdentity::new(msp_id, &certificate, &key).unwrap()),
            admin: user("Admin"),
            user: user("User1"),
            nodes: (1..=nodes).map(node).collect(),
            paths,
        }
    }
}
