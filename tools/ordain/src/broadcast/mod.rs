//! `ordain broadcast`

mod confirmation;
mod one_by_one;
mod peers;
mod report;
mod route;
mod stream;

use std::fmt::Display;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use clap::ValueEnum;
use input::file::{BYTES_MAX, check_size};
use protos::envelope::Opened;
use protos::wire::common::HeaderType;
use sdk::ConnectionFile;
use sdk::broadcast::{Acknowledge, BroadcastOptions};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, Stdin};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::Failure;
use crate::arguments::duration;
use crate::connect::ConnectionArgs;
use peers::PeerCheck;
use report::Report;
use route::Route;
use stream::Stream;

const MAY_BE_ORDERED: &str = "the unanswered envelopes may or may not be ordered, now or later, so sending their data again \
     can repeat it; ordain find shows those that are in a block, and ordain status whether the nodes are healthy";

/// The default window at level `committed`, which must fill a block. A node reads no more envelopes ahead on one stream.
const COMMITTED_IN_FLIGHT: usize = 16_384;

/// Submit data to a channel.
///
/// Each line of standard input, or each file if files are specified, is sent as one signed envelope. The transaction id
/// of each envelope is printed on a separate line once it is committed. Fabric's orderers do not report that, so the
/// command then reads the blocks. It stops at the first rejected envelope and prints the reason. It continues with the
/// next node if one cannot accept envelopes, and waits for maintenance mode to end. It does not resend an envelope that
/// may have been accepted, except with --in-flight 1 at level committed: it then retries after any failure, and the
/// nodes order each envelope once, in the order of the input.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  echo hello | ordain broadcast -c ordain-quickstart/connection.json
  ordain broadcast -c connection.json report.pdf
  seq 1000 | ordain broadcast -c connection.json --acknowledge accepted
  seq 10 | ordain broadcast -c connection.json --in-flight 1 --position")]
pub(super) struct Args {
    /// Files to submit, each as one envelope. If no files are specified, each line of standard input is submitted.
    files: Vec<PathBuf>,
    /// Send the files unchanged; they must be signed, serialized envelopes. Another run can order them again. Config
    /// updates are refused; use ordain config submit.
    #[arg(long, requires = "files")]
    raw: bool,
    /// When to acknowledge an envelope.
    #[arg(long, value_enum, default_value = "committed")]
    acknowledge: AcknowledgeArg,
    /// Maximum number of in-flight envelopes. With fewer than fit into a block, every block waits for the batch timeout
    /// [default: 16384, or 128 at level accepted].
    #[arg(long, value_name = "N")]
    in_flight: Option<NonZeroUsize>,
    /// How long to wait for the next outstanding response, such as 10s [default: no limit, or 3m if the command retries].
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    timeout: Option<Duration>,
    /// Print a JSON object for each acknowledged envelope, with its zero-based index and its `tx_id` (or its file, with
    /// --raw).
    #[arg(long)]
    json: bool,
    /// Also print each envelope's block number and its index in that block. Needs level committed, and read
    /// access, except with --in-flight 1.
    #[arg(long)]
    position: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum AcknowledgeArg {
    /// When the node has saved the envelope to its disk.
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

/// A line or a file.
struct Input {
    content: Bytes,
    /// The name of a file that is an envelope already.
    raw_file: Option<String>,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let acknowledge = Acknowledge::from(self.acknowledge);
        if self.position && acknowledge != Acknowledge::Committed {
            return Err(Failure::usage("--position needs --acknowledge committed"));
        }
        if self.raw {
            let files = self.files.clone();
            spawn_blocking(move || check_regular_files(&files)).await??;
        }
        let window = match acknowledge {
            Acknowledge::Accepted => BroadcastOptions::default().in_flight_max,
            Acknowledge::Committed => COMMITTED_IN_FLIGHT,
        };
        let options = BroadcastOptions {
            acknowledge: Some(acknowledge),
            in_flight_max: self.in_flight.map_or(window, NonZeroUsize::get),
        };
        let report = Report::new(self.json, self.position);
        let (inputs, queue) = mpsc::channel(1);
        let file = self.connection.resolve()?;
        let peers = PeerCheck::new(&file, self.timeout);
        let mut sending = Box::pin(send(file, options, self.timeout, report, queue));
        // A rejection stops the command even while standard input stays open.
        tokio::select! {
            read = read_inputs(self.files, self.raw, peers, inputs) => read.and(sending.await),
            sent = &mut sending => sent,
        }
    }
}

async fn send(
    file: ConnectionFile,
    options: BroadcastOptions,
    timeout: Option<Duration>,
    mut report: Report,
    mut inputs: mpsc::Receiver<Input>,
) -> Result<(), Failure> {
    let mut first = None;
    if options.in_flight_max == 1 && options.acknowledge == Some(Acknowledge::Committed) {
        first = Box::pin(one_by_one::run(&file, timeout, &mut inputs, &mut report)).await?;
        if first.is_none() {
            return Ok(());
        }
    }
    let route = Route::new(file, options, timeout).await?;
    Stream::open(route, report).await?.run(first, inputs).await
}

/// Refuses a config update before the files that precede it are sent. A pipe can be read only once, so
/// [`read_inputs`] checks it in its turn, and also reports the unreadable files.
fn check_regular_files(files: &[PathBuf]) -> Result<(), Failure> {
    for file in files.iter().filter(|file| file.is_file()) {
        if let Ok(content) = crate::files::read(file) {
            refuse_config(file, content.into())?;
        }
    }
    Ok(())
}

/// Refuses the envelopes that create or change a config, which would bypass the checks of `ordain config submit`.
fn refuse_config(file: &Path, envelope: Bytes) -> Result<(), Failure> {
    let kind = Opened::open(envelope).map(|opened| HeaderType::try_from(opened.channel_header.r#type));
    let Ok(Ok(HeaderType::ConfigUpdate | HeaderType::Config | HeaderType::OrdererTransaction)) = kind else {
        return Ok(());
    };
    Err(Failure::new(format!(
        "cannot send {}: it changes a channel's config, and --raw would skip the safety checks",
        file.display()
    ))
    .hint("submit config updates with ordain config submit"))
}

async fn read_inputs(
    files: Vec<PathBuf>,
    raw: bool,
    mut peers: PeerCheck,
    inputs: mpsc::Sender<Input>,
) -> Result<(), Failure> {
    let mut send = async |content: Bytes, raw_file| {
        let input = Input { content, raw_file };
        peers.check(&input).await?;
        inputs.send(input).await.map_err(Failure::new)
    };
    if files.is_empty() {
        let mut stdin = BufReader::new(tokio::io::stdin());
        let unreadable = |error| Failure::new(format!("cannot read a line of standard input: {error}"));
        while let Some(line) = read_line(&mut stdin).await.map_err(unreadable)? {
            if sdk::broadcast::is_first_saved_line(&line) {
                return Err(saved_transaction("standard input"));
            }
            send(line.into(), None).await?;
        }
    }
    for file in files {
        let path = file.clone();
        let content = Bytes::from(spawn_blocking(move || crate::files::read(&path)).await??);
        if sdk::broadcast::is_saved(&content) {
            return Err(saved_transaction(file.display()));
        }
        if raw {
            refuse_config(&file, content.clone())?;
        }
        send(content, raw.then(|| file.display().to_string())).await?;
    }
    Ok(())
}

/// Returns the next line without its line feed, or `None` at the end of the input.
async fn read_line(stdin: &mut BufReader<Stdin>) -> std::io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    let bytes = stdin.take(BYTES_MAX + 1).read_until(b'\n', &mut line).await?;
    line.pop_if(|last| *last == b'\n');
    check_size(line.len() as u64, BYTES_MAX)?;
    Ok((bytes > 0).then_some(line))
}

fn saved_transaction(source: impl Display) -> Failure {
    Failure::new(format!(
        "cannot send {source}: it contains a saved transaction, which each run would order again"
    ))
    .hint("load it with from_bytes and submit it with the SDK, or with the Python or Node.js package")
}
