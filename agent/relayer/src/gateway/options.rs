//! Gateway settings.

use std::time::Duration;

use rustls::pki_types::CertificateDer;
use services::Account;

use crate::web::calls::Timeouts;
use crate::web::reach::AllowedTargets;

/// The assets that the operator specified for a gateway's amounts. `None` means the first asset seen for the service
/// ([`asset`](crate::asset)).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GatewayAssets {
    /// The only asset in which the gateway pays. [`GatewaySettings::price_max`] is denominated in this asset.
    pub payment: Option<String>,
    /// The asset in which [`GatewaySettings::challenge_above`] is denominated. Every claim in another asset is
    /// challenged.
    pub challenge: Option<String>,
}

/// Gateway settings for one service and one account.
#[derive(Clone, Debug, PartialEq)]
pub struct GatewaySettings {
    pub service: String,
    /// Allowed suppliers. If empty, all are allowed.
    pub suppliers: Vec<Account>,
    /// Maximum number of suppliers per session. Each gets an equal share of the free stake.
    pub suppliers_max: usize,
    /// Maximum price per request.
    pub price_max: Option<u64>,
    /// Maximum number of paid pieces per response. Each costs the price of a request.
    pub pieces_max: u64,
    /// Additional accounts that may challenge claims.
    pub challengers: Vec<Account>,
    /// Claims above this amount are always challenged. Smaller claims are challenged only if they count more requests
    /// than were signed.
    pub challenge_above: Option<u64>,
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
    /// Returns the default settings for a service, with no price limit.
    pub fn new(service: &str) -> Self {
        Self {
            service: service.to_owned(),
            suppliers: Vec::new(),
            suppliers_max: 4,
            price_max: None,
            pieces_max: 100,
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
