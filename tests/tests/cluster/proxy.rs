//! Nodes that reach each other only through `HTTPS_PROXY`.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec, loopback_addresses};
use tests::fixture::ports;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

const PASSWORD: &str = "open-sesame";
/// `node:open-sesame` in Base64.
const CREDENTIALS: &str = "bm9kZTpvcGVuLXNlc2FtZQ==";

/// Maps the addresses in the channel config to the nodes' listeners.
type Routes = BTreeMap<String, String>;

async fn tunnel(mut client: TcpStream, routes: Arc<Routes>) -> io::Result<()> {
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        request.push(client.read_u8().await?.into());
    }
    let route = request.split(' ').nth(1).and_then(|address| routes.get(address));
    let Some(address) = route.filter(|_| request.contains(CREDENTIALS)) else {
        return client.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n").await;
    };
    let mut server = TcpStream::connect(address).await?;
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
    tokio::io::copy_bidirectional(&mut client, &mut server)
        .await
        .map(drop)
}

/// Starts a proxy, and gives the nodes addresses that only this proxy can reach.
async fn behind_proxy(mut spec: ClusterSpec) -> ClusterSpec {
    let mut routes = Routes::new();
    for index in 0..spec.members + spec.spares {
        let mut addresses = loopback_addresses(index, false);
        // Loopback addresses never use a proxy. This address is local too, and its port is closed.
        let public = format!("0.0.0.0:{}", ports::free_on([127, 0, 0, 1].into()));
        routes.insert(public.clone(), addresses.client.to_string());
        addresses.cluster = public.parse().expect("the address should be valid");
        spec.addresses.push(addresses);
    }
    spec.endpoints = Some(spec.addresses.iter().map(|node| node.cluster.clone()).collect());
    let listener = TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port for the proxy");
    let address = listener.local_addr().expect("a bound socket");
    let url = format!("http://node:{PASSWORD}@{address}");
    spec.variables.push(("HTTPS_PROXY".to_owned(), url));
    spec.variables
        .push(("NO_PROXY".to_owned(), "other.example".to_owned()));
    let routes = Arc::new(routes);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(tunnel(client, Arc::clone(&routes)));
        }
    });
    spec
}

pub(crate) async fn members_order_and_a_follower_fetches_through_a_proxy() {
    let spec = behind_proxy(ClusterSpec::with_members(3).with_spares(1)).await;
    let (mut cluster, oracle) = (Cluster::new(&spec), oracle());
    let (members, all) = ([0, 1, 2], [0, 1, 2, 3]);
    cluster.launch(&all);
    cluster.join(&all).await;
    cluster.orders(&members, &oracle).await;
    cluster.equal_heights(&all, cluster.channel()).await;
    cluster.assert_converged(&members, &oracle).await;

    cluster.members[0].node.kill();
    let reason = "through HTTPS_PROXY: tunnel error";
    let is_logged = |node: &usize| cluster.members[*node].node.log().contains(reason);
    let logged = async || all.iter().any(is_logged).then_some(());
    cluster
        .wait_for_some("the proxy's failure is logged", logged)
        .await;
    for member in &cluster.members {
        let log = member.node.log();
        assert!(!log.contains(PASSWORD) && !log.contains(CREDENTIALS), "{log}");
    }
}
