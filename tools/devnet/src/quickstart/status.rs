//! The status of each node in the channel, polled from the admin listeners.

use std::fmt;
use std::time::Duration;

use node_api::participation::{ChannelInfo, Consensus};
use protos::ChannelId;
use sdk::participation::AdminClient;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// Interval between requests to a node.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A node that does not respond within this time is considered down.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeStatus {
    pub name: String,
    pub state: State,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The node does not respond, or has not joined yet.
    Down,
    Up {
        height: u64,
        term: Term,
        role: Role,
    },
}

/// A Raft term or BFT view, which increases with each change of leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Term {
    pub number: u64,
    /// The label: `term` for Raft, or `view` for BFT.
    pub name: &'static str,
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.number)
    }
}

/// Role of a node in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Leader,
    Consenter,
    Leaderless,
}

impl Role {
    pub(super) fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Consenter => "consenter",
            Self::Leaderless => "no leader",
        }
    }
}

/// The status of all nodes, in network order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ClusterStatus(pub Vec<NodeStatus>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leader {
    pub node: usize,
    pub term: Term,
}

impl ClusterStatus {
    /// Returns the leader with the highest term, because a partitioned node may still report itself as leader.
    pub(super) fn leader(&self) -> Option<Leader> {
        let leads = |(node, status): (usize, &NodeStatus)| match status.state {
            State::Up {
                term,
                role: Role::Leader,
                ..
            } => Some(Leader { node, term }),
            _ => None,
        };
        let leaders = self.0.iter().enumerate().filter_map(leads);
        leaders.max_by_key(|leader| leader.term)
    }

    /// Returns `term` or `view`, depending on the consensus type.
    pub(super) fn term_name(&self) -> &'static str {
        let mut names = self.0.iter().filter_map(|node| match node.state {
            State::Up { term, .. } => Some(term.name),
            State::Down => None,
        });
        names.next().unwrap_or("term")
    }

    pub(super) fn height(&self) -> u64 {
        self.heights().max().unwrap_or_default()
    }

    /// Returns the height if it is the same on all nodes.
    pub(super) fn common_height(&self) -> Option<u64> {
        let all_up = self.heights().count() == self.0.len();
        let lowest = self.heights().min();
        lowest.filter(|lowest| all_up && *lowest == self.height())
    }

    fn heights(&self) -> impl Iterator<Item = u64> {
        self.0.iter().filter_map(|node| match node.state {
            State::Down => None,
            State::Up { height, .. } => Some(height),
        })
    }
}

/// The API reports leader 0 if there is none.
fn state(info: &ChannelInfo) -> State {
    let consensus = info.consensus.as_ref();
    let role = match consensus {
        None | Some(Consensus { leader: 0, .. }) => Role::Leaderless,
        Some(Consensus { id, leader, .. }) if leader == id => Role::Leader,
        Some(_) => Role::Consenter,
    };
    let term = Term {
        number: consensus.map_or(0, |consensus| consensus.term),
        name: consensus.map_or("term", Consensus::term_name),
    };
    State::Up {
        height: info.height,
        term,
        role,
    }
}

/// Polls the nodes until it is dropped.
pub(super) struct StatusPoller {
    latest: watch::Receiver<ClusterStatus>,
    tasks: Vec<JoinHandle<()>>,
}

impl StatusPoller {
    pub(super) fn start(channel: &ChannelId, nodes: Vec<(String, AdminClient)>) -> Self {
        let down = |(name, _): &(String, AdminClient)| NodeStatus {
            name: name.clone(),
            state: State::Down,
        };
        let (updates, latest) = watch::channel(ClusterStatus(nodes.iter().map(down).collect()));
        let tasks = nodes.into_iter().enumerate().map(|(number, (_, admin))| {
            let (updates, channel) = (updates.clone(), channel.clone());
            // One task per node, so that a hung node does not delay the others.
            tokio::spawn(async move {
                loop {
                    let state = poll(&admin, &channel).await;
                    update(&updates, number, state);
                    sleep(POLL_INTERVAL).await;
                }
            })
        });
        Self {
            tasks: tasks.collect(),
            latest,
        }
    }

    pub(super) fn status(&self) -> watch::Receiver<ClusterStatus> {
        self.latest.clone()
    }

    /// Waits until `find` returns a value. Returns `None` on timeout.
    pub(super) async fn wait_for<T>(
        &self,
        time_limit: Duration,
        find: impl Fn(&ClusterStatus) -> Option<T>,
    ) -> Option<T> {
        let mut latest = self.latest.clone();
        let found = timeout(time_limit, latest.wait_for(|status| find(status).is_some())).await;
        found.ok()?.ok().and_then(|status| find(&status))
    }
}

impl Drop for StatusPoller {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

async fn poll(admin: &AdminClient, channel: &ChannelId) -> State {
    match timeout(RESPONSE_TIMEOUT, admin.info(channel)).await {
        Ok(Ok(info)) => state(&info),
        Ok(Err(_)) | Err(_) => State::Down,
    }
}

/// Updates the status, and notifies receivers only if it changed.
fn update(updates: &watch::Sender<ClusterStatus>, number: usize, state: State) {
    updates.send_if_modified(|status| match status.0.get_mut(number) {
        Some(node) if node.state != state => {
            node.state = state;
            true
        }
        _ => false,
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn term(number: u64) -> Term {
        Term { number, name: "term" }
    }

    fn up(height: u64, number: u64, role: Role) -> State {
        State::Up {
            height,
            term: term(number),
            role,
        }
    }

    fn members(states: [State; 3]) -> ClusterStatus {
        let member = |(number, state)| NodeStatus {
            name: format!("orderer{number}"),
            state,
        };
        ClusterStatus((1..).zip(states).map(member).collect())
    }

    #[test]
    fn leader_with_newer_term_wins() {
        let two = members([up(5, 2, Role::Leader), State::Down, up(6, 3, Role::Leader)]);
        assert_eq!(
            two.leader(),
            Some(Leader {
                node: 2,
                term: term(3)
            })
        );
        assert_eq!(members([State::Down, State::Down, State::Down]).leader(), None);
    }

    #[test]
    fn common_height_requires_all_nodes_up_and_equal() {
        let consenter = |height| up(height, 1, Role::Consenter);
        assert_eq!(
            members([consenter(4), consenter(4), consenter(4)]).common_height(),
            Some(4)
        );
        assert_eq!(
            members([consenter(4), consenter(3), consenter(4)]).common_height(),
            None
        );
        assert_eq!(
            members([consenter(4), State::Down, consenter(4)]).common_height(),
            None
        );
    }

    #[test]
    fn role_is_derived_from_node_json() {
        let report = |consensus: &str| {
            let text = format!(
                r#"{{"name":"a","url":"/u","consensusRelation":"consenter","status":"active","height":7{consensus}}}"#
            );
            state(&serde_json::from_str(&text).unwrap())
        };
        for (leader, role) in [(2, Role::Leader), (1, Role::Consenter), (0, Role::Leaderless)] {
            let consensus = format!(
                r#","consensus":{{"type":"etcdraft","id":2,"leader":{leader},"term":3,"members":[1,2],"active":[]}}"#
            );
            assert_eq!(report(&consensus), up(7, 3, role));
        }
        assert_eq!(report(""), up(7, 0, Role::Leaderless));
    }
}
