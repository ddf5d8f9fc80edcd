//! Explains a config update: its changes, the policies they require, and the actual and possible signers.
//!
//! For operators and tools that collect signatures before submitting the update. Runs the same checks as
//! [`Update::apply`], but continues if signatures are missing.

use std::collections::BTreeMap;

use identity::SignerName;

use crate::Bundle;
use crate::policy::PolicyState;
use crate::tree::{Key, Tree};
use crate::update::{Change, Signers, Update, UpdateError, outcome};

/// The changes in an update and the policies they require.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// Every changed element: groups, then values, then policies, by path.
    pub elements: Vec<ChangedElement>,
    /// The required policies, by path.
    pub policies: BTreeMap<String, PolicyState>,
    /// Number of signatures on the update.
    pub given: usize,
    /// The signers whose signature counts.
    pub counted: Vec<SignerName>,
}

/// One element that an update changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedElement {
    pub key: Key,
    pub change: ElementChange,
    /// The version before the update. `None` if the element is added.
    pub old_version: Option<u64>,
    /// The version after the update. `None` if the element no longer exists.
    pub new_version: Option<u64>,
    /// The policy that governs the change.
    pub policy: GoverningPolicy,
}

/// The effect of an update on an element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElementChange {
    Added,
    /// The element is rewritten, possibly with the same content.
    Changed,
    /// The parent group no longer lists the element.
    Removed,
    /// The element is written but no group lists it. Nodes reject such an update.
    Lost,
}

/// The policy that governs a change to an element.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GoverningPolicy {
    /// No policy applies, because adding or removing an element also changes the group that lists the element.
    None,
    /// The policy at this path in [`Explanation::policies`].
    Known(String),
    /// The policy at this path does not exist, so the element cannot be changed.
    Missing(String),
}

impl Explanation {
    /// Returns true if the signatures authorize every change.
    pub fn is_allowed(&self) -> bool {
        let is_missing = |element: &ChangedElement| matches!(element.policy, GoverningPolicy::Missing(_));
        self.policies.values().all(|policy| policy.satisfied) && !self.elements.iter().any(is_missing)
    }
}

/// Explains `update` against `current`, the config it was computed from.
///
/// # Errors
/// Fails if the update cannot apply regardless of its signers: wrong channel, version mismatch, no effect, or an
/// unreadable signature header.
pub fn explain(update: &Update, current: &Bundle) -> Result<Explanation, UpdateError> {
    let delta = update.delta(current)?;
    let signers = update.signers(current.msps())?;
    let outcome = outcome(&delta, current.tree(), current.sequence())?;
    let mut policies = BTreeMap::new();
    let mut elements = Vec::with_capacity(delta.len());
    for change in &delta {
        let is_lost = outcome.lost.contains(change.key);
        let policy = governing_policy(change, current, &signers, &mut policies);
        elements.push(changed(change, is_lost, policy));
    }
    let root = outcome.config.channel_group.as_ref();
    let after = root
        .map(Tree::flatten)
        .transpose()
        .map_err(|source| UpdateError::Key {
            set: crate::update::Set::Write,
            source,
        })?
        .unwrap_or_default();
    elements.extend(removed(current.tree(), &after));
    elements.sort_by(|one, other| one.key.cmp(&other.key));
    Ok(Explanation {
        elements,
        policies,
        given: signers.given,
        counted: signers.names(),
    })
}

/// Finds the policy that governs a change, and records its state.
fn governing_policy(
    change: &Change<'_>,
    current: &Bundle,
    signers: &Signers,
    policies: &mut BTreeMap<String, PolicyState>,
) -> GoverningPolicy {
    match change.governed_by(current.policies()) {
        None => GoverningPolicy::None,
        Some((path, None)) => GoverningPolicy::Missing(path),
        Some((_, Some(policy))) => {
            let path = policy.path().to_owned();
            policies
                .entry(path.clone())
                .or_insert_with(|| policy.state_for(&signers.accepted));
            GoverningPolicy::Known(path)
        }
    }
}

fn changed(change: &Change<'_>, is_lost: bool, policy: GoverningPolicy) -> ChangedElement {
    let outcome = match change.old {
        _ if is_lost => ElementChange::Lost,
        None => ElementChange::Added,
        Some(_) => ElementChange::Changed,
    };
    ChangedElement {
        key: change.key.clone(),
        change: outcome,
        old_version: change.old.map(|old| old.version),
        new_version: (!is_lost).then_some(change.new.version),
        policy,
    }
}

fn removed(before: &Tree, after: &Tree) -> impl Iterator<Item = ChangedElement> {
    let gone = before.iter().filter(|(key, _)| after.get(key).is_none());
    gone.map(|(key, old)| ChangedElement {
        key: key.clone(),
        change: ElementChange::Removed,
        old_version: Some(old.version),
        new_version: None,
        policy: GoverningPolicy::None,
    })
}

#[cfg(test)]
mod tests {
    use protos::wire::orderer::BatchSize;

    use super::*;
    use crate::testing::{
        bare, channel, orderer_admin, org1_admin, root, signed, untouched, with_value, written_orderer,
    };

    fn explained(
        update: &protos::wire::common::ConfigUpdate,
        signers: &[&identity::SigningIdentity],
    ) -> Explanation {
        let update = Update::read(signed(update, signers)).unwrap();
        explain(&update, &channel("raft-three")).unwrap()
    }

    #[test]
    fn changed_value_reports_policy_and_possible_signers() {
        let update = with_value(&channel("raft-three"), "BatchSize", &BatchSize::default());
        let explanation = explained(&update, &[&org1_admin()]);
        let [element] = &explanation.elements[..] else {
            panic!("{explanation:?}");
        };
        assert_eq!(element.key, Key::value("/Channel/Orderer/BatchSize"));
        assert_eq!(
            (element.change, element.old_version, element.new_version),
            (ElementChange::Changed, Some(0), Some(1))
        );
        let path = "/Channel/Orderer/Admins";
        assert_eq!(element.policy, GoverningPolicy::Known(path.to_owned()));
        let policy = &explanation.policies[path];
        assert!(!policy.satisfied && !explanation.is_allowed());
        assert_eq!(policy.could_sign(), ["OrdererMSP.admin"]);
        assert!(policy.signed().is_empty());
        assert_eq!(explanation.counted[0].msp_id, "Org1MSP");
        let explanation = explained(&update, &[&org1_admin(), &orderer_admin()]);
        assert!(explanation.is_allowed());
        assert_eq!(explanation.policies[path].signed()[0].msp_id, "OrdererMSP");
        assert!(explanation.policies[path].could_sign().is_empty());
    }

    #[test]
    fn removed_org_is_listed_with_its_descendants() {
        let current = channel("raft-three");
        let application = &root(&current).groups["Application"];
        let mut update = untouched(&current);
        for (set, version) in [(&mut update.read_set, 0), (&mut update.write_set, 1)] {
            let mut group = bare(application);
            group.version = version;
            group.mod_policy = "Admins".to_owned();
            group.groups = [("Org1".to_owned(), bare(&application.groups["Org1"]))].into();
            set.as_mut().unwrap().groups = [("Application".to_owned(), group)].into();
        }
        let explanation = explained(&update, &[&org1_admin()]);
        let of = |change: ElementChange| {
            explanation
                .elements
                .iter()
                .filter(move |one| one.change == change)
        };
        assert_eq!(of(ElementChange::Changed).count(), 1);
        assert!(of(ElementChange::Removed).any(|one| one.key == Key::group("/Channel/Application/Org2")));
        assert!(of(ElementChange::Removed).any(|one| one.key == Key::value("/Channel/Application/Org2/MSP")));
        let policy = &explanation.policies["/Channel/Application/Admins"];
        assert_eq!(policy.could_sign(), ["Org2MSP.admin"]);
        assert_eq!(policy.signed()[0].msp_id, "Org1MSP");
    }

    #[test]
    fn unlisted_element_is_reported_as_lost() {
        let mut update = untouched(&channel("raft-three"));
        let policy = protos::wire::common::ConfigPolicy {
            mod_policy: "Admins".to_owned(),
            ..Default::default()
        };
        written_orderer(&mut update)
            .policies
            .insert("Orphan".to_owned(), policy);
        let explanation = explained(&update, &[]);
        assert_eq!(explanation.elements[0].change, ElementChange::Lost);
        assert_eq!(explanation.elements[0].policy, GoverningPolicy::None);
    }
}
