//! Orders each file NAME.data of a directory exactly once, in the order of the names. Safe to kill and to run again.
//! The result is in NAME.receipt or NAME.refused.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::SystemTime;

use sdk::{Client, Error, Prepared};

/// Creates a file atomically. If another process was faster, its file is kept.
fn create(path: &Path, content: &[u8]) -> io::Result<()> {
    let now = SystemTime::UNIX_EPOCH.elapsed().map_err(io::Error::other)?;
    let temporary = path.with_extension(format!("{}.tmp", now.as_nanos()));
    let mut file = File::create_new(&temporary)?;
    file.write_all(content)?;
    file.sync_all()?;
    match fs::hard_link(&temporary, path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => fs::remove_file(temporary),
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let usage = "usage: outbox CONNECTION-FILE DIRECTORY";
    let client = Client::open(arguments.next().ok_or(usage)?)?;
    let outbox = arguments.next().ok_or(usage)?;

    let entries = fs::read_dir(&outbox)?.map(|entry| Ok(entry?.path()));
    let mut rows = entries.collect::<io::Result<Vec<_>>>()?;
    rows.retain(|row| row.extension() == Some("data".as_ref()));
    rows.retain(|row| !row.with_extension("receipt").exists() && !row.with_extension("refused").exists());
    rows.sort();
    for row in rows {
        let saved = row.with_extension("tx");
        if !saved.exists() {
            create(&saved, &client.prepare(fs::read(&row)?).await?.to_bytes())?;
        }
        // Only a transaction that survives a power failure may be submitted.
        sdk::atomic_file::sync_parent(&saved)?;
        let prepared = Prepared::from_bytes(&fs::read(saved)?)?;
        let (extension, result) = match client.submit_prepared(&prepared).await {
            Ok(receipt) => ("receipt", format!("{} {}\n", receipt.block, receipt.index)),
            Err(refusal @ Error::Refused { .. }) => ("refused", format!("{refusal}\n")),
            // The row may still be ordered, so later rows must wait.
            Err(error) => return Err(error.into()),
        };
        create(&row.with_extension(extension), result.as_bytes())?;
    }
    Ok(())
}
