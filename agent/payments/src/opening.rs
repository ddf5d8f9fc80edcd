//! Opens payment channels: one member makes an offer, the other countersigns it, and the ordering channel collects the
//! deposits.
//!
//! The nonce of an opening with a key is derived from that key, so the blocks show a restored agent which keys it has
//! used. The record `opening/{nonce}` holds the params that this member has last signed with the nonce.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::task::Command;
use super::{Family, PaymentError, Payments, record_key};
use crate::guarded::check_guards;
use crate::watch::duties::has_ended;
use crate::wire::payments::{Accept, Decline, Offer, Pair as Record, PairMessage, pair_message};
use state::account::{Account, Claim, Purpose};
use state::fold::{Code, Writes, beats, key};
use state::modules::settlement::states::{Id, OPEN, channel_id};
use state::modules::settlement::{self, is_closed, payment_channel};
use state::modules::{asset, clock, setup};
use state::operations::{Key, Outcome, Paid};
use state::replica::gate::Current;
use state::store::StoreError;
use state::wire::settlement::{
    Balances, Open, Params, Part, PaymentChannel, SettlementMessage, Signed, settlement_message,
};

/// Timeout for the partner's response to an offer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the signatures remain valid for opening the payment channel.
const OPEN_TIME: Duration = Duration::from_mins(10);
/// The longest validity period accepted from other members, whose clocks and replicas may differ.
const MAX_OPEN_PERIOD: Duration = Duration::from_mins(20);
/// Maximum size of offered params, which this agent and its guards store. Params that can be opened are much smaller.
const PARAMS_BYTES_MAX: usize = 1024;

pub(crate) const ID_IN_USE: &str = "a channel with this ID is already in use; offer params with a new nonce";

const NONCE: Purpose = Purpose {
    module: "payments",
    kind: "nonce",
};

fn opening_key(nonce: &[u8]) -> Vec<u8> {
    key(&[b"opening/", nonce])
}

pub(crate) fn note_opening(part: Part, params: &Params, writes: &mut Writes) {
    if part == Part::Leader {
        writes.insert(opening_key(&params.nonce), Some(params.encode_to_vec()));
    }
}

/// Stores the ID of a new channel as the recipient of its deposit, so that a repeated call can report it.
pub(crate) fn note_id(key: &Key, id: Id) {
    key.set_paid(Paid {
        payee: id,
        ..Paid::default()
    });
}

/// Terms of a new payment channel.
#[derive(Clone, Debug)]
pub struct Opening {
    /// The other member's configured name.
    pub partner: String,
    pub asset: String,
    /// This member's deposit.
    pub own: u64,
    /// The partner's deposit.
    pub theirs: u64,
    /// Dispute window.
    pub window: Duration,
}

impl Payments {
    /// Opens a payment channel and returns its ID once it is in a block. The opening continues even if the caller stops
    /// waiting.
    pub async fn open(&self, opening: Opening) -> Result<Id, PaymentError> {
        let (payments, nonce) = (self.clone(), Bytes::copy_from_slice(&rand::random::<[u8; 16]>()));
        self.detached(async move { payments.offer(opening, nonce, None).await })
            .await
    }

    /// Like [`open`](Self::open), but continues the opening of an earlier call with this key. Stores a success and the
    /// ID under the key.
    pub async fn open_once(&self, opening: Opening, key: Key) -> Result<Id, PaymentError> {
        let payments = self.clone();
        self.detached(async move {
            key.begin().await?;
            let id = payments
                .resume_opening(opening, payments.nonce(key.name()))
                .await?;
            note_id(&key, id.clone());
            key.finish(&Outcome::Done(payments.0.replica.newest_change(&id)))
                .await?;
            Ok(id)
        })
        .await
    }

    /// Checks that an opening can use this key, which has no outcome yet. Returns false if the key belongs to an opening
    /// with other terms. Call this once the agent is [`ready`](Self::ready).
    pub fn accepts_opening(&self, opening: &Opening, key: &str) -> Result<bool, PaymentError> {
        let Some(earlier) = self.0.store.read::<Params>(&opening_key(&self.nonce(key)))? else {
            return self.partner(&opening.partner).map(|_| true);
        };
        let first = earlier.first.clone().unwrap_or_default();
        let partner = self.resolve(&opening.partner);
        Ok(earlier.assets == [opening.asset.as_str()]
            && (first.leader, first.follower) == (vec![opening.own], vec![opening.theirs])
            && partner.is_none_or(|partner| earlier.account(Part::Follower) == Some(partner)))
    }

    pub(crate) fn nonce(&self, key: &str) -> Bytes {
        Bytes::copy_from_slice(&self.0.key.derive(NONCE, self.0.replica.channel(), key.as_bytes())[..16])
    }

    async fn detached(
        &self,
        work: impl Future<Output = Result<Id, PaymentError>> + Send + 'static,
    ) -> Result<Id, PaymentError> {
        let (response, opened) = oneshot::channel();
        self.0.task_group.spawn(async move {
            let _ = response.send(work.await);
        });
        opened.await.map_err(|_| PaymentError::Stopping)?
    }

    /// Signs new params only if the earlier ones can never open. Until then, the same params are offered again.
    async fn resume_opening(&self, opening: Opening, nonce: Bytes) -> Result<Id, PaymentError> {
        self.ready().await;
        let Some(earlier) = self.0.store.read::<Params>(&opening_key(&nonce))? else {
            return self.offer(opening, nonce, None).await;
        };
        let id = channel_id(&earlier);
        let (mut position, mut handles) = (self.0.replica.position(), self.opened());
        let has_expired = loop {
            let has_expired = self.0.replica.read(|state| has_ended(state, &id, &earlier))?;
            if !self.0.replica.events_about(&id, 0, 1)?.is_empty() {
                return Ok(id);
            }
            // The record exists until the earlier attempt has opened the payment channel or withdrawn the offer.
            if self.handle(&id).is_err() {
                break has_expired;
            }
            tokio::select! {
                changed = position.changed() => changed.map_err(|_| PaymentError::Stopping)?,
                _ = handles.changed() => {}
            }
        };
        if has_expired {
            return self.offer(opening, nonce, None).await;
        }
        let offered = self.offer(opening, nonce, Some(earlier)).await;
        offered.map_err(|error| PaymentError::Unresolved(error.to_string()))
    }

    async fn offer(
        &self,
        opening: Opening,
        nonce: Bytes,
        earlier: Option<Params>,
    ) -> Result<Id, PaymentError> {
        self.ready().await;
        let partner = self.partner(&opening.partner)?;
        check_guards(&[self], partner).await?;
        let params = earlier.map_or_else(|| self.params(&opening, partner, nonce), Ok)?;
        self.check_window(&params)?;
        self.validate_window(&params).map_err(PaymentError::Window)?;
        self.check_deposits(&params).await?;
        self.check_partners_guards(partner).await?;
        let id = channel_id(&params);
        let body = Bytes::from(params.encode_to_vec());
        let leader = self.sign_open(&body, &self.current().await?);
        let record = Record {
            params: Some(params.clone()),
            part: Part::Leader.into(),
            partner: opening.partner,
            ..Record::default()
        };
        // Store the record before sending the offer, because the partner may submit both signatures at any time.
        self.write(&id, &record).await?;
        self.add(record);
        let (response, responded) = oneshot::channel();
        self.0.offers.lock().insert(id.clone(), response);
        let offer = Offer {
            params: Some(params),
            signature: leader.clone(),
        };
        self.send_to(partner, &id, pair_message::Kind::Offer(Box::new(offer)));
        let response = timeout(RESPONSE_TIMEOUT, responded).await;
        self.0.offers.lock().remove(&id);
        match response {
            Ok(Ok(Ok(follower))) => {
                let signed = Signed {
                    body,
                    leader,
                    follower,
                };
                let opened = self.submit_open(&id, signed).await;
                if let Err(PaymentError::Refused(code)) = &opened {
                    self.withdraw(
                        partner,
                        &id,
                        &format!("the ordering channel rejected the request to open the payment channel with code {code}"),
                    )
                    .await;
                }
                opened.map(|()| id)
            }
            Ok(Ok(Err(reason))) => {
                self.send_command(&id, Command::Gone).await;
                Err(PaymentError::Declined(reason))
            }
            _ => {
                let reason = "timed out waiting for a response";
                self.withdraw(partner, &id, reason).await;
                Err(PaymentError::Declined(reason.to_owned()))
            }
        }
    }

    fn sign_open(&self, params: &Bytes, _current: &Current) -> Bytes {
        self.0.key.sign(OPEN, self.0.replica.channel(), params)
    }

    async fn submit_open(&self, id: &Id, params: Signed) -> Result<(), PaymentError> {
        let open = Open { params: Some(params) };
        let message = SettlementMessage {
            kind: Some(settlement_message::Kind::Open(open)),
        };
        match self
            .0
            .submitter
            .submit(&submission_key(id), settlement::NAME, &message)
            .await?
        {
            Code::Ok | Code::Same => Ok(()),
            code => Err(PaymentError::Refused(code)),
        }
    }

    /// Removes a payment channel that will not open, and asks the partner to do the same.
    async fn withdraw(&self, partner: Account, id: &Id, reason: &str) {
        self.send_command(id, Command::Gone).await;
        let reason = reason.to_owned();
        self.send_to(partner, id, decline(reason));
    }

    /// Removes payment channels that were offered before a restart and will not open.
    pub(super) fn forget_offers(&self) {
        for id in self.ids() {
            let Ok(handle) = self.handle(&id) else {
                continue;
            };
            let is_offered = is_own_offer(&handle.family.borrow()) && !handle.is_open.load(Ordering::Relaxed);
            if !is_offered || !matches!(self.in_state(&id), Ok(None)) {
                continue;
            }
            let payments = self.clone();
            self.0.task_group.spawn(async move {
                payments.0.submitter.wait_for_all(&submission_key(&id)).await;
                if matches!(payments.in_state(&id), Ok(None)) {
                    let reason = "the offering agent was restarted";
                    payments.withdraw(handle.partner, &id, reason).await;
                }
            });
        }
    }

    /// Handles a partner that declines a payment channel or has no record of it. If the partner later opens the channel
    /// anyway, this agent closes the channel. No funds are lost, because payments take effect only once the channel is
    /// open. An accepted offer is kept until its opening deadline, because the partner has both signatures. Without the
    /// record, it could exceed the limits, or make this agent's records look restored.
    pub(super) fn declined(&self, from: Account, id: &Id, reason: String) {
        if self.0.offers.lock().contains_key(id) {
            return self.on_response(from, id, Err(reason));
        }
        if let Ok(handle) = self.handle(id)
            && handle.partner == from
            && handle.family.borrow().part == Part::Leader
            && matches!(self.in_state(id), Ok(None))
        {
            // If the queue is full, the partner repeats the decline on the next connection.
            let _ = handle.commands.try_send(Command::Gone);
        }
    }

    fn params(&self, opening: &Opening, partner: Account, nonce: Bytes) -> Result<Params, PaymentError> {
        let setup = self.0.replica.read(setup::current)?;
        if !setup.assets.iter().any(|asset| asset.name == opening.asset) {
            let name = opening.asset.clone();
            return Err(PaymentError::NoAsset { name });
        }
        let now = self.0.replica.position().borrow().beat;
        Ok(Params {
            channel: Bytes::copy_from_slice(&self.0.replica.channel().0),
            leader: self.0.key.account().to_bytes(),
            follower: partner.to_bytes(),
            assets: vec![opening.asset.clone()],
            first: Some(Balances {
                leader: vec![opening.own],
                follower: vec![opening.theirs],
            }),
            window: beats(&setup, opening.window),
            open_until: now + beats(&setup, OPEN_TIME),
            nonce,
            app: None,
        })
    }

    /// Responds to another member's offer. Does not wait for the disk, so that other members' messages are not delayed.
    pub(super) fn offered(&self, from: Account, offer: Offer) {
        let params = offer.params.unwrap_or_default();
        let id = channel_id(&params);
        if self.0.accepting.lock().contains_key(&id) {
            return; // a response is already in flight
        }
        let body = Bytes::from(params.encode_to_vec());
        let is_repeated = self.handle(&id).is_ok();
        let organisation = self.0.links.organisation(from);
        let current = self.gate().check();
        let current = current.map_err(|why| {
            format!("the agent is not accepting offers at the moment: {why}; try again later")
        });
        let signed = current.and_then(|current| {
            self.validate_offer(from, &organisation, &params, &body, &offer.signature)?;
            if !is_repeated {
                self.claim_offered(&id, &params)?;
            }
            Ok(self.sign_open(&body, &current))
        });
        let follower = match signed {
            Ok(signature) => signature,
            Err(reason) => return self.send_to(from, &id, decline(reason)),
        };
        let accept = pair_message::Kind::Accept(Accept { signature: follower });
        // A repeated offer must not reset a payment channel that is in use.
        if is_repeated {
            return self.send_to(from, &id, accept);
        }
        let record = Record {
            params: Some(params),
            part: Part::Follower.into(),
            partner: self.name_of(from),
            organisation,
            ..Record::default()
        };
        self.0.accepting.lock().insert(id.clone(), record.clone());
        let payments = self.clone();
        self.0.task_group.spawn(async move {
            let guarded = check_guards(&[&payments], from).await;
            let _adding = payments.0.adding.read().await;
            let written = match guarded {
                Ok(()) => payments
                    .store_if_new(&id, record)
                    .await
                    .map_err(PaymentError::from),
                Err(error) => Err(error),
            };
            if written.is_err() {
                payments.0.guards.own.set_reserved(&id, false);
            }
            payments.0.accepting.lock().remove(&id);
            match written {
                Ok(_) => payments.send_to(from, &id, accept),
                Err(error @ PaymentError::TooFewGuards) => {
                    payments.send_to(from, &id, decline(error.to_string()));
                }
                Err(error) => tracing::error!("{error}"),
            }
        });
    }

    /// Reserves an offered ID unless it is in use. All protocols sign the same bytes, so a new record at version 0
    /// would let the partner replace the existing states with a final one.
    fn claim_offered(&self, id: &Id, params: &Params) -> Result<(), String> {
        let status = self.0.replica.read(|state| {
            let exists = payment_channel(state, id).is_some() || is_closed(state, id);
            (exists, has_ended(state, id, params))
        });
        let (exists, is_over) = status.map_err(|error| error.to_string())?;
        // The ordering channel forgets a paid-out ID after its opening deadline.
        if is_over && !exists {
            return Err("the opening deadline of the offer has passed; make a new offer".to_owned());
        }
        if exists || !self.reserve(id) {
            return Err(ID_IN_USE.to_owned());
        }
        Ok(())
    }

    /// Checks an offer. The error is the reason to decline.
    fn validate_offer(
        &self,
        from: Account,
        organisation: &str,
        params: &Params,
        body: &Bytes,
        signature: &Bytes,
    ) -> Result<(), String> {
        let own = self.0.key.account();
        let channel = self.0.replica.channel();
        let is_between_us =
            params.account(Part::Leader) == Some(from) && params.account(Part::Follower) == Some(own);
        let is_supported = params.app.is_none() && body.len() <= PARAMS_BYTES_MAX;
        if !is_between_us || !params.is_well_formed(channel) || !is_supported {
            return Err("the terms are invalid for a payment channel between these two members".to_owned());
        }
        let claim = Claim::new(OPEN, channel, from, body, signature);
        if !claim.is_some_and(|claim| claim.verify()) {
            return Err("the signature on the terms is invalid".to_owned());
        }
        self.validate_times(params)?;
        self.check_window(params).map_err(|error| error.to_string())?;
        self.validate_window(params)?;
        self.validate_limits(from, organisation, params)?;
        let first = params.first.clone().unwrap_or_default();
        for (name, amount) in std::iter::zip(&params.assets, &first.follower) {
            let allowed = self.0.terms.accept.get(name).copied().unwrap_or(0);
            if *amount > allowed {
                return Err(format!(
                    "the partner's agent deposits at most {allowed} {name} automatically, but {amount} was requested"
                ));
            }
            let balance = self.0.replica.read(|state| asset::balance(state, own, name));
            if balance.map_err(|error| error.to_string())? < *amount {
                return Err(format!(
                    "the member's available balance is less than {amount} {name}"
                ));
            }
        }
        Ok(())
    }

    /// Limits how far away the opening deadline may be, because signed terms are stored until they expire.
    fn validate_times(&self, params: &Params) -> Result<(), String> {
        let horizon = self.0.replica.read(|state| {
            let setup = setup::current(state);
            clock::beat(state) + beats(&setup, MAX_OPEN_PERIOD)
        });
        if params.open_until > horizon.map_err(|error| error.to_string())? {
            return Err(
                "the deadline for opening the payment channel must be at most 20 minutes in the future"
                    .to_owned(),
            );
        }
        Ok(())
    }

    pub(super) fn on_response(&self, from: Account, id: &Id, response: Result<Bytes, String>) {
        if self.handle(id).is_ok_and(|handle| handle.partner == from)
            && let Some(offer) = self.0.offers.lock().remove(id)
        {
            let _ = offer.send(response);
        }
    }

    /// Returns the payment channel's entry on the ordering channel, if it is open there.
    pub(super) fn in_state(&self, id: &Id) -> Result<Option<PaymentChannel>, StoreError> {
        self.0.replica.read(|state| payment_channel(state, id))
    }

    pub(super) fn send_to(&self, to: Account, id: &Id, kind: pair_message::Kind) {
        let message = PairMessage {
            id: id.clone(),
            kind: Some(kind),
            ..PairMessage::default()
        };
        self.0.links.send(to, vec![message]);
    }

    pub(super) async fn write(&self, id: &Id, record: &Record) -> Result<(), StoreError> {
        let mut writes = Writes::from([(record_key(id), Some(record.encode_to_vec()))]);
        note_opening(
            record.part(),
            &record.params.clone().unwrap_or_default(),
            &mut writes,
        );
        self.0.store.write(writes).await
    }
}

pub(super) fn decline(reason: String) -> pair_message::Kind {
    pair_message::Kind::Decline(Decline {
        reason,
        lacks_guards: false,
    })
}

/// Returns whether this member offered the payment channel and has not signed any state of it. A leader signs states
/// only after the opening.
fn is_own_offer(family: &Family) -> bool {
    family.part == Part::Leader && !family.has_signed_state()
}

/// Returns the submitter's key for the message that opens a payment channel.
fn submission_key(id: &Id) -> Vec<u8> {
    [b"open/", &id[..]].concat()
}
