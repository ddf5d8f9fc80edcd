//! The gateway's per-block work: opens sessions in advance and challenges excessive claims.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use rand::seq::SliceRandom as _;
use sdk::Backoff;
use services::modules::relay::{CHALLENGE, NUMBERS, random_path};
use services::wire::relay::relay_message::Kind;
use services::wire::relay::{OpenSession, RelayMessage, SampledChallenge, Service, SessionHeader};
use services::{Account, Code};
use smst::Root;
use tokio::time::{Instant, sleep_until};

use super::numbers::{self, RequestSequence};
use super::session::{Session, SessionSupplier};
use super::supplier::Supplier;
use super::{OpenFailure, Shared};
use crate::asset::Amount;
use crate::channel::{ChainPosition, ChannelError, signed};
use crate::piece::Piece;
use crate::web::calls::Base;

/// Backoff after a failure to open a session, because even a rejected order takes space in a block.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(16));
/// Maximum number of concurrent sessions whose suppliers accept no requests. The limit exists because each session's
/// funds stay reserved for hours.
pub(super) const IDLE_MAX: usize = 3;

/// Sessions and suppliers whose claims were challenged.
type ChallengedClaims = BTreeSet<(Bytes, Account)>;

/// Sleeps until `time`, or forever if it is `None`.
async fn until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

impl Shared {
    /// Runs challenges in a separate loop, since opening a session can block on the freshness gate, the disk or an
    /// orderer.
    pub(super) async fn maintain(self: &Arc<Self>) {
        tokio::join!(self.open_loop(), self.challenge_loop());
    }

    async fn challenge_loop(self: &Arc<Self>) {
        let mut challenged = ChallengedClaims::new();
        loop {
            let now = self.channel.now();
            if let Err(error) = self.challenge_claims(now, &mut challenged) {
                let service = &self.settings.service;
                tracing::warn!("cannot check the claims for {service}; retrying at the next block: {error}");
            }
            self.channel.beyond(now.height).await;
        }
    }

    async fn open_loop(&self) {
        let mut backoff = BACKOFF;
        let mut next_try: Option<Instant> = None;
        loop {
            let now = self.channel.now();
            next_try = next_try.filter(|at| *at > Instant::now());
            match self.open_if_needed(next_try.is_none()).await {
                Ok(true) => {
                    backoff.reset();
                    continue; // a session was opened
                }
                Ok(false) => {}
                Err(reason) => {
                    tracing::warn!("cannot open a session for {}: {reason}", self.settings.service);
                    let until = Instant::now() + backoff.next_pause();
                    self.open_failure.send_replace(OpenFailure { reason, until });
                    next_try = Some(until);
                }
            }
            tokio::select! {
                () = self.channel.beyond(now.height) => {}
                () = self.wanted.notified() => {}
                () = until(next_try) => {}
            }
        }
    }

    /// Opens a session if one is needed, and returns whether it did. The error contains the reason for a failure.
    async fn open_if_needed(&self, may_open: bool) -> Result<bool, String> {
        let failed = |error: ChannelError| error.to_string();
        self.refresh().map_err(failed)?;
        let now = self.channel.now();
        if !may_open || !self.needs_session(now) {
            return Ok(false);
        }
        numbers::forget_old(&self.records, now.beat)
            .await
            .map_err(failed)?;
        self.open().await
    }

    fn refresh(&self) -> Result<(), ChannelError> {
        self.load_sessions()?;
        self.check_commitments()
    }

    fn load_sessions(&self) -> Result<(), ChannelError> {
        let mut own = self.channel.sessions_of(self.account)?;
        own.retain(|header| {
            header.application == self.account.0[..] && header.service == self.settings.service
        });
        let known = self.sessions.borrow().clone();
        let is_same = own.len() == known.len()
            && known
                .iter()
                .all(|session| own.iter().any(|header| header.id == session.header.id));
        if is_same {
            return Ok(());
        }
        let mut sessions = Vec::new();
        for header in own {
            let known = known.iter().find(|session| session.header.id == header.id);
            sessions.push(match known {
                Some(session) => Arc::clone(session),
                None => Arc::new(self.session(header)?),
            });
        }
        sessions.sort_by_key(|session| session.header.start);
        self.sessions.send_replace(sessions);
        Ok(())
    }

    /// Checks which suppliers have now committed, and releases the requests that were waiting for those commitments.
    fn check_commitments(&self) -> Result<(), ChannelError> {
        let sessions = self.sessions.borrow().clone();
        for session in sessions {
            for lane in session.lanes.iter().filter(|lane| lane.is_uncommitted()) {
                if self
                    .channel
                    .sample(&session.header.id, lane.supplier.account)?
                    .is_some()
                {
                    lane.committed();
                    self.sessions.send_modify(|_| {});
                }
            }
        }
        Ok(())
    }

    fn session(&self, header: SessionHeader) -> Result<Session, ChannelError> {
        // The session may predate the settings, and the owner of the service can change its asset and price while the
        // order that opens a session is in flight.
        let price_max = self.settings.price_max.as_ref();
        let is_affordable =
            price_max.is_ok_and(|most| most.asset == header.asset && header.price <= most.value);
        let allowed = self.allowed_suppliers()?;
        let terms = self.channel.terms(&header.id)?;
        let mut lanes = Vec::new();
        for account in header
            .suppliers
            .iter()
            .filter_map(|bytes| Account::from_bytes(bytes).ok())
        {
            self.find(account)?;
            let numbers = RequestSequence::open(&self.records, &header.id, account, header.proof_end)?;
            let numbers = numbers.resumed(header.start < self.first_beat);
            let offer = self.channel.offer_of(&header.service, account)?;
            let piece = offer.as_deref().and_then(Piece::of_offer);
            let lane = SessionSupplier::new(self.supplier(account), numbers, piece);
            if !is_affordable || !allowed.contains(&account) {
                lane.leave();
            }
            if terms.is_sampled() {
                lane.await_commitment();
            }
            lanes.push(Arc::new(lane));
        }
        Ok(Session::new(header, terms, lanes))
    }

    /// Returns the supplier with its statistics, which all sessions share.
    pub(super) fn supplier(&self, account: Account) -> Arc<Supplier> {
        let mut suppliers = self.suppliers.lock();
        let known = suppliers
            .entry(account)
            .or_insert_with(|| Arc::new(Supplier::new(account)));
        Arc::clone(known)
    }

    /// Returns the supplier, updated with the address from its latest offer, or `None` if it has no valid address.
    fn find(&self, account: Account) -> Result<Option<Arc<Supplier>>, ChannelError> {
        let address = self.channel.offer_of(&self.settings.service, account)?;
        Ok(address.as_deref().and_then(Base::parse).map(|base| {
            let supplier = self.supplier(account);
            supplier.set_base(Some(base).filter(|base| base.is_within(self.settings.reach())));
            supplier
        }))
    }

    /// Returns the listed suppliers, or else the owner of the service. An offer is no proof of trust, because any
    /// account can make one.
    fn allowed_suppliers(&self) -> Result<Vec<Account>, ChannelError> {
        if !self.settings.suppliers.is_empty() {
            return Ok(self.settings.suppliers.clone());
        }
        let service = self.channel.service(&self.settings.service)?;
        let owner = service.and_then(|service| Account::from_bytes(&service.owner).ok());
        Ok(Vec::from_iter(owner))
    }

    /// Returns the allowed suppliers that have a valid address.
    fn offering(&self) -> Result<Vec<Arc<Supplier>>, ChannelError> {
        let found = self
            .allowed_suppliers()?
            .into_iter()
            .map(|account| self.find(account));
        found.filter_map(Result::transpose).collect()
    }

    /// Whether requests are waiting, or the current session is about to end.
    pub(super) fn needs_session(&self, now: ChainPosition) -> bool {
        let sessions = self.sessions.borrow();
        let mut open = sessions.iter().filter(|session| session.is_open(now.beat));
        let waiting = self.waiting.load(Ordering::Relaxed);
        match open.next_back() {
            None => waiting > 0,
            Some(newest) => newest.is_ending(now.beat),
        }
    }

    /// Opens a session. Returns `false` if probing the suppliers shows that a new session is no longer needed.
    async fn open(&self) -> Result<bool, String> {
        let failed = |error: ChannelError| error.to_string();
        for lane in self.live_suppliers() {
            self.find(lane.supplier.account).map_err(failed)?; // an unreachable supplier may have moved
        }
        let mut suppliers = self.choose_suppliers().map_err(failed)?;
        let service = self.acceptable_service()?;
        if self.are_too_many_idle() {
            return Err(format!(
                "{IDLE_MAX} funded sessions already have no supplier that accepts requests, and a new \
                 session would reserve more funds; next: wait until a supplier recovers or a session ends \
                 (`ordain-agent relay status`)"
            ));
        }
        if self.is_anyone_lost() || suppliers.iter().any(|supplier| supplier.was_lost()) {
            // Probe first, since the network may be down and each session reserves funds.
            suppliers = self.reachable(suppliers).await;
            if !self.needs_session(self.channel.now()) {
                return Ok(false); // a supplier has recovered
            }
            self.acceptable_service()?; // the service may have changed during the probes
        }
        if suppliers.is_empty() {
            let others = self.offering().map_err(failed)?;
            if others.iter().any(|supplier| supplier.base().is_none()) {
                return Err("the service is offered at a loopback address; next: set \
                     Relay.Gateway.CallsLoopback if this is intended"
                    .to_owned());
            }
            if let Some(refusal) = self.refusal() {
                return Err(refusal);
            }
            return Err(
                "no allowed supplier of the service is accepting requests; next: try again in a few \
                 seconds; to allow others than the service's owner, list their accounts (`ordain-agent relay \
                 service list`) in Relay.Gateway.Suppliers or with --supplier"
                    .to_owned(),
            );
        }
        let opening = self.channel.open_session(self.opening(&suppliers));
        match opening.await.map_err(failed)? {
            Code::Ok => Ok(true),
            Code::InsufficientFunds => Err(format!(
                "insufficient free stake in {}; next: stake more (`ordain-agent relay stake`)",
                service.asset
            )),
            code => Err(format!("the channel rejected the session: {code}")),
        }
    }

    /// Returns the maximum price, or the reason why the gateway buys nothing.
    pub(super) fn price_max(&self) -> Result<&Amount, String> {
        self.settings.price_max.as_ref().map_err(|missing| {
            let service = self.channel.service(&self.settings.service).unwrap_or_default();
            let advice = missing.advice(service.as_ref());
            format!("the gateway buys nothing, because a limit is missing or names no asset; next: {advice}")
        })
    }

    /// Returns the service if its current asset and price are within the limits.
    fn acceptable_service(&self) -> Result<Service, String> {
        let service = self.channel.service(&self.settings.service);
        let Some(service) = service.map_err(|error| error.to_string())? else {
            return Err("the channel has no such service; next: see `ordain-agent relay status`".to_owned());
        };
        let (Service { asset, price, .. }, most) = (&service, self.price_max()?);
        if *asset != most.asset || *price > most.value {
            return Err(format!(
                "a request costs {price} units of {asset}, but this gateway's maximum price is {}={}; next: to pay \
                 that price, set Relay.Gateway.HighestPrice or --highest-price to {asset}={price}",
                most.asset, most.value
            ));
        }
        Ok(service)
    }

    fn opening(&self, suppliers: &[Arc<Supplier>]) -> OpenSession {
        let suppliers = suppliers.iter().map(|supplier| supplier.account.to_bytes());
        let challengers = self.settings.challengers.iter();
        OpenSession {
            number: 0, // assigned when the order is submitted
            service: self.settings.service.clone(),
            suppliers: suppliers.collect(),
            challengers: challengers.map(|account| account.to_bytes()).collect(),
        }
    }

    fn are_too_many_idle(&self) -> bool {
        let (beat, sessions) = (self.channel.now().beat, self.sessions.borrow());
        let is_any_open = sessions.iter().any(|session| session.is_open(beat));
        let with_money = sessions.iter().filter(|session| session.has_left(beat));
        !is_any_open && with_money.count() >= IDLE_MAX
    }

    /// Chooses suppliers at random, skipping recently failed ones if there are others.
    fn choose_suppliers(&self) -> Result<Vec<Arc<Supplier>>, ChannelError> {
        let unavailable_suppliers = self.unavailable_suppliers();
        let mut allowed = self.offering()?;
        allowed.retain(|supplier| {
            let exists = supplier.base().is_some() && !supplier.is_lost() && !supplier.is_left();
            supplier.is_trusted() && exists && !unavailable_suppliers.contains(&supplier.account)
        });
        let is_paused = |supplier: &Arc<Supplier>| supplier.weight().is_none();
        let (paused, active): (Vec<_>, Vec<_>) = allowed.into_iter().partition(is_paused);
        let mut chosen = if active.is_empty() { paused } else { active };
        chosen.shuffle(&mut rand::rng());
        chosen.truncate(self.settings.suppliers_max);
        Ok(chosen)
    }

    /// Returns the suppliers that accept no requests in an open session. Another session with them would only reserve
    /// more funds.
    fn unavailable_suppliers(&self) -> BTreeSet<Account> {
        let lanes = self.live_suppliers().into_iter();
        let idle = lanes.filter(|lane| lane.is_idle());
        idle.map(|lane| lane.supplier.account).collect()
    }

    /// Returns the suppliers of all sessions that have not ended.
    pub(super) fn live_suppliers(&self) -> Vec<Arc<SessionSupplier>> {
        let (beat, sessions) = (self.channel.now().beat, self.sessions.borrow());
        let live = sessions
            .iter()
            .filter(|session| beat <= session.header.session_end);
        live.flat_map(|session| session.lanes.iter().cloned()).collect()
    }

    /// Challenges claims that count more requests than were signed or that exceed `challenge_above`. Also challenges
    /// every sampled claim, because the gateway does not know the correct size of a sample.
    pub(super) fn challenge_claims(
        self: &Arc<Self>,
        now: ChainPosition,
        challenged: &mut ChallengedClaims,
    ) -> Result<(), ChannelError> {
        self.refresh()?;
        let sessions = self.sessions.borrow().clone();
        for session in &sessions {
            let header = &session.header;
            if !(header.claim_end + 1..=header.challenge_end).contains(&now.beat) {
                continue;
            }
            for lane in &session.lanes {
                let part = (header.id.clone(), lane.supplier.account);
                if challenged.contains(&part) {
                    continue;
                }
                if let Some(count) = self.count_to_challenge(session, lane)? {
                    challenged.insert(part.clone());
                    let path = random_path(&session.terms);
                    self.tasks.spawn(Arc::clone(self).challenge(part, count, path));
                }
            }
        }
        let is_known = |id: &Bytes| sessions.iter().any(|session| session.header.id == *id);
        challenged.retain(|(id, _)| is_known(id));
        Ok(())
    }

    /// Returns the number of claimed requests if the claim still needs to be challenged.
    pub(super) fn count_to_challenge(
        &self,
        session: &Session,
        lane: &SessionSupplier,
    ) -> Result<Option<u64>, ChannelError> {
        let header = &session.header;
        let claimed = self.channel.claimed(&header.id, lane.supplier.account)?;
        let claimed = claimed.unwrap_or_default();
        let is_ours = |challenger: &Bytes| *challenger == self.account.0[..];
        let is_done = claimed.challenges.iter().any(|asked| is_ours(&asked.challenger));
        let root = Root::from_bytes(&claimed.root);
        let is_suspect = |root: &Root| session.terms.is_sampled() || self.is_suspect(header, root, lane);
        let root = root.filter(|root| !is_done && root.count() > 0 && is_suspect(root));
        Ok(root.map(|root| root.count()))
    }

    fn is_suspect(&self, header: &SessionHeader, root: &Root, lane: &SessionSupplier) -> bool {
        let is_above = |above: &Amount| above.asset != header.asset || root.sum() > above.value;
        root.count() > lane.numbers.signed() || self.settings.challenge_above.as_ref().is_some_and(is_above)
    }

    /// Challenges a claim with random numbers, which the supplier cannot predict.
    async fn challenge(self: Arc<Self>, (session, supplier): (Bytes, Account), count: u64, path: Bytes) {
        let key = [b"relay/challenge/", &session[..], &supplier.0].concat();
        let challenge = SampledChallenge {
            path,
            session,
            supplier: supplier.to_bytes(),
            numbers: (0..NUMBERS).map(|_| rand::random_range(0..count)).collect(),
        };
        if challenge.path.is_empty() {
            tracing::warn!(
                "requesting proofs from supplier {supplier} for a sample of its {count} claimed requests"
            );
        } else {
            tracing::info!("challenging the {count} sampled requests claimed by supplier {supplier}");
        }
        let message = signed(&self.key, CHALLENGE, self.channel.tag(), &challenge);
        let message = RelayMessage {
            kind: Some(Kind::Challenge(message)),
        };
        let submitting = self.channel.submit(&key, message);
        match self.over.run_until_cancelled(submitting).await {
            Some(Ok(Code::Ok | Code::Same)) | None => {}
            Some(Ok(code)) => {
                tracing::error!("the challenge against supplier {supplier} was rejected: {code}");
            }
            Some(Err(error)) => tracing::error!("cannot challenge supplier {supplier}: {error}"),
        }
    }
}
