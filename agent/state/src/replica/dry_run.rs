//! Dry runs of a message on a replica.

use bytes::Bytes;
use sdk::envelope::EnvelopeSigner;

use super::Replica;
use crate::fold::{Code, Fold};
use crate::store::StoreError;

impl Replica {
    /// Returns the result code that a message would get if it were the only message in the next block, or `None` if the
    /// message cannot currently be signed or applied.
    pub fn dry_run(
        &self,
        fold: &Fold,
        signer: &EnvelopeSigner,
        module: &str,
        data: Bytes,
    ) -> Result<Option<Code>, StoreError> {
        let Ok(envelope) = self.sign(signer, module, data) else {
            return Ok(None);
        };
        let position = self.position.borrow().clone();
        let block = Fold::read(position.height, [envelope.bytes]);
        let folded = fold.fold(&self.store.view()?, &block, &position.config);
        Ok(folded.ok().and_then(|folded| Some(folded.codes.first()?.1)))
    }
}
