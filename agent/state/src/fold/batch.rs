//! Applies the items of a batch as if each were a message of its own.

use bytes::Bytes;

use super::{BlockCtx, Code, FoldError, Message, Modules, Observer, Run, Verdicts};
use crate::account::{Account, Claim};
use crate::modules::{asset, batch};
use crate::wire::asset::{Item, Order};

/// Stands for the signature of the batch, which covers the item.
const COVERED: [u8; 64] = [0; 64];

impl Run<'_> {
    /// Returns the code of the whole batch, which is OK even if items are rejected. `observe` gets the items' codes.
    pub(super) fn apply_batch(
        &mut self,
        modules: &Modules,
        (tx_index, message): (usize, &Message),
        order: &Order,
        block: &BlockCtx<'_>,
        observe: &mut Observer<'_>,
    ) -> Result<Code, FoldError> {
        let (account, batch) =
            match self.step(asset::NAME, |state| batch::admit(state, order, message, block))? {
                Ok(admitted) => admitted,
                Err(code) => return Ok(code),
            };
        // All items share one copy, so that the envelope's signature is verified at most once.
        let mut single = message.clone();
        for (item, number) in batch.items.iter().zip(batch.number..) {
            let covered = self.unpack(item, account, block, &mut single)?;
            let checked = [&covered; 2];
            let code = match modules.get(single.module.as_str()) {
                Some(module) => self.apply(&**module, tx_index, &single, &BlockCtx { checked, ..*block })?,
                None => Code::Unknown,
            };
            self.step(asset::NAME, |state| {
                asset::set_next_order(state, account, number + 1);
            })?;
            observe(&single, code, &self.folded.writes);
        }
        Ok(Code::Ok)
    }

    /// Turns `single` into the item's message, and returns the signature that counts as valid in it.
    fn unpack(
        &mut self,
        item: &Item,
        account: Account,
        block: &BlockCtx<'_>,
        single: &mut Message,
    ) -> Result<Verdicts, FoldError> {
        let number = self.step(asset::NAME, |state| item.next_number(state, account))?;
        let mut claim = None;
        let cover = |purpose, body: Bytes| {
            claim = Claim::new(purpose, &block.channel, account, &body, &COVERED);
            Order {
                account: account.to_bytes(),
                body,
                signature: Bytes::from_static(&COVERED),
            }
        };
        // The `asset` module rejects an empty message.
        let (module, data) = item
            .to_message(number, cover)
            .unwrap_or((asset::NAME, Bytes::new()));
        module.clone_into(&mut single.module);
        (single.data, single.item) = (data, Some((account, item.key.clone())));
        Ok(claim.into_iter().map(|claim| (claim, true)).collect())
    }
}
