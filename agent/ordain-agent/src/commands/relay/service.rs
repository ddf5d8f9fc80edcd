//! `ordain-agent relay service`

use std::collections::BTreeMap;

use clap::Subcommand;
use cli::{Failure, output};
use prost::Message as _;
use serde_json::{Value, json};
use services::modules::relay::NAME;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;

use super::Relay;
use crate::api::ModulesClient;
use crate::api::v1::{
    ChannelRequest, ListModuleRecordsRequest, MeteredService, ModuleRecord, ServiceOffer, SetServiceRequest,
};
use crate::commands::arguments;
use crate::config::DIFFICULTY_METADATA;

/// Key prefix for the relay module's records for difficulties above 1.
const DIFFICULTY_PREFIX: &[u8] = b"difficulty/";

/// Set the price of a service, or list the services.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent relay service set weather eur --price 3 --bond 300
  ordain-agent relay service list")]
pub(super) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Set the price of a service. The first member to do so owns the service name.
    ///
    /// Price changes do not affect open sessions.
    #[command(after_long_help = "Example:
  ordain-agent relay service set weather eur --price 3 --bond 300")]
    Set {
        /// Name of the service: lower-case letters, digits and hyphens.
        service: String,
        /// Name of the asset in which the service is paid.
        asset: String,
        /// Price of a request, in the asset's unit.
        #[arg(long, value_name = "AMOUNT", value_parser = arguments::amount)]
        price: u64,
        /// Amount that a supplier forfeits for claiming requests that it did not serve.
        #[arg(long, value_name = "AMOUNT", value_parser = arguments::amount)]
        bond: u64,
        /// Sampling rate N: for buyers that accept sampling, count one in N requests and charge N times the price. By
        /// default the service keeps its current difficulty, which is 1 for a new service.
        #[arg(long, value_name = "NUMBER")]
        difficulty: Option<u64>,
    },
    /// List the channel's services and their suppliers.
    #[command(after_long_help = "Examples:
  ordain-agent relay service list
  ordain-agent relay service list --json | jq '.services[] | {name, price}'")]
    List {
        /// Print a JSON object.
        #[arg(long)]
        json: bool,
    },
}

impl Args {
    pub(super) async fn run(self, transport: Channel, channel: String) -> Result<(), Failure> {
        let mut api = Relay::new(transport.clone());
        match self.action {
            Action::Set {
                service,
                asset,
                price,
                bond,
                difficulty,
            } => {
                let message = format!("a request to {service} costs {price} units of {asset}");
                let mut result = json!({"name": service, "asset": asset, "price": price, "bond": bond});
                let request = SetServiceRequest {
                    channel,
                    service,
                    asset,
                    price,
                    bond,
                };
                let mut request = tonic::Request::new(request);
                if let Some(difficulty) = difficulty {
                    request
                        .metadata_mut()
                        .insert(DIFFICULTY_METADATA, difficulty.into());
                }
                let response = api.set_service(request).await?;
                result["difficulty"] = reported_difficulty(response.metadata()).into();
                output::result(message, &result)
            }
            Action::List { json } => {
                let request = ChannelRequest {
                    channel: channel.clone(),
                };
                let services = api.list_services(request).await?.into_inner().services;
                // A channel without the relay module rejects requests for its records.
                let difficulties = if services.is_empty() {
                    BTreeMap::new()
                } else {
                    read_difficulties(transport, channel).await?
                };
                list(&services, &difficulties, json)
            }
        }
    }
}

/// Returns the difficulty reported in a `SetService` response. Agents that do not support sampling report no
/// difficulty.
fn reported_difficulty(metadata: &MetadataMap) -> u64 {
    let text = metadata
        .get(DIFFICULTY_METADATA)
        .and_then(|text| text.to_str().ok());
    text.and_then(|text| text.parse().ok()).unwrap_or(1)
}

/// Reads the difficulty of each service whose difficulty is above 1. One page of records covers all services that
/// `ListServices` returns.
async fn read_difficulties(transport: Channel, channel: String) -> Result<BTreeMap<String, u64>, Failure> {
    let request = ListModuleRecordsRequest {
        channel,
        module: NAME.to_owned(),
        prefix: DIFFICULTY_PREFIX.into(),
        ..ListModuleRecordsRequest::default()
    };
    let page = ModulesClient::new(transport)
        .list_module_records(request)
        .await?
        .into_inner();
    Ok(page.records.iter().filter_map(decode_difficulty).collect())
}

fn decode_difficulty(record: &ModuleRecord) -> Option<(String, u64)> {
    let name = record.key.strip_prefix(DIFFICULTY_PREFIX)?;
    let difficulty = u64::decode(&record.value[..]).ok()?;
    Some((String::from_utf8(name.to_vec()).ok()?, difficulty))
}

fn list(
    services: &[MeteredService],
    difficulties: &BTreeMap<String, u64>,
    json: bool,
) -> Result<(), Failure> {
    let difficulty = |service: &MeteredService| difficulties.get(&service.name).copied().unwrap_or(1);
    if json {
        let services: Vec<_> = services
            .iter()
            .map(|service| to_json(service, difficulty(service)))
            .collect();
        return output::json(&json!({"services": services}));
    }
    if services.is_empty() {
        return output::line("the channel has no services; create one with ordain-agent relay service set");
    }
    let rows: Vec<_> = services
        .iter()
        .flat_map(|service| rows(service, difficulty(service)))
        .collect();
    output::table(
        [
            "service",
            "price",
            "bond",
            "asset",
            "supplier",
            "address",
            "difficulty",
        ],
        &rows,
    )
}

/// Returns one row per supplier, or a single row if the service has none.
fn rows(service: &MeteredService, difficulty: u64) -> Vec<[String; 7]> {
    let row = |supplier: &str, address: &str| {
        [
            service.name.clone(),
            service.price.to_string(),
            service.bond.to_string(),
            service.asset.clone(),
            supplier.to_owned(),
            address.to_owned(),
            difficulty.to_string(),
        ]
    };
    if service.offers.is_empty() {
        return vec![row("-", "-")];
    }
    let offers = service.offers.iter();
    offers.map(|offer| row(&offer.supplier, &offer.address)).collect()
}

fn to_json(service: &MeteredService, difficulty: u64) -> Value {
    let offer = |offer: &ServiceOffer| json!({"supplier": offer.supplier, "address": offer.address});
    json!({
        "name": service.name,
        "asset": service.asset,
        "price": service.price,
        "bond": service.bond,
        "difficulty": difficulty,
        "owner": service.owner,
        "offers": service.offers.iter().map(offer).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_has_a_row_for_each_supplier() {
        let mut service = MeteredService {
            name: "weather".to_owned(),
            price: 3,
            ..MeteredService::default()
        };
        assert_eq!(rows(&service, 1).len(), 1);
        assert_eq!(rows(&service, 1)[0][4], "-");
        service.offers = ["a", "b"]
            .map(|supplier| ServiceOffer {
                supplier: supplier.to_owned(),
                address: format!("https://{supplier}"),
            })
            .into();
        let rows = rows(&service, 16);
        assert_eq!(rows.len(), 2);
        assert_eq!(rows[1][4..], ["b", "https://b", "16"]);
    }

    #[test]
    fn set_reports_the_difficulty_of_the_response() {
        let mut metadata = MetadataMap::new();
        assert_eq!(reported_difficulty(&metadata), 1);
        metadata.insert(DIFFICULTY_METADATA, 16.into());
        assert_eq!(reported_difficulty(&metadata), 16);
    }

    #[test]
    fn difficulty_record_names_its_service() {
        let record = ModuleRecord {
            key: "difficulty/weather".into(),
            value: 16u64.encode_to_vec().into(),
        };
        assert_eq!(decode_difficulty(&record), Some(("weather".to_owned(), 16)));
    }
}
