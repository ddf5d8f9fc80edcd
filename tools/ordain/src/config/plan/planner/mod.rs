//! Plans the steps that make one channel agree with a member file. It performs no I/O.
//!
//! ```text
//! admit ─▶ orderer group ─▶ move ─▶ remove silent nodes ─▶ add ─▶ remove voting nodes ─▶ endpoints ─▶ no orderer group
//! ```
//!
//! Only an admission reads the file's CAs and revocation lists, so no other step can undo a change of the MSP.

mod compare;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use client::config_edit::bft_consenter::{self, Enrolment};
use client::config_edit::consenter::{
    ReplacementStep, TlsCertificates, TlsChange, add_consenter, remove_consenter, replace_consenter,
    replacement_steps,
};
use client::config_edit::organisation::{Part, add_organisation, remove_organisation, set_endpoints};
use client::config_edit::{EditError, policy};
use client::consenters::check_host;
use client::genesis::{Member, adapt_orderer_group};
use client::removal::{self, RemovalError, tls_issuer};
use configtx::policy_rule::parse_policy;
use configtx::validator::consenters::{address, check_identity, entries, has_same_key};
use configtx::{Bundle, keys};
use identity::Certificate;
use prost::Message as _;
use protos::wire::common::{Config, ConfigGroup, Consenter, OrdererAddresses};
use sdk::connection::Address;

use super::nodes::{application_name, endpoints, is_read_only, orderer_org};
use super::sequence::{Draft, root};
use crate::Failure;
use crate::config_block::msp_value;
use crate::connect::includes;
use crate::consenters::{is_at_same_address, is_same_node};
use crate::organisation::moves::Move;
use crate::shares::owners;
use compare::{Difference, compare};

const ORDERER_ADMINS: &str = "/Channel/Orderer/Admins";

/// Where the member's nodes come from.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Source {
    #[default]
    MemberFile,
    /// The addresses come from the connection file, and so may be only the operator's way to the nodes.
    Directory,
    /// Likewise, but the nodes have reported their certificates. The member has no CAs, and may have further consenters.
    Listeners,
}

impl Source {
    /// Returns the advice for a node that contradicts the channel.
    fn advice(self) -> &'static str {
        match self {
            Self::Listeners => "check the node's certificates, and its addresses in the connection file",
            _ => "the member file may be outdated; ordain network export writes the current one",
        }
    }
}

/// The planner's inputs besides the config and the file.
#[derive(Default)]
pub(crate) struct Context<'a> {
    /// Whether a new member may only read.
    pub(crate) read_only: bool,
    /// Whether the member may have other channels. A founder of this one may have been added to those later.
    pub(crate) is_selection: bool,
    /// `--remove`
    pub(crate) removed: &'a [Address],
    /// `--add`
    pub(crate) added: &'a [Address],
    /// The moves that `add-node --move` has requested.
    pub(crate) moves: &'a [Move],
    pub(crate) source: Source,
    /// The consenters that do not vote now.
    pub(crate) silent: &'a [Consenter],
    /// The channel's configs as far as they are known, newest first.
    pub(crate) history: &'a [Arc<Bundle>],
    /// The entries that any of the member's channels has had, and no longer has.
    pub(crate) former: &'a [Consenter],
    /// The consenters of the member's channels, including those that are not selected.
    pub(crate) elsewhere: &'a [Consenter],
}

/// Appends the steps that the draft lacks, and returns warnings. Without `desired`, the steps remove the member.
pub(crate) fn plan(
    draft: &mut Draft,
    msp_id: &str,
    desired: Option<&Member>,
    context: &Context<'_>,
) -> Result<Vec<String>, Failure> {
    let Some(member) = desired else {
        return expel(draft, msp_id, context).map(|()| Vec::new());
    };
    if !draft.latest().msps().contains(msp_id) {
        admit(draft, member, context.read_only)?;
    }
    let difference = compare(draft.latest(), member, context)?;
    let is_own = |entry: &Consenter| owners(draft.latest(), entry).contains(msp_id);
    let is_newcomer = !entries(draft.latest()).iter().any(is_own);
    let mut planner = Planner {
        is_admission: is_newcomer || is_admission_unfinished(context.history, msp_id),
        last_arriving: difference.arriving.last().cloned(),
        draft,
        member,
        context,
        withdrawn: Vec::new(),
    };
    planner.apply(&difference)?;
    Ok(difference.warnings)
}

fn admit(draft: &mut Draft, member: &Member, read_only: bool) -> Result<(), Failure> {
    let name = &member.msp_id;
    member.check_distinct(draft.latest())?;
    let mut application = member.group(Part::Application)?;
    if read_only {
        application.policies.remove(keys::WRITERS);
        // The organisation's own administrator could otherwise add the policy.
        application.mod_policy = format!("/Channel/{}/{}", keys::APPLICATION, keys::ADMINS);
    }
    let orderer = (!member.nodes.is_empty()).then(|| orderer_group(member, draft.latest()));
    let orderer = orderer.transpose()?;
    draft.step(|mut config| -> Result<_, Failure> {
        if let Some(orderer) = orderer {
            config = add_organisation(config, Part::Orderer, name, orderer)?;
        }
        Ok(add_organisation(config, Part::Application, name, application)?)
    })
}

/// Returns the orderer group of a member whose nodes are not consenters yet. Gateways fail at a node that only follows, so
/// each endpoint is published with its consenter; only `V3_0` requires the first one now.
///
/// A member need not sign its own admission, so the other organisations administer the endpoints until all are published.
fn orderer_group(member: &Member, config: &Bundle) -> Result<ConfigGroup, Failure> {
    let mut group = member.group(Part::Orderer)?;
    adapt_orderer_group(&mut group, &member.msp_id, config.config());
    let required = usize::from(config.capabilities().v3());
    if let Some(endpoints) = group
        .values
        .get_mut(keys::ENDPOINTS)
        .filter(|_| member.nodes.len() > required)
    {
        let addresses = member.nodes[..required]
            .iter()
            .map(|node| node.address.to_string())
            .collect();
        endpoints.value = OrdererAddresses { addresses }.encode_to_vec().into();
        ORDERER_ADMINS.clone_into(&mut endpoints.mod_policy);
    }
    Ok(group)
}

/// Whether the other organisations have administered the member's endpoints ever since it got its orderer group, as after
/// an interrupted admission. A later choice of that policy is deliberate.
fn is_admission_unfinished(history: &[Arc<Bundle>], msp_id: &str) -> bool {
    let is_held = |config: &Bundle| {
        let (root, name) = (root(config), &orderer_org(config, msp_id)?.name);
        let endpoints = root
            .groups
            .get(keys::ORDERER)?
            .groups
            .get(name)?
            .values
            .get(keys::ENDPOINTS)?;
        Some(endpoints.mod_policy == ORDERER_ADMINS)
    };
    let earlier = history.iter().find(|config| is_held(config) != Some(true));
    earlier.is_some_and(|config| orderer_org(config, msp_id).is_none())
}

/// Lets the orderer organisation `name` administer its endpoints, which [`orderer_group`] has left to the others.
fn hand_over_endpoints(mut config: Config, name: Option<String>) -> Config {
    let endpoints = config.channel_group.as_mut().zip(name).and_then(|(root, name)| {
        let org = root.groups.get_mut(keys::ORDERER)?.groups.get_mut(&name)?;
        org.values.get_mut(keys::ENDPOINTS)
    });
    if let Some(endpoints) = endpoints.filter(|value| value.mod_policy == ORDERER_ADMINS) {
        keys::ADMINS.clone_into(&mut endpoints.mod_policy);
    }
    config
}

fn expel(draft: &mut Draft, msp_id: &str, context: &Context<'_>) -> Result<(), Failure> {
    let steps = removal::steps(draft.latest(), msp_id, context.history.last().map(Arc::as_ref));
    let steps = steps.map_err(|error| match error {
        RemovalError::NoMember(_) => {
            let known: Vec<_> = draft.latest().msps().msp_ids().collect();
            Failure::new(error).hint(format!("its members are {}", known.join(", ")))
        }
        RemovalError::Edit(error) => error.into(),
        _ => Failure::new(error),
    })?;
    steps
        .into_iter()
        .try_for_each(|config| draft.step(|_| Ok::<_, Failure>(config)))
}

struct Planner<'a> {
    draft: &'a mut Draft,
    member: &'a Member,
    context: &'a Context<'a>,
    /// The endpoints to delete. The last endpoint stays until there is another one, because `V3_0` requires one.
    withdrawn: Vec<String>,
    /// Whether the other organisations may administer the member's endpoints until this plan has added its nodes.
    is_admission: bool,
    last_arriving: Option<Consenter>,
}

impl Planner<'_> {
    fn apply(&mut self, difference: &Difference) -> Result<(), Failure> {
        if orderer_org(self.draft.latest(), &self.member.msp_id).is_none() {
            if difference.arriving.is_empty() {
                return Ok(());
            }
            self.add_orderer_group(&difference.arriving)?;
        }
        // A node that has already moved cannot vote until this step.
        for (old, new) in &difference.moving {
            self.relocate(old, new)?;
        }
        self.exchange(difference.leaving.clone(), difference.arriving.clone())?;
        let (config, msp_id) = (self.draft.latest(), &self.member.msp_id);
        let is_own = |entry: &Consenter| owners(config, entry).contains(msp_id);
        // Fabric's tools do not publish every consenter.
        let is_partial = self.context.source == Source::Listeners;
        if entries(config).iter().any(is_own) {
            return self.publish(if is_partial { &[] } else { &difference.staying });
        }
        if difference.leaving.is_empty() && (is_partial || !self.member.nodes.is_empty()) {
            return Ok(());
        }
        self.remove_orderer_group()
    }

    fn exchange(&mut self, mut leaving: Vec<Consenter>, mut arriving: Vec<Consenter>) -> Result<(), Failure> {
        // Two machines cannot run at one address, so the old one has stopped.
        let is_superseded = |old: &Consenter| arriving.iter().any(|new| is_at_same_address(old, new));
        let superseded: Vec<_> = leaving.extract_if(.., |old| is_superseded(old)).collect();
        for old in &superseded {
            // A config with fewer consenters would stay in the chain. Only Raft needs it, for a new Raft ID.
            match arriving.iter().position(|new| is_at_same_address(old, new)) {
                Some(index) if self.draft.latest().orderer().is_bft() => {
                    self.replace(old, &arriving.remove(index))?;
                }
                _ => self.remove(old)?,
            }
        }
        let silent = self.context.silent;
        leaving.sort_by_key(|old| !silent.contains(old));
        for old in &leaving {
            let config = self.draft.latest();
            // One of two consenters is no quorum, so the new node must vote first.
            if config.orderer().is_bft() && entries(config).len() != 2 && !arriving.is_empty() {
                self.replace(old, &arriving.remove(0))?;
                continue;
            }
            let [first, _] = replacement_steps(entries(config).len(), !silent.contains(old));
            if first == ReplacementStep::Add {
                arriving.drain(..).try_for_each(|new| self.add(&new))?;
            }
            self.remove(old)?;
        }
        arriving.iter().try_for_each(|new| self.add(new))
    }

    fn add(&mut self, new: &Consenter) -> Result<(), Failure> {
        self.check_node(new)?;
        let tls = TlsCertificates {
            client: new.client_tls_cert.clone(),
            server: new.server_tls_cert.clone(),
        };
        let node = address(new).parse()?;
        let is_last = self.last_arriving.as_ref() == Some(new);
        let completed = self.admitted_org().filter(|_| is_last);
        let is_bft = self.draft.latest().orderer().is_bft();
        self.step(None, &[address(new)], |config| {
            let config = hand_over_endpoints(config, completed);
            if is_bft {
                bft_consenter::add(config, &node, &tls, &enrolment(new))
            } else {
                add_consenter(config, &node, &tls)
            }
        })
    }

    fn admitted_org(&self) -> Option<String> {
        let org = orderer_org(self.draft.latest(), &self.member.msp_id)?;
        self.is_admission.then(|| org.name.clone())
    }

    fn remove(&mut self, old: &Consenter) -> Result<(), Failure> {
        let node = address(old).parse()?;
        self.step(Some(old), &[], |config| remove_consenter(config, &node))
    }

    /// Gives a BFT consenter's ID to another node, which keeps the quorum unchanged.
    fn replace(&mut self, old: &Consenter, new: &Consenter) -> Result<(), Failure> {
        self.check_node(new)?;
        let tls = TlsChange {
            client: Some(new.client_tls_cert.clone()),
            server: Some(new.server_tls_cert.clone()),
        };
        let (from, to) = (address(old).parse()?, address(new).parse()?);
        self.step(Some(old), &[address(new)], |config| {
            bft_consenter::replace(config, &from, &to, &tls, Some(&enrolment(new)))
        })
    }

    /// Keeps the certificates in the config if they suit the new host, because those in the file may be older.
    fn relocate(&mut self, old: &Consenter, new: &Consenter) -> Result<(), Failure> {
        let unchanged = Consenter {
            host: new.host.clone(),
            ..old.clone()
        };
        let mut tls = TlsChange::default();
        if check_host(&unchanged).is_err() {
            self.check_node(new)?;
            let pem = &new.server_tls_cert;
            tls.server = Some(pem.clone());
            tls.client = has_same_key(&old.client_tls_cert, pem).then(|| pem.clone());
        }
        let (from, to) = (address(old).parse()?, address(new).parse()?);
        // Move only an endpoint at the consenter's address. Other endpoints, such as proxies, do not depend on it.
        let published = includes(&self.published(), &address(old)).then(|| address(new));
        self.step(Some(old), published.as_slice(), |config| {
            replace_consenter(config, &from, &to, &tls)
        })
    }

    /// Raft nodes accept a TLS certificate from any member's CA, and the consenter would then count for that member.
    fn check_node(&self, node: &Consenter) -> Result<(), Failure> {
        let (config, msp_id) = (self.draft.latest(), &self.member.msp_id);
        let advice = self.context.source.advice();
        let refusal = |cause: String| Failure::new(format!("node {}: {cause}", address(node))).hint(advice);
        let certificate = Certificate::from_pem(&node.server_tls_cert)?;
        let msp = config.msps().msp(msp_id);
        if msp.and_then(|msp| tls_issuer(msp, &certificate)).is_none() {
            return Err(refusal(format!(
                "its TLS certificate is not from a CA that the channel lists for {msp_id}"
            )));
        }
        check_identity(config, msp_id, &node.identity).map_err(|problem| refusal(problem.to_string()))
    }

    /// Publishes the consenters that have never been endpoints. The member may have withdrawn the others on purpose.
    fn publish(&mut self, staying: &[Consenter]) -> Result<(), Failure> {
        let orgs = std::iter::once(self.draft.latest()).chain(self.context.history.iter().map(Arc::as_ref));
        let orgs = orgs.filter_map(|config| orderer_org(config, &self.member.msp_id));
        let known: Vec<_> = orgs.flat_map(|org| org.endpoints.clone()).collect();
        let has_moved = |entry: &&Consenter| {
            self.context
                .former
                .iter()
                .any(|old| is_same_node(old, entry) && !is_at_same_address(old, entry))
        };
        let mut new: Vec<_> = staying
            .iter()
            .filter(|entry| !has_moved(entry))
            .map(address)
            .collect();
        // An organisation without endpoints relies on the global addresses, which an endpoint would override.
        new.retain(|node| !known.is_empty() && !includes(&known, node));
        let removed = self.context.removed.iter().map(ToString::to_string);
        self.withdrawn.extend(removed);
        let completed = self.admitted_org();
        self.step(None, &new, |config| Ok(hand_over_endpoints(config, completed)))
    }

    /// Whether peers find the member's nodes through the channel's global addresses, which an endpoint would hide.
    fn uses_global_addresses(&self) -> bool {
        let config = self.draft.latest();
        (!self.is_admission || self.last_arriving.is_none())
            && endpoints(config).next().is_none()
            && !config.channel().orderer_addresses.is_empty()
    }

    /// Returns the list in which the member publishes its nodes.
    fn published(&self) -> Vec<String> {
        let config = self.draft.latest();
        if self.uses_global_addresses() {
            return config.channel().orderer_addresses.clone();
        }
        orderer_org(config, &self.member.msp_id).map_or_else(Vec::new, |org| org.endpoints.clone())
    }

    /// Appends a step that also withdraws the endpoint of `left`, and publishes `published`.
    fn step(
        &mut self,
        left: Option<&Consenter>,
        published: &[String],
        edit: impl FnOnce(Config) -> Result<Config, EditError>,
    ) -> Result<(), Failure> {
        self.withdrawn.extend(left.map(address));
        self.withdrawn.retain(|old| !includes(published, old));
        let Some(org) = orderer_org(self.draft.latest(), &self.member.msp_id).cloned() else {
            return self.draft.step(edit);
        };
        let before = self.published();
        let mut addresses = before.clone();
        addresses.retain(|old| !includes(&self.withdrawn, old));
        addresses.extend(published.iter().filter(|new| !includes(&before, new)).cloned());
        if addresses.is_empty() || addresses == before {
            return self.draft.step(edit);
        }
        if self.uses_global_addresses() {
            return self
                .draft
                .step(|config| edit(config).map(|config| set_global_addresses(config, addresses)));
        }
        let endpoints = addresses.iter().map(|one| one.parse());
        let endpoints = endpoints.collect::<Result<Vec<Address>, _>>()?;
        self.draft
            .step(|config| set_endpoints(edit(config)?, &org.name, &endpoints))
    }

    fn add_orderer_group(&mut self, arriving: &[Consenter]) -> Result<(), Failure> {
        let (config, msp_id) = (self.draft.latest(), &self.member.msp_id);
        let name = application_name(config, msp_id).unwrap_or(msp_id).to_owned();
        let mut member = self.member.clone();
        let addresses: Vec<_> = arriving.iter().map(address).collect();
        member
            .nodes
            .retain(|node| addresses.contains(&node.address.to_string()));
        let mut group = orderer_group(&member, config)?;
        if let Some((msp, current)) = group.values.get_mut(keys::MSP).zip(msp_value(config, msp_id)) {
            msp.value = current.clone();
        }
        let is_read_only = is_read_only(config, msp_id);
        self.draft.step(|config| -> Result<_, Failure> {
            let config = add_organisation(config, Part::Orderer, &name, group)?;
            if !is_read_only {
                return Ok(config);
            }
            // Nodes must satisfy this policy, but the member's users must not.
            let only_nodes =
                parse_policy("Signature", &format!("OR('{msp_id}.orderer')")).map_err(Failure::new)?;
            let path = format!("/Channel/{}/{name}/{}", keys::ORDERER, keys::WRITERS);
            Ok(policy::set_policy(config, &path, only_nodes)?)
        })
    }

    /// This is a step of its own, because the removal of the last consenter may need that consenter's vote.
    fn remove_orderer_group(&mut self) -> Result<(), Failure> {
        let (config, msp_id) = (self.draft.latest(), &self.member.msp_id);
        if application_name(config, msp_id).is_none() {
            return Err(Failure::new(format!(
                "{msp_id} would have neither nodes nor an application group"
            ))
            .hint("to remove the organisation, use ordain config remove-member"));
        }
        let name = orderer_org(config, msp_id)
            .map_or(msp_id, |org| &org.name)
            .to_owned();
        self.draft
            .step(|config| remove_organisation(config, Part::Orderer, &name))
    }
}

fn set_global_addresses(mut config: Config, addresses: Vec<String>) -> Config {
    let root = config.channel_group.as_mut();
    if let Some(list) = root.and_then(|root| root.values.get_mut(keys::ORDERER_ADDRESSES)) {
        list.value = OrdererAddresses { addresses }.encode_to_vec().into();
    }
    config
}

fn enrolment(node: &Consenter) -> Enrolment {
    Enrolment {
        msp_id: node.msp_id.clone(),
        certificate: node.identity.clone(),
    }
}
