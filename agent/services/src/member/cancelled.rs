//! Prevents the retry of a cancelled order from paying twice.
//!
//! An orderer that rejected an order can still submit it until another order consumes its number. The agent therefore
//! remembers each cancelled order. If its number is consumed unexpectedly, the next order for that module fails once.

use super::{Member, MemberError};
use state::fold::{Code, Writes};
use state::store::StoreError;

/// Returns the key of the record that holds a cancelled order's module.
fn record(id: &str) -> Vec<u8> {
    format!("cancelled/{id}").into()
}

impl Member {
    pub(super) async fn note_cancelled(&self, id: &str, module: String) -> Result<(), StoreError> {
        self.0
            .store
            .write(Writes::from([(record(id), Some(module.into_bytes()))]))
            .await
    }

    /// Runs `sending`, which returns the final result of the order `{prefix}{number}`.
    pub(super) async fn unless_repeated(
        &self,
        (prefix, number): (&str, u64),
        module: &str,
        sending: impl Future<Output = Result<Code, MemberError>>,
    ) -> Result<Code, MemberError> {
        self.check_cancelled(prefix, number, module).await?;
        let (code, rival) = (sending.await?, record(&format!("{prefix}{number}")));
        if code == Code::OldNumber {
            self.check_cancelled(prefix, number.saturating_add(1), module)
                .await?;
        } else if matches!(self.0.store.get(&rival), Ok(Some(_))) {
            let _ = self.0.store.write(Writes::from([(rival, None)])).await; // at worst, the next order fails once
        }
        Ok(code)
    }

    async fn check_cancelled(&self, prefix: &str, next: u64, module: &str) -> Result<(), MemberError> {
        let prefix = record(prefix);
        for (key, value) in self.0.store.scan_prefix(&prefix)? {
            let number = String::from_utf8_lossy(&key[prefix.len()..]).parse::<u64>();
            if value == module.as_bytes() && number.is_ok_and(|number| number < next) {
                self.0.store.write(Writes::from([(key, None)])).await?;
                let reason = "this attempt had no effect, but an orderer may have submitted a cancelled earlier attempt";
                return Err(MemberError::Open(reason.to_owned()));
            }
        }
        Ok(())
    }
}
