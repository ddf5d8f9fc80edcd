//! `ordain network add-user`

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use client::crypto::OrgKind;
use client::crypto::profile::Request;
use devnet::network::{connection_file, is_local};
use identity::Certificate;
use sdk::ConnectionFile;
use sdk::connection::Address;
use sdk::connection_file::{IdentityFiles, TlsFiles};
use serde_json::json;

use crate::lookup::administrators::await_admission;
use crate::organisation::issued::Issued;
use crate::organisation::links::UP;
use crate::organisation::slots::{GRANT, Grant, Slot, read_request, signing_steps, write};
use crate::organisation::{Directory, PUBLIC_MODE, saved_channels};
use crate::{Failure, files, organisation, output};

/// By default, a node reloads a file within 20 seconds.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(25);

/// Create a user or administrator, with its own connection file.
///
/// Run the command in the directory of your organisation or network. It creates the self-contained directory users/NAME
/// for the user's machine, and changes no channel. A generated CA needs its key; with your own CAs, pass --csr.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain network add-user alice
  # the key stays on Bob's machine
  ordain network add-user bob --request bob.csr
  ordain network add-user carol --admin --csr  # with your own CAs")]
pub(super) struct Args {
    /// Name of the user, without the domain.
    #[arg(value_parser = user_name)]
    name: String,
    /// Create an administrator, and add its TLS certificate to each node's tls/admins.crt.
    #[arg(long, group = "with_tls")]
    admin: bool,
    /// Create the user of an agent that listens at this address, with a TLS certificate and agent.yaml.
    #[arg(long, value_name = "HOST:PORT", group = "with_tls")]
    agent: Option<Address>,
    /// Certify the key in this signing request (P-256 or Ed25519) instead of generating a key.
    #[arg(long, value_name = "FILE")]
    request: Option<PathBuf>,
    /// Likewise, for the TLS key of an administrator or agent.
    #[arg(long, value_name = "FILE", requires = "with_tls")]
    tls_request: Option<PathBuf>,
    /// Use your own CAs: write signing requests, and continue with ordain network export.
    #[arg(long)]
    csr: bool,
    /// MSP id of the organisation [default: the connection file's organisation].
    #[arg(long, value_name = "MSPID")]
    org: Option<String>,
}

fn user_name(text: &str) -> Result<String, &'static str> {
    let is_legal = |character: char| character.is_ascii_alphanumeric() || "-._".contains(character);
    if text.starts_with(|first: char| first.is_ascii_alphanumeric()) && text.chars().all(is_legal) {
        return Ok(text.to_owned());
    }
    Err("use only ASCII letters, digits, '.', '-' and '_', and begin with a letter or digit")
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let directory = Directory::for_organisation(self.org.as_deref())?;
        let name = format!("{}@{}", self.name, directory.org.domain);
        let folder = Path::new("users").join(&self.name);
        let slots = directory.user_slots(&name, self.grant());
        let new = [&folder, &slots[0].holder];
        let mut taken = new.into_iter().chain([&slots[0].copy]);
        if let Some(path) = taken.find(|path| path.symlink_metadata().is_ok()) {
            let hint = if directory.is_revoked(&slots[0])? {
                "choose another name; that user is revoked, which a renewal does not undo"
            } else {
                "choose another name; ordain crypto renew renews an existing user"
            };
            return Err(Failure::new(format!("{} already exists", path.display())).hint(hint));
        }
        if !self.csr {
            directory.require_generated_cas()?;
        } else if directory.org.kind != OrgKind::Orderer {
            return Err(Failure::usage(
                "--csr applies only to the organisation that runs the nodes",
            ));
        }
        if let Err(failure) = self.create(&directory, &folder, &slots) {
            for path in new {
                // The first error is the one to report.
                let _ = fs::remove_dir_all(path);
            }
            return Err(failure);
        }
        organisation::refresh(&directory.root);
        if self.admin && !self.csr && directory.org.kind == OrgKind::Orderer {
            await_local_nodes(&directory, &slots[1]).await;
        }
        let connection = connection_file(&folder);
        output::result(
            self.next_steps(&directory, &folder, &slots),
            &json!({"name": name, "folder": folder.to_string_lossy(), "connection": connection.to_string_lossy()}),
        )
    }

    /// Other users get no TLS certificate, because a node may admit every certificate of the TLS CA.
    fn grant(&self) -> Grant {
        let hosts = Vec::from_iter(self.agent.as_ref().map(|address| address.host().to_owned()));
        Grant {
            role: if self.admin { "admin" } else { "client" }.to_owned(),
            tls_hosts: (self.admin || self.agent.is_some()).then_some(hosts),
        }
    }

    fn create(&self, directory: &Directory, folder: &Path, slots: &[Slot]) -> Result<(), Failure> {
        let holder = &slots[0].holder;
        let grant = serde_json::to_string(&self.grant())?;
        write(&holder.join(GRANT), &grant, PUBLIC_MODE)?;
        for (part, inner) in [("msp", "msp/keystore"), ("tls", "tls")] {
            fs::create_dir_all(folder.join(inner))
                .and_then(|()| symlink(Path::new(UP).join(folder).join(part), holder.join(part)))
                .map_err(|error| Failure::file(folder, &error))?;
        }
        self.connection(directory, folder)?
            .write(&connection_file(folder))?;
        if let Some(address) = &self.agent {
            write(&folder.join("agent.yaml"), &agent_settings(address), PUBLIC_MODE)?;
        }
        let requests = self.requests(directory, slots)?;
        for (slot, request) in slots.iter().zip(requests) {
            if self.csr {
                write(&slot.request, &request.to_pem(), PUBLIC_MODE)?;
            } else {
                issue(directory, slot, &request)?;
            }
        }
        Ok(())
    }

    fn requests(&self, directory: &Directory, slots: &[Slot]) -> Result<Vec<Request>, Failure> {
        let mut requests: Vec<Request> = Vec::new();
        for (slot, given) in slots.iter().zip([&self.request, &self.tls_request]) {
            let request = match given {
                Some(file) => self.accept_request(directory, slot, file)?,
                None => slot.request_for(&slot.key)?,
            };
            if requests.iter().any(|other| other.key() == request.key()) {
                return Err(Failure::usage(
                    "--request and --tls-request must have different keys",
                ));
            }
            requests.push(request);
        }
        Ok(requests)
    }

    fn accept_request(&self, directory: &Directory, slot: &Slot, file: &Path) -> Result<Request, Failure> {
        let request = read_request(file)?;
        let refusal = |cause: String| {
            Failure::new(format!("cannot use the request {}: {cause}", file.display()))
                .hint("ask the user for another request")
        };
        // Certificates are matched by key, and the key of a revoked user may be compromised.
        let slots = directory.all_slots()?;
        for other in slots.iter().filter(|other| other.holder != slot.holder) {
            if other.current_keys()?.iter().any(|key| key == request.key()) {
                return Err(refusal(format!("it has the key of {}", other.profile.name)));
            }
        }
        // A generated CA uses only the key, but another CA may sign all that is requested.
        if self.csr
            && let Some(excess) = slot.profile.excess(&request)
        {
            return Err(refusal(format!("it asks for {excess}")));
        }
        Ok(request)
    }

    /// Copies the public files that the connection file refers to into `folder`.
    fn connection(&self, directory: &Directory, folder: &Path) -> Result<ConnectionFile, Failure> {
        let mut file = directory.connection.clone();
        file.identities.clear();
        file.identity = IdentityFiles {
            msp_id: directory.org.msp_id.clone(),
            msp: folder.join("msp"),
        };
        file.genesis = Some(copy_genesis_blocks(&directory.connection, folder)?);
        if let Some(tls) = &mut file.tls {
            let mut ca = folder.join("tls/ca.crt");
            if tls.ca != directory.paths.tls_ca() {
                ca.set_file_name("orderers.crt");
                write(&ca, &files::read_text(&tls.ca)?, PUBLIC_MODE)?;
            }
            tls.ca = ca;
            (tls.certificate, tls.key) = (None, None);
        }
        let manages_nodes =
            self.admin && directory.org.kind == OrgKind::Orderer && !directory.org.nodes.is_empty();
        file.admin_tls = manages_nodes.then(|| TlsFiles {
            ca: folder.join("tls/ca.crt"),
            certificate: Some(folder.join("tls/client.crt")),
            key: Some(folder.join("tls/client.key")),
            server_name: None,
        });
        file.operations_tls.clone_from(&file.admin_tls);
        if !manages_nodes {
            for node in &mut file.orderers {
                (node.admin, node.operations) = (None, None);
            }
        }
        Ok(file)
    }

    fn next_steps(&self, directory: &Directory, folder: &Path, slots: &[Slot]) -> String {
        let mut lines = Vec::new();
        if self.csr {
            let requests: Vec<_> = slots.iter().map(|slot| slot.request.clone()).collect();
            lines.push(signing_steps(&directory.root, &requests));
        }
        lines.push(format!("Copy {} to the user's machine.", folder.display()));
        for (request, key) in [
            (&self.request, "msp/keystore/priv_sk"),
            (&self.tls_request, "tls/client.key"),
        ] {
            if let Some(file) = request {
                let file = file.display();
                lines.push(format!(
                    "The user saves the key of {file} in that directory as {key}."
                ));
            }
        }
        lines.join("\n")
    }
}

/// Waits until the nodes on this machine, which need no copy of their files, admit the administrator with this `tls` slot.
pub(super) async fn await_local_nodes(directory: &Directory, tls: &Slot) {
    let mut file = directory.connection.clone();
    file.orderers
        .retain(|node| node.address.parse().is_ok_and(|address| is_local(&address)));
    file.admin_tls = Some(TlsFiles {
        ca: tls.certificate.with_file_name("ca.crt"),
        certificate: Some(tls.certificate.clone()),
        key: Some(tls.key.clone()),
        server_name: None,
    });
    await_admission(&file, &tls.profile.name, RELOAD_TIMEOUT).await;
}

fn issue(directory: &Directory, slot: &Slot, request: &Request) -> Result<(), Failure> {
    let ca = directory.paths.root().join(slot.ca.folder());
    let pem = slot.profile.issue(&ca, request, SystemTime::now())?;
    let issued = Issued {
        slot,
        certificate: Arc::new(Certificate::from_pem(pem.as_bytes())?),
        has_new_key: false,
    };
    let cas = directory.cas()?;
    issued.check(&cas).map_err(|failure| {
        failure.hint("use a P-256 or Ed25519 key, and check that the CA has not expired")
    })?;
    issued.install(&cas)
}

/// Copies each channel's genesis block, and the newest verified config beside it. Returns the first block's copy.
fn copy_genesis_blocks(file: &ConnectionFile, folder: &Path) -> Result<PathBuf, Failure> {
    let Some(first) = file.genesis.as_ref().filter(|path| path.exists()) else {
        return Err(
            Failure::new("cannot write a connection file: the organisation has no channel yet")
                .hint("first run ordain network join, or create the channel"),
        );
    };
    let copy_of = |path: &Path| folder.join(path.file_name().unwrap_or_default());
    let others = saved_channels(file)?
        .into_iter()
        .filter_map(|other| other.genesis);
    for genesis in others.chain([first.clone()]) {
        for path in [genesis.with_added_extension("latest"), genesis] {
            if path.exists() {
                files::replace(&copy_of(&path), &files::read(&path)?, PUBLIC_MODE)?;
            }
        }
    }
    Ok(copy_of(first))
}

fn agent_settings(address: &Address) -> String {
    let host = if address.host().contains(':') {
        "[::]"
    } else {
        "0.0.0.0"
    };
    format!(
        "# Agent settings. See docs/services/settings.md for all keys. Paths are relative to this directory.

Folder: data
Channel:
  Connection: connection.json
  ListenAddress: \"{host}:{}\"
  TLS: {{Certificate: tls/client.crt, PrivateKey: tls/client.key, RootCAs: tls/ca.crt}}
  # Without a guard, the agent opens no payment channel and accepts no payment.
  #Guards: ['guard.example:9052']
",
        address.port()
    )
}
