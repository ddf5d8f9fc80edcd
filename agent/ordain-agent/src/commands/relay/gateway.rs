//! `ordain-agent relay gateway`

use cli::{Failure, output};
use relayer::asset::Amount;

use super::Relay;
use crate::api::v1::{ChannelRequest, MeteredService, RunGatewayRequest};
use crate::config::ASSET_METADATA;

/// Run a gateway that lets any HTTP client use another member's service, until Ctrl-C.
///
/// Prints a URL on the agent's machine. The gateway signs requests to that URL and forwards them to the suppliers,
/// which are paid per request. To keep a gateway running for as long as the agent runs, use the `Relay.Gateway`
/// settings.
///
/// The gateway pays in a single asset: the asset specified in the amount options or, by default, the first asset that
/// the agent saw for the service.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent relay gateway weather --stake eur=5000
  ordain-agent relay gateway weather --listen 127.0.0.1:9055 --highest-price eur=3
  curl http://127.0.0.1:9055/today                               in another terminal")]
pub(super) struct Args {
    /// Name of the service.
    service: String,
    /// Listen address for HTTP clients, on the agent's machine [default: a free port on 127.0.0.1].
    #[arg(long, value_name = "HOST:PORT", default_value = "", hide_default_value = true)]
    listen: String,
    /// Account of an allowed supplier; can be repeated [default: any supplier of the service].
    #[arg(long, value_name = "ACCOUNT")]
    supplier: Vec<String>,
    /// Maximum price per request [default: no limit].
    #[arg(long, value_name = "ASSET=AMOUNT")]
    highest_price: Option<Amount>,
    /// Amount to stake from the account's balance for each session [default: use the existing stake].
    #[arg(long, value_name = "ASSET=AMOUNT")]
    stake: Option<Amount>,
    /// Challenge every claim above this amount [default: only claims that are too high].
    #[arg(long, value_name = "ASSET=AMOUNT")]
    challenge_above: Option<Amount>,
}

impl Args {
    pub(super) async fn run(self, api: &mut Relay, channel: String) -> Result<(), Failure> {
        let amounts = [&self.highest_price, &self.stake, &self.challenge_above];
        let asset = Amount::common_asset(amounts.into_iter().flatten());
        let asset = asset.map_err(|error| Failure::new(error.to_string()))?;
        let request = ChannelRequest {
            channel: channel.clone(),
        };
        let services = api.list_services(request).await?.into_inner().services;
        check_service(&self.service, &services)?;
        let mut request = tonic::Request::new(RunGatewayRequest {
            channel,
            service: self.service.clone(),
            listen: self.listen,
            suppliers: self.supplier,
            highest_price: self.highest_price.map_or(0, |price| price.value),
            stake: self.stake.map_or(0, |stake| stake.value),
            challenge_above: self.challenge_above.map(|above| above.value),
        });
        if let Some(asset) = asset {
            let unknown = |_| Failure::new(format!("unknown asset {asset:?}"));
            request
                .metadata_mut()
                .insert(ASSET_METADATA, asset.parse().map_err(unknown)?);
        }
        let mut running = api.run_gateway(request).await?.into_inner();
        if let Some(response) = running.message().await? {
            output::result(&response.url, &serde_json::json!({"url": response.url}))?;
            cli::note!("serving {} at this URL until Ctrl-C", self.service);
        }
        while running.message().await?.is_some() {}
        Err(Failure::new("the agent has stopped"))
    }
}

/// Fails early on an unknown service, because its gateway would reject every request.
fn check_service(name: &str, services: &[MeteredService]) -> Result<(), Failure> {
    if services.iter().any(|service| service.name == name) {
        return Ok(());
    }
    let names: Vec<_> = services.iter().map(|service| service.name.as_str()).collect();
    let hint = match names[..] {
        [] => "the seller must first define the service with ordain-agent relay service set".to_owned(),
        _ => format!("available services: {}", names.join(", ")),
    };
    Err(Failure::new(format!("service {name} does not exist on the channel")).hint(hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_service_error_lists_available_services() {
        let prices = MeteredService {
            name: "prices".to_owned(),
            ..MeteredService::default()
        };
        check_service("prices", std::slice::from_ref(&prices)).unwrap();
        let refused = check_service("prizes", &[prices]).unwrap_err();
        assert_eq!(refused.next(), Some("available services: prices"));
        assert!(
            check_service("prices", &[])
                .unwrap_err()
                .next()
                .unwrap()
                .contains("service set")
        );
    }
}
