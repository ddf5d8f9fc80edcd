//! Finds out whether SUCCESS means that an envelope is committed. Fabric's orderers ignore the acknowledgement level.

use std::time::Duration;

use configtx::bft::faulty_max;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use sdk::connection::{Connection, Target};
use tokio::time::{Instant, timeout_at};
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

/// The evidence that an envelope has reached the requested level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Confirmation {
    /// The response suffices.
    Response,
    /// A node may respond before the commit, so the envelope must be found in a block.
    Block,
    /// Too few nodes have responded. This many have, and they all run Ordain.
    Undecided { ordain_nodes: usize },
}

/// A node that receives the envelopes.
#[derive(Clone)]
pub(super) enum Recipient {
    /// The only one, with the connection of its stream.
    Connected(Connection),
    /// A member of a BFT group.
    Member(Target),
}

impl Confirmation {
    /// Asks the nodes for a service that only Ordain has. It does not wait for the last f members of a BFT group, because
    /// a quorum then includes a correct Ordain node.
    pub(super) async fn for_commit(nodes: &[Recipient], timeout: Duration) -> Self {
        let deadline = Instant::now() + timeout;
        let mut responses: FuturesUnordered<_> = nodes.iter().map(Recipient::confirmation).collect();
        let mut ordain_nodes = 0;
        while ordain_nodes < nodes.len() - faulty_max(nodes.len()) {
            match timeout_at(deadline, responses.next()).await {
                Ok(Some(Self::Response)) => ordain_nodes += 1,
                Ok(Some(Self::Block)) => return Self::Block,
                Ok(Some(Self::Undecided { .. })) => {}
                Ok(None) | Err(_) => return Self::Undecided { ordain_nodes },
            }
        }
        Self::Response
    }
}

impl Recipient {
    async fn confirmation(&self) -> Confirmation {
        let undecided = Confirmation::Undecided { ordain_nodes: 0 };
        let channel = match self {
            Self::Connected(connection) => connection.channel(),
            Self::Member(target) => match target.connect().await {
                Ok(connection) => connection.channel(),
                Err(_) => return undecided,
            },
        };
        let service = node_api::statement::SERVICE.to_owned();
        let response = HealthClient::new(channel)
            .check(HealthCheckRequest { service })
            .await;
        match response.map_err(|status| status.code()) {
            Ok(_) => Confirmation::Response,
            // A proxy may also deny the health service.
            Err(Code::Unimplemented | Code::NotFound | Code::PermissionDenied | Code::Unauthenticated) => {
                Confirmation::Block
            }
            Err(_) => undecided,
        }
    }
}
