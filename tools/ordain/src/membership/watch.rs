//! Waits for one node that a change of the consenters adds, moves or replaces.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use configtx::Bundle;
use configtx::validator::consenters::{address, entries, quorum};
use identity::Certificate;
use protos::wire::common::Consenter;
use sdk::ConnectionFile;
use sdk::connection::{Address, Target};
use sdk::envelope::EnvelopeSigner;
use tokio::time::timeout;

use crate::Failure;
use crate::connect::{RESPONSE_TIMEOUT, tls_for, wait_for};
use crate::lookup::session::Session;
use crate::quorum::reports::{Report, Reports, Role};
use crate::quorum::vote::{Callers, NoVote, has_stopped, is_reached, never_reports_callers, votes};
use crate::survey::{Survey, role_by_deliver};

/// A node under observation. It keeps no session, because the update can remove the connected node.
pub(crate) struct Watch {
    /// The node's address in the config.
    pub(crate) address: String,
    survey: Survey,
    /// The way to the node's Deliver service. `None` for a command that uses only admin listeners.
    reader: Option<(Target, EnvelopeSigner)>,
    has_run: AtomicBool,
}

impl Watch {
    pub(crate) async fn new(session: &Session, config: &Bundle, address: Address) -> Result<Self, Failure> {
        let watch = Self::without_deliver(&session.file, config, address.to_string()).await;
        let tls = tls_for(&session.file, config)?;
        let reader = Some((Target { address, tls }, session.signer.clone()));
        Ok(Self { reader, ..watch })
    }

    pub(crate) async fn without_deliver(file: &ConnectionFile, config: &Bundle, address: String) -> Self {
        Self {
            address,
            survey: Survey::new(file, config.channel_id()).await,
            reader: None,
            has_run: AtomicBool::new(false),
        }
    }

    /// Looks for the node before the update to `config` adds it.
    pub(crate) async fn before_addition(mut self, config: &Bundle) -> Self {
        let mut consenters = entries(config).into_iter();
        if let Some(entry) = consenters.find(|entry| address(entry) == self.address) {
            self.survey.identify(&entry).await;
        }
        self.has_run().await;
        self
    }

    /// Whether the node responds now, or has responded to an earlier call. Without Deliver, it must also have the channel,
    /// because scripts written for osnadmin may join a node only after the update.
    pub(crate) async fn has_run(&self) -> bool {
        let has_run = self.has_run.load(Ordering::Relaxed)
            || match self.role().await {
                Role::Unreachable(_) => false,
                Role::NotJoined => self.reader.is_some(),
                _ => true,
            };
        self.has_run.store(has_run, Ordering::Relaxed);
        has_run
    }

    /// Adds the node's role from Deliver if no listener reports it. Fabric's admin listener shows a consenter without a
    /// leader as active, so Deliver also corrects that report.
    async fn reports(&self) -> Reports {
        let mut reports = self.survey.reports().await;
        let own = reports.of_node(&self.address);
        if let Some((target, signer)) = &self.reader
            && own.is_none_or(|own| own.role == Role::Voter && own.cluster().is_none())
        {
            let role = role_by_deliver(target, signer).await;
            if own.is_none() || matches!(role, Role::Stalled(_)) {
                let node = self.address.clone();
                reports.nodes.insert(
                    0,
                    Report {
                        node,
                        role,
                        info: None,
                    },
                );
            }
        }
        reports
    }

    pub(crate) async fn role(&self) -> Role {
        let role = self
            .reports()
            .await
            .of_node(&self.address)
            .map(|own| own.role.clone());
        role.unwrap_or_else(|| Role::Unreachable(NoVote::NoReport.to_string()))
    }

    /// Whether the node votes, or only lacks the confirmation, as just after an election.
    pub(crate) async fn may_vote(&self) -> bool {
        matches!(
            votes(&self.reports().await, &self.address),
            Ok(()) | Err(NoVote::Unconfirmed)
        )
    }

    /// Whether the node is only a follower, for example after a lost log, and does not merely await its restart.
    pub(crate) async fn is_failed_follower(&self, config: &Bundle) -> bool {
        let reports = self.reports().await;
        match reports.of_node(&self.address).map(|own| (&own.role, &own.info)) {
            Some((Role::Follower(_), Some(info))) => info.reason.is_some(),
            Some((Role::Follower(_) | Role::Stalled(_), None)) => {
                self.presents_listed_certificate(config).await
            }
            _ => false,
        }
    }

    async fn presents_listed_certificate(&self, config: &Bundle) -> bool {
        let Some((target, _)) = &self.reader else {
            return false;
        };
        let Ok(Ok(connection)) = timeout(RESPONSE_TIMEOUT, target.connect()).await else {
            return false;
        };
        let presented = connection.server_certificate().cloned().unwrap_or_default();
        let is_presented = |entry: &Consenter| {
            Certificate::from_pem(&entry.server_tls_cert)
                .is_ok_and(|listed| listed.der()[..] == presented[..])
        };
        entries(config).iter().any(is_presented)
    }

    pub(crate) async fn wait_until_caught_up(
        &self,
        session: &Session,
        time_limit: Duration,
    ) -> Result<(), Failure> {
        let address: Address = self.address.parse()?;
        let is_ready = async || match self.role().await {
            role @ (Role::NotJoined | Role::Unreachable(_)) => Err(role.reason().to_owned()),
            Role::Tracker => Ok(()),
            _ => session.progress(&address, None).await.refuse_lag(),
        };
        let waited = wait_for(&format!("{address} to catch up"), time_limit, is_ready).await;
        waited.map_err(|failure| {
            failure.hint(
                "start the node, join it to the channel, and repeat the command. If this host cannot \
                 reach that address, add the node's admin listener to the connection file",
            )
        })
    }

    pub(crate) async fn wait_until_running(&self, time_limit: Duration) -> Result<(), Failure> {
        let responds = async || match self.role().await {
            Role::Unreachable(reason) => Err(reason),
            _ => Ok(()),
        };
        let waited = wait_for(
            &format!("the node at {} to run", self.address),
            time_limit,
            responds,
        )
        .await;
        waited.map_err(|failure| failure.hint("start the node, and repeat the command"))
    }

    /// Fails if the node runs, but has not taken the data of the consenter at `old` along.
    pub(crate) async fn require_data(&self, old: &str) -> Result<(), Failure> {
        let new = &self.address;
        let cause = match self.role().await {
            Role::Voter | Role::Unreachable(_) => return Ok(()),
            Role::Stalled(_) if !self.is_served_at(old).await => return Ok(()),
            Role::Stalled(_) => "that consenter still runs".to_owned(),
            Role::Follower(reason) => format!("it cannot vote: {reason}"),
            Role::Tracker | Role::NotJoined => "it does not have that consenter's data".to_owned(),
        };
        Err(Failure::new(format!(
            "the node at {new} would get the ID of consenter {old} in {}, but {cause}",
            self.survey.channel
        ))
        .hint(
            "run only one node, on the original data directory; for another disk, replace the node instead \
               (docs/operating/nodes.md#remove-or-replace-a-node)",
        ))
    }

    async fn is_served_at(&self, other: &str) -> bool {
        let (Ok(address), Some((target, signer))) = (other.parse(), &self.reader) else {
            return votes(&self.reports().await, other).is_ok();
        };
        let tls = target.tls.clone();
        role_by_deliver(&Target { address, tls }, signer).await == Role::Voter
    }

    /// Waits until the node that `config` has added votes. A consenter may be added before its node is started.
    pub(crate) async fn confirm_addition(
        &self,
        config: &Bundle,
        time_limit: Duration,
    ) -> Result<(), Failure> {
        if self.has_run().await {
            self.wait_for_vote(config, time_limit).await?;
            cli::note!("{} is an active member of {}", self.address, self.survey.channel);
        }
        Ok(())
    }

    /// Waits until the node votes, and confirms its move if it has a `former` address.
    pub(crate) async fn confirm(
        &self,
        former: Option<&str>,
        config: &Bundle,
        time_limit: Duration,
    ) -> Result<(), Failure> {
        match former {
            Some(former) => self.wait_for_move(former, config, time_limit).await?,
            None => self.wait_for_vote(config, time_limit).await?,
        }
        cli::note!("{} votes in {}", self.address, self.survey.channel);
        Ok(())
    }

    pub(crate) async fn wait_for_vote(&self, config: &Bundle, time_limit: Duration) -> Result<(), Failure> {
        let Err(failure) = self.wait_until_reached(Callers::Needed, time_limit).await else {
            return Ok(());
        };
        let (address, channel) = (&self.address, &self.survey.channel);
        let repair = format!(
            "if the node is new and has not joined the channel, run ordain channel join. Otherwise let the other \
             consenters reach {address} (DNS, firewall)"
        );
        if has_stopped(
            &self.reports().await,
            address,
            entries(config).len() <= quorum(config),
        ) {
            let context = format!("the update is committed, and channel {channel} has stopped");
            return Err(failure.context(&context).hint(format!(
                "{repair}; the channel then resumes, and no update can be ordered until then. If that is \
                 impossible, follow docs/operating/nodes.md#a-new-consenter-does-not-vote"
            )));
        }
        Err(failure
            .context("the update is committed, but the node counts as a failed member")
            .hint(format!(
                "{repair}; to go back, run ordain config remove-consenter {address}. A Raft node that \
                 lacks the consenter's log must be removed and added again \
                 (docs/operating/recover.md#a-lost-raft-log)"
            )))
    }

    /// Fails if nothing could confirm the node's move from `former`, which `config` still lists.
    pub(crate) async fn require_confirmable(&self, former: &str, config: &Bundle) -> Result<(), Failure> {
        if entries(config).len() == 1 {
            return Ok(());
        }
        let reports = self.survey.reports().await;
        match reports
            .of_node(&self.address)
            .or_else(|| reports.of_member_at(former))
        {
            Some(own) => self.refuse_unconfirmable_node(own),
            None => Err(self.unconfirmable(&NoVote::NoReport, "list the node's admin listener")),
        }
    }

    fn refuse_unconfirmable_node(&self, own: &Report) -> Result<(), Failure> {
        if never_reports_callers(own) {
            return Err(self.unconfirmable(&NoVote::UnknownCallers, "run Ordain on the node"));
        }
        Ok(())
    }

    fn unconfirmable(&self, cause: &NoVote, remedy: &str) -> Failure {
        Failure::new(format!(
            "cannot confirm the node's move to {}: {cause}",
            self.address
        ))
        .hint(format!(
            "{remedy}; or change only this node, pass --no-wait, and check yourself that the other nodes \
             reach it"
        ))
    }

    /// Waits until the other consenters of `config` reach the operator's node, which has moved from `former`.
    async fn wait_for_move(
        &self,
        former: &str,
        config: &Bundle,
        time_limit: Duration,
    ) -> Result<(), Failure> {
        let address = &self.address;
        let callers = if entries(config).len() > 1 {
            if let Some(own) = self.survey.reports().await.of_node(address) {
                self.refuse_unconfirmable_node(own)?;
            }
            Callers::AllActive
        } else {
            Callers::Needed
        };
        self.wait_until_reached(callers, time_limit)
            .await
            .map_err(|failure| {
                failure.hint(format!(
                    "check that the other nodes can reach {address} (DNS, firewall), and repeat the \
                     command. To go back, run ordain network add-node --move {address} --address \
                     {former}, run the node there, and run ordain config update-member --add {former}. \
                     If you have not used --move, run ordain config replace-consenter {address} {former} \
                     instead"
                ))
            })
    }

    async fn wait_until_reached(&self, callers: Callers, time_limit: Duration) -> Result<(), Failure> {
        let address = &self.address;
        let check = async || {
            let reports = self.reports().await;
            let verdict = votes(&reports, address).and_then(|()| is_reached(&reports, address, callers));
            verdict.map_err(|refusal| refusal.to_string())
        };
        let what = format!("consenter {address} to vote in {}", self.survey.channel);
        wait_for(&what, time_limit, check).await
    }
}
