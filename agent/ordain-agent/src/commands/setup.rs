//! `ordain-agent setup`

use std::fs;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use cli::{Failure, output, prompt};
use client::config_change::printable;
use configtx::Bundle;
use prost::Message as _;
use protos::SealedBlock;
use protos::wire::common::SignatureHeader;
use sdk::connection_file::{ConnectionFile, IdentityFiles};
use serde_json::json;
use services::ChannelTag;
use services::modules::{RulesVersion, resolution, setup};
use services::wire::setup::{IdentitySignature, Setup};
use tonic::Status;

use super::{AgentArgs, escrow};
use crate::api::VOTER_DELAY;
use crate::api::v1::{ChannelRequest, GetSetupResponse, SubmitSetupRequest};
use crate::refusal::CODE;
use crate::{format, messages, setup_file};

const HEAD: &str = "\
# Service settings of an ordering channel. The required administrators sign this file in turn with
# `ordain-agent setup sign FILE -c CONNECTION-FILE`; then any agent submits it with `ordain-agent setup submit FILE`.
#
# An asset has a unit, its issuer's MSP id and a limit on the amount in circulation:
#   assets:
#     eur: {unit: EUR 0.01, issuer: BankMSP, limit: 100000000}
";

/// Text inserted into a draft that raises the rules version.
const RAISED: &str = "\
#
# This setup raises the rules version (`all modules`). Agents and guards of older versions stop when it takes effect, and resume once
# they are upgraded. Upgrade every member before submitting the setup.
# If members use payment channel apps, list them below, such as `settlement/chess: 1`. Moves in unlisted apps can no longer be
# forced.
";

/// Manage the channel's service settings: tickers, assets, limits.
///
/// A channel has no assets before its first setup. Administrators agree on a setup file and sign it, as required by the
/// /Channel/Application/Admins policy. Any agent can then submit the setup, which applies to all members.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent setup make > setup.yaml  # then edit it
  ordain-agent setup sign setup.yaml -c connection.json
  ordain-agent setup submit setup.yaml
  ordain-agent setup show")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the current setup and the pending setup, if any.
    #[command(after_long_help = "Examples:
  ordain-agent setup show
  ordain-agent setup show --json | jq -r '.setup.assets[].name'")]
    Show {
        /// Print a JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Print a draft of the next setup for editing and signing, based on the current setup or the defaults.
    #[command(after_long_help = "Examples:
  ordain-agent setup make > setup.yaml
  ordain-agent setup make --from-block 1200 > setup.yaml
  ordain-agent setup make --rules newest > setup.yaml")]
    Make {
        /// First block to which the setup applies. It must come after the block that contains the setup [default: 0,
        /// meaning the next block].
        #[arg(long, value_name = "NUMBER")]
        from_block: Option<u64>,
        /// Switch the channel to another rules version. Agents and guards too old to support it stop at the setup's
        /// first block [default: the current rules; the newest for a new channel].
        #[arg(long, value_name = "VERSION")]
        rules: Option<RulesArg>,
        /// Output file [default: standard output].
        #[arg(long, value_name = "FILE")]
        output: Option<PathBuf>,
    },
    /// Add a signature to a setup file, leaving the rest of the file unchanged.
    ///
    /// First shows the complete setup that the signature covers and, at a terminal, asks for confirmation.
    ///
    /// Signs with the MSP directory in the connection file, or the one given by --msp. Use an administrator's identity: a
    /// signature that does not satisfy the policy in the genesis block is added with a warning.
    #[command(after_long_help = "Examples:
  ordain-agent setup sign setup.yaml -c connection.json
  ordain-agent setup sign setup.yaml -c connection.json --msp-id BankMSP \\
      --msp bank/users/Admin@bank.example.com/msp")]
    Sign {
        /// Setup file.
        file: PathBuf,
        /// Connection file of the channel. Must specify the genesis block.
        #[arg(short, long, value_name = "FILE", default_value = "connection.json")]
        connection: PathBuf,
        /// MSP directory of the signer, overriding the one in the connection file.
        #[arg(long, value_name = "DIR")]
        msp: Option<PathBuf>,
        /// MSP id of the signer's organisation.
        #[arg(long, value_name = "ID")]
        msp_id: Option<String>,
        /// Do not ask for confirmation.
        #[arg(short, long)]
        yes: bool,
    },
    /// Send a signed setup to the channel.
    #[command(after_long_help = "Example:
  ordain-agent setup submit setup.yaml")]
    Submit {
        /// Setup file.
        file: PathBuf,
    },
}

/// The rules version that a setup selects.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum RulesArg {
    /// The newest version that this binary supports.
    Newest,
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        match self.action {
            Action::Show { json } => show(&get(agent).await?, json),
            Action::Make {
                from_block,
                rules,
                output,
            } => write_draft(
                &make(get(agent).await?, from_block.unwrap_or(0), rules),
                output.as_deref(),
            ),
            Action::Sign {
                file,
                connection,
                msp,
                msp_id,
                yes,
            } => {
                let connection = ConnectionFile::read(&connection)?;
                check_channel(&agent.channel(), &connection.channel)?;
                let mut identity = connection.identity.clone();
                identity.msp = msp.unwrap_or(identity.msp);
                identity.msp_id = msp_id.unwrap_or(identity.msp_id);
                sign(&file, &connection, &identity, yes)
            }
            Action::Submit { file } => submit(agent, &file).await,
        }
    }
}

async fn get(agent: &AgentArgs) -> Result<GetSetupResponse, Failure> {
    let request = ChannelRequest {
        channel: agent.channel(),
    };
    Ok(agent.connect().await?.get_setup(request).await?.into_inner())
}

fn show(found: &GetSetupResponse, json: bool) -> Result<(), Failure> {
    if json {
        let to_json = |setup: &Setup| messages::to_json("ordain.setup.Setup", &setup.encode_to_vec());
        let setup = found.setup.as_ref().and_then(to_json);
        let next = found.next.as_ref().and_then(to_json);
        return output::json(&json!({"setup": setup, "next": next}));
    }
    match &found.setup {
        Some(setup) => output::text(setup_file::write(setup))?,
        None => {
            output::line(
                "# The channel has no active setup; run ordain-agent setup make to create a draft.",
            )?;
        }
    }
    match &found.next {
        Some(next) => {
            output::lines(format_args!("---\n# From block {} on:", next.from_block))?;
            output::text(setup_file::write(next))
        }
        None => Ok(()),
    }
}

fn write_draft(draft: &str, file: Option<&Path>) -> Result<(), Failure> {
    let Some(file) = file else {
        return output::result(draft.trim_end(), &json!({"yaml": draft}));
    };
    fs::write(file, draft).map_err(|error| Failure::file(file, &error))?;
    output::summary(&json!({"written": file.to_string_lossy()}))
}

/// Drafts the successor of the latest setup, whether active or pending.
fn make(found: GetSetupResponse, from_block: u64, rules: Option<RulesArg>) -> String {
    let last = found.next.or(found.setup).unwrap_or_default();
    let mut next = if last.sequence == 0 {
        setup::defaults()
    } else {
        last.clone()
    };
    next.sequence = last.sequence + 1;
    next.from_block = from_block;
    if let Some(RulesArg::Newest) = rules {
        RulesVersion::NEWEST.name_in(&mut next);
    }
    let raised = if RulesVersion::of(&next) > RulesVersion::of(&last) {
        RAISED
    } else {
        ""
    };
    format!("{HEAD}{raised}{}", setup_file::write(&next))
}

fn sign(
    file: &Path,
    connection: &ConnectionFile,
    identity: &IdentityFiles,
    yes: bool,
) -> Result<(), Failure> {
    let genesis = genesis(connection)?;
    let channel = ChannelTag(*genesis.hash());
    let text = input::file::read_to_string(file).map_err(|error| Failure::file(file, &error))?;
    let setup = setup_file::parse(file, &text)?;
    let identity = identity.load()?;
    let is_own = |signature: &IdentitySignature| {
        let header = SignatureHeader::decode(signature.signature_header.clone());
        header.is_ok_and(|header| header.creator == *identity.serialized())
    };
    if setup.signatures.iter().any(is_own) {
        return Err(Failure::new("this identity has already signed the file").hint(
            "if the file has changed since then, all signatures are invalid: delete the signatures key and \
             have all administrators sign again",
        ));
    }
    review(&Setup::decode(setup.body.clone())?, &connection.channel, yes)?;
    let signature = setup::sign(&identity, &channel, &setup.body);
    let signed = setup_file::sign(file, &text, &signature)?;
    fs::write(file, signed).map_err(|error| Failure::file(file, &error))?;
    warn_about_signer(&genesis, identity.serialized());
    let count = setup.signatures.len() + 1;
    output::result(
        format_args!("{}: signatures: {count}", file.display()),
        &json!({"file": file.to_string_lossy(), "signatures": count}),
    )
}

/// Shows the setup as it is signed. Comments and invisible characters can make the file look different.
fn review(setup: &Setup, channel: &str, yes: bool) -> Result<(), Failure> {
    cli::note!("# The complete setup for channel {channel}, not compared with the current one:");
    for line in setup_file::write(setup).lines() {
        let (indent, text) = line.split_at(line.len() - line.trim_start().len());
        cli::note!("{indent}{}", printable(text));
    }
    if yes || !io::stdin().is_terminal() {
        return Ok(());
    }
    prompt::confirm("sign this setup", "not signed")
}

/// Warns if the signature would not count. This is not an error, because signing works offline and the config may have
/// changed since the genesis block.
fn warn_about_signer(genesis: &SealedBlock, creator: &[u8]) {
    let config = genesis
        .decode()
        .ok()
        .and_then(|block| Bundle::from_block(&block).ok());
    if let Some(reason) = config.and_then(|config| why_uncounted(&config, creator)) {
        output::warn(&[format!(
            "this signature does not count towards the policy, unless the channel's config has changed since \
             its genesis block: {reason}; next: use --msp-id and --msp to sign as an administrator of a \
             member organisation"
        )]);
    }
}

/// Returns the reason why a signature by `creator` does not count towards the setup policy, or `None` if it counts.
fn why_uncounted(config: &Bundle, creator: &[u8]) -> Option<String> {
    let policy = config.policy(setup::POLICY)?;
    let identity = match config.identify(creator) {
        Ok(identity) => identity,
        Err(error) => return Some(error.to_string()),
    };
    let name = identity.name();
    let counts = policy.state(&[identity]).signed().contains(&name);
    let asked = policy.state(&[]).could_sign().join(", ");
    if counts {
        return None;
    }
    Some(format!(
        "{} requires a signature from {asked}, not from {name}",
        setup::POLICY
    ))
}

/// The connection file determines the channel that a signature is valid for.
fn check_channel(asked: &str, found: &str) -> Result<(), Failure> {
    if asked.is_empty() || asked == found {
        return Ok(());
    }
    Err(
        Failure::new(format!("the connection file is for channel {found}, not {asked}"))
            .hint(format!("pass the connection file of {asked} with -c")),
    )
}

/// Reads the genesis block, which identifies the channel for which a signature is valid.
pub(super) fn genesis(connection: &ConnectionFile) -> Result<SealedBlock, Failure> {
    let genesis = connection.genesis.as_ref().ok_or_else(|| {
        Failure::new("the connection file does not specify a genesis block, which identifies the channel")
            .hint(
                "add \"genesis\": \"FILE\" to the connection file; download the block with ordain \
                 channel fetch NAME 0",
            )
    })?;
    let bytes = input::file::read(genesis).map_err(|error| Failure::file(genesis, &error))?;
    let block = SealedBlock::from_bytes(bytes.into());
    block.map_err(|error| Failure::new(format!("{}: {error}", genesis.display())))
}

async fn submit(agent: &AgentArgs, file: &Path) -> Result<(), Failure> {
    let text = input::file::read_to_string(file).map_err(|error| Failure::file(file, &error))?;
    let setup = setup_file::parse(file, &text)?;
    let next = Setup::decode(setup.body.clone()).unwrap_or_default();
    let from_block = next.from_block;
    let current = get(agent).await?.setup;
    let result = |submitted, delay: Option<Duration>| {
        let delay = delay.map(|delay| delay.as_secs());
        json!({"sequence": next.sequence, "from_block": from_block, "submitted": submitted, "voter_delay_seconds": delay})
    };
    if current.as_ref() == Some(&next) {
        return output::result("the setup is already active", &result(false, None));
    }
    warn_about_leaving_voters(agent, &next).await?;
    let request = SubmitSetupRequest {
        channel: agent.channel(),
        setup: Some(setup),
    };
    let mut api = agent.connect().await?;
    let response = api
        .submit_setup(request)
        .await
        .map_err(|status| explain(&status))?;
    let delay = response.metadata().get(VOTER_DELAY);
    let delay = delay
        .and_then(|seconds| seconds.to_str().ok()?.parse().ok())
        .map(Duration::from_secs);
    let text = match (delay, from_block) {
        (Some(delay), _) => format!(
            "the setup is pending: it affects an escrow contract, so it takes effect only after the voter delay of {}",
            format::duration(delay.as_secs().saturating_mul(1000))
        ),
        (None, 0) => "the setup takes effect at the next block".to_owned(),
        (None, number) => format!("the setup takes effect at block {number}"),
    };
    output::result(text, &result(true, delay))
}

/// Warns if departing voters are still needed to sign the new voter list.
async fn warn_about_leaving_voters(agent: &AgentArgs, next: &Setup) -> Result<(), Failure> {
    let named: Vec<_> = resolution::voters_named(next).collect();
    if named.is_empty() {
        return Ok(());
    }
    let request = ChannelRequest {
        channel: agent.channel(),
    };
    let voters = agent.connect_to_votes().await?.list_voters(request).await?;
    let voters = voters.into_inner().voters;
    let leaving = voters.iter().map(|voter| voter.organisation.clone());
    let leaving: Vec<_> = leaving.filter(|name| !named.contains(name)).collect();
    if !escrow::is_payable_without(&voters, &leaving) {
        output::warn(&[format!(
            "contracts on other chains accept the new voters only after {} have signed the new list; next: \
             keep these organisations in the channel, with their agents running, until ordain-agent escrow \
             show ASSET shows no pending list",
            leaving.join(", ")
        )]);
    }
    Ok(())
}

/// Explains the code with which the channel refused a setup.
fn explain(status: &Status) -> Failure {
    let code = status.metadata().get(CODE).and_then(|code| code.to_str().ok());
    let hint = match code {
        Some("DENIED") => {
            "more administrators must sign (/Channel/Application/Admins); signatures from \
             non-administrators, such as an agent's own identity, and signatures with a mistyped --msp-id do \
             not count. If the file was changed after signing, delete the signatures key and have all \
             administrators sign again"
        }
        Some("LATE") => {
            "the channel is already past from_block: choose a later block, delete the signatures key and have all \
             administrators sign again"
        }
        Some("EARLY") => {
            "a module that the setup removes has received funds in the meantime; submit the file again to \
             see the affected module and the required steps"
        }
        Some("OLD_NUMBER") => {
            "sequence is not the next sequence number; run ordain-agent setup make to create an up-to-date draft"
        }
        Some("BAD") => {
            "a setup must include the asset and clock modules, keep the interval and every asset of the \
             previous setup with its unit and issuer, and use only lower-case letters, digits and dashes in \
             asset names"
        }
        _ => return crate::failure::status(status),
    };
    crate::failure::status(status).hint(hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::refusal::refuse;

    fn build_setup(last: Option<Setup>, rules: Option<RulesArg>) -> (String, Setup) {
        let found = GetSetupResponse {
            setup: last,
            ..GetSetupResponse::default()
        };
        let text = make(found, 0, rules);
        let signed = setup_file::parse(Path::new("setup.yaml"), &text).unwrap();
        (text, Setup::decode(signed.body).unwrap())
    }

    #[test]
    fn signing_for_a_different_channel_is_rejected() {
        assert!(check_channel("", "shop").is_ok() && check_channel("shop", "shop").is_ok());
        assert!(check_channel("bank", "shop").is_err());
    }

    #[test]
    fn a_new_channel_begins_with_the_newest_rules() {
        let (text, setup) = build_setup(None, None);
        assert_eq!(setup, setup::defaults());
        assert_eq!(RulesVersion::of(&setup), RulesVersion::NEWEST);
        assert!(text.contains("older versions stop"), "{text}");
    }

    #[test]
    fn rules_version_changes_only_on_request() {
        let mut old = setup::defaults();
        RulesVersion::V1.name_in(&mut old);
        let (text, next) = build_setup(Some(old.clone()), None);
        assert_eq!((next.sequence, &next.modules), (2, &old.modules));
        assert!(!text.contains("older versions stop"), "{text}");
        let (text, next) = build_setup(Some(old), Some(RulesArg::Newest));
        assert_eq!(RulesVersion::of(&next), RulesVersion::NEWEST);
        assert!(text.contains("older versions stop"), "{text}");
        let (text, _) = build_setup(Some(next), Some(RulesArg::Newest));
        assert!(!text.contains("older versions stop"), "{text}");
    }

    #[test]
    fn rejected_setup_error_includes_a_hint() {
        for (code, message) in [
            (services::Code::Denied, "administrators must sign"),
            (services::Code::Late, "choose a later block"),
            (services::Code::OldNumber, "setup make"),
            (services::Code::Early, "has received funds in the meantime"),
        ] {
            let failure = format!("{:?}", explain(&refuse(code)));
            assert!(failure.contains(message), "{failure}");
        }
    }
}
