//! Generates changes to one organisation's own groups, without knowing which fields matter. The suite `cluster` also
//! uses this module.

mod certificates;
mod contents;
#[path = "../../inputs/fields.rs"]
pub(crate) mod fields;
mod operators;
mod organisation;

use std::time::SystemTime;

use bytes::Bytes;
use client::config_update::UpdateEnvelope;
use configtx::Bundle;
use configtx::compute_update::compute_update;
use identity::SigningIdentity;
use prost::Message as _;
use protos::limits::Field;
use protos::wire::common::{Config, ConfigGroup};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use certificates::Issuer;
use fields::{distinct_fields, paths, replace};
pub(crate) use operators::Operator;
use operators::{Site, is_text};
pub(crate) use organisation::Organisation;

/// The field numbers of a group's values, policies and mod policy, repeated by their weights.
const MEMBER_NUMBERS: [u32; 7] = [3, 3, 3, POLICIES, POLICIES, POLICIES, 5];
const POLICIES: u32 = 4;
/// Reaches the role in a principal of a policy.
const LEVELS: usize = 8;
/// Most members have no field that suits a given operator.
const DRAWS_MAX: usize = 50;

/// The administrator of the faulty organisation.
pub(crate) struct Administrator<'a> {
    own: &'a Organisation,
    /// The MSP ID of the organisation whose fields are copied and imitated.
    model: &'a str,
    config_bytes_max: usize,
    pub(crate) random: StdRng,
}

/// A changed config, which may be invalid.
pub(crate) struct Mutation {
    pub(crate) config: Config,
    pub(crate) description: String,
}

/// An encoded value, policy or mod policy, as a message with one field.
struct Member {
    parent: String,
    number: u32,
    name: Vec<u8>,
    encoded: Vec<u8>,
}

impl<'a> Administrator<'a> {
    pub(crate) fn new(own: &'a Organisation, model: &'a str, config_bytes_max: usize, seed: u64) -> Self {
        Self {
            own,
            model,
            config_bytes_max,
            random: StdRng::seed_from_u64(seed),
        }
    }

    /// Applies `operator` to a random field of the organisation's groups. Returns `None` if that changes nothing.
    pub(crate) fn mutate(&mut self, config: &Config, operator: Operator) -> Option<Mutation> {
        let own = members(config, &self.own.msp_id);
        let models = members(config, self.model);
        let (chosen, site) = (0..DRAWS_MAX).find_map(|_| self.draw_site(&own, &models, operator))?;
        // Both groups must keep the same MSP, and an effect often needs the same change in several policies.
        let is_for_all_policies = chosen.number == POLICIES && self.random.random_bool(0.6);
        let is_for_both_groups = self.random.random_bool(0.85);
        let is_target = |member: &Member| {
            member.number == chosen.number
                && (is_for_all_policies || member.name == chosen.name)
                && (is_for_both_groups || member.parent == chosen.parent)
        };
        let targets = own.iter().filter(|member| is_target(member)).count();
        let free_bytes = self.config_bytes_max.saturating_sub(config.encoded_len()) / targets;
        let edit = operator.edit(&site, self.own, free_bytes, &mut self.random)?;
        let encode = |member: &Member| {
            if is_target(member) {
                replace(&member.encoded, &site.path, &self.own.admin, &|field| {
                    edit.apply(&field)
                })
            } else {
                member.encoded.clone()
            }
        };
        let mut changed = config.clone();
        for (name, parent) in &mut changed.channel_group.as_mut().unwrap().groups {
            if let Some(group) = parent.groups.get_mut(&self.own.msp_id) {
                let members = own.iter().filter(|member| member.parent == *name);
                *group = ConfigGroup::decode(&members.map(encode).collect::<Vec<_>>().concat()[..]).ok()?;
            }
        }
        compute_update("any", config, &changed).ok()?;
        let description = format!(
            "{operator:?} at {:?} of {}/{} and {} similar members: {edit}",
            site.path,
            chosen.parent,
            chosen.name[..chosen.name.len().min(40)].escape_ascii(),
            targets - 1
        );
        (changed.encoded_len() <= self.config_bytes_max).then_some(Mutation {
            config: changed,
            description,
        })
    }

    /// Returns a new administrator, whose certificate may be invalid.
    pub(crate) fn issue_signer(&mut self) -> Option<SigningIdentity> {
        contents::new_administrator(self.own, &mut self.random)
    }

    fn draw_site<'m>(
        &mut self,
        own: &'m [Member],
        models: &'m [Member],
        operator: Operator,
    ) -> Option<(&'m Member, Site<'m>)> {
        let number = *MEMBER_NUMBERS.choose(&mut self.random)?;
        let candidates: Vec<_> = own.iter().filter(|member| member.number == number).collect();
        let chosen = *candidates.choose(&mut self.random)?;
        let model = models
            .iter()
            .find(|model| (&model.parent, &model.name) == (&chosen.parent, &chosen.name));
        let site = |path: fields::Path| {
            let (field, parent) = find(&chosen.encoded, &path)?;
            let model = model.and_then(|model| find(&model.encoded, &path));
            Some(Site {
                path,
                field,
                parent,
                model: model.and_then(|(field, _)| field.content),
            })
        };
        let sites = paths(&chosen.encoded, LEVELS).into_iter().filter_map(site);
        let mut sites: Vec<_> = sites.filter(|site| operator.suits(site)).collect();
        let index = (!sites.is_empty()).then(|| self.random.random_range(0..sites.len()))?;
        Some((chosen, sites.swap_remove(index)))
    }
}

/// Returns the update from `current` to `next`, signed by `signers` and sent by the first of them.
pub(crate) fn signed_update(current: &Bundle, next: &Config, signers: &[&SigningIdentity]) -> Option<Bytes> {
    let channel = current.channel_id();
    let update = compute_update(channel.as_str(), current.config(), next).ok()?;
    let mut envelope = UpdateEnvelope::new(channel.clone(), &update);
    for signer in signers {
        envelope.sign(signer, rand::random());
    }
    Some(envelope.seal(signers[0], rand::random(), SystemTime::now()))
}

/// Returns the members of all groups that are named `msp_id`.
fn members(config: &Config, msp_id: &str) -> Vec<Member> {
    let mut found = Vec::new();
    for (name, parent) in &config.channel_group.as_ref().unwrap().groups {
        let group = parent.groups.get(msp_id).map(ConfigGroup::encode_to_vec);
        for field in protos::limits::fields(&group.unwrap_or_default()).flatten() {
            let key = find(field.encoded, &[field.number, 1]).and_then(|(key, _)| key.content);
            found.push(Member {
                parent: name.clone(),
                number: field.number,
                name: key.unwrap_or_default().to_vec(),
                encoded: field.encoded.to_vec(),
            });
        }
    }
    found
}

/// Returns the field at `path`, and the message that contains it. Never reads text as a message, because the result
/// would depend on the random keys in the certificates.
fn find<'m>(message: &'m [u8], path: &[u32]) -> Option<(Field<'m>, &'m [u8])> {
    let (number, rest) = path.split_first()?;
    let field = distinct_fields(message)
        .into_iter()
        .find(|field| field.number == *number)?;
    if rest.is_empty() {
        return Some((field, message));
    }
    find(field.content.filter(|content| !is_text(content))?, rest)
}
