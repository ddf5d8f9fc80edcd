//! Quickstart output. Regular lines go to standard output. Errors, progress bars and the live table go to standard
//! error.

use std::io::IsTerminal as _;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cli::{Failure, output};
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use load::Progress;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::error::QuickstartError;
use super::status::ClusterStatus;
use super::{report, table};
use crate::supervisor::Observer;

/// How often a bar is redrawn.
const BAR_INTERVAL: Duration = Duration::from_millis(50);
/// How often progress is printed if there is no terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(1);
const BAR: &str = "load      {msg} {wide_bar} {human_pos}/{human_len} ";

/// Prints lines above progress bars and the live table.
#[derive(Clone)]
pub(super) struct Terminal {
    /// `None` without a terminal.
    bars: Option<MultiProgress>,
}

pub(super) fn print_error(error: &QuickstartError) {
    if output::is_json() {
        let failure = Failure::new(error).with_status(error.exit_code());
        let failure = match error.advice() {
            Some(advice) => failure.hint(advice),
            None => failure,
        };
        let _ = failure.report("error");
        return;
    }
    output::note(report::failure(error).trim_end());
}

impl Terminal {
    pub(super) fn new() -> Self {
        let bars = std::io::stderr().is_terminal().then(MultiProgress::new);
        Self { bars }
    }

    pub(super) fn print(&self, text: &str) {
        // The nodes keep running if standard output is closed.
        let print = || drop(output::step(text));
        match &self.bars {
            Some(bars) => bars.suspend(print),
            None => print(),
        }
    }

    pub(super) fn observer(&self) -> Observer {
        let terminal = self.clone();
        Arc::new(move |event| terminal.print(&report::node_event(&event)))
    }

    /// Shows the progress of a load of `count` envelopes until [`LiveView::finish`].
    pub(super) fn show_load(&self, progress: &Arc<Progress>, count: u32) -> LiveView {
        let bar = self.bars.as_ref().map(|bars| bars.add(new_bar(count)));
        let (finish, finished) = oneshot::channel();
        let view = ProgressView {
            terminal: self.clone(),
            progress: progress.clone(),
            count: u64::from(count),
            bar: bar.clone(),
        };
        LiveView {
            bars: bar.into_iter().collect(),
            finish: Some(finish),
            task: Some(tokio::spawn(view.run(finished))),
        }
    }

    /// Shows the status of the nodes until the view is dropped.
    pub(super) fn show_status(&self, status: watch::Receiver<ClusterStatus>) -> LiveView {
        let lines = status.borrow().0.len() + 1;
        let bars: Vec<_> = match &self.bars {
            Some(bars) => (0..lines).map(|_| bars.add(new_line())).collect(),
            None => Vec::new(),
        };
        let task = if bars.is_empty() {
            tokio::spawn(print_changes(self.clone(), status))
        } else {
            tokio::spawn(redraw_table(bars.clone(), status))
        };
        LiveView {
            bars,
            finish: None,
            task: Some(task),
        }
    }
}

fn new_bar(count: u32) -> ProgressBar {
    let bar = ProgressBar::new(u64::from(count));
    if let Ok(style) = ProgressStyle::with_template(BAR) {
        bar.set_style(style);
    }
    bar
}

fn new_line() -> ProgressBar {
    let line = ProgressBar::new_spinner();
    if let Ok(style) = ProgressStyle::with_template("{msg}") {
        line.set_style(style);
    }
    line
}

/// A view that is redrawn in place and removed when dropped.
pub(super) struct LiveView {
    bars: Vec<ProgressBar>,
    finish: Option<oneshot::Sender<()>>,
    task: Option<JoinHandle<()>>,
}

impl LiveView {
    pub(super) async fn finish(mut self) {
        // Fails only if the task has ended.
        let _ = self.finish.take().map(|finish| finish.send(()));
        if let Some(task) = self.task.take() {
            let _ = task.await;
        }
    }
}

impl Drop for LiveView {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
        self.bars.iter().for_each(ProgressBar::finish_and_clear);
    }
}

async fn redraw_table(lines: Vec<ProgressBar>, mut status: watch::Receiver<ClusterStatus>) {
    loop {
        let rows = table::rows(&status.borrow_and_update());
        for (line, row) in lines.iter().zip(rows) {
            line.set_message(row);
        }
        tokio::time::sleep(BAR_INTERVAL).await;
        if status.changed().await.is_err() {
            return;
        }
    }
}

/// Prints leader and availability changes immediately, and heights periodically.
async fn print_changes(terminal: Terminal, mut status: watch::Receiver<ClusterStatus>) {
    let has_leader = status.wait_for(|status| status.leader().is_some());
    let mut is_running = has_leader.await.is_ok();
    while is_running {
        let now = status.borrow_and_update().clone();
        terminal.print(&table::line(&now));
        let is_urgent = |status: &ClusterStatus| table::leader_and_up(status) != table::leader_and_up(&now);
        let urgent = timeout(LINE_INTERVAL, status.wait_for(is_urgent)).await;
        let urgent = urgent.map(|changed| changed.is_ok());
        is_running = match urgent {
            Ok(is_running) => is_running,
            Err(_) => status.wait_for(|status| *status != now).await.is_ok(),
        };
    }
}

struct ProgressView {
    terminal: Terminal,
    progress: Arc<Progress>,
    count: u64,
    bar: Option<ProgressBar>,
}

impl ProgressView {
    async fn run(self, mut finished: oneshot::Receiver<()>) {
        let mut ticks = interval(if self.bar.is_some() {
            BAR_INTERVAL
        } else {
            LINE_INTERVAL
        });
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await; // the first tick completes immediately
        loop {
            tokio::select! {
                _ = &mut finished => break,
                _ = ticks.tick() => self.draw(),
            }
        }
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
        self.print_line();
    }

    fn draw(&self) {
        let (verb, done) = self.state();
        match &self.bar {
            Some(bar) => {
                bar.set_message(verb);
                bar.set_position(done);
            }
            // `run` prints the last line.
            None if done < self.count => self.print_line(),
            None => {}
        }
    }

    fn print_line(&self) {
        let (verb, done) = self.state();
        self.terminal.print(&report::progress(verb, done, self.count));
    }

    fn state(&self) -> (&'static str, u64) {
        let signed = self.progress.signed.load(Ordering::Relaxed);
        if signed < self.count {
            return ("signed", signed);
        }
        ("ordered", self.progress.delivered.load(Ordering::Relaxed))
    }
}
