//! Submits a transaction, and reads the channel until the transaction appears.

use std::error::Error;
use std::path::Path;

use sdk::{Client, Receipt, Start};

pub async fn run(connection: &Path) -> Result<Receipt, Box<dyn Error>> {
    let client = Client::open(connection)?;
    let receipt = client.submit("hello").await?;
    let mut transactions = client.follow(Start::Oldest).await?;
    while let Some(transaction) = transactions.next().await? {
        println!("block {}: {:?}", transaction.block, transaction.data);
        if transaction.tx_id == receipt.tx_id {
            break;
        }
    }
    Ok(receipt)
}
