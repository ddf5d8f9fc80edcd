//! Asks other orderers whether a channel's newest config lists this node. The result only decides whether to fetch
//! blocks; the follower verifies each of them.

use std::collections::HashMap;
use std::sync::Arc;

use configtx::Bundle;
use configtx::block_verify::{verify_content, verify_later_config};
use futures::future::join_all;
use parking_lot::Mutex;
use protos::wire::common::Status;
use protos::{BlockNumber, Height};

use crate::cluster::catchup::endpoints::{Endpoint, endpoint_of, endpoints};
use crate::cluster::catchup::link::{Link, with_timeout};
use crate::cluster::catchup::plan::SourceError;
use crate::multichannel::NodeContext;
use crate::multichannel::membership::ConfiguredRole;

/// What other orderers have beyond this node's ledger, in ascending order of precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Finding {
    /// Responses are missing.
    Unknown,
    /// No further blocks.
    Nothing,
    /// Blocks that do not make this node a consenter.
    NotListed,
    /// A config that lists this node.
    Listed,
}

pub(super) struct Probe {
    pub(super) node: Arc<NodeContext>,
    /// The config and height of this node's ledger.
    pub(super) config: Arc<Bundle>,
    pub(super) height: Height,
    /// The config block of each address that is known not to list this node.
    pub(super) unlisted: Mutex<HashMap<String, BlockNumber>>,
}

impl Probe {
    /// Returns [`Finding::Nothing`] only if all other consenters of the system channel have responded.
    pub(super) async fn run(&self) -> Finding {
        let Some(puller) = self.node.cluster.puller() else {
            return Finding::Unknown;
        };
        let link = |source| {
            Link::new(Arc::clone(&puller), source, self.config.channel_id().clone()).under(&self.config)
        };
        let links: Vec<_> = puller.sources(&self.config).into_iter().map(link).collect();
        let findings = join_all(links.iter().map(|link| self.ask(link))).await;
        if let Some(ahead) = findings.iter().max().filter(|found| **found > Finding::Nothing) {
            return *ahead;
        }
        let Some(system) = self.node.system.config.load_full() else {
            return Finding::Unknown;
        };
        let count_responses = |among: Vec<Endpoint>| {
            let responded = links
                .iter()
                .zip(&findings)
                .filter(|(_, found)| **found == Finding::Nothing);
            responded
                .filter(|(link, _)| among.iter().any(|one| one.address == link.endpoint().address))
                .count()
        };
        let members = puller.members(&system);
        let own = usize::from(self.lists_this_node(&system));
        let consenters = members
            .iter()
            .filter_map(|member| endpoint_of(member, &system))
            .collect();
        // Fabric serves no blocks on a separate cluster listener.
        let others = count_responses(consenters).max(count_responses(endpoints(&system)));
        let have_all_responded = own + others >= members.len();
        if have_all_responded {
            Finding::Nothing
        } else {
            Finding::Unknown
        }
    }

    async fn ask(&self, link: &Link) -> Finding {
        match with_timeout(link.pull_timeout(), self.compare(link)).await {
            Ok(finding) => finding,
            Err(SourceError::Forbidden) => Finding::NotListed,
            Err(_) => {
                link.reset();
                Finding::Unknown
            }
        }
    }

    async fn compare(&self, link: &Link) -> Result<Finding, SourceError> {
        let newest = match link.newest().await {
            Ok(newest) if newest.height() > self.height => newest,
            Ok(_) | Err(SourceError::NotFound) => return Ok(Finding::Nothing),
            Err(SourceError::Status(status)) if status == Status::ServiceUnavailable.as_str_name() => {
                return Ok(Finding::Nothing);
            }
            Err(error) => return Err(error),
        };
        let number = newest.last_config().map_err(SourceError::bad_block)?;
        let address = link.endpoint().address.to_string();
        if number < self.height.next_number() || self.unlisted.lock().get(&address) == Some(&number) {
            return Ok(Finding::NotListed);
        }
        if self.lists_this_node(&self.fetch_config(link, number).await?) {
            return Ok(Finding::Listed);
        }
        self.unlisted.lock().insert(address, number);
        Ok(Finding::NotListed)
    }

    async fn fetch_config(&self, link: &Link, number: BlockNumber) -> Result<Bundle, SourceError> {
        let block = link
            .block(number)
            .await?
            .decode()
            .map_err(SourceError::bad_block)?;
        verify_content(&block).map_err(SourceError::bad_block)?;
        // The orderer organisations may have changed since this node's last block.
        let system = self.node.system.config.load_full();
        if system.is_none_or(|system| verify_later_config(&block, &system).is_err()) {
            verify_later_config(&block, &self.config).map_err(SourceError::bad_block)?;
        }
        supervisor::block_in_place(|| Bundle::from_block(&block)).map_err(SourceError::bad_block)
    }

    fn lists_this_node(&self, config: &Bundle) -> bool {
        matches!(self.node.role(config), Ok(ConfiguredRole::Consenter(_)))
    }
}
