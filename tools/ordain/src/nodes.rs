//! Arguments for commands that examine nodes through their operations and admin listeners.

use std::path::PathBuf;

use clap::Args;
use client::operations::OperationsClient;
use client::status::{ClusterStatus, NodeAccess, cluster_status};
use sdk::connection::{Address, Target};
use sdk::connection_file::{ConnectionFile, TlsFiles};
use sdk::participation::AdminClient;
use sdk::tls::ClientTls;
use sdk::tls::expiry::ExpiringCertificate;

use crate::connect::{TlsArgs, connection_file, lenient_client, tls_for};
use crate::lookup::verified_config::config_from_founders;
use crate::lookup::{administrators, genesis_path};
use crate::{Failure, admin_tls};

#[derive(Debug, Args)]
#[command(next_help_heading = "Connection")]
pub(super) struct NodesArgs {
    /// Connection file (JSON) with the addresses of all nodes [default: the file specified by `ORDAIN_CONNECTION`, or
    /// ./connection.json]. With --operations or --admin, only its TLS settings are used.
    #[arg(short, long, value_name = "FILE", visible_alias = "config")]
    connection: Option<PathBuf>,
    /// Operations listener of a node; may be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    operations: Vec<Address>,
    /// Admin listener of a node; may be repeated.
    #[arg(short, long, value_name = "HOST:PORT")]
    admin: Vec<Address>,
    #[command(flatten)]
    tls: TlsArgs,
}

/// The nodes, with TLS settings for other listeners.
pub(super) struct Nodes {
    /// Never empty.
    pub(super) access: Vec<NodeAccess>,
    /// TLS settings for connecting to consenters.
    pub(super) tls: Option<ClientTls>,
    /// The connection file, if one was given.
    pub(super) file: Option<ConnectionFile>,
}

/// Asks the endpoints in the channel's config. Returns `None` if `file` lacks the access.
async fn check_quorum(status: &mut ClusterStatus, file: &ConnectionFile) -> Option<()> {
    let config = config_from_founders(file).await?;
    let tls = tls_for(file, &config).ok()?.map(ClientTls::without_server_name);
    let targets: Vec<_> = config
        .roster()
        .sources()
        .into_iter()
        .map(|source| Target {
            address: source.address.into(),
            tls: tls.clone(),
        })
        .collect();
    status.probe_quorum(&config, &targets, &file.signer().ok()?).await;
    Some(())
}

impl Nodes {
    /// Returns the listeners that a connection file names.
    pub(super) fn from_file(file: &ConnectionFile) -> Result<Self, Failure> {
        from_file(file, TlsArgs::default())
    }

    /// Returns the status of all nodes, and of the connection file's channel.
    pub(super) async fn status(&self) -> ClusterStatus {
        let mut status = cluster_status(&self.access).await;
        if let Some(file) = &self.file {
            if !self.access.iter().all(NodeAccess::has_listener)
                && let Ok(client) = lenient_client(file)
            {
                status
                    .probe_external(&self.access, &client.targets().await, client.signer())
                    .await;
            }
            for channel in status.followed_channels() {
                Box::pin(check_quorum(&mut status, &file.for_channel(&channel))).await;
            }
            status.expect_channel(&file.channel);
        }
        status
    }

    /// Lists the certificates of the connection file, and of the administrators that config commands would sign as.
    pub(super) fn certificates(&self) -> Vec<ExpiringCertificate> {
        let Some(mut file) = self.file.clone() else {
            return Vec::new();
        };
        file.identities.extend(administrators::associated(&file, None));
        file.certificates()
    }

    /// Returns the next step if no node has the connection file's channel, or an empty string if there is no connection
    /// file. `options` are the flags that specify the file. A node that has lost its disk looks like a new one, but
    /// must neither vote under its old ID nor start a second chain.
    pub(super) fn missing_channel_advice(&self, options: &str) -> String {
        let Some(file) = &self.file else {
            return String::new();
        };
        format!(
            "if a node has lost its data, mount its disk or follow docs/operating/recover.md#a-lost-disk. Only if the \
             nodes never had the channel, run ordain channel join --block {}{options}",
            genesis_path(file).display()
        )
    }
}

impl NodesArgs {
    /// Returns the flags that name the connection file, with a leading space.
    pub(super) fn file_options(&self) -> String {
        let path = self.connection.as_ref();
        path.map_or_else(String::new, |path| format!(" -c {}", path.display()))
    }

    /// Operations and admin listeners with the same index belong to the same node.
    pub(super) async fn resolve(self) -> Result<Nodes, Failure> {
        let named: Vec<_> = self
            .operations
            .iter()
            .chain(&self.admin)
            .map(Address::to_string)
            .collect();
        let mut file = connection_file(self.connection.as_deref(), &named)?;
        if let Some(file) = &mut file {
            crate::connect::refuse_profile(file)?;
            let admin = self.admin.first().map(Address::to_string);
            file.admin_tls = admin_tls::resolve(file, admin.as_deref()).await?;
        }
        if let Some(file) = file.as_ref().filter(|_| named.is_empty()) {
            return from_file(file, self.tls);
        }
        let (operations_tls, admin_tls) = file.map_or_default(|file| (file.operations_tls, file.admin_tls));
        let operations_tls = load(self.tls.clone(), operations_tls)?;
        let tls = load(self.tls, admin_tls)?;
        Ok(Nodes {
            access: listed(
                (&self.operations, operations_tls.as_ref()),
                (&self.admin, tls.as_ref()),
            )?,
            tls,
            file: None,
        })
    }
}

fn load(flags: TlsArgs, files: Option<TlsFiles>) -> Result<Option<ClientTls>, Failure> {
    Ok(flags.over(files)?.as_ref().map(TlsFiles::load).transpose()?)
}

fn listed(
    (operations, operations_tls): (&[Address], Option<&ClientTls>),
    (admins, admin_tls): (&[Address], Option<&ClientTls>),
) -> Result<Vec<NodeAccess>, Failure> {
    let count = operations.len().max(admins.len());
    if count == 0 {
        return Err(Failure::usage("no node specified").hint(
            "specify a connection file with -c, or the nodes' listeners with --operations and --admin; the \
             orderer logs the address of its operations listener",
        ));
    }
    (0..count)
        .map(|index| {
            let (operations, admin) = (operations.get(index), admins.get(index));
            let name = operations.or(admin).map(Address::to_string);
            Ok(NodeAccess {
                name: name.unwrap_or_default(),
                operations: operations
                    .map(|address| OperationsClient::new(address, operations_tls))
                    .transpose()?,
                admin: admin
                    .map(|address| AdminClient::new(address, admin_tls))
                    .transpose()?,
            })
        })
        .collect()
}

fn from_file(file: &ConnectionFile, tls: TlsArgs) -> Result<Nodes, Failure> {
    let operations_tls = load(tls.clone(), file.operations_tls.clone())?;
    let admin_tls = load(tls, file.admin_tls.clone())?;
    let parse = |text: &String| text.parse::<Address>().map_err(Failure::usage);
    let nodes = file.orderers.iter().map(|orderer| {
        let operations = orderer.operations.as_ref().map(parse).transpose()?;
        let admin = orderer.admin.as_ref().map(parse).transpose()?;
        Ok(NodeAccess {
            name: orderer.address.clone(),
            operations: operations
                .map(|address| OperationsClient::new(&address, operations_tls.as_ref()))
                .transpose()?,
            admin: admin
                .map(|address| AdminClient::new(&address, admin_tls.as_ref()))
                .transpose()?,
        })
    });
    let access = nodes.collect::<Result<Vec<_>, Failure>>()?;
    if access.is_empty() {
        return Err(Failure::usage("the connection file lists no orderers"));
    }
    Ok(Nodes {
        access,
        tls: admin_tls.or_else(|| file.tls.as_ref()?.load().ok()),
        file: Some(file.clone()),
    })
}
