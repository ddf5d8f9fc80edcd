//! The service `ordain.agent.v1.Snapshots`.

use std::sync::Arc;

use futures::stream::BoxStream;
use hoist_futures::hoist_futures;
use tonic::{Request, Response, Status};

use super::channels::Channels;
use super::streams;
use crate::api::v1::snapshots_server::Snapshots;
use crate::api::v1::{ChannelRequest, ReadRecordsResponse};
use crate::refusal::failed;

pub(super) struct Service {
    pub(super) channels: Arc<Channels>,
}

#[tonic::async_trait]
#[hoist_futures]
impl Snapshots for Service {
    type ReadStateStream = BoxStream<'static, Result<ReadRecordsResponse, Status>>;

    async fn read_state(
        &self,
        request: Request<ChannelRequest>,
    ) -> Result<Response<Self::ReadStateStream>, Status> {
        let member = &self.channels.get(&request.get_ref().channel)?.member;
        Ok(Response::new(streams::records(
            member.state_view().map_err(failed)?,
        )))
    }
}
