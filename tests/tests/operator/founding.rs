//! Creates a network of a given shape, as `cluster.md`, `system-channel.md` and `consortium.md` describe.

use std::collections::BTreeMap;
use std::fs;

use crate::network::{FIRST_CHANNEL, Network, Organisation, Role, SYSTEM_CHANNEL, Site};
use crate::shape::{Origin, Shape};

impl Network {
    pub(crate) fn found(&mut self, shape: &Shape) {
        let consensus = if shape.has_bft { "bft" } else { "etcdraft" };
        self.needs_bft_cas = shape.has_bft;
        match shape.origin {
            Origin::Init | Origin::System => self.found_alone(shape, consensus),
            Origin::Members(count) => self.found_together(shape, consensus, count),
            Origin::Fabric(design) => return self.found_with_fabric(shape, design),
        }
        self.add_channel(FIRST_CHANNEL, shape.has_bft, BTreeMap::new());
        for site in self.members() {
            self.add_first_user(site, true);
        }
        self.start_load(0);
        self.wait_until_all_vote();
        for _ in 1..shape.channels {
            let channel = self.create_channel(0);
            self.start_load(channel);
        }
        self.check_writers(&self.loaded_channels());
        self.check_proofs();
    }

    fn found_alone(&mut self, shape: &Shape, consensus: &str) {
        let addresses: Vec<_> = (0..shape.nodes).map(|_| self.new_address()).collect();
        self.has_system_channel = shape.has_system_channel();
        let system = if self.has_system_channel {
            "--system-channel"
        } else {
            ""
        };
        self.run_in(
            &self.root.clone(),
            &format!(
                "ordain network init net --nodes {} --consensus {consensus} --org Org1MSP:org1.example {system}",
                addresses.join(",")
            ),
        );
        let directory = self.root.join("net");
        let organisation = |id: &str, path: &str| Organisation {
            id: id.to_owned(),
            directory: directory.join("crypto").join(path),
        };
        self.sites.push(Site {
            orderers: organisation("OrdererMSP", "ordererOrganizations/example.com"),
            clients: organisation("Org1MSP", "peerOrganizations/org1.example"),
            directory,
            own_ca: None,
            role: Role::Member,
        });
        self.start_site(0, &addresses);
        if self.has_system_channel {
            let block = self.nodes[0].directory.join("system.block");
            fs::copy(block, self.sites[0].genesis(SYSTEM_CHANNEL)).expect("a genesis block");
            self.run(0, &format!("ordain channel create {FIRST_CHANNEL}"));
        } else {
            self.run(0, "ordain channel join");
        }
    }

    fn found_together(&mut self, shape: &Shape, consensus: &str, count: usize) {
        for site in 0..count {
            let nodes = if site == 0 { shape.nodes + 1 - count } else { 1 };
            self.init_member(nodes, shape.has_own_ca && site % 2 == 0);
            self.sites[site].role = Role::Member;
        }
        let files: Vec<_> = (0..count).map(|site| self.member_file(site)).collect();
        let terms = format!("{} --consensus {consensus}", files.join(" "));
        let block = self.new_path("block");
        self.run(0, &format!("ordain network assemble {terms} --output {block}"));
        for site in 0..count {
            self.run(site, &format!("ordain network join {block} {terms}"));
        }
    }

    /// Creates an organisation that is not a member yet, starts its nodes, and returns its site.
    pub(crate) fn init_member(&mut self, nodes: usize, has_own_ca: bool) -> usize {
        let site = self.sites.len();
        let addresses: Vec<_> = (0..nodes).map(|_| self.new_address()).collect();
        let list = if nodes == 0 {
            "0".to_owned()
        } else {
            addresses.join(",")
        };
        let csr = if has_own_ca { "--csr" } else { "" };
        self.run_in(
            &self.root.clone(),
            &format!(
                "ordain network init-member org{site} --org Org{site}MSP:org{site}.example --nodes {list} {csr}"
            ),
        );
        let directory = self.root.join(format!("org{site}"));
        let organisation = Organisation {
            id: format!("Org{site}MSP"),
            directory: directory.join(format!("crypto/ordererOrganizations/org{site}.example")),
        };
        let own_ca = has_own_ca.then(|| self.create_own_ca());
        self.sites.push(Site {
            directory,
            orderers: organisation.clone(),
            clients: organisation,
            own_ca,
            role: Role::Outsider,
        });
        self.sign_and_install(site);
        self.start_site(site, &addresses);
        site
    }

    pub(crate) fn add_first_user(&mut self, index: usize, may_write: bool) {
        let site = &self.sites[index];
        self.add_user(site.clients.user("User1", index, &site.directory), may_write);
    }

    pub(crate) fn member_file(&self, site: usize) -> String {
        let site = &self.sites[site];
        format!("{}/{}.json", site.directory.display(), site.orderers.id)
    }

    fn start_site(&mut self, site: usize, addresses: &[String]) {
        for (number, address) in (1..).zip(addresses) {
            let directory = self.sites[site].directory.join(format!("orderer{number}"));
            let node = self.install_node(site, &directory, address);
            self.start(node);
        }
    }
}
