//! `ordain genesis`

mod endpoints;
mod flags;
mod from_file;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use client::genesis::{ReadProfile, review, write_block};
use configtx::bundle::BundleError;
use configtx::genesis::{GenesisError, Profile, genesis_block};
use configtx::{Bundle, StructureError, known_good};
use identity::msp_id;
use prost::Message as _;
use protos::ChannelId;

use crate::config_block::refuse_faults;
use crate::{Failure, files, output, shares};
use flags::FlagArgs;
use from_file::FileArgs;

/// Create the genesis block of a channel (like configtxgen).
///
/// Without --profile, the organisations come from a directory created by ordain crypto, or from MSP directories.
/// Everything else uses defaults: clients of every organisation may write, a majority of the administrators can change
/// the config, and a block needs the signature of any orderer, or of a quorum with BFT.
///
/// The command refuses a block that no orderer can join, certificates that could halt peers, and two different MSPs with
/// one MSP id. Other likely mistakes are reported as warnings on standard error. Continue with ordain channel join.
#[derive(Debug, clap::Args)]
#[command(
    after_long_help = "Without --config and --config-path, configtx.yaml is looked up in the directory \
FABRIC_CFG_PATH, in the current directory, and in /etc/hyperledger/fabric. Paths in it are relative to its directory. \
Environment variables override keys that are in the file: CONFIGTX_PROFILES_TWOORGS_ORDERER_BATCHTIMEOUT=500ms.

Examples:
  A channel for one node on this machine:
    ordain genesis --channel mychannel --crypto crypto \\
        --node orderer0.example.com=localhost:7050

  Raft over three nodes, blocks of at most 200 envelopes or 500 ms:
    ordain genesis --channel mychannel --crypto crypto --consensus etcdraft \\
        --node orderer0.example.com=h0:7050 \\
        --node orderer1.example.com=h1:7050 \\
        --node orderer2.example.com=h2:7050 --batch-max-count 200 \\
        --batch-timeout 500ms

  BFT over four nodes, of which one may crash or be Byzantine:
    ordain crypto --orderer-org OrdererMSP:example.com:nodes=4 \\
        --org Org1MSP:org1.example.com
    ordain genesis --channel mychannel --crypto crypto --consensus bft

  Without ordain crypto:
    ordain genesis --channel mychannel --orderer-org OrdererMSP=ord/msp \\
        --endpoint localhost:7050 --org Org1MSP=org1/msp

  From the profile TwoOrgs of config/configtx.yaml:
    ordain genesis --channel mychannel --profile TwoOrgs --config-path config \\
        --output mychannel.block

  An organisation of that file as JSON, to add to a channel; a block as JSON:
    ordain genesis --print-org Org3 --config-path config > org3.json
    ordain genesis --inspect mychannel.block"
)]
pub(super) struct Args {
    /// Name of the channel. Must start with a lower-case letter and contain only lower-case letters, digits, dots and
    /// dashes.
    #[arg(long, value_name = "NAME", alias = "channelID", required_unless_present_any = ["print_org", "inspect"])]
    channel: Option<String>,
    /// Output file [default: CHANNEL.block]. Missing directories are created, and an existing file is overwritten,
    /// unless it is a backup, or a genesis block that nodes have joined.
    #[arg(long, value_name = "FILE", alias = "outputBlock")]
    output: Option<PathBuf>,
    /// Print a block file as JSON instead of creating a block.
    #[arg(long, value_name = "FILE", alias = "inspectBlock", conflicts_with_all = ["channel", "output", "profile", "config", "config_path", "print_org"], conflicts_with_all = flags::IDS)]
    inspect: Option<PathBuf>,
    #[command(flatten)]
    file: FileArgs,
    #[command(flatten)]
    flags: FlagArgs,
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        if let Some(block) = &self.inspect {
            return from_file::inspect(block);
        }
        if let Some(organization) = &self.file.print_org {
            return self.file.print(organization);
        }
        let channel = self.channel.unwrap_or_default();
        let named =
            || ChannelId::parse(&channel).map_err(|error| Failure::usage(format!("--channel: {error}")));
        if let Some(path) = &self.file.create_tx {
            return self.file.write_request(&named()?, path);
        }
        let (read, about) = match self.file.profile()? {
            Some(from_file) => from_file,
            None => (self.flags.profile(named()?)?, String::new()),
        };
        let path = match self.output {
            Some(path) => path,
            // A channel name used with configtx.yaml is not necessarily a valid file name.
            None => format!(
                "{}.block",
                named().map_err(|failure| failure.hint("or pass --output FILE"))?
            )
            .into(),
        };
        make(&read, &about, &channel, &path)
    }
}

/// Creates the block, prints any warnings, and writes the block to a file.
fn make(read: &ReadProfile, about: &str, channel: &str, path: &Path) -> Result<(), Failure> {
    let is_from_flags = about.is_empty();
    output::warn(&read.warnings);
    refuse_conflicting_msps(&read.profile, about)?;
    let made = genesis_block(&read.profile, channel, rand::random(), SystemTime::now());
    let block = made.map_err(|error| {
        let failure = Failure::new(format!("{about}{error}"));
        match error {
            GenesisError::EndpointsMissing { org } if is_from_flags => {
                failure.hint(format!("give {org} a node, or pass --endpoint {org}=HOST:PORT"))
            }
            _ => failure,
        }
    })?;
    match Bundle::from_block(&block) {
        Ok(config) => {
            refuse_faults(&format!("{about}the config"), &known_good::faults(&config))?;
            output::warn(&shares::key_warnings(None, &config));
        }
        Err(BundleError::Structure(StructureError::Msp(error))) if is_from_flags => {
            return Err(
                Failure::new(error).hint("correct the MSP directory; no node could join this channel")
            );
        }
        Err(_) => {} // the review reports it
    }
    let review = review(&read.profile, channel, &block);
    output::warn(&review.warnings);
    if !review.errors.is_empty() {
        let failure = Failure::new(format!("{about}{}", review.errors.join("; ")));
        return Err(failure.hint("correct the channel's description, and try again; no block was written"));
    }
    files::check_overwrite(path, &block.encode_to_vec())?;
    write_block(path, &block)?;
    output::result(
        path.display(),
        &serde_json::json!({"channel": channel, "genesis": path.to_string_lossy()}),
    )
}

/// Checks the profile, because the block keeps only the last of two organisations with the same name.
fn refuse_conflicting_msps(profile: &Profile, about: &str) -> Result<(), Failure> {
    let application = profile.application.iter().flat_map(|group| &group.organizations);
    let mut seen = BTreeMap::new();
    for org in profile.orderer.organizations.iter().chain(application) {
        let id = msp_id(&org.msp)?;
        if seen
            .insert(id.clone(), &org.msp)
            .is_some_and(|other| *other != org.msp)
        {
            let cause = format!("{about}MSP id {id} is defined twice, with different CAs or settings");
            return Err(Failure::new(cause).hint(format!(
                "give each organisation its own MSP id, or use one MSP directory for both: --orderer-org {id}=DIR --org {id}=DIR"
            )));
        }
    }
    Ok(())
}
