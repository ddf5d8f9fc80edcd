//! A custom resolver that writes an accounting file after a dispute is paid out.

use std::path::PathBuf;

use services::arbitrator::{
    ChannelStatus, ContractResolver, DisputedChannel, LogError, ResolverError, ResolverFactory, ResolverKit,
    async_trait,
};
use services::modules::settlement::states::Id;
use services::store::StoreError;
use services::watch::Ct;

/// Holds the directory that contains the files.
pub struct Receipts(pub PathBuf);

struct Receipt {
    id: Id,
    file: PathBuf,
    kit: ResolverKit,
}

impl Receipts {
    fn receipt(&self, id: Id, kit: ResolverKit) -> Box<dyn ContractResolver> {
        let file = self.0.join(format!("{id:x}.receipt"));
        Box::new(Receipt { id, file, kit })
    }
}

impl ResolverFactory for Receipts {
    fn name(&self) -> &'static str {
        "receipts"
    }

    fn resolvers(&self, dispute: &DisputedChannel<'_>, kit: &ResolverKit) -> Vec<Box<dyn ContractResolver>> {
        vec![self.receipt(dispute.id.clone(), kit.clone())]
    }

    fn decode(&self, bytes: &[u8], kit: ResolverKit) -> Result<Box<dyn ContractResolver>, LogError> {
        Ok(self.receipt(Id::copy_from_slice(bytes), kit))
    }
}

#[async_trait]
impl ContractResolver for Receipt {
    fn resolver_key(&self) -> Vec<u8> {
        b"receipt".to_vec()
    }

    fn is_resolved(&self) -> bool {
        self.file.exists()
    }

    fn encode(&self) -> Vec<u8> {
        self.id.to_vec()
    }

    async fn resolve(&mut self, ct: Ct) -> Result<Option<Box<dyn ContractResolver>>, ResolverError> {
        loop {
            let alarm = self.kit.clock.listen(&self.id, None);
            if self.kit.state.standing(&self.id)? == ChannelStatus::Over {
                break;
            }
            let event = ct.run_until_cancelled(alarm.ring(None, Vec::new()));
            event.await.ok_or(ResolverError::Cancelled)?;
        }
        std::fs::write(&self.file, "paid out\n").map_err(|error| StoreError {
            path: self.file.clone(),
            reason: error.to_string(),
        })?;
        Ok(None)
    }
}
