//! The nodes' reports on one channel.
//!
//! One member's report is enough, because it lists the active members. That list can be an election timeout old, and
//! can include members that respond but do not vote, so the reports of further nodes correct it.

use node_api::participation::{ChannelInfo, Consensus, Relation};

use crate::connect::is_same_address;

/// A node's part in a channel, according to that node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Voter,
    /// A consenter that cannot order, for this reason.
    Stalled(String),
    /// A node that has the channel, but does not vote, for this reason.
    Follower(String),
    /// With a system channel, a node fetches no blocks until it is a consenter.
    Tracker,
    NotJoined,
    Unreachable(String),
}

impl Role {
    fn from_info(info: &ChannelInfo) -> Self {
        let cluster = info.consensus.as_ref();
        let cluster_error = cluster.and_then(|cluster| cluster.trouble.clone());
        let reason = cluster_error.or_else(|| info.reason.clone());
        let reason =
            reason.unwrap_or_else(|| format!("it is a {} ({})", info.consensus_relation, info.status));
        match info.consensus_relation {
            _ if info.is_ordering() => Self::Voter,
            Relation::Consenter => Self::Stalled(reason),
            Relation::ConfigTracker => Self::Tracker,
            _ => Self::Follower(reason),
        }
    }

    pub(crate) fn is_consenter(&self) -> bool {
        matches!(self, Self::Voter | Self::Stalled(_))
    }

    pub(crate) fn reason(&self) -> &str {
        match self {
            Self::Voter => "it is ordering",
            Self::Stalled(reason) | Self::Follower(reason) | Self::Unreachable(reason) => reason,
            Self::Tracker => "it does not serve the channel",
            Self::NotJoined => "it has not joined the channel",
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Report {
    /// The node's address in the connection file.
    pub(crate) node: String,
    pub(crate) role: Role,
    /// `None` if the node has not joined the channel, or if its role was found through Deliver.
    pub(crate) info: Option<ChannelInfo>,
}

impl Report {
    pub(crate) fn new(node: &str, info: Option<ChannelInfo>) -> Self {
        Self {
            node: node.to_owned(),
            role: info.as_ref().map_or(Role::NotJoined, Role::from_info),
            info,
        }
    }

    /// Returns the node's view of the members. Followers, solo channels and Fabric's orderers have none.
    pub(crate) fn cluster(&self) -> Option<&Consensus> {
        self.info.as_ref()?.consensus.as_ref()
    }

    pub(crate) fn height(&self) -> u64 {
        self.info.as_ref().map_or(0, |info| info.height)
    }

    /// Returns the members that are connected to the node at its address in the config. Fabric omits them.
    pub(super) fn reached_by(&self) -> Option<Vec<u64>> {
        self.info.as_ref()?.reached_by.clone()
    }

    /// Whether the node's own config lists it at `address`.
    pub(super) fn is_listed_at(&self, address: &str) -> bool {
        let own = self.cluster().and_then(own_address);
        own.is_some_and(|own| is_same_address(own, address))
    }
}

/// Returns the address at which the reporting node's config lists that node.
pub(crate) fn own_address(cluster: &Consensus) -> Option<&str> {
    address_in(cluster, cluster.id)
}

fn address_in(cluster: &Consensus, member: u64) -> Option<&str> {
    let index = cluster.members.iter().position(|id| *id == member)?;
    cluster.addresses.get(index).map(String::as_str)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Activity {
    Active,
    Inactive,
    /// A reporting node knows no leader, no list of active members, or no such member. This can last.
    Unknown,
}

/// Finds a member's activity in one node's report.
pub(super) type ActivityIn = fn(&Report, u64) -> Activity;

pub(super) fn listed(report: &Report, member: u64) -> Activity {
    let Some(cluster) = report.cluster() else {
        return Activity::Unknown;
    };
    let is_reporting_leader = member == cluster.id && member == cluster.leader;
    if cluster.missing().contains(&member) {
        Activity::Inactive
    } else if cluster.leader != 0 && (is_reporting_leader || cluster.active.contains(&member)) {
        Activity::Active
    } else {
        Activity::Unknown
    }
}

/// A stopped BFT member stays listed for a heartbeat timeout, which Fabric sets to a minute, but loses its connection.
pub(super) fn listed_and_connected(report: &Report, member: u64) -> Activity {
    let is_other = report
        .cluster()
        .is_some_and(|cluster| cluster.is_bft() && cluster.id != member);
    let is_disconnected = is_other && report.reached_by().is_some_and(|ids| !ids.contains(&member));
    match listed(report, member) {
        Activity::Active if is_disconnected => Activity::Unknown,
        activity => activity,
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Reports {
    pub(crate) nodes: Vec<Report>,
    /// The number of failed nodes that do not report their member ID. Each may be any member without a report.
    pub(super) unidentified: usize,
}

impl FromIterator<Report> for Reports {
    fn from_iter<T: IntoIterator<Item = Report>>(nodes: T) -> Self {
        Self {
            nodes: nodes.into_iter().collect(),
            unidentified: 0,
        }
    }
}

impl Reports {
    /// Returns the report of the node at `address`. With a separate cluster listener, the connection file has another
    /// address for a node than the config.
    pub(crate) fn of_node(&self, address: &str) -> Option<&Report> {
        let mut nodes = self.nodes.iter();
        nodes.find(|report| is_same_address(&report.node, address) || report.is_listed_at(address))
    }

    /// Returns the report of the node whose own config lists it at `address`, wherever it runs now.
    pub(crate) fn of_member_at(&self, address: &str) -> Option<&Report> {
        self.nodes.iter().find(|report| report.is_listed_at(address))
    }

    pub(super) fn of_member(&self, member: u64) -> Option<&Report> {
        let (report, _) = self.clusters().find(|(_, cluster)| cluster.id == member)?;
        Some(report)
    }

    /// Returns the ID that the newest reported config with `address` gives that consenter.
    pub(super) fn id_at(&self, address: &str) -> Option<u64> {
        let found = self.clusters().filter_map(|(report, cluster)| {
            let mut members = std::iter::zip(&cluster.members, &cluster.addresses);
            let (id, _) = members.find(|(_, listed)| is_same_address(listed, address))?;
            Some((report.height(), *id))
        });
        found.max().map(|(_, id)| id)
    }

    pub(super) fn address_of(&self, member: u64) -> String {
        let address = self
            .clusters()
            .find_map(|(_, cluster)| address_in(cluster, member));
        address.map_or_else(|| format!("member {member}"), str::to_owned)
    }

    pub(super) fn clusters(&self) -> impl Iterator<Item = (&Report, &Consensus)> {
        let nodes = self.nodes.iter();
        nodes.filter_map(|report| Some((report, report.cluster()?)))
    }

    /// Whether a node that reports the members is ordering.
    pub(super) fn has_voter(&self) -> bool {
        self.clusters().any(|(report, _)| report.role == Role::Voter)
    }

    /// Returns the reports whose lists count: those of the ordering nodes, or else of the nodes that know a leader.
    pub(super) fn witnesses(&self) -> impl Iterator<Item = (&Report, &Consensus)> {
        let has_voter = self.has_voter();
        self.clusters().filter(move |(report, cluster)| {
            report.role == Role::Voter || (!has_voter && cluster.leader != 0)
        })
    }

    pub(super) fn has_failed(&self, member: u64) -> bool {
        self.of_member(member).is_some_and(|own| own.role != Role::Voter)
    }

    /// A member is active if all witnesses list it as active, and it does not report a failure itself.
    pub(super) fn activity(&self, activity_in: ActivityIn, member: u64) -> Activity {
        let knowing = self
            .witnesses()
            .filter(|(_, cluster)| cluster.members.contains(&member));
        let Some(height) = knowing.map(|(report, _)| report.height()).min() else {
            return Activity::Unknown;
        };
        // A node that lacks the member only because it lags has no say.
        let current = self.witnesses().filter(|(report, _)| report.height() >= height);
        let listed: Vec<_> = current.map(|(report, _)| activity_in(report, member)).collect();
        if self.has_failed(member) || listed.contains(&Activity::Inactive) {
            Activity::Inactive
        } else if listed.contains(&Activity::Unknown) {
            Activity::Unknown
        } else {
            Activity::Active
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Activity::{Active, Inactive, Unknown};
    use super::*;
    use crate::quorum::testing::{RAFT, fabric, member};

    #[test]
    fn activity_is_unknown_without_leader_or_list() {
        for (leader, active, expected) in [
            (1, "123", [Active, Active, Active, Unknown]),
            (2, "12", [Active, Active, Inactive, Unknown]),
            (2, "23", [Inactive, Active, Active, Unknown]),
            (1, "", [Active, Unknown, Unknown, Unknown]),
            (2, "", [Unknown; 4]),
            (0, "12", [Unknown; 4]),
        ] {
            let reports = Reports::from_iter([member(1, RAFT, "123", leader, active)]);
            let found = [1, 2, 3, 4].map(|member| reports.activity(listed, member));
            assert_eq!(found, expected, "{reports:?}");
        }
    }

    #[test]
    fn node_without_the_member_counts_unless_it_lags() {
        for (height, expected) in [(0, Active), (1, Unknown), (2, Unknown)] {
            let mut other = member(2, RAFT, "12", 1, "12");
            other.info.as_mut().unwrap().height = height;
            let reports = Reports::from_iter([member(1, RAFT, "123", 1, "123"), other]);
            assert_eq!(reports.activity(listed, 3), expected, "{height}");
        }
    }

    #[test]
    fn role_follows_from_relation_and_status() {
        let reason = |text: &str| format!("it is a {text}");
        for (relation, status, expected) in [
            ("consenter", "active", Role::Voter),
            (
                "consenter",
                "onboarding",
                Role::Stalled(reason("consenter (onboarding)")),
            ),
            ("follower", "active", Role::Follower(reason("follower (active)"))),
            ("config-tracker", "inactive", Role::Tracker),
        ] {
            assert_eq!(fabric(1, relation, status).role, expected);
        }
    }
}
