//! Assigns each `--endpoint` to the organisation that runs it, because nodes and peers verify an endpoint against the
//! TLS CAs of the organisation that lists it.

use std::str::FromStr;
use std::time::SystemTime;

use client::genesis::{ConsensusSpec, ConsenterSpec, GenesisOrg};
use client::msp_folder::MspFolder;
use identity::{Msp, MspLevel, TlsAuthorities};
use sdk::connection::Address;

use crate::{Failure, files};

/// `[MSPID=]HOST:PORT`
#[derive(Clone, Debug)]
pub(super) struct Endpoint {
    msp_id: Option<String>,
    address: Address,
}

impl FromStr for Endpoint {
    type Err = <Address as FromStr>::Err;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (msp_id, address) = text.split_once('=').unzip();
        Ok(Self {
            msp_id: msp_id.map(str::to_owned),
            address: address.unwrap_or(text).parse()?,
        })
    }
}

/// A consenter, and the MSP IDs of its organisation. Organisations that share a TLS CA cannot be distinguished.
struct Node<'a> {
    address: &'a Address,
    owners: Vec<String>,
}

pub(super) fn assign(
    orgs: &mut [GenesisOrg],
    endpoints: &[Endpoint],
    consensus: &ConsensusSpec,
) -> Result<(), Failure> {
    let all: Vec<_> = orgs.iter().map(|org| org.msp_id.clone()).collect();
    let nodes = if orgs.len() > 1 {
        nodes(orgs, consensus)?
    } else {
        Vec::new()
    };
    for Endpoint { msp_id, address } in endpoints {
        let owners = match msp_id {
            Some(id) if all.contains(id) => std::slice::from_ref(id),
            Some(id) => {
                return Err(Failure::usage(format!(
                    "--endpoint {id}={address}: no --orderer-org has this MSP id"
                ))
                .hint(format!("the orderer organisations are: {}", all.join(", "))));
            }
            // V3_0 requires an endpoint in each organisation, even if a solo channel has only one.
            None if nodes.is_empty() => &all,
            None => owners(address, &nodes)?,
        };
        for org in orgs.iter_mut().filter(|org| owners.contains(&org.msp_id)) {
            org.endpoints.push(address.clone());
        }
    }
    for org in orgs.iter_mut().filter(|org| org.endpoints.is_empty()) {
        let own = nodes.iter().filter(|node| node.owners.contains(&org.msp_id));
        org.endpoints = own.map(|node| node.address.clone()).collect();
    }
    Ok(())
}

/// Returns the owners of the consenter at `endpoint`, or else the common owners of the consenters on its host.
fn owners<'a>(endpoint: &Address, nodes: &'a [Node<'_>]) -> Result<&'a [String], Failure> {
    let common = |matches: &dyn Fn(&Address) -> bool| {
        let mut found = nodes.iter().filter(|node| matches(node.address));
        let first = &found.next()?.owners;
        (!first.is_empty() && found.all(|node| node.owners == *first)).then_some(&first[..])
    };
    common(&|address| address == endpoint)
        .or_else(|| common(&|address| address.host() == endpoint.host()))
        .or_else(|| common(&|_| true))
        .ok_or_else(|| {
            Failure::usage(format!(
                "cannot determine the organisation of endpoint {endpoint}: no --consenter with this address has a \
                 valid TLS certificate from an --orderer-org"
            ))
            .hint(format!("pass --endpoint MSPID={endpoint}"))
        })
}

fn nodes<'a>(orgs: &[GenesisOrg], consensus: &'a ConsensusSpec) -> Result<Vec<Node<'a>>, Failure> {
    match consensus {
        ConsensusSpec::Etcdraft(members) => members.iter().map(|member| raft_node(orgs, member)).collect(),
        ConsensusSpec::Bft(members) => {
            let nodes = members.iter().map(|member| Node {
                address: &member.consenter.address,
                owners: vec![member.msp_id.clone()],
            });
            Ok(nodes.collect())
        }
        ConsensusSpec::Solo | ConsensusSpec::Other { .. } => Ok(Vec::new()),
    }
}

fn raft_node<'a>(orgs: &[GenesisOrg], member: &'a ConsenterSpec) -> Result<Node<'a>, Failure> {
    let certificate = files::read_text_or_binary(&member.server_tls_certificate)?;
    let mut owners = Vec::new();
    for org in orgs {
        let msp = Msp::new(
            &MspFolder::read(&org.msp_folder, &org.msp_id)?.to_wire(),
            MspLevel::V3_0,
        )?;
        if TlsAuthorities::new([&msp])
            .check(&certificate, SystemTime::now())
            .is_ok()
        {
            owners.push(org.msp_id.clone());
        }
    }
    Ok(Node {
        address: &member.address,
        owners,
    })
}
