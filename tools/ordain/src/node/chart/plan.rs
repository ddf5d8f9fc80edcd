//! Chooses the coordinator's next step. A pure function of the pods and of their nodes' reports.

use client::status::NodeStatus;

use crate::quorum::stop::{SmallChannels, membership, obstacles};

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Pod {
    pub(super) name: String,
    /// The resource version.
    pub(super) version: String,
    /// The IP address, if the node is running and the pod is not being deleted.
    pub(super) host: Option<String>,
    pub(super) is_ready: bool,
    /// Whether the pod was created from an earlier template.
    pub(super) is_outdated: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step<'a> {
    Replace(&'a Pod),
    Wait(String),
    AllowEviction,
}

pub(super) fn next_step<'a>(pods: &'a [Pod], nodes: &[NodeStatus], small: SmallChannels) -> Step<'a> {
    if pods.is_empty() {
        return Step::Wait("the StatefulSets are missing or have no replicas".to_owned());
    }
    let obstacle = |pod| first_obstacle(std::slice::from_ref(pod), nodes, small);
    // While a pod is not ready, only such pods are replaced: a faulty template must not spread to the working ones.
    let unready = pods.iter().find(|pod| !pod.is_ready);
    let mut due = pods
        .iter()
        .filter(|pod| pod.is_outdated && (unready.is_none() || !pod.is_ready));
    if let Some(pod) = due.rfind(|pod| obstacle(*pod).is_none()) {
        return Step::Replace(pod);
    }
    let reason = unready.map(|pod| format!("{} is not ready", pod.name));
    reason
        .or_else(|| pods.iter().find_map(obstacle))
        .map_or(Step::AllowEviction, Step::Wait)
}

/// Returns a reason why these pods cannot be removed. Even a spare member must first leave its channels, because the
/// coordinator would mistake it for an outside member until the others notice its absence.
pub(super) fn removal_obstacle(pods: &[Pod], nodes: &[NodeStatus]) -> Option<String> {
    first_obstacle(pods, nodes, SmallChannels::Protect).or_else(|| {
        let mut removed = nodes
            .iter()
            .filter(|node| pods.iter().any(|pod| pod.name == node.node));
        removed.find_map(|node| {
            let channel = node
                .channels
                .iter()
                .find(|channel| membership(&channel.report).is_some())?;
            Some(format!(
                "{} is a member of channel {}",
                node.node, channel.report.info.name
            ))
        })
    })
}

/// Returns a reason why these pods cannot stop together. No quorum depends on a node that is not running.
fn first_obstacle(pods: &[Pod], nodes: &[NodeStatus], small: SmallChannels) -> Option<String> {
    let running = pods.iter().filter(|pod| pod.host.is_some());
    let names: Vec<_> = running.map(|pod| pod.name.as_str()).collect();
    obstacles(nodes, &names, small).first().map(ToString::to_string)
}

#[cfg(test)]
mod tests {
    use node_api::readiness::NodeState;

    use super::*;
    use crate::quorum::testing::{healthy, without_channels};
    use SmallChannels::Protect;

    fn ready_pods(count: usize, is_outdated: bool) -> Vec<Pod> {
        let pod = |ordinal| Pod {
            name: format!("o-{ordinal}"),
            host: Some(String::new()),
            is_ready: true,
            is_outdated,
            ..Pod::default()
        };
        (0..count).map(pod).collect()
    }

    #[test]
    fn missing_stateful_set_blocks_evictions() {
        assert!(matches!(next_step(&[], &[], Protect), Step::Wait(_)));
    }

    #[test]
    fn eviction_is_allowed_only_after_the_rollout() {
        let (pods, nodes) = (ready_pods(3, true), healthy("etcdraft", 3));
        assert_eq!(next_step(&pods, &nodes, Protect), Step::Replace(&pods[2]));
        assert_eq!(
            next_step(&ready_pods(3, false), &nodes, Protect),
            Step::AllowEviction
        );
    }

    #[test]
    fn missing_outside_member_blocks_restarts_and_evictions() {
        let mut nodes = healthy("BFT", 4);
        nodes.pop();
        nodes[0].channels[0]
            .report
            .info
            .consensus
            .as_mut()
            .unwrap()
            .active
            .pop();
        for is_outdated in [true, false] {
            assert!(matches!(
                next_step(&ready_pods(3, is_outdated), &nodes, Protect),
                Step::Wait(_)
            ));
        }
    }

    #[test]
    fn faulty_template_stalls_and_its_pod_is_replaced_first() {
        let (mut pods, mut nodes) = (ready_pods(5, true), healthy("etcdraft", 5));
        pods[1] = Pod {
            name: "o-1".to_owned(),
            ..Pod::default()
        };
        nodes[1] = without_channels("o-1", NodeState::Unreachable);
        assert_eq!(
            next_step(&pods, &nodes, Protect),
            Step::Wait("o-1 is not ready".to_owned())
        );
        pods[1].is_outdated = true;
        assert_eq!(next_step(&pods, &nodes, Protect), Step::Replace(&pods[1]));
    }
}
