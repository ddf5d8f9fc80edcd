//! Payments through an intermediary and in sub-channels, including when one agent loses power in the middle of a write.

use futures::future::join_all;

use super::*;
use payments::Invoice;
use payments::preimages::hash;
use payments::wire::payments::{Pay, Verdict};
use state::testing::key;

const AMOUNT: u64 = 250;
/// Maximum amount that the bank forwards.
const PASSED_ON_MAX: u64 = 500;
const CUTS_MAX: u64 = 10;
/// How long agents keep a payment's preimage, in one-second beats.
const KEPT: u64 = 8 * 24 * 60 * 60;

/// A payer, the bank and a recipient, each of which dials the previous one.
struct Route {
    _orderer: Arc<FakeOrderer>,
    agents: [Agent; 3],
    /// The payment channels, each funded entirely by the first of its two parties.
    ids: [Bytes; 2],
}

fn keys() -> [AccountKey; 3] {
    [alice(), key(3), bob()]
}

impl Route {
    async fn new() -> Self {
        let mut chain = Chain::new(Rules::default());
        for key in &keys()[..2] {
            chain.issue(key.account(), DEPOSIT);
        }
        let blocks = chain.sealed();
        let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
        let mut agents = Vec::new();
        let mut partners = BTreeMap::new();
        for key in keys() {
            let port = devnet::ports::free().unwrap();
            let mut settings = settings(key, port, std::mem::take(&mut partners));
            settings.terms.forward = BTreeMap::from([(EURO.to_owned(), PASSED_ON_MAX)]);
            partners.insert("the one before".to_owned(), format!("127.0.0.1:{port}"));
            agents.push(Agent::start(settings, address, Disk::default()).await);
        }
        let Ok(agents) = <[Agent; 3]>::try_from(agents) else {
            panic!("expected three agents");
        };
        let [payer, bank, receiver] = &agents;
        let ids = [open(payer, bank).await, open(bank, receiver).await];
        Self {
            _orderer: orderer,
            agents,
            ids,
        }
    }

    /// Pays the invoice through the bank.
    async fn pay(&self, invoice: &Invoice) -> Result<(), PaymentError> {
        let [payer, bank, _] = &self.agents;
        let route = [bank.settings.key.account().to_string()];
        let receipt = payer.payments.send_over(&route, invoice).await?;
        assert_eq!(hash(&receipt), invoice.hash);
        Ok(())
    }

    /// Returns the balances of the payer and the bank in the payment channels that they opened.
    fn balances(&self) -> [u64; 2] {
        [0, 1].map(|at| {
            let id = &self.ids[at];
            let found = self.agents[at].payments.list().into_iter();
            let mut found = found.filter(|channel| channel.id == *id);
            let channel = found.next().expect("it is open");
            let [balance] = &channel.assets[..] else {
                panic!("expected one asset");
            };
            assert_eq!(balance.own + balance.theirs + balance.locked, DEPOSIT);
            balance.own
        })
    }

    /// Returns which agents have the preimage of an invoice.
    fn knows(&self, invoice: &Invoice) -> [bool; 3] {
        let knows = |agent: &Agent| agent.payments.preimages().get(&invoice.hash).is_some();
        self.agents.each_ref().map(knows)
    }

    /// Makes all agents prune the records that have expired by this beat.
    async fn forget_until(&self, beat: u64) {
        for agent in &self.agents {
            agent.payments.forget_until(beat).await.unwrap();
        }
    }

    async fn end(self) {
        join_all(self.agents.iter().map(|agent| agent.tasks.end())).await;
    }
}

/// Opens a payment channel once `one` sees its funds and is connected to `other`.
async fn open(one: &Agent, other: &Agent) -> Bytes {
    while one.balance(&one.settings.key) < DEPOSIT {
        sleep(POLL_INTERVAL).await;
    }
    let opening = Opening {
        partner: other.settings.key.account().to_string(),
        asset: EURO.to_owned(),
        own: DEPOSIT,
        theirs: 0,
        window: Duration::from_secs(10),
    };
    loop {
        match one.payments.open(opening.clone()).await {
            Err(PaymentError::NoPartner { .. }) => sleep(POLL_INTERVAL).await, // not connected yet
            opened => return opened.unwrap(),
        }
    }
}

#[tokio::test]
async fn invoice_is_paid_once_through_an_intermediary() {
    let route = Route::new().await;
    let shop = &route.agents[2].payments;
    let mut received = shop.received();
    let invoice = shop.request(EURO, AMOUNT).await.unwrap();
    let text = invoice.to_string();
    let read = route.agents[0].payments.read_invoice(&text).unwrap();
    for _ in 0..2 {
        let paid = timeout(TIMEOUT, route.pay(&read)).await;
        paid.expect("completes in time").unwrap();
    }
    let money = timeout(TIMEOUT, received.recv()).await.unwrap().unwrap();
    assert_eq!((money.amount, &money.id), (AMOUNT, &route.ids[1]));
    assert_eq!(money.reference, hex::encode(invoice.hash));
    assert_eq!(route.balances(), [DEPOSIT - AMOUNT; 2]);
    route.end().await;
}

/// The payer keeps the preimage as its receipt, which prevents paying twice.
#[tokio::test]
async fn payment_is_eventually_pruned_by_all_but_the_payer() {
    let mut route = Route::new().await;
    let invoice = route.agents[2].payments.request(EURO, AMOUNT).await.unwrap();
    let paid = timeout(TIMEOUT, route.pay(&invoice)).await;
    paid.expect("completes in time").unwrap();
    let settled = async {
        let has_lock = |agent: &Agent| agent.payments.has_incoming(&invoice.hash);
        while route.agents.iter().any(has_lock) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(TIMEOUT, settled).await.expect("all locks are settled");
    route.forget_until(KEPT - 1).await;
    assert_eq!(route.knows(&invoice), [true; 3]);
    for agent in &mut route.agents {
        agent.restart(0).await;
    }
    for agent in &route.agents {
        agent.payments.ready().await;
    }
    assert_eq!(route.knows(&invoice), [true; 3]);
    route.forget_until(KEPT).await;
    assert_eq!(route.knows(&invoice), [true, false, false]);

    let paid = timeout(TIMEOUT, route.pay(&invoice)).await;
    paid.expect("it has the receipt").unwrap();
    let bank = &route.agents[1].payments;
    let pays_too = async {
        loop {
            match bank.send_over(&[], &invoice).await {
                Err(PaymentError::NoPartner { .. }) => sleep(POLL_INTERVAL).await, // not connected yet
                paid => break paid,
            }
        }
    };
    let paid = timeout(TIMEOUT, pays_too).await.expect("completes in time");
    let error = paid.unwrap_err().to_string();
    assert!(error.contains("invoice is unknown"), "{error}");
    assert_eq!(route.balances(), [DEPOSIT - AMOUNT; 2]);
    route.end().await;
}

#[tokio::test]
async fn undeliverable_payment_is_refunded_with_the_reason() {
    let route = Route::new().await;
    let request = async |amount| route.agents[2].payments.request(EURO, amount).await.unwrap();
    let too_much = request(PASSED_ON_MAX + 1).await;
    let mut too_little = request(AMOUNT).await;
    too_little.amount -= 1;
    for (invoice, reason) in [
        (too_much, "forwards at most 500 eur"),
        (too_little, "does not match the invoice"),
    ] {
        let paid = timeout(TIMEOUT, route.pay(&invoice)).await;
        let error = paid.expect("completes in time").unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        assert_eq!(route.balances(), [DEPOSIT; 2]);
    }
    route.end().await;
}

#[tokio::test]
async fn forwarded_payment_is_no_receipt_for_the_intermediary() {
    let mut route = Route::new().await;
    let [_, bank, shop] = route.agents.each_ref().map(|agent| &agent.payments);
    let request = async || shop.request(EURO, AMOUNT).await.unwrap();
    let invoices = [request().await, request().await];
    let mut too_little = invoices[0].clone();
    too_little.amount -= 1;
    let refunded = timeout(TIMEOUT, bank.send_over(&[], &too_little)).await;
    assert!(
        matches!(refunded, Ok(Err(PaymentError::GivenBack(_)))),
        "{refunded:?}"
    );
    for invoice in &invoices {
        let paid = timeout(TIMEOUT, route.pay(invoice)).await;
        paid.expect("completes in time").unwrap();
    }
    for _ in 0..2 {
        let [payer, bank, _] = route.agents.each_ref().map(|agent| &agent.payments);
        for invoice in [&too_little, &invoices[1]] {
            let paid = bank.send_over(&[], invoice).await;
            assert!(
                matches!(paid, Err(PaymentError::PassedOver(Verdict::Used))),
                "{paid:?}"
            );
            assert_eq!(bank.paid_with(&invoice.hash).unwrap(), None);
            assert!(!bank.may_pay(&invoice.hash));
            let recorded = payer.paid_with(&invoice.hash).unwrap();
            assert_eq!(recorded.map(|paid| paid.amount), Some(AMOUNT));
        }
        route.agents[1].restart(0).await;
    }
    route.end().await;
}

#[tokio::test]
async fn sub_channel_carries_payments_until_it_is_settled() {
    let route = Route::new().await;
    let (payer, bank) = (&route.agents[0].payments, &route.agents[1].payments);
    let id = &route.ids[0];
    let sub = payer.open_sub(id, EURO, 100, 0).await.unwrap();
    let send = async |amount| payer.pay_in(id, &sub, EURO, amount, Bytes::new()).await.unwrap();
    send(30).await;
    let change = Pay {
        amount: 10,
        ..Pay::default()
    };
    let returned = bank.pay_all_in(id, &sub, vec![change; 2]).await;
    assert!(returned.iter().all(Result::is_ok), "{returned:?}");
    send(1).await; // ensures that the payer has received the other payments too
    let shown = payer.list().into_iter().find(|channel| channel.id == *id);
    let shown = shown.expect("it is open");
    assert_eq!(shown.assets[0].own, DEPOSIT - 100);
    assert_eq!((&shown.subs[0].id, shown.subs[0].assets[0].own), (&sub, 89));
    let finished = payer.finish(id).await;
    assert!(matches!(finished, Err(PaymentError::HasSubs)));
    bank.settle_sub(id, &sub).await.unwrap();
    payer.pay(id, EURO, 1, Bytes::new()).await.unwrap();
    assert_eq!(route.balances()[0], DEPOSIT - 12);
    route.end().await;
}

/// Runs the whole scenario. `cut` specifies which disk loses power and after how many steps. Returns the step counts of
/// all disks.
async fn play(cut: Option<(usize, u64)>) -> [u64; 3] {
    let mut route = Route::new().await;
    let invoice = route.agents[2].payments.request(EURO, AMOUNT).await.unwrap();
    let begin = route.agents.each_ref().map(|agent| agent.disk.steps());
    if let Some((who, steps)) = cut {
        route.agents[who].disk.cut_after(steps);
    }
    loop {
        let power_loss = async {
            while !route.agents.iter().any(|agent| agent.disk.is_off()) {
                sleep(POLL_INTERVAL).await;
            }
        };
        let is_paid = tokio::select! {
            paid = route.pay(&invoice) => paid.is_ok(),
            () = power_loss => false,
        };
        for agent in &mut route.agents {
            agent.recover(1).await;
        }
        if is_paid && route.balances() == [DEPOSIT - AMOUNT; 2] {
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    let steps = [0, 1, 2].map(|who| route.agents[who].disk.steps().saturating_sub(begin[who]));
    route.end().await;
    steps
}

#[tokio::test]
async fn routed_payment_arrives_once_after_any_power_cut() {
    let steps = timeout(TIMEOUT, play(None)).await.expect("completes in time");
    let all = [0, 1, 2].map(|who| cuts(steps[who], CUTS_MAX).map(move |cut| (who, cut)));
    let runs = all.into_iter().flatten().map(|cut| async move {
        let played = timeout(TIMEOUT, play(Some(cut))).await;
        assert!(played.is_ok(), "{cut:?}: it does not come to an end");
    });
    let runs = stream::iter(runs).buffer_unordered(CONCURRENT_MAX);
    runs.collect::<Vec<()>>().await;
}
