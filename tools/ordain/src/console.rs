//! `ordain console`

use std::path::PathBuf;
use std::time::Duration;

use ordain_console::{Console, Listeners, Options};
use sdk::connection_file::ConnectionFile;
use sdk::deliver::DeliverService;
use settings::{Listen, ServerTls};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

use super::connect::ReadArgs;
use super::nodes::Nodes;
use super::{Failure, admin_tls, output};

/// Number of worker threads. There are few requests, but one of them may read a large block.
const THREADS: usize = 2;
/// Timeout for probing whether the admin listeners use TLS, which the connection file may not specify.
const ADMIN_PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Browse a channel in a web console.
///
/// Serves the console on this machine and prints its link. It reads from Ordain or Fabric orderers, or from Fabric
/// peers, which also report transaction validity. Any identity that may read the channel is sufficient. The console is
/// read-only.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain console -c ordain-quickstart/connection.json
  ordain console --peer peer0.org1.example.com:7051 --channel mychannel \\
      --msp user/msp --msp-id Org1MSP --ca tlsca.pem
  ordain console -c connection.json --listen 10.0.0.5:8420 \\
      --tls-cert console.crt --tls-key console.key")]
pub(super) struct Args {
    /// Local port of the console; 0 picks a free port.
    #[arg(long, value_name = "PORT", default_value_t = 0, conflicts_with = "listen")]
    port: u16,
    /// Address on which to serve the console to other machines; requires TLS.
    #[arg(long, value_name = "HOST:PORT", value_parser = listen)]
    listen: Option<Listen>,
    /// TLS certificate chain of the console (PEM).
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of the certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Additional host name under which browsers reach the console, such as a reverse proxy's; may be repeated.
    #[arg(long = "name", value_name = "HOST")]
    names: Vec<String>,
    /// Directory for the transaction index, which is rebuilt if missing [default: ordain in the user's cache directory].
    #[arg(long, value_name = "DIR")]
    cache: Option<PathBuf>,
    #[command(flatten)]
    read: ReadArgs,
}

fn listen(text: &str) -> Result<Listen, String> {
    Listen::parse(text).ok_or_else(|| "expected HOST:PORT, such as 10.0.0.5:8420".to_owned())
}

impl Args {
    /// Runs the console in its own runtime, so that large blocks do not delay other requests.
    pub(super) fn run(self) -> Result<(), Failure> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(THREADS)
            .enable_all()
            .build()
            .map_err(|error| Failure::new(format!("cannot start: {error}")))?;
        let outcome = runtime.block_on(self.serve());
        runtime.shutdown_background();
        outcome
    }

    async fn serve(self) -> Result<(), Failure> {
        let loopback = Listen {
            host: "127.0.0.1".to_owned(),
            port: self.port,
        };
        let tls = self.tls_cert.zip(self.tls_key);
        let (mut connection, service) = self.read.resolve()?;
        if service == DeliverService::Orderer {
            let admin_tls = timeout(ADMIN_PROBE_TIMEOUT, admin_tls::resolve(&connection, None)).await;
            connection.admin_tls = admin_tls.unwrap_or(Ok(None))?;
            // The console would start without the listeners, and hide this error.
            Nodes::from_file(&connection)?;
        }
        let channel = connection.channel.clone();
        let console = Console::open(Options {
            connection,
            service,
            is_pinned: crate::connect::is_pinned(),
            load_listeners: listeners,
            listen: self.listen.unwrap_or(loopback),
            tls: tls.map(|(certificate, private_key)| ServerTls {
                private_key,
                certificate,
                root_cas: Vec::new(),
                client_auth_required: false,
                client_root_cas: Vec::new(),
                handshake_time_shift: Duration::ZERO,
            }),
            names: self.names,
            cache: self.cache.unwrap_or_else(transaction_index::default_folder),
        })
        .await?;
        let link = console.link().to_string();
        output::result(
            format_args!("channel {channel}: {link}"),
            &serde_json::json!({"channel": channel, "url": link}),
        )?;
        cli::note!("Open this link in a browser. Press Ctrl-C to stop the console.");
        tokio::select! {
            () = console.run() => Err(Failure::new("the console's listener exited unexpectedly")
                .hint("start the console again, and report this bug")),
            ended = interrupted() => ended,
        }
    }
}

/// Returns the operations and admin listeners that the connection file names.
fn listeners(connection: &ConnectionFile) -> Option<Listeners> {
    let nodes = Nodes::from_file(connection).ok()?;
    Some(Listeners {
        nodes: nodes.access,
        orderer_tls: nodes.tls,
    })
}

/// Waits for SIGINT or SIGTERM.
async fn interrupted() -> Result<(), Failure> {
    let install = |kind| signal(kind).map_err(|error| Failure::new(format!("cannot start: {error}")));
    let (mut interrupt, mut terminate) = (
        install(SignalKind::interrupt())?,
        install(SignalKind::terminate())?,
    );
    tokio::select! {
        _ = interrupt.recv() => Ok(()),
        _ = terminate.recv() => Ok(()),
    }
}
