//! The rules version, which covers the fold itself and every built-in module.
//!
//! A setup lists the version among its modules. An agent that does not support the version stops before the setup's
//! first block, so agents never diverge. Version-dependent rules check [`BlockCtx::rules`](crate::BlockCtx), and older
//! behaviour remains for older blocks. A field added in one version is rejected by earlier versions.

use bytes::Bytes;
use prost::Message;

use super::{setup, voter_delay};
use crate::wire::setup::{Module, Setup};

pub use crate::interface::RulesVersion;

/// Name of the rules version entry among a setup's modules. Real module names contain no spaces.
pub const ALL_MODULES: &str = "all modules";

/// Weaknesses of older rules, each with the version that fixes it.
const CLOSED: [(RulesVersion, &str); 14] = [
    (
        RulesVersion::V2,
        "messages permanently stop Fabric's peers before v3.1.6 if the channel also has chaincode transactions",
    ),
    (
        RulesVersion::V2,
        "agents with different payment channel apps compute different balances, and setup fields that an \
         agent does not recognise are dropped",
    ),
    (
        RulesVersion::V2,
        "messages that organisations sent on another channel with this name, such as an older one, can be replayed here",
    ),
    (
        RulesVersion::V2,
        "any certificate of an organisation can be used to issue its assets, send ticks, and permanently \
         block its votes",
    ),
    (
        RulesVersion::V2,
        "voters that have left the channel cannot hand over control of its Ethereum contract, and \
         redemptions can be too small to cover their gas cost",
    ),
    (
        RulesVersion::V2,
        "if all tickers listed in the setup leave, the channel's clock stops permanently and no payment \
         channel can be closed",
    ),
    (
        RulesVersion::V2,
        "a supplier's whole stake can be locked by single-request sessions, or by sessions in which it buys a service",
    ),
    (
        RulesVersion::V2,
        "a single message from a member can force all tickers to send ticks for a month",
    ),
    (
        RulesVersion::V3,
        "any member can replay a rejected transfer, issuance or redemption until its sequence number is \
         consumed; this agent validates orders before sending them and voids rejected orders, but cannot \
         void an issuance, an order from an account without funds, or an order sent by an older agent",
    ),
    (
        RulesVersion::V3,
        "another member's snapshot of the state cannot be verified",
    ),
    (
        RulesVersion::V3,
        "administrators can replace the voters of an Ethereum contract before members can redeem their funds",
    ),
    (
        RulesVersion::V3,
        "any writer can create unlimited service names, reveals and cancelled swap channels",
    ),
    (
        RulesVersion::V3,
        "a supplier of a metered service can claim requests that it never received, ignore the challenge and \
         keep its bond",
    ),
    (
        RulesVersion::V4,
        "an account makes only one transfer per block, and a restored agent cannot learn the keys of its later \
         orders from the blocks",
    ),
];

impl RulesVersion {
    /// The latest version that this program supports.
    pub const NEWEST: Self = Self::V4;

    /// Returns the version that a setup selects. An unsupported version maps to the latest one, but no block is applied
    /// under it.
    pub fn of(setup: &Setup) -> Self {
        match setup::version_of(setup, ALL_MODULES) {
            None | Some(0 | 1) => Self::V1,
            Some(2) => Self::V2,
            Some(3) => Self::V3,
            Some(_) => Self::V4,
        }
    }

    /// Makes the setup select this version, effective from its first block.
    pub fn name_in(self, setup: &mut Setup) {
        setup.modules.retain(|module| module.name != ALL_MODULES);
        if self < Self::V3 {
            setup.modules.retain(|module| module.name != voter_delay::ENTRY);
        }
        let named = Module {
            name: ALL_MODULES.to_owned(),
            version: self as u32,
        };
        setup.modules.insert(0, named);
    }

    /// Describes, for operators, the weaknesses of this version that newer versions fix.
    pub fn leaves_open(self) -> impl Iterator<Item = &'static str> {
        let closed = CLOSED.iter().filter(move |(version, _)| *version > self);
        closed.map(|(_, what)| *what)
    }

    /// Decodes a message or a signed body. Version 1 ignores unknown fields, while later versions reject them.
    pub(crate) fn read<M: Message + Default>(self, bytes: &Bytes) -> Option<M> {
        let message = M::decode(bytes.clone()).ok()?;
        (self == Self::V1 || message.encode_to_vec() == *bytes).then_some(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Code;
    use crate::fold::{Fold, FoldError};
    use crate::modules::settlement::testing::{Pair, alice, bob};
    use crate::modules::settlement::{App, Settlement};
    use crate::modules::{Rules, clock};
    use crate::testing::{Chain, list, signer};
    use crate::wire::clock::{ClockMessage, Wake, clock_message};
    use crate::wire::settlement::{App as AppParams, AppState, LedgerState, Part};

    fn first_rules(setup: &mut Setup) {
        setup.modules.retain(|module| module.name != ALL_MODULES);
    }

    /// Builds the next setup of a channel, effective from the block after next.
    fn next(chain: &Chain) -> Setup {
        let last = chain.read(setup::current);
        Setup {
            sequence: last.sequence + 1,
            from_block: chain.height + 1,
            ..last
        }
    }

    #[test]
    fn agent_stops_before_the_first_block_of_unsupported_rules() {
        let mut chain = Chain::new(Rules::default());
        let mut next = next(&chain);
        next.modules[0].version = 99;
        assert_eq!(chain.send(vec![chain.signed_setup(&next)]), [Code::Ok]);
        let block = Fold::read(chain.height, []);
        let missing = FoldError::NoRules {
            module: ALL_MODULES.to_owned(),
            version: 99,
            block: chain.height,
        };
        let stopped = chain.fold.fold(&chain.state, &block, &chain.config);
        assert_eq!(stopped.unwrap_err(), missing);
    }

    /// Encodes the message with an additional unknown field.
    fn extended(message: &impl Message) -> Bytes {
        [&message.encode_to_vec()[..], &[0xa0, 0x06, 1]].concat().into()
    }

    #[test]
    fn unknown_fields_are_ignored_only_under_version_1() {
        let mut chain = Chain::with(Rules::default(), first_rules);
        let wake = |until_beat| {
            let kind = Some(clock_message::Kind::Wake(Wake { until_beat }));
            signer("north")
                .message(clock::NAME, extended(&ClockMessage { kind }))
                .bytes
        };
        let mut known = next(&chain);
        let both = vec![chain.signed_body(extended(&known)), wake(5)];
        assert_eq!(chain.send(both), [Code::Ok, Code::Ok]);
        assert_eq!(chain.read(setup::next), Some(known.clone()));
        known.sequence += 1;
        known.from_block += 1;
        RulesVersion::V2.name_in(&mut known);
        assert_eq!(chain.activate(&known), Code::Ok);
        let both = vec![chain.signed_body(extended(&next(&chain))), wake(6)];
        assert_eq!(chain.send(both), [Code::Bad, Code::Bad]);
    }

    #[test]
    fn rules_upgrade_can_be_revoked_until_it_is_active() {
        let mut chain = Chain::with(Rules::default(), first_rules);
        let mut raised = next(&chain);
        RulesVersion::NEWEST.name_in(&mut raised);
        let mut back = next(&chain);
        back.sequence += 1;
        let both = [&raised, &back].map(|setup| chain.signed_setup(setup));
        assert_eq!(chain.send(both.into()), [Code::Ok, Code::Ok]);
        chain.send(Vec::new());
        assert_eq!(chain.read(setup::current), back);

        let mut chain = Chain::new(Rules::default());
        let mut back = next(&chain);
        first_rules(&mut back);
        assert_eq!(chain.send(vec![chain.signed_setup(&back)]), [Code::Bad]);
    }

    /// An app that accepts no moves.
    struct Chess(u32);

    impl App for Chess {
        fn name(&self) -> &'static str {
            "chess"
        }

        fn version(&self) -> u32 {
            self.0
        }

        fn accepts(&self, _from: &LedgerState, _to: &LedgerState, _mover: Part) -> bool {
            false
        }
    }

    fn with_chess(version: u32) -> Rules {
        Rules::default().with(Settlement::default().with_app(Chess(version)))
    }

    fn list_chess(setup: &mut Setup) {
        list(setup, "settlement/chess");
    }

    /// Opens a payment channel with the app for two members.
    fn open(mut chain: Chain) -> Code {
        for key in [alice(), bob()] {
            chain.issue(key.account(), 50);
        }
        let mut pair = Pair::new(&chain, [alice(), bob()]);
        pair.params.app = Some(AppParams {
            name: "chess".to_owned(),
            forced_moves: true,
            first: Some(AppState {
                moves_left: 2,
                ..AppState::default()
            }),
        });
        pair.open(&mut chain)
    }

    #[test]
    fn setup_selects_the_apps_and_a_missing_app_stops_the_agent() {
        assert_eq!(open(Chain::with(with_chess(1), list_chess)), Code::Ok);
        assert_eq!(open(Chain::new(with_chess(1))), Code::Bad, "no setup lists it");
        // Under rules version 1 each agent used its own program's apps, so agents could diverge.
        assert_eq!(open(Chain::with(with_chess(1), first_rules)), Code::Ok);
        let mut setup = setup::defaults();
        list_chess(&mut setup);
        let channel = *Chain::bare(Rules::default()).fold.channel();
        for (rules, is_missing) in [
            (with_chess(1), false),
            (with_chess(2), true),
            (Rules::default(), true),
        ] {
            let missing = Fold::new(channel, rules).missing(&setup);
            let error_text = missing.map_or_default(|missing| missing.to_string());
            assert_eq!(
                error_text.contains("`settlement/chess`"),
                is_missing,
                "{error_text}"
            );
        }
    }
}
