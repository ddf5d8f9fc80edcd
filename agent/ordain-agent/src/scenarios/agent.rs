//! Simulates an agent process as a runtime with a paused clock. The agent is suspended while the runtime is not polled,
//! and dropping the runtime simulates a crash.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::FutureExt as _;
use parking_lot::Mutex;
use relayer::Relays;
use sdk::connection::simulation;
use services::member::{Member, OWN, mark_restored};
use services::replica::BlockApplier;
use services::replica::snapshot::{Import, Scope, Writer};
use services::store::Store;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::time::{Instant, advance, sleep};

use super::api::Api;
use super::books::Books;
use super::chain::rules;
use super::coverage::Coverage;
use super::host::{Host, Switch};
use super::member::{self, Done, User};
use super::network::{CHANNELS, PARTNER, key, renew, temporary_folder};
use super::orderers::Orderers;
use crate::config::Config;
use crate::server::{self, channels::Channels};

const STATE: &str = "state.redb";

/// The kind of a temporary agent outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outage {
    /// The process is stopped, and both clocks continue.
    Pause,
    /// The machine is suspended, and its monotonic clock stops.
    Suspend,
    /// The agent can reach other agents, but no orderer.
    Isolate,
    /// The process is killed.
    Crash,
    /// A crash, after which the agent signs with another certificate.
    Renew,
    /// A crash followed by `state rebuild`.
    Rebuild,
    /// A crash followed by `state import` of another member's snapshot.
    Import,
    /// A crash, after which the folder is replaced by its last copy.
    Rollback,
    /// A crash followed by `restore` from the last copy.
    Restore,
}

/// The parts of a scenario that all agents share.
#[derive(Clone)]
pub(super) struct Surroundings {
    pub(super) switch: Arc<Switch>,
    /// The orderers of each ordering channel.
    pub(super) ledgers: Vec<Arc<Orderers>>,
    pub(super) books: Arc<Mutex<Books>>,
    pub(super) coverage: Coverage,
}

pub(super) struct Agent {
    org: &'static str,
    config: Config,
    around: Surroundings,
    /// When the current outage ends.
    pub(super) returns_at: Duration,
    is_isolated: watch::Sender<bool>,
    process: Option<Process>,
    /// The current outage, and when it began.
    outage: Option<(Outage, Duration)>,
    folder: TempDir,
    copy: Option<TempDir>,
}

struct Process {
    user: User,
    member: Member,
    channels: Arc<Channels>,
    gateway: Option<Relays>,
    host: Arc<Host>,
    runtime: Runtime,
}

impl Agent {
    /// Starts an agent on an empty folder.
    pub(super) fn start(org: &'static str, mut config: Config, around: &Surroundings) -> Self {
        let folder = temporary_folder();
        folder.path().clone_into(&mut config.folder);
        let mut agent = Self {
            org,
            config,
            around: around.clone(),
            returns_at: Duration::ZERO,
            is_isolated: watch::Sender::new(false),
            process: None,
            outage: None,
            folder,
            copy: None,
        };
        agent.launch(Duration::ZERO);
        agent
    }

    pub(super) fn org(&self) -> &'static str {
        self.org
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.outage.is_none()
    }

    pub(super) fn is_rolled_back(&self) -> bool {
        matches!(self.outage, Some((Outage::Rollback, _)))
    }

    /// Whether a task has panicked.
    pub(super) fn has_failed(&self) -> bool {
        let ended = |process: &Process| {
            process
                .channels
                .running()
                .any(|(_, channel)| channel.member.ended().now_or_never().is_some())
        };
        self.process.as_ref().is_some_and(ended)
    }

    /// Returns the member of the first ordering channel. The agent must not have crashed.
    pub(super) fn member(&self) -> &Member {
        &self.process.as_ref().unwrap().member
    }

    /// Starts a user's task on the agent's runtime, if the agent is running.
    pub(super) fn spawn<F: Future<Output = Done> + Send + 'static>(&self, task: impl FnOnce(User) -> F) {
        if let Some(Process { user, runtime, .. }) = self.running() {
            runtime.spawn(task(user.clone()).boxed());
        }
    }

    pub(super) fn request_session(&self) {
        if let Some(Process {
            gateway: Some(gateway),
            host,
            runtime,
            ..
        }) = self.running()
        {
            run(runtime, host, async {
                member::request_session(self.member(), gateway);
            });
        }
    }

    /// Advances time, if the agent is running.
    pub(super) fn advance(&self, time: Duration) {
        if let Some(Process { runtime, host, .. }) = self.running() {
            run(runtime, host, async { sleep(time).await });
        }
    }

    fn running(&self) -> Option<&Process> {
        let is_running = matches!(self.outage, None | Some((Outage::Isolate, _)));
        self.process.as_ref().filter(|_| is_running)
    }

    /// Sets `Channel.Partners` for the next start.
    pub(super) fn set_partners(&mut self, partners: BTreeMap<String, String>) {
        self.config.channels[0].partners = partners;
    }

    /// Copies the folder, like a disk snapshot.
    pub(super) fn copy_folder(&mut self) {
        let copy = temporary_folder();
        copy_files(self.folder.path(), copy.path());
        self.copy = Some(copy);
    }

    pub(super) fn begin_outage(&mut self, outage: Outage, now: Duration, end: Duration) {
        self.returns_at = end;
        self.outage = Some((outage, now));
        match outage {
            Outage::Pause | Outage::Suspend => {}
            Outage::Isolate => drop(self.is_isolated.send_replace(true)),
            _ => self.process = None,
        }
    }

    /// Returns whether a new process was started.
    pub(super) fn end_outage(&mut self, now: Duration) -> bool {
        let Some((outage, since)) = self.outage.take() else {
            return false;
        };
        if let Some(Process { runtime, host, .. }) = &self.process {
            match outage {
                Outage::Pause => run(runtime, host, advance(now.saturating_sub(since))),
                Outage::Suspend => host.skip(now.saturating_sub(since)),
                _ => drop(self.is_isolated.send_replace(false)),
            }
            return false;
        }
        if outage == Outage::Renew {
            for channel in &mut self.config.channels {
                renew(&mut channel.connection);
            }
        }
        let folder = self.folder.path();
        if matches!(outage, Outage::Rollback | Outage::Restore) {
            copy_files(self.copy.as_ref().expect("the folder was copied").path(), folder);
        }
        for (ledger, name) in self.around.ledgers.iter().zip(CHANNELS) {
            let host = self.host();
            run(&runtime(&host), &host, repair(outage, folder.join(name), ledger));
        }
        self.launch(now);
        true
    }

    fn host(&self) -> Arc<Host> {
        Arc::new(Host {
            org: self.org,
            switch: Arc::clone(&self.around.switch),
            ledgers: self.around.ledgers.clone(),
            is_isolated: self.is_isolated.subscribe(),
            clock: Mutex::new((Instant::now(), SystemTime::now())),
        })
    }

    fn launch(&mut self, now: Duration) {
        let (host, mut config) = (self.host(), self.config.clone());
        // A simulated machine has no socket for the gateway's listener.
        for channel in &mut config.channels {
            channel.relay.gateway = None;
        }
        let runtime = runtime(&host);
        let (channels, routes) = run(&runtime, &host, async {
            *host.clock.lock() = (Instant::now(), SystemTime::UNIX_EPOCH + now);
            server::start_without_listeners(&config, &key(self.org), &rules()).await
        });
        let member = channels.get(CHANNELS[0]).unwrap().member.clone();
        let user = User {
            api: Api {
                routes,
                coverage: self.around.coverage.clone(),
            },
            account: member.account(),
            books: Arc::clone(&self.around.books),
            network: Arc::clone(&self.around.ledgers[0].chain().network),
        };
        let gateway = run(&runtime, &host, async {
            member::start_gateway(&member, &self.config.channels[0].relay)
        });
        self.process = Some(Process {
            user,
            member,
            channels,
            gateway,
            host,
            runtime,
        });
    }
}

/// Does the work of the operator's command on the folder of one ordering channel.
async fn repair(outage: Outage, folder: PathBuf, ledger: &Orderers) {
    match outage {
        Outage::Rebuild | Outage::Restore => fs::remove_file(folder.join(STATE)).unwrap(),
        Outage::Import => import(&folder.join(STATE), ledger).await,
        _ => {}
    }
    if outage == Outage::Restore {
        mark_restored(&Store::create(&folder.join(OWN)).unwrap())
            .await
            .unwrap();
    }
}

async fn import(target: &Path, ledger: &Orderers) {
    let (folder, blocks) = (temporary_folder(), ledger.chain().blocks.clone());
    let (snapshot, tag) = (folder.path().join("snapshot"), ledger.chain().network.tag());
    let exporter = Store::create(&folder.path().join(STATE)).unwrap();
    let mut applier = BlockApplier::open(exporter.clone(), &blocks[0], rules(), bytes::Bytes::new()).unwrap();
    applier.take(blocks).await.unwrap();
    let mut writer = Writer::create(&snapshot, tag, Scope::State).unwrap();
    writer.push_all(&exporter.view().unwrap()).unwrap();
    writer.finish(&key(PARTNER)).unwrap();
    let import = Import::stage(&snapshot, tag, Scope::State, target).await.unwrap();
    fs::remove_file(import.install().unwrap().unwrap()).unwrap();
}

/// Builds a runtime without an I/O driver, so that no task can use a real socket.
fn runtime(host: &Arc<Host>) -> Runtime {
    let host = Arc::clone(host);
    Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .on_thread_start(move || simulation::set_host(Some(Arc::clone(&host) as _)))
        .build()
        .unwrap()
}

fn run<T>(runtime: &Runtime, host: &Arc<Host>, work: impl Future<Output = T>) -> T {
    simulation::set_host(Some(Arc::clone(host) as _));
    let output = runtime.block_on(work);
    simulation::set_host(None);
    output
}

fn copy_files(from: &Path, to: &Path) {
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if source.is_dir() {
            fs::create_dir_all(&target).unwrap();
            copy_files(&source, &target);
        } else {
            fs::copy(source, target).unwrap();
        }
    }
}
