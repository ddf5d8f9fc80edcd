//! The service `ordain.agent.v1.Modules`: messages and records of custom modules.

use std::sync::Arc;

use hoist_futures::hoist_futures;
use services::fold::state::Record;
use services::member::{Member, MessageError};
use services::store::StoreError;
use tonic::{Request, Response, Status};

use super::channels::Channels;
use super::outcomes::message_error;
use crate::api::v1::modules_server::Modules;
use crate::api::v1::{
    GetModuleRecordRequest, ListModuleRecordsRequest, ListModuleRecordsResponse, ModuleRecord,
    SubmitMessageRequest, SubmitMessageResponse,
};
use crate::refusal::failed;

/// Maximum number of records per response.
const PAGE_RECORDS_MAX: usize = 1000;
/// Size limit of a response, well below the 4 MiB that clients accept. A response always has at least one record.
const PAGE_BYTES: usize = 1 << 20;

type RpcResult<T> = Result<Response<T>, Status>;

pub(super) struct Service {
    pub(super) channels: Arc<Channels>,
}

impl Service {
    /// Returns the channel's member if the channel has `module`, so that a mistyped module name is not mistaken for a
    /// module without records.
    fn member_with(&self, channel: &str, module: &str) -> Result<&Member, Status> {
        let member = &self.channels.get(channel)?.member;
        if !member.has_module(module).map_err(failed)? {
            return Err(status(MessageError::NotInSetup(module.to_owned())));
        }
        Ok(member)
    }
}

#[tonic::async_trait]
#[hoist_futures]
impl Modules for Service {
    async fn submit_message(
        &self,
        request: Request<SubmitMessageRequest>,
    ) -> RpcResult<SubmitMessageResponse> {
        let request = request.into_inner();
        let member = &self.channels.get(&request.channel)?.member;
        let code = member.submit_message(&request.module, &request.data).await;
        let code = code
            .map_err(|error| message_error(status(error.clone()), &error))?
            .to_string();
        Ok(Response::new(SubmitMessageResponse { code }))
    }

    async fn get_module_record(&self, request: Request<GetModuleRecordRequest>) -> RpcResult<ModuleRecord> {
        let GetModuleRecordRequest { channel, module, key } = request.into_inner();
        let value = self.member_with(&channel, &module)?.module_record(&module, &key);
        let missing = || Status::not_found(format!("`{module}` has no record '{}'", key.escape_ascii()));
        let value = value.map_err(failed)?.ok_or_else(missing)?.into();
        Ok(Response::new(ModuleRecord { key, value }))
    }

    async fn list_module_records(
        &self,
        request: Request<ListModuleRecordsRequest>,
    ) -> RpcResult<ListModuleRecordsResponse> {
        let request = request.into_inner();
        let member = self.member_with(&request.channel, &request.module)?;
        let records = member.module_records(&request.module, &request.prefix, &request.first);
        let page = records.and_then(|records| page(records, request.limit as usize));
        page.map(Response::new).map_err(failed)
    }
}

fn page(
    records: impl Iterator<Item = Result<Record, StoreError>>,
    limit: usize,
) -> Result<ListModuleRecordsResponse, StoreError> {
    let limit = match limit {
        0 => PAGE_RECORDS_MAX,
        limit => limit.min(PAGE_RECORDS_MAX),
    };
    let (mut page, mut bytes) = (ListModuleRecordsResponse::default(), 0);
    for record in records {
        let (key, value) = record?;
        bytes += key.len() + value.len();
        if page.records.len() == limit || (bytes > PAGE_BYTES && !page.records.is_empty()) {
            page.next = Some(key.into());
            break;
        }
        let (key, value) = (key.into(), value.into());
        page.records.push(ModuleRecord { key, value });
    }
    Ok(page)
}

pub(super) fn status(error: MessageError) -> Status {
    let text = error.to_string();
    match error {
        MessageError::BuiltIn(_) => Status::permission_denied(text),
        MessageError::TooLarge { .. } => Status::invalid_argument(text),
        MessageError::TooMany => Status::resource_exhausted(text),
        MessageError::Open => Status::deadline_exceeded(text),
        MessageError::NotWatched => Status::not_found(text),
        other => failed(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns how many records of these sizes fit in a page, and the first key of the next page.
    fn cut(sizes: &[usize], limit: usize) -> (usize, Option<u8>) {
        let records = (0..=u8::MAX).cycle().zip(sizes);
        let page = page(records.map(|(key, size)| Ok((vec![key], vec![0; *size]))), limit).unwrap();
        (page.records.len(), page.next.map(|key| key[0]))
    }

    #[test]
    fn page_is_bounded_and_returns_the_next_key() {
        assert_eq!(cut(&[1, 1, 1], 3), (3, None));
        assert_eq!(cut(&[1, 1, 1], 2), (2, Some(2)));
        assert_eq!(cut(&[2 * PAGE_BYTES, 1], 0), (1, Some(1)));
        assert_eq!(cut(&[1, PAGE_BYTES], 0), (1, Some(1)));
        for limit in [0, 5000] {
            assert_eq!(cut(&[1; 2000], limit).0, PAGE_RECORDS_MAX);
        }
    }
}
