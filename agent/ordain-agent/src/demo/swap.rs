//! `ordain-agent demo --swap`: two channels, each with its own node, clock and asset. The shop exchanges euros for the
//! customer's dollars. While the shop is offline, the customer submits the most favourable state to each channel.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cli::Failure;
use devnet::{Node, members};
use indicatif::HumanCount;
use protos::ChannelId;
use services::member::{Member, PaymentError, WithoutGuard};
use services::modules::swap_channel::{self, Agreement, CLOSE};
use services::modules::{Rules, setup};
use services::swaps::{Amount, Exchange, Stage, SwapError, SwapLedger, SwapOpening, Swaps};
use services::wire::settlement::{Closer, Part, Signed};
use services::wire::setup::asset::Source;
use services::wire::setup::{Asset, Issuer, Module, Setup, Windows};
use services::wire::swap_channel::swap_channel_message::Kind;
use services::wire::swap_channel::{Register, SwapChannel, SwapChannelMessage};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};

use super::steps::{expect, millis};
use super::{DemoNetwork, MEMBERS, POLL_INTERVAL, TIMEOUT, cheat, explain, join, start_node};

const BANK: &str = MEMBERS[0];
const CUSTOMER: &str = MEMBERS[1];
const SHOP: &str = MEMBERS[2];
/// Name, asset and beat interval of each channel.
const LEDGERS: [(&str, &str, Duration); 2] = [
    ("euros", "eur", Duration::from_millis(200)),
    ("dollars", "usd", Duration::from_millis(300)),
];
/// The shop's euros, and the customer's dollars.
const DEPOSITS: [u64; 2] = [100_000, 120_000];
/// The amounts that the shop and the customer exchange.
const EXCHANGED: [u64; 2] = [50_000, 55_000];
const WINDOW: Duration = Duration::from_secs(3);

/// A member of both channels.
struct Agent {
    members: [Member; 2],
    swaps: Swaps,
}

struct SwapDemo {
    networks: [DemoNetwork; 2],
}

pub(super) async fn run() -> Result<(), Failure> {
    let started_at = Instant::now();
    let (euros, euro_node, _euro_folder) = start_channel(0, started_at).await?;
    let (dollars, dollar_node, _dollar_folder) = start_channel(1, started_at).await?;
    let demo = SwapDemo {
        networks: [euros, dollars],
    };
    demo.print("two channels, euros and dollars, each with its own node; bank, customer and shop are members of both");
    let outcome = demo.run().await;
    for node in [euro_node, dollar_node] {
        node.stop().await.map_err(|error| explain(&error))?;
    }
    outcome
}

async fn start_channel(index: usize, started_at: Instant) -> Result<(DemoNetwork, Node, TempDir), Failure> {
    let folder = TempDir::with_prefix("ordain-demo-").map_err(Failure::new)?;
    let channel = ChannelId::parse(LEDGERS[index].0).map_err(Failure::new)?;
    let files = members::make(folder.path(), &channel, &[BANK, CUSTOMER, SHOP]).map_err(Failure::new)?;
    let node = start_node(folder.path()).await?;
    join(&folder).await?;
    Ok((DemoNetwork { started_at, files }, node, folder))
}

fn amount(index: usize, amounts: [u64; 2]) -> Amount {
    Amount {
        channel: LEDGERS[index].0.to_owned(),
        asset: LEDGERS[index].1.to_owned(),
        amount: amounts[index],
    }
}

fn money(index: usize, amounts: [u64; 2]) -> String {
    let (asset, cents) = (LEDGERS[index].1.to_uppercase(), amounts[index]);
    format!("{asset} {}.{:02}", HumanCount(cents / 100), cents % 100)
}

async fn within<T>(what: &str, work: impl Future<Output = T>) -> Result<T, Failure> {
    let done = timeout(TIMEOUT, work).await;
    done.map_err(|_| Failure::new(format!("timed out after {TIMEOUT:?} waiting until {what}")))
}

async fn until(what: &str, holds: impl Fn() -> bool) -> Result<(), Failure> {
    within(what, async {
        while !holds() {
            sleep(POLL_INTERVAL).await;
        }
    })
    .await
}

impl Agent {
    fn balances(&self, of: &str) -> [u64; 2] {
        self.members.each_ref().map(|member| {
            let balances = member
                .balances(DemoNetwork::key(of).account())
                .unwrap_or_default();
            balances.first().map_or(0, |(_, amount)| *amount)
        })
    }

    fn on_ledgers(&self, id: &Bytes) -> [SwapChannel; 2] {
        self.members.each_ref().map(|member| {
            let found = member.replica().read(|state| swap_channel::find(state, id));
            found.ok().flatten().unwrap_or_default()
        })
    }

    async fn stop(self) {
        for member in self.members {
            member.stop().await;
        }
    }
}

impl SwapDemo {
    fn print(&self, what: &str) {
        self.networks[0].print(what);
    }

    async fn run(&self) -> Result<(), Failure> {
        let bank = self.start(BANK).await?;
        let (customer, shop) = (self.start(CUSTOMER).await?, self.start(SHOP).await?);
        self.issue(&bank).await?;
        let has_seen = |agent: &&Agent| [agent.balances(SHOP)[0], agent.balances(CUSTOMER)[1]] == DEPOSITS;
        until("the agents see the issued funds", || {
            [&customer, &shop].iter().all(has_seen)
        })
        .await?;
        let id = self.open(&shop).await?;
        self.exchange(&shop, &customer, &id).await?;
        let (params, newest) = customer.swaps.newest(&id).map_err(Failure::new)?;
        shop.stop().await;
        customer.stop().await;
        self.print("the shop closes for the night: its application and its agent are offline");
        self.cheat(&bank, &params, newest.clone()).await?;
        let is_refuted = || {
            let channels = bank.on_ledgers(&id);
            channels
                .iter()
                .all(|channel| channel.registered() == newest.as_ref())
        };
        until("the guard refutes the old state", is_refuted).await?;
        self.print(
            "the bank's agent acts as the shop's guard: both channels now have the post-exchange state",
        );
        let _shop = self.start(SHOP).await?;
        self.print("the shop's agent is back online, and only has to wait for the dispute window to end");
        let is_paid = || bank.on_ledgers(&id).iter().all(|channel| channel.is_closed);
        until("both channels pay out", is_paid).await?;
        self.report(&bank)
    }

    async fn start(&self, name: &str) -> Result<Agent, Failure> {
        let start = async |index: usize| {
            let mut settings = self.networks[index].settings(name);
            settings.terms.accept = BTreeMap::from([(LEDGERS[index].1.to_owned(), DEPOSITS[index])]);
            if !settings.guards.is_empty() {
                settings.without_guard = WithoutGuard::Wait;
            }
            let guard_for = settings.guard_for.clone();
            let member = Member::start(settings, Rules::default()).await;
            let member = member.map_err(Failure::new)?;
            let ledger = SwapLedger::new(LEDGERS[index].0, member.payments(), &guard_for);
            Ok::<_, Failure>((member, ledger))
        };
        let (euros, dollars) = (start(0).await?, start(1).await?);
        Ok(Agent {
            members: [euros.0, dollars.0],
            swaps: Swaps::start(vec![euros.1, dollars.1]).map_err(Failure::new)?,
        })
    }

    async fn issue(&self, bank: &Agent) -> Result<(), Failure> {
        for (index, owner) in [SHOP, CUSTOMER].into_iter().enumerate() {
            let (member, (_, asset, interval)) = (&bank.members[index], LEDGERS[index]);
            let setup = self.networks[index].sign(member.replica().channel(), &setup(asset, interval))?;
            expect(member.setup(setup).await.map_err(Failure::new)?)?;
            let issued = member.issue(asset, DemoNetwork::key(owner).account(), DEPOSITS[index]);
            expect(issued.await.map_err(Failure::new)?)?;
            self.print(&format!(
                "the bank issues {} to the {owner}",
                money(index, DEPOSITS)
            ));
        }
        Ok(())
    }

    async fn open(&self, shop: &Agent) -> Result<Bytes, Failure> {
        let opening = SwapOpening {
            partner: DemoNetwork::key(CUSTOMER).account().to_string(),
            own: vec![amount(0, DEPOSITS)],
            theirs: vec![amount(1, DEPOSITS)],
            window: WINDOW,
        };
        let opened = within("the swap channel opens", async {
            loop {
                match shop.swaps.open(&opening).await {
                    Err(SwapError::Terms(PaymentError::NoPartner { .. })) => sleep(POLL_INTERVAL).await,
                    opened => return opened,
                }
            }
        });
        let id = opened.await?.map_err(Failure::new)?;
        self.print("the customer and the shop deposit their entire balances into one swap channel");
        Ok(id)
    }

    async fn exchange(&self, shop: &Agent, customer: &Agent, id: &Bytes) -> Result<(), Failure> {
        let exchange = |give: usize| Exchange {
            give: amount(give, EXCHANGED),
            get: amount(1 - give, EXCHANGED),
        };
        let is_open = || customer.swaps.list().iter().any(|info| info.stage == Stage::Open);
        until("the customer sees the swap channel", is_open).await?;
        customer
            .swaps
            .offer(id, &exchange(1), TIMEOUT)
            .await
            .map_err(Failure::new)?;
        let is_offered = || shop.swaps.list().iter().any(|info| info.partners_offer.is_some());
        until("the shop receives the offer", is_offered).await?;
        let accepted = within("the exchange completes", shop.swaps.accept(id, &exchange(0))).await?;
        accepted.map_err(Failure::new)?;
        let [euros, dollars] = [0, 1].map(|index| money(index, EXCHANGED));
        self.print(&format!(
            "the customer offers {dollars} for {euros}, and the shop accepts: the exchange takes one state update and needs no block"
        ));
        Ok(())
    }

    /// Claims the euros with the latest state, and keeps the dollars with the initial one.
    async fn cheat(&self, bank: &Agent, params: &Bytes, newest: Option<Signed>) -> Result<(), Failure> {
        let agreement =
            Agreement::read(params).ok_or_else(|| Failure::new("cannot decode the swap channel's params"))?;
        let closer = Closer {
            part: Part::Follower.into(),
            signature: agreement.sign(&DemoNetwork::key(CUSTOMER), CLOSE, agreement.id()),
        };
        for (index, state) in [(1, None), (0, newest)] {
            let register = Register {
                params: params.clone(),
                closer: Some(closer.clone()),
                state,
                permit: Bytes::new(),
            };
            let kind = Some(Kind::Register(register));
            let connection = &self.networks[index].files(CUSTOMER).connection;
            let channel = bank.members[index].replica().channel();
            cheat::send(
                connection,
                channel,
                swap_channel::NAME,
                &SwapChannelMessage { kind },
            )
            .await?;
        }
        self.print("the customer cheats: it closes the euro channel with the state after the exchange, and the dollar \
             channel with the state before it");
        Ok(())
    }

    fn report(&self, bank: &Agent) -> Result<(), Failure> {
        let expected = [
            (CUSTOMER, [EXCHANGED[0], DEPOSITS[1] - EXCHANGED[1]]),
            (SHOP, [DEPOSITS[0] - EXCHANGED[0], EXCHANGED[1]]),
        ];
        super::print_line(format_args!(
            "\n  {:<10} {:>16} {:>16}",
            "member", LEDGERS[0].0, LEDGERS[1].0
        ));
        for (name, _) in expected {
            let [euros, dollars] = [0, 1].map(|index| money(index, bank.balances(name)));
            super::print_line(format_args!("  {name:<10} {euros:>16} {dollars:>16}"));
        }
        super::print_line("");
        if let Some((name, right)) = expected
            .iter()
            .find(|(name, right)| bank.balances(name) != *right)
        {
            return Err(Failure::new(format!(
                "the demo ended with an unexpected result: the {name} should have {} and {}",
                money(0, *right),
                money(1, *right)
            )));
        }
        self.print("every balance is correct on both channels");
        Ok(())
    }
}

fn setup(asset: &str, interval: Duration) -> Setup {
    let issuer = Issuer {
        organisation: BANK.to_owned(),
        limit: u64::MAX,
    };
    let mut setup = Setup {
        interval_ms: millis(interval),
        // The only member whose agent is always up.
        tickers: vec![BANK.to_owned()],
        windows: Some(Windows {
            payment_min_ms: millis(interval),
            payment_max_ms: millis(TIMEOUT),
            ..Windows::default()
        }),
        assets: vec![Asset {
            name: asset.to_owned(),
            unit: format!("{} 0.01", asset.to_uppercase()),
            source: Some(Source::Issuer(issuer)),
        }],
        ..setup::defaults()
    };
    setup.modules.push(Module {
        name: swap_channel::NAME.to_owned(),
        version: 1,
    });
    setup
}
