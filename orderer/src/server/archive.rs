//! Opens the archive of `FileLedger.Archive`: a folder, or a bucket by the crate `object_store`.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::TryStreamExt as _;
use ledger::archive::{Archive, FolderStore, ObjectStore};
use ledger::disk::RealDisk;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path;
use object_store::{ClientConfigKey, ObjectStoreExt as _, PutMode, RetryConfig};
use protos::ChannelId;
use tokio::runtime::Runtime;

use crate::config::{ArchiveLocation, Cloud};

/// A request may take this long,
const ANSWER_TIME_MAX: Duration = Duration::from_secs(15);
/// and a second more for each so many bytes.
const BYTES_A_SECOND_MIN: u64 = 256 << 10;
/// The client's own limit is the same for requests of any size, so it is put out of the way.
const CLIENT_TIMEOUT: &str = "2h";
/// Few: whoever uses the archive tries again later.
const RETRIES_MAX: usize = 2;

/// Asks no server yet. Credentials come from the environment, as for the cloud's own tools.
pub fn open(location: &ArchiveLocation) -> io::Result<Arc<Archive>> {
    match location {
        ArchiveLocation::Folder(folder) => Ok(Archive::new(FolderStore(RealDisk::at(folder)))),
        ArchiveLocation::Bucket { cloud, name, prefix } => {
            let mut runtime = tokio::runtime::Builder::new_multi_thread();
            let runtime = runtime.worker_threads(1).thread_name("archive").enable_all();
            Ok(Archive::new(Bucket {
                client: client(*cloud, name).map_err(io_error)?,
                prefix: Path::parse(prefix).map_err(io::Error::other)?,
                runtime: Some(runtime.build()?),
            }))
        }
    }
}

fn client(cloud: Cloud, bucket: &str) -> object_store::Result<Box<dyn object_store::ObjectStore>> {
    let timeout = ClientConfigKey::Timeout;
    let retry = RetryConfig {
        max_retries: RETRIES_MAX,
        ..RetryConfig::default()
    };
    Ok(match cloud {
        Cloud::S3 => {
            let builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
            let builder = builder.with_config(AmazonS3ConfigKey::Client(timeout), CLIENT_TIMEOUT);
            Box::new(builder.with_retry(retry).build()?)
        }
        Cloud::Google => {
            let builder = GoogleCloudStorageBuilder::from_env().with_bucket_name(bucket);
            let builder = builder.with_config(GoogleConfigKey::Client(timeout), CLIENT_TIMEOUT);
            Box::new(builder.with_retry(retry).build()?)
        }
        Cloud::Azure => {
            let builder = MicrosoftAzureBuilder::from_env().with_container_name(bucket);
            let builder = builder.with_config(AzureConfigKey::Client(timeout), CLIENT_TIMEOUT);
            Box::new(builder.with_retry(retry).build()?)
        }
    })
}

#[derive(Debug)]
struct Bucket {
    client: Box<dyn object_store::ObjectStore>,
    prefix: Path,
    /// Its own, so that it works in commands without one, and while that of the node ends. None once it is dropped.
    runtime: Option<Runtime>,
}

impl Bucket {
    fn folder(&self, channel: &ChannelId) -> Path {
        self.prefix.parts().chain([channel.as_str().into()]).collect()
    }

    fn object(&self, channel: &ChannelId, name: &str) -> Path {
        self.folder(channel).parts().chain([name.into()]).collect()
    }

    /// Waits for a request that moves `bytes`.
    fn wait<T>(&self, bytes: u64, request: impl Future<Output = object_store::Result<T>>) -> io::Result<T> {
        let runtime = self.runtime.as_ref().ok_or(io::ErrorKind::NotConnected)?;
        let seconds = ANSWER_TIME_MAX.as_secs() + bytes / BYTES_A_SECOND_MIN;
        let answer =
            runtime.block_on(async { tokio::time::timeout(Duration::from_secs(seconds), request).await });
        let late = |_| io::Error::new(io::ErrorKind::TimedOut, format!("no answer within {seconds} s"));
        answer.map_err(late)?.map_err(io_error)
    }
}

impl ObjectStore for Bucket {
    fn create(&self, channel: &ChannelId, name: &str, bytes: Bytes) -> io::Result<()> {
        let (path, len) = (self.object(channel, name), bytes.len() as u64);
        let put = self.client.put_opts(&path, bytes.into(), PutMode::Create.into());
        self.wait(len, put).map(drop)
    }

    fn read(&self, channel: &ChannelId, name: &str, range: Range<u64>) -> io::Result<Bytes> {
        let (path, len) = (self.object(channel, name), range.end.saturating_sub(range.start));
        self.wait(len, self.client.get_range(&path, range))
    }

    fn list(&self, channel: &ChannelId) -> io::Result<Vec<String>> {
        let (mut objects, mut names) = (self.client.list(Some(&self.folder(channel))), Vec::new());
        while let Some(object) = self.wait(0, objects.try_next())? {
            names.extend(object.location.filename().map(str::to_owned));
        }
        Ok(names)
    }
}

impl Drop for Bucket {
    /// A task may drop it, and must not wait.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// With the innermost cause, such as a refused connection, which the error's own text leaves out.
fn io_error(error: object_store::Error) -> io::Error {
    let outermost: &dyn std::error::Error = &error;
    let cause = std::iter::successors(Some(outermost), |error| error.source()).last();
    let (text, cause) = (
        error.to_string(),
        cause.map(ToString::to_string).unwrap_or_default(),
    );
    match error {
        object_store::Error::AlreadyExists { .. } => io::Error::new(io::ErrorKind::AlreadyExists, error),
        object_store::Error::NotFound { .. } => io::Error::new(io::ErrorKind::NotFound, error),
        _ if text.contains(&cause) => io::Error::other(text),
        _ => io::Error::other(format!("{text}: {cause}")),
    }
}
