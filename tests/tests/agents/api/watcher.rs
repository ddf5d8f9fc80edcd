//! An application asks an agent to watch payment channels that use the application's own protocol, and queries how the
//! agent's payment channels were closed.

#[path = "../../../released/programs/game.rs"]
#[allow(unreachable_pub, reason = "a standalone program")]
mod game;

use bytes::Bytes;
use ordain_agent::api::v1::{
    CloseWatchedRequest, MoveWatchedRequest, OpenWatchedRequest, PublishPreimageRequest, PublishStateRequest,
    ReadClosedChannelsRequest, ReadWatchedEventsRequest, StartWatchingRequest, WatchedRequest,
};
use ordain_agent::api::{ArbitratorClient, WatcherClient};
use services::account::{AccountKey, ChannelTag, Purpose};
use services::modules::settlement::nim;
use services::modules::settlement::states::{CLOSE, LEDGER_STATE, MOVE, OPEN, channel_id};
use services::watch::SignedState;
use services::wire::settlement::adjudicator_event::Kind;
use services::wire::settlement::{Balances, Close, Closer, LedgerState, Params, Part, Signed, Sub};
use tokio::runtime::Runtime;
use tonic::{Code, Streaming};

use super::*;

/// North's account is the leader and deposits 100, and south's account is the follower. No agent implements their
/// protocol.
struct Pair {
    tag: ChannelTag,
    keys: [AccountKey; 2],
    params: Params,
}

fn shares(paid: u64) -> Balances {
    Balances {
        leader: vec![100 - paid],
        follower: vec![paid],
    }
}

impl Pair {
    fn new(members: &Members) -> Self {
        let (tag, keys) = (
            members.tag(),
            ["north", "south"].map(|name| members.settings(name).key),
        );
        let params = Params {
            channel: Bytes::copy_from_slice(&tag.0),
            leader: keys[0].account().to_bytes(),
            follower: keys[1].account().to_bytes(),
            assets: vec![EURO.to_owned()],
            first: Some(shares(0)),
            window: 30,
            open_until: 10_000,
            ..Params::default()
        };
        Self { tag, keys, params }
    }

    fn id(&self) -> String {
        hex::encode(channel_id(&self.params))
    }

    fn sign(&self, purpose: Purpose, body: &impl prost::Message) -> Signed {
        let body = Bytes::from(body.encode_to_vec());
        let [leader, follower] = self
            .keys
            .each_ref()
            .map(|key| key.sign(purpose, &self.tag, &body));
        Signed {
            body,
            leader,
            follower,
        }
    }

    fn state(&self, version: u64, paid: u64) -> Signed {
        let state = LedgerState {
            version,
            balances: Some(shares(paid)),
            ..self.params.first_state()
        };
        self.sign(LEDGER_STATE, &state)
    }

    async fn start(&self, agent: &Agent) -> Result<String, Code> {
        let request = StartWatchingRequest {
            params: Some(self.params.clone()),
            state: Some(self.state(1, 1)),
            ..StartWatchingRequest::default()
        };
        let started = watcher(agent).await.start_watching(request).await;
        started
            .map(|response| response.into_inner().id)
            .map_err(|status| status.code())
    }

    async fn publish(&self, agent: &Agent, state: Signed) -> Result<(), Code> {
        let request = PublishStateRequest {
            id: self.id(),
            state: Some(state),
            ..PublishStateRequest::default()
        };
        code(watcher(agent).await.publish_state(request).await)
    }

    async fn open(&self, agent: &Agent) -> Result<(), Code> {
        let Signed { leader, follower, .. } = self.sign(OPEN, &self.params);
        let request = OpenWatchedRequest {
            channel: String::new(),
            id: self.id(),
            leader,
            follower,
        };
        code(watcher(agent).await.open_watched(request).await)
    }

    async fn close(&self, agent: &Agent) -> Result<(), Code> {
        let close = Close {
            id: channel_id(&self.params),
        };
        let closer = Closer {
            part: Part::Leader.into(),
            signature: self.sign(CLOSE, &close).leader,
        };
        let request = CloseWatchedRequest {
            channel: String::new(),
            id: self.id(),
            closer: Some(closer),
        };
        code(watcher(agent).await.close_watched(request).await)
    }
}

fn code<T>(response: Result<T, Status>) -> Result<(), Code> {
    response.map(drop).map_err(|status| status.code())
}

async fn watcher(agent: &Agent) -> WatcherClient<Channel> {
    WatcherClient::new(transport(agent.api()).await.expect("the agent should be serving"))
}

async fn stop(agent: &Agent, id: String) -> Result<(), Code> {
    let channel = String::new();
    code(
        watcher(agent)
            .await
            .stop_watching(WatchedRequest { channel, id })
            .await,
    )
}

pub(super) async fn next<T>(stream: &mut Streaming<T>) -> Option<T> {
    timeout(TIMEOUT, stream.message())
        .await
        .expect("the event should arrive")
        .unwrap()
}

/// Starts the bank's agent, and another member's agent with `setting` added to its channel settings.
fn start(runtime: &Runtime, name: &str, setting: &str) -> (Members, [Agent; 2]) {
    let mut members = Members::new();
    runtime.block_on(members.start());
    let mut agents = ["bank", name].map(|name| members.agent(name));
    agents[1].append_settings(&format!("  {setting}\n"));
    agents.iter_mut().for_each(Agent::launch);
    agents.iter().for_each(Agent::wait_until_ready);
    let started = runtime.block_on(begin(&members, &agents[0]));
    started.expect("the setup and the initial funding should succeed");
    (members, agents)
}

/// Checks that watching must stop for a sub-channel before its parent, and that a preimage must be 32 bytes long.
async fn check_subs_and_preimages(pair: &Pair, agent: &Agent) {
    let mut client = watcher(agent).await;
    let request = StartWatchingRequest {
        params: Some(pair.params.clone()),
        sub: Some(Sub {
            nonce: Bytes::new(),
            first: Some(shares(0)),
        }),
        ..StartWatchingRequest::default()
    };
    let sub = client.start_watching(request).await.unwrap().into_inner().id;
    assert_eq!(stop(agent, pair.id()).await, Err(Code::FailedPrecondition));
    assert_eq!(stop(agent, sub).await, Ok(()));
    for (length, expected) in [(32, Ok(())), (31, Err(Code::InvalidArgument))] {
        let request = PublishPreimageRequest {
            channel: String::new(),
            id: pair.id(),
            preimage: vec![7; length].into(),
        };
        assert_eq!(code(client.publish_preimage(request).await), expected);
    }
}

/// North cheats through the bank's agent, to which north has published only state 1.
#[test]
fn published_state_refutes_old_one_after_kill() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [bank, mut south]) = start(&runtime, "south", "UnknownPaymentChannels: leave");
    let pair = Pair::new(&members);
    runtime.block_on(async {
        assert_eq!(pair.open(&south).await, Err(Code::NotFound));
        assert_eq!(pair.publish(&south, pair.state(2, 40)).await, Err(Code::NotFound));
        assert_eq!(pair.start(&south).await, Ok(pair.id()));
        assert_eq!(pair.start(&south).await, Err(Code::AlreadyExists));
        let unfunded = pair.publish(&south, pair.state(2, 40)).await;
        assert_eq!(unfunded, Err(Code::FailedPrecondition));
        assert_eq!(pair.open(&south).await, Ok(()));
        check_subs_and_preimages(&pair, &south).await;
        let unsigned = Signed {
            leader: Bytes::new(),
            ..pair.state(3, 90)
        };
        for (state, expected) in [
            (pair.state(2, 40), Ok(())),
            (pair.state(2, 40), Ok(())),
            (pair.state(2, 41), Err(Code::Aborted)),
            (pair.state(1, 1), Err(Code::OutOfRange)),
            (unsigned, Err(Code::InvalidArgument)),
        ] {
            assert_eq!(pair.publish(&south, state).await, expected);
        }
    });
    south.kill();
    let before = south.log().matches("ignoring payment channel").count();
    south.launch();
    runtime.block_on(async {
        let is_seen = async || south.log().matches("ignoring payment channel").count() > before;
        until("it has seen the payment channel", is_seen).await;
        until("it serves", async || transport(south.api()).await.is_some()).await;
        assert!(has_none(&south).await);
        let mut client = watcher(&south).await;
        let mut listed = client
            .list_watched(ChannelRequest::default())
            .await
            .unwrap()
            .into_inner();
        assert_eq!(next(&mut listed).await.unwrap().state, Some(pair.state(2, 40)));
        assert_eq!(next(&mut listed).await, None);

        let request = ReadWatchedEventsRequest {
            id: pair.id(),
            follow: true,
            ..ReadWatchedEventsRequest::default()
        };
        let mut events = client.read_watched_events(request).await.unwrap().into_inner();
        pair.start(&bank).await.unwrap();
        assert_eq!(pair.close(&bank).await, Ok(()));
        for expected in [
            ("opened", 0),
            ("registered", 1),
            ("registered", 2),
            ("concluded", 2),
        ] {
            let event = next(&mut events)
                .await
                .and_then(|response| response.event)
                .unwrap();
            let kind = match event.kind {
                Some(Kind::Opened(_)) => "opened",
                Some(Kind::Registered(_)) => "registered",
                Some(Kind::Concluded(_)) => "concluded",
                other => panic!("{other:?}"),
            };
            assert_eq!((kind, event.version), expected);
        }
        let balances = balances(&members, &mut api(&south).await).await.unwrap();
        assert_eq!(balances, [0, MONEY - 40, 40]);
        assert_eq!(stop(&south, pair.id()).await, Ok(()));
        assert_eq!(next(&mut events).await, None);
    });
}

/// Waits until the dispute window of a registered payment channel has ended.
async fn wait_for_end_of_window(agent: &Agent, id: String) {
    let request = ReadWatchedEventsRequest {
        id,
        follow: true,
        ..ReadWatchedEventsRequest::default()
    };
    let mut client = watcher(agent).await;
    let mut events = client.read_watched_events(request).await.unwrap().into_inner();
    let end = loop {
        let event = next(&mut events).await.unwrap().event.unwrap();
        if matches!(event.kind, Some(Kind::Registered(_))) {
            break f64::from(u32::try_from(event.until).unwrap());
        }
    };
    let beat = || {
        agent
            .scraper()
            .scrape()
            .get(r#"ordain_agent_beat{channel="members"}"#)
    };
    until("the end of the window", async || beat() > Some(end)).await;
}

/// South is offline while north closes with state 1 and makes a move from there.
#[test]
fn late_refutation_ends_the_event_stream_after_the_move() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [bank, mut south]) = start(&runtime, "south", "UnknownPaymentChannels: leave");
    let mut pair = Pair::new(&members);
    pair.params.app = Some(nim::game(5));
    runtime.block_on(async {
        let setup = members.edited_setup(&["bank"], |setup| {
            setup.sequence += 1;
            let name = format!("settlement/{}", nim::NAME);
            setup
                .modules
                .push(services::wire::setup::Module { name, version: 1 });
        });
        let request = SubmitSetupRequest {
            setup: Some(setup),
            ..SubmitSetupRequest::default()
        };
        api(&bank).await.submit_setup(request).await.unwrap();
        pair.start(&bank).await.unwrap();
        pair.open(&bank).await.unwrap();
        pair.start(&south).await.unwrap();
        pair.publish(&south, pair.state(2, 40)).await.unwrap();
        south.kill();
        pair.close(&bank).await.unwrap();
        let from: LedgerState = prost::Message::decode(pair.state(1, 1).body).unwrap();
        let moved = pair.sign(MOVE, &nim::take(&from, 1).unwrap());
        let request = MoveWatchedRequest {
            channel: String::new(),
            id: pair.id(),
            part: Part::Leader.into(),
            state: moved.body,
            signature: moved.leader,
        };
        wait_for_end_of_window(&bank, pair.id()).await;
        watcher(&bank).await.move_watched(request).await.unwrap();

        south.launch();
        south.wait_until_ready();
        let request = ReadWatchedEventsRequest {
            id: pair.id(),
            follow: true,
            ..ReadWatchedEventsRequest::default()
        };
        let mut events = watcher(&south)
            .await
            .read_watched_events(request)
            .await
            .unwrap()
            .into_inner();
        let mut last = None;
        for _ in ["opened", "registered", "progressed"] {
            last = next(&mut events).await.and_then(|found| found.event?.kind);
        }
        assert!(matches!(last, Some(Kind::Progressed(_))), "{last:?}");
        let end = timeout(TIMEOUT, events.message()).await.unwrap();
        assert_eq!(code(end), Err(Code::DataLoss));
        assert_eq!(
            pair.publish(&south, pair.state(3, 50)).await,
            Err(Code::FailedPrecondition)
        );
    });
}

/// The leader has to start from four stones, so the follower wins by responding to its move.
#[test]
fn game_program_is_played_on_the_channel() {
    Runtime::new().expect("the runtime should start").block_on(async {
        let mut members = Members::new();
        members.start().await;
        let (bank, south) = (members.member("bank").await, members.member("south").await);
        let mut pair = Pair::new(&members);
        pair.keys = [(); 2].map(|()| AccountKey::generate());
        [pair.params.leader, pair.params.follower] = pair.keys.each_ref().map(|key| key.account().to_bytes());
        (pair.params.app, pair.params.window) = (Some(nim::game(4)), 50);
        bank.setup(members.setup_with_module(&["bank"], "settlement/example-nim"))
            .await
            .unwrap();
        bank.issue(EURO, pair.keys[0].account(), 100).await.unwrap();
        let first = SignedState {
            params: pair.params.clone(),
            sub: None,
            state: None,
        };
        let id = first.id();
        let games = [(&bank, Part::Leader), (&south, Part::Follower)]
            .map(|(member, part)| game::play(member, &pair.keys[part as usize], part, first.clone()));
        let dispute = async {
            until("it is watched", async || {
                bank.watcher().record(&id).await.is_some()
            })
            .await;
            let Signed { leader, follower, .. } = pair.sign(OPEN, &pair.params);
            assert_eq!(
                bank.open_watched(&id, leader, follower).await.unwrap(),
                services::Code::Ok
            );
            let closer = Closer {
                part: Part::Leader.into(),
                signature: pair.sign(CLOSE, &Close { id: id.clone() }).leader,
            };
            bank.close_watched(&id, Some(closer)).await.unwrap();
        };
        let (payouts, ()) = tokio::join!(
            timeout(2 * TIMEOUT, futures::future::try_join_all(games)),
            dispute
        );
        assert_eq!(payouts.unwrap().unwrap(), [shares(100), shares(100)]);
        for member in [bank, south] {
            member.stop().await;
        }
    });
}

#[test]
fn closes_are_streamed_listed_and_counted_after_kill() {
    let runtime = Runtime::new().expect("the runtime should start");
    let (members, [bank, mut north]) = start(&runtime, "north", "");
    let mut history = runtime.block_on(async {
        issue(&mut api(&bank).await, account(&members, "bank"), 100)
            .await
            .unwrap();
        let mut client =
            ArbitratorClient::new(transport(bank.api()).await.expect("the agent should be serving"));
        let request = ReadClosedChannelsRequest {
            follow: true,
            ..ReadClosedChannelsRequest::default()
        };
        client.read_closed_channels(request).await.unwrap().into_inner()
    });
    for (end, kind) in [("finish", "cooperative"), ("close", "local")] {
        let id = runtime.block_on(open(&bank, "north", [30, 0]));
        let stopped = runtime.block_on(stop(&bank, id.clone()));
        assert_eq!(
            stopped,
            Err(Code::NotFound),
            "it is the agent's, and no application's"
        );
        bank.succeed(&["payment", "send", &id, "7", "--key", &random_key()]);
        bank.succeed(&["payment", end, &id]);
        let closed = loop {
            let closed = runtime.block_on(next(&mut history)).unwrap();
            assert_eq!((&closed.id, &closed.kind[..]), (&id, kind));
            if closed.is_resolved {
                break closed;
            }
        };
        let balance = &closed.contracts[0];
        assert_eq!((balance.amount, &balance.outcome[..]), (23, "paid_out"));
        assert_eq!(closed.partner_name, "north");
    }

    let paid_out = r#"ordain_agent_resolved_contracts{channel="members",outcome="paid_out"}"#;
    let scraper = north.scraper();
    runtime.block_on(until("north has both", async || {
        scraper.scrape().get(paid_out) == Some(2.0)
    }));
    north.kill();
    north.launch();
    runtime.block_on(until("it serves", async || {
        transport(north.api()).await.is_some()
    }));
    let table = String::from_utf8(north.run(&["payment", "closed"]).stdout).unwrap();
    let objects = north.run(&["payment", "closed", "--json"]).stdout;
    let objects = serde_json::Deserializer::from_slice(&objects).into_iter::<serde_json::Value>();
    let newest = objects.last().unwrap().unwrap();
    assert_eq!(newest["kind"], "remote");
    let rows: Vec<_> = table.lines().skip(1).collect();
    assert_eq!(rows.len(), 2, "{table}");
    let scrape = scraper.scrape();
    for (row, kind) in std::iter::zip(rows, ["cooperative", "remote"]) {
        let cells: Vec<_> = row.split_whitespace().collect();
        assert_eq!(
            (cells[3], &cells[5..]),
            (kind, &["balance", EURO, "7", "paid", "out"][..])
        );
        let series = format!(r#"ordain_agent_closed_payment_channels{{channel="members",kind="{kind}"}}"#);
        assert_eq!(scrape.get(&series), Some(1.0));
    }
}
