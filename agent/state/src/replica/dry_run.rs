//! Tries a message on a replica without sending it.

use bytes::Bytes;
use sdk::envelope::EnvelopeSigner;

use super::Replica;
use crate::fold::{Code, Fold};
use crate::store::StoreError;

impl Replica {
    /// The code that a message would get alone in the next block. None: it cannot be signed or folded at the moment.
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
