//! Creates the channels with configtxgen, lets them order under Fabric, and takes over the first nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use rand::seq::SliceRandom as _;
use serde_json::{Value, json};

use super::design::Addresses;
use super::{Design, Fabric, write_json};
use crate::network::{FIRST_CHANNEL, Network, Node, Organisation, Program, Role, certificate_in};
use crate::shape::Shape;

impl Network {
    pub(crate) fn found_with_fabric(&mut self, shape: &Shape, design: Design) {
        self.fabric = Some(Fabric {
            design,
            version: design.version,
            channels_without_endpoints: BTreeSet::new(),
            peer: None,
        });
        for _ in 0..design.operators {
            let site = self.generate_site();
            self.sites[site].role = Role::Member;
        }
        for number in 0..shape.nodes {
            let node = self.generate_node(number % design.operators);
            self.set_program(node, Program::Fabric);
            self.start(node);
        }
        self.start_peer();
        write_json(
            &self.root.join("configtx.yaml"),
            &self.profiles(design, shape.has_bft),
        );
        self.create_with_fabric(FIRST_CHANNEL, shape.has_bft);
        for _ in 1..shape.channels {
            let name = self.new_name("channel");
            self.create_with_fabric(&name, shape.has_bft);
        }
        for site in self.members() {
            self.add_first_user(site, true);
        }
        self.wait_until_all_vote();
        for channel in 0..shape.channels {
            self.publish_anchor_peer(design, channel);
            self.start_load(channel);
        }
        self.check_commits();
        self.restart_peer();
        self.check_gateway();
        let mut nodes: Vec<_> = (0..shape.nodes).collect();
        nodes.shuffle(&mut self.rng);
        for node in nodes.into_iter().take(design.programs.taken_over) {
            self.take_over(node);
        }
        self.check_commits();
        self.check_proofs();
    }

    fn create_with_fabric(&mut self, name: &str, is_bft: bool) {
        let (root, block) = (self.root.clone(), self.new_path("genesis"));
        let arguments = format!("-configPath . -profile Channel -channelID {name} -outputBlock {block}");
        self.run_fabric_tool(&root, "configtxgen", &arguments);
        for site in &self.sites {
            fs::copy(&block, site.genesis(name)).expect("a genesis block");
        }
        for node in 0..self.nodes.len() {
            self.join_with_osnadmin(node, name, &block);
        }
        self.join_peer(&block);
        self.add_channel(name, is_bft, BTreeMap::new());
        if self.fabric().design.addresses == Addresses::Global {
            self.fabric().channels_without_endpoints.insert(name.to_owned());
        }
    }

    /// Also waits for a leader, because Fabric reports a channel as active before it has one.
    fn publish_anchor_peer(&mut self, design: Design, channel: usize) {
        let (channel, owner) = (self.channels[channel].name.clone(), self.sites[0].clients.clone());
        let edit = format!(
            "set-anchor-peers {} {}",
            design.name_of(&owner.id),
            self.peer_address()
        );
        self.update_own(0, &channel, &owner, &edit);
    }

    /// Follows Fabric's sample file, except for timeouts that would make the checks slow.
    fn profiles(&self, design: Design, is_bft: bool) -> Value {
        let mut orderer = if is_bft {
            self.bft_section()
        } else {
            self.raft_section()
        };
        orderer["BatchTimeout"] = json!("200ms");
        orderer["BatchSize"] =
            json!({"MaxMessageCount": 500, "AbsoluteMaxBytes": "10 MB", "PreferredMaxBytes": "2 MB"});
        orderer["Capabilities"] = json!({"V2_0": true});
        orderer["Policies"] = implicit_policies(&[("BlockValidation", "ANY Writers")]);
        orderer["Organizations"] = (0..self.sites.len())
            .map(|site| self.orderer_organisation(design, site))
            .collect();
        if design.addresses != Addresses::Endpoints {
            orderer["Addresses"] = json!(self.addresses());
        }
        let clients = self.sites.iter().map(|site| design.section_of(&site.clients));
        let endorsements = ["Endorsement", "LifecycleEndorsement"].map(|name| (name, "MAJORITY Endorsement"));
        json!({"Profiles": {"Channel": {
            "Capabilities": {design.channel_capability: true},
            "Policies": implicit_policies(&[]),
            "Orderer": orderer,
            "Application": {
                "Capabilities": {"V2_5": true},
                "Policies": implicit_policies(&endorsements),
                "Organizations": clients.collect::<Value>(),
            },
        }}})
    }

    fn orderer_organisation(&self, design: Design, site: usize) -> Value {
        let mut section = design.section_of(&self.sites[site].orderers);
        if design.addresses != Addresses::Global {
            let nodes = self.nodes_of(site).into_iter();
            section["OrdererEndpoints"] = nodes.map(|node| self.nodes[node].address.as_str()).collect();
        }
        section
    }

    fn raft_section(&self) -> Value {
        json!({
            "OrdererType": "etcdraft",
            "EtcdRaft": {
                "Consenters": self.nodes.iter().map(consenter).collect::<Value>(),
                "Options": {"TickInterval": "250ms"},
            },
        })
    }

    fn bft_section(&self) -> Value {
        let consenters = self.nodes.iter().zip(1..).map(|(node, id)| {
            let mut entry = consenter(node);
            entry["ID"] = json!(id);
            entry["MSPID"] = json!(self.sites[node.site].orderers.id);
            entry["Identity"] = json!(certificate_in(&node.directory.join("msp/signcerts")));
            entry
        });
        json!({
            "OrdererType": "BFT",
            "ConsenterMapping": consenters.collect::<Value>(),
            "SmartBFT": {
                "RequestBatchMaxCount": 100,
                "RequestBatchMaxBytes": 10 << 20,
                "RequestBatchMaxInterval": "200ms",
                "RequestForwardTimeout": "2s",
                "RequestComplainTimeout": "10s",
                "RequestAutoRemoveTimeout": "3m",
                "RequestPoolSize": 1000,
                "ViewChangeResendInterval": "1s",
                "ViewChangeTimeout": "10s",
                "LeaderHeartbeatTimeout": "6s",
                "LeaderHeartbeatCount": 6,
                "CollectTimeout": "1s",
                "IncomingMessageBufferSize": 200,
            },
        })
    }
}

impl Design {
    fn name_of(self, msp_id: &str) -> &str {
        let suffix = if self.has_separate_names { "MSP" } else { "" };
        msp_id.strip_suffix(suffix).expect("a generated MSP ID")
    }

    fn section_of(self, organisation: &Organisation) -> Value {
        let id = &organisation.id;
        let policy = |role: &str| json!({"Type": "Signature", "Rule": format!("OR('{id}.{role}')")});
        json!({
            "Name": self.name_of(id),
            "ID": id,
            "MSPDir": organisation.msp(),
            "Policies": {
                "Readers": policy("member"),
                "Writers": policy("member"),
                "Admins": policy("admin"),
                "Endorsement": policy("member"),
            },
        })
    }
}

fn consenter(node: &Node) -> Value {
    let (host, port) = node.host_and_port();
    let certificate = node.directory.join("tls/server.crt");
    json!({"Host": host, "Port": port, "ClientTLSCert": certificate, "ServerTLSCert": certificate})
}

fn implicit_policies(further: &[(&str, &str)]) -> Value {
    let usual = [
        ("Readers", "ANY Readers"),
        ("Writers", "ANY Writers"),
        ("Admins", "MAJORITY Admins"),
    ];
    let rules = usual.iter().chain(further);
    rules
        .map(|(name, rule)| (*name, json!({"Type": "ImplicitMeta", "Rule": rule})))
        .collect()
}
