//! Tests the error messages on both sides of a failed handshake. Operators act on these messages, so they must not be
//! the TLS library's raw text.

use std::io;
use std::sync::Arc;

use ordain_tls::fault::certificate_fault;
use ordain_tls::{Authorities, ClientCertificate, ClientTls, TlsConnection, server_name};
use rustls::pki_types::UnixTime;
use testca::self_signed;

use super::*;
use crate::tls::acceptor::HandshakeError;

/// Connects to `acceptor` as `host` with HTTP/2, and returns the client's and the server's error messages.
async fn handshake_errors(acceptor: &Acceptor, tls: &ClientTls, host: &str) -> (String, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let calling = async {
        let tcp = TcpStream::connect(address).await?;
        let name = server_name(host).expect("a name");
        let mut connection = TlsConnection::open(Arc::new(tls.config_for("h2")), name, tcp).await?;
        connection.read_u8().await
    };
    let responding = async {
        let (tcp, _) = listener.accept().await.expect("a client");
        let mut connection = acceptor.accept(tcp).await?;
        connection.write_all(b"!").await.map_err(HandshakeError::Failed)
    };
    let (called, responded) = tokio::join!(calling, responding);
    (in_words(called), in_words(responded))
}

fn in_words<T, E: std::fmt::Display>(outcome: Result<T, E>) -> String {
    outcome.map_or_else(|error| error.to_string(), |_| "fine".to_owned())
}

/// Creates a client that trusts `ca` and presents `pair`.
fn caller(ca: &str, pair: Option<&Pair>) -> ClientTls {
    let shown = pair.map(|pair| ClientCertificate {
        certificate: pair.certificate.as_bytes(),
        key: pair.key.as_bytes(),
    });
    ClientTls::new(ca.as_bytes(), shown).expect("good PEM")
}

#[tokio::test]
async fn invalid_server_certificate_is_explained_on_both_sides() {
    let ours = Authority::new("ours");
    let good = ours.issue("server");
    let regenerated = [
        Authority::new("ours").pem(),
        Authority::with("ours", &rcgen::PKCS_ED25519).pem(),
    ];
    let did_not_issue = "(a candidate issuer with that name did not sign the certificate or is not a CA)";
    let bad = "remote error: tls: bad certificate";
    for (server, trusted, host, client_error, server_error) in [
        (
            &good,
            &Authority::new("theirs").pem(),
            "localhost",
            "the server's certificate is signed by an untrusted CA",
            "remote error: tls: bad certificate (the client does not trust its CA)",
        ),
        (&good, &regenerated[0], "localhost", did_not_issue, bad),
        (&good, &regenerated[1], "localhost", did_not_issue, bad),
        (
            &ours.issue_between("old", 2020, 2021),
            &ours.pem(),
            "localhost",
            "the server's certificate expired on Jan  1 00:00:00 2021",
            "remote error: tls: bad certificate (the client reports that it has expired)",
        ),
        (
            &good,
            &ours.pem(),
            "elsewhere",
            "the server's certificate is not valid for elsewhere, only for localhost, 127.0.0.1",
            bad,
        ),
        (&good, &ours.pem(), "localhost", "fine", "fine"),
    ] {
        let acceptor = grpc(&Files::new(server).settings(false, &[]));
        let messages = handshake_errors(&acceptor, &caller(trusted, None), host).await;
        assert!(
            messages.0.contains(client_error),
            "{client_error} in {}",
            messages.0
        );
        assert!(
            messages.1.starts_with(server_error),
            "{server_error} in {}",
            messages.1
        );
    }
}

#[tokio::test]
async fn invalid_client_certificate_is_explained_on_both_sides() {
    let ours = Authority::new("ours");
    let files = Files::new(&ours.issue("server"));
    let acceptor = grpc(&files.settings(true, &[ours.pem()]));
    for (shown, client_error, server_error) in [
        (
            None,
            "remote error: tls: certificate required (the server requires a client certificate)",
            "the client presented no certificate, but one is required",
        ),
        (
            Some(Authority::new("theirs").issue("stranger")),
            "remote error: tls: bad certificate (the server does not trust its CA)",
            "the client's certificate is signed by an untrusted CA",
        ),
        (
            Some(Authority::new("ours").issue("stranger")),
            "remote error: tls: bad certificate",
            "the client's certificate cannot be verified: certificate CN=stranger is signed by unknown authority CN=ours (a \
             candidate issuer with that name did not sign the certificate or is not a CA)",
        ),
        (
            Some(ours.issue_between("old", 2020, 2021)),
            "remote error: tls: bad certificate (the server reports that it has expired)",
            "the client's certificate expired on ",
        ),
        (Some(ours.issue("member")), "fine", "fine"),
    ] {
        let messages = handshake_errors(&acceptor, &caller(&ours.pem(), shown.as_ref()), "localhost").await;
        assert!(
            messages.0.starts_with(client_error),
            "{client_error} in {}",
            messages.0
        );
        assert!(
            messages.1.starts_with(server_error),
            "{server_error} in {}",
            messages.1
        );
    }
}

#[tokio::test]
async fn protocol_mismatch_is_reported() {
    let ours = Authority::new("ours");
    let files = Files::new(&ours.issue("server"));
    let http = Acceptor::for_http(Some(&files.settings(false, &[])), LIMIT).expect("good files");
    let messages = handshake_errors(&http, &caller(&ours.pem(), None), "localhost").await;
    assert!(
        messages.0.starts_with("the server uses a different protocol"),
        "{}",
        messages.0
    );
    assert!(
        messages.1.starts_with("the client uses a different protocol"),
        "{}",
        messages.1
    );
}

#[tokio::test]
async fn plaintext_on_either_side_is_reported() {
    let ours = Authority::new("ours");
    let acceptor = grpc(&Files::new(&ours.issue("server")).settings(false, &[]));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let mut plain = TcpStream::connect(address).await.expect("a connection");
    plain.write_all(b"GET / HTTP/1.1\r\n\r\n").await.expect("written");
    let refused = acceptor
        .accept(listener.accept().await.expect("a client").0)
        .await;
    assert_eq!(in_words(refused), "the client does not speak TLS");

    let calling = async {
        let tcp = TcpStream::connect(address).await?;
        let config = caller(&ours.pem(), None).config_for("h2");
        let name = server_name("localhost").expect("a name");
        TlsConnection::open(Arc::new(config), name, tcp).await
    };
    let responding = async {
        let (mut tcp, _) = listener.accept().await?;
        tcp.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await?;
        tcp.read_u8().await.map(|_| tcp)
    };
    let (called, responded): (_, io::Result<_>) = tokio::join!(calling, responding);
    responded.expect("a client's first byte");
    assert_eq!(in_words(called), "the server does not speak TLS");
}

#[test]
fn server_certificate_without_names_is_rejected() {
    let ours = Authority::new("ours");
    let listed = self_signed("listed");
    let cas = Authorities::new(&[&ours.pem(), &listed.certificate].map(|pem| {
        let pair = Pair {
            certificate: pem.clone(),
            key: String::new(),
        };
        pair.der()
    }));
    let name = server_name("localhost").expect("a name");
    let check = |pair: &Pair| cas.check_server(&pair.der(), &[], &name, UnixTime::now());
    for good in [&listed, &ours.issue("server")] {
        assert!(check(good).is_ok());
    }
    let refused = check(&ours.issue_version_1("server")).expect_err("no names");
    let message = certificate_fault(&refused);
    let begin = "it is not valid for localhost: it has no subjectAltName; reissue it";
    assert!(message.starts_with(begin), "{message}");
}
