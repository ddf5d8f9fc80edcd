//! Accepts TLS connections, with a configuration that can be replaced at runtime.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use ordain_tls::ShiftedClock;
use ordain_tls::authorities::OrganisationCas;
use ordain_tls::expiry::{ExpiringCertificate, Role};
use ordain_tls::fault::connection_fault;
use parking_lot::Mutex;
use rustls::server::NoServerSessionStorage;
use rustls::time_provider::TimeProvider as _;
use rustls::{ConfigBuilder, ServerConfig, Side, WantsVerifier};
use settings::ServerTls;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::TlsError;
use super::clients::{ClientCertificates, Verifier};
use super::connection::Connection;
use super::own_pair::OwnPair;
use super::roots::{self, Roots};

const HTTP_1: &[u8] = b"http/1.1";

/// The name, TLS state and handshake timeout of each [registered](Acceptor::register) acceptor.
static REGISTERED: Mutex<Vec<(&str, Weak<Tls>, Duration)>> = Mutex::new(Vec::new());

/// Turns TCP connections into [`Connection`]s, with or without TLS. Clones share the configuration.
#[derive(Clone)]
pub struct Acceptor {
    /// `None` for plaintext.
    tls: Option<Arc<Tls>>,
    handshake_timeout: Duration,
}

struct Tls {
    settings: ServerTls,
    clients: ClientCertificates,
    /// The protocol for ALPN.
    protocol: &'static [u8],
    pair: Arc<OwnPair>,
    /// The CAs for client certificates. This lock also serializes configuration changes.
    roots: Mutex<Roots>,
    /// Settings shared by all TLS configurations.
    base_config: ConfigBuilder<ServerConfig, WantsVerifier>,
    /// The configuration for new connections.
    current: ArcSwap<ServerConfig>,
    /// `None` unless the acceptor identifies organisations.
    organisations: ArcSwapOption<OrganisationCas>,
}

#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The client took longer than `General.ConnectionTimeout`.
    #[error("TLS handshake timed out after {0:?}")]
    TooSlow(Duration),
    #[error("{}", connection_fault(.0, Side::Client))]
    Failed(std::io::Error),
}

impl Acceptor {
    /// Creates an acceptor for a gRPC listener, which verifies client certificates if they are required and otherwise
    /// accepts any. Uses plaintext without `tls`.
    pub fn for_grpc(tls: Option<&ServerTls>, handshake_timeout: Duration) -> Result<Self, TlsError> {
        let pair = tls.map(OwnPair::for_listener).transpose()?;
        Self::for_grpc_showing(tls.zip(pair.map(Arc::new)), handshake_timeout)
    }

    /// Like [`for_grpc`](Self::for_grpc), with a certificate that may be shared with other users.
    pub fn for_grpc_showing(
        tls: Option<(&ServerTls, Arc<OwnPair>)>,
        handshake_timeout: Duration,
    ) -> Result<Self, TlsError> {
        let unverified = ClientCertificates::Unverified;
        Self::new(tls, unverified, b"h2", handshake_timeout)
    }

    /// Creates an acceptor for an HTTP listener (admin, operations), which verifies client certificates. They are
    /// optional unless required by the settings. Uses plaintext without `tls`.
    pub fn for_http(tls: Option<&ServerTls>, handshake_timeout: Duration) -> Result<Self, TlsError> {
        if tls.is_some_and(|tls| tls.client_auth_required && tls.client_root_cas.is_empty()) {
            return Err(TlsError::NoClientRoots);
        }
        let pair = tls.map(OwnPair::for_listener).transpose()?;
        let if_shown = ClientCertificates::VerifiedIfShown;
        Self::new(tls.zip(pair.map(Arc::new)), if_shown, HTTP_1, handshake_timeout)
    }

    fn new(
        tls: Option<(&ServerTls, Arc<OwnPair>)>,
        not_required: ClientCertificates,
        protocol: &'static [u8],
        handshake_timeout: Duration,
    ) -> Result<Self, TlsError> {
        let tls = tls.map(|(settings, pair)| {
            let clients = if settings.client_auth_required {
                ClientCertificates::Required
            } else {
                not_required
            };
            Tls::new(settings.clone(), pair, clients, protocol).map(Arc::new)
        });
        Ok(Self {
            tls: tls.transpose()?,
            handshake_timeout,
        })
    }

    /// Sets [`Peer::organisation`](super::Peer::organisation), at the cost of one more verification per connection.
    #[must_use]
    pub fn identifying_organisations(self) -> Self {
        if let Some(tls) = &self.tls {
            let roots = tls.roots.lock();
            tls.organisations.store(Some(Arc::new(roots.organisations())));
        }
        self
    }

    /// Reloads the TLS files. Only new connections are affected.
    ///
    /// The configuration is unchanged on error.
    pub fn reload(&self) -> Result<(), TlsError> {
        match &self.tls {
            Some(tls) => tls.reload(),
            None => Ok(()),
        }
    }

    /// Replaces the client CAs from channel configs. The CAs from files are kept.
    pub fn set_channel_roots(&self, roots: OrganisationCas) {
        if let Some(tls) = &self.tls {
            let mut held = tls.roots.lock();
            held.from_channels = roots;
            tls.verify_against(&held);
        }
    }

    /// Lets a program whose libraries open their own listeners reload this acceptor and list its certificates.
    pub fn register(&self, listener: &'static str) {
        let mut all = REGISTERED.lock();
        all.retain(|(_, tls, _)| tls.strong_count() > 0);
        all.extend(
            self.tls
                .iter()
                .map(|tls| (listener, Arc::downgrade(tls), self.handshake_timeout)),
        );
    }

    /// Returns the registered TLS acceptors that are still in use, with their names.
    pub fn registered() -> Vec<(&'static str, Self)> {
        let all = REGISTERED.lock().clone().into_iter();
        all.filter_map(|(name, tls, handshake_timeout)| {
            let tls = Some(tls.upgrade()?);
            Some((
                name,
                Self {
                    tls,
                    handshake_timeout,
                },
            ))
        })
        .collect()
    }

    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }

    /// Lists the certificate, its chain and the client CAs from the settings, as new connections use them.
    pub fn certificates(&self, listener: &'static str) -> Vec<ExpiringCertificate> {
        let Some(tls) = &self.tls else {
            return Vec::new();
        };
        let mut all = tls.pair.certificates(Role::Server(listener));
        let roots = tls.roots.lock();
        let clients: Vec<_> = roots.clients().filter(|_| tls.protocol == HTTP_1).collect();
        for mut listed in roots.certificates(&tls.settings.client_root_cas) {
            if clients.iter().any(|client| client.subject() == listed.subject) {
                listed.role = Role::Admin;
            }
            all.push(listed);
        }
        all
    }

    pub async fn accept(&self, stream: TcpStream) -> Result<Connection, HandshakeError> {
        let Some(tls) = &self.tls else {
            return Connection::plain(stream).map_err(HandshakeError::Failed);
        };
        let handshake = TlsAcceptor::from(tls.current.load_full()).accept(stream);
        match tokio::time::timeout(self.handshake_timeout, handshake).await {
            Ok(Ok(stream)) => {
                let organisation = tls.organisation(&stream);
                Connection::tls(stream, tls.clients, organisation).map_err(HandshakeError::Failed)
            }
            Ok(Err(error)) => Err(HandshakeError::Failed(error)),
            Err(_) => Err(HandshakeError::TooSlow(self.handshake_timeout)),
        }
    }
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clients = self.tls.as_ref().map(|tls| tls.clients);
        f.debug_struct("Acceptor")
            .field("clients", &clients)
            .finish_non_exhaustive()
    }
}

impl Tls {
    fn new(
        settings: ServerTls,
        pair: Arc<OwnPair>,
        clients: ClientCertificates,
        protocol: &'static [u8],
    ) -> Result<Self, TlsError> {
        let provider = ordain_tls::provider();
        let clock = Arc::new(ShiftedClock(settings.handshake_time_shift));
        let base_config = ServerConfig::builder_with_details(provider, clock)
            .with_safe_default_protocol_versions()
            .map_err(TlsError::Library)?;
        let roots = Roots::from_files(&settings.client_root_cas)?;
        let first = config(base_config.clone(), &pair, clients, &roots, protocol);
        Ok(Self {
            settings,
            clients,
            protocol,
            pair,
            roots: Mutex::new(roots),
            base_config,
            current: ArcSwap::from_pointee(first),
            organisations: ArcSwapOption::empty(),
        })
    }

    fn reload(&self) -> Result<(), TlsError> {
        let mut held = self.roots.lock();
        let of_files = roots::read(&self.settings.client_root_cas)?;
        self.pair.renew()?;
        held.from_settings = of_files;
        self.verify_against(&held);
        Ok(())
    }

    fn verify_against(&self, roots: &Roots) {
        if self.organisations.load().is_some() {
            self.organisations.store(Some(Arc::new(roots.organisations())));
        }
        let next = config(
            self.base_config.clone(),
            &self.pair,
            self.clients,
            roots,
            self.protocol,
        );
        self.current.store(Arc::new(next));
    }

    fn organisation(&self, stream: &TlsStream<TcpStream>) -> Option<[u8; 32]> {
        let organisations = self.organisations.load_full()?;
        let chain = stream.get_ref().1.peer_certificates()?;
        let now = ShiftedClock(self.settings.handshake_time_shift).current_time()?;
        Some(organisations.quota_key(chain, now))
    }
}

/// An expired certificate is still served, because clients with a time shift accept it.
fn config(
    base_config: ConfigBuilder<ServerConfig, WantsVerifier>,
    pair: &Arc<OwnPair>,
    clients: ClientCertificates,
    roots: &Roots,
    protocol: &'static [u8],
) -> ServerConfig {
    let mut verifier = Verifier::new(clients, roots);
    // A gRPC listener identifies a client by its whole certificate.
    if protocol == HTTP_1 {
        verifier = verifier.admitting_renewals(roots);
    }
    let mut config = base_config
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(Arc::clone(pair) as _);
    config.alpn_protocols = vec![protocol.to_vec()];
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config
}
