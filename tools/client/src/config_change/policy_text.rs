//! Formats policies in the syntax that operators write. This is the inverse of [`configtx::policy_rule`].

use protos::decode::decode;
use protos::wire::common::implicit_meta_policy::Rule;
use protos::wire::common::msp_principal::Classification;
use protos::wire::common::msp_role::MspRoleType;
use protos::wire::common::policy::PolicyType;
use protos::wire::common::signature_policy::{NOutOf, Type};
use protos::wire::common::{
    CombinedPrincipal, ImplicitMetaPolicy, MspIdentityAnonymity, MspPrincipal, MspRole, OrganizationUnit,
    Policy, SignaturePolicy, SignaturePolicyEnvelope,
};

use super::certificate;
use super::facts::{fingerprint, plain};

/// Each level of a combined principal is encoded separately, so the decoder does not limit the nesting.
const COMBINED_DEPTH_MAX: usize = 64;
/// A rule can refer to a large principal many times. Beyond this size, each principal is written only once.
const EXPANDED_BYTES_MAX: usize = 1 << 20;

/// Formats a policy, for example as `MAJORITY Admins` or `OR('Org1MSP.admin', 'Org2MSP.admin')`. Principals that this
/// syntax cannot express, such as a single certificate, are described in words.
pub fn policy(policy: &Policy) -> String {
    readable(policy)
        .unwrap_or_else(|| format!("policy of type {}, {}", policy.r#type, fingerprint(&policy.value)))
}

/// Returns `None` if the policy is malformed or nested too deeply.
pub(super) fn readable(policy: &Policy) -> Option<String> {
    match PolicyType::try_from(policy.r#type) {
        Ok(PolicyType::ImplicitMeta) => implicit(policy),
        Ok(PolicyType::Signature) => signature(policy),
        _ => None,
    }
}

fn implicit(policy: &Policy) -> Option<String> {
    let meta = decode::<ImplicitMetaPolicy>(policy.value.clone()).ok()?;
    let rule = match Rule::try_from(meta.rule).ok()? {
        Rule::Any => "ANY",
        Rule::All => "ALL",
        Rule::Majority => "MAJORITY",
    };
    Some(format!("{rule} {}", plain(&meta.sub_policy)))
}

fn signature(policy: &Policy) -> Option<String> {
    let envelope = decode::<SignaturePolicyEnvelope>(policy.value.clone()).ok()?;
    let root = envelope.rule.as_ref()?;
    let principals: Vec<_> = envelope.identities.iter().map(principal).collect();
    if expanded_bytes(root, &principals)? <= EXPANDED_BYTES_MAX {
        return rule(root, &principals);
    }
    let numbers: Vec<_> = (0..principals.len()).map(|index| format!("#{index}")).collect();
    let legend: Vec<_> = std::iter::zip(&numbers, &principals)
        .map(|(number, principal)| format!("{number} is {principal}"))
        .collect();
    Some(format!("{} where {}", rule(root, &numbers)?, legend.join(", ")))
}

fn expanded_bytes(policy: &SignaturePolicy, principals: &[String]) -> Option<usize> {
    match policy.r#type.as_ref()? {
        Type::SignedBy(index) => principals.get(usize::try_from(*index).ok()?).map(String::len),
        Type::NOutOf(gate) => gate.rules.iter().try_fold(0, |sum: usize, inner| {
            Some(sum.saturating_add(expanded_bytes(inner, principals)?))
        }),
    }
}

fn rule(policy: &SignaturePolicy, principals: &[String]) -> Option<String> {
    match policy.r#type.as_ref()? {
        Type::SignedBy(index) => principals.get(usize::try_from(*index).ok()?).cloned(),
        Type::NOutOf(NOutOf { n, rules }) => {
            let inner: Option<Vec<_>> = rules.iter().map(|inner| rule(inner, principals)).collect();
            let (inner, count) = (inner?.join(", "), rules.len());
            Some(match usize::try_from(*n) {
                Ok(1) => format!("OR({inner})"),
                Ok(n) if n == count && n > 0 => format!("AND({inner})"),
                _ => format!("OutOf({})", [n.to_string(), inner].join(", ")),
            })
        }
    }
}

/// Formats a principal, for example as `'Org1MSP.admin'`, or describes it in words if the syntax cannot express it.
pub fn principal(principal: &MspPrincipal) -> String {
    nested_principal(principal, 0)
}

fn nested_principal(principal: &MspPrincipal, depth: usize) -> String {
    let content = &principal.principal;
    let text = match Classification::try_from(principal.principal_classification) {
        Ok(Classification::Role) => decode::<MspRole>(content.clone())
            .ok()
            .map(|role| role_text(&role)),
        Ok(Classification::OrganizationUnit) => {
            decode::<OrganizationUnit>(content.clone()).ok().map(|unit| {
                let certifiers = hex::encode(&unit.certifiers_identifier);
                let msp_id = escape_delimiters(&unit.msp_identifier);
                let unit = escape_delimiters(&unit.organizational_unit_identifier);
                format!("<unit {unit} of {msp_id}, certifiers {certifiers}>")
            })
        }
        Ok(Classification::Identity) => Some(format!(
            "<{}>",
            escape_delimiters(&certificate::identity(content))
        )),
        Ok(Classification::Combined) if depth < COMBINED_DEPTH_MAX => {
            decode::<CombinedPrincipal>(content.clone()).ok().map(|combined| {
                let inner: Vec<_> = combined
                    .principals
                    .iter()
                    .map(|one| nested_principal(one, depth + 1))
                    .collect();
                format!("<all of {}>", inner.join(" and "))
            })
        }
        Ok(Classification::Anonymity) => decode::<MspIdentityAnonymity>(content.clone())
            .ok()
            .map(|one| format!("<anonymity type {}>", one.anonymity_type)),
        _ => None,
    };
    text.unwrap_or_else(|| {
        format!(
            "<principal of class {}, {}>",
            principal.principal_classification,
            fingerprint(content)
        )
    })
}

fn role_text(role: &MspRole) -> String {
    let name = match MspRoleType::try_from(role.role) {
        Ok(role) => role.as_str_name().to_lowercase(),
        Err(_) => format!("role{}", role.role),
    };
    format!("'{}.{name}'", escape_delimiters(&role.msp_identifier))
}

/// Escapes the characters that delimit a principal, with which a name could imitate further principals.
fn escape_delimiters(name: &str) -> String {
    ['\'', '<', '>'].into_iter().fold(plain(name), |text, delimiter| {
        text.replace(delimiter, &delimiter.escape_unicode().to_string())
    })
}
