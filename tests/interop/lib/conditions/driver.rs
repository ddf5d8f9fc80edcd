//! `driver submit|follow CONNECTION-FILE`: submits each input line, or follows the channel, and prints the IDs.

use std::error::Error;

use sdk::{Client, Start};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let client = Client::open(&arguments[2])?;
    if arguments[1] == "submit" {
        for line in std::io::stdin().lines() {
            println!("{}", client.submit(line?).await?.tx_id);
        }
        return Ok(());
    }
    let mut transactions = client.follow(Start::Oldest).await?;
    while let Some(transaction) = transactions.next().await? {
        println!("{}", transaction.tx_id);
    }
    Ok(())
}
