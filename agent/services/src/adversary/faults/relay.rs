//! Sessions that pay the wrong amount, and claims and proofs that are accepted too easily.

use std::iter::zip;

use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use smst::Root;

use super::Fault;
use state::account::{Account, ChannelTag, Claim as Signature};
use state::fold::{BlockCtx, Code, Message, Module, StateTx, key};
use state::modules::relay::{
    CLAIM, NAME, Sampler, claimed, is_good_leaf, outcome, sample, session, session_id, staked, terms,
};
use state::modules::{Relays, RulesVersion};
use state::wire::asset::Order;
use state::wire::relay::relay_message::Kind;
use state::wire::relay::{
    Challenge, Claim, Claimed, OpenSession, Outcome, Proof, Relay, RelayMessage, Request, SampledClaim,
    SessionHeader, Signed,
};

pub(super) struct FaultyRelays(pub(super) Fault);

impl Module for FaultyRelays {
    fn name(&self) -> &'static str {
        NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let decoded = RelayMessage::decode(message.data.clone());
        let kind = decoded.ok().and_then(|message| message.kind);
        let instead = match (self.0, &kind) {
            (Fault::NewRoot, Some(Kind::Claim(signed))) => replace_root(state, signed, block),
            (Fault::OneChallenge, Some(Kind::Challenge(signed))) => refuse_second(state, signed),
            (Fault::AnySession, Some(Kind::Proof(signed))) => accept_proof(state, signed, block),
            (Fault::AnySecret, Some(Kind::Claim(signed))) => adopt_secret(state, signed),
            (Fault::AnyClosest, Some(Kind::Proof(signed))) => adopt_path(state, signed),
            (Fault::FreeOffers, Some(Kind::Offer(_))) => {
                let rules = RulesVersion::V1;
                Some(Relays.apply(state, message, &BlockCtx { rules, ..*block }))
            }
            _ => None,
        };
        if let Some(code) = instead {
            return code;
        }
        let code = Relays.apply(state, message, block);
        match (self.0, &kind, code) {
            (Fault::AnySum, Some(Kind::Claim(signed)), Code::Bad) => {
                accept_sum(state, signed, block).unwrap_or(code)
            }
            (Fault::SameSupplier | Fault::ShareKept, Some(Kind::OpenSession(order)), Code::Ok) => {
                self.change_session(state, order);
                code
            }
            (Fault::PaysOverShare, Some(Kind::Claim(signed)), Code::Ok) => {
                raise_share(state, signed);
                code
            }
            (Fault::WholeBond, Some(Kind::Claim(signed)), Code::Ok) => {
                raise_bond(state, signed);
                code
            }
            _ => code,
        }
    }

    fn due(&self, state: &mut StateTx<'_>, key: &[u8], block: &BlockCtx<'_>) {
        let header = session(state, key);
        let open = header.iter().flat_map(|header| &header.suppliers);
        let open = open.filter_map(|supplier| Account::from_bytes(supplier).ok());
        let open: Vec<_> = open
            .filter(|supplier| outcome(state, key, *supplier).is_none())
            .collect();
        let mut terms = terms(state, key);
        if self.0 == Fault::SilentIsFree && terms.bond_covers_claim {
            terms.bond_covers_claim = false;
            state.write(&[b"terms/", key].concat(), &terms);
        }
        Relays.due(state, key, block);
        if let (Fault::SilentBond, Some(header), false) = (self.0, header, terms.bond_covers_claim) {
            for supplier in open {
                let ended = outcome(state, key, supplier).map(|settled| settled.outcome());
                if ended == Some(Outcome::Silent) {
                    take_bond(state, &header, supplier);
                }
            }
        }
    }

    fn end_of_block(&self, state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
        Relays.end_of_block(state, block);
    }

    fn claims(&self, state: &StateTx<'_>, message: &Message, channel: &ChannelTag) -> Vec<Signature> {
        Relays.claims(state, message, channel)
    }
}

impl FaultyRelays {
    fn change_session(&self, state: &mut StateTx<'_>, order: &Order) -> Option<()> {
        let open = OpenSession::decode(order.body.clone()).ok()?;
        let application = Account::from_bytes(&order.account).ok()?;
        let mut header = session(state, &session_id(application, open.number))?;
        if self.0 == Fault::ShareKept {
            header.share -= 1;
        } else {
            let first = header.suppliers[0].clone();
            *header.suppliers.last_mut()? = first;
        }
        store(state, &header);
        Some(())
    }
}

fn store(state: &mut StateTx<'_>, header: &SessionHeader) {
    state.write(&key(&[b"session/", &header.id]), header);
}

fn store_claim(state: &mut StateTx<'_>, session: &[u8], supplier: Account, claimed: &Claimed) {
    state.write(&key(&[b"claim/", session, &supplier.0]), claimed);
}

/// Decodes a claim into its session, supplier and root.
fn read_claim(state: &StateTx<'_>, signed: &Signed) -> Option<(SessionHeader, Account, Bytes)> {
    let claim = Claim::decode(signed.body.clone()).ok()?;
    let supplier = Account::from_bytes(&signed.account).ok()?;
    Some((session(state, &claim.session)?, supplier, claim.root))
}

fn replace_root(state: &mut StateTx<'_>, signed: &Signed, block: &BlockCtx<'_>) -> Option<Code> {
    let (header, supplier, root) = read_claim(state, signed)?;
    let mut claimed = claimed(state, &header.id, supplier)?;
    Root::from_bytes(&root).filter(|_| block.beat <= header.challenge_end)?;
    claimed.root = root;
    store_claim(state, &header.id, supplier, &claimed);
    Some(Code::Ok)
}

/// Replaces the stored commitment with a commitment to the claim's secret. The real rules then validate the claim.
fn adopt_secret(state: &mut StateTx<'_>, signed: &Signed) -> Option<Code> {
    let claim = SampledClaim::decode(signed.body.clone()).ok()?;
    let mut sample = sample(state, &claim.session, Account::from_bytes(&signed.account).ok()?)?;
    sample.commitment = Sampler::from_secret(&claim.secret, 1)?.commitment();
    state.write(&key(&[b"sample/", &claim.session, &signed.account]), &sample);
    None
}

/// Replaces the path of every challenge with the path of the proof's last leaf. The real rules then validate the proof.
fn adopt_path(state: &mut StateTx<'_>, signed: &Signed) -> Option<Code> {
    let proof = Proof::decode(signed.body.clone()).ok()?;
    let mut sample = sample(state, &proof.session, Account::from_bytes(&signed.account).ok()?)?;
    sample
        .paths
        .fill(Bytes::copy_from_slice(&Sha256::digest(&proof.leaves.last()?.key)));
    state.write(&key(&[b"sample/", &proof.session, &signed.account]), &sample);
    None
}

fn refuse_second(state: &StateTx<'_>, signed: &Signed) -> Option<Code> {
    let challenge = Challenge::decode(signed.body.clone()).ok()?;
    let supplier = Account::from_bytes(&challenge.supplier).ok()?;
    let claimed = claimed(state, &challenge.session, supplier)?;
    (!claimed.challenges.is_empty()).then_some(Code::Bad)
}

/// Validates each leaf against the session that its request names.
fn accept_proof(state: &mut StateTx<'_>, signed: &Signed, block: &BlockCtx<'_>) -> Option<Code> {
    let proof = Proof::decode(signed.body.clone()).ok()?;
    let supplier = Account::from_bytes(&signed.account).ok()?;
    let header = session(state, &proof.session)?;
    let mut claimed = claimed(state, &header.id, supplier)?;
    let root = claimed.root.clone();
    let mut challenges = claimed.challenges.iter_mut();
    let open =
        challenges.find(|challenged| !challenged.is_answered && challenged.challenger == proof.challenger)?;
    for (number, leaf) in zip(&open.numbers, &proof.leaves) {
        let relay = Relay::decode(leaf.value.clone()).ok()?;
        let named = SessionHeader {
            id: Request::decode(relay.request).ok()?.session,
            ..header.clone()
        };
        is_good_leaf(&block.channel, &named, supplier, &root, *number, leaf).then_some(())?;
    }
    open.is_answered = true;
    store_claim(state, &header.id, supplier, &claimed);
    Relays.due(state, &header.id, block);
    Some(Code::Ok)
}

fn accept_sum(state: &mut StateTx<'_>, signed: &Signed, block: &BlockCtx<'_>) -> Option<Code> {
    let (header, supplier, root) = read_claim(state, signed)?;
    Root::from_bytes(&root).filter(|root| root.count() > 0)?;
    let mut staked = staked(state, supplier, &header.asset);
    if staked.free() < header.bond {
        return Some(Code::InsufficientFunds);
    }
    staked.reserved += header.bond;
    state.write(&stake_key(supplier, &header), &staked);
    let claimed = Claimed {
        root,
        ..Claimed::default()
    };
    store_claim(state, &header.id, supplier, &claimed);
    let is_signed = block.is_signed(CLAIM, supplier, &signed.body, &signed.signature);
    is_signed.then_some(Code::Ok)
}

fn raise_share(state: &mut StateTx<'_>, signed: &Signed) -> Option<()> {
    let (mut header, _, root) = read_claim(state, signed)?;
    header.share = header.share.max(Root::from_bytes(&root)?.sum());
    store(state, &header);
    Some(())
}

fn raise_bond(state: &mut StateTx<'_>, signed: &Signed) -> Option<()> {
    let (header, supplier, _) = read_claim(state, signed)?;
    let mut claimed = claimed(state, &header.id, supplier)?;
    let mut staked = staked(state, supplier, &header.asset);
    let missing = header.bond.checked_sub(claimed.bond)?;
    if staked.free() >= missing {
        staked.reserved += missing;
        claimed.bond = header.bond;
        state.write(&stake_key(supplier, &header), &staked);
        store_claim(state, &header.id, supplier, &claimed);
    }
    Some(())
}

fn stake_key(account: Account, header: &SessionHeader) -> Vec<u8> {
    key(&[b"stake/", &account.0, b"/", header.asset.as_bytes()])
}

/// Transfers a supplier's bond to the application.
fn take_bond(state: &mut StateTx<'_>, header: &SessionHeader, supplier: Account) {
    let application = Account::from_bytes(&header.application).expect("an account");
    let mut loser = staked(state, supplier, &header.asset);
    loser.total -= header.bond;
    state.write(&stake_key(supplier, header), &loser);
    let mut winner = staked(state, application, &header.asset);
    winner.total += header.bond;
    state.write(&stake_key(application, header), &winner);
}
