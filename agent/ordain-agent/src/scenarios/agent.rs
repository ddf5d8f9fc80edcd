//! Simulates an agent process as a runtime with a paused clock. The agent is suspended while the runtime is not polled,
//! and dropping the runtime simulates a crash.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::FutureExt as _;
use parking_lot::Mutex;
use sdk::connection::simulation;
use services::member::{Member, MemberSettings, OWN, mark_restored};
use services::modules::Rules;
use services::store::Store;
use tempfile::TempDir;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;
use tokio::time::{Instant, advance, sleep};

use super::host::{Host, Switch};
use super::network::temporary_folder;
use super::orderers::Orderers;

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
    /// A crash followed by `state rebuild`.
    Rebuild,
    /// A crash, after which the folder is replaced by its last copy.
    Rollback,
    /// A crash followed by `restore` from the last copy.
    Restore,
}

pub(super) struct Agent {
    org: &'static str,
    settings: MemberSettings,
    switch: Arc<Switch>,
    orderers: Arc<Orderers>,
    is_isolated: watch::Sender<bool>,
    process: Option<Process>,
    /// The current outage, and when it began.
    outage: Option<(Outage, Duration)>,
    folder: TempDir,
    copy: Option<TempDir>,
}

struct Process {
    member: Member,
    host: Arc<Host>,
    runtime: Runtime,
}

impl Agent {
    /// Starts an agent on an empty folder.
    pub(super) fn start(
        org: &'static str,
        mut settings: MemberSettings,
        switch: &Arc<Switch>,
        orderers: &Arc<Orderers>,
    ) -> Self {
        let folder = temporary_folder();
        folder.path().clone_into(&mut settings.folder);
        let mut agent = Self {
            org,
            settings,
            switch: Arc::clone(switch),
            orderers: Arc::clone(orderers),
            is_isolated: watch::Sender::new(false),
            process: None,
            outage: None,
            folder,
            copy: None,
        };
        agent.launch(Duration::ZERO, false);
        agent
    }

    pub(super) fn org(&self) -> &'static str {
        self.org
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.outage.is_none()
    }

    /// Whether a task has panicked.
    pub(super) fn has_failed(&self) -> bool {
        let ended = |process: &Process| process.member.ended().now_or_never().is_some();
        self.process.as_ref().is_some_and(ended)
    }

    /// Calls `work` on the agent's runtime, if the agent is running.
    pub(super) fn request(&self, work: impl FnOnce(&Member)) {
        if let Some(Process {
            member,
            host,
            runtime,
        }) = self.running()
        {
            run(runtime, host, async { work(member) });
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

    /// Copies the folder, like a disk snapshot.
    pub(super) fn copy_folder(&mut self) {
        let copy = temporary_folder();
        copy_files(self.folder.path(), copy.path());
        self.copy = Some(copy);
    }

    pub(super) fn begin_outage(&mut self, outage: Outage, now: Duration) {
        self.outage = Some((outage, now));
        match outage {
            Outage::Pause | Outage::Suspend => {}
            Outage::Isolate => drop(self.is_isolated.send_replace(true)),
            Outage::Crash | Outage::Rebuild | Outage::Rollback | Outage::Restore => self.process = None,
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
        let folder = self.folder.path();
        if matches!(outage, Outage::Rollback | Outage::Restore) {
            copy_files(self.copy.as_ref().expect("the folder was copied").path(), folder);
        }
        if matches!(outage, Outage::Rebuild | Outage::Restore) {
            fs::remove_file(folder.join(STATE)).unwrap();
        }
        self.launch(now, outage == Outage::Restore);
        true
    }

    fn launch(&mut self, now: Duration, is_restored: bool) {
        let host = Arc::new(Host {
            org: self.org,
            switch: Arc::clone(&self.switch),
            orderers: Arc::clone(&self.orderers),
            is_isolated: self.is_isolated.subscribe(),
            clock: Mutex::new((Instant::now(), SystemTime::now())),
        });
        if is_restored {
            let own = self.folder.path().join(OWN);
            let marking = async { mark_restored(&Store::create(&own).unwrap()).await };
            run(&runtime(&host), &host, marking).unwrap();
        }
        let runtime = runtime(&host);
        let member = run(&runtime, &host, async {
            *host.clock.lock() = (Instant::now(), SystemTime::UNIX_EPOCH + now);
            Member::start(self.settings.clone(), Rules::default()).await
        });
        let member = member.unwrap();
        self.process = Some(Process {
            member,
            host,
            runtime,
        });
    }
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
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}
