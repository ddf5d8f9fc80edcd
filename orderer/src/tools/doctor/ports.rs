//! Finds the processes that use the node's ports.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use client::diagnostics::{Code, Finding};

use crate::config::{Config, Listen};
use crate::tools::config_check::dry_run::all_listeners;
use crate::tools::config_check::resources::is_in_use;

/// Process name of a running node.
const OWN_NAME: &str = "orderer";
/// State of a listening socket in `/proc/net/tcp`.
const LISTENING: &str = "0A";

#[derive(Clone, Debug, PartialEq, Eq)]
struct ListeningProcess {
    id: u32,
    name: String,
}

struct Socket {
    /// The target of its links in `/proc/PID/fd`.
    link: String,
    user: u32,
}

/// Returns a finding for each listener whose port is in use.
pub(super) fn findings(config: &Config) -> Vec<Finding> {
    let listeners = all_listeners(config)
        .into_iter()
        .filter(|listener| is_in_use(listener.listen));
    listeners
        .map(|listener| {
            port_in_use(
                listener.name,
                listener.listen,
                holder(listener.listen.port).as_ref(),
            )
        })
        .collect()
}

fn port_in_use(name: &str, listen: &Listen, holder: Option<&ListeningProcess>) -> Finding {
    let location = format!("{name} listener {listen}");
    match holder {
        Some(ListeningProcess { id, name }) if name == OWN_NAME => Finding::ok(
            location,
            format!("process {id} ({name}) is listening on this port"),
        ),
        Some(ListeningProcess { id, name: other }) => {
            let what = format!("the port is in use by process {id} ({other}), which is not an orderer");
            Finding::problem(Code::PortInUse, location, what)
        }
        None => {
            let what = "the port is in use by a process that the current user cannot inspect";
            let next = format!(
                "run this command as the node's user or as root, or find the process with: ss -ltnp 'sport = :{}'",
                listen.port
            );
            Finding::warning(Code::PortInUse, location, what).with_next(next)
        }
    }
}

/// The process that listens on `port`, if this user may see it.
fn holder(port: u16) -> Option<ListeningProcess> {
    let sockets: Vec<_> = ["/proc/net/tcp", "/proc/net/tcp6"]
        .iter()
        .filter_map(|table| fs::read_to_string(table).ok())
        .flat_map(|table| listening(&table, port))
        .collect();
    let processes = fs::read_dir("/proc").ok()?;
    let ids = processes.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<u32>().ok());
    let processes: Vec<_> = ids
        .filter_map(|id| {
            let name = fs::read_to_string(format!("/proc/{id}/comm")).ok()?;
            Some(ListeningProcess {
                id,
                name: name.trim().to_owned(),
            })
        })
        .collect();
    let inspected = processes.iter().find(|process| has_one(process.id, &sockets));
    inspected
        .or_else(|| {
            processes
                .iter()
                .find(|process| is_sandboxed_node(process, &sockets))
        })
        .cloned()
}

/// systemd's `PrivateUsers` hides a node's file descriptors even from the node's user, but not the owner of its sockets.
fn is_sandboxed_node(process: &ListeningProcess, sockets: &[Socket]) -> bool {
    let user = rustix::process::geteuid().as_raw();
    process.name == OWN_NAME
        && sockets.iter().any(|socket| socket.user == user)
        && fs::metadata(format!("/proc/{}", process.id)).is_ok_and(|folder| folder.uid() == user)
        && fs::read_link(format!("/proc/{}/exe", process.id)).is_err()
}

fn has_one(id: u32, sockets: &[Socket]) -> bool {
    let Ok(files) = fs::read_dir(format!("/proc/{id}/fd")) else {
        return false;
    };
    files
        .filter_map(|file| fs::read_link(file.ok()?.path()).ok())
        .any(|target| {
            sockets
                .iter()
                .any(|socket| target.as_os_str() == socket.link.as_str())
        })
}

/// Returns the sockets that listen on `port`, parsed from a kernel socket table.
fn listening(table: &str, port: u16) -> Vec<Socket> {
    let wanted = format!(":{port:04X}");
    let lines = table
        .lines()
        .skip(1)
        .map(|line| line.split_whitespace().collect::<Vec<_>>());
    lines
        .filter(|words| {
            words.get(1).is_some_and(|local| local.ends_with(&wanted)) && words.get(3) == Some(&LISTENING)
        })
        .filter_map(|words| {
            Some(Socket {
                link: format!("socket:[{}]", words.get(9)?),
                user: words.get(7)?.parse().ok()?,
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_process_that_listens_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        assert_eq!(holder(port).unwrap().id, std::process::id());
        let listen = Listen {
            host: "127.0.0.1".to_owned(),
            port,
        };
        assert!(is_in_use(&listen));
        drop(listener);
        assert!(!is_in_use(&listen));
    }

    #[test]
    fn port_is_problem_only_if_another_program_uses_it() {
        let listen = Listen {
            host: "127.0.0.1".to_owned(),
            port: 7050,
        };
        let by = |name: &str| ListeningProcess {
            id: 7,
            name: name.to_owned(),
        };
        let finding = port_in_use("general", &listen, Some(&by("nginx")));
        assert_eq!(
            finding.what,
            "the port is in use by process 7 (nginx), which is not an orderer"
        );
        assert_eq!(port_in_use("general", &listen, Some(&by("orderer"))).next, None);
        assert!(
            port_in_use("general", &listen, None)
                .next
                .unwrap()
                .contains("ss -ltnp")
        );
    }
}
