//! `ordain-agent demo --relay`: a shop sells a metered service, and a customer uses it with an ordinary HTTP client.
//!
//! ```text
//! HTTP client ──> gateway of the customer ──> relay miner of the shop ──> HTTP server
//!                        └── challenges claims ──> channel <── claims, proofs ──┘
//! ```

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Instant;

use ::settings::Listen;
use axum::Router;
use bytes::Bytes;
use cli::Failure;
use futures::future::try_join_all;
use http::header::HOST;
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use indicatif::HumanCount;
use prost::Message as _;
use relayer::asset::Amount;
use relayer::gateway::GatewaySettings;
use relayer::proxy::BackEndSettings;
use relayer::{ListenerSettings, Timeouts};
use services::member::Member;
use services::modules::relay;
use services::wire::relay::relay_event::Kind as EventKind;
use services::wire::relay::relay_message::Kind;
use services::wire::relay::{
    Offer, Outcome, RelayEvent, RelayMessage, SampledService, Settled, Stake, Unstake,
};
use services::wire::setup::Windows;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::steps::{expect, millis, setup};
use super::{ASSET, DemoNetwork, MEMBERS, TIMEOUT, report};
use crate::config::{GatewayConfig, RelayConfig};
use crate::server::relay::{Counts, Gateways, Miner};

/// Name of the service.
const SERVICE: &str = "prices";
const PRICE: u64 = 3;
/// The service's base bond. Large claims require a higher one.
const BOND: u64 = 300;
/// The initial balance of each member. `STAKE`, the customer's stake for a session, is large enough for a difficulty of
/// 50.
const MONEY: u64 = 20_000;
const STAKE: u64 = 10_000;
const REQUESTS: u64 = 1000;
/// Number of connections that the HTTP client opens.
const CONNECTIONS: u64 = 8;
const RESPONSE: &str = "tea: EUR 4.20\n";
/// Number of events read per batch.
const EVENTS_MAX: usize = 1000;

/// Returns windows that are short for a demo but long enough for a slow machine.
fn windows() -> Windows {
    Windows {
        relay_session_ms: 5000,
        relay_grace_ms: 400,
        relay_claim_ms: 2000,
        relay_challenge_ms: 2000,
        relay_proof_ms: 2000,
        ..Windows::default()
    }
}

pub(super) async fn run(network: DemoNetwork, difficulty: u64) -> Result<(), Failure> {
    let bank = network.start(MEMBERS[0]).await?;
    let customer = network.start(MEMBERS[1]).await?;
    let shop = network.start(MEMBERS[2]).await?;
    issue(&network, &bank, [(&customer, MONEY), (&shop, MONEY)]).await?;
    let config = config(&start_http_server().await?, difficulty)?;
    let miner = offer_service(&network, &shop, &config).await?;
    catch_up(&customer, &shop).await?;
    let gateways = Gateways::new(&customer, &config, None);
    let gateway = GatewayConfig {
        listen: loopback()?,
        settings: GatewaySettings {
            price_max: Ok(Amount::new(ASSET, PRICE)),
            ..GatewaySettings::new(SERVICE)
        },
        stake: STAKE,
    };
    let address = gateways.open(gateway).await.map_err(Failure::new)?;
    network.print(&format!(
        "the customer's agent serves any HTTP client at http://{address}"
    ));

    let (cost, is_good) = run_session(&network, &bank, address, difficulty).await?;
    gateways.stop().await;
    miner.stop().await;
    for member in [&customer, &shop] {
        catch_up(member, &bank).await?;
        unstake(member).await?;
    }
    network.print("both members withdraw their stakes");
    let are_right = report::balances(&[(&customer, MONEY - cost), (&shop, MONEY + cost)]).await?;
    if are_right && is_good {
        network.print("every balance is correct, and the shop proved all challenged requests");
        return Ok(());
    }
    Err(Failure::new(
        "the demo ended with an unexpected result; see the output above",
    ))
}

/// Submits the setup, and issues money to two members.
async fn issue(network: &DemoNetwork, bank: &Member, members: [(&Member, u64); 2]) -> Result<(), Failure> {
    let signed = setup(network, bank.replica().channel(), windows())?;
    expect(bank.setup(signed).await.map_err(Failure::new)?)?;
    for (member, amount) in members {
        let issued = bank.issue(ASSET, member.account(), amount).await;
        expect(issued.map_err(Failure::new)?)?;
    }
    Ok(())
}

/// Uses the service for one session. Returns the payout, and whether the shop proved its claim and was paid the right amount.
async fn run_session(
    network: &DemoNetwork,
    bank: &Member,
    gateway: SocketAddr,
    difficulty: u64,
) -> Result<(u64, bool), Failure> {
    let (first_event, started_at) = (bank.replica().position().borrow().next_event, Instant::now());
    send_requests(gateway).await?;
    let rate = REQUESTS * 1000 / millis(started_at.elapsed()).max(1);
    let text = format!(
        "the customer's application sends {} requests at {} per second, and every request and response is signed",
        HumanCount(REQUESTS),
        HumanCount(rate)
    );
    network.print(&devnet::program::with_rate_note(text));
    let settled = timeout(TIMEOUT, follow(network, bank, first_event)).await;
    let (settled, was_shown) =
        settled.map_err(|_| Failure::new("timed out waiting for the session to be settled"))??;
    let stored = settled.paid / (PRICE * difficulty);
    if difficulty > 1 {
        network.print(&format!(
            "the shop has stored {stored} of {} requests ({}.{} %), each worth {}; exact counting would pay {}",
            HumanCount(REQUESTS),
            stored * 100 / REQUESTS,
            stored * 1000 / REQUESTS % 10,
            report::money(PRICE * difficulty),
            report::money(REQUESTS * PRICE)
        ));
    }
    let text = format!(
        "the shop is paid {}, {:.1} s after the first request",
        report::money(settled.paid),
        started_at.elapsed().as_secs_f64()
    );
    network.print(&text);
    let is_complete = difficulty > 1 || stored == REQUESTS;
    Ok((
        settled.paid,
        was_shown && is_complete && settled.outcome() == Outcome::Paid,
    ))
}

/// Starts the shop's HTTP server. Returns its URL.
async fn start_http_server() -> Result<String, Failure> {
    let listener = TcpListener::bind("127.0.0.1:0").await.map_err(Failure::new)?;
    let url = format!("http://{}", listener.local_addr().map_err(Failure::new)?);
    let responses = Router::new().fallback(|| async { RESPONSE });
    tokio::spawn(async move { axum::serve(listener, responses).await });
    Ok(url)
}

fn loopback() -> Result<Listen, Failure> {
    Listen::parse("127.0.0.1:0").ok_or_else(|| Failure::new("cannot parse the loopback address"))
}

/// Returns the config shared by supplier and application.
fn config(url: &str, highest_difficulty: u64) -> Result<RelayConfig, Failure> {
    let back_end = BackEndSettings {
        price_min: Ok(Amount::new(ASSET, PRICE)),
        ..BackEndSettings::new(url)
    };
    Ok(RelayConfig {
        challengers: BTreeSet::new(),
        challenge_for: BTreeSet::new(),
        listener: ListenerSettings::new(loopback()?),
        services: [(SERVICE.to_owned(), back_end)].into(),
        root_cas: Vec::new(),
        gateway: None,
        gateway_tls: None,
        supplier_root_cas: Vec::new(),
        calls_loopback: true,
        hosts: Vec::new(),
        challenge_above: Some(Amount::new(ASSET, 0)), // challenge every claim, so that the demo shows a proof
        highest_difficulty,
        most_pieces: 1,
        largest_request: 1 << 20,
        timeouts: Timeouts::default(),
    })
}

/// Sets the price of the shop's service, and offers it.
async fn offer_service(network: &DemoNetwork, shop: &Member, config: &RelayConfig) -> Result<Miner, Failure> {
    let set = |number| SampledService {
        difficulty: config.highest_difficulty,
        number,
        service: SERVICE.to_owned(),
        asset: ASSET.to_owned(),
        price: PRICE,
        bond: BOND,
    };
    let set = shop.order(relay::SET_SERVICE, set, |order| message(Kind::SetService(order)));
    expect(set.await.map_err(Failure::new)?)?;
    let bond = |number| Stake {
        number,
        asset: ASSET.to_owned(),
        amount: MONEY,
    };
    let staked = shop.order(relay::STAKE, bond, |order| message(Kind::Stake(order)));
    expect(staked.await.map_err(Failure::new)?)?;
    let folder = &network.files(MEMBERS[2]).folder;
    let miner = Miner::start(shop, folder, Some(config), &Counts::default()).await;
    let miner = miner.map_err(Failure::new)?;
    let address = miner
        .addresses()
        .first()
        .map(|address| format!("http://{address}"));
    let offer = |number| Offer {
        number,
        service: SERVICE.to_owned(),
        address: address.unwrap_or_default(),
    };
    let offer = shop.order(relay::OFFER, offer, |order| message(Kind::Offer(order)));
    expect(offer.await.map_err(Failure::new)?)?;
    let text = format!(
        "the shop offers its price list at {} per request, and stakes {} to cover the bond that it forfeits \
         if it overclaims",
        report::money(PRICE),
        report::money(MONEY)
    );
    network.print(&text);
    Ok(miner)
}

fn message(kind: Kind) -> RelayMessage {
    RelayMessage { kind: Some(kind) }
}

/// Sends the same request repeatedly on several connections.
async fn send_requests(address: SocketAddr) -> Result<(), Failure> {
    let asking = (0..CONNECTIONS).map(|_| tokio::spawn(request_repeatedly(address, REQUESTS / CONNECTIONS)));
    for asked in try_join_all(asking).await.map_err(Failure::new)? {
        asked?;
    }
    Ok(())
}

async fn request_repeatedly(address: SocketAddr, count: u64) -> Result<(), Failure> {
    let stream = TcpStream::connect(address).await.map_err(Failure::new)?;
    let connected = http1::handshake(TokioIo::new(stream)).await;
    let (mut client, connection) = connected.map_err(Failure::new)?;
    tokio::spawn(connection);
    for _ in 0..count {
        client.ready().await.map_err(Failure::new)?;
        let request = Request::get("/tea").header(HOST, address.to_string());
        let request = request.body(Empty::<Bytes>::new()).map_err(Failure::new)?;
        let response = client.send_request(request).await.map_err(Failure::new)?;
        let status = response.status();
        let body = response.into_body().collect().await.map_err(Failure::new)?;
        let body = body.to_bytes();
        if status != StatusCode::OK || body != RESPONSE {
            let text = String::from_utf8_lossy(&body);
            return Err(Failure::new(format!("a request failed with {status}: {text}")));
        }
    }
    Ok(())
}

/// Prints the events of the session. Returns the settlement, and whether the shop proved the challenged requests.
async fn follow(network: &DemoNetwork, bank: &Member, mut next: u64) -> Result<(Settled, bool), Failure> {
    let mut position = bank.replica().position();
    let mut was_shown = false;
    loop {
        position.mark_unchanged();
        let events = bank.replica().events(next, EVENTS_MAX);
        for (number, event) in events.map_err(Failure::new)? {
            next = number + 1;
            if event.module != relay::NAME {
                continue;
            }
            let relay_event = RelayEvent::decode(event.data).map_err(Failure::new)?;
            match relay_event.kind {
                Some(EventKind::Claimed(_)) => {
                    network.print("the session ends, and the shop claims the requests that it served");
                }
                Some(EventKind::Challenged(_)) => {
                    network
                        .print("the customer's agent challenges eight of these requests, chosen at random");
                }
                Some(EventKind::Answered(_)) => {
                    was_shown = true;
                    network
                        .print("the shop proves the challenged requests, each with the customer's signature");
                }
                Some(EventKind::Settled(settled)) => return Ok((settled, was_shown)),
                Some(EventKind::Opened(_)) | None => {}
            }
        }
        position.changed().await.map_err(Failure::new)?;
    }
}

/// Waits until `member` has reached the height of `other`.
async fn catch_up(member: &Member, other: &Member) -> Result<(), Failure> {
    let height = other.replica().position().borrow().height;
    let mut position = member.replica().position();
    let exists = position.wait_for(|position| position.height >= height);
    exists.await.map_err(Failure::new)?;
    Ok(())
}

async fn unstake(member: &Member) -> Result<(), Failure> {
    let account = member.account();
    let staked = member
        .replica()
        .read(|state| relay::staked(state, account, ASSET));
    let amount = staked.map_err(Failure::new)?.free();
    let unstake = |number| Unstake {
        number,
        asset: ASSET.to_owned(),
        amount,
    };
    let taken = member.order(relay::UNSTAKE, unstake, |order| message(Kind::Unstake(order)));
    expect(taken.await.map_err(Failure::new)?)
}
