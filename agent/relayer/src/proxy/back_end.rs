//! The server behind a service.

use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_LOCATION, HOST, LOCATION, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri, request};
use hyper::body::Incoming;
use rustls::pki_types::CertificateDer;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::BackEndSettings;
use crate::error::OptionError;
use crate::relay::RELAY;
use crate::web::body::{HashedBody, whole};
use crate::web::calls::{Base, CallError, Caller};
use crate::web::reach::AllowedTargets;
use crate::web::url::{UrlError, split_login};
use crate::web::{FORWARDED_HOST, drop_connection_headers};

/// Initial delay of the exponential backoff between connection attempts.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);

pub(super) struct BackEnd {
    base: Base,
    /// Whether the path of the URL ends with a slash.
    has_slash: bool,
    /// Credentials from the URL. They replace the client's `Authorization` header.
    login: Option<HeaderValue>,
    caller: Caller,
    attempts: u32,
}

pub(super) enum Body {
    /// A buffered body, which can be resent.
    Whole(Bytes),
    /// A streamed body.
    Part(Box<HashedBody>),
}

impl BackEndSettings {
    /// Checks that the URL names an HTTP server or a custom server.
    pub fn check_url(&self) -> Result<(), UrlError> {
        if self.custom_server().is_some() {
            return Ok(());
        }
        split_login(&self.url).map(drop)
    }
}

impl BackEnd {
    pub(super) fn new(
        settings: &BackEndSettings,
        trusted: &[CertificateDer<'static>],
    ) -> Result<Self, OptionError> {
        let refused = |reason| OptionError { name: "url", reason };
        let invalid = |error: UrlError| refused(error.to_string());
        let (url, login) = split_login(&settings.url).map_err(invalid)?;
        let caller = Caller::new(settings.patience, trusted, AllowedTargets::Anywhere)
            .map_err(|error| refused(error.to_string()))?;
        Ok(Self {
            base: Base::parse(&url).ok_or_else(|| invalid(UrlError::NotHttp))?,
            has_slash: url.parse::<Uri>().is_ok_and(|url| url.path().ends_with('/')),
            login,
            caller,
            attempts: settings.attempts,
        })
    }

    /// Returns the timeout between two chunks of a body.
    pub(super) fn idle_time(&self) -> Duration {
        self.caller.idle_time()
    }

    /// Whether a path is part of the service.
    pub(super) fn has(&self, uri: &Uri) -> bool {
        self.base.holds(uri)
    }

    /// Forwards a request. Redirects in the response are rewritten to point to the service, since its clients cannot
    /// reach the back end directly.
    pub(super) async fn forward(
        &self,
        head: request::Parts,
        body: Body,
        is_sent: &CancellationToken,
    ) -> Result<Response<Incoming>, CallError> {
        let client_host = head.headers.get(FORWARDED_HOST).cloned();
        let is_ambiguous = head.uri.path() == "/" && !self.has_slash;
        let mut response = match body {
            Body::Whole(bytes) if is_ambiguous => self.send_to_root(head, bytes, is_sent).await?.0,
            body => {
                let with_slash = !is_ambiguous || self.root_needs_slash().await;
                self.send(head, body, with_slash, is_sent).await?
            }
        };
        self.redirect_to_service(response.headers_mut(), client_host.as_ref());
        Ok(response)
    }

    /// Sends a request for `/` to the URL as written, and again with a slash if the server has nothing there. The client
    /// cannot do that, because both paths are `/` for it. Also returns whether the slash was needed.
    async fn send_to_root(
        &self,
        head: request::Parts,
        bytes: Bytes,
        is_sent: &CancellationToken,
    ) -> Result<(Response<Incoming>, bool), CallError> {
        let send = |with_slash| self.send(head.clone(), Body::Whole(bytes.clone()), with_slash, is_sent);
        let exact = send(false).await?;
        if self.redirects_to_root(&head.method, &exact, "/") {
            drop(exact);
            return Ok((send(true).await?, true));
        }
        if exact.status() == StatusCode::NOT_FOUND {
            let other = send(true).await?;
            if other.status() != StatusCode::NOT_FOUND && !self.redirects_to_root(&head.method, &other, "") {
                return Ok((other, true));
            }
        }
        Ok((exact, false))
    }

    /// Finds the root with a request that has no effect, because a streamed body can be sent only once.
    async fn root_needs_slash(&self) -> bool {
        let (mut head, ()) = Request::new(()).into_parts();
        head.method = Method::OPTIONS;
        let is_sent = CancellationToken::new();
        is_sent.cancel();
        let probed = self.send_to_root(head, Bytes::new(), &is_sent).await;
        probed.is_ok_and(|(_, with_slash)| with_slash)
    }

    /// Whether the server redirects to the URL followed by `suffix`, without having executed the request. Only the last
    /// segment is compared, because the location may be relative or name a reverse proxy.
    fn redirects_to_root(&self, method: &Method, response: &Response<Incoming>, suffix: &str) -> bool {
        let status = response.status().as_u16();
        let location = response.headers().get(LOCATION);
        let path = location.and_then(|value| value.to_str().ok()?.split('?').next()?.strip_suffix(suffix));
        (matches!(status, 301 | 307 | 308) || (status == 302 && method.is_safe()))
            && path.is_some_and(|path| self.base.ends_like(path))
    }

    fn redirect_to_service(&self, headers: &mut HeaderMap, client_host: Option<&HeaderValue>) {
        let client_host = client_host.and_then(|host| host.to_str().ok());
        for name in [LOCATION, CONTENT_LOCATION] {
            let location = headers.get(&name).and_then(|value| value.to_str().ok());
            let path = location.and_then(|location| self.base.path_within(location, client_host));
            if let Some(path) = path.and_then(|path| HeaderValue::try_from(path).ok()) {
                headers.insert(name, path);
            }
        }
    }

    /// Sends the request, retrying if the server is unreachable and the body is buffered.
    async fn send(
        &self,
        head: request::Parts,
        body: Body,
        root_has_slash: bool,
        is_sent: &CancellationToken,
    ) -> Result<Response<Incoming>, CallError> {
        let mut request = Request::new(());
        *request.method_mut() = head.method;
        *request.uri_mut() = self
            .base
            .join_with(&head.uri, root_has_slash)
            .ok_or_else(|| CallError::Body("the request path is too long".to_owned()))?;
        *request.headers_mut() = head.headers;
        let headers = request.headers_mut();
        drop_connection_headers(headers);
        headers.remove(HOST); // replaced by the back end's host
        headers.remove(&RELAY);
        if let Some(login) = &self.login {
            headers.insert(AUTHORIZATION, login.clone());
        }
        let bytes = match body {
            Body::Whole(bytes) => bytes,
            Body::Part(body) => {
                if !headers.contains_key(CONTENT_LENGTH) {
                    headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
                }
                return self.caller.call(request.map(|()| body.boxed()), is_sent).await;
            }
        };
        let mut backoff = INITIAL_BACKOFF;
        for _ in 1..self.attempts {
            let asked = request.clone().map(|()| whole(bytes.clone()));
            match self.caller.call(asked, is_sent).await {
                Err(CallError::Unreachable(_)) => sleep(backoff).await,
                responded => return responded,
            }
            backoff *= 2;
        }
        self.caller.call(request.map(|()| whole(bytes)), is_sent).await
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
    use tokio::net::TcpListener;

    use super::*;

    /// Responds with the request line in a header.
    async fn serve(listener: TcpListener) {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut lines = BufReader::new(&mut stream).lines();
            let line = lines.next_line().await.unwrap().unwrap();
            while !lines.next_line().await.unwrap().unwrap().is_empty() {}
            let (status, location) = match line.split([' ', '?']).nth(1).unwrap() {
                "/docs" => (301, "/docs/?a"),
                "/relative" => (301, "relative/"),
                "/paged" => (307, "/paged?page=1"),
                "/empty/" => (307, "/empty"),
                "/strict" | "/empty" | "/none" | "/none/" => (404, ""),
                _ => (200, ""),
            };
            let response = format!("HTTP/1.0 {status} X\r\nlocation: {location}\r\nline: {line}\r\n\r\n");
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn root_is_the_exact_url_unless_the_server_needs_a_slash() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener));
        for (path, served) in [
            ("/rpc", "/rpc"),
            ("/rpc/", "/rpc/"),
            ("/docs", "/docs/"),
            ("/relative", "/relative/"),
            ("/strict", "/strict/"),
            ("/paged", "/paged"),
            ("/empty", "/empty"),
            ("/none", "/none"),
            ("", "/"),
        ] {
            let back_end =
                BackEnd::new(&BackEndSettings::new(&format!("http://{address}{path}")), &[]).unwrap();
            let (head, ()) = Request::get("/?a").body(()).unwrap().into_parts();
            let body = Body::Whole(Bytes::new());
            let response = back_end
                .forward(head, body, &CancellationToken::new())
                .await
                .unwrap();
            assert_eq!(response.headers()["line"], format!("GET {served}?a HTTP/1.1"));
            let streams_with_slash = back_end.has_slash || back_end.root_needs_slash().await;
            assert_eq!(streams_with_slash, served.ends_with('/'), "{path}");
        }
    }
}
