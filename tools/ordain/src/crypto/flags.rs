//! Parses organisations from flags such as `--orderer-org OrdererMSP:example.com:nodes=3`.

use std::path::Path;
use std::str::FromStr;

use clap::ArgGroup;
use client::crypto::config::COUNT_MAX;
use client::crypto::{KeyType, Manifest, ManifestOrg, OrgKind, OrgPaths, OrgSpec};
use client::genesis::ConsensusKind;
use devnet::arguments::{KeyArg, NetworkKeys};

use super::{Failure, members, output};

#[derive(Debug, clap::Args)]
#[command(
    next_help_heading = "Organisation options (without a config file)",
    group(ArgGroup::new("organisations").args(["orderer_org", "org"]).multiple(true))
)]
pub(super) struct OrgFlags {
    /// Orderer organisation: MSP id, domain, number of nodes (default 1) and users (default 0). Nodes are named
    /// orderer0.DOMAIN, orderer1.DOMAIN, ... May be repeated.
    #[arg(long, value_name = "MSPID:DOMAIN[:nodes=N][:users=N]")]
    orderer_org: Vec<OrgArg>,
    /// Application organisation: MSP id, domain, number of users (default 1) and peers (default 0). Users are named
    /// User1@DOMAIN, ... May be repeated.
    #[arg(long, value_name = "MSPID:DOMAIN[:users=N][:peers=N]")]
    org: Vec<OrgArg>,
    /// Type of all keys [default: p256 for --orderer-org, since BFT requires it; ed25519 for --org].
    #[arg(long, value_enum, requires = "organisations")]
    key: Option<KeyArg>,
    /// Additional DNS name or IP address for the nodes' TLS certificates. May be repeated.
    #[arg(long, value_name = "NAME", default_values = ["localhost", "127.0.0.1", "::1"], requires = "organisations", value_parser = host_name)]
    san: Vec<String>,
}

const HOST_NAME_RULE: &str = "use only ASCII letters, digits, '.', '-' and '_', without a scheme or port";

/// Parses a DNS name, a wildcard name or an IP address.
fn host_name(text: &str) -> Result<String, String> {
    let bare = text.trim().trim_start_matches('[').trim_end_matches(']');
    let is_legal = |character: char| character.is_ascii_alphanumeric() || "-._".contains(character);
    let name = bare.strip_prefix("*.").unwrap_or(bare);
    let is_name = !name.is_empty() && name.chars().all(is_legal);
    if is_name || bare.parse::<std::net::IpAddr>().is_ok() {
        return Ok(bare.to_owned());
    }
    Err(format!("not a host name or IP address: {HOST_NAME_RULE}"))
}

/// `MSPID:DOMAIN[:key=N]...`
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct OrgArg {
    msp_id: String,
    domain: String,
    nodes: Option<u32>,
    users: Option<u32>,
}

impl FromStr for OrgArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = text.split(':');
        let mut named = |what: &str| {
            let part = parts.next().filter(|part| !part.is_empty());
            part.map(str::to_owned)
                .ok_or_else(|| format!("{what} is missing"))
        };
        let mut org = Self {
            msp_id: named("the MSP id")?,
            domain: named("the domain")?,
            nodes: None,
            users: None,
        };
        if org.domain.starts_with(['.', '*']) || host_name(&org.domain).is_err() {
            return Err(format!(
                "{:?} is not a valid domain: {HOST_NAME_RULE}",
                org.domain
            ));
        }
        for part in parts {
            let (key, number) = part.split_once('=').unwrap_or((part, ""));
            let number = number
                .parse()
                .map_err(|_| format!("invalid option {part:?}: expected {key}=NUMBER"))?;
            if i64::from(number) > COUNT_MAX {
                return Err(format!("{part:?} exceeds the limit of {COUNT_MAX}"));
            }
            match key {
                "nodes" | "peers" => org.nodes = Some(number),
                "users" => org.users = Some(number),
                _ => return Err(format!("unknown option {key:?}: expected nodes, peers or users")),
            }
        }
        Ok(org)
    }
}

impl OrgArg {
    pub(crate) fn msp_id(&self) -> &str {
        &self.msp_id
    }

    /// Checks that the MSP id can name the organisation in a channel config.
    pub(crate) fn check_name(&self) -> Result<(), String> {
        configtx::tree::check_key(&self.msp_id).map_err(|error| {
            let id = &self.msp_id;
            format!("{id:?} is not a valid organisation name in a channel config: {error}; use only ASCII letters, \
                 digits, '.' and '-'")
        })
    }

    /// Whether the number of nodes or peers is given.
    pub(crate) fn has_nodes(&self) -> bool {
        self.nodes.is_some()
    }

    /// Returns the specification of the organisation's identities. `names` are additional names for its nodes.
    pub(crate) fn spec(&self, kind: OrgKind, key: KeyType, names: &[&str]) -> OrgSpec {
        let (prefix, nodes, users) = match kind {
            OrgKind::Orderer => ("orderer", self.nodes.unwrap_or(1), self.users.unwrap_or(0)),
            OrgKind::Peer => ("peer", self.nodes.unwrap_or(0), self.users.unwrap_or(1)),
        };
        let spec = OrgSpec::new(kind, &self.domain, key).with_users(users);
        (0..nodes).fold(spec, |spec, number| {
            spec.with_node(&format!("{prefix}{number}"), names)
        })
    }
}

impl OrgFlags {
    pub(super) fn is_empty(&self) -> bool {
        self.orderer_org.is_empty() && self.org.is_empty()
    }

    /// Creates the organisations below `root` with `make`, and adds them to the manifest.
    pub(super) fn run(
        &self,
        root: &Path,
        make: impl Fn(&Path, &[OrgSpec]) -> Result<Vec<OrgPaths>, Failure>,
    ) -> Result<(), Failure> {
        // An id that is not a valid name causes only a warning, because a configtx.yaml can give the organisation a
        // different name.
        let typed = self.orderer_org.iter().chain(&self.org);
        output::warn(&typed.filter_map(|org| org.check_name().err()).collect::<Vec<_>>());
        let orgs = self.orgs();
        let mut manifest = existing_manifest(root)?;
        let specs: Vec<_> = orgs.iter().map(|(_, spec)| spec.clone()).collect();
        let folders = make(root, &specs)?;
        let mut created = Vec::new();
        for ((msp_id, spec), paths) in orgs.into_iter().zip(folders) {
            let mut organisation = super::to_json(&spec, &paths);
            organisation["msp_id"] = msp_id.as_str().into();
            created.push(organisation);
            let (folder, members) = (paths.root().display(), members(&spec));
            output::step(format!("{msp_id:<16} {folder} ({members})"))?;
            let listed = &mut manifest.organisations;
            listed.retain(|org| (org.kind, &org.domain) != (spec.kind, &spec.domain));
            if listed.iter().any(|org| org.msp_id == msp_id) {
                output::warn(&[format!(
                    "two organisations with different CAs have the MSP id {msp_id}, so no channel can contain both. \
                     For one organisation with orderers and users, pass only --orderer-org {msp_id}:DOMAIN:users=N"
                )]);
            }
            listed.push(ManifestOrg {
                kind: spec.kind,
                msp_id,
                domain: spec.domain,
                nodes: spec.nodes.into_iter().map(|node| node.common_name).collect(),
            });
        }
        manifest.write(root)?;
        super::summary(&created)
    }

    fn orgs(&self) -> Vec<(String, OrgSpec)> {
        let names: Vec<_> = self.san.iter().map(String::as_str).collect();
        let keys = NetworkKeys::new(ConsensusKind::Etcdraft, self.key);
        let kinds = [
            (OrgKind::Orderer, keys.orderers, &self.orderer_org),
            (OrgKind::Peer, keys.clients, &self.org),
        ];
        let specs = kinds.into_iter().flat_map(|(kind, key, orgs)| {
            let spec = |org: &OrgArg| (org.msp_id.clone(), org.spec(kind, key, &names));
            orgs.iter().map(spec).collect::<Vec<_>>()
        });
        specs.collect()
    }
}

/// Organisations may be added to an existing tree.
fn existing_manifest(root: &Path) -> Result<Manifest, Failure> {
    if Manifest::exists(root) {
        Ok(Manifest::read(root)?)
    } else {
        Ok(Manifest::default())
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use client::crypto::{CryptoError, make, make_anew};

    use super::*;

    type Make = fn(&Path, &[OrgSpec], SystemTime) -> Result<Vec<OrgPaths>, CryptoError>;

    #[test]
    fn organisation_argument_is_parsed_by_parts() {
        let org: OrgArg = "Org1MSP:org1.test:users=2:peers=3".parse().unwrap();
        assert_eq!(
            (org.msp_id.as_str(), org.domain.as_str()),
            ("Org1MSP", "org1.test")
        );
        assert_eq!((org.nodes, org.users), (Some(3), Some(2)));
        for bad in [
            "",
            "a",
            "a:",
            ":b",
            "a:b:c",
            "a:b:nodes=x",
            "a:b:hosts=1",
            "a:../b",
        ] {
            assert!(bad.parse::<OrgArg>().is_err(), "{bad} was taken");
        }
    }

    #[test]
    fn invalid_names_are_rejected_when_parsing() {
        for name in ["*.org.test", "o1.svc.", "::1", "[::1]", "10.0.0.1"] {
            assert!(host_name(name).is_ok(), "{name}");
        }
        for name in ["", "o1:7050", "https://o1", "a,b", "büro.test"] {
            assert!(host_name(name).is_err(), "{name}");
        }
        let check = |org: &str| org.parse::<OrgArg>().unwrap().check_name();
        assert!(
            check("Org_1:org1.test")
                .unwrap_err()
                .contains("illegal characters")
        );
        assert_eq!(check("Org-1:org1.test"), Ok(()));
    }

    #[test]
    fn second_run_adds_organisations_without_replacing() {
        let root = tempfile::tempdir().unwrap();
        let call = |org: &str, make: Make| {
            let flags = OrgFlags {
                orderer_org: vec![],
                org: vec![org.parse().unwrap()],
                key: Some(KeyArg::P256),
                san: vec![],
            };
            flags.run(root.path(), |root, orgs| Ok(make(root, orgs, SystemTime::now())?))
        };
        call("Org1MSP:org1.test", make).unwrap();
        call("Org2MSP:org2.test:peers=1", make).unwrap();
        call("Org1MSP:org1.test", make).unwrap_err();
        call("OtherMSP:org1.test", make_anew).unwrap();
        let manifest = Manifest::read(root.path()).unwrap();
        let ids: Vec<_> = manifest
            .organisations
            .iter()
            .map(|org| org.msp_id.as_str())
            .collect();
        assert_eq!(ids, ["Org2MSP", "OtherMSP"]);
        assert_eq!(manifest.organisations[0].nodes, ["peer0.org2.test"]);
    }
}
