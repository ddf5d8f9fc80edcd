//! An archive in an object store.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{FutureExt as _, TryStreamExt as _};
use ledger::archive::ObjectStore;
use object_store::client::{HttpError, HttpErrorKind};
use object_store::path::Path;
use object_store::{ObjectStoreExt as _, PutMode, UpdateVersion};
use protos::ChannelId;
use tokio::runtime::Runtime;

use super::OpenError;
use super::variables::{self, Names};
use crate::config::{ArchiveLocation, Cloud, Environment};

/// Base timeout of a request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout grows by one second for each multiple of this many bytes.
const BYTES_A_SECOND_MIN: u64 = 256 << 10;
/// The name of an object that does not exist. No channel name begins with a dot.
const PROBE: &str = ".config-check";

#[derive(Debug)]
pub struct Bucket {
    /// Never empty. The first client is used for reading and listing.
    clients: Vec<Box<dyn object_store::ObjectStore>>,
    /// The upload mode that last succeeded; see [`Self::upload`].
    upload_mode: AtomicUsize,
    cloud: Cloud,
    prefix: Path,
    location: String,
    /// The environment variable that sets the server's endpoint.
    endpoint: &'static str,
    /// A dedicated runtime, so that the bucket works in commands without one and during node shutdown. `None` only
    /// during drop.
    runtime: Option<Runtime>,
}

impl Bucket {
    pub fn open(
        cloud: Cloud,
        name: &str,
        prefix: &str,
        environment: &Environment,
    ) -> Result<Self, OpenError> {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).thread_name("archive").enable_all();
        let location = ArchiveLocation::Bucket {
            cloud,
            name: name.to_owned(),
            prefix: prefix.to_owned(),
        };
        Ok(Self {
            clients: variables::clients(cloud, name, environment)?,
            upload_mode: AtomicUsize::new(0),
            cloud,
            prefix: Path::parse(prefix)?,
            location: location.to_string(),
            endpoint: Names::for_cloud(cloud).endpoint(environment),
            runtime: Some(runtime.build()?),
        })
    }

    /// Checks read, list and write permissions. The write has a precondition that always fails, so it creates nothing.
    pub fn probe(&self) -> io::Result<()> {
        let (client, path) = (
            &self.clients[0],
            self.prefix.parts().chain([PROBE.into()]).collect(),
        );
        self.exists(&path)?;
        self.wait(0, client.list(Some(&path)).try_next())
            .map_err(|error| {
                let advice =
                    "check the bucket name in FileLedger.Archive, the region, and the permission to list the bucket";
                io::Error::new(error.kind(), format!("{error}; {advice}"))
            })?;
        let never = PutMode::Update(UpdateVersion {
            e_tag: Some("\"0\"".to_owned()),
            version: Some("1".to_owned()),
        });
        match self.wait(
            0,
            client.put_opts(&path, Bytes::from_static(b"probe").into(), never.into()),
        ) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                return Err(io::Error::new(error.kind(), format!("cannot write: {error}")));
            }
            Err(_) => {}
            // The server ignores preconditions. The node does not need delete permission, so this may fail.
            Ok(_) => drop(self.wait(0, client.delete(&path))),
        }
        Ok(())
    }

    fn folder(&self, channel: &ChannelId) -> Path {
        self.prefix.parts().chain([channel.as_str().into()]).collect()
    }

    fn object(&self, channel: &ChannelId, name: &str) -> Path {
        self.folder(channel).parts().chain([name.into()]).collect()
    }

    fn exists(&self, path: &Path) -> io::Result<bool> {
        match self.wait(0, self.clients[0].get_range(path, 0..1)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            read => read.map(|_| true),
        }
    }

    /// Uploads an object. A `mode` below the number of clients uses a conditional PUT. Higher modes are for servers
    /// that do not support conditional PUTs.
    fn upload(&self, mode: usize, path: &Path, bytes: &Bytes) -> io::Result<()> {
        let put_mode = if mode < self.clients.len() {
            PutMode::Create
        } else if self.exists(path)? {
            return Err(ErrorKind::AlreadyExists.into());
        } else {
            PutMode::Overwrite
        };
        let client = &self.clients[mode % self.clients.len()];
        let put = client.put_opts(path, bytes.clone().into(), put_mode.into());
        self.wait(bytes.len() as u64, put).map(drop)
    }

    /// Waits for a request that transfers `bytes`.
    fn wait<T>(&self, bytes: u64, request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        let runtime = self.runtime.as_ref().ok_or(ErrorKind::NotConnected)?;
        let seconds = RESPONSE_TIMEOUT.as_secs() + bytes / BYTES_A_SECOND_MIN;
        // The client panics on values that it cannot put into a URL or a header.
        let request = AssertUnwindSafe(request).catch_unwind();
        match runtime.block_on(async { tokio::time::timeout(Duration::from_secs(seconds), request).await }) {
            Ok(Ok(response)) => response.map_err(|error| self.explain(&error)),
            Ok(Err(_)) => {
                let text = format!(
                    "the request is malformed; check {}, {}",
                    self.endpoint,
                    Names::for_cloud(self.cloud).credentials
                );
                Err(io::Error::new(ErrorKind::InvalidInput, text))
            }
            Err(_) => {
                let text = format!(
                    "request timed out after {seconds} s; check {} and the network",
                    self.endpoint
                );
                Err(io::Error::new(ErrorKind::TimedOut, text))
            }
        }
    }

    /// Adds the innermost cause, which the error's own text leaves out, and the settings to check.
    fn explain(&self, error: &object_store::Error) -> io::Error {
        use object_store::Error::{AlreadyExists, NotFound, PermissionDenied, Unauthenticated};
        let names = Names::for_cloud(self.cloud);
        let causes =
            || std::iter::successors(Some(error as &(dyn Error + 'static)), |error| cause_of(*error));
        let is_untrusted =
            causes().any(|cause| matches!(cause.downcast_ref(), Some(rustls::Error::InvalidCertificate(_))));
        let http = causes().find_map(|cause| cause.downcast_ref::<HttpError>());
        let (kind, advice) = match error {
            AlreadyExists { .. } => (ErrorKind::AlreadyExists, String::new()),
            NotFound { .. } => (ErrorKind::NotFound, String::new()),
            PermissionDenied { .. } | Unauthenticated { .. } => (
                ErrorKind::PermissionDenied,
                format!(
                    "; check {}, the permissions, and the object's storage class",
                    names.credentials
                ),
            ),
            _ if is_untrusted => (
                ErrorKind::ConnectionRefused,
                format!(
                    "; check the host in {}, or set {} to the path of the server's CA certificate. The server's own \
                     certificate, even a self-signed one, needs basicConstraints CA:FALSE and a subjectAltName",
                    self.endpoint, names.ca_bundle
                ),
            ),
            _ if http.is_some_and(|http| http.kind() == HttpErrorKind::Connect) => (
                ErrorKind::ConnectionRefused,
                format!("; check the scheme, host and port in {}", self.endpoint),
            ),
            _ => (ErrorKind::Other, String::new()),
        };
        let (text, cause) = (
            error.to_string(),
            causes().last().map_or_default(ToString::to_string),
        );
        let cause = if text.contains(&cause) {
            String::new()
        } else {
            format!(": {cause}")
        };
        io::Error::new(kind, format!("{text}{cause}{advice}"))
    }
}

/// Returns the cause of `error`. `io::Error` needs special handling because its `source` skips the wrapped error.
fn cause_of<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a (dyn Error + 'static)> {
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

impl ObjectStore for Bucket {
    /// Servers have no standard way to report a missing or unsupported header, so each mode is tried.
    fn create(&self, channel: &ChannelId, name: &str, bytes: Bytes) -> io::Result<()> {
        let (path, usual) = (
            self.object(channel, name),
            self.upload_mode.load(Ordering::Relaxed),
        );
        let refusal = match self.upload(usual, &path, &bytes) {
            Err(error) if error.kind() == ErrorKind::Other => error,
            result => return result,
        };
        for mode in (0..2 * self.clients.len()).filter(|mode| *mode != usual) {
            match self.upload(mode, &path, &bytes) {
                Err(error) if error.kind() == ErrorKind::Other => {}
                result => return result.inspect(|()| self.upload_mode.store(mode, Ordering::Relaxed)),
            }
        }
        Err(refusal)
    }

    fn read(&self, channel: &ChannelId, name: &str, range: Range<u64>) -> io::Result<Bytes> {
        let (client, path) = (&self.clients[0], self.object(channel, name));
        let (start, len) = (range.start, range.end.saturating_sub(range.start));
        self.wait(len, client.get_range(&path, range)).or_else(|error| {
            // Servers reject a range that starts past the end of a truncated object.
            let is_truncated = error.kind() == ErrorKind::Other
                && self
                    .wait(0, client.head(&path))
                    .is_ok_and(|object| object.size <= start);
            if is_truncated {
                Ok(Bytes::new())
            } else {
                Err(error)
            }
        })
    }

    fn list(&self, channel: &ChannelId) -> io::Result<Vec<String>> {
        let (mut objects, mut names) = (self.clients[0].list(Some(&self.folder(channel))), Vec::new());
        while let Some(object) = self.wait(0, objects.try_next())? {
            names.extend(object.location.filename().map(str::to_owned));
        }
        Ok(names)
    }

    fn location(&self) -> String {
        self.location.clone()
    }
}

impl Drop for Bucket {
    /// Shuts down in the background, because an async task may drop the bucket and must not block.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
