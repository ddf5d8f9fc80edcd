use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::super::{DialError, first_route, through_proxy};
use super::*;

const LIMIT: Duration = Duration::from_mins(1);

fn read(variables: &[(&str, &str)]) -> Result<Option<Proxy>, ProxyError> {
    let owned = variables
        .iter()
        .map(|&(name, value)| (name.to_owned(), value.to_owned()));
    Proxy::from_variables(&owned.collect())
}

fn proxy(url: &str, no_proxy: &str) -> Proxy {
    read(&[("HTTPS_PROXY", url), ("NO_PROXY", no_proxy)])
        .unwrap()
        .unwrap()
}

/// Dials `o1.example:7050` through a proxy that responds with `status`. Returns the result and the proxy's request.
async fn dial_through(credentials: &str, status: &str) -> (Result<(), DialError<()>>, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = proxy(
        &format!("http://{credentials}{}", listener.local_addr().unwrap()),
        "",
    );
    let serve = async {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut request = String::new();
        while !request.ends_with("\r\n\r\n") {
            request.push(client.read_u8().await.unwrap().into());
        }
        let response = format!("HTTP/1.1 {status}\r\n\r\n");
        client.write_all(response.as_bytes()).await.unwrap();
        request
    };
    let (route, handshake) = (proxy.route("o1.example", 7050).unwrap(), |_| async { Ok(()) });
    tokio::join!(through_proxy(&route, LIMIT, &handshake), serve)
}

fn refused() -> std::future::Ready<Result<&'static str, DialError<()>>> {
    std::future::ready(Err(DialError::Tcp(io::ErrorKind::ConnectionRefused.into())))
}

#[test]
fn only_https_proxy_selects_a_proxy() {
    let others = [("HTTP_PROXY", "a:1"), ("ALL_PROXY", "a:1"), ("HTTPS_PROXY", "")];
    assert!(read(&others).unwrap().is_none());
    for (url, server) in [
        ("proxy:3128", ("proxy", 3128)),
        ("http://user:p@ss@proxy/", ("proxy", 80)),
        ("https://[2001:db8::1]:3128", ("2001:db8::1", 3128)),
    ] {
        let proxy = read(&[("HTTPS_PROXY", ""), ("https_proxy", url)])
            .unwrap()
            .unwrap();
        assert_eq!(proxy.route("o1.example", 7050).unwrap().server(), server);
        assert!(!format!("{proxy:?}").contains("user"));
    }
}

#[test]
fn unusable_urls_are_rejected() {
    for (url, error) in [
        ("socks5://proxy:1080", ProxyError::Invalid),
        ("http://two words", ProxyError::Invalid),
        ("http://user:pa/ss@proxy:3128", ProxyError::Invalid),
        ("https://user:pass@proxy:3128", ProxyError::NeedsTls),
    ] {
        assert_eq!(read(&[("HTTPS_PROXY", url)]).unwrap_err(), error, "{url}");
    }
}

#[test]
fn excluded_hosts_and_loopback_have_no_route() {
    for (no_proxy, host, has_route) in [
        ("", "localhost", false),
        ("", "127.0.0.2", false),
        ("", "::1", false),
        ("", "2001:db8::1", true),
        ("a.test, example", "o1.example", false),
        ("*.example", "o1.example", false),
        ("ample", "o1.example", true),
        ("o1.example:7050", "o1.example", false),
        ("o1.example:7051", "o1.example", true),
        ("[2001:db8::1]:7050", "2001:db8::1", false),
        ("192.0.2.0/24", "192.0.2.7", false),
        ("*", "192.0.2.7", false),
        ("*", "o1.example", false),
    ] {
        let proxy = proxy("proxy:3128", no_proxy);
        assert_eq!(
            proxy.route(host, 7050).is_some(),
            has_route,
            "{host} with {no_proxy}"
        );
    }
}

#[tokio::test]
async fn tunnel_names_the_host_and_sends_the_credentials() {
    let (result, request) = dial_through("user:p@ss@", "200 OK").await;
    result.unwrap();
    assert!(
        request.starts_with("CONNECT o1.example:7050 HTTP/1.1\r\n"),
        "{request}"
    );
    assert!(
        request.contains("Proxy-Authorization: Basic dXNlcjpwQHNz\r\n"),
        "{request}"
    );
}

#[tokio::test]
async fn error_explains_both_routes_without_credentials() {
    let (rejected, _) = dial_through("user:secret@", "407 Proxy Authentication Required").await;
    let rejected = async { rejected.map(|()| "proxy") };
    let Err(DialError::Tcp(error)) = first_route(refused(), rejected).await else {
        panic!("both routes should fail");
    };
    let expected = "connection refused; through HTTPS_PROXY: tunnel error: proxy authorization required";
    assert_eq!(error.to_string(), expected);
}

#[tokio::test(start_paused = true)]
async fn proxy_is_tried_only_if_the_direct_route_fails_or_is_slow() {
    let after = |millis, name| async move {
        tokio::time::sleep(Duration::from_millis(millis)).await;
        Ok::<_, DialError<()>>(name)
    };
    assert_eq!(
        first_route(after(400, "direct"), after(0, "proxy"))
            .await
            .unwrap(),
        "direct"
    );
    assert_eq!(
        first_route(after(600, "direct"), after(0, "proxy"))
            .await
            .unwrap(),
        "proxy"
    );
    assert_eq!(
        first_route(after(600, "direct"), refused()).await.unwrap(),
        "direct"
    );
    let started = tokio::time::Instant::now();
    assert_eq!(first_route(refused(), after(0, "proxy")).await.unwrap(), "proxy");
    assert!(started.elapsed() < Duration::from_millis(100));
}
