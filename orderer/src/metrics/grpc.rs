//! Metrics of this node's gRPC methods.

use std::sync::Arc;

pub use ::metrics::grpc::{Call, Method, OpenConnection};
use ::metrics::{Registry, grpc};

/// The `grpc_comm_*` and `grpc_server_*` metrics.
pub struct Grpc {
    families: grpc::Families,
    /// `orderer.AtomicBroadcast/Broadcast`.
    pub broadcast: Arc<Method>,
    /// `orderer.AtomicBroadcast/Deliver`.
    pub deliver: Arc<Method>,
    /// `orderer.Cluster/Step`.
    pub step: Arc<Method>,
    /// `orderer.ClusterNodeService/Step`.
    pub node_step: Arc<Method>,
    /// `grpc.health.v1.Health/Check`, the only unary method.
    pub health_check: Arc<Method>,
}

impl Grpc {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let families = grpc::Families::new(registry);
        Self {
            broadcast: families.stream("orderer_AtomicBroadcast", "Broadcast"),
            deliver: families.stream("orderer_AtomicBroadcast", "Deliver"),
            step: families.stream("orderer_Cluster", "Step"),
            node_step: families.stream("orderer_ClusterNodeService", "Step"),
            health_check: families.unary("grpc_health_v1_Health", "Check"),
            families,
        }
    }

    /// Counts a connection until the result is dropped.
    pub fn connected(&self) -> OpenConnection {
        self.families.connected()
    }
}
