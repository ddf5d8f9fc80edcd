//! Applies the events of a plan.

use std::time::Duration;

use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use services::modules::settlement::nim;
use services::wire::settlement::{Params, Part};
use tracing::info;

use super::World;
use crate::scenarios::agent::{Agent, Outage};
use crate::scenarios::books::RATE;
use crate::scenarios::chain::{DOLLAR, EURO, FRANC, YEN};
use crate::scenarios::member::DEPOSIT;
use crate::scenarios::member::names::NAMES;
use crate::scenarios::network::{GUARDS, PARTNER};
use crate::scenarios::orderers::Fault;
use crate::scenarios::plan::{Custom, Event, outage_time};

/// How long an agent may take to reconnect to a restarted guard and to send it the newest states.
const RECONNECT_TIME: Duration = Duration::from_secs(15);

impl World {
    pub(super) fn apply(&mut self, event: Event) {
        self.observe_chains();
        info!("{event:?}");
        let (random, orderers) = (self.random.random(), &self.around.ledgers[0]);
        match event {
            Event::Member(action) => self.member().spawn(|user| user.act(action, random)),
            Event::Partner(action) => self.partner.act(action),
            Event::Application(step) => self.run_application(step),
            Event::MemberEarns => {
                self.around
                    .books
                    .lock()
                    .issue(&mut orderers.chain(), DOLLAR, 1 + random % 3000);
            }
            Event::MemberBuys => self.member().request_session(),
            Event::MemberPaysInvoice => {
                let amount = DEPOSIT / 4;
                let invoice = self.partner.invoice(amount);
                self.member().spawn(|user| user.pay_invoice(invoice, amount));
            }
            Event::MemberForwards => {
                self.around.books.lock().asset(EURO).uncertain += DEPOSIT / 2;
                self.partner.route(DEPOSIT / 2);
            }
            Event::MemberOutage(outages) => self.begin_outage(0, outages),
            Event::GuardOutage(outages) => {
                let guard = self.random.random_range(1..self.agents.len());
                self.begin_outage(guard, outages);
            }
            Event::CopyFolder if self.setting.loses_records() && self.member().is_healthy() => {
                self.agents[0].copy_folder();
                self.partner.save();
                self.around.books.lock().intentions.note_copy();
            }
            Event::CopyFolder => {}
            Event::ReassignNames => self.reassign_names(),
            Event::GuardLosesRecords => self.lose_guard_records(),
            Event::OrdererFault(node, fault) => {
                orderers.set_fault(Some((node, self.at_current_height(fault))));
            }
            Event::OrderersRecover => orderers.set_fault(None),
            Event::OrderDelayed => orderers.chain().order_delayed(),
            Event::Prune => orderers.prune(0),
        }
    }

    fn run_application(&mut self, step: Custom) {
        let (member, mut books) = (&self.agents[0], self.around.books.lock());
        match step {
            Custom::Agree => self.agreed = Some(self.partner.agree_on_custom()),
            Custom::Open => member.spawn(|user| user.watch(self.agreed.take().unwrap())),
            Custom::Play => {
                let mut game = nim::game(1);
                game.first.as_mut().unwrap().set_turn(Part::Follower);
                books.asset(EURO).uncertain += 1;
                member.spawn(|user| {
                    user.watch(Params {
                        app: Some(game),
                        ..self.partner.new_params(1)
                    })
                });
            }
            Custom::OpenSwap => member.spawn(|user| user.watch_swap(self.partner.add_swap(DEPOSIT, true))),
            // An application signs no state while it cannot reach its watcher.
            Custom::Pay | Custom::Exchange if !member.is_healthy() => {}
            Custom::Pay => {
                let amount = self.random.random_range(200..1000);
                if let Some(state) = self
                    .partner
                    .pay_custom(|id| books.watched.contains_key(id), amount)
                {
                    books.asset(EURO).uncertain += amount;
                    member.spawn(|user| user.publish_payment(state, amount));
                }
            }
            Custom::Exchange => {
                if let Some(state) = self.partner.exchange_custom(|id| books.watched.contains_key(id)) {
                    books.asset(YEN).expenses += 1;
                    books.asset(FRANC).uncertain += RATE;
                    member.spawn(|user| user.publish_exchange(state));
                }
            }
        }
    }

    fn begin_outage(&mut self, index: usize, outages: &[Outage]) {
        let (outage, time) = (
            *outages.choose(&mut self.random).unwrap(),
            outage_time(&mut self.random),
        );
        if self.is_defending || self.now < self.reconnected_at || !self.agents[index].is_healthy() {
            return;
        }
        info!("{outage:?} of the {} for {time:?}", self.agents[index].org());
        self.agents[index].begin_outage(outage, self.now, self.now + time);
        if index == 0 {
            self.note_member_outage(outage);
        }
    }

    /// A name can also be removed, or get the address of a guard that does not run.
    fn reassign_names(&mut self) {
        let was_healthy = self.member().is_healthy();
        self.begin_outage(0, &[Outage::Crash]);
        if !was_healthy || self.member().is_healthy() {
            return;
        }
        let choices = [
            Some(PARTNER),
            Some(PARTNER),
            Some(GUARDS[0]),
            Some(GUARDS[1]),
            None,
        ];
        let choose = |name| Some((name, (*choices.choose(&mut self.random)?)?));
        let owners = NAMES.into_iter().filter_map(choose).collect();
        info!("the names are {owners:?}");
        let partners = self.around.books.lock().names.assign(owners);
        self.agents[0].set_partners(partners);
    }

    /// The member's agent must have the newest states, and time to reconnect before the next outage.
    fn lose_guard_records(&mut self) {
        let has_states =
            self.agents.iter().all(Agent::is_healthy) && !self.around.books.lock().was_rolled_back;
        if !has_states || !self.partner.threats().is_empty() {
            return;
        }
        let index = self.random.random_range(1..self.agents.len());
        let outage = *[Outage::Rollback, Outage::Restore]
            .choose(&mut self.random)
            .unwrap();
        info!("{outage:?} of the {}", self.agents[index].org());
        self.agents[index].begin_outage(outage, self.now, self.now);
        self.reconnected_at = self.now + RECONNECT_TIME;
    }

    /// The member knows about a restore and an import, because its operator runs these commands.
    fn note_member_outage(&mut self, outage: Outage) {
        let mut books = self.around.books.lock();
        match outage {
            Outage::Import => {
                books.intentions.note_import();
            }
            Outage::Rollback => books.was_rolled_back_silently = true,
            _ => {}
        }
        if matches!(outage, Outage::Rollback | Outage::Restore) {
            books.was_rolled_back = true;
            books.intentions.note_lost_records();
            self.partner.rewind();
        }
    }

    /// Pauses the running agents. They return earlier if a threat requires it.
    pub(super) fn pause_until(&mut self, end: Duration) {
        self.observe_chains();
        for agent in self
            .agents
            .iter_mut()
            .filter(|agent| agent.is_healthy() && !self.is_defending)
        {
            agent.begin_outage(Outage::Pause, self.now, end);
        }
    }

    /// Converts the percentage in a planned fault to a block height.
    fn at_current_height(&self, fault: Fault) -> Fault {
        let height = |percent: u64| (self.around.ledgers[0].chain().height() * percent / 100).max(1);
        match fault {
            Fault::Lagging(percent) => Fault::Lagging(height(percent)),
            Fault::Censoring(percent) => Fault::Censoring(height(percent)),
            fault => fault,
        }
    }
}
