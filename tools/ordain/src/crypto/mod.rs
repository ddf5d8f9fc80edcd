//! `ordain crypto`: creates identities, from flags (`flags`) or from a `crypto-config.yaml`.

mod flags;
mod renew;

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use clap::Subcommand;
use client::crypto::config::{self, CryptoConfig};
use client::crypto::{self, CryptoError, OrgKind, OrgPaths, OrgSpec};
use serde_json::{Value, json};

use crate::{Failure, output};
use flags::OrgFlags;

pub(super) use flags::OrgArg;

/// Default directory for organisations defined in a file, as in cryptogen.
const CONFIG_TREE: &str = "crypto-config";
/// Default directory for organisations defined with flags.
const FLAGS_TREE: &str = "crypto";

/// Create and renew CAs and identities (like cryptogen).
///
/// Each organisation gets a directory in cryptogen's layout, with two CAs (signing and TLS), an administrator, and its
/// nodes and users. Keys are PKCS#8 and readable only by their owner. Existing files are never deleted or overwritten,
/// and a failed run leaves nothing behind.
///
/// Specify the organisations with flags, or pass a crypto-config.yaml file with --config. To also get a genesis block,
/// node settings and a connection file, use ordain network init instead.
///
/// The CAs are fit for production if their keys, `ca/priv_sk` and `tlsca/priv_sk`, are kept offline between uses.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_long_help = "Examples:
  An organisation with three nodes, and another with two users:
    ordain crypto --orderer-org OrdererMSP:example.com:nodes=3 \\
        --org Org1MSP:org1.example.com:users=2
    ordain genesis --channel mychannel --crypto crypto

  Another host name for the nodes' TLS certificates:
    ordain crypto --san orderer.internal --orderer-org OrdererMSP:example.com

  Generate from a config file, then extend the output after adding to the file:
    ordain crypto template > crypto-config.yaml
    ordain crypto generate --config crypto-config.yaml --output crypto-config
    ordain crypto extend --config crypto-config.yaml --input crypto-config

  New certificates for the same keys:
    ordain crypto renew orderer1"
)]
pub(super) struct Args {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    generate: Generate,
}

#[derive(Debug, Subcommand)]
enum Action {
    Generate(Generate),
    Extend(Extend),
    Renew(renew::Args),
    /// Print an annotated crypto-config.yaml.
    #[command(
        visible_alias = "showtemplate",
        after_long_help = "Example:
  ordain crypto template > crypto-config.yaml"
    )]
    Template,
}

/// Create organisations from flags, a config file or the template.
///
/// Without --config or organisation flags, the template is used. With a config file, keys default to ECDSA (P-256).
/// When a config file is used, the command prints the domain of each peer organisation.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain crypto generate --config crypto-config.yaml --output crypto-config
  ordain crypto generate  # uses the default template
  ordain crypto generate --orderer-org OrdererMSP:example.com \\
      --org Org1MSP:org1.example.com

Create them again, keeping the old ones as crypto-config/.../DOMAIN.old:
  ordain crypto generate --config crypto-config.yaml --replace")]
struct Generate {
    /// Path to crypto-config.yaml; run ordain crypto template for an example.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["orderer_org", "org", "key", "san"])]
    config: Option<PathBuf>,
    #[command(flatten)]
    flags: OrgFlags,
    /// Output directory [default: crypto, or crypto-config when using a file].
    #[arg(long, visible_alias = "out", value_name = "DIR", help_heading = None)]
    output: Option<PathBuf>,
    /// Replace existing organisations, renaming their directories to DOMAIN.old. The old identities are not valid under the
    /// new CAs.
    #[arg(long, help_heading = None)]
    replace: bool,
}

/// Add the identities of a config file that do not exist yet.
///
/// The existing CAs issue the new certificates. Roles and additional names such as localhost are copied from the
/// organisation's other nodes, regardless of the file. Existing files are not changed.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  Increase a Count value or add an organisation in crypto-config.yaml, then run:
    ordain crypto extend --config crypto-config.yaml --input crypto-config")]
struct Extend {
    /// Path to a crypto-config.yaml that lists both the existing and the new identities.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Directory with the existing organisations.
    #[arg(long, value_name = "DIR", default_value = CONFIG_TREE)]
    input: PathBuf,
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        match self.action {
            Some(Action::Generate(generate)) => generate.run(),
            Some(Action::Extend(extend)) => extend.run(),
            Some(Action::Renew(renew)) => renew.run(),
            Some(Action::Template) => output::result(
                config::TEMPLATE.trim_end(),
                &json!({"template": config::TEMPLATE}),
            ),
            None if self.generate.is_empty_request() => Err(Failure::usage("no organisation specified")
                .hint(
                    "pass --orderer-org MSPID:DOMAIN, --org MSPID:DOMAIN or --config FILE; run ordain crypto \
                 template for an example config file",
                )),
            None => self.generate.run(),
        }
    }
}

impl Generate {
    fn is_empty_request(&self) -> bool {
        self.config.is_none() && self.flags.is_empty()
    }

    fn run(self) -> Result<(), Failure> {
        let make = if self.replace {
            crypto::make_anew
        } else {
            crypto::make
        };
        let make = |root: &Path, orgs: &[OrgSpec]| {
            make(root, orgs, SystemTime::now()).map_err(|error| explain(error, "or pass --replace"))
        };
        if !self.flags.is_empty() {
            let root = self.output.unwrap_or_else(|| FLAGS_TREE.into());
            return self.flags.run(&root, make);
        }
        let root = self.output.unwrap_or_else(|| CONFIG_TREE.into());
        let orgs = if let Some(file) = &self.config {
            read(file)?
        } else {
            cli::note!(
                "no config file or organisation specified; using the default template (see ordain crypto template)"
            );
            config::template()?
        };
        let mut created = Vec::new();
        for (org, paths) in orgs.iter().zip(make(&root, &orgs)?) {
            report_new(org, &paths)?;
            created.push(to_json(org, &paths));
        }
        summary(&created)
    }
}

impl Extend {
    fn run(self) -> Result<(), Failure> {
        let orgs = read(&self.config)?;
        let outcome = crypto::extend(&self.input, &orgs, SystemTime::now())?;
        crate::organisation::refresh(self.input.parent().unwrap_or(&self.input));
        let mut all = Vec::new();
        for (org, extended) in orgs.iter().zip(outcome) {
            let mut organisation = to_json(org, &extended.paths);
            organisation["is_new"] = extended.is_new.into();
            organisation["added"] = json!(extended.added);
            all.push(organisation);
            if extended.is_new {
                report_new(org, &extended.paths)?;
            } else if !extended.added.is_empty() {
                let root = extended.paths.root().display();
                cli::note!("{root}: added {}", extended.added.join(", "));
            }
        }
        summary(&all)
    }
}

/// Reads a crypto-config.yaml file. An empty file is valid, as in cryptogen, but causes a warning.
fn read(file: &Path) -> Result<Vec<OrgSpec>, Failure> {
    let config = CryptoConfig::read(file)?;
    output::warn(&config.warnings);
    let orgs = config.organisations;
    if orgs.is_empty() {
        cli::note!(
            "{}: nothing to create: neither OrdererOrgs nor PeerOrgs lists an organisation (keys are case-sensitive)",
            file.display()
        );
    }
    Ok(orgs)
}

/// Reports a new organisation. Standard output matches cryptogen's so that scripts keep working. All other messages go
/// to standard error.
fn report_new(org: &OrgSpec, paths: &OrgPaths) -> Result<(), Failure> {
    cli::note!("created {} ({})", paths.root().display(), members(org));
    if org.kind == OrgKind::Peer {
        output::step(&org.domain)?;
    }
    Ok(())
}

fn to_json(org: &OrgSpec, paths: &OrgPaths) -> Value {
    json!({"domain": org.domain, "folder": paths.root().to_string_lossy(), "nodes": org.nodes.len(), "users": org.users.len()})
}

fn summary(organisations: &[Value]) -> Result<(), Failure> {
    output::summary(&json!({"organisations": organisations}))
}

fn members(org: &OrgSpec) -> String {
    let (nodes, users) = (
        output::counted(org.nodes.len(), "node"),
        output::counted(org.users.len(), "user"),
    );
    format!("{nodes}, {users}, 1 administrator")
}

fn explain(error: CryptoError, remedy: &str) -> Failure {
    match error {
        CryptoError::Exists { .. } => Failure::new(error).hint(format!(
            "use ordain crypto extend --config FILE to add to it; {remedy} to replace it and keep the old one"
        )),
        other => other.into(),
    }
}
