//! Metered services, votes, setups, custom modules, and the calls that only read.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use prost::Message as _;
use relayer::Relays;
use services::member::Member;
use services::modules::resolution::KV_SET;
use services::state::operations::random_key;
use services::wire::resolution::KvSet;
use tokio::time::sleep;

use super::{Done, STAKE, User, channel, in_channel};
use crate::api::v1;
use crate::config::RelayConfig;
use crate::scenarios::chain::{NOTES, POUND, sign_setup};
use crate::server::relay::Gateways;

/// Calls that need only the channel's name. The last one waits for a payment.
const READS: [&str; 22] = [
    "Agent/GetStatus",
    "Agent/ListFindings",
    "Agent/ListAssets",
    "Agent/ListBalances",
    "Agent/ListContracts",
    "Agent/ReadEvents",
    "Agent/ReadPayments",
    "Agent/ReadRecords",
    "Agent/ReadStatement",
    "Arbitrator/ReadClosedChannels",
    "Freshness/ListStaleChannels",
    "Relay/ListServices",
    "Relay/ListSessions",
    "Snapshots/ReadState",
    "Votes/GetEscrow",
    "Votes/GetValue",
    "Votes/ListListeners",
    "Votes/ListResolutions",
    "Votes/ListVoters",
    "Watcher/ListWatched",
    "Watcher/ListWatchedMultiLedger",
    "Agent/WatchPayments",
];

impl User {
    pub(super) async fn read(self) -> Done {
        for method in READS {
            self.api.run(method, &in_channel()).await?;
        }
        Ok(())
    }

    pub(super) async fn sell(self) -> Done {
        let (service, asset) = ("news".to_owned(), POUND.to_owned());
        let set = v1::SetServiceRequest {
            channel: channel(),
            service: service.clone(),
            asset: asset.clone(),
            price: 1,
            bond: 1,
        };
        let stake = || v1::StakeRequest {
            channel: channel(),
            asset: asset.clone(),
            amount: STAKE,
            key: random_key(),
        };
        let offer = v1::OfferRequest {
            channel: channel(),
            service,
            address: "http://member.invalid".to_owned(),
        };
        self.api.run("Relay/SetService", &set).await?;
        self.run_with_key("Relay/Stake", &stake()).await?;
        self.api.run("Relay/Offer", &offer).await?;
        self.run_with_key("Relay/Unstake", &stake()).await
    }

    pub(super) async fn vote(self, random: u64) -> Done {
        let set = KvSet {
            key: random.to_string().into(),
            value: Bytes::new(),
            number: 1,
        };
        let vote = v1::VoteRequest {
            channel: channel(),
            id: String::new(),
            r#type: KV_SET.to_owned(),
            body: set.encode_to_vec().into(),
        };
        let v1::Resolution { id, .. } = self.api.call("Votes/Vote", &vote).await?;
        sleep(Duration::from_millis(random % 5000)).await;
        let request = v1::ResolutionRequest {
            channel: channel(),
            id,
        };
        self.api.run("Votes/GetResolution", &request).await?;
        self.api.run("Votes/TakeBackVote", &request).await
    }

    pub(super) async fn change_setup(self) -> Done {
        let current: v1::GetSetupResponse = self.api.call("Agent/GetSetup", &in_channel()).await?;
        let mut next = current.setup.unwrap_or_default();
        (next.sequence, next.from_block) = (next.sequence + 1, 0);
        let setup = Some(sign_setup(&self.network, &next));
        self.api
            .run(
                "Agent/SubmitSetup",
                &v1::SubmitSetupRequest {
                    channel: channel(),
                    setup,
                },
            )
            .await
    }

    pub(super) async fn use_module(self, random: u64) -> Done {
        let (module, key) = (NOTES.to_owned(), Bytes::from(random.to_string()));
        let message = v1::SubmitMessageRequest {
            channel: channel(),
            module: module.clone(),
            data: key.clone(),
        };
        let get = v1::GetModuleRecordRequest {
            channel: channel(),
            module: module.clone(),
            key,
        };
        let list = v1::ListModuleRecordsRequest {
            channel: channel(),
            module,
            ..Default::default()
        };
        self.api.run("Modules/SubmitMessage", &message).await?;
        self.api.run("Modules/GetModuleRecord", &get).await?;
        self.api.run("Modules/ListModuleRecords", &list).await
    }
}

/// Starts the configured gateway without a listener.
pub(in crate::scenarios) fn start_gateway(member: &Member, config: &RelayConfig) -> Option<Relays> {
    let gateway = config.gateway.clone()?;
    Some(
        Gateways::new(member, config, None)
            .start(gateway.settings, gateway.stake)
            .unwrap(),
    )
}

/// Makes a request wait for a session, so that the gateway opens one. The request is never sent, since no supplier is
/// simulated.
pub(in crate::scenarios) fn request_session(member: &Member, gateway: &Relays) {
    let (position, gateway) = (member.replica().position(), gateway.clone());
    tokio::spawn(async move {
        let beat = position.borrow().beat;
        if gateway
            .sessions()
            .unwrap()
            .iter()
            .any(|session| beat <= session.header.session_end)
        {
            return;
        }
        let mut request = pin!(gateway.send(http::Request::default()));
        if request.as_mut().now_or_never().is_none() {
            sleep(Duration::from_secs(10)).await;
        }
    });
}
