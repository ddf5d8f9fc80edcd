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
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent relay gateway weather --highest-price eur=3 --stake eur=5000
  ordain-agent relay gateway weather --highest-price eur=3 \\
      --listen 127.0.0.1:9055
  curl http://127.0.0.1:9055/today  # in another terminal")]
pub(super) struct Args {
    /// Name of the service.
    service: String,
    /// Listen address for HTTP clients, on the agent's machine [default: a free port on 127.0.0.1].
    #[arg(long, value_name = "HOST:PORT", default_value = "", hide_default_value = true)]
    listen: String,
    /// Account of an allowed supplier; can be repeated [default: the owner of the service].
    #[arg(long, value_name = "ACCOUNT")]
    supplier: Vec<String>,
    /// Maximum price per request, in the only asset in which the gateway pays (required).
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
        let request = ChannelRequest {
            channel: channel.clone(),
        };
        let services = api.list_services(request).await?.into_inner().services;
        let MeteredService {
            name, asset, price, ..
        } = find_service(&self.service, &services)?;
        let Some(highest_price) = self.highest_price else {
            let what = format!(
                "cannot buy {name} without --highest-price; a request costs {price} units of {asset}"
            );
            return Err(Failure::new(what).hint(format!(
                "to pay up to that price, add --highest-price {asset}={price}"
            )));
        };
        for other in self.stake.iter().chain(&self.challenge_above) {
            highest_price.check_asset(other).map_err(Failure::new)?;
        }
        let mut request = tonic::Request::new(RunGatewayRequest {
            channel,
            service: self.service.clone(),
            listen: self.listen,
            suppliers: self.supplier,
            highest_price: highest_price.value,
            stake: self.stake.map_or(0, |stake| stake.value),
            challenge_above: self.challenge_above.map(|above| above.value),
        });
        let unknown = |_| Failure::new(format!("unknown asset {:?}", highest_price.asset));
        let asset = highest_price.asset.parse().map_err(unknown)?;
        request.metadata_mut().insert(ASSET_METADATA, asset);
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
fn find_service<'a>(name: &str, services: &'a [MeteredService]) -> Result<&'a MeteredService, Failure> {
    if let Some(service) = services.iter().find(|service| service.name == name) {
        return Ok(service);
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
        find_service("prices", std::slice::from_ref(&prices)).unwrap();
        let refused = find_service("prizes", &[prices]).unwrap_err();
        assert_eq!(refused.next(), Some("available services: prices"));
        assert!(
            find_service("prices", &[])
                .unwrap_err()
                .next()
                .unwrap()
                .contains("service set")
        );
    }
}
