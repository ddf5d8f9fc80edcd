//! Claims, challenges and proofs of a session.

use bytes::Bytes;
use smst::Root;

use super::settling::{settle, settle_due};
use super::{
    CHALLENGE, CLAIM, ClaimedTree, NAME, PROOF, decode_signed, decode_signed_extended, emit_event, leaf,
    sample, sampling, session, stakes, terms,
};
use crate::account::{self, Account, ChannelTag, Purpose};
use crate::interface::{BlockCtx, Code, StateTx, key};
use crate::modules::RulesVersion;
use crate::wire::relay::relay_event::Kind;
use crate::wire::relay::{
    Challenge, Challenged, Claim, Claimed, LeafProof, Outcome, Proof, SampledChallenge, SampledClaim,
    SessionHeader, SessionTerms, Signed,
};

/// Number of leaves per challenge. A claim that is inflated by 50 % passes in 4 % of cases.
pub const NUMBERS: usize = 8;
/// Maximum size of a leaf value. A supplier refuses requests that would need more, since it could not prove them.
pub const LEAF_BYTES_MAX: usize = 2 * 1024;
pub const PROOF_BYTES_MAX: usize = 64 * 1024;
/// Maximum number of challenges per claim.
const CHALLENGES_MAX: usize = 4;
/// A claim's bond is at most this multiple of the claimed sum. Otherwise single-request sessions could lock a
/// supplier's stake.
const BOND_FACTOR: u64 = 10;

/// Returns the part of the service's bond that applies to a claim of `sum`. [`SessionTerms::bond`] returns the whole
/// bond.
pub fn bond(header: &SessionHeader, sum: u64, rules: RulesVersion) -> u64 {
    match rules {
        RulesVersion::V1 => header.bond,
        RulesVersion::V2 | RulesVersion::V3 | RulesVersion::V4 => {
            header.bond.min(sum.saturating_mul(BOND_FACTOR))
        }
    }
}

/// Returns the bond that is reserved for a claim.
pub(super) fn reserved(header: &SessionHeader, claimed: &Claimed) -> u64 {
    if claimed.bond == 0 {
        header.bond // rules version 1
    } else {
        claimed.bond
    }
}

pub(super) fn claim_key(session: &[u8], supplier: Account) -> Vec<u8> {
    key(&[b"claim/", session, &supplier.0])
}

/// Returns a supplier's unsettled claim for a session.
pub fn claimed(state: &StateTx<'_>, session: &[u8], supplier: Account) -> Option<Claimed> {
    state.read_of(NAME, &claim_key(session, supplier))
}

/// Returns random leaf numbers for a challenge, or `None` if there is no claim, or `challenger` or the session's
/// application has already challenged it. Other challengers do not count, because they may have asked for leaves that
/// the supplier chose. For agents only: the fold must not call this.
pub fn random_challenge(
    state: &StateTx<'_>,
    header: &SessionHeader,
    supplier: Account,
    challenger: Account,
) -> Option<Vec<u64>> {
    let claimed = claimed(state, &header.id, supplier)?;
    let is_trusted =
        |other: &Challenged| other.challenger == challenger.0[..] || other.challenger == header.application;
    let is_due = claimed.challenges.len() < CHALLENGES_MAX && !claimed.challenges.iter().any(is_trusted);
    random_numbers(&claimed).filter(|_| is_due)
}

fn random_numbers(claimed: &Claimed) -> Option<Vec<u64>> {
    let count = Root::from_bytes(&claimed.root)?.count();
    (count > 0).then(|| (0..NUMBERS).map(|_| rand::random_range(0..count)).collect())
}

/// Returns a random challenge path, which is empty unless the session is sampled. For agents only: the fold must not
/// call this.
pub fn random_path(terms: &SessionTerms) -> Bytes {
    if terms.is_sampled() {
        Bytes::copy_from_slice(&rand::random::<smst::Path>())
    } else {
        Bytes::new()
    }
}

pub(super) fn claim(state: &mut StateTx<'_>, signed: &Signed, block: &BlockCtx<'_>) -> Result<(), Code> {
    let (supplier, claim) =
        decode_signed_extended::<Claim, SampledClaim>(&signed.account, &signed.body, block.rules)?;
    let root = Root::from_bytes(&claim.root).ok_or(Code::Bad)?;
    let header = session(state, &claim.session).ok_or(Code::Unknown)?;
    if !header.suppliers.contains(&signed.account) {
        return Err(Code::Denied);
    }
    check_window(block.beat, header.grace_end + 1, header.claim_end)?;
    if let Some(existing) = claimed(state, &header.id, supplier) {
        return Err(again(existing.root == claim.root));
    }
    let terms = terms(state, &header.id);
    if root.count() == 0 || root.count().checked_mul(terms.weight(&header)) != Some(root.sum()) {
        return Err(Code::Bad);
    }
    sampling::reveal(state, &header.id, supplier, claim.secret)?;
    let bond = terms.bond(&header, root.sum(), block.rules);
    stakes::reserve(state, supplier, &header.asset, bond)?;
    let claimed = Claimed {
        root: claim.root,
        challenges: Vec::new(),
        bond: if block.rules == RulesVersion::V1 { 0 } else { bond },
    };
    state.write(&claim_key(&header.id, supplier), &claimed);
    emit_event(state, &header.id, Some(supplier), Kind::Claimed(claimed));
    check_signature(signed, CLAIM, block)
}

pub(super) fn challenge(state: &mut StateTx<'_>, signed: &Signed, block: &BlockCtx<'_>) -> Result<(), Code> {
    let (_, challenge) =
        decode_signed_extended::<Challenge, SampledChallenge>(&signed.account, &signed.body, block.rules)?;
    let supplier = Account::from_bytes(&challenge.supplier).map_err(|_| Code::Bad)?;
    if challenge.numbers.len() != NUMBERS {
        return Err(Code::Bad);
    }
    let header = session(state, &challenge.session).ok_or(Code::Unknown)?;
    if header.application != signed.account && !header.challengers.contains(&signed.account) {
        return Err(Code::Denied);
    }
    check_window(block.beat, header.claim_end + 1, header.challenge_end)?;
    let mut claimed = claimed(state, &header.id, supplier).ok_or(Code::Unknown)?;
    let mut others = claimed.challenges.iter();
    if let Some(existing) = others.find(|other| other.challenger == signed.account) {
        return Err(again(existing.numbers == challenge.numbers));
    }
    let count = Root::from_bytes(&claimed.root).map_or(0, |root| root.count());
    if claimed.challenges.len() >= CHALLENGES_MAX || challenge.numbers.iter().any(|number| *number >= count) {
        return Err(Code::Bad);
    }
    sampling::add_path(state, &header.id, supplier, challenge.path)?;
    let challenged = Challenged {
        challenger: signed.account.clone(),
        numbers: challenge.numbers,
        is_answered: false,
    };
    claimed.challenges.push(challenged.clone());
    state.write(&claim_key(&header.id, supplier), &claimed);
    emit_event(state, &header.id, Some(supplier), Kind::Challenged(challenged));
    check_signature(signed, CHALLENGE, block)
}

pub(super) fn prove(state: &mut StateTx<'_>, signed: &Signed, block: &BlockCtx<'_>) -> Result<(), Code> {
    let (supplier, proof) = read_proof(signed, block.rules)?;
    let header = session(state, &proof.session).ok_or(Code::Unknown)?;
    let mut claimed = claimed(state, &header.id, supplier).ok_or(Code::Unknown)?;
    let mut all = claimed.challenges.iter_mut().enumerate();
    let (index, challenged) = all
        .find(|(_, challenged)| challenged.challenger == proof.challenger)
        .ok_or(Code::Unknown)?;
    if challenged.is_answered {
        return Err(Code::Same);
    }
    if block.beat > header.proof_end {
        return Err(Code::Late);
    }
    let terms = terms(state, &header.id);
    if proof.leaves.len() != NUMBERS + usize::from(terms.is_sampled()) {
        return Err(Code::Bad);
    }
    // Check the signature before the leaves, so that no other account can cause the supplier to forfeit its bond.
    check_signature(signed, PROOF, block)?;
    let sample = sample(state, &header.id, supplier).unwrap_or_default();
    let tree = ClaimedTree {
        header: &header,
        terms,
        supplier,
        root: &claimed.root,
        secret: &sample.secret,
    };
    let path = sample.paths.get(index).map_or(&[][..], |path| path);
    let is_signed =
        |leaf| leaf::signature(&block.channel, &header, leaf).is_some_and(|claim| block.is_good(&claim));
    if !tree.has_leaves(&challenged.numbers, path, &proof.leaves) || !proof.leaves.iter().all(is_signed) {
        return settle(state, &header, supplier, Outcome::Forged, block);
    }
    challenged.is_answered = true;
    let responded = Kind::Answered(challenged.clone());
    state.write(&claim_key(&header.id, supplier), &claimed);
    emit_event(state, &header.id, Some(supplier), responded);
    settle_due(state, &header, block)
}

fn read_proof(signed: &Signed, rules: RulesVersion) -> Result<(Account, Proof), Code> {
    if signed.body.len() > PROOF_BYTES_MAX {
        return Err(Code::Bad);
    }
    let (supplier, proof): (Account, Proof) = decode_signed(&signed.account, &signed.body, rules)?;
    let is_short = |leaf: &LeafProof| leaf.value.len() <= LEAF_BYTES_MAX;
    let leaves_max = NUMBERS + usize::from(rules >= RulesVersion::V3);
    let is_well_formed =
        (NUMBERS..=leaves_max).contains(&proof.leaves.len()) && proof.leaves.iter().all(is_short);
    is_well_formed.then_some((supplier, proof)).ok_or(Code::Bad)
}

/// Returns the signatures needed to verify the leaves of a proof, or `None` if the proof answers no challenge.
pub(super) fn leaf_signatures(
    state: &StateTx<'_>,
    signed: &Signed,
    channel: &ChannelTag,
) -> Option<Vec<account::Claim>> {
    let (supplier, proof) = read_proof(signed, RulesVersion::NEWEST).ok()?;
    let header = session(state, &proof.session)?;
    let claimed = claimed(state, &header.id, supplier)?;
    let is_asked =
        |challenged: &Challenged| challenged.challenger == proof.challenger && !challenged.is_answered;
    if !claimed.challenges.iter().any(is_asked) {
        return None;
    }
    let leaves = proof.leaves.iter();
    leaves
        .map(|leaf| leaf::signature(channel, &header, leaf))
        .collect()
}

/// Checks that `beat` is within the window, including both ends.
fn check_window(beat: u64, first: u64, last: u64) -> Result<(), Code> {
    if beat < first {
        return Err(Code::Early);
    }
    if beat > last {
        return Err(Code::Late);
    }
    Ok(())
}

/// Returns the code for a second commitment, claim or challenge. These never change, so an identical message gets
/// `Same` and a different message gets `Denied`.
pub(super) fn again(is_same: bool) -> Code {
    if is_same { Code::Same } else { Code::Denied }
}

pub(super) fn check_signature(signed: &Signed, purpose: Purpose, block: &BlockCtx<'_>) -> Result<(), Code> {
    let account = Account::from_bytes(&signed.account).map_err(|_| Code::Bad)?;
    let is_signed = block.is_signed(purpose, account, &signed.body, &signed.signature);
    is_signed.then_some(()).ok_or(Code::BadSignature)
}
