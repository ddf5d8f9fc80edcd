//! Limits each organisation's share of a config (`docs/spec/rules.md` §8.6).
//!
//! An organisation edits its own group alone, and could otherwise fill the config until no other update fits. Only
//! growth is refused, so that existing channels keep working. These limits must never decide whether a block or a
//! proposal is valid, and readers of a config must not rely on them.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use protos::wire::common::ConfigGroup;

use crate::Bundle;
use crate::policy::RULES_MAX;
use crate::update::FILLED_MOD_POLICY;

/// A group may take one part in this many of `AbsoluteMaxBytes`, which a config and its update must fit together.
const BYTES_SHARES: usize = 8;
/// The limit for channels with a small `AbsoluteMaxBytes`. A typical group has 6 KiB.
const BYTES_FLOOR: usize = 64 << 10;
/// Root and intermediate CAs, for identities and for TLS. A typical organisation has two to eight.
const CAS_MAX: usize = 128;
const ENDPOINTS_MAX: usize = 256;

/// The quantities that are limited.
const UNITS: [&str; 4] = ["bytes", "CAs", "endpoints", "policy rules"];

/// An amount for each of [`UNITS`].
type Amounts = [usize; UNITS.len()];

/// An update increases an organisation's share beyond a limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "organisation {msp_id} would have {found} {unit} in {parent}, but one organisation may have at most {limit}; \
     remove entries that it no longer needs{}",
    if *unit == UNITS[0] { ", or raise AbsoluteMaxBytes" } else { "" }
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

/// Checks that no share of `new` is both above its limit and larger than in `current`.
pub(crate) fn check_growth(current: &Bundle, new: &Bundle) -> Result<(), ShareExceeded> {
    let envelope_bytes = new.orderer().batch_size.absolute_max_bytes as usize;
    let bytes_max = BYTES_FLOOR.max(envelope_bytes / BYTES_SHARES);
    let limits = [bytes_max, CAS_MAX, ENDPOINTS_MAX, RULES_MAX];
    let before = shares(current);
    for ((parent, msp_id), after) in shares(new) {
        let before = before.get(&(parent, msp_id)).copied().unwrap_or_default();
        let is_exceeded = |index: &usize| after[*index] > limits[*index].max(before[*index]);
        if let Some(index) = (0..UNITS.len()).find(is_exceeded) {
            return Err(ShareExceeded {
                msp_id: msp_id.to_owned(),
                parent: parent.to_owned(),
                unit: UNITS[index],
                found: after[index],
                limit: limits[index],
            });
        }
    }
    Ok(())
}

/// Returns the shares by parent group and MSP ID, so that renaming a group is not growth.
fn shares(config: &Bundle) -> BTreeMap<(&str, &str), Amounts> {
    let mut shares = BTreeMap::<_, Amounts>::new();
    for (path, msp_id) in config.msps().org_msp_ids() {
        let (parent, _) = path.rsplit_once('/').unwrap_or_default();
        let share = shares.entry((parent, msp_id)).or_default();
        for (total, amount) in share.iter_mut().zip(measure(config, path).unwrap_or_default()) {
            *total += amount;
        }
    }
    shares
}

fn measure(config: &Bundle, path: &str) -> Option<Amounts> {
    let root = config.config().channel_group.as_ref()?;
    let mut names = path.split('/').skip(2);
    let group = names.try_fold(root, |group, name| group.groups.get(name))?;
    let cas = config.msps().org(path).map_or(0, |msp| msp.all_cas().count());
    let orderer_name = path.strip_prefix("/Channel/Orderer/");
    let orderer = orderer_name.and_then(|name| config.orderer().organizations.get(name));
    let endpoints = orderer.map_or(0, |org| org.endpoints.len());
    let policies = group
        .policies
        .keys()
        .filter_map(|name| config.policies().resolve(path, name));
    let rules = policies.map(|policy| policy.rules()).sum();
    Some([bytes(group), cas, endpoints, rules])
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
