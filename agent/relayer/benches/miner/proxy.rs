//! Compares the proxy and its miner with nginx as a plain reverse proxy, in front of the same back end.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command};
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderValue, Request, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use relayer::asset::Amount;
use relayer::mining::EveryRelay;
use relayer::proxy::{BackEndSettings, HttpProxy, RelayerProxySettings};
use relayer::sessions::{LoggedSessions, RelayerSessionsManagerSettings, SessionsParts};
use relayer::{ListenerSettings, RelayMeter, RelayMiner, StartStop as _};
use services::store::Store;
use settings::Listen;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

use crate::channel::{OneSession, SERVICE, supplier};
use crate::load::{ARRIVED, CONNECTIONS, Pace, clock, send, sign};
use crate::row;
use crate::threads::{cpu_time, runtime};

/// Request counts of the three runs: peak throughput, evenly paced latency and burst latency.
const REQUESTS: [u64; 3] = [200_000, 30_000, 30_000];
/// Fraction of the peak throughput at which latency is measured.
const SHARE: f64 = 0.3;

/// Signed requests for each run.
type Signed = [Vec<HeaderValue>; REQUESTS.len()];

struct Figures {
    per_second: f64,
    /// 99th percentile latency of the evenly paced run and the burst run.
    p99: [Duration; 2],
}

pub(crate) async fn run() {
    let folder = tempfile::tempdir().expect("the temporary directory is created");
    let (behind, serving) = (runtime("back end"), runtime("proxy"));
    let (channel, path) = (OneSession::new(), folder.path().to_owned());
    let back_end = behind.spawn(back_end()).await.expect("the back end starts");
    let starting = {
        let channel = Arc::clone(&channel);
        async move { miner(&channel, back_end, &path).await }
    };
    let (miner, address) = serving.spawn(starting).await.expect("the miner starts");
    let mut next = 0;
    let signed = REQUESTS.map(|count| {
        let first = next;
        next += count;
        sign(&channel.header, first..next)
    });

    let nginx = Nginx::start(back_end, folder.path()).await;
    let plain = if let Some(nginx) = &nginx {
        Some(measure("nginx", nginx.address, &signed).await)
    } else {
        row(
            "nginx",
            "left out, since it is not installed (`apt install nginx`)",
            "",
        );
        None
    };
    drop(nginx);
    let metered = measure("the proxy", address, &signed).await;
    if let Some(plain) = plain {
        let share = metered.per_second / plain.per_second;
        row("the proxy's part of nginx's rate", &format!("{share:.2}"), "0.25");
        let [even, together] = [0, 1].map(|pace| metered.p99[pace].saturating_sub(plain.p99[pace]));
        row("its 99th percentile is longer by", &format!("{even:.1?}"), "2 ms");
        row(
            "and where requests come together by",
            &format!("{together:.1?}"),
            "",
        );
    }
    miner
        .stop(CancellationToken::new())
        .await
        .expect("the miner stops");
    for runtime in [behind, serving] {
        runtime.shutdown_background();
    }
}

/// Measures the peak throughput, and the latency at a fraction of it.
async fn measure(what: &str, address: SocketAddr, signed: &Signed) -> Figures {
    let [many, few, more] = signed.clone();
    let (count, before) = (many.len(), cpu_time());
    let full = send(address, many, Pace::Full).await;
    row(
        &format!("{what}: requests a second"),
        &format!("{:.0}", full.per_second),
        "",
    );
    let used = used_since(&before, count);
    row(&format!("{what}: CPU time per request"), &used, "");
    let rate = full.per_second * SHARE;
    let even = send(address, few, Pace::Even(rate)).await;
    row(
        &format!("{what}: 99th percentile at {rate:.0} a second"),
        &format!("{:.1?}", even.p99),
        "",
    );
    let [there, back] = even.slowest;
    row(
        &format!("{what}: the slowest 1 % took"),
        &format!("{there:.1?} to the back end, {back:.1?} back"),
        "",
    );
    let together = send(address, more, Pace::Bursts(rate)).await;
    row(
        &format!("{what}: the same where {CONNECTIONS} come at a time"),
        &format!("{:.1?}", together.p99),
        "",
    );
    Figures {
        per_second: full.per_second,
        p99: [even.p99, together.p99],
    }
}

/// Formats each component's CPU time per request, over `count` requests.
fn used_since(before: &BTreeMap<String, Duration>, count: usize) -> String {
    let count = u32::try_from(count).expect("the count fits in u32");
    let of_part = |part: &str| {
        let now = cpu_time().get(part).copied().unwrap_or_default();
        let used = now.saturating_sub(before.get(part).copied().unwrap_or_default());
        format!("{part} {:.0?}", used / count)
    };
    ["load", "proxy", "back end"].map(of_part).join(", ")
}

/// Starts a server that echoes the request body.
async fn back_end() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0")
        .await
        .expect("the listener binds");
    let address = listener.local_addr().expect("the listener has an address");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let _ = stream.set_nodelay(true); // a failure would show in the results
            let service = service_fn(|request: Request<Incoming>| async {
                let arrived = HeaderValue::from(clock());
                let mut response = Response::new(request.into_body());
                response.headers_mut().insert(&ARRIVED, arrived);
                Ok::<_, Infallible>(response)
            });
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
        }
    });
    address
}

async fn miner(channel: &Arc<OneSession>, back_end: SocketAddr, folder: &Path) -> (RelayMiner, SocketAddr) {
    let meter = RelayMeter::new(Arc::clone(channel) as _, supplier().account());
    let listen = Listen::parse("127.0.0.1:0").expect("the address is valid");
    let service = BackEndSettings {
        price_min: Ok(Amount::new("eur", 1)),
        ..BackEndSettings::new(&format!("http://{back_end}"))
    };
    let settings = RelayerProxySettings {
        listeners: vec![ListenerSettings::new(listen)],
        services: BTreeMap::from([(SERVICE.to_owned(), service)]),
        ..RelayerProxySettings::default()
    };
    let proxy = HttpProxy::new(Arc::clone(channel) as _, supplier(), meter.clone(), settings);
    let proxy = Arc::new(proxy.expect("the settings are valid"));
    let parts = SessionsParts {
        channel: Arc::clone(channel) as _,
        key: supplier(),
        records: Store::open(&folder.join("own.redb")).expect("the store opens"),
        folder: folder.join("relays"),
        meter,
    };
    let sessions = LoggedSessions::new(parts, RelayerSessionsManagerSettings::default());
    let miner = RelayMiner::new(Arc::clone(&proxy) as _, Arc::new(EveryRelay), Arc::new(sessions));
    miner
        .start(CancellationToken::new())
        .await
        .expect("the miner starts");
    (miner, proxy.addresses()[0])
}

/// An nginx child process, stopped on drop.
struct Nginx {
    process: Child,
    address: SocketAddr,
}

impl Nginx {
    /// Returns `None` if nginx is not installed.
    async fn start(back_end: SocketAddr, folder: &Path) -> Option<Self> {
        let free = TcpListener::bind("127.0.0.1:0")
            .await
            .expect("the listener binds");
        let address = free.local_addr().expect("the listener has an address");
        drop(free);
        let settings = format!(
            "daemon off; pid nginx.pid; error_log stderr; worker_processes auto;\n\
             events {{ worker_connections 1024; }}\n\
             http {{ access_log off; keepalive_requests 1000000000;\n\
             client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi;\n\
             scgi_temp_path scgi;\n\
             upstream back {{ server {back_end}; keepalive 128; keepalive_requests 1000000000; }}\n\
             server {{ listen {address}; location / {{ proxy_pass http://back; proxy_http_version 1.1;\n\
             proxy_set_header Connection \"\"; }} }} }}\n"
        );
        let file = folder.join("nginx.conf");
        std::fs::write(&file, settings).expect("the config file is written");
        let process = Command::new("nginx")
            .arg("-p")
            .arg(folder)
            .arg("-c")
            .arg(&file)
            .spawn()
            .ok()?;
        let mut nginx = Self { process, address };
        while TcpStream::connect(address).await.is_err() {
            let ended = nginx.process.try_wait().expect("the process status is readable");
            assert!(ended.is_none(), "nginx has ended; see its output above");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Some(nginx)
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        // Use SIGTERM, which also stops the worker processes.
        let id = self.process.id().to_string();
        let _ = Command::new("kill").arg(id).status();
        let _ = self.process.wait();
    }
}
