//! Three correct organisations with four consenters, and the faulty organisation.

use std::fs::read_to_string;
use std::time::SystemTime;

use bytes::Bytes;
use client::crypto::{self, KeyType, OrgKind, OrgSpec};
use client::genesis::{BatchSpec, BftConsenterSpec, ConsensusSpec, ConsenterSpec, GenesisOrg, GenesisSpec};
use identity::SigningIdentity;
use protos::ChannelId;
use protos::wire::common::Block;
use sdk::msp_folder::signing_identity;
use tempfile::TempDir;

use crate::generator::Organisation;

pub(crate) const CHANNEL: &str = "trade";

/// The faulty organisation's role. It always has an application group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Application,
    /// An orderer group with an endpoint, but no consenter.
    Orderer,
    Consenters,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub(crate) is_bft: bool,
    pub(crate) role: Role,
    pub(crate) absolute_max_bytes: u32,
}

pub(crate) struct Consortium {
    pub(crate) correct: [Organisation; 3],
    /// Its MSP ID sorts between the correct organisations' IDs.
    pub(crate) faulty: Organisation,
    /// Identities with the MSP ID of [`Self::victim`] that are not valid members of it.
    pub(crate) forgeries: [(&'static str, SigningIdentity); 4],
    pub(crate) folder: TempDir,
}

impl Layout {
    /// Raft removes several consenters in several steps. BFT tolerates only one faulty consenter of five.
    pub(crate) fn faulty_consenters(self) -> usize {
        match self.role {
            Role::Application | Role::Orderer => 0,
            Role::Consenters if self.is_bft => 1,
            Role::Consenters => 2,
        }
    }
}

impl Consortium {
    pub(crate) fn new() -> Self {
        let folder = TempDir::new().unwrap();
        let make = |tree: &str, number: u32, nodes: usize, key| {
            let (tree, domain) = (folder.path().join(tree), format!("org{number}.test"));
            let spec = OrgSpec::new(OrgKind::Orderer, &domain, key).with_users(2);
            let spec = (1..=nodes).fold(spec, |spec, node| spec.with_node(&format!("orderer{node}"), &[]));
            crypto::make(&tree, &[spec], SystemTime::now()).unwrap();
            Organisation::read(&tree, &format!("Org{number}MSP"), &domain, nodes)
        };
        let correct =
            [(1, 2), (3, 1), (4, 1)].map(|(number, nodes)| make("crypto", number, nodes, KeyType::P256));
        let faulty = make("crypto", 2, 2, KeyType::P256);
        let victim = &correct[1];
        let as_victim = |owner: &Organisation, user| {
            signing_identity(&owner.paths.user_msp(user), &victim.msp_id).unwrap()
        };
        let imitation = faulty.ca.imitate(victim.user.certificate(), 0);
        let faulty_key = read_to_string(faulty.paths.root().join("ca/priv_sk")).unwrap();
        let forgeries = [
            ("revoked user", as_victim(victim, "User2@org3.test")),
            ("user of the faulty CA", as_victim(&faulty, "User1@org2.test")),
            (
                "imitated user",
                SigningIdentity::new(&victim.msp_id, &imitation, &faulty_key).unwrap(),
            ),
            (
                "user of a self-made Ed25519 CA",
                make("forged", 3, 0, KeyType::Ed25519).user,
            ),
        ];
        let lists = victim.paths.msp().join("crls");
        std::fs::create_dir_all(&lists).unwrap();
        std::fs::write(lists.join("revoked.pem"), victim.ca.revoke(&[&forgeries[0].1])).unwrap();
        Self {
            correct,
            faulty,
            forgeries,
            folder,
        }
    }

    /// The organisation that the faulty one copies and imitates.
    pub(crate) fn victim(&self) -> &Organisation {
        &self.correct[1]
    }

    /// The node whose ledger is tested.
    pub(crate) fn own_node(&self) -> &SigningIdentity {
        &self.correct[0].nodes[0].identity
    }

    pub(crate) fn correct_hosts(&self) -> Vec<&str> {
        let nodes = self.correct.iter().flat_map(|org| &org.nodes);
        nodes.map(|node| node.name.as_str()).collect()
    }

    pub(crate) fn node_identity(&self, host: &str) -> &SigningIdentity {
        let mut nodes = self
            .correct
            .iter()
            .chain([&self.faulty])
            .flat_map(|org| &org.nodes);
        &nodes.find(|node| node.name == host).unwrap().identity
    }

    /// The faulty consenters come first. Nothing connects to the addresses in the block.
    pub(crate) fn genesis(&self, layout: Layout) -> Block {
        let faulty = consenters(&self.faulty).take(layout.faulty_consenters());
        let members: Vec<_> = faulty.chain(self.correct.iter().flat_map(consenters)).collect();
        let mut orderer_orgs: Vec<_> = self
            .correct
            .iter()
            .map(|org| group(org, org.nodes.len()))
            .collect();
        if layout.role != Role::Application {
            orderer_orgs.push(group(&self.faulty, layout.faulty_consenters().max(1)));
        }
        let spec = GenesisSpec {
            channel: ChannelId::parse(CHANNEL).unwrap(),
            orderer_orgs,
            application_orgs: self
                .correct
                .iter()
                .chain([&self.faulty])
                .map(|org| group(org, 0))
                .collect(),
            consensus: if layout.is_bft {
                ConsensusSpec::Bft(members)
            } else {
                ConsensusSpec::Etcdraft(members.into_iter().map(|member| member.consenter).collect())
            },
            batch: BatchSpec {
                absolute_max_bytes: layout.absolute_max_bytes,
                preferred_max_bytes: layout.absolute_max_bytes / 4,
                ..BatchSpec::default()
            },
        };
        spec.block(SystemTime::now()).unwrap()
    }
}

fn consenters(org: &Organisation) -> impl Iterator<Item = BftConsenterSpec> {
    org.nodes.iter().map(|node| {
        let certificate = org.paths.node_tls(&node.name).join("server.crt");
        BftConsenterSpec {
            consenter: ConsenterSpec {
                address: format!("{}:7050", node.name).parse().unwrap(),
                client_tls_certificate: certificate.clone(),
                server_tls_certificate: certificate,
            },
            msp_id: org.msp_id.clone(),
            identity: org.paths.enrolment_certificate(&node.name),
        }
    })
}

fn group(org: &Organisation, endpoints: usize) -> GenesisOrg {
    let addresses = consenters(org).map(|member| member.consenter.address);
    GenesisOrg {
        name: org.msp_id.clone(),
        msp_id: org.msp_id.clone(),
        msp_folder: org.paths.msp(),
        endpoints: addresses.take(endpoints).collect(),
    }
}

pub(crate) fn transaction(creator: &SigningIdentity) -> Bytes {
    crate::testing::message(creator, CHANNEL, "data")
}
