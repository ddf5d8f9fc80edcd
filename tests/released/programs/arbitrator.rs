//! Starts a member with a custom resolver and custom logs, opens a payment channel, closes it unilaterally, and
//! tracks the settlement of its funds.

use std::error::Error;
use std::path::Path;

use futures::StreamExt as _;
use services::arbitrator::{CloseEvent, Extensions};
use services::member::{Member, MemberError, MemberOptions, MemberSettings, Opening};
use services::modules::Rules;

use crate::log::Files;
use crate::resolver::Receipts;

pub async fn start(settings: MemberSettings, rules: Rules, folder: &Path) -> Result<Member, MemberError> {
    let extensions = Extensions::default()
        .with_resolvers(Receipts(folder.to_owned()))
        .with_logs(Files(folder.to_owned()));
    let options = MemberOptions::default().with_arbitrator(extensions);
    Member::start_with(settings, rules, options).await
}

pub async fn run(member: &Member, opening: Opening) -> Result<Vec<CloseEvent>, Box<dyn Error>> {
    let id = member.payments().open(opening).await?;
    let events = member.arbitrator().subscribe_channel_events(&id)?;
    member.arbitrator().force_close_contract(id).await?;
    Ok(events.inspect(|event| println!("{event}")).collect().await)
}
