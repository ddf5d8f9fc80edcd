//! Finds the block at which a date begins.

use cli::Failure;
use client::timeline::{Boundary, Date, Timeline};

use crate::app::App;
use crate::refusal::Refusal;
use crate::source::SourceError;

/// Returns the first block whose time is not before `date`.
pub(super) async fn first_block(app: &App, date: &Date, height: u64) -> Result<u64, Refusal> {
    let read = |number| async move {
        match app.source.block(number).await {
            Err(SourceError::Missing { .. }) => Ok(None),
            block => block.map(Some).map_err(Failure::new),
        }
    };
    let (genesis, newest) = (app.block(0).await?, app.block(height.saturating_sub(1)).await?);
    app.source.confirm(&genesis).await.map_err(Refusal::unreadable)?;
    let current = app.source.verified_config_block().await;
    let timeline = Timeline::open(read, &genesis, &newest).await;
    let timeline = timeline.map_err(Refusal::unreadable)?;
    if let Some(current) = current.map_err(Refusal::unreadable)? {
        timeline.require_config(&current).map_err(Refusal::unreadable)?;
    }
    match timeline.find(date.start).await.map_err(Refusal::unreadable)? {
        Boundary::Before(number) if number < height => Ok(number),
        Boundary::Before(_) => Err(Refusal::not_found(
            format!("no block was ordered since {date}"),
            "enter an earlier date; a date without an offset is in UTC",
        )),
        Boundary::Uncertain { first, last } => Err(Refusal::not_found(
            format!(
                "{date} lies within blocks {first} to {last}, whose times are unknown, ahead or out of order, or which are pruned"
            ),
            "enter a block number",
        )),
    }
}
