//! Real handshakes over loopback.

mod accepting;
mod error_messages;

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use ordain_tls::authorities::OrganisationCas;
use rustls::pki_types::ServerName;
use rustls::server::danger::ClientCertVerifier as _;
use settings::{Listen, ServerTls};
use testca::{Authority, Files, Pair, client, client_speaking, greet};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::incoming::RELEASE_POLL;
use super::*;

const LIMIT: Duration = Duration::from_secs(5);

/// A server that responds with one byte and reports each peer.
struct Server {
    addr: SocketAddr,
    peers: mpsc::UnboundedReceiver<Peer>,
}

async fn serve(acceptor: Acceptor) -> Server {
    let loopback = Listen {
        host: "127.0.0.1".to_owned(),
        port: 0,
    };
    let listener = bind(&loopback).await.expect("a port");
    let mut incoming = Incoming::new(listener, acceptor).expect("a listener");
    let addr = incoming.local_addr();
    let (sender, peers) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Some(mut connection) = incoming.accept().await {
            let sender = sender.clone();
            tokio::spawn(async move {
                let _ = connection.read_u8().await;
                let _ = sender.send(connection.peer().clone());
                let _ = connection.write_all(b"!").await;
                let _ = connection.shutdown().await;
            });
        }
    });
    Server { addr, peers }
}

#[tokio::test]
async fn bind_waits_for_address_held_by_exiting_process() {
    let held = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let listen = Listen {
        host: "127.0.0.1".to_owned(),
        port: held.local_addr().expect("bound").port(),
    };
    let release = async {
        tokio::time::sleep(3 * RELEASE_POLL).await;
        drop(held);
    };
    let (bound, ()) = tokio::join!(bind(&listen), release);
    bound.expect("the port is free");
}

fn grpc(settings: &ServerTls) -> Acceptor {
    Acceptor::for_grpc(Some(settings), LIMIT).expect("good files")
}

#[tokio::test]
async fn grpc_listener_accepts_and_exposes_any_certificate() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let files = Files::new(&ours.issue("server"));
    let mut server = serve(grpc(&files.settings(false, &[]))).await;

    greet(&client(&ours, None), server.addr)
        .await
        .expect("no certificate is fine");
    let peer = server.peers.recv().await.expect("a peer");
    assert_eq!(peer.certificate(), None);

    for pair in [
        theirs.issue("stranger"),
        ours.issue_between("expired", 2020, 2021),
    ] {
        greet(&client(&ours, Some(&pair)), server.addr)
            .await
            .expect("any certificate is fine");
        let peer = server.peers.recv().await.expect("a peer");
        assert_eq!(peer.certificate(), Some(pair.der().as_ref()));
        assert_ne!(
            peer.caller,
            crate::access::Caller::Certified,
            "it was not verified"
        );
    }
}

/// Accepts a connection from `connector`.
async fn connected(
    acceptor: &Acceptor,
    connector: &tokio_rustls::TlsConnector,
) -> (Connection, tokio_rustls::client::TlsStream<TcpStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let accept = async {
        let (tcp, _) = listener.accept().await.expect("a client");
        acceptor.accept(tcp).await.expect("a handshake")
    };
    let connect = async {
        let tcp = TcpStream::connect(address).await.expect("a listener");
        let name = ServerName::try_from("localhost").expect("a name");
        connector.connect(name, tcp).await.expect("a handshake")
    };
    tokio::join!(accept, connect)
}

#[tokio::test]
async fn exported_keys_match_and_are_unique_per_connection() {
    let ca = Authority::new("ours");
    let files = Files::new(&ca.issue("server"));
    let acceptor = grpc(&files.settings(false, &[]));
    let mut keys = Vec::new();
    for version in [
        &rustls::version::TLS12,
        &rustls::version::TLS13,
        &rustls::version::TLS13,
    ] {
        let connector = client_speaking(&[version], &ca, None);
        let (connection, client) = connected(&acceptor, &connector).await;
        let session = connection.peer().session.clone().expect("TLS");
        let exported = client
            .get_ref()
            .1
            .export_keying_material([0; 32], b"label", Some(b"context"));
        let exported = exported.expect("the handshake is complete");
        assert_eq!(session.keying_material(b"label", b"context"), Some(exported));
        assert_ne!(session.keying_material(b"label", b"another"), Some(exported));
        assert!(!keys.contains(&exported));
        keys.push(exported);
        drop(connection);
        assert_eq!(session.keying_material(b"label", b"context"), None);
    }
}

#[tokio::test]
async fn required_client_certificate_must_chain_to_configured_ca() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let files = Files::new(&ours.issue("server"));
    let server = serve(grpc(&files.settings(true, &[ours.pem()]))).await;

    greet(&client(&ours, Some(&ours.issue("client"))), server.addr)
        .await
        .expect("a certificate from the trusted CA is accepted");
    for refused in [
        None,
        Some(theirs.issue("stranger")),
        Some(ours.issue_between("expired", 2020, 2021)),
    ] {
        let outcome = greet(&client(&ours, refused.as_ref()), server.addr).await;
        assert!(outcome.is_err());
    }
}

#[tokio::test]
async fn channel_cas_are_trusted_alongside_file_cas() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let files = Files::new(&ours.issue("server"));
    let acceptor = grpc(&files.settings(true, &[]));
    let server = serve(acceptor.clone()).await;
    let member = client(&ours, Some(&theirs.issue("member")));

    assert!(
        greet(&member, server.addr).await.is_err(),
        "without any authority nobody comes in"
    );
    // A file rotation in progress must not affect the channel CAs.
    files.write("server.crt", &ours.issue("next").certificate);
    acceptor.set_channel_roots(listing(&[("theirs", &theirs)]));
    greet(&member, server.addr)
        .await
        .expect("trusted through the channel's CA");
    files.replace(&ours.issue("server"));
    acceptor.reload().expect("good files");
    greet(&member, server.addr)
        .await
        .expect("a reload keeps the channels' roots");
}

fn listing(organisations: &[(&str, &Authority)]) -> OrganisationCas {
    let named = organisations.iter();
    OrganisationCas::new(named.map(|(name, ca)| ((*name).to_owned(), vec![pem_body(&ca.pem()).into()])))
}

#[test]
fn hints_are_omitted_once_channel_cas_are_trusted() {
    let ours = Authority::new("ours");
    let hints = |from_channels| {
        let roots = roots::Roots {
            from_settings: vec![pem_body(&ours.pem()).into()],
            from_channels,
        };
        let verifier = clients::Verifier::new(ClientCertificates::Required, &roots);
        verifier.root_hint_subjects().len()
    };
    assert_eq!(hints(OrganisationCas::default()), 1);
    assert_eq!(hints(listing(&[("theirs", &Authority::new("theirs"))])), 0);
}

#[tokio::test]
async fn organisation_is_identified_by_signature_not_by_name() {
    let [ours, listed, unlisted] = ["ours"; 3].map(Authority::new);
    let files = Files::new(&ours.issue("server"));
    let acceptor = grpc(&files.settings(false, &[])).identifying_organisations();
    acceptor.set_channel_roots(listing(&[("A", &listed), ("B", &ours)]));
    let organisation = async |ca: &Authority| {
        let (connection, _client) = connected(&acceptor, &client(&ours, Some(&ca.issue("client")))).await;
        connection.peer().organisation.expect("a certificate")
    };
    let own = organisation(&ours).await;
    assert_eq!(organisation(&ours).await, own);
    assert_ne!(organisation(&listed).await, own);
    assert_ne!(organisation(&unlisted).await, own);
}

#[tokio::test]
async fn http_listener_verifies_presented_certificate() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let files = Files::new(&ours.issue("server"));
    let settings = files.settings(false, &[ours.pem()]);
    let server = serve(Acceptor::for_http(Some(&settings), LIMIT).expect("good files")).await;

    greet(&client(&ours, None), server.addr)
        .await
        .expect("none is fine");
    greet(&client(&ours, Some(&ours.issue("client"))), server.addr)
        .await
        .expect("a certificate from the trusted CA is accepted");
    let outsider = greet(&client(&ours, Some(&theirs.issue("stranger"))), server.addr).await;
    assert!(
        outsider.is_err(),
        "one that does not verify is refused in the handshake"
    );
}

#[tokio::test]
async fn http_listener_admits_only_listed_clients_and_their_renewals() {
    let (ours, next) = (Authority::new("ours"), Authority::new("next"));
    let files = Files::new(&ours.issue("server"));
    let (listed, expired) = (ours.issue("listed"), ours.issue_between("expired", 2020, 2021));
    let settings = files.settings(true, &[listed.certificate.clone(), expired.certificate.clone()]);
    let acceptor = Acceptor::for_http(Some(&settings), LIMIT).expect("good files");
    let roles = acceptor
        .certificates("admin")
        .into_iter()
        .map(|one| one.role.label());
    assert_eq!(roles.collect::<Vec<_>>(), ["admin_tls", "admin", "admin"]);
    let server = serve(acceptor).await;
    for (case, pair, expected) in [
        ("listed", &listed, true),
        ("renewed", &ours.renew("listed", &listed), true),
        ("from a new CA", &next.renew("listed", &listed), true),
        ("another name", &ours.renew("other", &listed), false),
        ("another key", &ours.issue("listed"), false),
        (
            "renewal of an expired entry",
            &ours.renew("expired", &expired),
            false,
        ),
    ] {
        let result = greet(&client(&ours, Some(pair)), server.addr).await;
        assert_eq!(result.is_ok(), expected, "{case}");
    }
    let roots = roots::Roots::from_files(&settings.client_root_cas).expect("good files");
    let verifier = clients::Verifier::new(ClientCertificates::Required, &roots);
    assert!(
        verifier
            .admitting_renewals(&roots)
            .root_hint_subjects()
            .is_empty()
    );
}

#[test]
fn requiring_certificates_without_client_cas_fails() {
    let ours = Authority::new("ours");
    let files = Files::new(&ours.issue("server"));
    let refused = Acceptor::for_http(Some(&files.settings(true, &[])), LIMIT);
    assert!(matches!(refused, Err(TlsError::NoClientRoots)));
}

#[tokio::test]
async fn a_certificate_that_is_itself_listed_as_root_verifies() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let files = Files::new(&ours.issue("server"));
    let listed = theirs.issue("listed");
    let expired = theirs.issue_between("expired", 2020, 2021);
    let roots = [listed.certificate.clone(), expired.certificate.clone()];
    let server = serve(grpc(&files.settings(true, &roots))).await;

    greet(&client(&ours, Some(&listed)), server.addr)
        .await
        .expect("it is listed");
    assert!(greet(&client(&ours, Some(&expired)), server.addr).await.is_err());
    assert!(
        greet(&client(&ours, Some(&theirs.issue("other"))), server.addr)
            .await
            .is_err()
    );
}

/// `openssl x509 -req` creates such certificates when given no extensions.
#[tokio::test]
async fn version_1_client_certificate_is_accepted_but_cannot_issue() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let files = Files::new(&ours.issue("server"));
    let member = ours.issue_version_1("member");
    // The holder of a leaf certificate tries to issue another one.
    let friend = Authority::from_name_and_key("member", &member.key).issue("friend");
    let friend = Pair {
        certificate: friend.certificate + &member.certificate,
        key: friend.key,
    };
    for required in [true, false] {
        let mut server = serve(grpc(&files.settings(required, &[ours.pem()]))).await;
        greet(&client(&ours, Some(&member)), server.addr)
            .await
            .expect("its CA is trusted");
        let peer = server.peers.recv().await.expect("a peer");
        assert_eq!(peer.certificate(), Some(member.der().as_ref()));
        for outsider in [&friend, &theirs.issue_version_1("stranger")] {
            let greeted = greet(&client(&ours, Some(outsider)), server.addr).await;
            assert_eq!(greeted.is_err(), required);
        }
    }
}

/// Version 1 certificates undergo all the usual checks.
#[tokio::test]
async fn invalid_version_1_client_certificates_are_rejected() {
    let ours = Authority::new("ours");
    let files = Files::new(&ours.issue("server"));
    let server = serve(grpc(&files.settings(true, &[ours.pem()]))).await;
    let member = ours.issue_version_1("member");
    let stolen = Pair {
        key: ours.issue("thief").key,
        ..member.clone()
    };
    let expired = ours.in_version_1(&ours.issue_between("member", 2020, 2021));
    let forged = Authority::new("ours").issue_version_1("member");
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let greet_as = async |pair| greet(&client_speaking(&[version], &ours, Some(pair)), server.addr).await;
        assert!(greet_as(&member).await.is_ok(), "{version:?}");
        for (refused, what) in [(&stolen, "stolen"), (&expired, "expired"), (&forged, "forged")] {
            assert!(greet_as(refused).await.is_err(), "{what}, {version:?}");
        }
    }
}

/// The holder of a listed certificate tries to issue certificates to others.
#[tokio::test]
async fn listed_non_ca_certificate_cannot_issue_others() {
    let ours = Authority::new("ours");
    let files = Files::new(&ours.issue("server"));
    let listed = Authority::new("theirs").issue("listed");
    let server = serve(grpc(
        &files.settings(true, std::slice::from_ref(&listed.certificate)),
    ))
    .await;
    let friend = Authority::from_name_and_key("listed", &listed.key).issue("friend");
    for (pair, is_let_in) in [(&listed, true), (&friend, false)] {
        let greeted = greet(&client(&ours, Some(pair)), server.addr).await;
        assert_eq!(greeted.is_ok(), is_let_in);
    }
}

#[tokio::test]
async fn ed25519_rsa_and_larger_curve_keys_are_supported() {
    for algorithm in [
        &rcgen::PKCS_ED25519,
        &rcgen::PKCS_RSA_SHA256,
        &rcgen::PKCS_ECDSA_P384_SHA384,
    ] {
        let ours = Authority::with("ours", algorithm);
        let files = Files::new(&ours.issue("server"));
        let mut server = serve(grpc(&files.settings(true, &[ours.pem()]))).await;
        let pair = ours.issue("client");
        greet(&client(&ours, Some(&pair)), server.addr)
            .await
            .expect("a handshake");
        let peer = server.peers.recv().await.expect("a peer");
        assert_eq!(peer.certificate(), Some(pair.der().as_ref()));
    }
}

#[tokio::test]
async fn sec1_key_is_supported() {
    let ours = Authority::new("ours");
    let pair = ours.issue("server");
    let pkcs8 = pem_body(&pair.key);
    // A P-256 key in PKCS#8 ends with its SEC1 form: a SEQUENCE of 107 bytes, or 109 with its header.
    let sec1 = pem::encode(&pem::Pem::new("EC PRIVATE KEY", &pkcs8[pkcs8.len() - 109..]));
    let files = Files::new(&Pair { key: sec1, ..pair });
    let server = serve(grpc(&files.settings(false, &[]))).await;
    greet(&client(&ours, None), server.addr)
        .await
        .expect("a handshake");
}

fn pem_body(text: &str) -> Vec<u8> {
    pem::parse(text).expect("PEM").into_contents()
}

#[tokio::test]
async fn time_shift_accepts_expired_client_certificates() {
    let ours = Authority::new("ours");
    let files = Files::new(&ours.issue("server"));
    let expired = client(&ours, Some(&ours.issue_between("expired", 2020, 2022)));
    let in_2021 = SystemTime::UNIX_EPOCH + Duration::from_hours(24 * 365 * 51 + 24 * 13);
    let shift = SystemTime::now()
        .duration_since(in_2021)
        .expect("later than 2021");
    let settings = ServerTls {
        handshake_time_shift: shift,
        ..files.settings(true, &[ours.pem()])
    };
    // The test CA is valid at both times.
    let server = serve(grpc(&settings)).await;
    greet(&expired, server.addr)
        .await
        .expect("valid at the shifted time");
}

#[tokio::test]
async fn reload_serves_new_files_and_keeps_old_on_error() {
    let ours = Authority::new("ours");
    let (first, second) = (ours.issue("first"), ours.issue("second"));
    let files = Files::new(&first);
    let acceptor = grpc(&files.settings(false, &[]));
    let server = serve(acceptor.clone()).await;
    let connector = client(&ours, None);
    let shown = async || {
        let stream = greet(&connector, server.addr).await.expect("a handshake");
        stream.get_ref().1.peer_certificates().expect("a certificate")[0]
            .clone()
            .into_owned()
    };

    assert_eq!(shown().await, first.der());
    files.write("server.crt", &second.certificate);
    assert!(
        matches!(acceptor.reload(), Err(TlsError::Pair { .. })),
        "the key is still the first one's"
    );
    assert_eq!(shown().await, first.der());
    files.replace(&second);
    acceptor.reload().expect("good files");
    assert_eq!(shown().await, second.der());
}

#[test]
fn errors_name_the_invalid_file() {
    let ours = Authority::new("ours");
    let files = Files::new(&ours.issue("server"));
    let settings = files.settings(false, &[]);
    let message = || {
        Acceptor::for_grpc(Some(&settings), LIMIT)
            .expect_err("bad files")
            .to_string()
    };

    files.write("server.key", "nothing of the kind");
    assert!(
        message().ends_with("server.key contains no private key in PEM format"),
        "{}",
        message()
    );
    std::fs::remove_file(files.path().join("server.crt")).expect("removed");
    assert!(message().starts_with("cannot read "), "{}", message());
}

#[tokio::test]
async fn client_rejecting_server_certificate_is_reported() {
    let ours = Authority::new("ours");
    let files = Files::new(&ours.issue_between("expired", 2020, 2021));
    let acceptor = grpc(&files.settings(false, &[]));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let addr = listener.local_addr().expect("an address");
    let connector = client(&ours, None);
    let (greeted, accepted) = tokio::join!(greet(&connector, addr), async {
        acceptor
            .accept(listener.accept().await.expect("a client").0)
            .await
    });
    assert!(greeted.is_err());
    let message = accepted.expect_err("refused").to_string();
    assert!(message.contains("tls: bad certificate"), "{message}");
}

#[tokio::test]
async fn silent_client_times_out_without_blocking_others() {
    let ours = Authority::new("ours");
    let files = Files::new(&ours.issue("server"));
    let limit = Duration::from_hours(1);
    let acceptor = Acceptor::for_grpc(Some(&files.settings(false, &[])), limit).expect("good files");
    let server = serve(acceptor).await;

    let mut silent = TcpStream::connect(server.addr).await.expect("a connection");
    tokio::time::timeout(Duration::from_mins(1), greet(&client(&ours, None), server.addr))
        .await
        .expect("the silent client does not block the next one")
        .expect("the next client is served");
    tokio::time::pause();
    tokio::time::advance(limit).await;
    tokio::time::resume();
    let closed = tokio::time::timeout(LIMIT, silent.read(&mut [0; 16])).await;
    assert_eq!(closed.expect("within the limit").expect("a close"), 0);
}

#[tokio::test]
async fn a_plain_listener_passes_bytes_through() {
    let mut server = serve(Acceptor::for_grpc(None, LIMIT).expect("plain")).await;
    let mut stream = TcpStream::connect(server.addr).await.expect("a connection");
    stream.write_all(b"?").await.expect("written");
    assert_eq!(stream.read_u8().await.expect("a response"), b'!');
    let peer = server.peers.recv().await.expect("a peer");
    assert_eq!(peer.remote_addr, stream.local_addr().expect("an address"));
}

#[tokio::test]
async fn dropping_the_stream_frees_the_port() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let addr = listener.local_addr().expect("an address");
    let incoming =
        Incoming::new(listener, Acceptor::for_grpc(None, LIMIT).expect("plain")).expect("a listener");
    drop(incoming);
    for _ in 0..100 {
        if TcpStream::connect(addr).await.is_err() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("the port still accepts connections");
}
