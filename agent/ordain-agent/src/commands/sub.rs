//! `ordain-agent payment sub`

use cli::Failure;
use serde_json::json;

use super::keys::KeyArg;
use super::receipts::Receipts;
use super::waiting::{CommandWaiter, Limit, Subject};
use super::{Agent, arguments, payment_channels};
use crate::api::v1::{OpenSubChannelRequest, SubChannelRequest};

const OUTCOME_HINT: &str = "the operation will still complete as soon as possible; run ordain-agent payment list to see the sub-channels";

/// Move part of a payment channel's balance into a sub-channel, whose payments do not block other payments.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  SUB=$(ordain-agent payment sub open south eur --own 1000 --key game-1)
  ordain-agent payment send south 250 --sub $SUB
  ordain-agent payment sub settle south $SUB")]
pub(super) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Open a sub-channel, and print its id.
    #[command(after_long_help = "Example:
  ordain-agent payment sub open south eur --own 1000 --theirs 500")]
    Open {
        /// Payment channel: partner, id or id prefix.
        with: String,
        /// Name of the asset.
        asset: String,
        /// Amount to take from this agent's balance.
        #[arg(long, value_name = "AMOUNT", value_parser = arguments::amount)]
        own: u64,
        /// Amount to take from the partner's balance.
        #[arg(long, value_name = "AMOUNT", default_value_t = 0, value_parser = arguments::amount)]
        theirs: u64,
        #[command(flatten)]
        key: KeyArg,
        #[command(flatten)]
        limit: Limit,
    },
    /// Close a sub-channel, and return its balances to the payment channel.
    #[command(after_long_help = "Example:
  ordain-agent payment sub settle south 4f09c2d1")]
    Settle {
        /// Payment channel: partner, id or id prefix.
        with: String,
        /// Id or id prefix of the sub-channel, as shown by `payment list`.
        sub: String,
        #[command(flatten)]
        limit: Limit,
    },
}

impl Args {
    pub(super) fn limit(&self) -> Limit {
        let (Action::Open { limit, .. } | Action::Settle { limit, .. }) = self.action;
        limit
    }

    pub(super) fn may_repeat(&self) -> Result<bool, Failure> {
        match &self.action {
            Action::Open { key, .. } => key.may_repeat(),
            Action::Settle { .. } => Ok(false),
        }
    }

    pub(super) async fn run(self, api: &mut Agent, channel: String) -> Result<(), Failure> {
        match self.action {
            Action::Open {
                with,
                asset,
                own,
                theirs,
                key,
                limit,
            } => {
                // The agent selects the payment channel, because the first command's may be closed by now.
                let found = payment_channels::find(api, &channel, &with, limit).await;
                let subject = Subject::Channel(found.map_or_default(|found| found.id));
                let (mut waiting, key) = (CommandWaiter::new(api, &channel, subject, limit), key.into_name());
                let request = OpenSubChannelRequest {
                    channel,
                    id: with,
                    asset,
                    own,
                    theirs,
                    key: key.clone(),
                };
                let opened = waiting.keyed(api.open_sub_channel(request), &key).await?;
                Receipts::default().print_id(&opened.into_inner().sub)
            }
            Action::Settle { with, sub, limit } => {
                let found = payment_channels::find(api, &channel, &with, limit).await?;
                let mut waiting =
                    CommandWaiter::new(api, &channel, Subject::Channel(found.id.clone()), limit);
                waiting.until_possible("the sub-channel was not settled").await?;
                let request = SubChannelRequest {
                    channel,
                    sub: crate::lookup::sub_channel(&found, &sub)?,
                    id: found.id,
                };
                let settled = json!({"id": request.sub});
                let settling = api.settle_sub_channel(request);
                waiting.work(settling, OUTCOME_HINT).await?;
                Receipts::default().print("settled", settled)
            }
        }
    }
}
