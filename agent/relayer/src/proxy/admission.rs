//! Verifies, signs and counts relays for all of a supplier's servers, whether or not they belong to
//! [`HttpProxy`](super::HttpProxy).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use arc_swap::ArcSwapOption;
use async_trait::async_trait;
use futures::StreamExt as _;
use futures::stream::unfold;
use services::wire::relay::{Relay, SessionHeader};
use services::{Account, AccountKey};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::pieces::{PausedResponse, PausedResponses};
use super::{RelayCounts, WAITING_MAX};
use crate::asset::Amount;
use crate::channel::Channel;
use crate::contracts::{RelayerProxy, RelaysObservable, StartStop};
use crate::error::RelayError;
use crate::meter::{MeteredSession, RelayMeter, Reservation};
use crate::piece::Piece;
use crate::relay::{self, Hash, PayloadHash, RelayRequest, RelayResponse};
use crate::web::body::Fault;

pub(super) const OTHER_PAYLOAD: RelayError =
    RelayError::Signature("the request payload is incomplete or does not match the signature");

const NO_REST: RelayError = RelayError::Piece(
    "the rest of this response is no longer available; next: request the whole response again",
);

/// Admits requests to the services of one account. Acts as the entire proxy for a supplier that runs its own servers.
pub struct Admission {
    channel: Arc<dyn Channel>,
    key: AccountKey,
    account: Account,
    meter: RelayMeter,
    /// The minimum price of each service.
    prices: BTreeMap<String, Amount>,
    waiting_max: usize,
    /// The current stream of served relays.
    served: ArcSwapOption<mpsc::Sender<Arc<Relay>>>,
    pub(super) counts: RelayCounts,
    paused: PausedResponses,
}

/// A request that is being served. If it is dropped, nothing is claimed for it, and it can be sent again. A request that
/// is still in flight when its session's grace period ends is claimed.
pub struct AdmittedRequest {
    admission: Arc<Admission>,
    session: Arc<MeteredSession>,
    pub(super) request: RelayRequest,
    /// Whether the application has received part of the response and the back end has not failed. If this flag is set,
    /// the request is counted even if it is dropped.
    has_started: Arc<AtomicBool>,
    /// The piece size, or `None` if the response is billed as a whole.
    pub(super) piece: Option<Piece>,
}

impl AdmittedRequest {
    /// Returns the session that pays for the request, including its service and price.
    pub fn session(&self) -> &SessionHeader {
        &self.session.header
    }

    /// Signs the response. The application rejects unsigned responses.
    pub fn sign(&self, payload_hash: &Hash) -> RelayResponse {
        let mut response = RelayResponse::new(&self.request.hash(), payload_hash);
        response.sign(&self.admission.key, self.admission.channel.tag());
        response
    }

    /// Counts the request so that it is claimed. Call this after the response has been sent.
    pub fn count(self, response: &RelayResponse) {
        self.claim(response);
    }

    /// Returns the flag to set once the application has received part of the response.
    pub(super) fn has_started(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.has_started)
    }

    /// Takes the remainder of the response to request `before`, provided that this request's signed payload asks for
    /// that remainder.
    pub(super) fn take_rest(&self, before: u64) -> Result<PausedResponse, RelayError> {
        let request = &self.request.request;
        if request.payload_hash != PayloadHash::of_next_piece(before).end()[..] {
            return Err(OTHER_PAYLOAD);
        }
        self.admission
            .paused
            .take(&request.session, before)
            .ok_or(NO_REST)
    }

    /// Stores the remainder of the response until it is requested.
    pub(super) fn store_remainder(&self, rest: PausedResponse) -> Result<(), Fault> {
        self.admission.paused.insert(&self.request.request, rest)
    }

    fn claim(&self, response: &RelayResponse) {
        if let Some(count) = self.session.take_in_flight(self.request.request.number) {
            count(response);
        }
    }
}

impl Drop for AdmittedRequest {
    fn drop(&mut self) {
        if self.has_started.load(Ordering::Relaxed) {
            self.claim(&RelayResponse::default());
        } else if self.session.take_in_flight(self.request.request.number).is_some() {
            self.admission.counts.failed.inc();
        }
    }
}

impl Admission {
    /// Creates an `Admission` for the services in `prices`, which maps each service to its minimum price. Responses are
    /// signed with `key`. The sessions manager must use the same `meter`.
    pub fn new(
        channel: Arc<dyn Channel>,
        key: AccountKey,
        meter: RelayMeter,
        prices: BTreeMap<String, Amount>,
    ) -> Self {
        Self {
            channel,
            account: key.account(),
            key,
            meter,
            prices,
            waiting_max: WAITING_MAX,
            served: ArcSwapOption::empty(),
            counts: RelayCounts::default(),
            paused: PausedResponses::default(),
        }
    }

    pub(super) fn with_limits(self, waiting_max: usize, counts: RelayCounts) -> Self {
        Self {
            waiting_max,
            counts,
            ..self
        }
    }

    /// Validates a request and reserves its number. Signature verification is the slowest check, so it runs last before
    /// the reservation.
    pub(super) fn check(
        &self,
        request: &RelayRequest,
    ) -> Result<(Arc<MeteredSession>, Reservation), RelayError> {
        let asked = &request.request;
        let session = self.meter.session(&asked.session)?;
        if asked.supplier != self.account.0[..] {
            return Err(RelayError::NotSupplier);
        }
        let header = &session.header;
        let Some(lowest) = self.prices.get(&header.service) else {
            return Err(RelayError::Unpriced {
                service: header.service.clone(),
                asset: header.asset.clone(),
                price: header.price,
            });
        };
        if header.asset != lowest.asset || header.price < lowest.value {
            return Err(RelayError::Service {
                service: header.service.clone(),
                price: header.price,
            });
        }
        // An oversized leaf cannot be proven, which would forfeit the bond.
        if asked.payload_hash.len() != size_of::<Hash>() {
            return Err(RelayError::Signature("the payload hash is not a SHA-256 hash"));
        }
        if request
            .payload_hash
            .is_some_and(|payload_hash| asked.payload_hash != payload_hash[..])
        {
            return Err(RelayError::Signature(
                "the request payload does not match the signature",
            ));
        }
        if !request.is_signed_by(session.application, self.channel.tag()) {
            return Err(RelayError::Signature(
                "the request is not signed by the session's application",
            ));
        }
        let reservation = self.meter.count(&session, asked.number)?;
        Ok((session, reservation))
    }

    /// Validates a request and reserves the resources for its claim.
    pub fn admit(self: &Arc<Self>, request: RelayRequest) -> Result<AdmittedRequest, RelayError> {
        self.admit_for(None, request)
    }

    /// Like [`admit`](Self::admit), but if `service` is given, admits only requests in sessions of that service.
    pub(super) fn admit_for(
        self: &Arc<Self>,
        service: Option<&str>,
        request: RelayRequest,
    ) -> Result<AdmittedRequest, RelayError> {
        let sender = self.served.load_full().ok_or(RelayError::Busy)?;
        // Reserve a queue slot now, so that the response never waits for the miner.
        let permit = mpsc::Sender::clone(&sender).try_reserve_owned();
        let permit = permit.map_err(|_| RelayError::Busy)?;
        let (session, reservation) = self.check(&request)?;
        if service.is_some_and(|service| service != session.header.service) {
            return Err(RelayError::Service {
                service: session.header.service.clone(),
                price: session.header.price,
            });
        }
        let piece = self.meter.piece(&session)?;
        let signed = request.clone();
        let served = self.counts.served.clone();
        let count = move |response: &RelayResponse| {
            reservation.commit();
            served.inc();
            permit.send(Arc::new(relay::relay(&signed, response)));
        };
        session.add_in_flight(request.request.number, Box::new(count));
        Ok(AdmittedRequest {
            admission: Arc::clone(self),
            piece,
            session,
            request,
            has_started: Arc::default(),
        })
    }

    /// Ends the stream of served relays.
    pub(super) fn end(&self) {
        self.served.store(None);
    }
}

#[async_trait]
impl StartStop for Admission {
    async fn start(&self, _ct: CancellationToken) -> Result<(), RelayError> {
        Ok(())
    }

    /// Refuses further requests.
    async fn stop(&self, _ct: CancellationToken) -> Result<(), RelayError> {
        self.end();
        Ok(())
    }
}

impl RelayerProxy for Admission {
    fn served_relays(&self) -> RelaysObservable {
        let (sender, relays) = mpsc::channel(self.waiting_max);
        self.served.store(Some(Arc::new(sender)));
        let relays = unfold(relays, |mut relays| async move {
            let relay = relays.recv().await?;
            Some((relay, relays))
        });
        RelaysObservable(relays.boxed())
    }
}
