//! The service `ordain.agent.v1.Freshness`.

use std::sync::Arc;

use hoist_futures::hoist_futures;
use services::replica::gate::Closed;
use tonic::{Request, Response, Status};

use super::channels::Channels;
use crate::api::v1::freshness_server::Freshness;
use crate::api::v1::{ListStaleChannelsRequest, ListStaleChannelsResponse, StaleChannel};

pub(super) struct Service(pub(super) Arc<Channels>);

#[tonic::async_trait]
#[hoist_futures]
impl Freshness for Service {
    async fn list_stale_channels(
        &self,
        _request: Request<ListStaleChannelsRequest>,
    ) -> Result<Response<ListStaleChannelsResponse>, Status> {
        let stale = self.0.running().filter_map(|(name, channel)| {
            let closed = channel.member.payments().gate_closed()?;
            Some(StaleChannel {
                channel: name.clone(),
                reason: closed.to_string(),
                is_confirming: closed == Closed::Unconfirmed,
            })
        });
        let channels = stale.collect();
        Ok(Response::new(ListStaleChannelsResponse { channels }))
    }
}
