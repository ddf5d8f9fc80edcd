//! Waits until a node that replaces a consenter votes. Every command that submits a replacement uses these checks.

use std::time::Duration;

use client::config_update::UpdateEnvelope;
use client::connection::{Address, Connection, Target};
use client::deliver::{BlockReader, DeliverError, DeliverService, Position, Seek};
use client::envelope::EnvelopeSigner;
use client::participation::{AdminClient, AdminError, ChannelInfo, Consensus};
use configtx::Bundle;
use configtx::identity::Certificate;
use configtx::validator::consenters::{address, entries};
use futures::future::join_all;
use protos::wire::common::Consenter;
use protos::{BlockNumber, SealedBlock, block};
use tokio::time::timeout;

use super::votes::{require_enough_consenters, require_quorum};
use crate::activity::{Activity, activity, own_address};
use crate::connect::silence::is_silent;
use crate::connect::{is_same_address, tls_for, wait_for};
use crate::consenters::is_same_node;
use crate::lookup::LOOKUP_TIMEOUT;
use crate::lookup::session::Session;
use crate::quorum::change::{Callers, check_reached, never_reports_callers};
use crate::send::SendArgs;
use crate::{Failure, admin_tls, consenters};

/// A node that does not respond within this time counts as stopped.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How many config blocks a repeated command searches for the start of a plan, or for an earlier change of a node.
const CONFIGS_MAX: usize = 64;

/// A node's part in a channel.
enum Role {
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
        match info.consensus_relation.as_str() {
            _ if info.is_ordering() => Self::Voter,
            "consenter" => Self::Stalled(reason),
            "config-tracker" => Self::Tracker,
            _ => Self::Follower(reason),
        }
    }

    /// Whether the node waits to take a consenter's place. At an unchanged address, a stalled node is that consenter.
    fn is_idle(&self, is_moved: bool) -> bool {
        match self {
            Self::Follower(_) | Self::Tracker | Self::NotJoined => true,
            Self::Stalled(_) => is_moved,
            Self::Voter | Self::Unreachable(_) => false,
        }
    }

    fn require_voter(self) -> Result<(), String> {
        match self {
            Self::Voter => Ok(()),
            Self::Stalled(reason) | Self::Follower(reason) | Self::Unreachable(reason) => Err(reason),
            Self::Tracker => Err("it does not serve the channel".to_owned()),
            Self::NotJoined => Err("it has not joined the channel (ordain channel join)".to_owned()),
        }
    }
}

/// The response of a node's admin listener.
struct NodeReport<'a> {
    /// The node's address in the connection file.
    node: &'a str,
    /// `None` if the node has not joined the channel.
    info: Option<ChannelInfo>,
}

impl NodeReport<'_> {
    fn cluster(&self) -> Option<&Consensus> {
        self.info.as_ref()?.consensus.as_ref()
    }

    fn is_consenter(&self, address: &str) -> bool {
        let own = self.cluster().and_then(own_address);
        own.is_some_and(|own| is_same_address(own, address))
    }
}

/// One of the two nodes of a replacement. It needs no session, because the update can remove the connected node.
pub(super) struct Replacement {
    target: Target,
    signer: EnvelopeSigner,
    /// All admin listeners in the connection file, each with its node's address.
    admins: Vec<(String, AdminClient)>,
}

impl Replacement {
    pub(super) async fn new(session: &Session, config: &Bundle, address: Address) -> Result<Self, Failure> {
        let tls = tls_for(&session.file, config)?;
        Ok(Self {
            target: Target { address, tls },
            signer: session.signer.clone(),
            admins: admin_tls::listeners(&session.file).await.unwrap_or_default(),
        })
    }

    /// Returns the node that must vote after a single `update`, once that node is ready. A node that moves comes with its
    /// former address. A consenter that does not use its new key yet, or a sole consenter that does not use its new address
    /// yet, is not returned, because its operator restarts it after the update.
    pub(super) async fn before_update(
        session: &Session,
        current: &Bundle,
        update: &UpdateEnvelope,
        send: &SendArgs,
    ) -> Result<Option<(Self, Option<String>)>, Failure> {
        let Some(next) = consenters::applied(current, update) else {
            return Ok(None);
        };
        // Raft nodes check their quorum before any other change of the consenters.
        let is_bft = current.orderer().is_bft();
        if is_bft || new_address(current, &next).is_some() {
            require_enough_consenters(current, &next)?;
            Box::pin(require_quorum(&session.file, (current, &next), send.wait_max)).await?;
        }
        let Some((old, new)) = changed_entry(current, &next) else {
            return Ok(None);
        };
        let node = Self::new(session, current, address(&new).parse()?).await?;
        let role = node.role(&node.reports().await).await;
        let is_moved = !node.is_at(&address(&old));
        let is_idle = role.is_idle(is_moved);
        if !is_bft
            && (matches!(role, Role::NotJoined)
                || (is_idle && is_moved && votes(session, current, &old).await?))
        {
            return Err(lacks_log(&old, &new));
        }
        let former = (is_moved && is_same_node(&old, &new)).then(|| address(&old));
        let moves_later = former.is_some() && matches!(role, Role::Unreachable(_));
        if send.no_wait || !(is_idle || is_moved) || (moves_later && entries(current).len() == 1) {
            return Ok(None);
        }
        if let Some(former) = &former {
            node.require_confirmable(former, current).await?;
        }
        if is_bft && !moves_later {
            node.wait_until_ready(session, send.wait_max).await?;
        }
        Ok(Some((node, former)))
    }

    /// The new Raft node must be ready before either update, and must vote before the old node is removed.
    pub(super) async fn wait_before_step(
        &self,
        session: &Session,
        current: &Bundle,
        time_limit: Duration,
    ) -> Result<(), Failure> {
        if is_consenter(current, &self.target.address) {
            self.wait_for_vote(time_limit).await
        } else {
            self.wait_until_ready(session, time_limit).await
        }
    }

    async fn wait_until_ready(&self, session: &Session, time_limit: Duration) -> Result<(), Failure> {
        let address = &self.target.address;
        let is_ready = async || match self.role(&self.reports().await).await {
            role @ (Role::NotJoined | Role::Unreachable(_)) => role.require_voter(),
            Role::Tracker => Ok(()),
            _ => session.progress(address, None).await.refuse_lag(),
        };
        let waited = wait_for(&format!("{address} to catch up"), time_limit, is_ready).await;
        waited.map_err(|failure| {
            failure.hint(
                "start the node, join it to the channel, and repeat the command. If this host cannot reach that \
                 address, add the node's admin listener to the connection file",
            )
        })
    }

    /// Waits until the node responds. A node that was the consenter `moved` must have taken that consenter's data along.
    pub(super) async fn wait_until_running(
        &self,
        moved: Option<&Consenter>,
        time_limit: Duration,
    ) -> Result<(), Failure> {
        let new = &self.target.address;
        let responds = async || match self.role(&self.reports().await).await {
            Role::Unreachable(reason) => Err(reason),
            role => Ok(role),
        };
        let role = wait_for(&format!("the node at {new} to run"), time_limit, responds).await;
        let role = role.map_err(|failure| failure.hint("start the node, and repeat the command"))?;
        let Some(old) = moved.map(address) else {
            return Ok(());
        };
        let cause = match role {
            Role::Voter => return Ok(()),
            Role::Stalled(_) if !self.is_served_at(&old).await => return Ok(()),
            Role::Stalled(_) => "that consenter still runs".to_owned(),
            Role::Follower(reason) => format!("it cannot vote: {reason}"),
            _ => "it does not have that consenter's data".to_owned(),
        };
        Err(Failure::new(format!(
            "the node at {new} would get the ID of consenter {old} in {}, but {cause}",
            self.signer.channel()
        ))
        .hint(
            "run only one node, on the original data directory; for another disk, replace the node instead \
               (docs/operating/routine.md#remove-or-replace-a-node)",
        ))
    }

    async fn is_served_at(&self, other: &str) -> bool {
        let Ok(address) = other.parse() else {
            return false;
        };
        let node = Self {
            target: Target {
                address,
                ..self.target.clone()
            },
            signer: self.signer.clone(),
            admins: Vec::new(),
        };
        matches!(node.role(&[]).await, Role::Voter)
    }

    /// Waits until the node votes, and confirms its move if it has a `former` address.
    pub(super) async fn confirm(
        &self,
        former: Option<&str>,
        config: &Bundle,
        time_limit: Duration,
    ) -> Result<(), Failure> {
        match former {
            Some(former) => self.confirm_move(former, config, time_limit).await,
            None => self.wait_for_vote(time_limit).await,
        }
    }

    /// Fails if nothing could confirm the node's move from `former`, which `config` still lists.
    pub(super) async fn require_confirmable(&self, former: &str, config: &Bundle) -> Result<(), Failure> {
        if entries(config).len() == 1 {
            return Ok(());
        }
        let reports = self.reports().await;
        let by_former = reports.iter().find(|report| report.is_consenter(former));
        match self.own_report(&reports).or(by_former) {
            Some(own) => self.refuse_older_node(own),
            None => Err(self.unconfirmable(
                "no admin listener in the connection file responds for it",
                "list the node's admin listener",
            )),
        }
    }

    fn refuse_older_node(&self, own: &NodeReport<'_>) -> Result<(), Failure> {
        if own.info.as_ref().is_some_and(never_reports_callers) {
            return Err(self.unconfirmable("it does not report which members reach it", "upgrade the node"));
        }
        Ok(())
    }

    fn unconfirmable(&self, cause: &str, remedy: &str) -> Failure {
        Failure::new(format!("cannot confirm the node's move to {}: {cause}", self.target.address)).hint(format!(
            "{remedy}; or change only this node, pass --no-wait, and check yourself that the other nodes reach it"
        ))
    }

    async fn wait_for_vote(&self, time_limit: Duration) -> Result<(), Failure> {
        let address = &self.target.address;
        self.wait_until_reached(Callers::Needed, time_limit).await.map_err(|failure| {
            failure.hint(format!(
                "the config lists the node, so it counts as a failed member. Check that the other nodes can reach \
                 {address}, and repeat the command; to go back, run ordain config remove-consenter {address}. A Raft node \
                 that lacks the consenter's log must be removed and added again (docs/operating/recover.md#a-lost-raft-log)"
            ))
        })
    }

    /// Waits until the other consenters of `config` reach the operator's node, which has moved from `former`.
    pub(super) async fn confirm_move(
        &self,
        former: &str,
        config: &Bundle,
        time_limit: Duration,
    ) -> Result<(), Failure> {
        let address = &self.target.address;
        let callers = if entries(config).len() > 1 {
            if let Some(own) = self.own_report(&self.reports().await) {
                self.refuse_older_node(own)?;
            }
            Callers::AllActive
        } else {
            Callers::Needed
        };
        self.wait_until_reached(callers, time_limit).await.map_err(|failure| {
            failure.hint(format!(
                "check that the other nodes can reach {address} (DNS, firewall), and repeat the command. To go back, run \
                 ordain network add-node --move {address} --address {former}, run the node there, and run ordain config \
                 update-member --add {former}. If you have not used --move, run ordain config replace-consenter {address} \
                 {former} instead"
            ))
        })
    }

    async fn wait_until_reached(&self, callers: Callers, time_limit: Duration) -> Result<(), Failure> {
        let (address, channel) = (self.target.address.to_string(), self.signer.channel());
        let check = async || {
            let reports = self.reports().await;
            self.check_vote_in(&reports).await?;
            match self.own_report(&reports).and_then(|own| own.info.as_ref()) {
                Some(own) => check_reached(own, &address, callers),
                None if callers == Callers::Needed => Ok(()),
                None => Err("no admin listener in the connection file responds for it".to_owned()),
            }
        };
        wait_for(
            &format!("consenter {address} to vote in {channel}"),
            time_limit,
            check,
        )
        .await?;
        eprintln!("{address} votes in {channel}");
        Ok(())
    }

    /// Fails with the reason if the node does not vote now.
    pub(super) async fn check_vote(&self) -> Result<(), String> {
        self.check_vote_in(&self.reports().await).await
    }

    async fn check_vote_in(&self, reports: &[NodeReport<'_>]) -> Result<(), String> {
        self.role(reports).await.require_voter()?;
        let is_missing = |cluster: &Consensus| {
            self.id_in(cluster)
                .is_some_and(|id| activity(cluster, id) == Activity::Inactive)
        };
        if reports.iter().filter_map(NodeReport::cluster).any(is_missing) {
            return Err("the other consenters do not hear from it".to_owned());
        }
        Ok(())
    }

    /// Whether the node is only a follower, for example after a lost log, and does not merely await its restart.
    pub(super) async fn is_failed_follower(&self, config: &Bundle) -> bool {
        let reports = self.reports().await;
        if let Some(own) = reports.iter().find(|report| self.is_at(report.node)) {
            let has_failed =
                |info: &ChannelInfo| info.consensus_relation == "follower" && info.reason.is_some();
            return own.info.as_ref().is_some_and(has_failed);
        }
        matches!(self.role(&reports).await, Role::Follower(_) | Role::Stalled(_))
            && self.presents_listed_certificate(config).await
    }

    async fn presents_listed_certificate(&self, config: &Bundle) -> bool {
        let Ok(Ok(connection)) = timeout(RESPONSE_TIMEOUT, self.target.connect()).await else {
            return false;
        };
        let presented = connection.server_certificate().cloned().unwrap_or_default();
        let is_presented = |entry: &Consenter| {
            Certificate::from_pem(&entry.server_tls_cert)
                .is_ok_and(|listed| listed.der()[..] == presented[..])
        };
        entries(config).iter().any(is_presented)
    }

    fn is_at(&self, address: &str) -> bool {
        is_same_address(address, &self.target.address.to_string())
    }

    fn id_in(&self, cluster: &Consensus) -> Option<u64> {
        let index = cluster.addresses.iter().position(|address| self.is_at(address))?;
        cluster.members.get(index).copied()
    }

    async fn reports(&self) -> Vec<NodeReport<'_>> {
        let admins = self.admins.iter().filter(|(_, admin)| !is_silent(admin.url()));
        let asked = admins.map(|(node, admin)| async move {
            let response = timeout(RESPONSE_TIMEOUT, admin.info(self.signer.channel())).await;
            let info = match response.ok()? {
                Err(AdminError::Refused { status: 404, .. }) => None,
                info => Some(info.ok()?),
            };
            Some(NodeReport { node, info })
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    fn own_report<'a>(&self, reports: &'a [NodeReport<'a>]) -> Option<&'a NodeReport<'a>> {
        // With a separate cluster listener, the connection file has another address for the node.
        let address = self.target.address.to_string();
        reports
            .iter()
            .find(|report| self.is_at(report.node) || report.is_consenter(&address))
    }

    async fn role(&self, reports: &[NodeReport<'_>]) -> Role {
        if let Some(own) = self.own_report(reports) {
            return own.info.as_ref().map_or(Role::NotJoined, Role::from_info);
        }
        if is_silent(&self.target.address.to_string()) {
            return Role::Unreachable("no response".to_owned());
        }
        match timeout(RESPONSE_TIMEOUT, self.role_by_deliver()).await {
            Ok(role) => role.unwrap_or_else(|failure| Role::Unreachable(failure.to_string())),
            Err(_) => Role::Unreachable(format!("no response within {RESPONSE_TIMEOUT:?}")),
        }
    }

    /// A follower responds like a node that has not joined. A consenter that cannot order serves only best-effort requests.
    async fn role_by_deliver(&self) -> Result<Role, Failure> {
        let connection = self.target.connect().await?;
        let newest = |best_effort| fetch(&connection, &self.signer, Position::Newest, best_effort);
        match newest(false).await {
            Ok(_) => Ok(Role::Voter),
            Err(error @ DeliverError::Refused { status: 404 | 503 }) => Ok(match newest(true).await {
                Ok(_) => Role::Stalled(error.to_string()),
                Err(_) => Role::Follower("it is a follower, or has not joined the channel".to_owned()),
            }),
            Err(error) => Err(error.into()),
        }
    }
}

pub(super) async fn votes(session: &Session, config: &Bundle, entry: &Consenter) -> Result<bool, Failure> {
    // An invalid address is a reason for a replacement.
    let Ok(address) = address(entry).parse() else {
        return Ok(false);
    };
    let node = Replacement::new(session, config, address).await?;
    Ok(node.check_vote().await.is_ok())
}

fn lacks_log(old: &Consenter, new: &Consenter) -> Failure {
    Failure::new(format!(
        "the node at {} would get the Raft ID of consenter {}, but does not have its log",
        address(new),
        address(old)
    ))
    .hint("remove the consenter (ordain config remove-consenter), and add the node (ordain config add-consenter)")
}

pub(super) fn is_consenter(config: &Bundle, node: &Address) -> bool {
    entries(config)
        .iter()
        .any(|entry| address(entry) == node.to_string())
}

/// Returns the old and the new entry if they are the only difference between the consenters.
fn changed_entry(old: &Bundle, new: &Bundle) -> Option<(Consenter, Consenter)> {
    let only_in = |config: &Bundle, other: &Bundle| {
        let mut own = entries(config);
        let others = entries(other);
        own.retain(|entry| !others.contains(entry));
        if own.len() == 1 { own.pop() } else { None }
    };
    if old.orderer().consensus_type.kind != new.orderer().consensus_type.kind {
        return None;
    }
    only_in(old, new).zip(only_in(new, old))
}

/// Returns the address that takes the place of one consenter's address in `new`.
pub(super) fn new_address(old: &Bundle, new: &Bundle) -> Option<Address> {
    let added = address(&changed_entry(old, new)?.1).parse().ok()?;
    (!is_consenter(old, &added)).then_some(added)
}

/// Returns the newest of the channel's recent configs that matches. It is not verified, so no update may be based on it.
pub(super) async fn find_config(
    session: &Session,
    is_match: impl Fn(&Bundle) -> bool,
) -> Result<Option<Bundle>, Failure> {
    Ok(recent_configs(session, &is_match).await?.pop().filter(is_match))
}

/// Returns the channel's configs, from the current one back to the first that matches. They are not verified.
pub(super) async fn recent_configs(
    session: &Session,
    is_match: impl Fn(&Bundle) -> bool,
) -> Result<Vec<Bundle>, Failure> {
    let mut configs = Vec::new();
    let read = |number| {
        fetch(
            &session.connection,
            &session.signer,
            Position::Number(number),
            true,
        )
    };
    let mut found = session.config().await?.block.decode()?;
    for _ in 0..CONFIGS_MAX {
        configs.push(Bundle::from_block(&found)?);
        if configs.last().is_some_and(&is_match) {
            break;
        }
        let Some(previous) = found.header.and_then(|header| header.number.checked_sub(1)) else {
            break;
        };
        let earlier = match read(BlockNumber(previous)).await {
            Ok(previous) => read(block::last_config(&previous.decode()?)?).await,
            failed => failed,
        };
        found = match earlier {
            Err(DeliverError::Refused { status: 404 }) => break, // pruned
            earlier => earlier?.decode()?,
        };
    }
    Ok(configs)
}

async fn fetch(
    connection: &Connection,
    signer: &EnvelopeSigner,
    position: Position,
    best_effort: bool,
) -> Result<SealedBlock, DeliverError> {
    let seek = Seek {
        best_effort,
        ..Seek::one(position)
    };
    let reader = BlockReader::new(connection.clone(), signer.clone(), DeliverService::Orderer);
    reader.one(seek, LOOKUP_TIMEOUT).await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn role_follows_from_relation_and_status() {
        for (relation, status, is_voter, is_idle) in [
            ("consenter", "active", true, [false, false]),
            ("consenter", "onboarding", false, [false, true]),
            ("follower", "active", false, [true, true]),
            ("config-tracker", "inactive", false, [true, true]),
        ] {
            let info = json!({"name": "ch", "url": "", "consensusRelation": relation, "status": status, "height": 1});
            let role = Role::from_info(&serde_json::from_value(info).unwrap());
            assert_eq!(
                [false, true].map(|is_moved| role.is_idle(is_moved)),
                is_idle,
                "{relation} {status}"
            );
            assert_eq!(role.require_voter().is_ok(), is_voter, "{relation} {status}");
        }
    }

    #[tokio::test]
    async fn vote_needs_an_ordering_node_that_no_report_misses() {
        let node = Replacement {
            target: Target {
                address: "o:3".parse().unwrap(),
                tls: None,
            },
            signer: crate::testing::signer(),
            admins: Vec::new(),
        };
        let report = |node, id: u64, active: &[u64], trouble: Option<&str>| {
            let consensus = json!({
                "type": "etcdraft", "id": id, "leader": 1, "term": 1, "members": [1, 2, 3], "active": active,
                "addresses": ["o:1", "o:2", "o:3"], "trouble": trouble,
            });
            let info = json!({
                "name": "ch", "url": "", "consensusRelation": "consenter", "status": "active", "height": 1,
                "consensus": consensus,
            });
            let info = serde_json::from_value(info).unwrap();
            NodeReport { node, info }
        };
        let all = &[1, 2, 3][..];
        for (case, own_list, trouble, leaders_list, votes) in [
            ("healthy", all, None, all, true),
            ("the leader misses it", all, None, &[1, 2], false),
            ("its own list omits it", &[1, 2], None, all, false),
            ("it cannot order", all, Some("disk"), all, false),
            ("another member is down", &[1, 3], None, &[1, 3], true),
            ("it has no list yet", &[], None, all, true),
        ] {
            let reports = [
                report("o:1", 1, leaders_list, None),
                report("o:3", 3, own_list, trouble),
            ];
            assert_eq!(node.check_vote_in(&reports).await.is_ok(), votes, "{case}");
        }
    }
}
