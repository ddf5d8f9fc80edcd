//! A mock channel with sessions, claims and challenges.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use services::modules::RulesVersion;
use services::modules::relay::{ClaimedTree, Sampler, random_path, session_id};
use services::wire::relay::relay_message::Kind;
use services::wire::relay::{
    Challenged, Claimed, Commit, OpenSession, Outcome, Proof, RelayMessage, Sample, SampledChallenge,
    SampledClaim, Service, SessionHeader, SessionTerms, Settled, Signed, Staked,
};
use services::{Account, AccountKey, ChannelTag, Code};
use smst::Root;
use tokio::sync::watch;

use super::{application, supplier};
use crate::channel::{ChainPosition, Channel, ChannelError};

pub(crate) const TAG: ChannelTag = ChannelTag([9; 32]);
pub(crate) const SERVICE: &str = "weather";
/// Price per request.
pub(crate) const PRICE: u64 = 10;
/// Bond per claim.
pub(crate) const BOND: u64 = 50;
pub(crate) const ASSET: &str = "eur";
/// The seed of the key of the service's owner.
pub(crate) const OWNER: u8 = 10;
/// The application's default share for each supplier.
const SHARE: u64 = 10_000;

/// A mock of the `relay` module without payments. The test decides how a session ends.
pub(crate) struct TestChannel {
    now: watch::Sender<ChainPosition>,
    state: Mutex<State>,
}

type Part = (Bytes, Account);

#[derive(Default)]
struct State {
    next_order: u64,
    sessions: BTreeMap<Bytes, SessionHeader>,
    offers: BTreeMap<Account, String>,
    stakes: BTreeMap<Account, Staked>,
    /// The supplier's unstaked balance.
    balance: u64,
    /// Overrides [`BOND`] for new sessions.
    bond: Option<u64>,
    /// Overrides [`ASSET`] as the service's asset.
    asset: Option<&'static str>,
    /// Difficulty of new sessions.
    difficulty: u64,
    terms: BTreeMap<Bytes, SessionTerms>,
    samples: BTreeMap<Part, Sample>,
    /// The freshness gate is closed.
    is_stale: bool,
    claims: BTreeMap<Part, Claimed>,
    outcomes: BTreeMap<Part, Settled>,
    kinds: Vec<&'static str>,
    /// If set, every message gets this code without being validated.
    refusal: Option<Code>,
    /// Number of sessions rejected with the `refusal` code.
    refused: u64,
    /// If set, reading a session fails with this error.
    fault: Option<String>,
}

impl TestChannel {
    pub(crate) fn new() -> Arc<Self> {
        let channel = Self {
            now: watch::Sender::new(ChainPosition { height: 1, beat: 1 }),
            state: Mutex::default(),
        };
        channel.set_stake(supplier().account(), 100 * BOND, 0);
        Arc::new(channel)
    }

    /// Opens a session between the application and the supplier.
    pub(crate) fn open(&self, share: u64) -> SessionHeader {
        self.open_with(vec![supplier().account().to_bytes()], share)
    }

    pub(crate) fn open_with(&self, suppliers: Vec<Bytes>, share: u64) -> SessionHeader {
        let start = self.now.borrow().beat;
        let mut state = self.state.lock();
        let header = SessionHeader {
            id: session_id(application().account(), state.next_order),
            application: application().account().to_bytes(),
            service: SERVICE.to_owned(),
            asset: state.asset.unwrap_or(ASSET).to_owned(),
            price: PRICE,
            bond: state.bond.unwrap_or(BOND),
            share,
            suppliers,
            challengers: Vec::new(),
            start,
            session_end: start + 10,
            grace_end: start + 12,
            claim_end: start + 17,
            challenge_end: start + 22,
            proof_end: start + 27,
        };
        let terms = SessionTerms {
            difficulty: state.difficulty,
            bond_covers_claim: state.difficulty > 0,
        };
        state.terms.insert(header.id.clone(), terms);
        state.next_order += 1;
        state.sessions.insert(header.id.clone(), header.clone());
        header
    }

    pub(crate) fn offer(&self, supplier: Account, address: &str) {
        self.state.lock().offers.insert(supplier, address.to_owned());
    }

    pub(crate) fn set_stake(&self, account: Account, total: u64, reserved: u64) {
        let staked = Staked { total, reserved };
        self.state.lock().stakes.insert(account, staked);
    }

    /// Adds to the supplier's unstaked balance.
    pub(crate) fn pay(&self, amount: u64) {
        self.state.lock().balance += amount;
    }

    /// Simulates the owner changing the service's asset.
    pub(crate) fn set_asset(&self, asset: &'static str) {
        self.state.lock().asset = Some(asset);
        self.next_block(None);
    }

    pub(crate) fn set_current(&self, is_current: bool) {
        self.state.lock().is_stale = !is_current;
    }

    /// Returns the accounts that offer the service.
    pub(crate) fn offering(&self) -> Vec<Account> {
        self.state.lock().offers.keys().copied().collect()
    }

    /// Makes later sessions use version 3 terms with the given difficulty.
    pub(crate) fn set_difficulty(&self, difficulty: u64) {
        self.state.lock().difficulty = difficulty;
    }

    /// Commits for a supplier that has no sessions manager.
    pub(crate) fn commit_for(&self, session: &SessionHeader, supplier: &AccountKey) {
        let commitment = Sampler::derive(supplier, &TAG, &session.id, 1).commitment();
        self.add_sample((session.id.clone(), supplier.account()), commitment);
    }

    fn add_sample(&self, part: Part, commitment: Bytes) {
        let sample = Sample {
            commitment,
            ..Sample::default()
        };
        self.state.lock().samples.insert(part, sample);
        self.next_block(None);
    }

    pub(crate) fn set_bond(&self, bond: u64) {
        self.state.lock().bond = Some(bond);
    }

    /// Rejects all further messages with this code.
    pub(crate) fn refuse(&self, code: Option<Code>) {
        self.state.lock().refusal = code;
        self.next_block(None);
    }

    /// Makes all further session reads fail.
    pub(crate) fn fail(&self, reason: &str) {
        self.state.lock().fault = Some(reason.to_owned());
    }

    pub(crate) fn set_beat(&self, beat: u64) {
        self.next_block(Some(beat));
    }

    fn next_block(&self, beat: Option<u64>) {
        self.now.send_modify(|now| {
            now.height += 1;
            now.beat = beat.unwrap_or(now.beat);
        });
    }

    /// Settles a supplier's share.
    pub(crate) fn settle(&self, session: &SessionHeader, supplier: Account, outcome: Outcome) {
        let settled = Settled {
            outcome: outcome as i32,
            paid: if outcome == Outcome::Paid { PRICE } else { 0 },
        };
        let mut state = self.state.lock();
        state.outcomes.insert((session.id.clone(), supplier), settled);
        state.sessions.remove(&session.id);
        drop(state);
        self.next_block(None);
    }

    /// Inserts a fabricated claim.
    pub(crate) fn claim(&self, session: &SessionHeader, supplier: Account, root: &[u8]) {
        let claimed = Claimed {
            root: Bytes::copy_from_slice(root),
            ..Claimed::default()
        };
        let part = (session.id.clone(), supplier);
        self.state.lock().claims.insert(part, claimed);
        self.next_block(None);
    }

    /// Challenges the leaves with these numbers.
    pub(crate) fn challenge(&self, session: &SessionHeader, supplier: Account, numbers: [u64; 8]) {
        let challenged = Challenged {
            challenger: application().account().to_bytes(),
            numbers: numbers.into(),
            is_answered: false,
        };
        let part = (session.id.clone(), supplier);
        let mut state = self.state.lock();
        state.claims.get_mut(&part).unwrap().challenges.push(challenged);
        let path = random_path(&state.terms[&session.id]);
        state
            .samples
            .entry(part)
            .and_modify(|sample| sample.paths.push(path));
        drop(state);
        self.next_block(None);
    }

    pub(crate) fn claimed_by(&self, session: &SessionHeader, supplier: Account) -> Option<Claimed> {
        let part = (session.id.clone(), supplier);
        self.state.lock().claims.get(&part).cloned()
    }

    /// Returns the kinds of the submitted messages, in order.
    pub(crate) fn kinds(&self) -> Vec<&'static str> {
        self.state.lock().kinds.clone()
    }

    /// Number of sessions that were refused.
    pub(crate) fn refused(&self) -> u64 {
        self.state.lock().refused
    }

    /// Number of sessions that were opened.
    pub(crate) fn opened(&self) -> u64 {
        self.state.lock().next_order
    }
}

impl State {
    fn claim(&mut self, signed: &Signed) -> Code {
        let claim = SampledClaim::decode(signed.body.clone()).unwrap();
        let part = (claim.session, Account::from_bytes(&signed.account).unwrap());
        let root = Root::from_bytes(&claim.root).unwrap();
        let bond = self.terms[&part.0].bond(&self.sessions[&part.0], root.sum(), RulesVersion::NEWEST);
        if self.stakes.get(&part.1).is_none_or(|staked| staked.free() < bond) {
            return Code::InsufficientFunds;
        }
        if let Some(existing) = self.claims.get(&part) {
            return if existing.root == claim.root {
                Code::Same
            } else {
                Code::Denied
            };
        }
        let claimed = Claimed {
            root: claim.root,
            ..Claimed::default()
        };
        if let Some(sample) = self.samples.get_mut(&part) {
            assert_eq!(
                Sampler::from_secret(&claim.secret, 1).unwrap().commitment(),
                sample.commitment
            );
            sample.secret = claim.secret;
        }
        self.claims.insert(part, claimed);
        Code::Ok
    }

    fn challenge(&mut self, signed: &Signed) -> Code {
        let challenge = SampledChallenge::decode(signed.body.clone()).unwrap();
        let part = (
            challenge.session,
            Account::from_bytes(&challenge.supplier).unwrap(),
        );
        let Some(claimed) = self.claims.get_mut(&part) else {
            return Code::Unknown;
        };
        claimed.challenges.push(Challenged {
            challenger: signed.account.clone(),
            numbers: challenge.numbers,
            is_answered: false,
        });
        self.samples
            .entry(part)
            .and_modify(|sample| sample.paths.push(challenge.path));
        Code::Ok
    }

    /// An invalid leaf forfeits the bond.
    fn prove(&mut self, signed: &Signed) -> Code {
        let proof = Proof::decode(signed.body.clone()).unwrap();
        let supplier = Account::from_bytes(&signed.account).unwrap();
        let part = (proof.session, supplier);
        let (header, claimed) = (&self.sessions[&part.0], self.claims.get_mut(&part).unwrap());
        let root = claimed.root.clone();
        let mut asked = claimed.challenges.iter_mut();
        let asked = asked.find(|asked| asked.challenger == proof.challenger).unwrap();
        let sample = self.samples.get(&part).cloned().unwrap_or_default();
        let tree = ClaimedTree {
            header,
            terms: self.terms[&part.0],
            supplier,
            root: &root,
            secret: &sample.secret,
        };
        let path = sample.paths.first().cloned().unwrap_or_default();
        let is_good = tree.is_answered_by(&TAG, &asked.numbers, &path, &proof.leaves);
        asked.is_answered = is_good;
        if !is_good {
            let settled = Settled {
                outcome: Outcome::Forged as i32,
                paid: 0,
            };
            self.outcomes.insert(part, settled);
        }
        Code::Ok
    }
}

#[async_trait]
impl Channel for TestChannel {
    fn tag(&self) -> &ChannelTag {
        &TAG
    }

    fn now(&self) -> ChainPosition {
        *self.now.borrow()
    }

    async fn beyond(&self, height: u64) {
        let mut now = self.now.subscribe();
        now.wait_for(|now| now.height > height).await.unwrap();
    }

    fn is_current(&self, _beats: u64) -> bool {
        !self.state.lock().is_stale
    }

    fn terms(&self, session: &[u8]) -> Result<SessionTerms, ChannelError> {
        Ok(self.state.lock().terms.get(session).copied().unwrap_or_default())
    }

    fn sample(&self, session: &[u8], supplier: Account) -> Result<Option<Sample>, ChannelError> {
        let part = (Bytes::copy_from_slice(session), supplier);
        Ok(self.state.lock().samples.get(&part).cloned())
    }

    fn uncommitted(&self, supplier: Account) -> Result<Vec<SessionHeader>, ChannelError> {
        let state = self.state.lock();
        let is_missing = |header: &&SessionHeader| {
            state.terms[&header.id].is_sampled()
                && !state.samples.contains_key(&(header.id.clone(), supplier))
        };
        Ok(state.sessions.values().filter(is_missing).cloned().collect())
    }

    async fn commit(&self, _key: &[u8], signed: Signed) -> Result<Code, ChannelError> {
        let commit = Commit::decode(signed.body).unwrap();
        let supplier = Account::from_bytes(&signed.account).unwrap();
        self.add_sample((commit.session, supplier), commit.commitment);
        Ok(Code::Ok)
    }

    fn service(&self, name: &str) -> Result<Option<Service>, ChannelError> {
        let service = Service {
            owner: AccountKey::from_seed([OWNER; 32]).account().to_bytes(),
            asset: self.state.lock().asset.unwrap_or(ASSET).to_owned(),
            price: PRICE,
            bond: BOND,
        };
        Ok((name == SERVICE).then_some(service))
    }

    fn rules(&self) -> RulesVersion {
        RulesVersion::NEWEST
    }

    fn offer_of(&self, _service: &str, supplier: Account) -> Result<Option<String>, ChannelError> {
        Ok(self.state.lock().offers.get(&supplier).cloned())
    }

    fn staked(&self, account: Account, _asset: &str) -> Result<Staked, ChannelError> {
        let staked = self.state.lock().stakes.get(&account).copied();
        Ok(staked.unwrap_or_default())
    }

    fn session(&self, id: &[u8]) -> Result<Option<SessionHeader>, ChannelError> {
        let state = self.state.lock();
        match &state.fault {
            Some(reason) => Err(ChannelError(reason.clone())),
            None => Ok(state.sessions.get(id).cloned()),
        }
    }

    fn sessions_of(&self, _account: Account) -> Result<Vec<SessionHeader>, ChannelError> {
        Ok(self.state.lock().sessions.values().cloned().collect())
    }

    fn claimed(&self, session: &[u8], supplier: Account) -> Result<Option<Claimed>, ChannelError> {
        let part = (Bytes::copy_from_slice(session), supplier);
        Ok(self.state.lock().claims.get(&part).cloned())
    }

    fn outcome(&self, session: &[u8], supplier: Account) -> Result<Option<Settled>, ChannelError> {
        let part = (Bytes::copy_from_slice(session), supplier);
        Ok(self.state.lock().outcomes.get(&part).copied())
    }

    async fn submit(&self, _key: &[u8], message: RelayMessage) -> Result<Code, ChannelError> {
        let code = {
            let mut state = self.state.lock();
            let (kind, code) = match (message.kind.unwrap(), state.refusal) {
                (Kind::Claim(_), Some(code)) => ("claim", code),
                (Kind::Claim(signed), None) => ("claim", state.claim(&signed)),
                (Kind::Challenge(signed), _) => ("challenge", state.challenge(&signed)),
                (Kind::Proof(signed), _) => ("proof", state.prove(&signed)),
                (kind, _) => panic!("{kind:?} is an order"),
            };
            state.kinds.push(kind);
            code
        };
        self.next_block(None);
        Ok(code)
    }

    async fn stake(&self, _asset: &str, free: u64) -> Result<(), ChannelError> {
        let mut state = self.state.lock();
        let balance = state.balance;
        let staked = state.stakes.entry(supplier().account()).or_default();
        let amount = free.saturating_sub(staked.free()).min(balance);
        staked.total += amount;
        state.balance -= amount;
        Ok(())
    }

    async fn open_session(&self, opening: OpenSession) -> Result<Code, ChannelError> {
        {
            let mut state = self.state.lock();
            if let Some(code) = state.refusal {
                state.refused += 1;
                return Ok(code);
            }
        }
        self.open_with(opening.suppliers, SHARE);
        self.next_block(None);
        Ok(Code::Ok)
    }
}
