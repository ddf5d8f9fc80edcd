//! Selects the nodes that `ordain broadcast` sends to.

use std::time::{Duration, Instant};

use protos::status::Condition;
use protos::wire::common::HeaderType;
use sdk::ConnectionFile;
use sdk::broadcast::{
    self, Acknowledge, BFT_CONSENTERS_MIN, BroadcastAnswers, BroadcastError, BroadcastGroup,
    BroadcastOptions, BroadcastSender,
};
use sdk::connection::Target;
use sdk::envelope::EnvelopeSigner;

use super::confirmation::{Confirmation, Recipient};
use crate::Failure;
use crate::connect::{NOTICE_DELAY, Wait, connect_to_write, lenient_client, targets};

/// How long to wait for a busy node, or for maintenance mode to end, without `--timeout`. A migration takes a few seconds.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// Opening a stream takes several requests, and must outlast a silent node even with a short `--timeout`.
const OPEN_TIMEOUT_MIN: Duration = Duration::from_secs(30);
/// How long to wait for the health service of nodes that have just acknowledged an envelope.
const SECOND_CHECK_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// An open stream.
pub(super) struct Link {
    /// Name of the remote node or quorum, for messages.
    pub(super) name: String,
    /// Peers close their event streams when they read an endorser transaction that no peer created, but BFT channels
    /// order only that type.
    pub(super) kind: HeaderType,
    pub(super) sender: BroadcastSender,
    pub(super) responses: BroadcastAnswers,
    pub(super) confirmation: Confirmation,
    recipients: Vec<Recipient>,
}

impl Link {
    /// Returns whether the nodes' SUCCESS can be used. Nodes that were unreachable at first have just responded, so they
    /// are asked again. If one is Fabric's, it is too late to start reading the blocks.
    pub(super) async fn is_success_usable(&mut self) -> bool {
        if let Confirmation::Undecided { .. } = self.confirmation {
            match Confirmation::for_commit(&self.recipients, SECOND_CHECK_TIMEOUT).await {
                Confirmation::Block | Confirmation::Undecided { ordain_nodes: 0 } => return false,
                Confirmation::Response | Confirmation::Undecided { .. } => {
                    self.confirmation = Confirmation::Response;
                }
            }
        }
        true
    }
}

pub(super) struct Route {
    file: ConnectionFile,
    pub(super) signer: EnvelopeSigner,
    pub(super) options: BroadcastOptions,
    pub(super) timeout: Option<Duration>,
    /// The current node is the first.
    targets: Vec<Target>,
    /// How many nodes, at the end of `targets`, have rejected the oldest pending envelope.
    rejections: usize,
    /// Whether the last query has found no BFT channel.
    is_crash_tolerant: bool,
    /// Whether a node has rejected the header type, as only BFT members do.
    needs_endorser: bool,
    waiting_since: Option<Instant>,
}

impl Route {
    pub(super) async fn new(
        file: ConnectionFile,
        options: BroadcastOptions,
        timeout: Option<Duration>,
    ) -> Result<Self, Failure> {
        Ok(Self {
            signer: file.signer()?,
            targets: targets(&file).await?,
            file,
            options,
            timeout,
            rejections: 0,
            is_crash_tolerant: false,
            needs_endorser: false,
            waiting_since: None,
        })
    }

    /// Opens a stream over new connections: to one node, or to all nodes on a BFT channel.
    pub(super) async fn open(&mut self) -> Result<Link, Failure> {
        let mut kind = HeaderType::Message;
        if !self.is_crash_tolerant
            && let Some(stream) = self.open_group().await?
        {
            kind = HeaderType::EndorserTransaction;
            if self.targets.len() > 1 || self.options.acknowledge == Some(Acknowledge::Committed) {
                let names: Vec<_> = self
                    .targets
                    .iter()
                    .map(|target| target.address.to_string())
                    .collect();
                let name = format!("a quorum of {}", names.join(", "));
                let members = self.targets.iter().cloned().map(Recipient::Member).collect();
                return Ok(self.link(name, kind, stream, members).await);
            }
        }
        let untried = self.targets.len() - self.rejections;
        let (index, connection) = connect_to_write(&self.targets[..untried], &self.signer).await?;
        self.targets[..untried].rotate_left(index);
        let name = self.targets[0].address.to_string();
        let stream = broadcast::open(&connection, self.options);
        Ok(self
            .link(name, kind, stream, vec![Recipient::Connected(connection)])
            .await)
    }

    async fn link(
        &self,
        name: String,
        kind: HeaderType,
        (sender, responses): (BroadcastSender, BroadcastAnswers),
        recipients: Vec<Recipient>,
    ) -> Link {
        let confirmation = match self.options.acknowledge {
            Some(Acknowledge::Committed) => Confirmation::for_commit(&recipients, NOTICE_DELAY).await,
            Some(Acknowledge::Accepted) | None => Confirmation::Response,
        };
        Link {
            name,
            kind,
            sender,
            responses,
            confirmation,
            recipients,
        }
    }

    async fn open_group(&mut self) -> Result<Option<(BroadcastSender, BroadcastAnswers)>, Failure> {
        let client = lenient_client(&self.file)?;
        let opening = Box::pin(self.open_when_available(&client));
        // The client retries without limit, which would hide a cause such as an expired certificate.
        let reachable = Box::pin(async {
            tokio::time::sleep(NOTICE_DELAY).await;
            connect_to_write(&self.targets, &self.signer).await
        });
        let mut wait = Wait::at_most(self.timeout.map(|timeout| timeout.max(OPEN_TIMEOUT_MIN)));
        let mut group = tokio::select! {
            opened = wait.until("the channel's consensus type", opening) => opened??,
            Err(failure) = reachable => return Err(failure),
        };
        // An identity that may not read, such as a revoked one, cannot learn of a migration from the config.
        if group.is_none() && self.needs_endorser {
            let consenters = self.targets.len().max(BFT_CONSENTERS_MIN);
            group = Some(BroadcastGroup::new(self.targets.clone()).open(consenters, self.options));
        }
        self.is_crash_tolerant = group.is_none();
        Ok(group)
    }

    /// Waits for busy nodes. Level `committed` needs the consensus type, because one BFT member cannot prove a commit.
    async fn open_when_available(
        &self,
        client: &sdk::Client,
    ) -> Result<Option<(BroadcastSender, BroadcastAnswers)>, Failure> {
        let start = Instant::now();
        loop {
            let reason = match client.bft_broadcast(self.options).await {
                Err(sdk::Error::Unavailable { reason }) => reason,
                opened => return Ok(opened?),
            };
            if start.elapsed() >= self.timeout.unwrap_or(WAIT_TIMEOUT) {
                return Err(Failure::new(format!("the data was not ordered: {reason}"))
                    .hint("send it again later; ordain status shows whether the nodes are healthy"));
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Starts to read the new blocks.
    pub(super) async fn watch(&self) -> Result<sdk::broadcast::Watch, Failure> {
        let client = lenient_client(&self.file)?;
        let opening = Box::pin(client.watch());
        let mut wait = Wait::at_most(self.timeout.map(|timeout| timeout.max(OPEN_TIMEOUT_MIN)));
        wait.until("the channel's new blocks", opening).await?.map_err(|error| {
            Failure::new(format!("cannot read the blocks that would confirm the envelopes: {error}")).hint(
                "--position needs read access, and so does a commit on Fabric's orderers, which respond earlier; \
                 --acknowledge accepted needs none",
            )
        })
    }

    pub(super) fn succeeded(&mut self) {
        (self.rejections, self.waiting_since) = (0, None);
    }

    /// Returns another stream if `error` shows that no pending envelope was accepted, and a retry may succeed.
    pub(super) async fn after(&mut self, error: &BroadcastError) -> Option<Link> {
        let BroadcastError::Refused { info, .. } = error else {
            return None;
        };
        let condition = Condition::from_info(info);
        match condition {
            // A group retries this itself, so it comes from the only node that has received the envelope.
            Condition::StreamClosed if error.is_passing() => {
                if self.waiting_since.is_none() {
                    cli::note!("{}: {info}; retrying", self.targets[0].address);
                    self.waiting_since = Some(Instant::now());
                }
            }
            // A BFT member may order an envelope that it has rejected.
            _ if !self.is_crash_tolerant => return None,
            // The channel has migrated to BFT.
            Condition::OnlyTransactions => {
                (self.is_crash_tolerant, self.needs_endorser) = (false, true);
                return self.open().await.ok();
            }
            Condition::Maintenance if self.waiting_since.is_none() => {
                cli::note!("waiting for maintenance mode to end");
                self.waiting_since = Some(Instant::now());
            }
            condition if condition.is_not_taken() => {}
            _ => return None,
        }
        if let Some(since) = self.waiting_since {
            if since.elapsed() >= self.timeout.unwrap_or(WAIT_TIMEOUT) {
                return None;
            }
            if condition != Condition::Maintenance {
                let untried = self.targets.len() - self.rejections;
                self.targets[..untried].rotate_left(1);
            }
            tokio::time::sleep(RETRY_DELAY).await;
        } else if self.rejections + 1 < self.targets.len() {
            cli::note!("{}: {info}; trying the next node", self.targets[0].address);
            self.targets.rotate_left(1);
            self.rejections += 1;
        } else {
            return None;
        }
        self.open().await.ok()
    }
}
