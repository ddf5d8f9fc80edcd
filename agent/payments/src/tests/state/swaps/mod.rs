//! Tests Bob's agent on two ordering channels. Alice is the leader of Bob's swap channel. Alice and Carol share another
//! swap channel, which Bob guards or watches.

mod applications;
mod ending;
mod guard;

use protos::BlockNumber;

use super::*;
use crate::arbitrator::{self, ChainArbitrator};
use crate::swaps::{SwapLedger, Swaps};
use ::state::fold::Fold;
use ::state::modules::clock;
use ::state::modules::swap_channel::{self, Agreement, CLOSE, OPEN, STATE};
use ::state::testing::{list, next_block, tick_for};
use ::state::wire::settlement::{Balances, Closer, Signed};
use ::state::wire::swap_channel::swap_channel_message::Kind;
use ::state::wire::swap_channel::{Ledger, Params, Register, State, SwapChannelMessage};

/// Dispute window on both ledgers, in beats.
const WINDOW: u64 = 4;
const DEPOSIT: u64 = 100;

/// Two ordering channels before the agent starts, and a signed swap channel between Alice and a follower.
struct Market {
    genesis: [SealedBlock; 2],
    chains: [Chain; 2],
    keys: [AccountKey; 2],
    params: Params,
    agreement: Agreement,
}

impl Market {
    fn signed(follower: AccountKey) -> Self {
        let entries = MATERIAL.genesis.decode().unwrap().data.unwrap().data;
        let other = protos::block::next(BlockNumber(0), &[1; 32], entries);
        let genesis = [MATERIAL.genesis.clone(), SealedBlock::seal(&other).unwrap()];
        let keys = [alice(), follower];
        let chains = genesis.each_ref().map(|genesis| {
            let mut chain = Chain::bare(Rules::default());
            chain.fold = Fold::new(ChannelTag(*genesis.hash()), Rules::default());
            let mut setup = chain.setup();
            list(&mut setup, swap_channel::NAME);
            assert_eq!(chain.activate(&setup), Code::Ok);
            for key in &keys {
                chain.issue(key.account(), DEPOSIT);
            }
            chain
        });
        let ledger = |genesis: &SealedBlock| Ledger {
            channel: Bytes::copy_from_slice(genesis.hash()),
            asset: EURO.to_owned(),
            window: WINDOW,
        };
        let params = Params {
            leader: keys[0].account().to_bytes(),
            follower: keys[1].account().to_bytes(),
            ledgers: genesis.iter().map(ledger).collect(),
            first: Some(balances(0)),
            nonce: Bytes::new(),
        };
        let agreement = Agreement::read(&params.encode_to_vec().into()).unwrap();
        Self {
            genesis,
            chains,
            keys,
            params,
            agreement,
        }
    }

    fn opened(follower: AccountKey) -> Self {
        let mut market = Self::signed(follower);
        for ledger_index in 0..2 {
            market.submit(ledger_index, Kind::Open(market.signed_params()));
        }
        market
    }

    fn id(&self) -> Id {
        self.agreement.id().clone()
    }

    fn sign(&self, purpose: ::state::account::Purpose, body: Bytes) -> Signed {
        let [leader, follower] = self
            .keys
            .each_ref()
            .map(|key| self.agreement.sign(key, purpose, &body));
        Signed {
            body,
            leader,
            follower,
        }
    }

    fn signed_params(&self) -> Signed {
        self.sign(OPEN, self.agreement.body().clone())
    }

    fn state(&self, version: u64) -> Signed {
        self.state_with(version, |_| ())
    }

    fn state_with(&self, version: u64, edit: impl FnOnce(&mut State)) -> Signed {
        let mut state = State {
            id: self.id(),
            version,
            balances: Some(balances(version)),
            ..State::default()
        };
        edit(&mut state);
        self.sign(STATE, state.encode_to_vec().into())
    }

    fn alices_request(&self) -> Closer {
        Closer {
            part: Part::Leader.into(),
            signature: self.sign(CLOSE, self.id()).leader,
        }
    }

    fn close_with(&self, state: Signed) -> Kind {
        Kind::Register(Register {
            params: self.agreement.body().clone(),
            closer: Some(self.alices_request()),
            state: Some(state),
            permit: Bytes::new(),
        })
    }

    fn submit(&mut self, ledger_index: usize, kind: Kind) {
        let message = SwapChannelMessage { kind: Some(kind) };
        assert_eq!(
            self.chains[ledger_index].submit(swap_channel::NAME, &message),
            Code::Ok
        );
    }

    async fn start(self) -> Agent {
        self.start_with(Writes::new()).await
    }

    async fn start_with(self, records: Writes) -> Agent {
        let (mut orderers, mut members) = (Vec::new(), Vec::new());
        for (genesis, chain) in self.genesis.iter().zip(&self.chains) {
            let mut blocks = vec![genesis.clone()];
            for envelopes in &chain.blocks {
                blocks.push(next_block(&blocks[blocks.len() - 1], envelopes.clone()));
            }
            let (orderer, address) =
                FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks.clone()).await;
            let member = Bob::start(address, blocks, &[]).await;
            member.payments.0.store.write(records.clone()).await.unwrap();
            member.payments.ready().await;
            orderers.push(orderer);
            members.push(member);
        }
        let mut arbitrators = Vec::new();
        for member in &members {
            arbitrators.push(start_arbitrator(&member.payments).await);
        }
        // Without TLS, every connection has the empty organisation name.
        let ledger = |member: &Bob| SwapLedger::new("ledger", &member.payments, &[String::new()]);
        let swaps = Swaps::start(members.iter().map(ledger).collect()).unwrap();
        Agent {
            market: self,
            orderers,
            members,
            arbitrators,
            swaps,
        }
    }
}

/// Returns the balances after the leader has exchanged `version` units on the first ledger for twice as many on the
/// second.
fn balances(version: u64) -> Balances {
    Balances {
        leader: vec![DEPOSIT - version, DEPOSIT + 2 * version],
        follower: vec![DEPOSIT + version, DEPOSIT - 2 * version],
    }
}

pub(super) async fn start_arbitrator(payments: &Payments) -> ChainArbitrator {
    let member = &payments.0;
    let arbitrator = ChainArbitrator::new(arbitrator::Parts {
        tasks: member.task_group.clone(),
        key: bob(),
        replica: member.replica.clone(),
        submitter: member.submitter.clone(),
        store: member.store.clone(),
        preimages: member.preimages.clone(),
        payments: Arc::new(payments.clone()),
    });
    arbitrator.start(CancellationToken::new()).await.unwrap();
    member
        .task_group
        .spawn(payments.clone().serve_closes(arbitrator.clone()));
    arbitrator
}

struct Agent {
    market: Market,
    orderers: Vec<Arc<FakeOrderer>>,
    members: Vec<Bob>,
    arbitrators: Vec<ChainArbitrator>,
    swaps: Swaps,
}

impl Agent {
    fn order(&self, ledger_index: usize, kind: Kind) {
        let message = SwapChannelMessage { kind: Some(kind) };
        let envelope = self.market.chains[ledger_index].envelope("north", swap_channel::NAME, &message);
        self.orderers[ledger_index].append(vec![envelope]);
    }

    /// Advances both clocks until a dispute that began at beat 0 is paid out.
    fn end_dispute(&self) {
        for (orderer, chain) in self.orderers.iter().zip(&self.market.chains) {
            for beat in 1..=8 * WINDOW + 1 {
                orderer.append(vec![chain.envelope("orderers", clock::NAME, &tick_for(beat))]);
            }
        }
    }

    fn is_registered(&self, ledger_index: usize, version: u64) -> bool {
        let replica = &self.members[ledger_index].payments.0.replica;
        let channel = replica.read(|state| swap_channel::find(state, &self.market.id()));
        channel
            .unwrap()
            .is_some_and(|channel| channel.registered() == Some(&self.market.state(version)))
    }

    async fn until_registered(&self, version: u64) {
        until(|| self.is_registered(0, version) && self.is_registered(1, version)).await;
    }

    /// Closes the gate of one ledger permanently, with a setup that the agent cannot apply.
    async fn get_stuck(&self, ledger_index: usize) {
        let (chain, orderer) = (&self.market.chains[ledger_index], &self.orderers[ledger_index]);
        let mut setup = chain.setup();
        setup.sequence += 1;
        setup.from_block = orderer.blocks().len() as u64 + 1;
        list(&mut setup, swap_channel::NAME);
        list(&mut setup, "newer");
        orderer.append(vec![chain.signed_setup(&setup)]);
        orderer.append(Vec::new());
        until(|| {
            self.members[ledger_index].payments.gate_closed() == Some(::state::replica::gate::Closed::Stuck)
        })
        .await;
    }

    async fn stop(self) {
        for member in &self.members {
            member.tasks.end().await;
        }
    }
}
