//! Validation of supplier and back-end URLs. Errors never quote a URL, since it can contain a password.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderValue, Uri};
use percent_encoding::percent_decode_str;

/// Why a URL cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum UrlError {
    #[error("the URL is missing or does not begin with http:// or https://")]
    NotHttp,
    #[error("the URL must not contain a query string")]
    Query,
    #[error("the URL has a fragment (#), which is never sent to a server")]
    Fragment,
    #[error(
        "the URL must not contain credentials: they would be visible to every member, and gateways do not send them"
    )]
    Login,
}

/// Validates the address in a supplier's offer. Its fragment specifies the piece size.
pub fn check_supplier_url(url: &str) -> Result<(), UrlError> {
    parse(url).map(drop)
}

/// Parses an HTTP URL that has no credentials or query.
pub(crate) fn parse(url: &str) -> Result<Uri, UrlError> {
    let uri: Uri = url.parse().map_err(|_| UrlError::NotHttp)?;
    if uri
        .authority()
        .is_some_and(|authority| authority.as_str().contains('@'))
    {
        return Err(UrlError::Login);
    }
    if !matches!(uri.scheme_str(), Some("http" | "https")) || uri.host().is_none_or(str::is_empty) {
        return Err(UrlError::NotHttp);
    }
    if uri.query().is_some() {
        return Err(UrlError::Query);
    }
    Ok(uri)
}

/// Splits a back-end URL into the URL without credentials and an `Authorization` header with the credentials.
pub(crate) fn split_login(url: &str) -> Result<(String, Option<HeaderValue>), UrlError> {
    if url.contains('#') {
        return Err(UrlError::Fragment);
    }
    let uri: Uri = url.parse().map_err(|_| UrlError::NotHttp)?;
    let login = uri
        .authority()
        .and_then(|authority| authority.as_str().rsplit_once('@'));
    let Some((login, _)) = login else {
        return parse(url).map(|_| (url.to_owned(), None));
    };
    let url = url.replacen(&format!("{login}@"), "", 1);
    parse(&url)?;
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let decoded: Vec<u8> = percent_decode_str(&format!("{user}:{password}")).collect();
    let mut header = HeaderValue::try_from(format!("Basic {}", STANDARD.encode(decoded)))
        .map_err(|_| UrlError::NotHttp)?;
    header.set_sensitive(true);
    Ok((url, Some(header)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn back_end_login_becomes_basic_authentication() {
        for (login, decoded) in [
            ("me:p%40ss%2F", "me:p@ss/"),
            ("token", "token:"),
            ("me:a:b", "me:a:b"),
        ] {
            let (url, header) = split_login(&format!("http://{login}@a:80/x@y")).unwrap();
            assert_eq!(url, "http://a:80/x@y");
            assert_eq!(header.unwrap(), format!("Basic {}", STANDARD.encode(decoded)));
        }
        assert_eq!(split_login("http://a/x@y"), Ok(("http://a/x@y".to_owned(), None)));
    }

    #[test]
    fn refused_urls_name_their_cause() {
        assert_eq!(split_login("http://me:p@a/?key=1"), Err(UrlError::Query));
        assert_eq!(split_login("http://a/#top"), Err(UrlError::Fragment));
        assert_eq!(split_login("ftp://a"), Err(UrlError::NotHttp));
        assert_eq!(check_supplier_url("https://me:p@a"), Err(UrlError::Login));
        assert_eq!(check_supplier_url("https://a#piece=10s"), Ok(()));
    }
}
