//! The service `ordain.agent.v1.Relay`: validates each request and passes it to the channel's member.

use std::future::pending;
use std::sync::Arc;

use ::settings::Listen;
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _};
use hoist_futures::hoist_futures;
use relayer::asset::Amount;
use relayer::gateway::GatewaySettings;
use relayer::{UrlError, check_supplier_url};
use services::Account;
use services::account::Purpose;
use services::member::Member;
use services::modules::relay::{self as module, DIFFICULTY_MAX, OFFER, SET_SERVICE, STAKE, UNSTAKE};
use services::modules::{RulesVersion, setup};
use services::state::operations::{Key, Outcome};
use services::state::receipt;
use services::wire::asset::Item;
use services::wire::relay::{self as wire, SampledService};
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use super::Session;
use crate::api::v1::relay_server::Relay;
use crate::api::v1::{
    ChannelRequest, Done, ListServicesResponse, ListSessionsResponse, MeteredService, OfferRequest,
    RelaySession, RunGatewayRequest, RunGatewayResponse, ServiceOffer, SetServiceRequest, StakeRequest,
    StakedAmount,
};
use crate::config::{ASSET_METADATA, DIFFICULTY_METADATA, GatewayConfig};
use crate::refusal::failed;
use crate::server::channels::Channels;
use crate::server::{keys, outcomes};

/// Maximum number of services to list, and maximum number of suppliers to list per service.
const LISTED_MAX: usize = 1000;
/// Default listen address for a gateway.
const FREE_PORT: &str = "127.0.0.1:0";

type RpcResult<T> = Result<Response<T>, Status>;

pub(crate) struct Service {
    pub(crate) channels: Arc<Channels>,
    /// Terminates streaming calls on shutdown.
    pub(crate) stop: CancellationToken,
}

impl Service {
    /// Submits a message on behalf of the member's account.
    async fn order(&self, channel: &str, item: Item) -> RpcResult<Done> {
        let member = &self.channels.get(channel)?.member;
        outcomes::respond(member, &send(member, item, None).await)
    }

    async fn change_stake(&self, request: StakeRequest, purpose: Purpose) -> RpcResult<Done> {
        let member = &self.channels.get(&request.channel)?.member;
        let StakeRequest {
            asset, amount, key, ..
        } = request;
        let arguments = format!("{} {amount} {asset}", purpose.kind);
        // An `Unstake` has the same fields.
        let item = Item::new(
            purpose,
            &wire::Stake {
                number: 0,
                asset,
                amount,
            },
        );
        let sending = |key| send(member, item, Some(key)).map(Ok);
        keys::run(member, (&key, arguments.as_bytes()), || Ok(()), sending).await
    }
}

async fn send(member: &Member, item: Item, key: Option<Key>) -> Outcome {
    outcomes::order_outcome(receipt::of_submission(member.send_order(item, key)).await, |_| {
        None
    })
}

#[tonic::async_trait]
#[hoist_futures]
impl Relay for Service {
    type RunGatewayStream = BoxStream<'static, Result<RunGatewayResponse, Status>>;

    async fn set_service(&self, request: Request<SetServiceRequest>) -> RpcResult<Done> {
        let member = &self.channels.get(&request.get_ref().channel)?.member;
        let rules = member.replica().position().borrow().rules;
        let service = &request.get_ref().service;
        let current = member.replica().read(|state| module::difficulty(state, service));
        let difficulty = difficulty(request.metadata(), rules, current.map_err(failed)?)?;
        let request = request.into_inner();
        let set = SampledService {
            // A difficulty of 1 is encoded as 0, which all rules versions accept.
            difficulty: if difficulty > 1 { difficulty } else { 0 },
            number: 0,
            service: request.service,
            asset: request.asset,
            price: request.price,
            bond: request.bond,
        };
        let mut response = self.order(&request.channel, Item::new(SET_SERVICE, &set)).await?;
        response
            .metadata_mut()
            .insert(DIFFICULTY_METADATA, difficulty.into());
        Ok(response)
    }

    async fn list_services(&self, request: Request<ChannelRequest>) -> RpcResult<ListServicesResponse> {
        let member = &self.channels.get(&request.get_ref().channel)?.member;
        let services = member.replica().read(|state| {
            let services = module::services(state, LISTED_MAX).into_iter();
            let with_offers = services.map(|(name, service)| {
                let offers = module::offers(state, &name, LISTED_MAX);
                listed(name, &service, offers)
            });
            with_offers.collect()
        });
        Ok(Response::new(ListServicesResponse {
            services: services.map_err(failed)?,
        }))
    }

    async fn offer(&self, request: Request<OfferRequest>) -> RpcResult<Done> {
        let request = request.into_inner();
        let address = request.address;
        let services = &self.channels.get(&request.channel)?.relay.config.services;
        let is_custom = services
            .get(&request.service)
            .is_some_and(|service| service.custom_server().is_some());
        match check_supplier_url(&address) {
            Ok(()) => {}
            // A custom server defines the form of its address.
            Err(UrlError::NotHttp) if is_custom || address.is_empty() => {}
            Err(error @ UrlError::Login) => {
                return Err(invalid(format!("cannot publish the address: {error}")));
            }
            Err(error) => {
                let form = "expected a URL such as https://relay.shop.example:9054";
                return Err(invalid(format!("invalid address '{address}' ({form}): {error}")));
            }
        }
        let offer = wire::Offer {
            number: 0,
            service: request.service,
            address,
        };
        self.order(&request.channel, Item::new(OFFER, &offer)).await
    }

    async fn stake(&self, request: Request<StakeRequest>) -> RpcResult<Done> {
        self.change_stake(request.into_inner(), STAKE).await
    }

    async fn unstake(&self, request: Request<StakeRequest>) -> RpcResult<Done> {
        self.change_stake(request.into_inner(), UNSTAKE).await
    }

    async fn list_sessions(&self, request: Request<ChannelRequest>) -> RpcResult<ListSessionsResponse> {
        let channel = self.channels.get(&request.get_ref().channel)?;
        let sessions = channel.relay.sessions().map_err(failed)?.into_iter();
        let account = channel.member.account();
        let stakes = channel.member.replica().read(|state| {
            let assets = setup::current(state).assets.into_iter();
            let staked = assets.map(|asset| {
                let staked = module::staked(state, account, &asset.name);
                StakedAmount {
                    asset: asset.name,
                    total: staked.total,
                    free: staked.free(),
                }
            });
            staked.filter(|staked| staked.total > 0).collect()
        });
        Ok(Response::new(ListSessionsResponse {
            sessions: sessions.map(to_api).collect(),
            stakes: stakes.map_err(failed)?,
        }))
    }

    async fn run_gateway(&self, request: Request<RunGatewayRequest>) -> RpcResult<Self::RunGatewayStream> {
        let gateways = Arc::clone(&self.channels.get(&request.get_ref().channel)?.relay.gateways);
        let asset = request.metadata().get(ASSET_METADATA);
        let asset = asset.and_then(|asset| asset.to_str().ok()).unwrap_or_default();
        let gateway = gateway(request.get_ref(), asset)?;
        let opened = gateways.open_while_held(gateway).await;
        let (address, guard) = opened.map_err(failed)?;
        let running = RunGatewayResponse {
            url: gateways.url(address),
        };
        // The gateway runs until the caller cancels the call.
        let holding = async move {
            let _guard = guard;
            pending::<Result<RunGatewayResponse, Status>>().await
        };
        let response = stream::iter([Ok(running)]).chain(stream::once(holding));
        let stop = self.stop.clone().cancelled_owned();
        Ok(Response::new(response.take_until(stop).boxed()))
    }
}

fn listed(name: String, service: &wire::Service, offers: Vec<(Account, String)>) -> MeteredService {
    let offers = offers.into_iter().map(|(supplier, address)| ServiceOffer {
        supplier: supplier.to_string(),
        address,
    });
    MeteredService {
        name,
        asset: service.asset.clone(),
        price: service.price,
        bond: service.bond,
        owner: hex::encode(&service.owner),
        offers: offers.collect(),
    }
}

fn to_api(session: Session) -> RelaySession {
    let header = session.header;
    RelaySession {
        id: hex::encode(&header.id),
        service: header.service,
        role: session.role.to_owned(),
        stage: session.stage.to_owned(),
        requests: session.requests,
        asset: header.asset,
        amount: session.amount,
        left_ms: u64::try_from(session.left.as_millis()).unwrap_or(u64::MAX),
        next: session.next.to_owned(),
        is_late: session.is_late,
    }
}

/// Returns the difficulty from the `SetService` request metadata, or the current difficulty if none is given.
fn difficulty(metadata: &MetadataMap, rules: RulesVersion, current: u64) -> Result<u64, Status> {
    let Some(text) = metadata.get(DIFFICULTY_METADATA) else {
        return Ok(current);
    };
    match text.to_str().ok().and_then(|text| text.parse().ok()) {
        Some(1) => Ok(1),
        Some(difficulty @ 2..=DIFFICULTY_MAX) if rules >= RulesVersion::V3 => Ok(difficulty),
        Some(2..=DIFFICULTY_MAX) => Err(Status::failed_precondition(
            "cannot set a difficulty: sampling requires version 3 of the channel's rules; see ordain-agent \
             setup make --rules newest",
        )),
        _ => Err(invalid(format!(
            "invalid difficulty {text:?}: expected an integer from 1 to {DIFFICULTY_MAX}"
        ))),
    }
}

fn invalid(why: String) -> Status {
    Status::invalid_argument(why)
}

/// Builds the gateway config from a request whose amounts are in `asset`, and rejects non-loopback listen addresses.
fn gateway(request: &RunGatewayRequest, asset: &str) -> Result<GatewayConfig, Status> {
    if request.service.is_empty() {
        return Err(invalid("the service field is missing".to_owned()));
    }
    if request.highest_price == 0 || asset.is_empty() {
        return Err(invalid(format!(
            "cannot run a gateway without a highest price and its asset; set highest_price above 0 and the metadata \
             {ASSET_METADATA}, such as 3 and eur (--highest-price eur=3)"
        )));
    }
    let text = match request.listen.as_str() {
        "" => FREE_PORT,
        text => text,
    };
    let listen = Listen::parse(text).filter(Listen::is_loopback).ok_or_else(|| {
        invalid(format!(
            "invalid listen address '{text}': expected a loopback address such as 127.0.0.1:9055, because \
             a gateway serves only this machine"
        ))
    })?;
    let account = |text: &String| {
        let account = text.parse::<Account>();
        account.map_err(|error| invalid(format!("suppliers has '{text}': {error}")))
    };
    let suppliers = request.suppliers.iter().map(account);
    Ok(GatewayConfig {
        listen,
        settings: GatewaySettings {
            suppliers: suppliers.collect::<Result<_, _>>()?,
            price_max: Ok(Amount::new(asset, request.highest_price)),
            challenge_above: request.challenge_above.map(|above| Amount::new(asset, above)),
            ..GatewaySettings::new(&request.service)
        },
        stake: request.stake,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> RunGatewayRequest {
        RunGatewayRequest {
            service: "weather".to_owned(),
            highest_price: 5,
            ..RunGatewayRequest::default()
        }
    }

    #[test]
    fn request_without_a_difficulty_keeps_the_current_one() {
        assert_eq!(difficulty(&MetadataMap::new(), RulesVersion::V3, 16).unwrap(), 16);
    }

    #[test]
    fn difficulty_needs_a_valid_number_and_version_3() {
        let read = |text: &str, rules| {
            let mut metadata = MetadataMap::new();
            metadata.insert(DIFFICULTY_METADATA, text.parse().unwrap());
            difficulty(&metadata, rules, 8).map_err(|status| status.code())
        };
        assert_eq!(read("16", RulesVersion::V3), Ok(16));
        assert_eq!(read("1", RulesVersion::V2), Ok(1));
        assert_eq!(read("16", RulesVersion::V1), Err(tonic::Code::FailedPrecondition));
        for text in ["0", "10001", "many"] {
            assert_eq!(read(text, RulesVersion::V3), Err(tonic::Code::InvalidArgument));
        }
    }

    #[test]
    fn gateway_listens_only_on_loopback() {
        let gateway = gateway(&request(), "eur").unwrap();
        assert_eq!(gateway.listen.to_string(), FREE_PORT);
        for listen in ["0.0.0.0:9055", ":9055", "shop.example:9055", "9055"] {
            let refused = super::gateway(
                &RunGatewayRequest {
                    listen: listen.to_owned(),
                    ..request()
                },
                "eur",
            );
            let refused = refused.unwrap_err();
            assert!(
                refused.message().contains("a gateway serves only this machine"),
                "{refused}"
            );
        }
    }

    #[test]
    fn gateway_without_a_price_or_its_asset_is_refused() {
        for (highest_price, asset) in [(0, "eur"), (5, "")] {
            let request = RunGatewayRequest {
                highest_price,
                ..request()
            };
            let refused = gateway(&request, asset).unwrap_err();
            assert!(refused.message().contains("--highest-price eur=3"), "{refused}");
        }
    }

    #[test]
    fn gateway_uses_the_limits_in_the_request() {
        let account = Account([7; 32]);
        let limited = RunGatewayRequest {
            suppliers: vec![account.to_string()],
            challenge_above: Some(0),
            ..request()
        };
        let gateway = gateway(&limited, "eur").unwrap().settings;
        assert_eq!(gateway.suppliers, [account]);
        assert_eq!(gateway.price_max, Ok(Amount::new("eur", 5)));
        assert_eq!(gateway.challenge_above, Some(Amount::new("eur", 0)));
        let wrong = RunGatewayRequest {
            suppliers: vec!["shop".to_owned()],
            ..request()
        };
        let refused = super::gateway(&wrong, "eur").unwrap_err();
        assert!(
            refused.message().contains("'shop': invalid account: expected 64"),
            "{refused}"
        );
    }
}
