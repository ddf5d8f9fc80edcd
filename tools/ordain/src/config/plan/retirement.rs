//! Ends the access of the nodes that `update-member` retires.
//!
//! A revocation is irreversible, so a plan gets one only for a node that `--remove` names or whose address `--add` gives
//! to another node, that no channel keeps, and whose key no other node uses. The certificates come from the organisation's
//! directory and the configs, never from the retired node, which may be compromised.

use std::sync::Arc;

use client::crypto::revocation::RevocationList;
use client::genesis::{Member, MemberNode};
use configtx::Bundle;
use configtx::validator::consenters::{address, entries, has_same_key};
use futures::future::join_all;
use identity::Certificate;
use protos::wire::common::Consenter;
use sdk::ConnectionFile;

use super::nodes::{as_entry, is_read_only, may_own, orderer_org};
use super::sequence::Draft;
use crate::config::revocation::Revocation;
use crate::connect::includes;
use crate::consenters::{is_at_same_address, is_same_node};
use crate::lookup::channels::{in_time, listeners, msp_settings};
use crate::organisation::Directory;
use crate::{Failure, ca_chain};

pub(crate) struct Retirement<'a> {
    /// The organisation, without the nodes that its directory lists at the `removed` addresses.
    pub(crate) member: &'a Member,
    pub(crate) removed: &'a [String],
    /// The addresses that `--add` names. Any other node that has had such an address is superseded.
    pub(crate) added: &'a [String],
    /// The organisation's directory, if the command runs there.
    pub(crate) directory: Option<&'a Directory>,
    /// The consenters of the plan's channels before the plan.
    pub(crate) before: Vec<Consenter>,
    /// The entries that these channels have had earlier, newest first.
    pub(crate) former: Vec<Consenter>,
    /// The known consenters of the channels that `--channels` omits.
    pub(crate) unselected: Vec<Consenter>,
    /// Whether the plan may omit one of the member's channels.
    pub(crate) is_partial: bool,
}

impl Retirement<'_> {
    /// Appends the revocations to `drafts`, and returns the steps that remain for the operator.
    pub(crate) async fn plan(
        &self,
        drafts: &mut [Draft],
        file: &ConnectionFile,
    ) -> Result<Vec<String>, Failure> {
        let staying = self.staying(drafts);
        let leaving = self.leaving(drafts, &staying)?;
        if leaving.is_empty() {
            return Ok(Vec::new());
        }
        let used = used_identities(&staying, file).await?;
        let mut steps = Vec::new();
        for node in leaving {
            steps.extend(self.retire(&node, &used, drafts)?);
        }
        Ok(steps)
    }

    /// Revokes `node` if possible, and otherwise describes that step. `used` has the remaining nodes' certificates.
    fn retire(
        &self,
        node: &Consenter,
        used: &[String],
        drafts: &mut [Draft],
    ) -> Result<Option<String>, Failure> {
        let files = self
            .directory
            .map_or(Ok(Vec::new()), |own| own.enrolment_files(node))?;
        let mut certificates = ca_chain::read_all(files.clone())?;
        certificates.extend(Certificate::from_pem(&node.identity).map(Arc::new));
        let is_used = |one: &Arc<Certificate>| {
            used.iter()
                .any(|pem| has_same_key(pem.as_bytes(), one.to_pem().as_bytes()))
        };
        let condition = if certificates.iter().any(is_used) {
            "its enrolment key is still in use. Give the remaining nodes their own keys with ordain config rotate, and then"
        } else if self.revoke(node, &certificates, drafts)? {
            return Ok(None);
        } else {
            "the plan does not revoke it. If it is retired permanently, apply the plan, and then"
        };
        let (at, msp_id) = (address(node), &self.member.msp_id);
        let file = files
            .first()
            .map_or("CERTIFICATE".into(), |file| file.to_string_lossy());
        Ok(Some(format!(
            "{at} keeps its access, because {condition} revoke each of its enrolment certificates. With the key of a \
             generated CA, run ordain config revoke {msp_id} --user {file}; with another CA, pass its list to --crl"
        )))
    }

    /// Returns the nodes that are consenters after the plan, or that the member keeps outside its channels.
    fn staying(&self, drafts: &[Draft]) -> Vec<Consenter> {
        let mut staying: Vec<_> = drafts.iter().flat_map(|draft| entries(draft.latest())).collect();
        staying.extend(self.unselected.iter().cloned());
        for node in self
            .member
            .nodes
            .iter()
            .map(|node| as_entry(node, &self.member.msp_id))
        {
            // The connection file may list a removed consenter at a forwarded port.
            let is_removed = includes(self.removed, &address(&node))
                || (contains(&self.before, &node) && !contains(&staying, &node));
            if !is_removed {
                staying.push(node);
            }
        }
        staying
    }

    /// Returns each node that the plan removes or `--remove` names, unless it stays, for example at another address.
    fn leaving(&self, drafts: &[Draft], staying: &[Consenter]) -> Result<Vec<Consenter>, Failure> {
        let mut nodes = self.before.clone();
        if let Some(directory) = self.directory {
            for (name, at) in directory.nodes()? {
                let [enrolment, tls] = directory.node_slots(name, Vec::new());
                let node = tls.installed()?.zip(enrolment.installed()?);
                let node = node.map(|(tls, enrolment)| MemberNode::new(at, &tls, &enrolment));
                nodes.extend(node.map(|node| as_entry(&node, &self.member.msp_id)));
            }
            // An interrupted run may have removed a superseded node. An entry without a folder is an earlier key of a node.
            for old in self
                .former
                .iter()
                .filter(|old| includes(self.added, &address(old)))
            {
                if !directory.enrolment_files(old)?.is_empty() {
                    nodes.push(old.clone());
                }
            }
        }
        // An address stands for its latest node. Earlier entries may be that node with other keys.
        for old in self
            .former
            .iter()
            .filter(|old| includes(self.removed, &address(old)))
        {
            if !nodes.iter().any(|node| is_at_same_address(node, old)) {
                nodes.push(old.clone());
            }
        }
        let mut leaving = Vec::new();
        for node in nodes {
            let is_own = |draft: &Draft| may_own(draft.latest(), &node, &self.member.msp_id);
            if drafts.iter().any(is_own) && !contains(staying, &node) && !contains(&leaving, &node) {
                leaving.push(node);
            }
        }
        Ok(leaving)
    }

    /// Returns whether no channel accepts the node's certificates after the plan.
    fn revoke(
        &self,
        node: &Consenter,
        certificates: &[Arc<Certificate>],
        drafts: &mut [Draft],
    ) -> Result<bool, Failure> {
        let msp_id = &self.member.msp_id;
        let is_named = |named| includes(named, &address(node));
        let is_retired = (is_named(self.removed) || is_named(self.added)) && !self.is_partial;
        let accepts =
            |draft: &Draft, one: &Certificate| ca_chain::validate(draft.latest(), msp_id, one).is_ok();
        for certificate in certificates.iter().filter(|_| is_retired) {
            let Some(list) = self.list_for(certificate, drafts) else {
                continue;
            };
            let revocation = Revocation {
                lists: vec![list],
                user: Some(certificate.clone()),
            };
            for draft in drafts.iter_mut() {
                if accepts(draft, certificate) && can_submit(draft.latest(), msp_id) {
                    let revoked = revocation.apply(draft.latest(), msp_id)?;
                    draft.step(|_| Ok::<_, Failure>(revoked.config().clone()))?;
                }
            }
        }
        let is_accepted = |one: &Arc<Certificate>| drafts.iter().any(|draft| accepts(draft, one));
        Ok(!certificates.is_empty() && !certificates.iter().any(is_accepted))
    }

    /// Returns the list of an interrupted run, or else a new one. Returns `None` without the key of the issuing CA.
    fn list_for(&self, certificate: &Certificate, drafts: &[Draft]) -> Option<RevocationList> {
        let directory = self.directory?;
        let published = published_lists(directory, drafts.iter().map(Draft::latest));
        let earlier = directory.earlier_list(certificate, published.into_iter());
        earlier.or_else(|| directory.revoke(certificate).ok())
    }
}

/// Returns the organisation's revocation lists in `configs`.
pub(crate) fn published_lists<'a>(
    directory: &Directory,
    configs: impl Iterator<Item = &'a Bundle>,
) -> Vec<RevocationList> {
    let settings = configs.filter_map(|config| msp_settings(config, &directory.org.msp_id).ok());
    let lists = settings.flat_map(|settings| settings.revocation_list);
    lists.filter_map(|pem| RevocationList::from_pem(&pem)).collect()
}

/// Compares the TLS keys, because several nodes can share an enrolment key.
fn contains(nodes: &[Consenter], node: &Consenter) -> bool {
    let tls_only = Consenter {
        identity: bytes::Bytes::new(),
        ..node.clone()
    };
    nodes.iter().any(|other| is_same_node(other, &tls_only))
}

/// A read-only member writes only with the identity of a node.
fn can_submit(config: &Bundle, msp_id: &str) -> bool {
    !is_read_only(config, msp_id) || orderer_org(config, msp_id).is_some()
}

/// Returns the enrolment certificates of the `staying` nodes. A running node may use other files than the directory has.
async fn used_identities(staying: &[Consenter], file: &ConnectionFile) -> Result<Vec<String>, Failure> {
    let addresses: Vec<_> = staying.iter().map(address).collect();
    let mut running = listeners(file).await?;
    running.retain(|(node, _)| includes(&addresses, node));
    let requests = running
        .iter()
        .map(|(node, admin)| in_time(node, async { Ok(admin.keys().await?) }));
    let reported = join_all(requests)
        .await
        .into_iter()
        .flatten()
        .map(|keys| keys.enrolment);
    let known = staying
        .iter()
        .map(|node| String::from_utf8_lossy(&node.identity).into_owned());
    Ok(known.chain(reported).collect())
}
