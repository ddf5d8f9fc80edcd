//! Checks that the administrators can still change the config, and that each organisation can still read and write.
//!
//! The certificates of other organisations are unknown, so rules are evaluated over roles instead of identities.

use std::collections::{BTreeMap, BTreeSet};

use configtx::keys::{BLOCK_VALIDATION_PATH, ORDERER_READERS_PATH, ORDERER_WRITERS_PATH};
use configtx::policy::{PolicyState, Requirement};
use configtx::tree::{Content, Key, Kind};
use configtx::update::Change;
use configtx::{Bundle, maintenance};
use protos::decode::decode;
use protos::wire::common::msp_principal::Classification;
use protos::wire::common::msp_role::MspRoleType as Role;
use protos::wire::common::signature_policy::Type;
use protos::wire::common::{
    MspPrincipal, MspRole, OrganizationUnit, SignaturePolicy, SignaturePolicyEnvelope,
};

use super::identities::valid;
use super::{Definition, Impact, Known};
use crate::config_update::UpdateEnvelope;
use crate::diagnostics::policies::absolute_bytes_min;

pub(super) const READERS: &str = "/Channel/Readers";
pub(super) const WRITERS: &str = "/Channel/Writers";

/// Whether `key` is the `Endpoints` value of an organisation, and `policy` is that organisation's `Admins` policy, which
/// is the default. The last step of an admission gives the new member control of its endpoints in this way, so the
/// signers are not warned that they cannot undo it.
fn are_own_endpoints(key: &Key, policy: &str) -> bool {
    let organisation = key.path.strip_suffix("/Endpoints");
    organisation.is_some() && organisation == policy.strip_suffix("/Admins")
}

pub(super) fn check(
    current: &Bundle,
    new: &Bundle,
    update: &UpdateEnvelope,
    known: &Known,
    impact: &mut Impact,
) {
    let (before, after) = (Rules::new(current), Rules::new(new));
    let mut governed = BTreeMap::new();
    for key in new.tree().keys() {
        if let Some(path) = after.mod_policy(key) {
            governed.entry((before.mod_policy(key), path)).or_insert(key);
        }
    }
    for ((old, path), key) in governed {
        let was_open = old
            .as_ref()
            .is_none_or(|old| before.admits_administrators(old, known));
        if was_open && !after.admits_administrators(&path, known) {
            let cause = match new.policy(&path) {
                Some(_) => "the administrators cannot satisfy",
                None => "does not exist",
            };
            // The parent group can remove a new element again.
            impact.add(
                old.is_some(),
                &format!("changing {key} would require policy {path}, which {cause}"),
            );
        } else if let Some(old) = old
            && before.rule(&old) != after.rule(&path)
            && !are_own_endpoints(key, &path)
            && update.signers_satisfy(current, &old)
            && !update.signers_satisfy(new, &path)
        {
            impact.warn(&format!(
                "the signers of this update will no longer satisfy {path}, so they cannot undo it; make sure that \
                 the new rule can be satisfied"
            ));
        }
    }
    if before.can_leave_maintenance() && !after.can_leave_maintenance() {
        impact.lock_out(&format!(
            "the channel could not leave maintenance mode, in which a user and a node must satisfy \
             {ORDERER_WRITERS_PATH}, and a user {ORDERER_READERS_PATH}"
        ));
    }
    check_access(&before.without_groups_missing_in(new), &after, impact);
    check_size_limit(current, new, impact);
}

fn check_access(before: &Rules<'_>, after: &Rules<'_>, impact: &mut Impact) {
    let users = [Role::Admin, Role::Client];
    let mut needs = BTreeSet::new();
    for org in after.config.orderer().organizations.values() {
        for path in [READERS, WRITERS] {
            needs.insert((&org.msp_id, "users", &users[..], path));
            needs.insert((&org.msp_id, "orderers", &[Role::Orderer], path));
        }
        if !after.config.orderer().is_bft() {
            needs.insert((&org.msp_id, "orderers", &[Role::Orderer], BLOCK_VALIDATION_PATH));
        }
    }
    for org in after
        .config
        .application()
        .iter()
        .flat_map(|group| group.organizations.values())
    {
        needs.extend([READERS, WRITERS].map(|path| (&org.msp_id, "users", &users[..], path)));
        needs.insert((&org.msp_id, "peers", &[Role::Peer], READERS));
    }
    for (id, members, roles, path) in needs {
        let admits = |rules: &Rules<'_>| roles.iter().any(|role| rules.admits_one(path, id, *role));
        if admits(before) && !admits(after) {
            impact.lock_out(&format!("the {members} of {id} would no longer satisfy {path}"));
        }
    }
}

fn check_size_limit(current: &Bundle, new: &Bundle, impact: &mut Impact) {
    let [before, limit] =
        [current, new].map(|config| config.orderer().batch_size.absolute_max_bytes as usize);
    let needed = absolute_bytes_min(new);
    if limit < needed.min(before) {
        impact.lock_out(&format!(
            "with an envelope size limit of {limit} bytes, the config could never be changed again. The limit also \
             applies to configs: pass --absolute-bytes {needed} or more to ordain config set-batch"
        ));
    }
}

/// The policies of one config.
struct Rules<'a> {
    config: &'a Bundle,
    msps: BTreeMap<String, Definition>,
    /// The paths of the organisations whose policies admit no signer.
    ignored: BTreeSet<&'a str>,
}

/// The signatures that are available for a policy.
struct Signers<'a> {
    count_max: usize,
    matches: &'a dyn Fn(&MspPrincipal) -> bool,
}

impl<'a> Rules<'a> {
    fn new(config: &'a Bundle) -> Self {
        let msps = Definition::all(config).map(|one| (one.msp.name().to_owned(), one));
        Self {
            config,
            msps: msps.collect(),
            ignored: BTreeSet::new(),
        }
    }

    /// An organisation could otherwise make its removal look like a lockout, by granting the others more access.
    fn without_groups_missing_in(self, new: &Bundle) -> Self {
        let groups = self.config.tree().keys().filter(|key| key.kind == Kind::Group);
        let missing = groups.filter(|key| new.tree().get(key).is_none());
        Self {
            ignored: missing.map(|key| key.path.as_str()).collect(),
            ..self
        }
    }

    /// Returns the path of the policy that governs changes to the element at `key`.
    fn mod_policy(&self, key: &Key) -> Option<String> {
        let new = self.config.tree().get(key)?;
        let change = Change {
            key,
            old: Some(new),
            new,
        };
        change.governed_by(self.config.policies()).map(|(path, _)| path)
    }

    fn rule(&self, path: &str) -> Option<&Content> {
        Some(&self.config.tree().get(&Key::policy(path))?.content)
    }

    /// Whether the administrators of all organisations and the identities in use satisfy the policy together.
    fn admits_administrators(&self, path: &str, known: &Known) -> bool {
        let matches = &|principal: &MspPrincipal| {
            self.may_match(principal, None, Role::Admin) || known.satisfies(self.config, principal)
        };
        self.admits(
            path,
            &Signers {
                count_max: usize::MAX,
                matches,
            },
        )
    }

    fn can_leave_maintenance(&self) -> bool {
        let admits = |path, role| self.msps.keys().any(|id| self.admits_one(path, id, role));
        let admits_user = |path| admits(path, Role::Admin) || admits(path, Role::Client);
        // The update that ends the mode is computed from the config, so a user must be able to fetch that.
        !maintenance::is_on(self.config.orderer())
            || (admits(ORDERER_WRITERS_PATH, Role::Orderer)
                && admits_user(ORDERER_WRITERS_PATH)
                && admits_user(ORDERER_READERS_PATH))
    }

    /// Whether one identity satisfies the policy, since a request has only one signature.
    fn admits_one(&self, path: &str, msp_id: &str, role: Role) -> bool {
        let matches = &|principal: &MspPrincipal| self.may_match(principal, Some(msp_id), role);
        self.admits(
            path,
            &Signers {
                count_max: 1,
                matches,
            },
        )
    }

    fn admits(&self, path: &str, signers: &Signers<'_>) -> bool {
        let policy = self.config.policy(path);
        policy.is_some_and(|policy| self.holds(&policy.state(&[]), signers))
    }

    fn holds(&self, policy: &PolicyState, signers: &Signers<'_>) -> bool {
        let (group, _) = policy.path.rsplit_once('/').unwrap_or_default();
        if self.ignored.contains(group) {
            return false;
        }
        if let Requirement::SubPolicies { needed, parts, .. } = &policy.requirement {
            return parts.iter().filter(|part| self.holds(part, signers)).count() >= needed.unwrap_or(0);
        }
        let Some(Content::Policy(Some(wire))) = self.rule(&policy.path) else {
            return false;
        };
        let envelope = decode::<SignaturePolicyEnvelope>(wire.value.clone()).unwrap_or_default();
        let needed = envelope
            .rule
            .and_then(|rule| signers.needed(&rule, &envelope.identities));
        needed.is_some_and(|needed| needed <= signers.count_max)
    }

    /// Whether an identity with `role` can match `principal`. Without `msp_id`, it may belong to any organisation.
    fn may_match(&self, principal: &MspPrincipal, msp_id: Option<&str>, role: Role) -> bool {
        let is_member = |id: &str| self.config.msps().contains(id) && msp_id.is_none_or(|own| own == id);
        let content = principal.principal.clone();
        match Classification::try_from(principal.principal_classification) {
            Ok(Classification::Role) => decode::<MspRole>(content).is_ok_and(|asked| {
                let id = &asked.msp_identifier;
                let has_role =
                    asked.role == role as i32 && self.msps.get(id).is_none_or(|msp| msp.has_role(role));
                is_member(id) && (has_role || asked.role == Role::Member as i32)
            }),
            Ok(Classification::OrganizationUnit) => {
                decode::<OrganizationUnit>(content).is_ok_and(|unit| is_member(&unit.msp_identifier))
            }
            Ok(Classification::Identity) => {
                valid(self.config, &content).is_ok_and(|one| is_member(one.msp_id()))
            }
            Ok(Classification::Anonymity | Classification::Combined) => true,
            Err(_) => false,
        }
    }
}

impl Signers<'_> {
    /// Returns the smallest number of signatures that satisfies `rule`, or `None` if these signers cannot satisfy it.
    fn needed(&self, rule: &SignaturePolicy, principals: &[MspPrincipal]) -> Option<usize> {
        match rule.r#type.as_ref()? {
            Type::SignedBy(index) => {
                (self.matches)(principals.get(usize::try_from(*index).ok()?)?).then_some(1)
            }
            Type::NOutOf(gate) => {
                let mut counts: Vec<_> = gate
                    .rules
                    .iter()
                    .filter_map(|rule| self.needed(rule, principals))
                    .collect();
                counts.sort_unstable();
                Some(counts.get(..usize::try_from(gate.n).unwrap_or(0))?.iter().sum())
            }
        }
    }
}
