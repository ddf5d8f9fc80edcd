//! A web console and JSON API for Ordain and Fabric channels.
//!
//! ```text
//! browser ──> guard ──> routes ──> view ──> Source ──Deliver──> orderers or peers
//!               │                   └─────> TransactionIndex
//!               └──> page                        ▲
//!                          live: newest block ───┘ events
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `source` | fetches blocks from the first node that has them, and caches them |
//! | `live`, `events` | follow the newest block, fill the index, and notify browsers |
//! | `quorum` | checks whether the channel can order |
//! | `credentials` | reloads certificates that were replaced |
//! | `app`, `channels` | the state of one channel, and the open channels |
//! | `view` | the JSON responses |
//! | `routes` | the API |
//! | `guard` | access control: token, cookie, `Host` and `Origin` |
//! | `page` | the embedded web page |
//!
//! The console is read-only. It treats all data from a channel as untrusted text of limited size.
//! The user guide, with all routes, is `docs/operating/console.md`.

// Modules with submodules use NAME/mod.rs.
#![warn(clippy::self_named_module_files)]
#![warn(missing_docs)]

mod app;
mod channels;
mod credentials;
mod events;
mod guard;
mod live;
mod page;
mod quorum;
mod refusal;
mod routes;
mod source;
#[cfg(test)]
mod tests;
mod view;

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use http_server::http1;
use http_server::tls::{Acceptor, Bounds, Incoming, TlsError, bind};
use sdk::connection_file::ConnectionFileError;
use sdk::deliver::DeliverService;
use sdk::{ConnectionFile, HostPort};
use settings::{Listen, ServerTls};
use tokio_util::sync::CancellationToken;

use app::App;
use channels::Channels;
use guard::Guard;
use source::Source;

pub use credentials::{Listeners, LoadListeners};
pub use view::envelope::validation_code;

/// Maximum number of connections, enough for a few dozen browsers. Each uses up to six.
const CONNECTIONS_MAX: usize = 256;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Console options.
#[derive(Debug)]
pub struct Options {
    /// Channel, identity, and the nodes that blocks are read from.
    pub connection: ConnectionFile,
    /// Whether to use the orderer or the peer Deliver service on these nodes.
    pub service: DeliverService,
    /// Whether to ignore the orderers that only the channel config lists.
    pub is_pinned: bool,
    /// Prepares the orderers' listeners. It is called again when the certificates have changed.
    pub load_listeners: LoadListeners,
    /// The address on which to serve the console.
    pub listen: Listen,
    /// TLS settings, required unless the listen address is a loopback address.
    pub tls: Option<ServerTls>,
    /// Additional host names that browsers may use, such as that of a reverse proxy.
    pub names: Vec<String>,
    /// The folder for the transaction index, which is rebuilt if lost.
    pub cache: PathBuf,
}

/// An error starting the console.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The connection file, or a file that it names, is invalid.
    #[error(transparent)]
    Connection(#[from] ConnectionFileError),
    /// The address is not a loopback address, so without TLS the page and its cookie could be intercepted.
    #[error("cannot listen on {listen} without TLS, because the address is reachable from other machines")]
    NeedsTls {
        /// The address to listen on.
        listen: Listen,
    },
    /// The certificate or key is unusable.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The address cannot be used.
    #[error("cannot listen on {listen}: {source}")]
    Listen {
        /// The address.
        listen: Listen,
        /// The underlying I/O error.
        source: io::Error,
    },
}

/// A console with an open listener.
#[derive(Debug)]
pub struct Console {
    channels: Arc<Channels>,
    guard: Arc<Guard>,
    incoming: Incoming,
    link: String,
}

impl Console {
    /// Reads all files and starts listening, without connecting to any node.
    pub async fn open(options: Options) -> Result<Self, Error> {
        let Options {
            connection,
            service,
            is_pinned,
            load_listeners,
            listen,
            tls,
            names,
            cache,
        } = options;
        if tls.is_none() && !listen.is_loopback() {
            return Err(Error::NeedsTls { listen });
        }
        let source = Source::new(&connection, service, is_pinned)?;
        let acceptor = Acceptor::for_http(tls.as_ref(), HANDSHAKE_TIMEOUT)?;
        let bounds = Bounds {
            connections: CONNECTIONS_MAX,
            ..Bounds::default()
        };
        let bound = bind(&listen).await;
        let bound = bound.and_then(|listener| Incoming::bounded(listener, acceptor, bounds));
        let incoming = bound.map_err(|source| Error::Listen {
            listen: listen.clone(),
            source,
        })?;
        let port = incoming.local_addr().port();
        let token = guard::new_token();
        let guard = Guard::new(&token, port, tls.is_some(), &listen.host, names);
        let scheme = if tls.is_some() { "https" } else { "http" };
        let host = Some(listen.host.as_str()).filter(|host| !host.is_empty());
        let address = HostPort(host.unwrap_or("localhost"), port);
        let link = format!("{scheme}://{address}/?token={token}");
        Ok(Self {
            channels: Arc::new(Channels::new(App::new(source, load_listeners), connection, cache)),
            guard: Arc::new(guard),
            incoming,
            link,
        })
    }

    /// The link to open, with its token.
    pub fn link(&self) -> &str {
        &self.link
    }

    /// Returns the address on which the console is served.
    pub fn address(&self) -> SocketAddr {
        self.incoming.local_addr()
    }

    /// Serves until the runtime shuts down.
    pub async fn run(self) {
        let following = live::run(Arc::clone(&self.channels.default), self.channels.cache.clone());
        let router = routes::router(self.channels, self.guard);
        let serving = http1::serve(self.incoming, router, CancellationToken::new());
        tokio::select! {
            () = serving => {}
            () = following => {}
        }
    }
}
