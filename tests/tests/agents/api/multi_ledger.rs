//! The bank watches an application's channel on two ledgers, over gRPC and through the example program in
//! `docs/services/extensions.md`.

#[path = "../../../released/programs/multi_ledger.rs"]
#[allow(unreachable_pub, reason = "a standalone program")]
mod program;

use bytes::Bytes;
use ordain_agent::api::WatcherClient;
use ordain_agent::api::v1::{
    CloseWatchedRequest, ListWatchedMultiLedgerRequest, OpenWatchedRequest, PublishStateRequest,
    ReadWatchedEventsRequest, StartWatchingMultiLedgerRequest, WatchedRequest,
};
use prost::Message as _;
use services::account::{AccountKey, Purpose};
use services::modules::swap_channel::{self, Agreement, CLOSE, OPEN, PERMIT, STATE};
use services::watch::MultiLedgerState;
use services::wire::settlement::adjudicator_event::Kind;
use services::wire::settlement::{Balances, Closer, Part, Signed};
use services::wire::swap_channel::{
    Ledger, Params, Register, State, SwapChannelMessage, swap_channel_message,
};
use tokio::runtime::Runtime;
use tonic::Code;

use super::watcher::next;
use super::*;

const CHANNELS: [&str; 2] = ["paris", "rome"];

/// A pair in which the leader has 100 on channel `paris` and the follower has 100 on channel `rome`.
struct Pair {
    keys: [AccountKey; 2],
    params: Params,
    agreement: Agreement,
}

/// Returns the balances after the leader has exchanged `amount` on `paris` for twice as much on `rome`.
fn balances(amount: u64) -> Balances {
    Balances {
        leader: vec![100 - amount, 2 * amount],
        follower: vec![amount, 100 - 2 * amount],
    }
}

impl Pair {
    fn new(channels: &[Members; 2], leader: AccountKey) -> Self {
        let keys = [leader, AccountKey::generate()];
        let ledger = |members: &Members| Ledger {
            channel: Bytes::copy_from_slice(&members.tag().0),
            asset: EURO.to_owned(),
            window: 600,
        };
        let params = Params {
            leader: keys[0].account().to_bytes(),
            follower: keys[1].account().to_bytes(),
            ledgers: channels.iter().map(ledger).collect(),
            first: Some(balances(0)),
            nonce: Bytes::new(),
        };
        let agreement = Agreement::read(&params.encode_to_vec().into()).unwrap();
        Self {
            keys,
            params,
            agreement,
        }
    }

    fn sign(&self, purpose: Purpose, body: &Bytes) -> Signed {
        let [leader, follower] = self
            .keys
            .each_ref()
            .map(|key| self.agreement.sign(key, purpose, body));
        let body = body.clone();
        Signed {
            body,
            leader,
            follower,
        }
    }

    fn state(&self, version: u64, is_final: bool) -> Signed {
        let state = State {
            id: self.agreement.id().clone(),
            version,
            balances: Some(balances(version)),
            r#final: is_final,
            leader_gains_on: 1,
        };
        self.sign(STATE, &state.encode_to_vec().into())
    }

    fn permit(&self) -> Bytes {
        self.sign(PERMIT, self.agreement.id()).leader
    }
}

async fn start_channels() -> [Members; 2] {
    let mut channels = CHANNELS.map(|name| Members::with_channel(name, 1));
    for members in &mut channels {
        members.start().await;
    }
    channels
}

#[test]
fn program_copies_a_final_state_to_the_other_ledger() {
    Runtime::new().unwrap().block_on(async {
        let channels = start_channels().await;
        let pair = Pair::new(&channels, AccountKey::generate());
        let mut banks = Vec::new();
        for (members, key) in channels.iter().zip(&pair.keys) {
            let bank = members.member("bank").await;
            let setup = members.setup_with_module(&["bank"], swap_channel::NAME);
            assert_eq!(bank.setup(setup).await.unwrap(), services::Code::Ok);
            assert_eq!(
                bank.issue(EURO, key.account(), 100).await.unwrap(),
                services::Code::Ok
            );
            banks.push(bank);
        }
        let swaps = program::connect(&banks).unwrap();
        let first = MultiLedgerState {
            params: pair.params.clone(),
            state: None,
            permit: pair.permit(),
        };
        let params = pair.sign(OPEN, pair.agreement.body());
        let watching = timeout(TIMEOUT, program::run(&swaps, first, params, pair.state(1, false)));
        let partner = async {
            let is_published = async || {
                swaps
                    .watcher()
                    .list()
                    .iter()
                    .any(|(_, kept)| kept.state.is_some())
            };
            until("state 1 is published", is_published).await;
            let kind = Some(swap_channel_message::Kind::Register(Register {
                params: pair.agreement.body().clone(),
                state: Some(pair.state(2, true)),
                ..Register::default()
            }));
            let message = SwapChannelMessage { kind };
            banks[1]
                .submitter()
                .submit(b"final", swap_channel::NAME, &message)
                .await
                .unwrap()
        };
        let (payout, code) = tokio::join!(watching, partner);
        assert_eq!(
            (payout.unwrap().unwrap(), code),
            (balances(2), services::Code::Ok)
        );
        for bank in banks {
            bank.stop().await;
        }
    });
}

async fn start_bank(channels: &[Members; 2], pair: &Pair) -> Agent {
    let mut bank = channels[0].agent("bank");
    bank.follow_too(&channels[1].settings("bank"));
    bank.launch();
    bank.wait_until_ready();
    let mut api = api(&bank).await;
    for ((members, channel), key) in channels.iter().zip(CHANNELS).zip(&pair.keys) {
        let setup = SubmitSetupRequest {
            channel: channel.to_owned(),
            setup: Some(members.setup_with_module(&["bank"], swap_channel::NAME)),
        };
        api.submit_setup(setup).await.unwrap();
        let issue = IssueRequest {
            channel: channel.to_owned(),
            asset: EURO.to_owned(),
            account: key.account().to_string(),
            amount: 100,
            ..IssueRequest::default()
        };
        run_once(&mut api, Operation::Issue(issue)).await.unwrap();
    }
    bank
}

/// The leader uses the agent's own account, for which the agent would normally close unknown swap channels.
#[test]
fn grpc_calls_apply_to_both_ledgers_after_a_restart() {
    Runtime::new().unwrap().block_on(async {
        let channels = start_channels().await;
        let pair = Pair::new(&channels, channels[0].settings("bank").key);
        let mut bank = start_bank(&channels, &pair).await;
        let mut client = WatcherClient::new(transport(bank.api()).await.unwrap());
        let start = StartWatchingMultiLedgerRequest {
            params: Some(pair.params.clone()),
            state: None,
            permit: pair.permit(),
        };
        let id = client
            .start_watching_multi_ledger(start)
            .await
            .unwrap()
            .into_inner()
            .id;
        let publish = |version, is_final| PublishStateRequest {
            id: id.clone(),
            state: Some(pair.state(version, is_final)),
            ..PublishStateRequest::default()
        };
        let unfunded = client.publish_state(publish(1, false)).await.unwrap_err();
        assert_eq!(unfunded.code(), Code::FailedPrecondition);
        let Signed { leader, follower, .. } = pair.sign(OPEN, pair.agreement.body());
        let (channel, id) = (String::new, || id.clone());
        let open = OpenWatchedRequest {
            channel: channel(),
            id: id(),
            leader,
            follower,
        };
        client.open_watched(open).await.unwrap();
        client.publish_state(publish(1, false)).await.unwrap();

        bank.kill();
        bank.launch();
        bank.wait_until_ready();
        let mut client = WatcherClient::new(transport(bank.api()).await.unwrap());
        let listed = client
            .list_watched_multi_ledger(ListWatchedMultiLedgerRequest {})
            .await;
        assert_eq!(
            listed.unwrap().into_inner().channels[0].state,
            Some(pair.state(1, false))
        );
        let read = ReadWatchedEventsRequest {
            id: id(),
            follow: true,
            ..ReadWatchedEventsRequest::default()
        };
        let mut events = client.read_watched_events(read).await.unwrap().into_inner();
        let mut next_kind = async || next(&mut events).await?.event?.kind;
        assert!(matches!(next_kind().await, Some(Kind::Opened(_))));
        let closer = Some(Closer {
            part: Part::Leader.into(),
            signature: pair.sign(CLOSE, pair.agreement.id()).leader,
        });
        client
            .close_watched(CloseWatchedRequest {
                channel: channel(),
                id: id(),
                closer,
            })
            .await
            .unwrap();
        let registered = next_kind().await;
        assert!(
            matches!(registered, Some(Kind::Registered(shown)) if shown.state == Some(pair.state(1, false)))
        );
        client.publish_state(publish(2, true)).await.unwrap();
        let concluded = next_kind().await;
        assert!(matches!(concluded, Some(Kind::Concluded(end)) if end.paid == Some(balances(2))));
        let late = client.publish_state(publish(3, false)).await.unwrap_err();
        assert_eq!(late.code(), Code::FailedPrecondition);
        client
            .stop_watching(WatchedRequest {
                channel: channel(),
                id: id(),
            })
            .await
            .unwrap();
        assert_eq!(next_kind().await, None);
        assert!(!bank.log().contains("has no record of it"));
    });
}
