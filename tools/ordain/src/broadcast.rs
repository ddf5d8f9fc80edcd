//! `ordain broadcast`

use std::collections::VecDeque;
use std::fmt;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use clap::ValueEnum;
use client::ConnectionFile;
use client::broadcast::{
    self, Acknowledge, BroadcastAnswers, BroadcastError, BroadcastOptions, BroadcastSender,
};
use client::envelope::EnvelopeSigner;
use parking_lot::Mutex;
use protos::wire::common::HeaderType;
use serde::Serialize;
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::Failure;
use super::connect::{ConnectionArgs, NOTICE_DELAY, Wait, connect, lenient_client};
use super::genesis::duration;
use super::output;

/// Submit data to a channel.
///
/// Each line of standard input, or each file if files are specified, is sent as one signed envelope. The transaction id
/// of each acknowledged envelope is printed on a separate line. The command stops at the first rejected envelope and
/// prints the reason. It never sends an envelope to the same node twice.
///
/// On a BFT channel, each envelope is sent to all nodes in the connection file, and is acknowledged once a quorum has
/// accepted it.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  echo hello | ordain broadcast -c ordain-quickstart/connection.json
  ordain broadcast -c connection.json --acknowledge committed report.pdf
  seq 1000 | ordain broadcast -c connection.json --in-flight 100")]
pub(super) struct Args {
    /// Files to submit, each as one envelope. If no files are specified, each line of standard input is submitted.
    files: Vec<PathBuf>,
    /// Send the files unchanged; they must be signed, serialized envelopes.
    #[arg(long, requires = "files")]
    raw: bool,
    /// When to acknowledge an envelope [default: the node's setting].
    #[arg(long, value_enum)]
    acknowledge: Option<AcknowledgeArg>,
    /// Maximum number of in-flight envelopes.
    #[arg(long, value_name = "N", default_value = "128")]
    in_flight: NonZeroUsize,
    /// How long to wait for the next outstanding response, such as 10s [default: no limit].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
    /// Print a JSON object for each acknowledged envelope, with its zero-based index and its `tx_id` (or its file, with
    /// --raw).
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum AcknowledgeArg {
    /// As soon as the node has accepted the envelope for ordering.
    Accepted,
    /// When the envelope is in a durable block.
    Committed,
}

impl From<AcknowledgeArg> for Acknowledge {
    fn from(level: AcknowledgeArg) -> Self {
        match level {
            AcknowledgeArg::Accepted => Self::Accepted,
            AcknowledgeArg::Committed => Self::Committed,
        }
    }
}

/// The output line for an acknowledged envelope.
#[derive(Debug, Serialize)]
struct AckLine {
    /// Zero-based index of the envelope.
    index: u64,
    #[serde(flatten)]
    name: EnvelopeName,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
enum EnvelopeName {
    TxId(String),
    File(String),
}

impl fmt::Display for EnvelopeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::TxId(name) | Self::File(name)) = self;
        f.write_str(name)
    }
}

/// In-flight envelopes in send order, with their send times.
type PendingEnvelopes = Arc<Mutex<VecDeque<(EnvelopeName, Instant)>>>;

/// Interval between checks for overdue responses.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let connection = self.connection.resolve()?;
        let signer = connection.signer()?;
        let options = BroadcastOptions {
            acknowledge: self.acknowledge.map(Acknowledge::from),
            in_flight_max: self.in_flight.get(),
        };
        let (from, kind, (sender, responses)) = open(&connection, options).await?;
        let pending = PendingEnvelopes::default();
        let source = Sender {
            signer,
            kind,
            stream: sender,
            pending: pending.clone(),
        };
        let mut sending = Box::pin(source.send(self.files, self.raw));
        let responses = Receiver {
            responses,
            pending,
            from,
            timeout: self.timeout,
            last_response: Instant::now(),
            is_reported: false,
        };
        let mut receiving = Box::pin(responses.receive(self.json));
        // A rejection stops the command even while standard input stays open.
        tokio::select! {
            sent = &mut sending => sent.and(receiving.await),
            received = &mut receiving => received,
        }
    }
}

/// Opens a stream to the first reachable node, or to all nodes on a BFT channel. Also returns the remote name and the
/// envelope type. The type depends on the channel: peers close their event streams when they read an endorser
/// transaction that no peer created, but BFT channels order only that type.
async fn open(
    file: &ConnectionFile,
    options: BroadcastOptions,
) -> Result<(String, HeaderType, (BroadcastSender, BroadcastAnswers)), Failure> {
    let targets = file.targets()?;
    let client = lenient_client(file)?;
    let opening = client.bft_broadcast(options);
    let kind = match Wait::default()
        .until("the channel's consensus type", opening)
        .await??
    {
        Some(stream) if targets.len() > 1 || options.acknowledge == Some(Acknowledge::Committed) => {
            let names: Vec<String> = targets.iter().map(|target| target.address.to_string()).collect();
            let from = format!("a quorum of {}", names.join(", "));
            return Ok((from, HeaderType::EndorserTransaction, stream));
        }
        Some(_) => HeaderType::EndorserTransaction,
        None => HeaderType::Message,
    };
    let reached = connect(&targets).await?;
    let stream = broadcast::open(&reached.connection, options);
    Ok((reached.address.to_string(), kind, stream))
}

struct Sender {
    signer: EnvelopeSigner,
    /// Type of the envelopes.
    kind: HeaderType,
    stream: BroadcastSender,
    pending: PendingEnvelopes,
}

impl Sender {
    async fn send(self, files: Vec<PathBuf>, raw: bool) -> Result<(), Failure> {
        if files.is_empty() {
            return self.send_lines().await;
        }
        for file in files {
            let content = tokio::fs::read(&file)
                .await
                .map_err(|error| Failure::unreadable(&file, &error))?;
            if raw {
                let name = EnvelopeName::File(file.display().to_string());
                self.submit(name, content.into()).await;
            } else {
                self.sign_and_submit(content.into()).await?;
            }
        }
        Ok(())
    }

    async fn send_lines(&self) -> Result<(), Failure> {
        let mut lines = BufReader::new(tokio::io::stdin()).split(b'\n');
        while let Some(line) = lines.next_segment().await.map_err(Failure::new)? {
            self.sign_and_submit(line.into()).await?;
        }
        Ok(())
    }

    async fn sign_and_submit(&self, data: Bytes) -> Result<(), Failure> {
        let signed = self
            .signer
            .try_sign(self.kind, data, rand::random(), SystemTime::now())?;
        self.submit(EnvelopeName::TxId(signed.tx_id.to_string()), signed.bytes)
            .await;
        Ok(())
    }

    /// Submits an envelope. If the stream has ended, this never returns and the receiver reports the cause.
    async fn submit(&self, name: EnvelopeName, envelope: Bytes) {
        self.pending.lock().push_back((name, Instant::now()));
        if self.stream.send(envelope).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

struct Receiver {
    responses: BroadcastAnswers,
    pending: PendingEnvelopes,
    /// Name of the remote node or quorum, for error messages.
    from: String,
    timeout: Option<Duration>,
    /// Time of the last response.
    last_response: Instant,
    /// Whether the delay of the next response has been reported.
    is_reported: bool,
}

impl Receiver {
    async fn receive(mut self, json: bool) -> Result<(), Failure> {
        while let Some(index) = self.next().await? {
            let Some((name, _)) = self.pending.lock().pop_front() else {
                continue;
            };
            if json {
                output::json(&AckLine { index, name })?;
            } else {
                output::line(name)?;
            }
        }
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<u64>, Failure> {
        loop {
            if let Ok(response) = tokio::time::timeout(POLL_INTERVAL, self.responses.next()).await {
                (self.last_response, self.is_reported) = (Instant::now(), false);
                if response.as_ref().is_err_and(BroadcastError::is_outcome_unknown) {
                    self.print_unacknowledged();
                }
                return Ok(response?);
            }
            self.check_delay()?;
        }
    }

    /// Prints the ids of envelopes with an unknown outcome, so that the user can search for them.
    fn print_unacknowledged(&self) {
        for (name, _) in self.pending.lock().iter() {
            eprintln!("unanswered: {name}");
        }
    }

    /// Reports an overdue response, or fails after the timeout.
    fn check_delay(&mut self) -> Result<(), Failure> {
        let (count, sent) = {
            let pending = self.pending.lock();
            (pending.len(), pending.front().map(|(_, sent)| *sent))
        };
        let Some(sent) = sent else { return Ok(()) };
        let (from, late) = (&self.from, sent.max(self.last_response).elapsed());
        if let Some(timeout) = self.timeout.filter(|timeout| late >= *timeout) {
            self.print_unacknowledged();
            let message = format!("no response from {from} within {timeout:?}; envelopes in flight: {count}");
            return Err(Failure::new(message).hint(
                "these envelopes may or may not be ordered: search for their ids with ordain find before \
                 sending them again; ordain status shows whether the nodes are healthy",
            ));
        }
        if late >= NOTICE_DELAY && !self.is_reported {
            eprintln!(
                "waiting for a response from {from}; envelopes in flight: {count}; ordain status shows \
                 whether the nodes are healthy"
            );
            self.is_reported = true;
        }
        Ok(())
    }
}
