//! Load generator: sends pre-signed requests over persistent connections.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use relayer::relay::{PayloadHash, RELAY, RelayRequest};
use services::wire::relay::SessionHeader;
use tokio::net::TcpStream;
use tokio::time::{Instant, Interval, interval_at};

use crate::channel::{TAG, application, request};

/// Number of concurrent connections.
pub(crate) const CONNECTIONS: usize = 64;
/// Time allowed for all connections to open.
const OPENING_TIME: Duration = Duration::from_millis(100);
const BODY: Bytes = Bytes::from_static(&[b'x'; 1024]);
const URL: &str = "/echo";

/// Signs one request per number, using all CPUs.
pub(crate) fn sign(header: &SessionHeader, numbers: std::ops::Range<u64>) -> Vec<HeaderValue> {
    let mut hash = PayloadHash::of_request(&http::Method::POST, &URL.parse().expect("a path"));
    hash.add(&BODY);
    let hash = hash.end();
    let threads = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    let sign = |first: u64| {
        let numbers = numbers.clone().filter(move |number| number % threads == first);
        let signed = numbers.map(|number| {
            let request = request(header, number, &hash);
            RelayRequest::sign(&application(), &TAG, request).header()
        });
        signed.collect::<Vec<_>>()
    };
    std::thread::scope(|scope| {
        let shares: Vec<_> = (0..threads)
            .map(|first| scope.spawn(move || sign(first)))
            .collect();
        let shares = shares.into_iter().map(|share| share.join().expect("signatures"));
        shares.flatten().collect()
    })
}

#[derive(Clone, Copy)]
pub(crate) enum Pace {
    /// Each connection sends as soon as it has received its previous response.
    Full,
    /// Sends this many requests per second, staggered across the connections.
    Even(f64),
    /// Sends this many requests per second, in bursts across all connections. The last request of a burst queues behind
    /// the other requests.
    Bursts(f64),
}

impl Pace {
    /// Returns the send schedule of a connection, or `None` to send without delay.
    fn ticks(self, begin: Instant, connection: usize) -> Option<Interval> {
        let (rate, index) = match self {
            Self::Full => return None,
            Self::Even(rate) => (rate, connection),
            Self::Bursts(rate) => (rate, 0),
        };
        let first = begin + Duration::from_secs_f64(to_f64(index) / rate);
        let interval = Duration::from_secs_f64(to_f64(CONNECTIONS) / rate);
        Some(interval_at(first, interval))
    }
}

/// Results of a load run.
pub(crate) struct Measured {
    pub(crate) per_second: f64,
    /// 99th percentile latency.
    pub(crate) p99: Duration,
    /// Mean latency of the slowest 1 %, split into the time before and after the request reached the back end.
    pub(crate) slowest: [Duration; 2],
}

/// Latency of one request.
#[derive(Clone, Copy)]
struct Taken {
    all: Duration,
    /// Time until the request reached the back end.
    there: Duration,
}

/// Response header in which the back end reports the request's arrival time, read from [`clock`].
pub(crate) static ARRIVED: HeaderName = HeaderName::from_static("x-arrived");

static BEGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Returns the current time in nanoseconds from a clock that all components share.
pub(crate) fn clock() -> u64 {
    u64::try_from(BEGIN.elapsed().as_nanos()).expect("the elapsed time fits in u64")
}

pub(crate) async fn send(to: SocketAddr, signed: Vec<HeaderValue>, pace: Pace) -> Measured {
    let (count, signed) = (signed.len(), Arc::new(signed));
    let begin = Instant::now();
    let sending: Vec<_> = (0..CONNECTIONS)
        .map(|connection| {
            let signed = Arc::clone(&signed);
            let ticks = pace.ticks(begin + OPENING_TIME, connection);
            tokio::spawn(async move { send_some(to, &signed, connection, ticks).await })
        })
        .collect();
    let mut times = Vec::with_capacity(count);
    for sending in sending {
        times.extend(sending.await.expect("the sender task completes"));
    }
    let per_second = to_f64(count) / begin.elapsed().as_secs_f64();
    times.sort_unstable_by_key(|taken| taken.all);
    let slowest = &times[times.len() * 99 / 100..];
    let mean = |part: fn(&Taken) -> Duration| {
        let sum: Duration = slowest.iter().map(part).sum();
        sum.div_f64(to_f64(slowest.len()))
    };
    Measured {
        per_second,
        p99: slowest[0].all,
        slowest: [
            mean(|taken| taken.there),
            mean(|taken| taken.all.saturating_sub(taken.there)),
        ],
    }
}

async fn send_some(
    to: SocketAddr,
    signed: &[HeaderValue],
    connection: usize,
    mut ticks: Option<Interval>,
) -> Vec<Taken> {
    let stream = TcpStream::connect(to).await.expect("the connection opens");
    stream.set_nodelay(true).expect("TCP_NODELAY can be set");
    let (mut sender, carrying) = http1::handshake(TokioIo::new(stream))
        .await
        .expect("the HTTP handshake succeeds");
    tokio::spawn(carrying);
    let mut times = Vec::new();
    for header in signed.iter().skip(connection).step_by(CONNECTIONS) {
        if let Some(ticks) = &mut ticks {
            ticks.tick().await;
        }
        let request = Request::post(URL)
            .header("host", "bench")
            .header("te", "trailers")
            .header(&RELAY, header)
            .body(Full::new(BODY));
        let begin = clock();
        sender.ready().await.expect("the connection is ready");
        let response = sender
            .send_request(request.expect("the request is valid"))
            .await
            .expect("the server responds");
        assert_eq!(response.status(), StatusCode::OK);
        let arrived = response.headers()[&ARRIVED]
            .to_str()
            .expect("the header is ASCII");
        let arrived: u64 = arrived.parse().expect("the header is a number");
        response
            .into_body()
            .collect()
            .await
            .expect("the body is readable");
        times.push(Taken {
            all: Duration::from_nanos(clock() - begin),
            there: Duration::from_nanos(arrived - begin),
        });
    }
    times
}

#[expect(clippy::cast_precision_loss, reason = "counts stay far below 2^52")]
fn to_f64(count: usize) -> f64 {
    count as f64
}
