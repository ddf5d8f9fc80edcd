//! The steps that remove an organisation and its consenters from a channel.
//!
//! The organisation controls its own groups, so it can fill the config or change any version in them. The first step
//! therefore deletes these groups, and no step reads them.
//!
//! | channel | steps |
//! |---|---|
//! | BFT, solo, or no consenter of the organisation | one |
//! | Raft | one for each consenter. Until the last step, a placeholder group keeps their TLS certificates valid |
//! | Raft that needs the organisation's votes or signature | one for each consenter, and then one for the groups |

mod placeholder;
#[cfg(test)]
mod tests;

use configtx::Bundle;
use configtx::policy::Requirement;
use configtx::validator::consenters::{address, entries, quorum};
use identity::{Certificate, Msp};
use protos::wire::common::{Config, Consenter};
use sdk::Address;

use crate::config_edit::EditError;
use crate::config_edit::consenter::remove_consenter;
use crate::config_edit::organisation::{
    Part, add_organisation, consortium_members, leave_consortium, remove_organisation,
};
use crate::crypto::CryptoError;

const ORDERER_ADMINS: &str = "/Channel/Orderer/Admins";

/// The reason that a removal cannot be planned.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RemovalError {
    /// No group has this MSP ID or name.
    #[error("the channel has no member {0}")]
    NoMember(String),
    /// A consenter's address cannot be parsed.
    #[error("consenter {0} has an invalid address; correct it with ordain config diff")]
    Address(String),
    /// The organisation or one of its consenters is the last one.
    #[error(transparent)]
    Edit(#[from] EditError),
    /// The certificates of the placeholder cannot be created.
    #[error(transparent)]
    Crypto(#[from] CryptoError),
}

/// Returns the config after each step, without updated versions. `earlier` is a former config of the channel, which
/// may have TLS CAs that the organisation has since dropped.
pub fn steps(config: &Bundle, msp_id: &str, earlier: Option<&Bundle>) -> Result<Vec<Config>, RemovalError> {
    let removal = Removal::new(config, msp_id);
    if removal.groups.is_empty() && removal.consortium_groups.is_empty() {
        return Err(RemovalError::NoMember(msp_id.to_owned()));
    }
    let consenters = removal.consenters();
    if config.orderer().is_bft() || consenters.is_empty() {
        let rest = consenters
            .iter()
            .try_fold(config.config().clone(), without_consenter)?;
        return Ok(vec![removal.without_groups(rest)?]);
    }
    if removal.is_resumed() || needs_cooperation(config, consenters.len()) {
        return removal.groups_last(&consenters);
    }
    removal.groups_first(consenters, earlier)
}

/// Whether the first step has replaced the groups of `msp_id` in `config`.
pub(crate) fn is_in_progress(config: &Bundle, msp_id: &str) -> bool {
    !config.msps().contains(msp_id) && config.msps().contains(&placeholder::name(msp_id))
}

/// Returns the TLS CA of `msp` that has signed `certificate`. Validity periods and constraints are ignored.
pub fn tls_issuer<'a>(msp: &'a Msp, certificate: &Certificate) -> Option<&'a Certificate> {
    let cas = msp.tls_roots().iter().chain(msp.tls_intermediates());
    cas.map(AsRef::<Certificate>::as_ref)
        .find(|ca| certificate.issuer() == ca.subject() && certificate.is_signed_by(ca))
}

/// A group of an organisation.
struct Group<'a> {
    part: Part,
    name: &'a str,
    msp_id: &'a str,
}

struct Removal<'a> {
    config: &'a Bundle,
    msp_id: &'a str,
    placeholder: String,
    groups: Vec<Group<'a>>,
    /// The consortium and the name of its further groups in a system channel.
    consortium_groups: Vec<(&'a str, &'a str)>,
    /// The MSP IDs of the remaining orderer organisations.
    remaining: Vec<&'a str>,
}

impl<'a> Removal<'a> {
    /// Also matches the names of groups, because a committed block can change a group's MSP ID.
    fn new(config: &'a Bundle, msp_id: &'a str) -> Self {
        let placeholder = placeholder::name(msp_id);
        let (groups, others): (Vec<_>, Vec<_>) = all_groups(config)
            .partition(|group| group.msp_id == msp_id || group.name == msp_id || group.name == placeholder);
        let orderers = others.iter().filter(|group| group.part == Part::Orderer);
        let consortium_groups = consortium_members(config.config())
            .into_iter()
            .filter(|(_, name, id)| id == msp_id || *name == msp_id)
            .map(|(consortium, name, _)| (consortium, name))
            .collect();
        Self {
            config,
            msp_id,
            placeholder,
            groups,
            consortium_groups,
            remaining: orderers.map(|group| group.msp_id).collect(),
        }
    }

    fn is_resumed(&self) -> bool {
        self.groups.iter().all(|group| group.name == self.placeholder)
    }

    fn consenters(&self) -> Vec<Consenter> {
        if self.groups.iter().all(|group| group.part != Part::Orderer) {
            return Vec::new();
        }
        let mut consenters = entries(self.config);
        consenters.retain(|entry| self.is_leaving(entry));
        consenters
    }

    /// A Raft entry names no organisation. Only the CAs of the remaining organisations decide, because the leaving one
    /// can list their CAs and drop its own.
    fn is_leaving(&self, entry: &Consenter) -> bool {
        if self.config.orderer().is_bft() {
            let owner = entry.msp_id.as_str();
            let is_own = owner == self.msp_id || self.groups.iter().any(|group| group.msp_id == owner);
            return is_own && !self.remaining.contains(&owner);
        }
        let is_trusted = |certificate: Certificate| {
            let mut msps = self.remaining.iter().filter_map(|id| self.config.msps().msp(id));
            msps.any(|msp| tls_issuer(msp, &certificate).is_some())
        };
        !tls_certificates(entry).all(is_trusted)
    }

    fn without_groups(&self, mut config: Config) -> Result<Config, EditError> {
        for (consortium, name) in &self.consortium_groups {
            config = leave_consortium(config, consortium, name)?;
        }
        self.groups.iter().try_fold(config, |config, group| {
            remove_organisation(config, group.part, group.name)
        })
    }

    fn groups_last(&self, consenters: &[Consenter]) -> Result<Vec<Config>, RemovalError> {
        let mut steps = one_by_one(self.config.config().clone(), consenters)?;
        if let Some(last) = steps.last() {
            steps.push(self.without_groups(last.clone())?);
        }
        Ok(steps)
    }

    fn groups_first(
        &self,
        mut consenters: Vec<Consenter>,
        earlier: Option<&Bundle>,
    ) -> Result<Vec<Config>, RemovalError> {
        let configs = std::iter::once(self.config).chain(earlier);
        let msps: Vec<_> = configs.flat_map(|config| config.msps().msps()).collect();
        let issuer = |certificate: &Certificate| msps.iter().find_map(|&msp| tls_issuer(msp, certificate));
        // Fabric accepts only configs in which every consenter has a CA.
        consenters.sort_by_cached_key(|entry| tls_certificates(entry).all(|one| issuer(&one).is_some()));
        let mut steps = one_by_one(self.without_groups(self.config.config().clone())?, &consenters)?;
        let later = &consenters[1..];
        if later.is_empty() {
            return Ok(steps);
        }
        let certificates = later.iter().flat_map(tls_certificates);
        let chains: Vec<_> = certificates
            .filter_map(|certificate| issuer(&certificate).map(|ca| (certificate, ca)))
            .collect();
        let group = placeholder::group(self.config, &self.placeholder, later, &chains)?;
        for step in &mut steps[..later.len()] {
            let config = std::mem::take(step);
            *step = add_organisation(config, Part::Orderer, &self.placeholder, group.clone())?;
        }
        Ok(steps)
    }
}

fn all_groups(config: &Bundle) -> impl Iterator<Item = Group<'_>> {
    let orderers = config.orderer().organizations.values().map(|org| Group {
        part: Part::Orderer,
        name: &org.name,
        msp_id: &org.msp_id,
    });
    let applications = config
        .application()
        .into_iter()
        .flat_map(|application| application.organizations.values());
    orderers.chain(applications.map(|org| Group {
        part: Part::Application,
        name: &org.name,
        msp_id: &org.msp_id,
    }))
}

/// Whether the others lack a quorum, or the signatures for an update. The organisation must then remain until the end.
fn needs_cooperation(config: &Bundle, leaving: usize) -> bool {
    let requirement = config
        .policy(ORDERER_ADMINS)
        .map(|admins| admins.state(&[]).requirement);
    let is_unanimous = matches!(
        requirement,
        Some(Requirement::SubPolicies { needed, sub_groups, .. }) if needed == Some(sub_groups)
    );
    let lacks_quorum = entries(config).len() - leaving < quorum(config);
    is_unanimous || lacks_quorum
}

fn tls_certificates(entry: &Consenter) -> impl Iterator<Item = Certificate> {
    [&entry.server_tls_cert, &entry.client_tls_cert]
        .into_iter()
        .filter_map(|pem| Certificate::from_pem(pem).ok())
}

/// Raft changes one member at a time.
fn one_by_one(mut config: Config, consenters: &[Consenter]) -> Result<Vec<Config>, RemovalError> {
    let mut steps = Vec::new();
    for entry in consenters {
        config = without_consenter(config, entry)?;
        steps.push(config.clone());
    }
    Ok(steps)
}

fn without_consenter(config: Config, entry: &Consenter) -> Result<Config, RemovalError> {
    let node = address(entry).parse::<Address>();
    let node = node.map_err(|_| RemovalError::Address(address(entry)))?;
    Ok(remove_consenter(config, &node)?)
}
