//! Arguments shared by the `ordain channel` subcommands. The flags of osnadmin are also accepted.

use std::cmp::Reverse;
use std::path::PathBuf;

use node_api::participation::ChannelInfo;
use protos::ChannelId;
use sdk::connection::Address;
use sdk::connection_file::{ConnectionFile, TlsFiles};
use sdk::participation::{AdminClient, AdminError};
use sdk::tls::ClientTls;

use crate::connect::{TlsArgs, Wait, connection_file, in_turn, unreachable};
use crate::{Failure, admin_tls};

#[derive(Debug, clap::Args)]
pub(super) struct ChannelArgs {
    /// Name of the channel.
    #[arg(value_parser = |text: &str| ChannelId::parse(text))]
    channel: Option<ChannelId>,
    /// Name of the channel, as an alternative to the CHANNEL argument.
    #[arg(
        long = "channel",
        alias = "channelID",
        value_name = "NAME",
        conflicts_with = "channel"
    )]
    #[arg(value_parser = |text: &str| ChannelId::parse(text))]
    channel_id: Option<ChannelId>,
}

impl ChannelArgs {
    pub(super) fn given(self) -> Option<ChannelId> {
        self.channel.or(self.channel_id)
    }

    pub(super) fn id(self) -> Result<ChannelId, Failure> {
        self.given().ok_or_else(|| {
            Failure::usage("no channel specified").hint("pass it as the CHANNEL argument or with --channel")
        })
    }

    /// Returns the specified channel, or else the channel of the connection file. Commands that delete blocks must not
    /// use this default.
    pub(super) fn id_or_default(self, admin: &AdminArgs) -> Result<ChannelId, Failure> {
        admin.channel(self.given())
    }
}

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Connection")]
pub(super) struct AdminArgs {
    /// Connection file (JSON) with the nodes' admin addresses [default: the file specified by `ORDAIN_CONNECTION`, or
    /// ./connection.json; the default is ignored if it does not list the --admin address].
    #[arg(short, long, value_name = "FILE", visible_alias = "config")]
    connection: Option<PathBuf>,
    /// Address of a single node's admin listener.
    #[arg(short, long, value_name = "HOST:PORT", alias = "orderer-address")]
    admin: Option<String>,
    /// Print the node's responses as JSON, one object per line.
    #[arg(long, help_heading = None, alias = "no-status")]
    pub(super) json: bool,
    #[command(flatten)]
    tls: TlsArgs,
}

impl AdminArgs {
    pub(super) fn from_file(connection: PathBuf) -> Self {
        Self {
            connection: Some(connection),
            admin: None,
            json: crate::output::is_json(),
            tls: TlsArgs::default(),
        }
    }

    pub(super) fn file(&self) -> Result<Option<ConnectionFile>, Failure> {
        let file = connection_file(self.connection.as_deref(), self.admin.as_slice());
        file.map_err(|failure| match &self.connection {
            Some(path) if !path.exists() && is_channel_name(path) => failure.hint(
                "in this command, -c specifies a connection file; pass the channel as an argument or \
                 with --channelID",
            ),
            _ => failure,
        })
    }

    /// Returns the connection file for safety checks. The default file is used even if `--admin` specifies a node.
    pub(super) fn known_nodes(&self) -> Option<ConnectionFile> {
        connection_file(self.connection.as_deref(), &[]).ok().flatten()
    }

    /// Returns the `given` channel, or else the connection file's channel.
    pub(super) fn channel(&self, given: Option<ChannelId>) -> Result<ChannelId, Failure> {
        if let Some(channel) = given {
            return Ok(channel);
        }
        let file = self.file()?.ok_or_else(|| {
            Failure::usage("no channel specified")
                .hint("pass it as the CHANNEL argument, or specify a connection file with -c")
        })?;
        Ok(file.channel_id()?)
    }

    /// Returns the admin addresses of the chosen node, or of all nodes of the connection file.
    pub(super) fn addresses(&self) -> Result<Vec<Address>, Failure> {
        let given = if let Some(address) = &self.admin {
            vec![address.clone()]
        } else {
            let nodes = self.file()?.map_or_default(|file| file.orderers);
            nodes.into_iter().filter_map(|node| node.admin).collect()
        };
        let parse = |text: &String| text.parse().map_err(Failure::usage);
        given.iter().map(parse).collect()
    }

    /// Resolves the connection file, the chosen node, and the TLS files to use with them.
    async fn resolve(self) -> Result<(Option<ConnectionFile>, Option<String>, Option<TlsFiles>), Failure> {
        let file = self.file()?;
        let from_file = match &file {
            Some(file) => admin_tls::resolve(file, self.admin.as_deref()).await?,
            None => None,
        };
        let tls = self.tls.over(from_file)?;
        if self
            .admin
            .as_ref()
            .is_some_and(|text| text.starts_with("https://"))
            && tls.is_none()
        {
            return Err(Failure::usage("--ca is missing: https requires a CA certificate"));
        }
        Ok((file, self.admin, tls))
    }

    /// Returns the chosen node, or the first node in the connection file, whether or not it is reachable.
    pub(super) async fn first_listener(self) -> Result<(Address, Option<ClientTls>), Failure> {
        let address = self.addresses()?.into_iter().next().ok_or_else(no_node)?;
        let (_, _, tls) = self.resolve().await?;
        Ok((address, tls.as_ref().map(TlsFiles::load).transpose()?))
    }

    /// Returns a client for the chosen node, or for every node in the connection file.
    pub(super) async fn clients(self) -> Result<Vec<AdminClient>, Failure> {
        let (file, admin, tls) = self.resolve().await?;
        if let Some(text) = admin {
            let address = text.parse().map_err(Failure::usage)?;
            let tls = tls.as_ref().map(TlsFiles::load).transpose()?;
            return Ok(vec![AdminClient::new(&address, tls.as_ref())?]);
        }
        let file = file.ok_or_else(no_node)?;
        let file = ConnectionFile {
            admin_tls: tls,
            ..file
        };
        Ok(file.admins()?)
    }

    /// Returns the chosen node, or the first responsive node in the connection file. Reports any fallback to a later
    /// node.
    pub(super) async fn any(self) -> Result<AdminClient, Failure> {
        let test = |client: AdminClient| async move { client.list().await.map(|_| true) };
        Ok(self.first_passing(test).await?.0)
    }

    /// Like [`any`](Self::any), but prefers a node that has `channel` in a state that `is_suitable`. Also returns the
    /// later nodes.
    pub(super) async fn any_with(
        self,
        channel: &ChannelId,
        is_suitable: fn(&ChannelInfo) -> bool,
    ) -> Result<(AdminClient, Vec<AdminClient>), Failure> {
        let test = |client: AdminClient| {
            let channel = channel.clone();
            async move { Ok(is_suitable(&client.info(&channel).await?)) }
        };
        self.first_passing(test).await
    }

    /// Returns the first node that passes `test`, or else the first one that responds, and the later nodes.
    async fn first_passing<F>(
        self,
        test: impl Fn(AdminClient) -> F,
    ) -> Result<(AdminClient, Vec<AdminClient>), Failure>
    where
        F: Future<Output = Result<bool, AdminError>> + Send + 'static,
    {
        let clients = self.clients().await?;
        if let [only] = &clients[..] {
            return Ok((only.clone(), Vec::new()));
        }
        let tests = in_turn(clients.iter().cloned().map(test), |result| {
            matches!(result, Ok(true))
        });
        let results = Wait::default()
            .until("a response from an admin listener", tests)
            .await?;
        let responded = results
            .iter()
            .filter(|(_, result)| !matches!(result, Err(AdminError::Transport { .. })));
        let Some(&(chosen, _)) = responded.min_by_key(|(_, result)| Reverse(result.as_ref().ok().copied()))
        else {
            return Err(unreachable(
                results
                    .into_iter()
                    .filter_map(|(_, result)| result.err())
                    .collect(),
            ));
        };
        for (index, skipped) in clients[..chosen].iter().map(AdminClient::url).enumerate() {
            let reason = match results.iter().find(|(other, _)| *other == index) {
                Some((_, Err(error @ AdminError::Transport { .. }))) => error.to_string(),
                Some(_) => format!("{skipped} does not serve the channel"),
                None => format!("no response from {skipped}"),
            };
            cli::note!("{reason}; using {}", clients[chosen].url());
        }
        Ok((clients[chosen].clone(), clients[chosen + 1..].to_vec()))
    }
}

fn no_node() -> Failure {
    Failure::usage("no node specified")
        .hint("specify the node's admin address with --admin, or a connection file with -c")
}

/// Whether `path` looks like a channel name, which osnadmin expects after `-c`.
fn is_channel_name(path: &std::path::Path) -> bool {
    path.extension().is_none() && path.to_str().is_some_and(|text| ChannelId::parse(text).is_ok())
}
