//! Limits each organisation's share of a config (`docs/spec/rules.md` §8.6).
//!
//! An organisation edits its own group alone, and could otherwise fill the config until no other update fits. Only
//! growth is refused, so that existing channels keep working. These limits must never decide whether a block or a
//! proposal is valid, and readers of a config must not rely on them.

#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::BTreeMap;

use identity::cost::Estimator;
use identity::msp::CAS_MAX;
use identity::{IDEMIX_MSP, msp, msp_id};
use prost::{Message, Name};
use protos::decode::decode;
use protos::wire::common::{Config, ConfigGroup, OrdererAddresses};
use protos::wire::msp::{FabricMspConfig, MspConfig};
use protos::wire::orderer::BatchSize;

use crate::keys::{BATCH_SIZE, ENDPOINTS, MSP, ORDERER};
use crate::policy::{RULES_MAX, count_rules};
use crate::update::FILLED_MOD_POLICY;

/// A group may take one part in this many of `AbsoluteMaxBytes`, which a config and its update must fit together.
const BYTES_SHARES: usize = 8;
/// The limit for channels with a small `AbsoluteMaxBytes`. A typical group has 6 KiB.
const BYTES_FLOOR: usize = 64 << 10;
const ENDPOINTS_MAX: usize = 256;
/// The estimated cost of reading a group, about 0.3 s of CPU time. A typical group costs 2, and 110 intermediate CAs
/// with P-521 keys and a revocation list each cost about 2,800.
const COST_MAX: usize = 4096;
/// The estimated cost of one certificate that a request or a consenter presents. Threads that all channels share
/// validate the creators of requests. A typical certificate costs 2 to 10.
const CERTIFICATE_COST_MAX: usize = 64;

const BYTES: &str = "bytes";
const COST: &str = "units of validation cost";
const CERTIFICATE_COST: &str = "units of validation cost per certificate";

/// The unit of a quantity, its limit, and the function that measures it.
type Limit = (&'static str, usize, fn(&ConfigGroup) -> usize);

/// An update increases an organisation's share beyond a limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "organisation {msp_id} would have {found} {unit} in {parent}, but one organisation may have at most {limit}; \
     remove entries that it no longer needs{}",
    advice(unit)
)]
#[non_exhaustive]
pub struct ShareExceeded {
    pub msp_id: String,
    /// The path of the group that contains the organisation.
    pub parent: String,
    pub unit: &'static str,
    pub found: usize,
    pub limit: usize,
}

fn advice(unit: &str) -> &'static str {
    match unit {
        BYTES => ", or raise AbsoluteMaxBytes",
        COST => ", such as listed administrators, revocation lists, and CAs with the same subject or key ID",
        CERTIFICATE_COST => {
            ", such as CAs with the same subject, long chains of CAs, and very large CA certificates"
        }
        _ => "",
    }
}

/// Checks that no share of `new` is both above its limit and larger than in `current`. Verifies no signature, and
/// tolerates an invalid config.
pub(crate) fn check_growth(current: &Config, new: &Config) -> Result<(), ShareExceeded> {
    let orderer = new
        .channel_group
        .as_ref()
        .and_then(|root| root.groups.get(ORDERER));
    let envelope_bytes = orderer.map_or(0, |group| {
        value::<BatchSize>(group, BATCH_SIZE).absolute_max_bytes
    });
    // Each limit bounds the work of measuring the next ones.
    let limits: [Limit; 5] = [
        (
            BYTES,
            BYTES_FLOOR.max(envelope_bytes as usize / BYTES_SHARES),
            bytes,
        ),
        ("CAs", CAS_MAX, cas),
        ("endpoints", ENDPOINTS_MAX, endpoints),
        ("policy rules", RULES_MAX, |group| rules(group, &|_| ())),
        (COST, COST_MAX, cost),
    ];
    check(current, new, &limits)
}

/// Like [`check_growth`], for the cost of certificates that are not in the config. Reading `new` does not depend on
/// this limit, so more specific errors can precede it.
pub(crate) fn check_new_certificates(current: &Config, new: &Config) -> Result<(), ShareExceeded> {
    let measure = |group: &ConfigGroup| Estimator::new(&settings(group)).new_certificate();
    check(current, new, &[(CERTIFICATE_COST, CERTIFICATE_COST_MAX, measure)])
}

/// Estimates the highest cost of reading one organisation of `config`, in P-256 verifications. Verifies no signature.
pub fn highest_cost(config: &Config) -> usize {
    let groups = shares(config).into_values().flatten();
    groups.map(cost).max().unwrap_or(0)
}

fn check(current: &Config, new: &Config, limits: &[Limit]) -> Result<(), ShareExceeded> {
    let mut existing = shares(current);
    for (owner, after) in shares(new) {
        let before = existing.remove(&owner).unwrap_or_default();
        if after == before {
            continue;
        }
        for &(unit, limit, measure) in limits {
            let total = |groups: &[&ConfigGroup]| groups.iter().copied().map(measure).sum::<usize>();
            let found = total(&after);
            if found > limit && found > total(&before) {
                let (parent, msp_id) = owner;
                return Err(ShareExceeded {
                    msp_id,
                    parent,
                    unit,
                    found,
                    limit,
                });
            }
        }
    }
    Ok(())
}

/// Returns the organisations' groups by parent path and MSP ID, so that renaming a group is not growth.
fn shares(config: &Config) -> BTreeMap<(String, String), Vec<&ConfigGroup>> {
    let mut shares = BTreeMap::<_, Vec<_>>::new();
    let root = config.channel_group.iter();
    let mut parents: Vec<_> = root.map(|root| ("/Channel".to_owned(), root)).collect();
    while let Some((path, parent)) = parents.pop() {
        for (name, group) in &parent.groups {
            if group.values.contains_key(MSP) {
                let msp_id = msp_id(&value(group, MSP)).unwrap_or_default();
                shares.entry((path.clone(), msp_id)).or_default().push(group);
            } else {
                parents.push((format!("{path}/{name}"), group));
            }
        }
    }
    shares
}

/// A missing or malformed value is empty.
fn value<T: Message + Name + Default>(group: &ConfigGroup, key: &str) -> T {
    let encoded = group.values.get(key).map(|value| value.value.clone());
    decode(encoded.unwrap_or_default()).unwrap_or_default()
}

/// Empty for an Idemix MSP.
fn settings(group: &ConfigGroup) -> FabricMspConfig {
    let x509 = Some(value::<MspConfig>(group, MSP)).filter(|msp| msp.r#type != IDEMIX_MSP);
    x509.and_then(|msp| decode(msp.config).ok()).unwrap_or_default()
}

fn cas(group: &ConfigGroup) -> usize {
    let msp = settings(group);
    msp.root_certs.len()
        + msp.intermediate_certs.len()
        + msp.tls_root_certs.len()
        + msp.tls_intermediate_certs.len()
}

fn endpoints(group: &ConfigGroup) -> usize {
    value::<OrdererAddresses>(group, ENDPOINTS).addresses.len()
}

fn rules(group: &ConfigGroup, visit: &dyn Fn(&[u8])) -> usize {
    let policies = group.policies.values().filter_map(|one| one.policy.as_ref());
    policies.map(|policy| count_rules(policy, visit)).sum()
}

/// An identity of another organisation counts with the highest allowed cost, so that no share depends on another group.
fn cost(group: &ConfigGroup) -> usize {
    let settings = settings(group);
    let estimator = Estimator::new(&settings);
    let total = Cell::new(estimator.entries());
    rules(group, &|serialized| {
        let own = msp::decode(serialized)
            .ok()
            .filter(|identity| identity.mspid == settings.name);
        let cost = own.map_or(CERTIFICATE_COST_MAX, |identity| {
            estimator.certificate(&identity.id_bytes)
        });
        total.set(total.get() + cost);
    });
    total.get()
}

/// Ignores versions and filled-in mod policies, which change even if an organisation adds nothing.
fn bytes(group: &ConfigGroup) -> usize {
    let element = |name: &str, mod_policy: &str, content: usize| {
        name.len() + mod_policy.len().max(FILLED_MOD_POLICY.len()) + content
    };
    let values = group
        .values
        .iter()
        .map(|(name, value)| element(name, &value.mod_policy, value.value.len()));
    let policies = group.policies.iter().map(|(name, policy)| {
        let content = policy.policy.as_ref().map_or(0, |rule| rule.value.len());
        element(name, &policy.mod_policy, content)
    });
    element("", &group.mod_policy, values.chain(policies).sum())
}
