//! `ordain-agent module`

use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::Subcommand;
use cli::{Failure, output};
use serde_json::json;
use services::member::MESSAGE_BYTES_MAX;
use tonic::transport::Channel;

use super::waiting::OptionalLimit;
use super::{Agent, AgentArgs, orders, outcome};
use crate::api::ModulesClient;
use crate::api::v1::{GetModuleRecordRequest, ListModuleRecordsRequest, SubmitMessageRequest};

/// Send messages to a custom module, and read its state.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent module send notes note.bin
  ordain-agent module get notes greeting | protoc --decode_raw
  ordain-agent module list notes")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Send a message on behalf of the agent's organisation, and print its result code. Fails unless the code is OK or
    /// SAME.
    #[command(after_long_help = "Examples:
  ordain-agent module send notes note.bin
  echo 'title: \"greeting\"' | protoc --encode Note notes.proto | ordain-agent \\
      module send notes -")]
    Send {
        /// Name of the module. Built-in modules have their own commands.
        module: String,
        /// File with the encoded message, or - for standard input.
        file: PathBuf,
        #[command(flatten)]
        limit: OptionalLimit,
    },
    /// Write the raw value of a record to standard output.
    #[command(after_long_help = "Example:
  ordain-agent module get notes greeting | protoc --decode Note notes.proto")]
    Get {
        /// Name of the module.
        module: String,
        /// Key of the record.
        key: String,
        /// Interpret the key as hexadecimal.
        #[arg(long)]
        hex: bool,
    },
    /// Print records, one JSON object each, with the key as text and hexadecimal, and the value in base64.
    #[command(after_long_help = "Examples:
  ordain-agent module list notes
  ordain-agent module list parcels arrived/ | jq -r .key")]
    List {
        /// Name of the module.
        module: String,
        /// List only keys with this prefix.
        #[arg(default_value = "")]
        prefix: String,
        /// Interpret the prefix as hexadecimal.
        #[arg(long)]
        hex: bool,
    },
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let transport = match self.action {
            Action::Send { limit, .. } => limit.get().bound(agent.transport()).await?,
            _ => agent.transport().await?,
        };
        let (mut api, channel) = (ModulesClient::new(transport.clone()), agent.channel());
        match self.action {
            Action::Send { module, file, limit } => {
                let data = read(&file)?;
                let request = SubmitMessageRequest {
                    channel: channel.clone(),
                    module,
                    data,
                };
                let (agent, sending) = (Agent::new(transport), api.submit_message(request));
                let response =
                    orders::send_without_key(&agent, &channel, limit.get(), sending, "module list").await?;
                let code = response.into_inner().code;
                match code.as_str() {
                    "OK" | "SAME" => {
                        output::result(&code, &json!({"code": code})).map_err(outcome::undecided)
                    }
                    _ => Err(Failure::new(format!(
                        "{code}: the message was ordered, but the module rejected it"
                    ))),
                }
            }
            Action::Get { module, key, hex } => {
                let key = parse_key(key, hex)?;
                let request = GetModuleRecordRequest { channel, module, key };
                let value = api.get_module_record(request).await?.into_inner().value;
                if output::is_json() {
                    return output::json(&json!({"value": STANDARD.encode(&value)}));
                }
                output::bytes(&value)
            }
            Action::List { module, prefix, hex } => {
                let request = ListModuleRecordsRequest {
                    channel,
                    module,
                    prefix: parse_key(prefix, hex)?,
                    ..ListModuleRecordsRequest::default()
                };
                list(api, request).await
            }
        }
    }
}

fn read(file: &Path) -> Result<Bytes, Failure> {
    let source: Box<dyn io::Read> = if file == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(std::fs::File::open(file).map_err(|error| Failure::unreadable(file, &error))?)
    };
    let mut data = Vec::new();
    let read = source.take(MESSAGE_BYTES_MAX as u64 + 1).read_to_end(&mut data);
    if read.map_err(|error| Failure::unreadable(file, &error))? > MESSAGE_BYTES_MAX {
        let file = file.display();
        return Err(Failure::new(format!(
            "{file}: the message exceeds the limit of {MESSAGE_BYTES_MAX} bytes"
        )));
    }
    Ok(data.into())
}

fn parse_key(text: String, is_hex: bool) -> Result<Bytes, Failure> {
    if !is_hex {
        return Ok(text.into());
    }
    let bytes = hex::decode(&text).map(Bytes::from);
    bytes.map_err(|_| {
        Failure::usage(format!(
            "invalid key '{text}': expected an even number of hexadecimal digits"
        ))
    })
}

async fn list(mut api: ModulesClient<Channel>, mut request: ListModuleRecordsRequest) -> Result<(), Failure> {
    loop {
        let page = api.list_module_records(request.clone()).await?.into_inner();
        for record in &page.records {
            output::json(&json!({
                "key": String::from_utf8_lossy(&record.key),
                "key_hex": hex::encode(&record.key),
                "value": STANDARD.encode(&record.value),
            }))?;
        }
        match page.next {
            Some(next) => request.first = next,
            None => return Ok(()),
        }
    }
}
