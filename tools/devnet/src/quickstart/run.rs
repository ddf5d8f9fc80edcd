//! Runs the quickstart: prepares the folder, starts the nodes, joins the channel, runs the load test, prints the
//! summary and keeps serving.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::pending;
use load::Progress;
use sdk::verify::ChainVerifier;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::spawn_blocking;

use super::channel::{self, Channel};
use super::console::ConsoleProcess;
use super::error::QuickstartError;
use super::failover::Failover;
use super::layout::Layout;
use super::load::{LoadResult, LoadTest};
use super::report;
use super::settings::ReadPorts;
use super::status::StatusPoller;
use super::summary::Summary;
use super::terminal::Terminal;
use super::{Arguments, NO_OTHER_NODE};
use crate::node::NodeError;
use crate::supervisor::{Control, Observer, Supervisor};

/// If a step fails because a node died, the node's exit is detected within this time and reported instead of the step's
/// error.
const EXIT_NOTICE_TIME: Duration = Duration::from_millis(300);

pub(super) fn start(arguments: &Arguments, read_ports: ReadPorts) -> Result<(), QuickstartError> {
    arguments.check()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(QuickstartError::Runtime)?;
    let outcome = runtime.block_on(quickstart(arguments, read_ports));
    // Do not wait for threads that are still signing envelopes for an interrupted load.
    runtime.shutdown_background();
    outcome
}

async fn quickstart(arguments: &Arguments, read_ports: ReadPorts) -> Result<(), QuickstartError> {
    let mut signals = Signals::install().map_err(QuickstartError::Runtime)?;
    let terminal = Terminal::new();
    let folder = arguments.folder();
    let mut layout = Layout::open_or_make(&folder, &arguments.wanted(), SystemTime::now(), read_ports)?;
    if arguments.kill_leader && layout.nodes().len() == 1 {
        return Err(QuickstartError::Usage(NO_OTHER_NODE));
    }
    terminal.print(&report::folder(&layout));
    for change in layout.replace_taken_ports()? {
        terminal.print(&report::port_change(change));
    }
    let mut nodes = start_nodes(&layout)?;
    let run = Run {
        arguments,
        layout: &layout,
        terminal: &terminal,
        observer: terminal.observer(),
    };
    let outcome = run.serve(&mut nodes, &mut signals).await;
    let stopped = nodes.stop().await;
    outcome.and(stopped.map_err(Into::into))
}

/// Starts the nodes, which run this same binary.
fn start_nodes(layout: &Layout) -> Result<Supervisor, NodeError> {
    let program = std::env::current_exe().map_err(|source| NodeError::Start {
        path: "this program".into(),
        source,
    })?;
    let nodes = layout.nodes().iter();
    Supervisor::start(
        &program,
        nodes.map(|node| (node.name.clone(), node.folder.clone())),
    )
}

/// A quickstart with running nodes.
struct Run<'a> {
    arguments: &'a Arguments,
    layout: &'a Layout,
    terminal: &'a Terminal,
    observer: Observer,
}

impl Run<'_> {
    /// Runs all steps between starting and stopping the nodes.
    async fn serve(&self, nodes: &mut Supervisor, signals: &mut Signals) -> Result<(), QuickstartError> {
        let (channel, joined) = supervised(self.join(nodes), nodes, None, signals).await?;
        let _console = self.open_console().await;
        let poller = channel.poller();
        let network = Network {
            channel: &channel,
            joined,
            poller: poller.as_ref(),
            control: nodes.control(),
        };
        let restarts = Some(&self.observer);
        let summary = supervised(self.load(network), nodes, restarts, signals).await?;
        self.terminal.print(&summary.to_string());
        // The nodes keep running if standard output is closed.
        let _ = cli::output::summary(&summary.to_json());
        if self.arguments.exit {
            return Ok(());
        }
        self.terminal.print(report::SERVING);
        let _table = poller.map(|poller| self.terminal.show_status(poller.status()));
        let forever = pending::<Result<Infallible, _>>();
        match supervised(forever, nodes, restarts, signals).await {
            Err(QuickstartError::Interrupted) => {
                self.terminal.print(report::STOPPING);
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    /// Starts the console if requested. The console runs until the returned value is dropped. The nodes keep running if
    /// the console fails to start.
    async fn open_console(&self) -> Option<ConsoleProcess> {
        if !self.arguments.console {
            return None;
        }
        let file = self.layout.connection_file();
        let started = spawn_blocking(move || ConsoleProcess::start(&file)).await;
        match started {
            Ok(Ok(console)) => {
                self.terminal.print(&format!("console   {}", console.link));
                Some(console)
            }
            Ok(Err(error)) => {
                self.terminal.print(&report::no_console(self.layout, &error));
                None
            }
            Err(_) => None,
        }
    }

    /// Waits until the nodes are ready and have joined the channel. Also returns whether any had to join.
    fn join(
        &self,
        nodes: &Supervisor,
    ) -> impl Future<Output = Result<(Channel, bool), QuickstartError>> + use<'_> {
        let (ready, serving) = (nodes.ready(), report::nodes(self.layout, nodes));
        async move {
            ready.await?;
            self.terminal.print(&serving);
            let channel = Channel::open(self.layout)?;
            let joined = channel.join(&self.layout.genesis_file()).await?;
            Ok((channel, joined))
        }
    }

    async fn load(&self, network: Network<'_>) -> Result<Summary, QuickstartError> {
        let Network {
            channel,
            joined,
            poller,
            control,
        } = network;
        let _table = poller.map(|poller| self.terminal.show_status(poller.status()));
        if let Some(poller) = poller {
            channel::leader(poller).await?;
        }
        let height = channel.height().await?;
        let verifier = channel.verify(height).await?;
        self.terminal.print(&report::channel(joined, height));
        let failover = poller
            .filter(|_| self.arguments.kill_leader)
            .map(|poller| Failover {
                poller,
                control,
                terminal: self.terminal,
            });
        let test = LoadTest {
            channel,
            count: self.arguments.count(),
            poller,
            failover,
        };
        let result = match test.count {
            0 => None,
            _ => Some(self.run_load(&test, verifier).await?),
        };
        let height = channel.height().await?;
        let status = poller.map(|poller| poller.status().borrow().clone());
        Ok(Summary::new(
            self.arguments,
            self.layout,
            result,
            height,
            status.as_ref(),
        ))
    }

    async fn run_load(
        &self,
        test: &LoadTest<'_>,
        verifier: ChainVerifier,
    ) -> Result<LoadResult, QuickstartError> {
        let progress = Arc::new(Progress::default());
        let view = self.terminal.show_load(&progress, test.count);
        let result = test.run(verifier, &progress).await?;
        view.finish().await;
        Ok(result)
    }
}

/// A channel that all nodes have joined.
struct Network<'a> {
    channel: &'a Channel,
    joined: bool,
    poller: Option<&'a StatusPoller>,
    control: Control,
}

/// Runs `work` until a signal arrives or a node dies. With `restarts`, the nodes of a cluster are restarted instead.
async fn supervised<T>(
    work: impl Future<Output = Result<T, QuickstartError>>,
    nodes: &mut Supervisor,
    restarts: Option<&Observer>,
    signals: &mut Signals,
) -> Result<T, QuickstartError> {
    let outcome = tokio::select! {
        () = signals.received() => return Err(QuickstartError::Interrupted),
        error = nodes.run(restarts) => return Err(error.into()),
        outcome = work => outcome,
    };
    if outcome.is_err()
        && let Ok(error) = tokio::time::timeout(EXIT_NOTICE_TIME, nodes.run(restarts)).await
    {
        return Err(error.into());
    }
    outcome
}

struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

impl Signals {
    fn install() -> std::io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    async fn received(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
            _ = self.hang_up.recv() => {}
        }
    }
}
