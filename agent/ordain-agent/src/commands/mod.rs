//! The commands, one per file. They use the agent's API or its local files.

pub(crate) mod account;
mod arguments;
pub(crate) mod asset;
pub(crate) mod backup;
pub(crate) mod balance;
mod chain;
mod channel_files;
mod closed;
pub(crate) mod contracts;
pub(crate) mod doctor;
pub(crate) mod escrow;
pub(crate) mod events;
mod freshness;
mod invoice;
mod keys;
pub(crate) mod listeners;
pub(crate) mod module;
mod orders;
pub(crate) mod outcome;
pub(crate) mod payment;
mod payment_channels;
mod receipts;
mod received;
pub(crate) mod relay;
pub(crate) mod resolutions;
mod send;
pub(crate) mod setup;
mod snapshot;
pub(crate) mod state;
pub(crate) mod statement;
mod sub;
pub(crate) mod swap;
mod waiting;

use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use ::settings::{Environment, Listen, ServerTls, SettingsError, environment};
use cli::Failure;
use sdk::connection::{ConnectError, Target};
use sdk::connection_file::TlsFiles;
use tokio::time::sleep;
use tonic::transport::Channel;

use crate::api::{AgentClient, RelayClient, VotesClient};
use crate::config::{Config, Listener};

/// How long to wait for an agent that is not listening yet.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay between connection attempts.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Client for the agent's API.
pub(crate) type Agent = AgentClient<Channel>;
/// Client for metered services.
pub(crate) type Relay = RelayClient<Channel>;
/// Client for votes and listeners.
pub(crate) type Votes = VotesClient<Channel>;

#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "Agent")]
pub(crate) struct AgentArgs {
    /// Agent settings file [default: the file named by `ORDAIN_AGENT_CONFIG`, ./agent.yaml, or /etc/ordain/agent.yaml;
    /// without a file, environment variables and defaults apply].
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Address of the agent's API [default: API.ListenAddress in the settings].
    #[arg(long, global = true, value_name = "HOST:PORT")]
    agent: Option<String>,
    /// CA certificate used to verify the agent's TLS certificate (PEM). If omitted, the connection does not use TLS.
    #[arg(long, global = true, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// TLS client certificate (PEM).
    #[arg(long, global = true, value_name = "FILE")]
    client_cert: Option<PathBuf>,
    /// Private key of the TLS client certificate (PEM).
    #[arg(long, global = true, value_name = "FILE")]
    client_key: Option<PathBuf>,
    /// Ordering channel to use, if the agent follows more than one.
    #[arg(long, global = true, value_name = "NAME")]
    channel: Option<String>,
}

impl AgentArgs {
    pub(crate) fn config(&self, environment: &Environment) -> Result<Config, SettingsError> {
        Config::load(self.config.as_deref(), environment)
    }

    /// Loads the settings for a command, printing warnings instead of logging them.
    pub(crate) fn settings(&self) -> Result<Config, Failure> {
        Ok(self.config(&environment())?)
    }

    /// Returns the channel name to put in requests. An empty name selects the agent's only channel.
    pub(crate) fn channel(&self) -> String {
        self.channel.clone().unwrap_or_default()
    }

    /// Connects to the agent, waiting briefly if it is still starting.
    pub(crate) async fn connect(&self) -> Result<Agent, Failure> {
        Ok(AgentClient::new(self.transport().await?))
    }

    /// Connects without waiting for the agent to confirm that it is up to date, so that closing a payment channel is
    /// never delayed.
    pub(crate) async fn connect_urgently(&self) -> Result<Agent, Failure> {
        Ok(AgentClient::new(self.urgent_transport().await?))
    }

    async fn urgent_transport(&self) -> Result<Channel, Failure> {
        let transport = self.open(STARTUP_TIMEOUT).await?;
        freshness::warn_if_stale(&transport, self.channel.as_deref(), Duration::ZERO).await;
        Ok(transport)
    }

    pub(crate) async fn connect_to_votes(&self) -> Result<Votes, Failure> {
        Ok(VotesClient::new(self.transport().await?))
    }

    /// Returns a transport for any service client. Warns if the agent is not up to date.
    async fn transport(&self) -> Result<Channel, Failure> {
        let transport = self.open(STARTUP_TIMEOUT).await?;
        freshness::warn_if_stale(
            &transport,
            self.channel.as_deref(),
            freshness::CONFIRMATION_TIMEOUT,
        )
        .await;
        Ok(transport)
    }

    async fn open(&self, timeout: Duration) -> Result<Channel, Failure> {
        let (address, tls) = match &self.agent {
            Some(address) => (address.clone(), self.tls()?),
            None => own(&self.settings()?.api)?,
        };
        let target = Target {
            address: address.parse().map_err(Failure::usage)?,
            tls: tls.map(|files| files.load()).transpose()?,
        };
        let begin = Instant::now();
        loop {
            match target.connect().await {
                Ok(connection) => return Ok(connection.channel()),
                Err(ConnectError::Tcp { source, .. })
                    if source.kind() == io::ErrorKind::ConnectionRefused && begin.elapsed() < timeout =>
                {
                    sleep(POLL_INTERVAL).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    fn tls(&self) -> Result<Option<TlsFiles>, Failure> {
        match (&self.ca, &self.client_cert, &self.client_key) {
            (Some(ca), certificate, key) => Ok(Some(TlsFiles {
                ca: ca.clone(),
                certificate: certificate.clone(),
                key: key.clone(),
                server_name: None,
            })),
            (None, None, None) => Ok(None),
            _ => Err(Failure::usage(
                "--ca is missing: specify the CA that issued the agent's TLS certificate",
            )),
        }
    }
}

/// Returns the address and TLS files for reaching the configured agent locally. The agent accepts its own certificate
/// as a client certificate.
fn own(api: &Listener) -> Result<(String, Option<TlsFiles>), Failure> {
    let host = match api.listen.host.as_str() {
        "" | "0.0.0.0" | "::" => "localhost",
        host => host,
    };
    let address = Listen {
        host: host.to_owned(),
        port: api.listen.port,
    };
    let tls = api.tls.as_ref().map(own_tls).transpose()?;
    Ok((address.to_string(), tls))
}

fn own_tls(tls: &ServerTls) -> Result<TlsFiles, Failure> {
    let ca = tls.root_cas.first().ok_or_else(|| {
        Failure::usage("cannot verify the agent's certificate: API.TLS.RootCAs is not set")
            .hint("set API.TLS.RootCAs to the CA that issued API.TLS.Certificate, or pass --agent and --ca")
    })?;
    Ok(TlsFiles {
        ca: ca.clone(),
        certificate: Some(tls.certificate.clone()),
        key: Some(tls.private_key.clone()),
        server_name: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listener(listen: &str) -> Listener {
        Listener {
            listen: Listen::parse(listen).unwrap(),
            tls: None,
        }
    }

    #[test]
    fn wildcard_listen_address_is_reached_via_localhost() {
        for (listen, reached) in [
            ("127.0.0.1:9050", "127.0.0.1:9050"),
            ("0.0.0.0:9050", "localhost:9050"),
            (":9050", "localhost:9050"),
            ("[::1]:9050", "[::1]:9050"),
        ] {
            assert_eq!(own(&listener(listen)).unwrap().0, reached);
        }
    }

    #[test]
    fn client_certificate_without_ca_is_rejected() {
        let args = AgentArgs {
            client_cert: Some("a.crt".into()),
            ..AgentArgs::default()
        };
        args.tls().unwrap_err();
        assert_eq!(AgentArgs::default().tls().unwrap(), None);
    }
}
