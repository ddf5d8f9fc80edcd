//! The files of an operator from Fabric: cryptogen's folders, the nodes' settings, and a hand-written connection file.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tests::fixture::process;

use super::write_json;
use crate::network::{CRYPTOGEN_OUTPUT, FIRST_CHANNEL, Network, Node, Organisation, Program, Role, Site};

const ORDERERS: &str = "OrdererOrgs";
const CLIENTS: &str = "PeerOrgs";

impl Network {
    /// Creates the directory of an operator that has no nodes yet.
    pub(super) fn generate_site(&mut self) -> usize {
        let site = self.sites.len();
        let directory = self.root.join(format!("org{site}"));
        let orderers = self.generate_organisation(&directory, ORDERERS, &format!("Orderer{site}"));
        let clients = self.generate_clients(&directory, &format!("Org{site}"));
        let administrator = orderers.user_msp("Admin");
        let msp = administrator
            .strip_prefix(&directory)
            .expect("a path in the site");
        let tls = msp.with_file_name("tls");
        let file = json!({
            "channel": FIRST_CHANNEL,
            "genesis": "genesis.block",
            "identity": {"msp_id": orderers.id, "msp": msp},
            "tls": {"ca": tls.join("ca.crt")},
            "admin_tls": {
                "ca": tls.join("ca.crt"),
                "certificate": tls.join("client.crt"),
                "key": tls.join("client.key"),
            },
            "orderers": [],
        });
        write_json(&directory.join("connection.json"), &file);
        self.sites.push(Site {
            directory,
            orderers,
            clients,
            own_ca: None,
            role: Role::Outsider,
        });
        site
    }

    /// Creates an application organisation with `User1`.
    pub(crate) fn generate_clients(&mut self, directory: &Path, name: &str) -> Organisation {
        let organisation = self.generate_organisation(directory, CLIENTS, name);
        self.extend(&organisation, json!({"Users": {"Count": 1}}));
        organisation
    }

    fn generate_organisation(&mut self, directory: &Path, section: &str, name: &str) -> Organisation {
        let parent = if section == ORDERERS { "orderer" } else { "peer" };
        let path = format!(
            "{CRYPTOGEN_OUTPUT}/{parent}Organizations/{}.example",
            name.to_lowercase()
        );
        fs::create_dir_all(directory).expect("a directory");
        let organisation = Organisation {
            id: format!("{name}MSP"),
            directory: directory.join(path),
        };
        self.extend(&organisation, json!({}));
        organisation
    }

    /// Creates the organisation unless it exists, and then the identities of `entry` that it lacks.
    fn extend(&mut self, organisation: &Organisation, mut entry: Value) {
        let parent = organisation.directory.parent().expect("a parent");
        let section = if parent.ends_with("ordererOrganizations") {
            ORDERERS
        } else {
            CLIENTS
        };
        entry["Name"] = json!(organisation.id);
        entry["Domain"] = json!(organisation.domain());
        entry["EnableNodeOUs"] = json!(self.fabric().design.has_node_ous);
        let config = self.new_path("crypto-config");
        write_json(Path::new(&config), &json!({section: [entry]}));
        let output = parent.parent().expect("cryptogen's output").display();
        let arguments = format!("extend --config {config} --input {output}");
        self.run_fabric_tool(&self.root.clone(), "cryptogen", &arguments);
    }

    /// Creates the identity of a node or a peer that listens on the host of `address`, and returns its directory.
    pub(super) fn generate_server(
        &mut self,
        organisation: &Organisation,
        kind: &str,
        address: &str,
    ) -> PathBuf {
        let name = self.new_name(kind);
        let (host, _) = address.split_once(':').expect("a port");
        self.extend(
            organisation,
            json!({"Specs": [{"Hostname": name, "SANS": [host]}]}),
        );
        let path = format!("{kind}s/{name}.{}", organisation.domain());
        organisation.directory.join(path)
    }

    /// Creates a node that will run Ordain, and lists it in the site's connection file.
    pub(crate) fn generate_node(&mut self, site: usize) -> usize {
        let [address, admin, operations] = [(); 3].map(|()| self.new_address());
        let directory = self.generate_server(&self.sites[site].orderers.clone(), "orderer", &address);
        let path = self.sites[site].directory.join("connection.json");
        let mut file = read_json(&path);
        let listed = file["orderers"].as_array_mut().expect("a list");
        listed.push(json!({"address": address, "admin": admin, "operations": operations}));
        write_json(&path, &file);
        let node = Node {
            site,
            // With the default backoff, Fabric can take two minutes to redial a restarted member.
            process: process::Node::new(&directory)
                .within(&["env", "-C", &directory.display().to_string()])
                .with_variable("ORDERER_GENERAL_BACKOFF_BASEDELAY", "100ms")
                .with_variable("ORDERER_GENERAL_BACKOFF_MAXDELAY", "500ms")
                .with_variable("ORDERER_GENERAL_CERTRELOADINTERVAL", "500ms"),
            directory,
            address,
            admin,
            program: Program::Ordain,
        };
        let settings = node_settings(&node, &self.sites[site].orderers.id, &operations);
        write_json(&node.directory.join("orderer.yaml"), &settings);
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// Creates a user, and copies its files to `directory` together with a connection file.
    pub(crate) fn generate_user(&mut self, site: usize, directory: &Path) {
        let site = self.sites[site].clone();
        // One of the existing users is the administrator.
        let count = fs::read_dir(site.clients.directory.join("users"))
            .expect("the users")
            .count();
        self.extend(&site.clients, json!({"Users": {"Count": count}}));
        fs::create_dir_all(directory).expect("a directory");
        let line = format!(
            "cp -r {} {} {} .",
            site.clients.user_msp(&format!("User{count}")).display(),
            site.orderers
                .user_msp("Admin")
                .with_file_name("tls/ca.crt")
                .display(),
            site.genesis(FIRST_CHANNEL)
        );
        self.run_in(directory, &line);
        let mut own = site.connection_file().orderers;
        own.retain(|node| node.admin.is_some());
        let file = json!({
            "channel": FIRST_CHANNEL,
            "genesis": "genesis.block",
            "identity": {"msp_id": site.clients.id, "msp": "msp"},
            "tls": {"ca": "ca.crt"},
            "orderers": own.iter().map(|node| json!({"address": node.address})).collect::<Value>(),
        });
        write_json(&directory.join("connection.json"), &file);
    }
}

/// Has only keys that both versions of Fabric know.
fn node_settings(node: &Node, msp_id: &str, operations: &str) -> Value {
    let (host, port) = node.host_and_port();
    json!({
        "General": {
            "ListenAddress": host,
            "ListenPort": port,
            "BootstrapMethod": "none",
            "LocalMSPID": msp_id,
            "LocalMSPDir": "msp",
            "BCCSP": {"Default": "SW", "SW": {"Hash": "SHA2", "Security": 256}},
            "TLS": {
                "Enabled": true,
                "Certificate": "tls/server.crt",
                "PrivateKey": "tls/server.key",
                "RootCAs": ["tls/ca.crt"],
            },
            "Cluster": {"SendBufferSize": 100, "ReplicationRetryTimeout": "1s"},
        },
        "FileLedger": {"Location": node.data()},
        "Consensus": {
            "WALDir": node.data().join("etcdraft/wal"),
            "SnapDir": node.data().join("etcdraft/snapshot"),
            "EvictionSuspicion": "3s",
        },
        "Operations": {"ListenAddress": operations},
        "Metrics": {"Provider": "disabled"},
        "Admin": {
            "ListenAddress": node.admin,
            "TLS": {
                "Enabled": true,
                "Certificate": "tls/server.crt",
                "PrivateKey": "tls/server.key",
                "ClientAuthRequired": true,
                "ClientRootCAs": ["tls/ca.crt"],
            },
        },
        "ChannelParticipation": {"Enabled": true, "MaxRequestBodySize": "1 MB"},
    })
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).expect("a file")).expect("JSON")
}
