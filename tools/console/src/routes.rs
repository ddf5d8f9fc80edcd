//! HTTP routes for the API and the page. No route changes a channel or a node.

use std::sync::Arc;

use axum::extract::rejection::{BytesRejection, PathRejection, QueryRejection};
use axum::extract::{DefaultBodyLimit, Path, Query, Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, REFERRER_POLICY,
    SET_COOKIE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use bytes::Bytes;
use protos::envelope::Opened;
use sdk::deliver::DeliverService;
use serde::{Deserialize, Serialize};
use transaction_index::Filter;

use crate::app::App;
use crate::channels::{ChannelList, Channels};
use crate::events::{events, snapshot};
use crate::guard::Guard;
use crate::live::IndexProgress;
use crate::page;
use crate::refusal::Refusal;
use crate::view::{block, blocks, changes, cluster, config, envelope, explain, messages, search};

/// Default number of blocks per response.
const COUNT: usize = 50;
/// Maximum size of a config update.
const UPDATE_BYTES_MAX: usize = 10 << 20;
/// Allows only the page's own files and no inline scripts, regardless of the channel's content.
const CONTENT_POLICY: &str =
    "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

static RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");

type JsonResult<T> = Result<Json<T>, Refusal>;
/// The channel that the request names.
type Channel = Extension<Arc<App>>;
type Numbers<T> = Result<Path<T>, PathRejection>;
type Parameters<T> = Result<Query<T>, QueryRejection>;

pub(crate) fn router(channels: Arc<Channels>, guard: Arc<Guard>) -> Router {
    let api = Router::new()
        .route("/overview", get(overview))
        .route("/messages", get(message_list))
        .route("/blocks", get(block_list))
        .route("/blocks/{number}", get(one_block))
        .route("/blocks/{number}/bytes", get(block_bytes))
        .route("/blocks/{number}/envelopes", get(envelope_list))
        .route("/blocks/{number}/envelopes/{index}", get(one_envelope))
        .route("/blocks/{number}/envelopes/{index}/bytes", get(envelope_bytes))
        .route("/blocks/{number}/envelopes/{index}/payload", get(payload_bytes))
        .route("/blocks/{number}/envelopes/{index}/match", get(payload_match))
        .route("/blocks/{number}/envelopes/{index}/proof", get(proof))
        .route("/search", get(search_payloads))
        .route("/activity", get(activity))
        .route("/find", get(find))
        .route("/config", get(channel_config))
        .route("/config/changes", get(config_changes))
        .route("/config/explain", post(explain_update))
        .route("/cluster", get(cluster_state))
        .route("/live", get(async |Extension(app): Channel| snapshot(&app)))
        .route("/events", get(async |Extension(app): Channel| events(&app)))
        .route_layer(middleware::from_fn_with_state(
            Arc::clone(&channels),
            select_channel,
        ))
        .route("/channels", get(channel_list))
        .fallback(async || Refusal::not_found("no such API route", "see docs/operating/console.md"))
        .layer(DefaultBodyLimit::max(UPDATE_BYTES_MAX))
        .layer(middleware::from_fn_with_state(
            Arc::clone(&guard),
            check_data_request,
        ));
    Router::new()
        .nest("/api", api)
        .fallback(async |uri: Uri, headers: HeaderMap| page::file(&uri, &headers))
        .layer(middleware::from_fn_with_state(guard, check_host))
        .with_state(channels)
}

/// Checks the host, exchanges the link's token for a cookie, and adds the headers common to all responses.
async fn check_host(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    let checked = guard.check_host(request.headers());
    let token = token(&request).map(str::to_owned);
    let mut response = match (checked, token) {
        (Err(refusal), _) => refusal.into_response(),
        (Ok(()), Some(token)) => match log_in(&guard, &token, &request) {
            Ok(redirect) => redirect,
            Err(refusal) if request.uri().path().starts_with("/api/") => refusal.into_response(),
            // The page explains how to sign in.
            Err(refusal) => (refusal.status, page::file(request.uri(), request.headers())).into_response(),
        },
        (Ok(()), None) => next.run(request).await,
    };
    let headers = response.headers_mut();
    for (name, value) in [
        (CONTENT_SECURITY_POLICY, CONTENT_POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        (RESOURCE_POLICY.clone(), "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    response
}

fn token(request: &Request) -> Option<&str> {
    let mut pairs = request.uri().query()?.split('&');
    pairs.find_map(|pair| pair.strip_prefix("token="))
}

/// Redirects to the same URL without the token.
fn log_in(guard: &Guard, token: &str, request: &Request) -> Result<Response, Refusal> {
    let (uri, headers) = (request.uri(), request.headers());
    let cookie = guard.cookie_for(token, page::forwarded_prefix(headers).unwrap_or("/"))?;
    let mut location = page::root(uri, headers) + uri.path().trim_start_matches('/');
    let pairs = uri.query().unwrap_or_default().split('&');
    let query: Vec<&str> = pairs.filter(|pair| !pair.starts_with("token=")).collect();
    if !query.is_empty() {
        location = format!("{location}?{}", query.join("&"));
    }
    let headers = [
        (SET_COOKIE, cookie),
        (LOCATION, location),
        (CACHE_CONTROL, "no-store".to_owned()),
    ];
    Ok((StatusCode::SEE_OTHER, headers).into_response())
}

async fn check_data_request(State(guard): State<Arc<Guard>>, request: Request, next: Next) -> Response {
    if let Err(refusal) = guard.check_data_request(request.headers()) {
        return refusal.into_response();
    }
    let mut response = next.run(request).await;
    response
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[derive(Deserialize)]
struct ChannelParameter {
    channel: Option<String>,
}

async fn select_channel(
    State(channels): State<Arc<Channels>>,
    query: Parameters<ChannelParameter>,
    mut request: Request,
    next: Next,
) -> Result<Response, Refusal> {
    let app = channels.get(parameters(query)?.channel.as_deref()).await?;
    request.extensions_mut().insert(app);
    Ok(next.run(request).await)
}

async fn channel_list(State(channels): State<Arc<Channels>>) -> Json<ChannelList> {
    Json(channels.list().await)
}

fn numbers<T>(path: Numbers<T>) -> Result<T, Refusal> {
    let invalid =
        |error: PathRejection| Refusal::invalid(error.body_text(), "specify blocks and envelopes by number");
    path.map(|Path(numbers)| numbers).map_err(invalid)
}

fn parameters<T>(query: Parameters<T>) -> Result<T, Refusal> {
    let invalid = |error: QueryRejection| Refusal::invalid(error.body_text(), "check the parameters");
    query.map(|Query(parameters)| parameters).map_err(invalid)
}

#[derive(Serialize)]
struct Overview {
    channel: String,
    source: &'static str,
    nodes: Vec<String>,
    program: Option<String>,
    height: u64,
    identity: String,
    index: IndexProgress,
    stale: bool,
}

async fn overview(Extension(app): Channel) -> JsonResult<Overview> {
    let live = app.live().await?;
    Ok(Json(Overview {
        channel: app.source.channel().to_string(),
        source: match app.source.service {
            DeliverService::Orderer => "orderer",
            DeliverService::Peer => "peer",
        },
        nodes: app.source.addresses(),
        program: cluster::program(&app).await,
        height: live.height,
        identity: app.source.msp_id.clone(),
        stale: live.is_stalled(),
        index: live.index,
    }))
}

#[derive(Deserialize)]
struct ListParameters {
    before: Option<u64>,
    count: Option<usize>,
    organization: Option<String>,
    #[serde(rename = "type")]
    kind: Option<String>,
    chaincode: Option<String>,
}

async fn block_list(
    Extension(app): Channel,
    query: Parameters<ListParameters>,
) -> JsonResult<blocks::BlockPage> {
    let query = parameters(query)?;
    // Forms send empty strings for unselected filters.
    let chosen = |text: Option<String>| text.filter(|text| !text.is_empty());
    let filter = Filter {
        organization: chosen(query.organization),
        kind: chosen(query.kind),
        chaincode: chosen(query.chaincode),
    };
    let count = query.count.unwrap_or(COUNT);
    Ok(Json(blocks::blocks(&app, query.before, count, filter).await?))
}

async fn message_list(
    Extension(app): Channel,
    query: Parameters<messages::Start>,
) -> JsonResult<messages::MessagePage> {
    Ok(Json(messages::messages(&app, parameters(query)?).await?))
}

async fn one_block(Extension(app): Channel, path: Numbers<u64>) -> JsonResult<block::BlockView> {
    Ok(Json(block::block(&app, numbers(path)?).await?))
}

#[derive(Deserialize)]
struct EnvelopeParameters {
    #[serde(default)]
    from: usize,
}

async fn envelope_list(
    Extension(app): Channel,
    path: Numbers<u64>,
    query: Parameters<EnvelopeParameters>,
) -> JsonResult<block::EnvelopePage> {
    let (number, query) = (numbers(path)?, parameters(query)?);
    let block = app.block(number).await?;
    Ok(Json(block::page(&app, &block, query.from).await?))
}

async fn one_envelope(
    Extension(app): Channel,
    path: Numbers<(u64, usize)>,
) -> JsonResult<envelope::EnvelopeView> {
    let (number, index) = numbers(path)?;
    Ok(Json(envelope::envelope(&app, number, index).await?))
}

async fn block_bytes(Extension(app): Channel, path: Numbers<u64>) -> Result<Response, Refusal> {
    let number = numbers(path)?;
    let block = app.block(number).await?;
    let name = format!("{}-{number}.block", app.source.channel());
    Ok(download(&name, block.bytes().clone()))
}

async fn envelope_bytes(Extension(app): Channel, path: Numbers<(u64, usize)>) -> Result<Response, Refusal> {
    let (number, index) = numbers(path)?;
    let (_, entry) = envelope::entry(&app, number, index).await?;
    let name = format!("{}-{number}-{index}.envelope", app.source.channel());
    Ok(download(&name, entry))
}

async fn payload_bytes(Extension(app): Channel, path: Numbers<(u64, usize)>) -> Result<Response, Refusal> {
    let (number, index) = numbers(path)?;
    let (_, entry) = envelope::entry(&app, number, index).await?;
    let name = format!("{}-{number}-{index}.payload", app.source.channel());
    Ok(download(&name, payload(entry)))
}

/// Returns the signed data of an envelope, or the whole block entry if the entry is not an envelope.
fn payload(entry: Bytes) -> Bytes {
    Opened::open(entry.clone()).map_or(entry, |opened| opened.data)
}

async fn payload_match(
    Extension(app): Channel,
    path: Numbers<(u64, usize)>,
    query: Parameters<FindParameters>,
) -> JsonResult<search::Match> {
    let (number, index) = numbers(path)?;
    let (_, entry) = envelope::entry(&app, number, index).await?;
    Ok(Json(
        search::locate(payload(entry), &parameters(query)?.text).await?,
    ))
}

async fn proof(Extension(app): Channel, path: Numbers<(u64, usize)>) -> Result<Response, Refusal> {
    let (number, index) = numbers(path)?;
    let (_, shown) = envelope::entry(&app, number, index).await?;
    let proof = app.source.proof(number, index).await?;
    if !Opened::open(shown).is_ok_and(|shown| shown.data == proof.proven.data) {
        return Err(Refusal::unreadable(
            "the orderers vouch for a different envelope at this position",
        ));
    }
    let name = format!("{}-{number}-{index}.proof", app.source.channel());
    let headers = [
        ("ordain-genesis-hash", hex::encode(proof.proven.genesis_hash)),
        ("ordain-bft", proof.proven.is_bft.to_string()),
        ("ordain-discloses-block", proof.proven.discloses_block.to_string()),
    ];
    Ok((headers, download(&name, proof.bytes)).into_response())
}

async fn search_payloads(
    Extension(app): Channel,
    query: Parameters<search::SearchQuery>,
) -> JsonResult<search::SearchPage> {
    Ok(Json(search::search(&app, parameters(query)?).await?))
}

async fn activity(Extension(app): Channel) -> JsonResult<blocks::Activity> {
    Ok(Json(blocks::activity(&app).await?))
}

/// `name` must contain only letters, digits, dots and dashes.
fn download(name: &str, content: Bytes) -> Response {
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
    ];
    (headers, content).into_response()
}

#[derive(Deserialize)]
struct FindParameters {
    text: String,
}

async fn find(Extension(app): Channel, query: Parameters<FindParameters>) -> JsonResult<blocks::SearchHit> {
    Ok(Json(blocks::find(&app, &parameters(query)?.text).await?))
}

async fn channel_config(Extension(app): Channel) -> JsonResult<config::ConfigView> {
    Ok(Json(config::config(&app).await?))
}

#[derive(Deserialize)]
struct ChangesParameters {
    before: Option<u64>,
}

async fn config_changes(
    Extension(app): Channel,
    query: Parameters<ChangesParameters>,
) -> JsonResult<changes::ConfigChanges> {
    Ok(Json(
        changes::config_changes(&app, parameters(query)?.before).await?,
    ))
}

async fn explain_update(
    Extension(app): Channel,
    update: Result<Bytes, BytesRejection>,
) -> JsonResult<explain::Explanation> {
    let update = update.map_err(|error| {
        let next = format!("config updates are limited to {} MiB", UPDATE_BYTES_MAX >> 20);
        Refusal::new(error.status(), error.body_text(), next)
    })?;
    Ok(Json(explain::explain(&app, update).await?))
}

async fn cluster_state(Extension(app): Channel) -> Json<cluster::ClusterView> {
    Json(cluster::cluster(&app).await)
}
