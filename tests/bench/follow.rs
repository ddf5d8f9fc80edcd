//! Reads the first transactions of a channel with the SDK's `follow`, for the benchmark of readers.

use sdk::{Client, Start};

const USAGE: &str = "usage: follow CONNECTION-FILE COUNT [keep-repeats]";

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args().skip(1);
    let client = Client::open(&arguments.next().ok_or(USAGE)?)?;
    let count: u64 = arguments.next().ok_or(USAGE)?.parse()?;
    let mut transactions = client.follow(Start::Oldest).await?;
    if arguments.next().is_some() {
        transactions = transactions.keep_repeats();
    }
    for _ in 0..count {
        transactions.next().await?.ok_or("the channel ended early")?;
    }
    Ok(())
}
