use std::net::SocketAddr;

use http::{HeaderName, HeaderValue};

use super::*;

type Headers<'a> = &'a [(&'static str, &'static str)];

const OWN: (&str, &str) = ("host", "127.0.0.1:9055");
const REBOUND: (&str, &str) = ("host", "site.example:9055");

fn access() -> Access {
    let listen = Listen::parse("node.inside:9055").unwrap();
    Access::new("API.TLS", &listen).with_pages(vec!["prices.inside".to_owned()])
}

fn check(access: &Access, caller: Caller, headers: Headers<'_>) -> Result<(), Refusal> {
    let peer = Peer {
        remote_addr: SocketAddr::from(([127, 0, 0, 1], 1)),
        caller,
        certificates: [].into(),
        organisation: None,
        session: None,
        window: crate::window::ReceiveWindow::default(),
    };
    let headers = headers
        .iter()
        .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)));
    access.check(&peer, &headers.collect())
}

#[test]
fn other_callers_are_referred_to_mutual_tls() {
    for caller in [
        Caller::OtherUser,
        Caller::Remote,
        Caller::Unknown("cause".to_owned()),
    ] {
        let refusal = check(&access(), caller.clone(), &[OWN]).unwrap_err();
        assert!(refusal.to_string().contains("mutual TLS in API.TLS"), "{refusal}");
        check(&access().for_any_caller(), caller, &[OWN]).unwrap();
    }
}

#[test]
fn non_browser_and_same_origin_requests_are_served() {
    for headers in [
        &[][..],
        &[OWN],
        &[("host", "[::1]:9055")],
        &[("host", "Node.Inside:9055")],
        &[("host", "localhost:9055"), ("sec-fetch-site", "none")],
        &[OWN, ("origin", "http://127.0.0.1:9055")],
        &[("host", "prices.inside"), ("origin", "https://prices.inside")],
        // The listener is behind an authenticating proxy.
        &[
            OWN,
            ("origin", "https://prices.inside"),
            ("sec-fetch-site", "cross-site"),
        ],
    ] {
        assert!(check(&access(), Caller::Owner, headers).is_ok(), "{headers:?}");
    }
}

#[test]
fn pages_of_other_origins_are_refused_on_every_address() {
    for headers in [
        &[OWN, ("origin", "https://site.example")][..],
        &[OWN, ("origin", "http://127.0.0.1:8080")],
        &[OWN, ("origin", "http://node.inside")],
        &[OWN, ("origin", "null")],
        &[OWN, ("sec-fetch-site", "cross-site")],
        &[OWN, ("sec-fetch-site", "same-site")],
        &[REBOUND, ("origin", "http://site.example:9055")],
        &[REBOUND, ("user-agent", "Mozilla/5.0")],
    ] {
        for access in [access(), access().for_any_caller()] {
            assert!(check(&access, Caller::Owner, headers).is_err(), "{headers:?}");
        }
    }
}

#[test]
fn unknown_host_is_served_only_by_an_exposed_listener() {
    assert!(matches!(
        check(&access(), Caller::Owner, &[REBOUND]),
        Err(Refusal::Host(_))
    ));
    check(&access().for_any_caller(), Caller::Remote, &[REBOUND]).unwrap();
}

#[test]
fn certificate_admits_a_proxy_but_no_cross_site_request() {
    let origin = ("origin", "https://console.example");
    let check = |site| {
        check(
            &access(),
            Caller::Certified,
            &[OWN, origin, ("sec-fetch-site", site)],
        )
    };
    assert!(check("same-origin").is_ok());
    assert!(check("cross-site").is_err());
}

#[test]
fn unknown_user_is_advised_only_to_use_mutual_tls() {
    let advice = |caller| check(&access(), caller, &[OWN]).unwrap_err().to_string();
    assert!(advice(Caller::OtherUser).contains("next: run the client"));
    assert!(advice(Caller::Unknown(String::new())).contains("next: enable mutual TLS in API.TLS"));
}

#[test]
fn hosts_file_defines_its_names_but_not_its_comments() {
    let file = "127.0.1.1\tnode Orderer.example # old.example\n#127.0.0.1 gone.example\n";
    let defined = [
        "node",
        "orderer.example",
        "old.example",
        "gone.example",
        "example",
    ];
    assert_eq!(
        defined.map(|name| web_page::defines(file, name)),
        [true, true, false, false, false]
    );
}

#[test]
fn unmapped_users_do_not_pass_for_the_overflow_user() {
    for (user, own, maps_all, is_owner) in [
        (1000, 1000, false, true),
        (0, 1000, false, true),
        (1001, 1000, true, false),
        (1000, 0, true, false),
        (65534, 1000, false, false),
        (65534, 65534, true, true),
        (65534, 65534, false, false),
    ] {
        let caller = Caller::from_user(user, own, || maps_all);
        assert_eq!(caller == Caller::Owner, is_owner, "{user} {own} {maps_all}");
    }
}

#[cfg(target_os = "linux")]
mod sockets {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    /// Returns the client's socket and the server's.
    async fn connect(listen: &str, host: &str) -> (TcpStream, TcpStream) {
        let listener = crate::tls::bind(&Listen::parse(listen).unwrap()).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let client = TcpStream::connect((host, port)).await.unwrap();
        (client, listener.accept().await.unwrap().0)
    }

    #[tokio::test]
    async fn own_user_is_found_in_every_address_family() {
        let mut cases = vec![
            ("127.0.0.1:0", "127.0.0.1"),
            ("127.0.1.1:0", "127.0.1.1"),
            (":0", "127.0.0.1"),
        ];
        if TcpListener::bind("[::1]:0").await.is_ok() {
            let mapped = "::ffff:127.0.0.1";
            cases.extend([
                ("[::1]:0", "::1"),
                (":0", "::1"),
                (":0", mapped),
                ("127.0.0.1:0", mapped),
            ]);
        }
        for (listen, host) in cases {
            let (mut client, server) = connect(listen, host).await;
            assert_eq!(Caller::from_socket(&server), Caller::Owner, "{listen} {host}");
            client.shutdown().await.unwrap();
            assert_eq!(Caller::from_socket(&server), Caller::Owner, "half-closed");
        }
    }

    #[tokio::test]
    async fn closed_or_reset_socket_has_no_owner() {
        for linger in [None, Some(Duration::ZERO)] {
            let (client, mut server) = connect("127.0.0.1:0", "127.0.0.1").await;
            socket2::SockRef::from(&client).set_linger(linger).unwrap();
            drop(client);
            server.read_u8().await.unwrap_err();
            let caller = Caller::from_socket(&server);
            assert!(matches!(caller, Caller::Unknown(_)), "{caller:?}");
        }
    }

    #[test]
    fn working_lookup_causes_no_warning() {
        assert_eq!(Caller::from_own_connection().unwrap(), Caller::Owner);
        assert_eq!(lookup_warning(&["API.TLS"]), None);
    }

    #[test]
    fn missing_socket_is_not_reported_as_a_missing_file() {
        let address = SocketAddr::from(([127, 0, 0, 1], 0));
        let error = socket_owner::user_of_client(address, address).unwrap_err();
        assert!(error.to_string().contains("no socket matches"), "{error}");
    }

    #[test]
    fn listener_on_the_clients_port_is_not_the_client() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let server = SocketAddr::from(([127, 0, 0, 1], 1));
        socket_owner::user_of_client(listener.local_addr().unwrap(), server).unwrap_err();
    }
}
