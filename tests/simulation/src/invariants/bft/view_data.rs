//! Every honest leader at the same height accepts every honest member's view data, even if either has restarted or
//! fetched blocks.
//!
//! Source: `docs/spec/bft.md` §3.8.

use consensus::bft::core::evidence::{ViewDataVerdict, validate_view_data};
use consensus::bft::options::BftConfig;
use consensus::bft::proposal::Decision;
use consensus::support::Keys;
use protos::ConsenterId;
use protos::wire::smartbftprotos::{SignedViewData, ViewData};

use crate::invariants::Violation;

/// An honest member that might lead.
pub struct Leader<'a> {
    pub node: usize,
    /// The member's last decision, as it would be rebuilt from its ledger.
    pub own: &'a Decision,
    pub config: &'a BftConfig,
    pub keys: &'a dyn Keys,
}

impl Leader<'_> {
    /// Validates the view data of an honest member at the same height.
    pub fn accepts(
        &self,
        signed: &SignedViewData,
        data: &ViewData,
        sender: ConsenterId,
    ) -> Result<(), Violation> {
        let Self {
            node,
            own,
            config,
            keys,
        } = self;
        match validate_view_data(signed, sender, data.next_view, own, config, *keys) {
            ViewDataVerdict::Counts(_) => Ok(()),
            ViewDataVerdict::Refused(reason) => Err(format!(
                "view_data: node {node} rejects the view data of member {sender} for view {}: {reason}",
                data.next_view
            )),
            ViewDataVerdict::NextDecision(_) => Err(format!(
                "view_data: node {node} mistakes the last decision of member {sender}, which equals its own, \
                 for the next decision"
            )),
        }
    }
}
