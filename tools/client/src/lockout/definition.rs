//! The CAs, roles and revocation lists of an X.509 MSP.

use configtx::tree::{Content, Key};
use configtx::{Bundle, keys};
use identity::{Certificate, Msp, MspLevel};
use protos::decode::decode;
use protos::wire::common::msp_role::MspRoleType as Role;
use protos::wire::msp::{FabricMspConfig, FabricOuIdentifier, MspConfig};
use x509_parser::prelude::{FromDer as _, ParsedExtension, X509Certificate, X509Extension};

pub(crate) struct Definition {
    pub(crate) msp: Msp,
    pub(super) settings: FabricMspConfig,
    /// The roots and intermediates.
    pub(super) cas: Vec<Certificate>,
}

impl Definition {
    pub(crate) fn all(config: &Bundle) -> impl Iterator<Item = Self> {
        config.msps().msp_ids().filter_map(|id| Self::find(config, id))
    }

    pub(super) fn find(config: &Bundle, msp_id: &str) -> Option<Self> {
        let (path, msp) = config.msps().orgs().find(|(_, msp)| msp.name() == msp_id)?;
        let element = config.tree().get(&Key::value(format!("{path}/{}", keys::MSP)))?;
        let settings = decode::<FabricMspConfig>(msp_config(&element.content)?.config).ok()?;
        let cas = settings.root_certs.iter().chain(&settings.intermediate_certs);
        Some(Self {
            msp: msp.clone(),
            cas: cas.filter_map(|pem| Certificate::from_pem(pem).ok()).collect(),
            settings,
        })
    }

    /// Returns each MSP that `new` adds or changes, after its definition in `current`.
    pub(super) fn changed(current: &Bundle, new: &Bundle) -> impl Iterator<Item = (Option<Self>, Self)> {
        Self::all(new)
            .map(|after| (Self::find(current, after.msp.name()), after))
            .filter(|(before, after)| !before.as_ref().is_some_and(|before| before.is_same(after)))
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.settings == other.settings && self.msp.level() == other.msp.level()
    }

    /// Returns the node OUs that apply at the MSP's level (`docs/spec/rules.md` §10.1).
    pub(super) fn roles(&self) -> Vec<(Role, &FabricOuIdentifier)> {
        let Some(ous) = self.settings.fabric_node_ous.as_ref().filter(|ous| ous.enable) else {
            return Vec::new();
        };
        let roles = [
            (Role::Client, &ous.client_ou_identifier, MspLevel::V1_1),
            (Role::Peer, &ous.peer_ou_identifier, MspLevel::V1_1),
            (Role::Admin, &ous.admin_ou_identifier, MspLevel::V1_4_3),
            (Role::Orderer, &ous.orderer_ou_identifier, MspLevel::V1_4_3),
        ];
        let supported = roles
            .into_iter()
            .filter(|(_, _, level)| self.msp.level() >= *level);
        supported
            .filter_map(|(role, unit, _)| Some((role, unit.as_ref()?)))
            .collect()
    }

    /// Whether an identity can have `role`.
    pub(super) fn has_role(&self, role: Role) -> bool {
        let is_listed = role == Role::Admin && !self.settings.admins.is_empty();
        role == Role::Member || is_listed || self.roles().iter().any(|(own, _)| *own == role)
    }

    /// Returns the OUs that have an effect in certificates of `ca`. A required OU grants the role `Member`.
    pub(super) fn units_of(&self, ca: &Certificate) -> Vec<(Role, &str)> {
        let required = self.settings.organizational_unit_identifiers.iter();
        let units = required.map(|unit| (Role::Member, unit)).chain(self.roles());
        let own = units.filter(|(_, unit)| applies_to(unit, ca));
        own.map(|(role, unit)| (role, unit.organizational_unit_identifier.as_str()))
            .collect()
    }

    /// Whether `ca` has issued an intermediate CA of the MSP, and therefore may not issue identities.
    pub(super) fn has_subordinate(&self, ca: &Certificate) -> bool {
        self.cas.iter().any(|other| {
            let parsed = X509Certificate::from_der(other.der()).ok();
            let key_id = parsed.and_then(|(_, parsed)| authority_key_id(parsed.extensions()));
            let has_key = key_id.map_or(other.issuer() != other.subject(), |id| {
                ca.subject_key_id() == Some(&id)
            });
            other.issuer() == ca.subject() && has_key && !is_same_ca(ca, other)
        })
    }

    /// Describes a revocation list that invalidates all identities (`docs/spec/rules.md` §10.2).
    pub(crate) fn fatal_revocation_list(&self) -> Option<String> {
        let index = self.msp.unnamed_revocation_list()?;
        Some(format!(
            "revocation_list[{index}] of {} has no authority key identifier, which makes every identity of the \
             organisation invalid. Reissue the list; for OpenSSL, set crl_extensions to a section with \
             authorityKeyIdentifier = keyid",
            self.msp.name()
        ))
    }

    /// Describes the CAs whose identities are invalid because of the MSP's settings.
    pub(crate) fn unusable_cas(&self) -> Vec<String> {
        let issuing = self.cas.iter().filter(|ca| !self.has_subordinate(ca));
        let unusable = issuing.filter_map(|ca| Some(format!("{}: {}", self.name(ca), self.defect(ca)?)));
        unusable.collect()
    }

    fn defect(&self, ca: &Certificate) -> Option<&'static str> {
        let (roles, required) = (self.roles(), &self.settings.organizational_unit_identifiers);
        let overlaps = |other: &Certificate| {
            let is_concurrent = other.valid_from() <= ca.valid_from() && ca.valid_from() < other.expires_at();
            is_same_ca(ca, other) && other.der() != ca.der() && is_concurrent
        };
        if !roles.is_empty() && !roles.iter().any(|(_, unit)| applies_to(unit, ca)) {
            Some(
                "its identities are invalid, because every role is bound to another CA. Delete the Certificate lines \
                 under NodeOUs in the MSP's config.yaml",
            )
        } else if !required.is_empty() && !required.iter().any(|unit| applies_to(unit, ca)) {
            Some(
                "its identities are invalid, because every required OU is bound to another CA. Add the CA under \
                 OrganizationalUnitIdentifiers in the MSP's config.yaml",
            )
        } else {
            self.cas.iter().any(overlaps).then_some(
                "the MSP has a second certificate for this CA, so identities issued while both are valid have two \
                 chains and are invalid. Keep one certificate, with the earlier start date",
            )
        }
    }

    pub(super) fn name(&self, ca: &Certificate) -> String {
        format!(
            "CA {} (serial {}) of {}",
            ca.subject(),
            hex::encode(ca.serial()),
            self.msp.name()
        )
    }
}

pub(super) fn msp_config(content: &Content) -> Option<MspConfig> {
    match content {
        Content::Value(value) => decode::<MspConfig>(value.clone()).ok(),
        _ => None,
    }
}

/// Whether both certificates verify the same identities, apart from their validity periods.
pub(super) fn is_same_ca(one: &Certificate, other: &Certificate) -> bool {
    one.subject() == other.subject() && one.public_key() == other.public_key()
}

fn applies_to(unit: &FabricOuIdentifier, ca: &Certificate) -> bool {
    let is_ca = |bound: Certificate| is_same_ca(&bound, ca) && bound.serial() == ca.serial();
    unit.certificate.is_empty() || Certificate::from_pem(&unit.certificate).is_ok_and(is_ca)
}

fn authority_key_id(extensions: &[X509Extension<'_>]) -> Option<Vec<u8>> {
    extensions
        .iter()
        .find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(id) => Some(
                id.key_identifier
                    .as_ref()
                    .map_or_else(Vec::new, |id| id.0.to_vec()),
            ),
            _ => None,
        })
}
