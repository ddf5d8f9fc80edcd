//! Relay servers that a program registers and that [`HttpProxy`](super::HttpProxy) runs alongside its HTTP listeners.
//!
//! A service whose URL is `custom:NAME` or `custom:NAME:ARGUMENT` is served by the server that the factory `NAME` creates.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};
use http::Response;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use parking_lot::Mutex;

use super::BackEndSettings;
use super::admission::{Admission, AdmittedRequest};
use super::response::RequestContext;
use crate::contracts::RelayServer;
use crate::error::{OptionError, RelayError};
use crate::relay::{PIECE, RelayRequest, RelayResponse};
use crate::web::{Body, FlushCallback};

/// An error from a custom server or from the source of its response.
pub type ServerError = Box<dyn Error + Send + Sync>;

type Factory = Arc<dyn Fn(ServerContext) -> Result<Arc<dyn RelayServer>, ServerError> + Send + Sync>;

static FACTORIES: Mutex<BTreeMap<String, Factory>> = Mutex::new(BTreeMap::new());

/// Why a relay server cannot be registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegisterError {
    #[error("cannot register the relay server {0:?}: the name is already registered")]
    Taken(String),
    #[error("cannot register the relay server {0:?}: a name must not be empty or contain a colon")]
    InvalidName(String),
}

/// Registers a kind of relay server. Call this before running the agent. The factory is called once for each service,
/// on each ordering channel, whose URL specifies `name`.
pub fn register_relay_server(
    name: &str,
    factory: impl Fn(ServerContext) -> Result<Arc<dyn RelayServer>, ServerError> + Send + Sync + 'static,
) -> Result<(), RegisterError> {
    if name.is_empty() || name.contains(':') {
        return Err(RegisterError::InvalidName(name.to_owned()));
    }
    let mut factories = FACTORIES.lock();
    let Entry::Vacant(entry) = factories.entry(name.to_owned()) else {
        return Err(RegisterError::Taken(name.to_owned()));
    };
    entry.insert(Arc::new(factory));
    Ok(())
}

impl BackEndSettings {
    /// Returns the name and argument of the custom server in the URL, or `None` for other URLs.
    pub fn custom_server(&self) -> Option<(&str, &str)> {
        let rest = self.url.strip_prefix("custom:")?;
        Some(rest.split_once(':').unwrap_or((rest, ""))).filter(|(name, _)| !name.is_empty())
    }
}

/// Creates the custom server of a service. Returns `None` if the service has an HTTP back end.
pub(super) fn create(
    admission: &Arc<Admission>,
    service: &str,
    settings: &BackEndSettings,
) -> Option<Result<Arc<dyn RelayServer>, OptionError>> {
    let (name, argument) = settings.custom_server()?;
    let context = ServerContext {
        admission: Arc::clone(admission),
        service: service.to_owned(),
        argument: argument.to_owned(),
        idle_time: settings.patience.idle,
    };
    let factory = FACTORIES.lock().get(name).cloned();
    let created = match factory {
        Some(factory) => factory(context),
        None => Err(
            "no server with this name is registered; check the name, or run the binary that registers it"
                .into(),
        ),
    };
    Some(created.map_err(|error| OptionError {
        name: "url",
        reason: format!("cannot create the relay server {name:?} for the service {service}: {error}"),
    }))
}

/// A custom server's access to the relay miner, for one service. Cheap to clone.
#[derive(Clone)]
pub struct ServerContext {
    admission: Arc<Admission>,
    service: String,
    argument: String,
    idle_time: Duration,
}

impl ServerContext {
    /// Returns the name of the service on the channel.
    pub fn service(&self) -> &str {
        &self.service
    }

    /// Returns the text that follows the server's name in the settings, such as a listen address.
    pub fn argument(&self) -> &str {
        &self.argument
    }

    /// Returns how long a streamed response may stall, and how long its remainder is kept for the next request.
    pub fn idle_time(&self) -> Duration {
        self.idle_time
    }

    /// Like [`Admission::admit`], but also refuses requests whose payload was not hashed and sessions for other
    /// services, which have different prices.
    pub fn admit(&self, request: RelayRequest) -> Result<AdmittedRequest, RelayError> {
        let admitted = self.admit_for_service(request);
        let refusal = admitted.as_ref().err().and_then(RelayError::refusal);
        if let Some(refused) = refusal.and_then(|(name, _)| self.admission.counts.refused.get(name)) {
            refused.inc();
        }
        admitted
    }

    fn admit_for_service(&self, request: RelayRequest) -> Result<AdmittedRequest, RelayError> {
        if request.payload_hash.is_none() {
            return Err(RelayError::Signature(
                "the server has not hashed the request's payload",
            ));
        }
        self.admission.admit_for(Some(&self.service), request)
    }
}

/// A frame of a streamed response.
#[derive(Clone, Debug, PartialEq)]
pub enum AnswerFrame {
    Data(Bytes),
    /// The signature over status 200 and the data of this piece.
    End {
        response: RelayResponse,
        /// Whether the application can request another piece. The signature covers this flag.
        has_more: bool,
    },
}

/// The response to one request: a single piece if the supplier's offer specifies pieces, otherwise the whole response.
///
/// The request is billed once the first frame has been sent, even if the response is dropped later, unless the
/// response's source fails.
pub struct StreamedAnswer {
    body: Body,
    sent: FlushCallback,
}

impl AdmittedRequest {
    /// Streams a response, split into the pieces that the supplier's offer specifies. `idle_time` limits each stall of
    /// `source` and the wait for the next piece's request.
    pub fn stream(
        self,
        source: impl Stream<Item = Result<Bytes, ServerError>> + Send + 'static,
        idle_time: Duration,
    ) -> StreamedAnswer {
        let sent = FlushCallback::default();
        let source = StreamBody::new(source.map_ok(Frame::data)).boxed_unsync();
        let response = Response::new((Bytes::new(), source));
        let body = RequestContext::new(self, &sent)
            .respond(response, idle_time)
            .into_body();
        StreamedAnswer { body, sent }
    }

    /// Streams the piece that follows the response to request `before`. The payload of this request must be
    /// `next BEFORE` and a line feed.
    pub fn next_piece(self, before: u64) -> Result<StreamedAnswer, RelayError> {
        let sent = FlushCallback::default();
        let body = RequestContext::new(self, &sent).resume(before)?.into_body();
        Ok(StreamedAnswer { body, sent })
    }
}

impl StreamedAnswer {
    /// Returns the next frame, or `None` after [`AnswerFrame::End`]. Each call confirms that the previous frame was
    /// sent, so keep calling until it returns `None`. Drop the response after an error.
    pub async fn next(&mut self) -> Result<Option<AnswerFrame>, ServerError> {
        self.sent.flushed();
        let Some(frame) = self.body.frame().await.transpose()? else {
            return Ok(None);
        };
        Ok(match frame.into_data() {
            Ok(data) => Some(AnswerFrame::Data(data)),
            Err(end) => end.trailers_ref().and_then(|trailers| {
                Some(AnswerFrame::End {
                    response: RelayResponse::read(trailers)?,
                    has_more: trailers.contains_key(&PIECE),
                })
            }),
        })
    }
}
