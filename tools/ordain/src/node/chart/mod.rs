//! The commands that the Helm chart runs in its own pods (`docs/operating/kubernetes.md`).

mod api;
mod plan;

use std::net::{IpAddr, SocketAddr, TcpListener};
use std::time::{Duration, Instant};

use client::operations::OperationsClient;
use client::status::{NodeAccess, NodeStatus, cluster_status};

use crate::quorum::stop::SmallChannels;
use crate::{Failure, output};
use api::Release;
use plan::{Pod, Step};

/// The port of the nodes' operations listeners, and of the coordinator's readiness probe.
const PORT: u16 = 7054;
/// The backlog of a `TcpListener`.
const BACKLOG: usize = 128;
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The pause between two restarts. Peers reconnect to a restarted node only after a backoff.
const RECONNECT_DELAY: Duration = Duration::from_secs(10);

/// Replace the outdated pods of a Helm release, each only if every channel keeps its quorum.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain node coordinate ordain --pod-ip $POD_IP --small-channels protect")]
pub(super) struct Coordinate {
    /// Name of the release.
    release: String,
    /// Address of the readiness probe, which succeeds while any one pod may be evicted.
    #[arg(long)]
    pod_ip: IpAddr,
    /// Do not replace pods.
    #[arg(long)]
    only_evictions: bool,
    /// How to treat channels that tolerate no failure.
    #[arg(long)]
    small_channels: SmallChannels,
}

impl Coordinate {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let release = Release::new(self.release.clone())?;
        let (mut probe, mut restarting_at, mut logged) = (None, Instant::now(), String::new());
        loop {
            let step = self.step(&release, &mut probe, &mut restarting_at).await;
            let state = step.unwrap_or_else(|failure| {
                probe = None;
                format!("waiting: {failure}")
            });
            if state != logged {
                output::line(&state)?;
                logged = state;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns a line for the log, or the reason to wait. `restarting_at` is the last time at which a pod may have been restarting.
    async fn step(
        &self,
        release: &Release,
        probe: &mut Option<TcpListener>,
        restarting_at: &mut Instant,
    ) -> Result<String, Failure> {
        let mut pods = release.pods().await?;
        for pod in &mut pods {
            pod.is_outdated &= !self.only_evictions;
        }
        if pods.iter().any(|pod| !pod.is_ready) {
            *restarting_at = Instant::now();
        } else if restarting_at.elapsed() < RECONNECT_DELAY {
            return Err(Failure::new(
                "clients may still be reconnecting to a restarted pod",
            ));
        }
        match plan::next_step(&pods, &reports(&pods).await?, self.small_channels) {
            Step::Wait(reason) => Err(Failure::new(reason)),
            Step::Replace(pod) => {
                *probe = None;
                // Collecting the reports takes time, during which a pod may have been evicted.
                if !release
                    .pods()
                    .await?
                    .iter()
                    .map(|pod| &pod.host)
                    .eq(pods.iter().map(|pod| &pod.host))
                {
                    return Err(Failure::new("a pod has just started or stopped"));
                }
                release.delete(pod).await?;
                *restarting_at = Instant::now();
                Ok(format!("replacing {}", pod.name))
            }
            Step::AllowEviction => {
                let listener = probe
                    .take()
                    .map_or_else(|| TcpListener::bind((self.pod_ip, PORT)), Ok)?;
                listener.set_nonblocking(true)?;
                // The kubelet's connections would fill the backlog.
                listener
                    .incoming()
                    .take(BACKLOG)
                    .map_while(Result::ok)
                    .for_each(drop);
                *probe = Some(listener);
                Ok("any one pod can stop".to_owned())
            }
        }
    }
}

/// Fail if a channel needs the pods that a Helm upgrade or rollback would remove, and keep the other pods running.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain node prepare-upgrade ordain --nodes 3 --running 3")]
pub(super) struct PrepareUpgrade {
    /// Name of the release.
    release: String,
    /// Number of nodes after the upgrade.
    #[arg(long)]
    nodes: usize,
    /// Number of nodes that keep running, which is 0 during maintenance.
    #[arg(long)]
    running: usize,
}

impl PrepareUpgrade {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let release = Release::new(self.release)?;
        let pods = release.pods().await?;
        let removed = pods.get(self.nodes..).unwrap_or_default();
        if let Some(reason) = plan::removal_obstacle(removed, &reports(&pods).await?) {
            let failure = Failure::new(format!("cannot lower nodes to {}: {reason}", self.nodes));
            return Err(
                failure.hint("remove the node from its channels first: ordain config remove-consenter")
            );
        }
        // No StatefulSet will own these pods, so nothing would stop them.
        let shared = release.shared_pods().await?;
        if let Some((name, _)) = shared.iter().find(|(_, ordinal)| *ordinal >= self.running) {
            let failure = Failure::new(format!(
                "cannot stop {name}: an earlier chart has created this pod"
            ));
            return Err(failure.hint("complete the upgrade before you lower nodes or set maintenance"));
        }
        release.detach_shared_pods().await
    }
}

async fn reports(pods: &[Pod]) -> Result<Vec<NodeStatus>, Failure> {
    let client = |host: &String| -> Result<_, Failure> {
        let address = SocketAddr::new(host.parse()?, PORT).to_string().parse()?;
        Ok(OperationsClient::new(&address, None)?)
    };
    let mut nodes = Vec::new();
    for pod in pods {
        nodes.push(NodeAccess {
            name: pod.name.clone(),
            operations: pod.host.as_ref().map(client).transpose()?,
            admin: None,
        });
    }
    Ok(cluster_status(&nodes).await.nodes)
}
