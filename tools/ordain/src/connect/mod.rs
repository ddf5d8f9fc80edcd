//! Connection arguments. The node, channel and identity come from a connection file or from individual flags.

mod file;
mod orderers;
mod profile;
mod reach;
pub(super) mod silence;
mod wait;

use std::path::PathBuf;

use clap::Args;
use sdk::connection::Address;
use sdk::connection_file::{ConnectionFile, IdentityFiles, OrdererAddresses, TlsFiles};
use sdk::deliver::DeliverService;

use crate::Failure;

pub(super) use file::{
    connection_file, default_file, includes, is_own_node, is_same_address, lists, own_nodes,
};
pub(super) use orderers::{
    is_pinned, lenient_client, lenient_client_with, sdk_client, targets, targets_of, tls_for, unless_stalled,
};
pub(super) use profile::refuse_profile;
pub(super) use reach::{
    ConnectedOrderer, RESPONSE_TIMEOUT, choose, connect_to_read, connect_to_write, in_turn, reachable,
    unreachable,
};
pub(super) use wait::{NOTICE_DELAY, Wait, await_response, first_response, wait_for};

#[derive(Debug, Args)]
#[command(next_help_heading = "Connection")]
pub(super) struct ConnectionArgs {
    /// Name of the channel.
    #[arg(long, value_name = "NAME")]
    channel: Option<String>,
    #[command(flatten)]
    node: NodeArgs,
}

impl ConnectionArgs {
    /// Returns arguments that specify only a connection file.
    pub(super) fn from_file(path: PathBuf) -> Self {
        let node = NodeArgs {
            connection: Some(path),
            ..NodeArgs::default()
        };
        Self { channel: None, node }
    }

    /// Returns the path of the connection file that applies.
    pub(super) fn path(&self) -> Result<PathBuf, Failure> {
        self.node.file()?;
        let default = default_file().map(|file| file.path.clone());
        let path = self.node.connection.clone().or(default);
        path.ok_or_else(|| Failure::usage("no connection file is specified").hint("pass it with -c"))
    }

    /// Selects the `channel` that an input file names, unless `--channel` is given.
    pub(super) fn or_channel(mut self, channel: &str) -> Self {
        self.channel.get_or_insert_with(|| channel.to_owned());
        self
    }

    /// Whether `--channel` is given.
    pub(super) fn names_channel(&self) -> bool {
        self.channel.is_some()
    }

    /// Returns the channel name from the arguments, falling back to `read` and then to the default connection file.
    pub(super) fn channel_name(&self, read: Option<String>) -> Result<Option<String>, Failure> {
        let file = self.node.connection.as_deref();
        let file = file.map(ConnectionFile::read).transpose()?;
        // A connection profile may have no channel.
        let name = |file: ConnectionFile| Some(file.channel).filter(|name| !name.is_empty());
        let given = self.channel.clone().or(file.and_then(name));
        if let Some(channel) = given.or(read) {
            return Ok(Some(channel));
        }
        Ok(self.node.file()?.and_then(name))
    }

    /// Whether `--msp` overrides the identity of the connection file.
    pub(super) fn names_identity(&self) -> bool {
        self.node.names_identity()
    }

    /// Reads the connection file, with the other arguments taking precedence.
    pub(super) fn resolve(self) -> Result<ConnectionFile, Failure> {
        self.node.resolve(self.channel)
    }
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Connection")]
pub(super) struct ReadArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Read from this Fabric peer instead of the orderers; may be repeated.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "orderer", help_heading = None)]
    peer: Vec<String>,
}

impl ReadArgs {
    /// Returns the connection file with the nodes to read from, and their Deliver service.
    pub(super) fn resolve(mut self) -> Result<(ConnectionFile, DeliverService), Failure> {
        if self.peer.is_empty() {
            self.peer = self.connection.node.profile_peers()?;
        }
        let Some(first) = self.peer.first() else {
            return Ok((self.connection.resolve()?, DeliverService::Orderer));
        };
        // As with --orderer, the default connection file applies only if it lists the address.
        self.connection.node.orderer = Some(first.clone());
        let mut file = self.connection.resolve()?;
        let peers = self.peer.into_iter().map(|address| OrdererAddresses {
            address,
            ..OrdererAddresses::default()
        });
        file.orderers = peers.collect();
        Ok((file, DeliverService::Peer))
    }
}

#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Connection")]
pub(super) struct NodeArgs {
    /// Connection file (JSON); the flags below override its values [default: the file specified by `ORDAIN_CONNECTION`,
    /// or ./connection.json; ignored if it does not list the --orderer address].
    #[arg(short, long, value_name = "FILE", visible_alias = "config")]
    connection: Option<PathBuf>,
    /// Orderer to connect to.
    #[arg(short, long, value_name = "HOST:PORT")]
    orderer: Option<String>,
    /// MSP directory of the signing user (containing signcerts and keystore).
    #[arg(long, value_name = "DIR")]
    msp: Option<PathBuf>,
    /// MSP id of the signing user's organisation.
    #[arg(long, value_name = "ID")]
    msp_id: Option<String>,
    #[command(flatten)]
    tls: TlsArgs,
}

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "TLS")]
pub(super) struct TlsArgs {
    /// TLS CA certificates to trust (PEM). If none are specified, TLS is disabled.
    #[arg(long, value_name = "FILE", visible_alias = "ca-file")]
    ca: Option<PathBuf>,
    /// TLS client certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "client_key")]
    client_cert: Option<PathBuf>,
    /// Private key of the TLS client certificate (PEM).
    #[arg(long, value_name = "FILE", requires = "client_cert")]
    client_key: Option<PathBuf>,
    /// Name to expect in the server's certificate, instead of the address.
    #[arg(long, value_name = "NAME")]
    server_name: Option<String>,
}

impl TlsArgs {
    /// Combines these arguments with the settings of `file`; the arguments take precedence.
    pub(super) fn over(self, file: Option<TlsFiles>) -> Result<Option<TlsFiles>, Failure> {
        let given = self.client_cert.is_some() || self.server_name.is_some();
        let mut tls = match (self.ca, file) {
            (Some(ca), file) => TlsFiles {
                ca,
                certificate: file.as_ref().and_then(|file| file.certificate.clone()),
                key: file.as_ref().and_then(|file| file.key.clone()),
                server_name: file.and_then(|file| file.server_name),
            },
            (None, Some(file)) => file,
            (None, None) if given => {
                return Err(Failure::usage("--ca is missing: TLS requires a CA certificate"));
            }
            (None, None) => return Ok(None),
        };
        if self.client_cert.is_some() {
            (tls.certificate, tls.key) = (self.client_cert, self.client_key);
        }
        tls.server_name = self.server_name.or(tls.server_name);
        Ok(Some(tls))
    }
}

impl NodeArgs {
    fn file(&self) -> Result<Option<ConnectionFile>, Failure> {
        connection_file(self.connection.as_deref(), self.orderer.as_slice())
    }

    /// Whether `--msp` overrides the identity of the connection file.
    pub(super) fn names_identity(&self) -> bool {
        self.msp.is_some()
    }

    /// Reads the connection file, with the other arguments taking precedence. An identity specified in the arguments
    /// replaces all identities in the file.
    pub(super) fn resolve(self, channel: Option<String>) -> Result<ConnectionFile, Failure> {
        let mut file = self.file_for(channel.as_deref())?;
        if let Some(text) = self
            .orderer
            .as_ref()
            .filter(|_| file.is_none() && self.msp.is_none())
        {
            // The user probably meant `-o FILE`, so "--msp-id is missing" would be misleading.
            text.parse::<Address>().map_err(|error| {
                Failure::usage(error)
                    .hint("-o means --orderer in this command; specify an output file with --output")
            })?;
        }
        let identities = match &mut file {
            Some(file) if self.msp.is_none() => std::mem::take(&mut file.identities),
            _ => Vec::new(),
        };
        let missing = |what: &str| {
            Failure::usage(format!("{what} is missing")).hint(
                "specify a connection file with -c (orderer quickstart creates one), or pass --orderer, \
                 --channel, --msp and --msp-id. The default connection file is used only if it lists the \
                 --orderer address",
            )
        };
        let file_identity = file.as_ref().map(|file| file.identity.clone());
        let identity = IdentityFiles {
            msp_id: self
                .msp_id
                .or(file_identity.as_ref().map(|identity| identity.msp_id.clone()))
                .ok_or_else(|| missing("--msp-id"))?,
            msp: self
                .msp
                .or(file_identity.map(|identity| identity.msp))
                .ok_or_else(|| missing("--msp"))?,
        };
        let channel = channel.or(file.as_ref().map(|file| file.channel.clone()));
        let given = self.orderer.map(|address| {
            orderers::pin();
            let mut listed = file.iter().flat_map(|file| &file.orderers);
            let listed = listed.find(|node| is_same_address(&node.address, &address));
            vec![OrdererAddresses {
                address,
                ..listed.cloned().unwrap_or_default()
            }]
        });
        let orderers = given.or(file.as_ref().map(|file| file.orderers.clone()));
        let channel = channel.ok_or_else(|| missing("--channel"))?;
        Ok(ConnectionFile {
            genesis: file.as_ref().and_then(|file| file.for_channel(&channel).genesis),
            channel,
            identity,
            identities,
            admin_tls: file.as_ref().and_then(|file| file.admin_tls.clone()),
            operations_tls: file.as_ref().and_then(|file| file.operations_tls.clone()),
            tls: self.tls.over(file.and_then(|file| file.tls))?,
            orderers: orderers.ok_or_else(|| missing("--orderer"))?,
        })
    }
}
