//! TLS between correct nodes that trust only the CAs in the channel's config.

use std::fs::read_to_string;
use std::sync::Arc;
use std::time::Duration;

use configtx::Bundle;
use http_server::tls::Acceptor;
use identity::Certificate;
use ordain_tls::authorities::OrganisationCas;
use ordain_tls::{Authorities, ClientTls};
use orderer::cluster::catchup::endpoints::sources;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::CertifiedKey;
use settings::ServerTls;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

use crate::consortium::Consortium;
use crate::generator::Organisation;

pub(crate) async fn check(consortium: &Consortium, config: &Bundle) {
    let cas = OrganisationCas::from_channels([config.named_msps()]);
    handshake(consortium.victim(), &consortium.correct[0], &cas).await;
    handshake(&consortium.correct[2], consortium.victim(), &cas).await;
    check_attribution(consortium, config, &cas);
    check_sources(consortium, config);
}

fn node_certificate(org: &Organisation) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(org.paths.node_tls(&org.nodes[0].name).join("server.crt")).unwrap()
}

fn node_name(org: &Organisation) -> ServerName<'static> {
    org.nodes[0].name.clone().try_into().unwrap()
}

/// Connects the first nodes of two organisations, with a listener that requires client certificates.
async fn handshake(client: &Organisation, server: &Organisation, cas: &OrganisationCas) {
    let [client_files, server_files] = [client, server].map(|org| org.paths.node_tls(&org.nodes[0].name));
    let settings = ServerTls {
        private_key: server_files.join("server.key"),
        certificate: server_files.join("server.crt"),
        root_cas: Vec::new(),
        client_auth_required: true,
        client_root_cas: Vec::new(),
        handshake_time_shift: Duration::ZERO,
    };
    let acceptor = Acceptor::for_grpc(Some(&settings), Duration::from_hours(1)).unwrap();
    acceptor.set_channel_roots(cas.clone());
    let key = PrivateKeyDer::from_pem_file(client_files.join("server.key")).unwrap();
    let shown = CertifiedKey::from_der(vec![node_certificate(client)], key, &ordain_tls::provider()).unwrap();
    let tls = ClientTls::showing(Arc::new(shown), cas.authorities()).unwrap();
    let connector = TlsConnector::from(Arc::new(tls.config_for("h2")));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let outgoing = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (incoming, _) = listener.accept().await.unwrap();
    let (connected, accepted) = tokio::join!(
        connector.connect(node_name(server), outgoing),
        acceptor.accept(incoming)
    );
    let errors = (connected.err(), accepted.err());
    assert!(
        matches!(errors, (None, None)),
        "the handshake of {} with {} fails: {errors:?}",
        client.msp_id,
        server.msp_id
    );
}

/// The faulty organisation may claim another one's certificates too, but its own must never count as the other's.
fn check_attribution(consortium: &Consortium, config: &Bundle, cas: &OrganisationCas) {
    let now = UnixTime::now();
    let victim = consortium.victim();
    let model = read_to_string(victim.paths.node_tls(&victim.nodes[0].name).join("server.crt")).unwrap();
    let imitation = consortium
        .faulty
        .ca
        .imitate(&Certificate::from_pem(model.as_bytes()).unwrap(), 0);
    let imitation = CertificateDer::from_pem_slice(imitation.as_bytes()).unwrap();
    let forgeries = [[imitation], [node_certificate(&consortium.faulty)]];
    for org in &consortium.correct {
        let name = format!("{}/{}", config.channel_id(), org.msp_id);
        let own = [node_certificate(org)];
        assert!(
            cas.verifying(&own, now).contains(&*name),
            "a node of {name} has lost its identity"
        );
        for forged in &forgeries {
            assert!(
                !cas.verifying(forged, now).contains(&*name),
                "a faulty node counts as {name}"
            );
            assert_ne!(
                cas.quota_key(forged, now),
                cas.quota_key(&own, now),
                "quota of {name}"
            );
        }
    }
}

fn check_sources(consortium: &Consortium, config: &Bundle) {
    let sources = sources(config, &consensus::consenters(None));
    for org in &consortium.correct {
        let source = sources
            .iter()
            .find(|source| source.address.host() == org.nodes[0].name);
        let cas = source
            .unwrap()
            .root_cas
            .iter()
            .map(|der| CertificateDer::from(&der[..]));
        Authorities::new(&cas.collect::<Vec<_>>())
            .check_server(&node_certificate(org), &[], &node_name(org), UnixTime::now())
            .expect("catch-up should trust a correct node");
    }
}
