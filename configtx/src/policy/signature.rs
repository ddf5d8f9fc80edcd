//! Signature policies: trees of n-out-of rules over principals.
//!
//! Evaluation is greedy, without backtracking: a `signed_by` takes the first unused identity that fits, rules run left
//! to right without stopping early, and a failed rule releases its identities (`docs/spec/rules.md` §9). So the order
//! of signatures and of rules matters.
//!
//! Fabric accepts rules that are nested thousands of levels deep, so a rule is stored as a flat list and nothing here
//! is recursive.

use std::fmt;

use bytes::Bytes;
use identity::principal::{ReadIdentity, Size};
use identity::{AnyIdentity, Principal};
use prost::encoding::{WireType, decode_key, decode_varint};
use protos::decode::decode;
use protos::limits::{Field, contents, fields};

use super::{PolicyFault, RULES_MAX, Reading};

// Field numbers. `SignaturePolicyEnvelope`, `SignaturePolicy` and `NOutOf` each have a number and a nested rule.
const NUMBER: u32 = 1;
const NESTED: u32 = 2;
const IDENTITIES: u32 = 3;

/// Matching a principal takes time in proportion to its size, so it counts as a further rule for this many bytes.
const PRINCIPAL_BYTES_PER_RULE: usize = 64;

#[derive(Debug)]
pub(super) struct SignaturePolicy {
    principals: Vec<Principal>,
    /// The number of rules that a reference to each principal counts as.
    weights: Vec<usize>,
    /// The distinct principals that the steps refer to, in the order of their first use.
    referenced: Vec<usize>,
    sizes: Vec<Size>,
    has_oversized_principal: bool,
    steps: Vec<Step>,
    rules: usize,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Index into the principals.
    SignedBy(usize),
    /// Starts an n-out-of rule, whose rules follow up to the matching `End`.
    NOutOf(i32),
    End,
}

impl Step {
    fn weight(self, principals: &[usize]) -> usize {
        match self {
            Self::SignedBy(index) => principals[index],
            Self::NOutOf(_) => 1,
            Self::End => 0,
        }
    }
}

impl SignaturePolicy {
    /// Compiles a serialized `common.SignaturePolicyEnvelope`.
    pub(super) fn compile(envelope: &Bytes, read: &ReadIdentity<'_>) -> Result<Self, PolicyFault> {
        let (version, rule) = number_and_messages(&[envelope])?;
        if version != 0 {
            return Err(PolicyFault::Version { found: version });
        }
        let principals = contents(envelope, IDENTITIES)
            .map(|one| decode(envelope.slice_ref(one)).map(|one| Principal::new(&one, read)));
        let principals: Vec<_> = principals
            .collect::<Result<_, _>>()
            .map_err(|_| PolicyFault::Malformed)?;
        let steps = flatten(rule, principals.len())?;
        let weights: Vec<_> = contents(envelope, IDENTITIES)
            .map(|one| 1 + one.len() / PRINCIPAL_BYTES_PER_RULE)
            .collect();
        let sizes: Vec<_> = principals.iter().map(Principal::size).collect();
        let rules = steps.iter().map(|step| step.weight(&weights));
        Ok(Self {
            rules: rules.fold(0, usize::saturating_add),
            referenced: first_uses(&steps, principals.len()),
            has_oversized_principal: sizes.iter().any(|size| *size != Size::Portable),
            sizes,
            principals,
            weights,
            steps,
        })
    }

    /// The cost of an evaluation for one signer.
    pub(super) fn rules(&self) -> usize {
        self.rules
    }

    /// All principals of the policy, including unused ones.
    pub(super) fn principals(&self) -> &[Principal] {
        &self.principals
    }

    /// Returns the distinct principals that the rule refers to, up to a total weight of `rules_max`.
    pub(super) fn referenced(&self, rules_max: usize) -> impl Iterator<Item = &Principal> {
        self.referenced.iter().scan(rules_max, |left, index| {
            *left = left.checked_sub(self.weights[*index])?;
            Some(&self.principals[*index])
        })
    }

    pub(super) fn has_negative_threshold(&self) -> bool {
        self.steps.iter().any(|step| matches!(step, Step::NOutOf(..0)))
    }

    pub(super) fn has_oversized_principal(&self) -> bool {
        self.has_oversized_principal
    }

    /// Evaluation is greedy, so a release that ignores an oversized principal can accept more signers as well as fewer.
    pub(super) fn holds(&self, identities: &[AnyIdentity], reading: Reading) -> bool {
        let mut used_up = UsedIdentities {
            used: vec![false; identities.len()],
            order: Vec::new(),
        };
        // The number of rules that the innermost open rule still needs. The policy itself needs its only rule.
        let mut missing = 1_i32;
        let mut enclosing = Vec::new();
        for step in &self.steps {
            let holds = match *step {
                Step::SignedBy(index) => {
                    let (principal, size) = (&self.principals[index], self.sizes[index]);
                    let satisfies = |identity: &AnyIdentity| {
                        (reading != Reading::NewerFabric || size.allows(identity))
                            && identity.satisfies(principal)
                    };
                    let fits = |index: &usize| !used_up.used[*index] && satisfies(&identities[*index]);
                    let found = (0..identities.len()).find(fits);
                    found.inspect(|index| used_up.take(*index)).is_some()
                }
                Step::NOutOf(n) => {
                    enclosing.push((std::mem::replace(&mut missing, n), used_up.order.len()));
                    continue;
                }
                Step::End => {
                    let (outer, used_before) = enclosing.pop().expect("each end has a start");
                    let holds = std::mem::replace(&mut missing, outer) <= 0;
                    if !holds {
                        used_up.rollback(used_before);
                    }
                    holds
                }
            };
            missing = missing.saturating_sub(holds.into());
        }
        missing <= 0
    }
}

impl fmt::Display for SignaturePolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        let mut rules = 0;
        for step in &self.steps {
            // The text repeats a principal for each reference, so it can be far larger than the policy.
            rules += step.weight(&self.weights);
            if rules > RULES_MAX {
                return write!(f, "{separator}...");
            }
            match step {
                Step::SignedBy(index) => write!(f, "{separator}{}", self.principals[*index])?,
                Step::NOutOf(n) => write!(f, "{separator}{n} of [")?,
                Step::End => f.write_str("]")?,
            }
            separator = if matches!(step, Step::NOutOf(_)) { "" } else { ", " };
        }
        Ok(())
    }
}

fn first_uses(steps: &[Step], principals: usize) -> Vec<usize> {
    let mut is_used = vec![false; principals];
    let first_use = |step: &Step| match *step {
        Step::SignedBy(index) if !std::mem::replace(&mut is_used[index], true) => Some(index),
        _ => None,
    };
    steps.iter().filter_map(first_use).collect()
}

/// Decodes a `common.SignaturePolicy`. Protobuf allows a message to be split into several `parts`.
fn flatten(parts: Vec<&[u8]>, principals: usize) -> Result<Vec<Step>, PolicyFault> {
    let mut steps = Vec::new();
    let mut open = Vec::new();
    let mut next = Some(parts);
    loop {
        if let Some(parts) = next {
            let (step, rules) = read_rule(&parts, principals)?;
            if matches!(step, Step::NOutOf(_)) {
                open.push(rules.into_iter());
            }
            steps.push(step);
        } else {
            open.pop();
            steps.push(Step::End);
        }
        match open.last_mut() {
            Some(rules) => next = rules.next().map(|rule| vec![rule]),
            None => return Ok(steps),
        }
    }
}

/// Returns the first step of a rule, and its nested rules. If both variants are present, the last one applies.
fn read_rule<'a>(parts: &[&'a [u8]], principals: usize) -> Result<(Step, Vec<&'a [u8]>), PolicyFault> {
    let (mut signed_by, mut n_out_of) = (None, Vec::new());
    for field in parts.iter().flat_map(|part| fields(part)) {
        let field = field.map_err(|_| PolicyFault::Malformed)?;
        if let Some(index) = number(field) {
            signed_by = Some(index);
            n_out_of.clear();
        }
        n_out_of.extend(field.content.filter(|_| field.number == NESTED));
    }
    if !n_out_of.is_empty() {
        return number_and_messages(&n_out_of).map(|(n, rules)| (Step::NOutOf(n), rules));
    }
    let index = signed_by.ok_or(PolicyFault::NoRule)?;
    let valid = usize::try_from(index).ok().filter(|index| *index < principals);
    let index = valid.ok_or(PolicyFault::Index { index, principals })?;
    Ok((Step::SignedBy(index), Vec::new()))
}

fn number_and_messages<'a>(parts: &[&'a [u8]]) -> Result<(i32, Vec<&'a [u8]>), PolicyFault> {
    let (mut last, mut messages) = (0, Vec::new());
    for field in parts.iter().flat_map(|part| fields(part)) {
        let field = field.map_err(|_| PolicyFault::Malformed)?;
        last = number(field).unwrap_or(last);
        messages.extend(field.content.filter(|_| field.number == NESTED));
    }
    Ok((last, messages))
}

#[expect(clippy::cast_possible_truncation, reason = "protobuf truncates an int32")]
fn number(field: Field<'_>) -> Option<i32> {
    let mut encoded = field.encoded;
    if decode_key(&mut encoded).ok()? != (NUMBER, WireType::Varint) {
        return None;
    }
    decode_varint(&mut encoded).ok().map(|value| value as i32)
}

/// The identities counted so far, in the order of use.
struct UsedIdentities {
    used: Vec<bool>,
    order: Vec<usize>,
}

impl UsedIdentities {
    fn take(&mut self, index: usize) {
        self.used[index] = true;
        self.order.push(index);
    }

    fn rollback(&mut self, keep: usize) {
        self.order
            .drain(keep..)
            .for_each(|position| self.used[position] = false);
    }
}
