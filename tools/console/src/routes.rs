//! The API and the page. Everything is a GET without effects, but for the update that is explained.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::rejection::{BytesRejection, PathRejection, QueryRejection};
use axum::extract::{DefaultBodyLimit, Path, Query, Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, LOCATION, REFERRER_POLICY,
    SET_COOKIE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderName, HeaderValue, StatusCode, Uri};
use axum::middleware::{self, Next};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use sdk::deliver::DeliverService;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use transaction_index::Filter;

use crate::app::App;
use crate::live::{IndexProgress, LiveState};
use crate::page;
use crate::refusal::Refusal;
use crate::view::{block, blocks, changes, cluster, config, envelope, explain};

/// Blocks in an answer, unless the request says so.
const COUNT: usize = 50;
/// Largest config update.
const UPDATE_BYTES_MAX: usize = 10 << 20;
/// Between two events. What happens meanwhile is summed up.
const EVENT_INTERVAL: Duration = Duration::from_millis(100);
/// Only files of the page itself, and no code in HTML, whatever a channel's text says.
const CONTENT_POLICY: &str =
    "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

static RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");

type Answer<T> = Result<Json<T>, Refusal>;
type Numbers<T> = Result<Path<T>, PathRejection>;
type Parameters<T> = Result<Query<T>, QueryRejection>;

pub(crate) fn router(app: Arc<App>) -> Router {
    let api = Router::new()
        .route("/overview", get(overview))
        .route("/blocks", get(block_list))
        .route("/blocks/{number}", get(one_block))
        .route("/blocks/{number}/bytes", get(block_bytes))
        .route("/blocks/{number}/envelopes", get(envelope_list))
        .route("/blocks/{number}/envelopes/{index}", get(one_envelope))
        .route("/blocks/{number}/envelopes/{index}/bytes", get(envelope_bytes))
        .route("/find", get(find))
        .route("/config", get(channel_config))
        .route("/config/changes", get(config_changes))
        .route("/config/explain", post(explain_update))
        .route("/cluster", get(cluster_state))
        .route("/events", get(async |State(app): State<Arc<App>>| events(&app)))
        .fallback(async || {
            Refusal::not_found("there is no such path", "docs/operating/console.md lists them")
        })
        .layer(DefaultBodyLimit::max(UPDATE_BYTES_MAX))
        .layer(middleware::from_fn_with_state(
            Arc::clone(&app),
            check_data_request,
        ));
    Router::new()
        .nest("/api", api)
        .fallback(async |uri: Uri| page::file(&uri))
        .layer(middleware::from_fn_with_state(Arc::clone(&app), check_host))
        .with_state(app)
}

/// Checks the host, exchanges the token of the link for a cookie, and adds the headers that all answers have.
async fn check_host(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    let checked = app.guard.check_host(request.headers());
    let token = token(&request).map(str::to_owned);
    let mut response = match (checked, token) {
        (Err(refusal), _) => refusal.into_response(),
        (Ok(()), Some(token)) => {
            let answer = log_in(&app, &token, request.uri().path());
            answer.unwrap_or_else(IntoResponse::into_response)
        }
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

/// Leads to the same path without the token.
fn log_in(app: &App, token: &str, path: &str) -> Result<Response, Refusal> {
    let cookie = app.guard.cookie_for(token)?;
    // Two slashes would lead to another host.
    let path = format!("/{}", path.trim_start_matches(['/', '\\']));
    let headers = [
        (SET_COOKIE, cookie),
        (LOCATION, path),
        (CACHE_CONTROL, "no-store".to_owned()),
    ];
    Ok((StatusCode::SEE_OTHER, headers).into_response())
}

async fn check_data_request(State(app): State<Arc<App>>, request: Request, next: Next) -> Response {
    if let Err(refusal) = app.guard.check_data_request(request.headers()) {
        return refusal.into_response();
    }
    let mut response = next.run(request).await;
    response
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

fn numbers<T>(path: Numbers<T>) -> Result<T, Refusal> {
    let invalid =
        |error: PathRejection| Refusal::invalid(error.body_text(), "blocks and envelopes have numbers");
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

async fn overview(State(app): State<Arc<App>>) -> Answer<Overview> {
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
        identity: app.source.msp_id(),
        index: live.index,
        stale: live.is_stale,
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
    State(app): State<Arc<App>>,
    query: Parameters<ListParameters>,
) -> Answer<blocks::BlockPage> {
    let query = parameters(query)?;
    // Forms send empty texts for what is not chosen.
    let chosen = |text: Option<String>| text.filter(|text| !text.is_empty());
    let filter = Filter {
        organization: chosen(query.organization),
        kind: chosen(query.kind),
        chaincode: chosen(query.chaincode),
    };
    let count = query.count.unwrap_or(COUNT);
    Ok(Json(blocks::blocks(&app, query.before, count, filter).await?))
}

async fn one_block(State(app): State<Arc<App>>, path: Numbers<u64>) -> Answer<block::BlockView> {
    Ok(Json(block::block(&app, numbers(path)?).await?))
}

#[derive(Deserialize)]
struct EnvelopeParameters {
    #[serde(default)]
    from: usize,
}

async fn envelope_list(
    State(app): State<Arc<App>>,
    path: Numbers<u64>,
    query: Parameters<EnvelopeParameters>,
) -> Answer<block::EnvelopePage> {
    let (number, query) = (numbers(path)?, parameters(query)?);
    let block = app
        .source
        .block(number)
        .await?
        .decode()
        .map_err(Refusal::unreadable)?;
    Ok(Json(block::page(&app, &block, query.from)))
}

async fn one_envelope(
    State(app): State<Arc<App>>,
    path: Numbers<(u64, usize)>,
) -> Answer<envelope::EnvelopeView> {
    let (number, index) = numbers(path)?;
    Ok(Json(envelope::envelope(&app, number, index).await?))
}

async fn block_bytes(State(app): State<Arc<App>>, path: Numbers<u64>) -> Result<Response, Refusal> {
    let number = numbers(path)?;
    let block = app.source.block(number).await?;
    let name = format!("{}-{number}.block", app.source.channel());
    Ok(download(&name, block.bytes().clone()))
}

async fn envelope_bytes(
    State(app): State<Arc<App>>,
    path: Numbers<(u64, usize)>,
) -> Result<Response, Refusal> {
    let (number, index) = numbers(path)?;
    let (_, entry) = envelope::entry(&app, number, index).await?;
    let name = format!("{}-{number}-{index}.envelope", app.source.channel());
    Ok(download(&name, entry))
}

/// Names have only letters, digits, dots and dashes.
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

async fn find(State(app): State<Arc<App>>, query: Parameters<FindParameters>) -> Answer<blocks::SearchHit> {
    Ok(Json(blocks::find(&app, &parameters(query)?.text).await?))
}

async fn channel_config(State(app): State<Arc<App>>) -> Answer<config::ConfigView> {
    Ok(Json(config::config(&app).await?))
}

#[derive(Deserialize)]
struct ChangesParameters {
    before: Option<u64>,
}

async fn config_changes(
    State(app): State<Arc<App>>,
    query: Parameters<ChangesParameters>,
) -> Answer<changes::ConfigChanges> {
    Ok(Json(
        changes::config_changes(&app, parameters(query)?.before).await?,
    ))
}

async fn explain_update(
    State(app): State<Arc<App>>,
    update: Result<Bytes, BytesRejection>,
) -> Answer<explain::Explanation> {
    let update = update.map_err(|error| {
        let next = format!("config updates have {} MiB at most", UPDATE_BYTES_MAX >> 20);
        Refusal::new(error.status(), error.body_text(), next)
    })?;
    Ok(Json(explain::explain(&app, update).await?))
}

async fn cluster_state(State(app): State<Arc<App>>) -> Json<cluster::ClusterView> {
    Json(cluster::cluster(&app).await)
}

/// The newest block and the progress of the index, whenever one of them changes.
fn events(app: &App) -> impl IntoResponse + use<> {
    let sent = EventCursor {
        live: app.live.subscribe(),
        has_begun: false,
        block: None,
        index: IndexProgress::default(),
    };
    let events = stream::unfold(sent, async |mut sent: EventCursor| {
        let events = sent.next().await?;
        Some((stream::iter(events.into_iter().map(Ok::<_, Infallible>)), sent))
    });
    // Proxies would gather events otherwise.
    let unbuffered = [("x-accel-buffering", "no")];
    (
        unbuffered,
        Sse::new(events.flatten()).keep_alive(KeepAlive::default()),
    )
}

/// State last sent to a browser.
struct EventCursor {
    live: watch::Receiver<LiveState>,
    has_begun: bool,
    block: Option<u64>,
    index: IndexProgress,
}

impl EventCursor {
    /// Waits until there is something new; none when the console ends.
    async fn next(&mut self) -> Option<Vec<Event>> {
        loop {
            if self.has_begun {
                tokio::time::sleep(EVENT_INTERVAL).await;
                self.live.changed().await.ok()?;
            }
            self.has_begun = true;
            let events = self.events();
            if !events.is_empty() {
                return Some(events);
            }
        }
    }

    fn events(&mut self) -> Vec<Event> {
        let live = self.live.borrow_and_update().clone();
        let mut events = Vec::new();
        if let Some(block) = live.newest.filter(|block| self.block != Some(block.number)) {
            self.block = Some(block.number);
            events.extend(event("block", &*block));
        }
        if live.index != self.index {
            events.extend(event("index", &live.index));
            self.index = live.index;
        }
        events
    }
}

fn event(name: &str, content: &impl Serialize) -> Option<Event> {
    Event::default().event(name).json_data(content).ok()
}
