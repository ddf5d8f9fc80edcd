//! Creates agents for the members of a new local network: settings, accounts, a setup with an asset, and a start
//! script.

use std::fmt::Write as _;
use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use client::crypto::{LOCAL_NAMES, OrgPaths};

use super::files::CRYPTO;
use super::{NetworkError, NetworkSpec, Organisation, connection_of, listed, write_error};
use crate::settings::scalar;
use crate::{program, shell};

/// The host name in an agent's certificate.
const HOST: &str = "agent";
/// The file with the TLS CAs of all members.
const MEMBERS: &str = "members.pem";
/// File name of the setup.
const SETUP: &str = "setup.yaml";
/// File name of the script.
const START: &str = "start";
/// The limit that members accept for a payment channel opened by another member.
const ACCEPT: &str = "eur=5000";

const HEAD: &str = "# Agent settings, created by `ordain network init`. See docs/services/settings.md for all keys. Paths are \
     relative to this directory.\n\n";

/// The first setup. Administrators of a majority of the members must sign it.
const SETUP_HEAD: &str = "# The channel's service settings, created by `ordain network init`. Omitted keys have their defaults.\n\n";

/// The parts of the script that are the same for every network.
const START_HEAD: &str = r#"#!/bin/sh
# Starts the programs of this network that are not running, each with NAME.log and NAME.pid in this folder. To restart a program,
# pass its name, for example `./start shop`. To stop all programs, run `kill $(cat *.pid)`.
set -eu
cd "$(dirname "$0")"

# macOS has no /proc, and a minimal Linux has no ps.
command_line() {
    if [ -e /proc/self ]; then cat "/proc/$1/cmdline"; else ps -ww -o args= -p "$1"; fi 2> /dev/null
}

runs() {
    [ -s "$1.pid" ] && command_line "$(cat "$1.pid")" | grep -Eq 'orderer|ordain-agent'
}

start() {    # name, folder, command
    name=$1 folder=$2
    shift 2
    if runs "$name"; then return; fi
    (cd "$folder" && exec "$@") < /dev/null >> "$name.log" 2>&1 &
    echo $! > "$name.pid"
}

# An agent learns a partner's account when the two first connect.
wait_for_partner() {    # settings file, partner
    deadline=$(($(date +%s) + 60))
    until ordain-agent --config "$1" balance "$2" > /dev/null 2>&1; do
        if [ "$(date +%s)" -ge "$deadline" ]; then
            echo "error: the agent of $1 has not connected to $2; see the .log files in $PWD" >&2
            exit 1
        fi
        sleep 0.1
    done
}

for name in "$@"; do
    if runs "$name"; then kill "$(cat "$name.pid")"; fi
    while runs "$name"; do sleep 0.1; done
done
"#;

/// The agent of a member.
#[derive(Clone, Debug)]
pub struct AgentSpec {
    /// The name used in file names and by partners, such as `bank`.
    pub name: String,
    /// MSP id of the agent's organisation.
    pub msp_id: String,
    /// The API, operations and agent-to-agent ports.
    pub ports: [u16; 3],
}

/// Adds the identity of an agent to an organisation.
#[must_use]
pub fn with_agent(mut org: Organisation) -> Organisation {
    org.identities = org.identities.with_node(HOST, &LOCAL_NAMES);
    org
}

/// Writes the agents' files into `folder`, which contains the network of `spec`. The first agent uses `agent.yaml`, and
/// the others `NAME.yaml`. Returns the path of the unsigned setup.
pub fn make_agents(folder: &Path, spec: &NetworkSpec, agents: &[AgentSpec]) -> Result<PathBuf, NetworkError> {
    let maker = AgentMaker { folder, spec, agents };
    maker.members()?;
    for (index, agent) in agents.iter().enumerate() {
        maker.account(agent)?;
        // Scripts expect the first agent, which is the operator's own, to use the network's connection file.
        let connection = if index == 0 {
            "connection.json".to_owned()
        } else {
            let file = format!("{}.json", agent.name);
            maker.connection(agent, &file)?;
            file
        };
        maker.write(&settings_file(index, agent), &maker.settings(agent, &connection))?;
    }
    maker.write(SETUP, &maker.setup())?;
    maker.start().map_err(write_error(&folder.join(START)))?;
    Ok(folder.join(SETUP))
}

fn settings_file(index: usize, agent: &AgentSpec) -> String {
    match index {
        // The default file name, which commands find automatically.
        0 => "agent.yaml".to_owned(),
        _ => format!("{}.yaml", agent.name),
    }
}

struct AgentMaker<'a> {
    folder: &'a Path,
    spec: &'a NetworkSpec,
    agents: &'a [AgentSpec],
}

impl AgentMaker<'_> {
    fn write(&self, file: &str, text: &str) -> Result<(), NetworkError> {
        let path = self.folder.join(file);
        fs::write(&path, text).map_err(write_error(&path))
    }

    /// Writes a connection file without the operator's access to the nodes.
    fn connection(&self, agent: &AgentSpec, name: &str) -> Result<(), NetworkError> {
        let mut file = connection_of(self.folder, self.spec, &agent.msp_id)?;
        (file.admin_tls, file.operations_tls) = (None, None);
        for node in &mut file.orderers {
            (node.admin, node.operations) = (None, None);
        }
        Ok(file.write(&self.folder.join(name))?)
    }

    fn members(&self) -> Result<(), NetworkError> {
        let mut cas = String::new();
        for org in &self.spec.clients {
            let file = listed(org).paths(&self.folder.join(CRYPTO)).tls_ca();
            cas += &input::file::read_to_string(&file).map_err(write_error(&file))?;
        }
        self.write(MEMBERS, &cas)
    }

    /// Writes the account key: 32 random bytes in hex, readable only by the owner.
    fn account(&self, agent: &AgentSpec) -> Result<(), NetworkError> {
        let folder = self.folder.join(&agent.name);
        let file = folder.join("account.key");
        let mut key = String::new();
        for byte in rand::random::<[u8; 32]>() {
            // Writing to a `String` cannot fail.
            let _ = write!(key, "{byte:02x}");
        }
        let made = DirBuilder::new().mode(0o700).create(&folder);
        let written = made.and_then(|()| {
            let mut options = OpenOptions::new();
            let mut file = options.write(true).create_new(true).mode(0o600).open(&file)?;
            writeln!(file, "{key}")
        });
        written.map_err(write_error(&file))
    }

    fn settings(&self, agent: &AgentSpec, connection: &str) -> String {
        let [api, operations, agents] = agent.ports;
        let partners = self.partners(agent);
        let partners = partners.map(|other| format!("'{}=127.0.0.1:{}'", other.name, other.ports[2]));
        let partners: Vec<_> = partners.collect();
        let own = self.spec.clients.iter().find(|org| org.msp_id == agent.msp_id);
        let tls = own.map(|org| {
            // Use relative paths so that the folder can be moved.
            let paths: OrgPaths = listed(org).paths(Path::new(CRYPTO));
            paths.node_tls(&format!("{HOST}.{}", org.identities.domain))
        });
        let tls = tls.unwrap_or_default();
        format!(
            "\
{HEAD}Folder: {name}
API: {{ListenAddress: '127.0.0.1:{api}'}}
Operations: {{ListenAddress: '127.0.0.1:{operations}'}}
Channel:
  Connection: {connection}
  ListenAddress: 127.0.0.1:{agents}
  TLS:
    Certificate: {tls}/server.crt
    PrivateKey: {tls}/server.key
    RootCAs: {MEMBERS}
  Partners: [{partners}]
  Accept: ['{ACCEPT}']
  # No guards are configured. In production, guards stop partners from closing with old states while this agent is offline.
  WithoutGuard: go on
",
            name = scalar(&agent.name),
            tls = tls.display(),
            partners = partners.join(", "),
        )
    }

    /// Returns a setup in which the first member issues euros and all members tick the channel's clock.
    fn setup(&self) -> String {
        let members: Vec<_> = self.agents.iter().map(|agent| scalar(&agent.msp_id)).collect();
        format!(
            "{SETUP_HEAD}sequence: 1\ntickers: [{}]\nassets:\n  eur: {{unit: EUR 0.01, issuer: {}, limit: 100000000}}\n",
            members.join(", "),
            members.first().map_or("", String::as_str)
        )
    }

    fn start(&self) -> io::Result<()> {
        let mut script = START_HEAD.to_owned();
        let programs = program::find("ordain-agent");
        if let Some(folder) = programs.parent().filter(|folder| !folder.as_os_str().is_empty()) {
            script = script.replacen(
                "set -eu\n",
                &format!("set -eu\nPATH={}:$PATH\n", shell::word(folder)),
                1,
            );
        }
        // Writing to a `String` cannot fail.
        for node in &self.spec.nodes {
            let folder = shell::word(&node.folder);
            let _ = writeln!(script, "start {} {folder} orderer", node.name);
        }
        script.push_str("[ -e .joined ] || ordain channel join\ntouch .joined\n");
        for (index, agent) in self.agents.iter().enumerate() {
            let file = settings_file(index, agent);
            let (name, file) = (shell::word(agent.name.as_ref()), shell::word(file.as_ref()));
            let _ = writeln!(script, "start {name} . ordain-agent --config {file}");
        }
        let _ = writeln!(
            script,
            "[ -e .submitted ] || ordain-agent setup submit {SETUP}\ntouch .submitted"
        );
        script += &self.wait_for_partners();
        let mut options = OpenOptions::new();
        let mut file = options
            .write(true)
            .create_new(true)
            .mode(0o777)
            .open(self.folder.join(START))?;
        file.write_all(script.as_bytes())
    }

    /// Returns the end of the script, which waits on the first start until every agent accepts its partners' names.
    fn wait_for_partners(&self) -> String {
        let mut lines = "if [ -e .connected ]; then exit; fi\n".to_owned();
        for (index, agent) in self.agents.iter().enumerate() {
            let file = shell::word(settings_file(index, agent).as_ref());
            for partner in self.partners(agent) {
                let _ = writeln!(
                    lines,
                    "wait_for_partner {file} {}",
                    shell::word(partner.name.as_ref())
                );
            }
        }
        lines + "touch .connected\n"
    }

    fn partners(&self, agent: &AgentSpec) -> impl Iterator<Item = &AgentSpec> {
        self.agents.iter().filter(|other| other.name != agent.name)
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn script_finds_its_programs_with_and_without_proc() {
        const CHECK: &str = "echo $$ > own.pid; runs own; true & echo $! > ended.pid; wait; ! runs ended";
        let folder = tempfile::tempdir().unwrap();
        let script = folder.path().join("orderer");
        for proc in ["/proc/", "missing/"] {
            fs::write(&script, START_HEAD.replace("/proc/", proc) + CHECK).unwrap();
            assert!(
                Command::new("sh").arg(&script).status().unwrap().success(),
                "{proc}"
            );
        }
    }
}
