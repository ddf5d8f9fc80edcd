//! An S3 server on loopback, behind a relay that injects faults.

use std::fs;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr, TcpStream as BlockingStream};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use devnet::{Log, Process};
use tempfile::TempDir;
use tests::fixture::cluster::ClusterSpec;
use tests::fixture::ports;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

const BUCKET: &str = "blocks";
const KEY: &str = "fixture";
const SECRET: &str = "fixture-secret";
const START_TIMEOUT: Duration = Duration::from_mins(3);

/// `weed server`, with one bucket.
pub(crate) struct Server {
    process: Option<Process>,
    /// Ports of the master, volume, filer and S3 services, each followed by its gRPC port.
    ports: [u16; 8],
    folder: TempDir,
}

impl Server {
    pub(crate) fn new() -> Self {
        let folder = TempDir::with_prefix("ordain-s3-").expect("a folder");
        let identity = serde_json::json!({"identities": [{
            "name": KEY,
            "credentials": [{"accessKey": KEY, "secretKey": SECRET}],
            "actions": ["Read", "Write", "List"],
        }]});
        fs::write(folder.path().join("s3.json"), identity.to_string()).expect("a file");
        let mut server = Self {
            process: None,
            ports: std::array::from_fn(|_| ports::free()),
            folder,
        };
        server.start();
        server.make_bucket();
        server
    }

    pub(crate) fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports[6]).into()
    }

    pub(crate) fn start(&mut self) {
        let mut command = Command::new("weed");
        command.current_dir(self.folder.path()).stdin(Stdio::null());
        command.args([
            "server",
            "-dir=.",
            "-ip=127.0.0.1",
            "-ip.bind=127.0.0.1",
            "-master.telemetry=false",
        ]);
        command.args([
            "-s3",
            "-s3.config=s3.json",
            "-s3.port.iceberg=0",
            "-volume.max=20",
        ]);
        command.args(["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]);
        for (part, ports) in ["master", "volume", "filer", "s3"]
            .iter()
            .zip(self.ports.chunks(2))
        {
            command.arg(format!("-{part}.port={}", ports[0]));
            command.arg(format!("-{part}.port.grpc={}", ports[1]));
        }
        let log = Log::append(&self.folder.path().join("log")).expect("a log");
        let process = Process::start(command, log).expect("`weed` of SeaweedFS is in PATH");
        let started_at = Instant::now();
        while BlockingStream::connect(self.address()).is_err() {
            let is_starting = started_at.elapsed() < START_TIMEOUT && matches!(process.ended(), Ok(None));
            assert!(is_starting, "{}", process.log().text());
            std::thread::sleep(Duration::from_millis(100));
        }
        self.process = Some(process);
    }

    pub(crate) fn kill(&mut self) {
        self.process
            .take()
            .expect("the process should run")
            .kill()
            .expect("killed");
    }

    fn make_bucket(&self) {
        let master = format!("-master=127.0.0.1:{}.{}", self.ports[0], self.ports[1]);
        let mut command = Command::new("weed");
        let command = command.args(["shell", &master]).current_dir(self.folder.path());
        let mut shell = command
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .expect("a shell");
        writeln!(
            shell.stdin.take().expect("piped"),
            "s3.bucket.create -name {BUCKET}"
        )
        .expect("the shell should read its input");
        assert!(shell.wait().expect("the operation should finish").success());
    }
}

/// Configures nodes to archive to the bucket at `address`. Explicit keys prevent credential lookups elsewhere.
pub(crate) fn archiving_at(spec: ClusterSpec, address: SocketAddr) -> ClusterSpec {
    let mut spec = spec.with_ledger("Archive", &format!("s3://{BUCKET}/nodes/o1"));
    let endpoint = format!("http://{address}");
    let variables = [
        ("AWS_ACCESS_KEY_ID", KEY),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AWS_ENDPOINT", &endpoint),
        ("AWS_ENDPOINT_URL", &endpoint),
        ("AWS_ENDPOINT_URL_S3", &endpoint),
        ("AWS_ALLOW_HTTP", "true"),
        ("NO_PROXY", "127.0.0.1"),
    ];
    spec.variables
        .extend(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
    spec
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    None,
    /// Delays each chunk by 300 ms in each direction.
    Slow,
    /// Forwards nothing, but keeps the connections open.
    Silent,
    /// Closes the connection in the middle of the first long request.
    HalfRequests,
    /// Closes the connection in the middle of the first long response.
    TruncatedResponse,
}

/// A fault-injecting TCP relay that stops with the runtime.
pub(crate) struct Relay {
    pub(crate) address: SocketAddr,
    fault: Arc<watch::Sender<Fault>>,
}

impl Relay {
    pub(crate) async fn before(server: SocketAddr) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
        let address = listener.local_addr().expect("the address should be valid");
        let fault = Arc::new(watch::Sender::new(Fault::None));
        let faults = Arc::clone(&fault);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(relay(client, server, faults.subscribe()));
            }
        });
        Self { address, fault }
    }

    pub(crate) fn set(&self, fault: Fault) {
        self.fault.send_replace(fault);
    }
}

async fn relay(mut client: TcpStream, server: SocketAddr, fault: watch::Receiver<Fault>) {
    let Ok(mut server) = TcpStream::connect(server).await else {
        return;
    };
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    tokio::select! {
        _ = pass(from_client, to_server, fault.clone(), Fault::HalfRequests) => {}
        _ = pass(from_server, to_client, fault, Fault::TruncatedResponse) => {}
    }
}

async fn pass(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    mut fault: watch::Receiver<Fault>,
    halved_by: Fault,
) -> Option<()> {
    // Longer than the headers of any message.
    const LONG_BYTES: usize = 2000;
    let mut buffer = vec![0; 64 << 10];
    loop {
        let count = from.read(&mut buffer).await.ok().filter(|count| *count > 0)?;
        let now = *fault.wait_for(|fault| *fault != Fault::Silent).await.ok()?;
        if now == Fault::Slow {
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        if now == halved_by && count > LONG_BYTES {
            return to.write_all(&buffer[..count / 2]).await.ok();
        }
        to.write_all(&buffer[..count]).await.ok()?;
    }
}
