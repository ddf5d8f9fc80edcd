//! Submits a signed envelope through admin listeners, as osnadmin does.

use bytes::Bytes;
use node_api::participation::ChannelInfo;
use protos::ChannelId;
use protos::status::Condition;
use sdk::ConnectionFile;
use sdk::participation::{AdminClient, AdminError};

use crate::Failure;
use crate::failure::update_cause;

pub(crate) struct Listeners {
    pub(crate) first: AdminClient,
    /// Used in turn while a node cannot accept the update.
    pub(crate) others: Vec<AdminClient>,
    pub(crate) file: Option<ConnectionFile>,
    pub(crate) channel: ChannelId,
    /// The envelope as its author has signed it.
    pub(crate) envelope: Bytes,
}

impl Listeners {
    /// Returns the node's response, which precedes the commit.
    pub(crate) async fn send(&self, is_bft: bool) -> Result<ChannelInfo, Failure> {
        let mut response = self.first.update(self.envelope.clone()).await;
        for other in &self.others {
            let is_not_taken = matches!(&response, Err(AdminError::Refused { reason, .. })
                if Condition::from_info(update_cause(reason, &self.channel)).is_not_taken());
            if is_not_taken && other.info(&self.channel).await.is_ok() {
                cli::note!("a node cannot accept the update now; using {}", other.url());
                response = other.update(self.envelope.clone()).await;
            }
        }
        if is_bft && response.is_err() {
            cli::note!(
                "the response of one BFT member does not prove the outcome; ordain config submit asks the others too"
            );
        }
        Ok(response?)
    }
}
