//! Describes policies in plain English, such as `an administrator of Org1MSP and an administrator of Org2MSP`.

use configtx::Bundle;
use configtx::keys::{CHANNEL_READERS_PATH, CHANNEL_WRITERS_PATH};
use configtx::policy::{PolicyState, Requirement};
use configtx::tree::{Key, Kind};
use serde::Serialize;

use super::visible;

/// Maximum length of a policy description. Policies of large channels list hundreds of organisations.
const PHRASE_CHARS_MAX: usize = 1000;

/// A policy, with a description of its rule.
#[derive(Debug, Serialize)]
pub(crate) struct Policy {
    pub(crate) path: String,
    pub(crate) sentence: String,
}

/// An action on the channel, with a description of the required signatures.
#[derive(Debug, Serialize)]
pub(crate) struct Permission {
    pub(crate) task: &'static str,
    /// Path of the governing policy.
    policy: String,
    pub(crate) sentence: String,
}

pub(crate) fn policies(config: &Bundle) -> Vec<Policy> {
    let policies = config.policies().iter().map(|policy| Policy {
        path: policy.path().to_owned(),
        sentence: sentence(&policy.state(&[])),
    });
    policies.collect()
}

/// Returns the required signatures for the most common actions.
pub(crate) fn tasks(config: &Bundle) -> Vec<Permission> {
    let changes = [
        (
            "add or remove an organisation",
            Key::group("/Channel/Application"),
        ),
        (
            "change the consenters",
            Key::value("/Channel/Orderer/ConsensusType"),
        ),
        ("change the block size", Key::value("/Channel/Orderer/BatchSize")),
    ];
    let changes = changes.into_iter().filter_map(|(task, key)| {
        let element = config.tree().get(&key)?;
        let group = match key.kind {
            Kind::Group => key.path.as_str(),
            Kind::Value | Kind::Policy => key.path.rsplit_once('/')?.0,
        };
        let policy = config.policies().resolve(group, &element.mod_policy)?;
        Some((task, policy))
    });
    let uses = [
        ("endorse a transaction", "/Channel/Application/Endorsement"),
        ("send transactions", CHANNEL_WRITERS_PATH),
        ("read blocks", CHANNEL_READERS_PATH),
    ];
    let uses = uses
        .into_iter()
        .filter_map(|(task, path)| Some((task, config.policy(path)?)));
    let tasks = changes.chain(uses).map(|(task, policy)| Permission {
        task,
        policy: policy.path().to_owned(),
        sentence: sentence(&policy.state(&[])),
    });
    tasks.collect()
}

fn sentence(policy: &PolicyState) -> String {
    visible(&Need::from_policy(policy).phrase(), PHRASE_CHARS_MAX)
}

/// Returns the signatures that are still required to satisfy all these policies.
pub(crate) fn remaining<'a>(policies: impl Iterator<Item = &'a PolicyState>) -> String {
    let mut needs = Vec::new();
    for need in policies.filter(|policy| !policy.satisfied).map(Need::from_policy) {
        if !needs.contains(&need) {
            needs.push(need);
        }
    }
    visible(&Need::group(needs.len(), needs).phrase(), PHRASE_CHARS_MAX)
}

/// The signatures that a policy still requires.
#[derive(Debug, PartialEq)]
enum Need {
    /// One signer with any of these roles in an organisation.
    Signer {
        roles: Vec<&'static str>,
        msp_id: String,
    },
    /// A rule that is shown as written.
    Rule(String),
    /// At least this many of the parts must be satisfied.
    Of(usize, Vec<Need>),
}

impl Need {
    fn from_policy(policy: &PolicyState) -> Self {
        match &policy.requirement {
            Requirement::Signatures { rule, open, signed } => {
                // The text of a rule is the only description of its structure.
                let needed =
                    (1..=open.len()).find(|needed| *rule == format!("{needed} of [{}]", open.join(", ")));
                match needed {
                    Some(needed) => {
                        Self::group(needed, open.iter().map(|one| Self::principal(one)).collect())
                    }
                    None if signed.is_empty() => Self::Rule(rule.clone()),
                    None => Self::Rule(format!("additional signers for {rule}")),
                }
            }
            Requirement::SubPolicies { needed: None, .. } => Self::Rule("an invalid rule".to_owned()),
            Requirement::SubPolicies {
                needed: Some(needed),
                parts,
                ..
            } => {
                let open: Vec<Self> = parts
                    .iter()
                    .filter(|part| !part.satisfied)
                    .map(Self::from_policy)
                    .collect();
                Self::group(needed.saturating_sub(parts.len() - open.len()), open)
            }
        }
    }

    /// Reads a principal such as `Org1MSP.admin`.
    fn principal(principal: &str) -> Self {
        let (msp_id, role) = principal.rsplit_once('.').unwrap_or_default();
        let role = match role {
            "admin" => "an administrator",
            "member" => "any member",
            "client" => "a client",
            "peer" => "a peer",
            "orderer" => "an orderer",
            _ => return Self::Rule(principal.to_owned()),
        };
        Self::Signer {
            roles: vec![role],
            msp_id: msp_id.to_owned(),
        }
    }

    /// Builds a requirement for `needed` out of `parts`. Alternatives are flattened and merged by organisation.
    fn group(needed: usize, mut parts: Vec<Self>) -> Self {
        if needed > parts.len() {
            return Self::Rule("more signers than the channel has".to_owned());
        }
        if needed == 0 {
            return Self::Rule("no signature".to_owned());
        }
        if needed == 1 {
            parts = parts.into_iter().fold(Vec::new(), Self::add_alternative);
        }
        match <[Self; 1]>::try_from(parts) {
            Ok([only]) => only,
            Err(parts) => Self::Of(needed, parts),
        }
    }

    fn add_alternative(mut alternatives: Vec<Self>, part: Self) -> Vec<Self> {
        match (alternatives.last_mut(), part) {
            (_, Self::Of(1, nested)) => return nested.into_iter().fold(alternatives, Self::add_alternative),
            (
                Some(Self::Signer { roles, msp_id }),
                Self::Signer {
                    roles: more,
                    msp_id: other,
                },
            ) if *msp_id == other => {
                roles.extend(more);
            }
            (_, part) => alternatives.push(part),
        }
        alternatives
    }

    fn phrase(&self) -> String {
        match self {
            Self::Signer { roles, msp_id } => format!("{} of {msp_id}", either(roles)),
            Self::Rule(rule) => rule.clone(),
            Self::Of(1, parts) => {
                let groups = parts.chunk_by(|one, next| one.roles().is_some() && one.roles() == next.roles());
                let phrases = groups.map(|group| match organisations(group) {
                    Some((roles, msp_ids)) => format!("{roles} of {}", either(&msp_ids)),
                    None => group.iter().map(Self::nested_phrase).collect(),
                });
                phrases.collect::<Vec<_>>().join("; or ")
            }
            Self::Of(needed, parts) => {
                let phrases: Vec<String> = parts.iter().map(Self::nested_phrase).collect();
                match organisations(parts) {
                    _ if *needed == parts.len() => phrases.join(" and "),
                    Some((roles, msp_ids)) => {
                        format!("{roles} from each of any {needed} of: {}", msp_ids.join(", "))
                    }
                    None => format!("any {needed} of: {}", phrases.join("; ")),
                }
            }
        }
    }

    fn nested_phrase(&self) -> String {
        match self {
            Self::Of(..) => format!("({})", self.phrase()),
            _ => self.phrase(),
        }
    }

    fn roles(&self) -> Option<&[&'static str]> {
        match self {
            Self::Signer { roles, .. } => Some(roles),
            _ => None,
        }
    }
}

/// Returns the roles and the MSP ids, if all parts are signers with the same roles.
fn organisations(parts: &[Need]) -> Option<(String, Vec<&str>)> {
    let shared = parts.first()?.roles()?;
    let msp_ids = parts.iter().map(|part| match part {
        Need::Signer { roles, msp_id } if roles == shared => Some(msp_id.as_str()),
        _ => None,
    });
    Some((either(shared), msp_ids.collect::<Option<_>>()?))
}

/// Joins words in the form `a, b or c`.
fn either(words: &[&str]) -> String {
    match words.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} or {last}", rest.join(", ")),
        _ => words.concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn signatures(principal: &str) -> PolicyState {
        PolicyState {
            path: String::new(),
            satisfied: false,
            requirement: Requirement::Signatures {
                rule: format!("1 of [{principal}]"),
                signed: Vec::new(),
                open: vec![principal.to_owned()],
            },
        }
    }

    fn threshold(needed: usize, parts: Vec<PolicyState>) -> PolicyState {
        PolicyState {
            path: String::new(),
            satisfied: false,
            requirement: Requirement::SubPolicies {
                needed: Some(needed),
                sub_groups: parts.len(),
                parts,
            },
        }
    }

    #[test]
    fn policies_read_like_english() {
        let admins = ["A.admin", "B.admin", "C.admin"].map(signatures);
        let some = threshold(2, admins.to_vec());
        let two = "an administrator from each of any 2 of: A, B, C";
        assert_eq!(sentence(&some), two);
        let both = threshold(2, vec![some, signatures("O.member")]);
        assert_eq!(sentence(&both), format!("({two}) and any member of O"));
        assert_eq!(
            sentence(&threshold(1, vec![])),
            "more signers than the channel has"
        );
    }

    #[test]
    fn alternatives_are_grouped_by_organisation() {
        let readers = |org| {
            threshold(
                1,
                ["admin", "peer", "client"]
                    .map(|role| signatures(&format!("{org}.{role}")))
                    .to_vec(),
            )
        };
        let any = threshold(
            1,
            vec![
                threshold(1, ["A", "B", "C"].map(readers).to_vec()),
                signatures("O.member"),
            ],
        );
        assert_eq!(
            sentence(&any),
            "an administrator, a peer or a client of A, B or C; or any member of O"
        );
    }

    #[test]
    fn remaining_signatures_list_alternatives() {
        let mut admins = ["A.admin", "B.admin", "C.admin"].map(signatures);
        admins[0].satisfied = true;
        assert_eq!(
            remaining([threshold(2, admins.to_vec())].iter()),
            "an administrator of B or C"
        );
    }
}
