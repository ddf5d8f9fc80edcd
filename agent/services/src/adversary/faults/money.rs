//! Orders that execute twice, and payment channels that pay too early, too late or too much.

use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use super::{Fault, without_roles};
use state::account::{ChannelTag, Claim};
use state::fold::{BlockCtx, Code, Message, Module, StateTx, key};
use state::modules::settlement::payment_channel;
use state::modules::{Assets, RulesVersion, Settlement, Setups, asset, settlement, setup};
use state::wire::asset::{AssetMessage, Transfer, asset_message};
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{Conclude, Dispute, Register, SettlementMessage};
use state::wire::setup::Module as Entry;

pub(super) struct FaultyAssets(pub(super) Fault);

impl Module for FaultyAssets {
    fn name(&self) -> &'static str {
        asset::NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        if self.0 == Fault::OrderAgain {
            expect_number_of(state, message);
        }
        let mut setup = block.setup.clone();
        match self.0 {
            Fault::AnyCertificate => setup = without_roles(block),
            Fault::SmallRedemptions => {
                let is_smallest = |entry: &Entry| setup::smallest_redemption_in(entry).is_some();
                setup.modules.retain(|entry| !is_smallest(entry));
            }
            _ => {}
        }
        let block = BlockCtx {
            setup: &setup,
            ..*block
        };
        Assets.apply(state, message, &block)
    }
}

pub(super) struct FaultySetups(pub(super) Fault);

impl Module for FaultySetups {
    fn name(&self) -> &'static str {
        setup::NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let mut setup = block.setup.clone();
        if self.0 == Fault::UnpaidIsForgotten {
            RulesVersion::V1.name_in(&mut setup);
        }
        let block = BlockCtx {
            setup: &setup,
            ..*block
        };
        Setups.apply(state, message, &block)
    }
}

/// Sets the account's next order number to that of the transfer.
fn expect_number_of(state: &mut StateTx<'_>, message: &Message) -> Option<()> {
    let kind = AssetMessage::decode(message.data.clone()).ok()?.kind?;
    if let asset_message::Kind::Transfer(order) = kind {
        let transfer = Transfer::decode(order.body).ok()?;
        state.write(&key(&[b"acct/", &order.account, b"/next"]), &transfer.number);
    }
    Some(())
}

pub(super) struct FaultySettlement {
    module: Settlement,
    fault: Fault,
}

impl FaultySettlement {
    pub(super) fn new(fault: Fault) -> Self {
        let module = Settlement::default();
        Self { module, fault }
    }

    /// Runs after a successful Register and either changes its effects or turns it into a rejection.
    fn registered(
        &self,
        state: &mut StateTx<'_>,
        (register, before): (&Register, Option<Dispute>),
        message: &Message,
        block: &BlockCtx<'_>,
    ) -> Code {
        let Some(mut dispute) = dispute(state, &register.id).filter(|dispute| !dispute.paid) else {
            return Code::Ok;
        };
        let is_newer = version(&dispute) > before.as_ref().map_or(0, version);
        let is_first = before.is_none();
        let old = before.map_or_default(|before| before.subs);
        let new_subs = dispute.subs.iter().filter(|sub| !old.contains(sub)).count();
        let are_all_new = is_newer == register.ledger.is_some() && new_subs == register.subs.len();
        match self.fault {
            Fault::OldRefusesAll if !are_all_new => Code::Same,
            Fault::SubNeedsLedger if !is_first && !is_newer => Code::Same,
            Fault::ShortSubWindow if new_subs > 0 && block.beat + 2 > dispute.end => Code::Late,
            Fault::ZeroNeedsSignatures if is_first && register.ledger.is_none() => Code::Bad,
            Fault::WindowRestarts if is_newer => {
                let window = dispute.forced_end - dispute.end;
                dispute.end = block.beat + window;
                dispute.forced_end = dispute.end + window;
                store(state, &register.id, dispute);
                Code::Ok
            }
            Fault::LockedPaysAtOnce if dispute.ledger.as_ref().is_some_and(|ledger| ledger.r#final) => {
                dispute.end = block.beat - 1;
                store(state, &register.id, dispute);
                self.module.apply(state, &conclude(message, &register.id), block)
            }
            _ => Code::Ok,
        }
    }
}

impl Module for FaultySettlement {
    fn name(&self) -> &'static str {
        settlement::NAME
    }

    fn apply(&self, state: &mut StateTx<'_>, message: &Message, block: &BlockCtx<'_>) -> Code {
        let decoded = SettlementMessage::decode(message.data.clone());
        let Some(kind) = decoded.ok().and_then(|message| message.kind) else {
            return self.module.apply(state, message, block);
        };
        let before = match &kind {
            Kind::Register(register) => dispute(state, &register.id),
            Kind::Conclude(conclude) if self.fault == Fault::PaidTwice => {
                if let Some(mut dispute) = dispute(state, &conclude.id) {
                    dispute.paid = false;
                    store(state, &conclude.id, dispute);
                }
                None
            }
            _ => None,
        };
        let code = self.module.apply(state, message, block);
        match kind {
            Kind::Register(register) if code == Code::Ok => {
                self.registered(state, (&register, before), message, block)
            }
            Kind::Reveal(reveal) if self.fault == Fault::LateReveal => {
                let hash = Sha256::digest(&reveal.preimage);
                state.write(&key(&[b"revealed/", &hash]), &block.beat.saturating_sub(1));
                code
            }
            _ => code,
        }
    }

    fn end_of_block(&self, state: &mut StateTx<'_>, block: &BlockCtx<'_>) {
        if self.fault == Fault::ClosedIsForgotten {
            for (id, _) in state.list::<u64>(b"closed/", usize::MAX) {
                state.remove(&key(&[b"closed/", &id]));
            }
        }
        self.module.end_of_block(state, block);
    }

    fn claims(&self, state: &StateTx<'_>, message: &Message, channel: &ChannelTag) -> Vec<Claim> {
        self.module.claims(state, message, channel)
    }
}

fn dispute(state: &StateTx<'_>, id: &[u8]) -> Option<Dispute> {
    payment_channel(state, id)?.dispute
}

fn store(state: &mut StateTx<'_>, id: &[u8], dispute: Dispute) {
    let mut channel = payment_channel(state, id).expect("it has a dispute");
    channel.dispute = Some(dispute);
    state.write(&key(&[b"chan/", id]), &channel);
}

fn version(dispute: &Dispute) -> u64 {
    dispute.ledger.as_ref().map_or(0, |ledger| ledger.version)
}

fn conclude(message: &Message, id: &Bytes) -> Message {
    let kind = Some(Kind::Conclude(Conclude { id: id.clone() }));
    let mut conclude = message.clone();
    conclude.data = SettlementMessage { kind }.encode_to_vec().into();
    conclude
}
