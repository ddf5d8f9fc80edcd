//! Gateway settings.

use std::time::Duration;

use rustls::pki_types::CertificateDer;
use services::Account;

use crate::asset::{Amount, MissingLimits, PriceLimit};
use crate::web::calls::Timeouts;
use crate::web::reach::AllowedTargets;

/// Gateway settings for one service and one account.
#[derive(Clone, Debug, PartialEq)]
pub struct GatewaySettings {
    pub service: String,
    /// Allowed suppliers. If empty, only the owner of the service is allowed.
    pub suppliers: Vec<Account>,
    /// Maximum number of suppliers per session. Each gets an equal share of the free stake.
    pub suppliers_max: usize,
    /// Maximum price per request, in the only asset in which the gateway pays.
    pub price_max: PriceLimit,
    /// Maximum number of paid pieces per response. Each costs the price of a request.
    pub pieces_max: u64,
    /// Additional accounts that may challenge claims.
    pub challengers: Vec<Account>,
    /// Claims above this amount or in another asset are always challenged. Other claims are challenged only if they
    /// count more requests than were signed.
    pub challenge_above: Option<Amount>,
    pub patience: Timeouts,
    /// How long a request may wait for a session.
    pub opening_time: Duration,
    /// Maximum size of a request body.
    pub body_bytes_max: usize,
    /// Additional root certificates for suppliers, in DER.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Whether the gateway may call suppliers at loopback addresses. This is a risk because any account can offer a
    /// service at any address.
    pub calls_loopback: bool,
    /// Host names of the gateway and of the web pages that may use it, in addition to its own address.
    pub hosts: Vec<String>,
}

impl GatewaySettings {
    /// Returns the default settings for a service. They buy nothing until [`price_max`](Self::price_max) is set.
    pub fn new(service: &str) -> Self {
        Self {
            service: service.to_owned(),
            suppliers: Vec::new(),
            suppliers_max: 4,
            price_max: Err(MissingLimits(vec![
                "`Relay.Gateway.HighestPrice: ASSET=AMOUNT`".to_owned(),
            ])),
            pieces_max: 1,
            challengers: Vec::new(),
            challenge_above: None,
            patience: Timeouts::default(),
            opening_time: Duration::from_secs(30),
            body_bytes_max: 4 << 20,
            trusted: Vec::new(),
            calls_loopback: false,
            hosts: Vec::new(),
        }
    }

    pub(super) fn reach(&self) -> AllowedTargets {
        if self.calls_loopback {
            AllowedTargets::Loopback
        } else {
            AllowedTargets::Networks
        }
    }
}
