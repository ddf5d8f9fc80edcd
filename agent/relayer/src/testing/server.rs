//! A test back end for a service.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::header::LOCATION;
use http::{HeaderValue, Request, Response, StatusCode, Version};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use crate::relay::REFUSED;
use crate::web::body::{Fault, whole};
use crate::web::{Body, FORWARDED_HOST, FORWARDED_PROTO};

pub(crate) const WORDS: [&str; 3] = ["one ", "two ", "three "];
/// Chunk size of a large response, in bytes.
const PIECE: usize = 10_000;

/// A server whose behaviour depends on the path:
///
/// | path | response |
/// |---|---|
/// | `/echo` | the request body |
/// | `/old` | the request body, over HTTP/1.0 |
/// | `/fail` | 500 |
/// | `/none` | 204 |
/// | `/redirect` | 302 to `/echo` |
/// | `/link` | the URL of `/echo` on the host that the client used |
/// | `/login` | the `Authorization` header |
/// | `/large` | 100 chunks, without a length |
/// | `/words` | [`WORDS`], each when the test allows it |
/// | `/endless` | one chunk, then stalls |
/// | `/broken` | one chunk, then closes the connection |
/// | `/torn` | ten chunks, then closes the connection |
/// | `/silent` | none |
/// | `/early` | 200, without reading the request body |
/// | `/stuck` | none, without reading the request body |
#[derive(Clone)]
pub(crate) struct TestServer {
    pub(crate) address: SocketAddr,
    /// The paths of fully received requests.
    requested_paths: Arc<Mutex<Vec<String>>>,
    /// Permits for sending further words.
    pub(crate) words: Arc<Semaphore>,
}

impl TestServer {
    pub(crate) async fn start() -> Self {
        Self::start_on(TcpListener::bind("127.0.0.1:0").await.unwrap())
    }

    pub(crate) fn start_on(listener: TcpListener) -> Self {
        let server = Self {
            address: listener.local_addr().unwrap(),
            requested_paths: Arc::default(),
            words: Arc::new(Semaphore::new(0)),
        };
        tokio::spawn(server.clone().accept(listener));
        server
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns the number of fully received requests.
    pub(crate) fn count(&self) -> usize {
        self.requested_paths.lock().len()
    }

    async fn accept(self, listener: TcpListener) {
        while let Ok((stream, _)) = listener.accept().await {
            let server = self.clone();
            let service = service_fn(move |request: Request<Incoming>| {
                let server = server.clone();
                async move { Ok::<_, Infallible>(server.respond(request).await) }
            });
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    }

    async fn respond(&self, request: Request<Incoming>) -> Response<Body> {
        let path = request.uri().path().to_owned();
        if path == "/stuck" {
            return std::future::pending().await; // keeps the request alive without reading it
        }
        if path == "/early" {
            tokio::spawn(async move {
                let _unread = request;
                std::future::pending::<()>().await;
            });
            return Response::new(whole("early"));
        }
        let link = [FORWARDED_PROTO, FORWARDED_HOST].map(|name| {
            let value = request.headers().get(name);
            value.map_or("none", |value| value.to_str().unwrap()).to_owned()
        });
        let login = request.headers().get(http::header::AUTHORIZATION);
        let login = login.map_or_default(|login| login.as_bytes().to_vec());
        let Ok(body) = request.into_body().collect().await else {
            return Response::new(whole(Bytes::new()));
        };
        self.requested_paths.lock().push(path.clone());
        let status = match path.as_str() {
            "/fail" => StatusCode::INTERNAL_SERVER_ERROR,
            "/none" => StatusCode::NO_CONTENT,
            "/redirect" => StatusCode::FOUND,
            "/silent" => std::future::pending().await,
            _ => StatusCode::OK,
        };
        let mut response = Response::new(match path.as_str() {
            "/large" => pieces(100, false),
            "/words" => words(Arc::clone(&self.words)),
            "/endless" => pieces(1, true),
            "/broken" => broken(1),
            "/torn" => broken(10),
            "/login" => whole(login),
            "/link" => whole(format!("{}/echo", link.join("://"))),
            _ => whole(body.to_bytes()),
        });
        *response.status_mut() = status;
        if path == "/redirect" {
            let to = format!("{}/echo", self.url()).parse().unwrap();
            response.headers_mut().insert(LOCATION, to);
        }
        if path == "/old" {
            *response.version_mut() = Version::HTTP_10;
        }
        response
    }
}

/// Starts a supplier that responds to every request with the same refusal or back-end failure. Returns its URL.
pub(crate) async fn serving_nothing(reply: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let refuse = service_fn(move |_: Request<Incoming>| async move {
                let mut response = Response::new(whole(Bytes::new()));
                if let Ok(status) = reply.parse() {
                    *response.status_mut() = status;
                } else {
                    response
                        .headers_mut()
                        .insert(&REFUSED, HeaderValue::from_static(reply));
                }
                Ok::<_, Infallible>(response)
            });
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), refuse));
        }
    });
    url
}

fn words(allowed: Arc<Semaphore>) -> Body {
    let words = stream::iter(WORDS).then(move |word| {
        let allowed = Arc::clone(&allowed);
        async move {
            allowed.acquire().await?.forget();
            Ok::<_, Fault>(Frame::data(Bytes::from(word)))
        }
    });
    StreamBody::new(words).boxed_unsync()
}

fn broken(count: usize) -> Body {
    let end = async {
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        Err::<Frame<Bytes>, Fault>("it ends".into())
    };
    let first = stream::iter((0..count).map(|_| Ok(Frame::data(Bytes::from(vec![7; PIECE])))));
    StreamBody::new(first.chain(stream::once(end))).boxed_unsync()
}

fn pieces(count: usize, is_endless: bool) -> Body {
    let piece = |_| Ok::<_, Fault>(Frame::data(Bytes::from(vec![7; PIECE])));
    let pieces = stream::iter(0..count).map(piece);
    if is_endless {
        StreamBody::new(pieces.chain(stream::pending())).boxed_unsync()
    } else {
        StreamBody::new(pieces).boxed_unsync()
    }
}
