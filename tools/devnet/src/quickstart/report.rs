//! Messages printed while a quickstart runs.

use std::io;
use std::time::Duration;

use indicatif::HumanCount;

use super::error::QuickstartError;
use super::layout::{CHANNEL, Layout, PortChange};
use super::status::Term;
use crate::node::{LogTail, UnexpectedExit};
use crate::ports::address;
use crate::supervisor::{Event, RESTART_DELAY, Supervisor};
use crate::{program, shell};

pub(super) const SERVING: &str = "\nServing until Ctrl-C.";
pub(super) const STOPPING: &str = "\nStopping. Run the same command to resume this chain.";

pub(super) fn folder(layout: &Layout) -> String {
    let what = if layout.is_new() {
        "created: identities, genesis block, settings"
    } else {
        "resuming the existing network"
    };
    format!("directory {} ({what})", layout.folder().display())
}

pub(super) fn port_change(PortChange { from, to }: PortChange) -> String {
    format!(
        "port      {from} is in use by another program; using {to} instead (updated orderer.yaml and connection.json)"
    )
}

pub(super) fn nodes(layout: &Layout, nodes: &Supervisor) -> String {
    let lines = layout.nodes().iter().zip(nodes.process_ids()).map(|(node, id)| {
        let (name, address) = (&node.name, address(node.ports.general));
        format!("node      {name} serves on {address}{}", process(id))
    });
    lines.collect::<Vec<_>>().join("\n")
}

pub(super) fn channel(joined: bool, height: u64) -> String {
    let how = if joined {
        "joined".to_owned()
    } else {
        format!("{}, verified", blocks(height))
    };
    format!("channel   {CHANNEL} ({how})")
}

pub(super) fn no_console(layout: &Layout, error: &io::Error) -> String {
    let (ordain, file) = (program::command("ordain"), shell::word(&layout.connection_file()));
    format!("console   failed to start: {error}; for details, run {ordain} console -c {file}")
}

pub(super) fn blocks(count: u64) -> String {
    cli::output::counted(HumanCount(count), "block")
}

pub(super) fn progress(verb: &str, done: u64, all: u64) -> String {
    format!(
        "load      {} of {} envelopes {verb}",
        HumanCount(done),
        HumanCount(all)
    )
}

pub(super) fn killed(name: &str, term: Term, ordered: u64) -> String {
    format!(
        "killed    {name}, the leader in {term}, after {} envelopes (SIGKILL)",
        HumanCount(ordered)
    )
}

pub(super) fn elected(name: &str, term: Term, after: Duration) -> String {
    format!("leader    {name} leads in {term}, {} later", seconds(after))
}

pub(super) fn recovered(name: &str, process_id: Option<u32>) -> String {
    format!("restarted {name} is serving again{}", process(process_id))
}

fn process(id: Option<u32>) -> String {
    id.map_or_default(|id| format!(", process {id}"))
}

pub(super) fn node_event(event: &Event<'_>) -> String {
    match event {
        Event::Exited(UnexpectedExit { name, status, .. }) => format!(
            "stopped   {name} exited ({status}); the other nodes continue; restarting it in {} s",
            RESTART_DELAY.as_secs()
        ),
        Event::Recovered { name, process_id } => recovered(name, *process_id),
        Event::GivenUp { name, reason, log } => {
            let log = log.map_or_default(|log| format!("\n{}", log_tail(log)));
            format!("down      {name} will not be restarted: {reason}. The other nodes continue.{log}")
        }
    }
}

fn log_tail(log: &LogTail) -> String {
    let lines: String = log.lines.iter().flat_map(|line| ["  ", line, "\n"]).collect();
    format!("Last lines of {}:\n{lines}", log.file.display())
}

pub(super) fn seconds(time: Duration) -> String {
    format!("{:.2} s", time.as_secs_f64())
}

/// Formats the error, the end of the node's log, and the next step.
pub(super) fn failure(error: &QuickstartError) -> String {
    let mut parts = vec![format!("\norderer quickstart: {error}\n")];
    parts.extend(error.log().map(log_tail));
    if let Some(advice) = error.advice() {
        parts.push(format!("What next: {advice}.\n"));
    }
    parts.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::NodeError;

    fn log() -> LogTail {
        LogTail {
            file: "d/orderer.log".into(),
            lines: vec!["one".into(), "two".into()],
        }
    }

    #[test]
    fn abandoned_node_is_reported_with_log() {
        let text = node_event(&Event::GivenUp {
            name: "orderer1",
            reason: "it ended".into(),
            log: Some(&log()),
        });
        let expected = "down      orderer1 will not be restarted: it ended. The other nodes continue.\nLast lines of d/orderer.log:\n  \
                    one\n  two\n";
        assert_eq!(text, expected);
    }

    #[test]
    fn dead_node_is_reported_with_log_and_advice() {
        let error = NodeError::from(UnexpectedExit {
            name: "orderer1".into(),
            status: "exit status: 2".into(),
            log: log(),
        });
        let text = failure(&error.into());
        let begin = "\norderer quickstart: orderer1 died: exit status: 2\n\nLast lines of d/orderer.log:\n  one\n  two\n\nWhat next: ";
        assert!(text.starts_with(begin), "{text}");
    }
}
