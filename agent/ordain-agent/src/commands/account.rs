//! `ordain-agent account`

use cli::{Failure, output};
use serde_json::json;

use super::AgentArgs;
use crate::{key_file, owner};

/// Show this agent's account, and create its key if necessary.
///
/// Other members need the account to send funds to this agent. The letter case encodes a checksum that detects typos.
/// The key is stored in the file specified by the `AccountKey` setting, readable only by its owner. Anyone with the key
/// can spend the funds, and the funds are unrecoverable if the key is lost, so back it up with `ordain-agent backup`.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent account
  ordain-agent account --json | jq -r .account")]
pub(crate) struct Args {
    /// Print a JSON object.
    #[arg(long)]
    json: bool,
}

impl Args {
    pub(crate) fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let config = agent.settings()?;
        let file = &config.account_key;
        if !file.exists() {
            owner::check(&config, None)?;
            key_file::create(file).map_err(Failure::new)?;
            cli::note!("created {}; back up this file", file.display());
        }
        let account = owner::read_key(&config)?.account();
        if self.json {
            output::json(&json!({"account": account.to_string(), "file": file.display().to_string()}))
        } else {
            output::line(account.with_checksum())
        }
    }
}
