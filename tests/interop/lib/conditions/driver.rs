//! `driver ROLE CONNECTION-FILE`: follows the channel, or handles each input line as `driver.py` describes.

use std::error::Error;
use std::time::Duration;

use sdk::{Client, Prepared, Start};

async fn next_position(client: &Client, position: &str) -> Result<Option<String>, sdk::Error> {
    let mut transactions = client.follow(Start::after(position)?).await?;
    transactions.next().await?;
    Ok(transactions.position())
}

async fn handle(client: &Client, role: &str, line: String) -> Result<String, Box<dyn Error>> {
    Ok(match role {
        "next" => match next_position(client, &line).await {
            Err(sdk::Error::PositionLost { .. }) => "lost".to_owned(),
            position => position?.ok_or("the stream has ended")?,
        },
        "cursor" => {
            let mut transactions = client.follow(Start::from_cursor(line)?).await?;
            transactions.next().await?;
            transactions.save_cursor()?;
            transactions.position().ok_or("the stream has ended")?
        }
        "prepare" => hex::encode(client.prepare(line).await?.to_bytes()),
        "resubmit" => match client
            .submit_prepared(&Prepared::from_bytes(&hex::decode(line)?)?)
            .await
        {
            Ok(receipt) => format!("ordered {} {}", receipt.block, receipt.index),
            Err(error @ sdk::Error::Refused { .. }) => format!("refused: {error}"),
            Err(error @ sdk::Error::Unknown { .. }) => format!("unknown: {error}"),
            Err(error) => return Err(error.into()),
        },
        _ if line == "abandoned" => {
            match tokio::time::timeout(Duration::from_secs(1), client.submit(line)).await {
                Ok(receipt) => receipt?.tx_id.to_string(),
                Err(_) => "cancelled".to_owned(),
            }
        }
        _ => client.submit(line).await?.tx_id.to_string(),
    })
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().collect();
    let client = Client::open(&arguments[2])?;
    if arguments[1] != "follow" {
        for line in std::io::stdin().lines() {
            println!("{}", handle(&client, &arguments[1], line?).await?);
        }
        return Ok(());
    }
    let mut transactions = client.follow(Start::Oldest).await?.keep_repeats();
    while let Some(transaction) = transactions.next().await? {
        println!("{}", transaction.tx_id);
    }
    Ok(())
}
