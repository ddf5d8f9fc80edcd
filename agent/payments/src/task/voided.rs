//! The leader's records of voided states. The partner can register a voided state, and its requests stay open after the
//! void, so a payout needs these records to decide them.
//!
//! | key | record |
//! |---|---|
//! | `voided/{id}{sub}` | the last voided state, with its requests |
//! | `changed/{id}{sub}` | the version of a sub-channel's newest complete state that is not void |
//!
//! A stored payment channel can lack both, so a missing record proves nothing.

use prost::Message as _;

use super::ChannelTask;
use crate::wire::payments::Half;
use state::fold::{Writes, key};
use state::modules::settlement::states::Id;
use state::store::StoreError;
use state::wire::settlement::Part;

const VOIDED: &[u8] = b"voided/";
const CHANGED: &[u8] = b"changed/";

impl ChannelTask {
    /// Records that a state has become complete. It is void if it replaces a `refused` state.
    pub(super) fn note_complete(&self, sub: Option<&Id>, refused: Option<&Half>, writes: &mut Writes) {
        if let Some(refused) = refused {
            writes.insert(self.void_key(VOIDED, sub), Some(refused.encode_to_vec()));
        } else if sub.is_some() && self.pair.record().part() == Part::Leader {
            let version = self.pair.version(sub);
            writes.insert(self.void_key(CHANGED, sub), Some(version.encode_to_vec()));
        }
    }

    pub(super) fn last_voided(&self, sub: Option<&Id>) -> Result<Option<Half>, StoreError> {
        self.payments.0.store.read(&self.void_key(VOIDED, sub))
    }

    /// Returns a version up to which no state of a sub-channel contains an open request. The first state that is not
    /// void decides the requests of all voided states.
    pub(super) fn decided_until(&self, sub: &Id) -> Result<u64, StoreError> {
        let changed = self.payments.0.store.read(&self.void_key(CHANGED, Some(sub)))?;
        Ok(changed.unwrap_or(0))
    }

    /// Returns the keys of both records of the payment channel or a sub-channel.
    pub(super) fn void_keys(&self, sub: Option<&Id>) -> [Vec<u8>; 2] {
        [VOIDED, CHANGED].map(|area| self.void_key(area, sub))
    }

    fn void_key(&self, area: &[u8], sub: Option<&Id>) -> Vec<u8> {
        key(&[area, &self.id, sub.map_or(&[], |sub| sub)])
    }
}
