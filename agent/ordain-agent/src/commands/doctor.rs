//! `ordain-agent doctor`

use std::collections::BTreeSet;
use std::time::Duration;

use cli::table::has_colors;
use cli::{Failure, output};
use client::diagnostics::{Code, Diagnosis, Finding};
use sdk::connection::Target;
use sdk::connection_file::{ConnectionFile, TlsFiles};
use sdk::tls::ClientTls;
use services::listeners::Settings;
use services::member::MemberTls;

use super::{AgentArgs, chain, escrow, freshness};
use crate::api::{AgentClient, v1};
use crate::config::{ChannelConfig, Config};
use crate::{finding, key_file, orderers, owner};

/// Diagnose the agent and suggest fixes.
///
/// Checks settings and files, queries the orderers' heights, connects to guards and partners, and queries the agent's
/// status: height, divergence from other agents, the channel's clock, rejected messages and missing votes. This command
/// is read-only. Run it on the agent's machine.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent doctor
  ordain-agent doctor --leaving ShopMSP  # check the effect of removing ShopMSP
  ordain-agent doctor --json \\
      | jq -r '.findings[] | select(.severity != \"ok\") | .what'

Exit status: 0 no problems; 1 the check failed; 2 invalid command line; 3 problems or warnings.")]
pub(crate) struct Args {
    /// Print all findings as one JSON object.
    #[arg(long)]
    json: bool,
    /// Report the effect of removing this organisation from the channel or from the channel's voters. Can be repeated.
    #[arg(long, value_name = "MSP-ID")]
    leaving: Vec<String>,
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let config = agent.settings()?;
        let mut findings = check_settings(&config);
        for channel in &config.channels {
            findings.extend(check_channel(channel).await);
        }
        findings.extend(
            check_agent(agent)
                .await
                .unwrap_or_else(|failure| check_stopped(&config, &failure)),
        );
        findings.extend(chain::findings(agent, &config).await);
        if !self.leaving.is_empty() {
            let request = v1::ChannelRequest {
                channel: agent.channel(),
            };
            let voters = agent.connect_to_votes().await?.list_voters(request).await?;
            findings.push(check_leaving_voters(&voters.into_inner().voters, &self.leaving));
        }
        let diagnosis = Diagnosis { findings };
        if self.json {
            output::json(&diagnosis)?;
        } else {
            output::bytes(diagnosis.text(has_colors()).as_bytes())?;
        }
        if diagnosis.is_healthy() {
            Ok(())
        } else {
            Err(Failure::problems_found())
        }
    }
}

/// Checks the certificates that the next start would load, since only a running agent reports its own.
fn check_stopped(config: &Config, failure: &Failure) -> Vec<Finding> {
    let files = config
        .channels
        .iter()
        .filter_map(|channel| ConnectionFile::read(&channel.connection).ok());
    let on_disk: Vec<_> = files.flat_map(|file| file.certificates()).collect();
    let mut findings = vec![Finding::problem(
        Code::AgentUnreachable,
        "agent",
        failure.to_string(),
    )];
    findings.extend(client::diagnostics::certificates::findings(
        &on_disk,
        &[],
        std::time::SystemTime::now(),
    ));
    findings
}

fn check_settings(config: &Config) -> Vec<Finding> {
    let location = config.file.display().to_string();
    let warnings = config
        .warnings
        .iter()
        .cloned()
        .chain(config.local_access_warning());
    let warnings = warnings.map(|warning| Finding::warning(Code::AgentSetting, &location, warning));
    let file = config.account_key.display().to_string();
    let key = match owner::read_key(config) {
        Err(failure) => {
            let next = failure
                .next()
                .unwrap_or("run ordain-agent account to create a key");
            Finding::problem(Code::AccountKeyUnusable, &file, failure.to_string()).with_next(next)
        }
        Ok(_) if key_file::is_open(&config.account_key) => Finding::warning(
            Code::KeyFileExposed,
            &file,
            "the account key is readable by other users",
        )
        .with_next(format!("chmod 600 {file}")),
        Ok(key) => Finding::ok(&file, format!("contains the key for account {}", key.account())),
    };
    warnings.chain([key]).collect()
}

async fn check_channel(channel: &ChannelConfig) -> Vec<Finding> {
    let location = channel.connection.display().to_string();
    let file = match ConnectionFile::read(&channel.connection) {
        Ok(file) => file,
        Err(error) => {
            return vec![Finding::problem(
                Code::InvalidConnectionFile,
                location,
                error.to_string(),
            )];
        }
    };
    let mut findings = Vec::new();
    if file.genesis.is_none() {
        let next = "add \"genesis\": \"FILE\" to the connection file; download the block with ordain channel fetch NAME 0";
        findings.push(
            Finding::problem(
                Code::InvalidConnectionFile,
                &location,
                "the connection file does not specify a genesis block",
            )
            .with_next(next),
        );
    }
    match orderers::heights(&file).await {
        Err(error) => findings.push(Finding::problem(
            Code::InvalidConnectionFile,
            &location,
            error.to_string(),
        )),
        Ok(responses) => {
            findings.extend(check_single_orderer(&location, &responses));
            findings.extend(responses.into_iter().map(orderer_finding));
        }
    }
    findings.extend(check_other_agents(channel, &file).await);
    findings.extend(check_challengers(channel.relay.challengers.len()));
    let listeners = channel.listeners.iter();
    findings.extend(listeners.filter_map(|(name, settings)| check_listener(name, settings)));
    findings
}

fn check_challengers(count: usize) -> Option<Finding> {
    let what = "a claim takes at most 4 challenges, so 4 dishonest challengers can exclude this agent";
    (count > 3).then(|| {
        finding::warning(
            finding::Code::TooManyChallengers,
            "Relay.Gateway.Challengers",
            what,
            "list at most 3 challengers",
        )
    })
}

fn check_single_orderer(location: &str, used: &[orderers::HeightResult]) -> Option<Finding> {
    let what = "the file lists only one orderer, so the agent cannot fail over or detect whether the orderer lags or \
         withholds blocks";
    let addresses: BTreeSet<_> = used
        .iter()
        .map(|(target, _)| target.address.to_string())
        .collect();
    (addresses.len() == 1).then(|| Finding::warning(Code::SingleOrderer, location, what))
}

/// Checks a listener's settings. The agent runs the listener only while its organisation is a voter.
fn check_listener(name: &str, settings: &Settings) -> Option<Finding> {
    let error = ::listeners::check(name, settings).err()?;
    let next = "correct Channel.Listeners; see docs/services/settings.md";
    let location = format!("listener {name}");
    Some(Finding::problem(Code::AgentSetting, location, error.to_string()).with_next(next))
}

fn orderer_finding((target, height): orderers::HeightResult) -> Finding {
    let location = format!("orderer {}", target.address);
    match height {
        Ok(height) => Finding::ok(location, format!("{height} blocks")),
        Err(reason) => {
            Finding::warning(Code::OrdererUnreachable, location, &reason).with_next(orderers::advice(&reason))
        }
    }
}

/// Like the agent, trusts the CAs in the channel's config as well as those in the settings.
async fn client_tls(tls: &MemberTls, connection: &ConnectionFile) -> Result<ClientTls, Failure> {
    let files = TlsFiles {
        ca: tls.ca.clone(),
        certificate: Some(tls.certificate.clone()),
        key: Some(tls.key.clone()),
        server_name: None,
    };
    let configured = files.load()?;
    match orderers::config(connection).await {
        Some(config) => Ok(tls.client(&config)?),
        None => Ok(configured),
    }
}

/// Connects to guards and partners.
async fn check_other_agents(channel: &ChannelConfig, connection: &ConnectionFile) -> Vec<Finding> {
    let Some(files) = &channel.tls else {
        return Vec::new();
    };
    let tls = match client_tls(files, connection).await {
        Ok(tls) => tls,
        Err(error) => {
            return vec![
                Finding::problem(Code::AgentSetting, "Channel.TLS", error.to_string())
                    .with_next("correct the files specified in Channel.TLS"),
            ];
        }
    };
    let guards = channel.guards.iter().map(|address| ("guard", address, address));
    let partners = channel.partners.iter();
    let partners = partners.map(|(name, address)| ("partner", name, address));
    let mut findings = Vec::new();
    for (part, name, address) in guards.chain(partners) {
        let location = format!("{part} {name}");
        let Ok(address) = address.parse() else {
            findings.push(
                Finding::problem(Code::AgentSetting, location, "invalid address")
                    .with_next("specify the address as HOST:PORT"),
            );
            continue;
        };
        let target = Target {
            address,
            tls: Some(tls.clone()),
        };
        findings.push(match target.connect().await {
            Ok(_) => Finding::ok(location, "reachable"),
            Err(error) => Finding::warning(Code::PeerUnreachable, location, error.to_string()),
        });
    }
    findings
}

async fn check_agent(agent: &AgentArgs) -> Result<Vec<Finding>, Failure> {
    let transport = agent.open(Duration::ZERO).await?;
    freshness::wait_for_confirmation(&transport, freshness::CONFIRMATION_TIMEOUT).await;
    let mut api = AgentClient::new(transport);
    let listed = api.list_findings(v1::GetStatusRequest {}).await?.into_inner();
    Ok(listed.findings.into_iter().map(convert_finding).collect())
}

/// Checks that the remaining voters hold the two thirds of the voting power that contracts on other chains require for
/// payouts.
fn check_leaving_voters(voters: &[v1::Voter], leaving: &[String]) -> Finding {
    let location = format!("without {}", leaving.join(", "));
    if let Some(unknown) = leaving
        .iter()
        .find(|name| !voters.iter().any(|voter| voter.organisation == **name))
    {
        return Finding::warning(
            Code::UnknownVoter,
            location,
            format!("{unknown} is not a voter of this channel"),
        );
    }
    if escrow::is_payable_without(voters, leaving) {
        return Finding::ok(
            location,
            "the remaining voters can sign payouts from contracts on other chains",
        );
    }
    let what = "more than a third of the voting power for contracts on other chains is missing, so funds cannot be \
         withdrawn from them";
    Finding::problem(Code::EscrowAtRisk, location, what)
}

fn convert_finding(coded: v1::CodedFinding) -> Finding {
    let (code, finding) = (Code::Reported(coded.code), coded.finding.unwrap_or_default());
    match finding.severity() {
        v1::Severity::Ok => {
            let mut ok = Finding::ok(coded.place, finding.what);
            ok.code = code;
            ok
        }
        v1::Severity::Warning => Finding::warning(code, coded.place, finding.what).with_next(finding.next),
        v1::Severity::Problem => Finding::problem(code, coded.place, finding.what).with_next(finding.next),
    }
}

#[cfg(test)]
mod tests {
    use client::diagnostics::Severity;

    use super::*;

    #[test]
    fn loss_of_a_third_of_voters_is_reported() {
        let voter = |name: &str| v1::Voter {
            organisation: name.to_owned(),
            power: 1,
            release_key: vec![1; 20].into(),
            is_in_config: true,
            ..v1::Voter::default()
        };
        let voters = ["bank", "north", "south", "west"].map(voter);
        let severity = |leaving: &[&str]| {
            let leaving: Vec<_> = leaving.iter().map(ToString::to_string).collect();
            check_leaving_voters(&voters, &leaving).severity
        };
        assert_eq!(severity(&["west"]), Severity::Ok);
        assert_eq!(severity(&["west", "south"]), Severity::Problem);
        assert_eq!(severity(&["east"]), Severity::Warning);
    }

    #[test]
    fn agent_finding_keeps_its_severity() {
        let finding = v1::Finding {
            severity: v1::Severity::Problem.into(),
            what: "the clock is stalled".to_owned(),
            next: "wait".to_owned(),
        };
        let code = "clock_stalled".to_owned();
        let expected = Finding::problem(
            Code::Reported(code.clone()),
            "channel trade",
            "the clock is stalled",
        )
        .with_next("wait");
        let coded = v1::CodedFinding {
            code,
            place: "channel trade".to_owned(),
            finding: Some(finding),
        };
        assert_eq!(convert_finding(coded), expected);
    }
}
