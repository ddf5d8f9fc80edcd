//! `ordain bench`

mod bar;
mod identities;
mod stop;

use std::io::IsTerminal as _;
use std::sync::Arc;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use load::{Chain, LoadReport, LoadSpec, Progress, ReadError, ReadReport, ReadSpec};
use sdk::broadcast::Acknowledge;
use sdk::connection::Target;
use sdk::connection_file::ConnectionFile;
use sdk::deliver::DeliverError;
use sdk::envelope::EnvelopeSigner;
use serde::Serialize;

use crate::arguments::duration;
use crate::broadcast::AcknowledgeArg;
use crate::config_block::read_block;
use crate::connect::{NodeArgs, connect_to_read, reachable};
use crate::{Failure, output};
use identities::KeyArg;

/// Maximum number of streams. Each stream has its own connection.
const STREAMS_MAX: u64 = 1000;
const IN_FLIGHT_MAX: u64 = 1_000_000;
/// Default number of in-flight envelopes per stream.
const IN_FLIGHT: usize = 1000;
/// Default number of in-flight envelopes per connection with `--one-by-one`.
const IN_FLIGHT_ONE_BY_ONE: usize = 32;
/// Default number of connections with `--one-by-one`.
const CONNECTIONS: usize = 4;
/// Maximum payload size. No node accepts larger messages.
const PAYLOAD_BYTES_MAX: u64 = 100 << 20;

/// Benchmark channels, and check for lost or duplicated envelopes.
///
/// Signs all envelopes first, sends them on several streams, follows each channel's blocks, and checks that they
/// contain every acknowledged envelope, byte for byte. Prints throughput and the latency until the envelope's block
/// arrives, plus one line of JSON if the output is a file or pipe. Latency is measured from the send time, or with
/// --rate from the scheduled time, so that it includes waiting for a stalled node.
///
/// Signed envelopes are kept in memory until they are sent: about 2.1 KiB each with the default payload of 1 KiB, 106
/// MB for 50,000 (--memory sets the limit).
///
/// Ctrl-C stops sending, waits for the envelopes in flight, and reports on them.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain bench -c ordain-quickstart/connection.json
  ordain bench -c connection.json -n 200000 --streams 8 --acknowledge committed
  # latency at a fixed rate
  ordain bench -c connection.json --rate 5000 --payload 256 --json
  ordain bench -c connection.json --key p256 --channel one --channel two
  ordain bench -c connection.json --payload 16384 -n 20000  # large envelopes
  ordain bench -c connection.json --one-by-one --connections 4 --in-flight 32 \\
      --pid \"$(pgrep -xo orderer)\"
  ordain bench -c connection.json --read --no-verify  # block delivery speed

Exit status: 0 if every acknowledged envelope was delivered exactly once; 1 if an envelope was lost, duplicated or \
rejected, or another error occurred; 2 if the command line is invalid; 130 after Ctrl-C.")]
pub(super) struct Args {
    /// Total number of envelopes to send across all streams and channels.
    #[arg(short = 'n', long, value_name = "N", default_value_t = 50_000, value_parser = between::<usize>(1, u64::from(u32::MAX)))]
    envelopes: usize,
    /// Bytes of random data per envelope.
    #[arg(long, value_name = "BYTES", default_value_t = 1024, value_parser = between::<usize>(0, PAYLOAD_BYTES_MAX))]
    payload: usize,
    /// Number of broadcast streams, each on its own connection, distributed across all orderers.
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = between::<usize>(1, STREAMS_MAX))]
    streams: usize,
    /// Open a stream for each envelope, as Fabric's gateway does.
    #[arg(long, conflicts_with = "streams")]
    one_by_one: bool,
    /// Submit idempotently, as the SDK does, on the connection file's channel. Implies --acknowledge committed.
    #[arg(long, conflicts_with_all = ["one_by_one", "acknowledge", "channel", "read"])]
    idempotent: bool,
    /// Number of connections shared by the streams with --one-by-one, distributed across all orderers [default: 4].
    #[arg(long, value_name = "N", requires = "one_by_one", value_parser = between::<usize>(1, STREAMS_MAX))]
    connections: Option<usize>,
    /// Maximum number of in-flight envelopes per stream, or per connection with --one-by-one [default: 1000, or 32 with
    /// --one-by-one].
    #[arg(long, value_name = "N", value_parser = between::<usize>(1, IN_FLIGHT_MAX))]
    in_flight: Option<usize>,
    /// Process id of the node, if it runs on this machine; adds its CPU time to the report.
    #[arg(long, value_name = "PID")]
    pid: Option<u32>,
    /// When to acknowledge an envelope [default: the node's setting].
    #[arg(long, value_enum)]
    acknowledge: Option<AcknowledgeArg>,
    /// Total envelopes per second across all streams; unlimited by default.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Type of the signing key; the connection file must list an identity with this key type. If several types are
    /// specified, they are used in turn.
    #[arg(long, value_enum, value_delimiter = ',')]
    key: Vec<KeyArg>,
    /// Sign with all identities of the connection file in turn.
    #[arg(long, conflicts_with = "key")]
    all_identities: bool,
    /// Channel to benchmark [default: the connection file's channel]. May be repeated to distribute envelopes across
    /// several channels.
    #[arg(long, value_name = "NAME")]
    channel: Vec<String>,
    /// How long to wait for the next outstanding response or block.
    #[arg(long, value_name = "TIME", default_value = "30s", visible_alias = "timeout", value_parser = duration)]
    patience: Duration,
    /// Memory limit for signed envelopes, in MiB.
    #[arg(long, value_name = "MIB", default_value_t = load::MEMORY_BYTES_MAX >> 20, value_parser = between::<u64>(1, 1 << 30))]
    memory: u64,
    /// Read the channels from block 0 instead of writing to them.
    #[arg(long, conflicts_with_all = ["envelopes", "payload", "streams", "one_by_one", "connections", "in_flight", "pid", "acknowledge", "rate", "patience", "memory"])]
    read: bool,
    /// With --read: do not verify links, hashes and signatures.
    #[arg(long, requires = "read")]
    no_verify: bool,
    /// Print only the JSON line, even on a terminal.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    node: NodeArgs,
}

fn between<T>(min: u64, max: u64) -> RangedU64ValueParser<T>
where
    T: TryFrom<u64> + Clone + Send + Sync + 'static,
    <T as TryFrom<u64>>::Error: Send + Sync + 'static + std::error::Error + ToString,
{
    RangedU64ValueParser::new().range(min..=max)
}

fn is_pruned(error: &ReadError) -> bool {
    matches!(
        error,
        ReadError::Deliver {
            source: DeliverError::Refused { status: 404 },
            ..
        }
    )
}

impl Args {
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        let channels = std::mem::take(&mut self.channel);
        let connection = std::mem::take(&mut self.node).resolve(channels.first().cloned())?;
        let channels = if channels.is_empty() {
            vec![connection.channel.clone()]
        } else {
            channels
        };
        let identities = if self.all_identities {
            identities::all(&connection)?
        } else {
            identities::chosen(&connection, &self.key)?
        };
        let signers = identities::signers(&identities, &channels)?;
        let progress = Arc::new(Progress::default());
        if self.read {
            let read = Box::pin(self.read(&connection, &signers, &progress));
            let report = stop::on_signal(read, &progress).await?;
            return self.print_report(&report, || {
                if report.ok {
                    Ok(())
                } else {
                    Err(stop::interrupted())
                }
            });
        }
        self.check_pid()?;
        let spec = self.spec(&connection, signers).await?;
        let bar = bar::for_load(&progress, spec.envelopes);
        let run = async {
            let mut load = load::Load::prepare(&spec, &progress, None).await?;
            if self.idempotent {
                load.submit_idempotently(&connection)?;
            }
            load.send().await;
            Ok(load.finish().await.0)
        };
        let report = stop::on_signal(run, &progress).await;
        bar.finish_and_clear();
        let report = report?;
        self.print_report(&report, || verdict(&report))
    }

    /// Validates `--pid` up front, so that a long run is not wasted.
    fn check_pid(&self) -> Result<(), Failure> {
        match self.pid {
            Some(_) if !cfg!(target_os = "linux") => {
                Err(Failure::usage("--pid: CPU times are available only on Linux").hint("omit --pid"))
            }
            Some(pid) if load::cpu_time(pid).is_none() => {
                let failure = Failure::usage(format!("--pid: there is no process {pid} on this machine"));
                Err(failure.hint(
                    "run pgrep orderer to find the node's process id; omit --pid if the node runs on \
                     another machine",
                ))
            }
            _ => Ok(()),
        }
    }

    async fn spec(
        &self,
        connection: &ConnectionFile,
        signers: Vec<EnvelopeSigner>,
    ) -> Result<LoadSpec, Failure> {
        let (streams, in_flight) = if self.one_by_one {
            (self.connections.unwrap_or(CONNECTIONS), IN_FLIGHT_ONE_BY_ONE)
        } else {
            (self.streams, IN_FLIGHT)
        };
        Ok(LoadSpec {
            envelopes: self.envelopes,
            payload_bytes: self.payload,
            streams,
            one_by_one: self.one_by_one,
            in_flight_max: self.in_flight.unwrap_or(in_flight),
            node_process: self.pid,
            acknowledge: self
                .acknowledge
                .or(self.idempotent.then_some(AcknowledgeArg::Committed))
                .map(Into::into),
            rate: self.rate,
            patience: self.patience,
            memory_bytes_max: self.memory << 20,
            ..LoadSpec::new(
                reachable(
                    crate::connect::targets(connection).await?,
                    signers.first().cloned(),
                )
                .await?,
                signers,
            )
        })
    }

    /// Reads the channels one after the other.
    async fn read(
        &self,
        connection: &ConnectionFile,
        signers: &[EnvelopeSigner],
        progress: &Arc<Progress>,
    ) -> Result<ReadReport, Failure> {
        let mut targets = crate::connect::targets(connection).await?;
        let Some(signer) = signers.first() else {
            return Err(Failure::usage("no channel specified"));
        };
        let reached = connect_to_read(&targets, signer).await?;
        let mut target = targets.remove(reached.index);
        let mut reports: Option<ReadReport> = None;
        let mut known = Vec::new();
        for signer in signers {
            if known.contains(&signer.channel()) {
                continue;
            }
            known.push(signer.channel());
            let report = loop {
                let chain = Chain::open(self.read_spec(connection, signer, target.clone())?).await?;
                let bar = bar::for_reading(progress, chain.blocks());
                let report = chain.read(progress).await;
                bar.finish_and_clear();
                if targets.is_empty() || !report.as_ref().is_err_and(is_pruned) {
                    break report?;
                }
                cli::note!("{} has pruned blocks; trying the next node", target.address);
                let reached = connect_to_read(&targets, signer).await?;
                target = targets.remove(reached.index);
            };
            reports = Some(match reports {
                Some(before) => before.and(report),
                None => report,
            });
        }
        reports.ok_or_else(|| Failure::usage("no channel specified"))
    }

    /// The genesis block in the connection file belongs to the file's channel only.
    fn read_spec(
        &self,
        connection: &ConnectionFile,
        signer: &EnvelopeSigner,
        target: Target,
    ) -> Result<ReadSpec, Failure> {
        let own = signer.channel().as_str() == connection.channel;
        let genesis = connection.genesis.as_deref().filter(|_| own && !self.no_verify);
        Ok(ReadSpec {
            target,
            signer: signer.clone(),
            verify: !self.no_verify,
            genesis: genesis.map(read_block).transpose()?,
        })
    }

    fn print_report<R: Serialize + std::fmt::Display>(
        &self,
        report: &R,
        verdict: impl FnOnce() -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if !self.json {
            output::lines(report)?;
            if let Some(note) = devnet::program::rate_note() {
                cli::note!("note: {note}");
            }
        }
        // Scripts that read a file or pipe expect the JSON line.
        if self.json || !std::io::stdout().is_terminal() {
            output::json(report)?;
        }
        verdict()
    }
}

fn verdict(report: &LoadReport) -> Result<(), Failure> {
    if report.ok {
        return Ok(());
    }
    if (report.missing, report.duplicated) == (0, 0) {
        if report.interrupted && report.failures.is_empty() {
            return Err(stop::interrupted());
        }
        return Err(Failure::new("not all envelopes were acknowledged and delivered").hint(reasons(report)));
    }
    if report.duplicated == 0 && !report.read_to_tip {
        return Err(Failure::new(format!(
            "{} acknowledged envelopes were not found, and the chain could not be read to its end: {}",
            report.missing,
            report.failures.join("; ")
        ))
        .hint(
            "the envelopes may have been lost; once the node is available again, check its blocks with \
             ordain deliver",
        ));
    }
    let failure = Failure::new(format!(
        "{} acknowledged envelopes are missing, and {} were delivered twice",
        report.missing, report.duplicated
    ));
    if report.acknowledge == Acknowledge::Committed.as_str() {
        return Err(failure
            .hint("this should never happen; keep the node's data directory and log for investigation"));
    }
    Err(failure.hint(
        "the node may have been killed; only --acknowledge committed guarantees that an envelope \
         survives a crash",
    ))
}

fn reasons(report: &LoadReport) -> String {
    match report.failures.first() {
        Some(first) => format!("first error: {first}"),
        None => "check the node's log".to_owned(),
    }
}
