//! Routes admin requests. The checks run in this order: method, `Accept` header, channel name, body and channel state.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::{DefaultBodyLimit, Path, Request, State};
use axum::http::header::ACCEPT;
use axum::http::{HeaderMap, Method, Response, StatusCode, Uri};
use axum::middleware;
use axum::routing::any;
use futures::future::BoxFuture;
use http_server::http1::{no_such_path, with_request_id};
use logging::Excerpt;
use node_api::participation::DISCARD_ENVELOPES;
use node_api::participation::recent::{JOIN_RECENT_PATH, TrustedBlock};
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId};

use super::form::{FormError, FormReader};
use super::registrar::{BlockChoice, ChannelInfo, Registrar};
use super::reply::{self, CHANNELS_PATH};
use super::{archive, prune};
use crate::multichannel::error::{JoinError, RemoveError, UpdateError};
use crate::multichannel::saved::OnRemoval;

/// The form key that holds the join block.
const JOIN_KEY: &str = "config-block";
/// The form key that holds the config update.
const UPDATE_KEY: &str = "config-update-envelope";

struct Api<R> {
    registrar: Arc<R>,
    forms: Arc<FormReader>,
}

impl<R> Clone for Api<R> {
    fn clone(&self) -> Self {
        Self {
            registrar: Arc::clone(&self.registrar),
            forms: Arc::clone(&self.forms),
        }
    }
}

/// Builds the router for `registrar`, limiting request bodies to `body_bytes_max` bytes.
pub fn router<R: Registrar>(registrar: Arc<R>, body_bytes_max: usize) -> Router {
    let api = Api {
        registrar,
        forms: Arc::new(FormReader::new(body_bytes_max)),
    };
    let channels = async |State(api), request| all_channels::<R>(api, request).await;
    let channel = async |State(api), Path(name), method, uri, headers| {
        let name: String = name;
        one_channel::<R>(&api, &name, &method, &uri, &headers).await
    };
    let block = async |State(api), Path(names), method, headers| {
        let (name, id): (String, String) = names;
        one_block::<R>(&api, (&name, &id), &method, &headers).await
    };
    let blocks = async |State(api), Path(name), method, uri, headers| {
        let name: String = name;
        old_blocks::<R>(&api, &name, &method, &uri, &headers).await
    };
    let archive = async |State(api), Path(name), method, uri, headers| {
        let name: String = name;
        channel_archive::<R>(&api, &name, &method, &uri, &headers).await
    };
    let recent = async |State(api), request| join_recent::<R>(api, request).await;
    Router::new()
        .route("/participation/v1", any(to_slash))
        .route("/participation/v1/", any(to_channels))
        .route(CHANNELS_PATH, any(channels))
        .route(JOIN_RECENT_PATH, any(recent))
        .route("/participation/v1/channels/{channel}", any(channel))
        .route("/participation/v1/channels/{channel}/old-blocks", any(blocks))
        .route("/participation/v1/channels/{channel}/archive", any(archive))
        .route("/participation/v1/channels/{channel}/blocks/{block}", any(block))
        .layer(middleware::from_fn(with_request_id))
        .fallback(async || no_such_path())
        .layer(DefaultBodyLimit::disable()) // the form enforces its own limit and error message
        .with_state(api)
}

/// Builds the router for `ChannelParticipation.Enabled: false`. The status and the start of the text are Fabric 2.5's.
pub fn disabled() -> Router {
    let text = "channel participation API is disabled; next: set ChannelParticipation.Enabled to true, and restart the node";
    Router::new()
        .fallback(async || reply::error(StatusCode::SERVICE_UNAVAILABLE, text))
        .layer(middleware::from_fn(with_request_id))
}

async fn to_slash() -> Response<Body> {
    reply::redirect(StatusCode::TEMPORARY_REDIRECT, "/participation/v1/")
}

async fn to_channels(method: Method) -> Response<Body> {
    if method == Method::GET {
        reply::redirect(StatusCode::FOUND, CHANNELS_PATH)
    } else {
        reply::wrong_method(&method, "GET")
    }
}

async fn all_channels<R: Registrar>(api: Api<R>, request: Request) -> Response<Body> {
    let method = request.method().clone();
    if ![Method::GET, Method::POST, Method::PUT].contains(&method) {
        return reply::wrong_method(&method, "GET, POST, PUT");
    }
    if !accepts_json(request.headers()) {
        return not_acceptable();
    }
    match method {
        Method::POST => join(&api, request, |block| api.registrar.join(block)).await,
        Method::PUT => update(&api, request).await,
        _ => reply::list(&api.registrar.channels(), api.registrar.system_channel().as_ref()),
    }
}

async fn join_recent<R: Registrar>(api: Api<R>, request: Request) -> Response<Body> {
    if request.method() != Method::POST {
        return reply::wrong_method(request.method(), "POST");
    }
    if !accepts_json(request.headers()) {
        return not_acceptable();
    }
    let at = match request.uri().query().map(|query| query.strip_prefix("at=")) {
        Some(None) => return bad_request("invalid query: the only supported parameter is 'at'"),
        value => value
            .flatten()
            .map(|value| value.replace("%40", "@").parse::<TrustedBlock>()),
    };
    match at.transpose() {
        Ok(at) => join(&api, request, |block| api.registrar.join_recent(block, at)).await,
        Err(reason) => bad_request(&format!("invalid query: {reason}")),
    }
}

/// Reads the join block and passes it to `join_with`.
async fn join<'a, R: Registrar>(
    api: &'a Api<R>,
    request: Request,
    join_with: impl FnOnce(Block) -> BoxFuture<'a, Result<ChannelInfo, JoinError>>,
) -> Response<Body> {
    let (content, _turn) = match api.forms.file_part(request, JOIN_KEY).await {
        Ok(read) => read,
        Err(error) => return refuse_form(&error),
    };
    let block = match protos::limits::decode(content) {
        Ok(block) => block,
        Err(error) => {
            return bad_request(&format!(
                "cannot unmarshal file part {JOIN_KEY} into a block: {error}"
            ));
        }
    };
    match join_with(block).await {
        Ok(channel) => {
            tracing::info!(target: LOGGER, "Successfully joined channel: {}", channel.name);
            reply::created(&channel)
        }
        Err(error) => {
            report(&error);
            reply::join_error(&error)
        }
    }
}

async fn update<R: Registrar>(api: &Api<R>, request: Request) -> Response<Body> {
    let (envelope, _turn) = match api.forms.file_part(request, UPDATE_KEY).await {
        Ok(read) => read,
        Err(error) => return refuse_form(&error),
    };
    match api.registrar.update(envelope).await {
        Ok(channel) => {
            tracing::info!(target: LOGGER, "Successfully submitted a config update for channel: {}", channel.name);
            reply::created(&channel)
        }
        Err(error) => {
            report_update(&error);
            reply::update_error(&error)
        }
    }
}

/// Logs the details that the Fabric-compatible response omits.
fn refuse_form(error: &FormError) -> Response<Body> {
    if let FormError::TooLarge { bytes_max } = error {
        tracing::warn!(
            target: LOGGER,
            "{error}: the limit is {bytes_max} bytes (ChannelParticipation.MaxRequestBodySize); raise it and \
             restart the node if the channel's config is larger"
        );
    }
    bad_request(&error.to_string())
}

const LOGGER: &str = "orderer.common.channelparticipation";

fn report(error: &JoinError) {
    match error {
        JoinError::Internal(_) | JoinError::RemovalFailed => tracing::error!(target: LOGGER, "{error}"),
        _ => tracing::warn!(target: LOGGER, "{}", Excerpt::message(error)),
    }
}

fn report_update(error: &UpdateError) {
    if let UpdateError::Internal(_) = error {
        tracing::error!(target: LOGGER, "{error}");
    } else {
        tracing::warn!(target: LOGGER, "{}", Excerpt::message(error));
    }
}

fn report_remove(channel: &ChannelId, error: &RemoveError) {
    if let RemoveError::Failed(_) = error {
        tracing::error!(target: LOGGER, "channel {channel}: {error}");
    } else {
        tracing::warn!(target: LOGGER, "channel {channel}: {error}");
    }
}

async fn one_channel<R: Registrar>(
    api: &Api<R>,
    name: &str,
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
) -> Response<Body> {
    if ![Method::GET, Method::DELETE].contains(method) {
        return reply::wrong_method(method, "GET, DELETE");
    }
    let channel = match channel_name(name, headers) {
        Ok(channel) => channel,
        Err(refusal) => return refusal,
    };
    if method == Method::DELETE {
        return remove(api, &channel, uri).await;
    }
    match api.registrar.channel(&channel) {
        Some(info) => reply::info(&info, api.registrar.saved_envelopes(&channel)),
        None => reply::error(StatusCode::NOT_FOUND, "channel does not exist"),
    }
}

async fn remove<R: Registrar>(api: &Api<R>, channel: &ChannelId, uri: &Uri) -> Response<Body> {
    // Other queries are ignored, as in Fabric.
    let saved = match uri.query() {
        Some(DISCARD_ENVELOPES) => OnRemoval::Discard,
        _ => OnRemoval::Keep,
    };
    match api.registrar.remove(channel, saved).await {
        Ok(()) => {
            tracing::info!(target: LOGGER, "Successfully removed channel: {channel}");
            reply::no_content()
        }
        Err(error) => {
            report_remove(channel, &error);
            reply::remove_error(&error)
        }
    }
}

async fn old_blocks<R: Registrar>(
    api: &Api<R>,
    name: &str,
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
) -> Response<Body> {
    if ![Method::GET, Method::DELETE].contains(method) {
        return reply::wrong_method(method, "GET, DELETE");
    }
    let channel = match channel_name(name, headers) {
        Ok(channel) => channel,
        Err(refusal) => return refusal,
    };
    match prune::request(method, uri.query()).map(|request| api.registrar.prune(&channel, request)) {
        Ok(Some(pruning)) => prune::response(&pruning.await),
        Ok(None) => reply::error(StatusCode::NOT_FOUND, "channel does not exist"),
        Err(error) => bad_request(&error.to_string()),
    }
}

async fn channel_archive<R: Registrar>(
    api: &Api<R>,
    name: &str,
    method: &Method,
    uri: &Uri,
    headers: &HeaderMap,
) -> Response<Body> {
    if ![Method::GET, Method::POST, Method::PUT].contains(method) {
        return reply::wrong_method(method, "GET, POST, PUT");
    }
    let channel = match channel_name(name, headers) {
        Ok(channel) => channel,
        Err(refusal) => return refusal,
    };
    if uri.query().is_some() {
        return bad_request("this path does not accept parameters; use GET for a dry run");
    }
    let accepting = if method == Method::POST {
        api.registrar.rebuild_archive(&channel)
    } else {
        api.registrar.accept_archive(&channel, method == Method::GET)
    };
    match accepting {
        Some(accepting) => archive::response(&accepting.await),
        None => reply::error(StatusCode::NOT_FOUND, "channel does not exist"),
    }
}

async fn one_block<R: Registrar>(
    api: &Api<R>,
    (name, id): (&str, &str),
    method: &Method,
    headers: &HeaderMap,
) -> Response<Body> {
    if method != Method::GET {
        return reply::wrong_method(method, "GET");
    }
    let channel = match channel_name(name, headers) {
        Ok(channel) => channel,
        Err(refusal) => return refusal,
    };
    let Some(choice) = parse_choice(id) else {
        return bad_request(&format!(
            "invalid block ID: '{id}' not equal <newest/oldest/config/(number)>"
        ));
    };
    match api.registrar.block(&channel, choice).await {
        Ok(block) => reply::block(&block),
        Err(error) => reply::fetch_error(&error),
    }
}

/// Parses the channel name in a path, after the checks common to all channel routes.
fn channel_name(name: &str, headers: &HeaderMap) -> Result<ChannelId, Response<Body>> {
    if !accepts_json(headers) {
        return Err(not_acceptable());
    }
    ChannelId::parse(name).map_err(|error| bad_request(&format!("invalid channel ID: {error}")))
}

fn parse_choice(id: &str) -> Option<BlockChoice> {
    match id {
        "newest" => Some(BlockChoice::Newest),
        "oldest" => Some(BlockChoice::Oldest),
        "config" => Some(BlockChoice::Config),
        number => number
            .parse()
            .ok()
            .map(|number| BlockChoice::Number(BlockNumber(number))),
    }
}

/// Returns true if the `Accept` header is absent or allows JSON. Fabric matches only these strings.
fn accepts_json(headers: &HeaderMap) -> bool {
    let Some(accept) = headers.get(ACCEPT).filter(|value| !value.is_empty()) else {
        return true;
    };
    let named = |text: &str| {
        ["application/json", "application/*", "*/*"]
            .iter()
            .any(|kind| text.contains(kind))
    };
    accept.to_str().is_ok_and(named)
}

fn not_acceptable() -> Response<Body> {
    reply::error(
        StatusCode::NOT_ACCEPTABLE,
        "response Content-Type is application/json only",
    )
}

fn bad_request(text: &str) -> Response<Body> {
    reply::error(StatusCode::BAD_REQUEST, text)
}
