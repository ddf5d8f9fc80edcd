//! The version of all rules that come with the program: of the fold itself, and of every module.
//!
//! A setup names it among its modules. An agent that lacks it stops before the setup's first block, so no two agents come to
//! different states. Rules that differ ask [`BlockCtx::rules`](crate::BlockCtx), and the older ones stay for the blocks of their
//! time. A field that comes with a version is refused by the versions before it.

use bytes::Bytes;
use prost::Message;

use super::{setup, voter_delay};
use crate::wire::setup::{Module, Setup};

/// Stands for the version among the modules of a setup. No module that gets messages has a space in its name.
pub const ALL_MODULES: &str = "all modules";

/// A version of all rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum RulesVersion {
    /// That of a setup which names none.
    #[default]
    V1 = 1,
    /// Messages have no unknown fields and hold for one channel. The setup names the apps of payment channels, who speaks for an
    /// organisation, and the smallest redemptions. Contracts on other chains belong to one asset of one channel. Metered services:
    /// bonds fit what is claimed, sessions can leave some of a stake, and offers need one. A `Wake` lasts an hour. Signatures for
    /// paid redemptions are deleted.
    V2 = 2,
    /// Rejected orders and issues are final. Ticks carry a hash of the whole state. Changes of an escrow's voters are delayed.
    /// Records that cost nothing to create are limited. Metered services: sessions can be sampled, a bond exceeds its claim, and an
    /// unanswered challenge forfeits it.
    V3 = 3,
}

/// What older rules leave open, by the version that no longer does.
const CLOSED: [(RulesVersion, &str); 12] = [
    (
        RulesVersion::V2,
        "agents with different apps of payment channels come to different balances, and fields of a setup that an agent does not \
         know are dropped",
    ),
    (
        RulesVersion::V2,
        "what organisations have said on another channel of this name, such as an older one, can be sent again here",
    ),
    (
        RulesVersion::V2,
        "every certificate of an organisation can issue its money, tick, and silence its votes for good",
    ),
    (
        RulesVersion::V2,
        "voters who have left the channel cannot hand its contract on Ethereum over to others, and redemptions can be too small to \
         be worth their gas",
    ),
    (
        RulesVersion::V2,
        "the channel's clock stops for good, and no payment channel can be closed, once all tickers of the setup have left",
    ),
    (
        RulesVersion::V2,
        "sessions of one request each block the whole stake of who sells a service, and so do those in which it buys one",
    ),
    (
        RulesVersion::V2,
        "one message of a member has all tickers speak for a month",
    ),
    (
        RulesVersion::V3,
        "any member can replay a rejected transfer, issue or redemption until its number is used up; this agent checks each one \
         before it sends it and voids rejected orders, but cannot void an issue, an order of an account without money, or one \
         that an older agent has sent",
    ),
    (
        RulesVersion::V3,
        "another member's snapshot of the state cannot be verified",
    ),
    (
        RulesVersion::V3,
        "administrators can replace the voters of a contract on Ethereum before members can redeem",
    ),
    (
        RulesVersion::V3,
        "any writer can create unlimited service names, reveals and cancelled swap channels",
    ),
    (
        RulesVersion::V3,
        "a supplier of a metered service can claim requests that it never got, ignore the challenge and keep its bond",
    ),
];

impl RulesVersion {
    /// The newest one that this program has.
    pub const NEWEST: Self = Self::V3;

    /// The one by which a channel with this setup goes. One that this program lacks counts as its newest: no block is folded by it.
    pub fn of(setup: &Setup) -> Self {
        match setup::version_of(setup, ALL_MODULES) {
            None | Some(0 | 1) => Self::V1,
            Some(2) => Self::V2,
            Some(_) => Self::V3,
        }
    }

    /// Has a channel go by this version from the setup's first block on.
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

    /// What these rules leave open and newer ones do not, in words for those who operate agents.
    pub fn leaves_open(self) -> impl Iterator<Item = &'static str> {
        let closed = CLOSED.iter().filter(move |(version, _)| *version > self);
        closed.map(|(_, what)| *what)
    }

    /// Decodes a message, or what somebody has signed in one. The first version passes over fields that it does not know.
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

    /// The next setup of a channel, from the next block but one on.
    fn next(chain: &Chain) -> Setup {
        let last = chain.read(setup::current);
        Setup {
            sequence: last.sequence + 1,
            from_block: chain.height + 1,
            ..last
        }
    }

    #[test]
    fn an_agent_stops_before_the_first_block_of_rules_that_it_lacks() {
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

    /// With a field that no version has.
    fn extended(message: &impl Message) -> Bytes {
        [&message.encode_to_vec()[..], &[0xa0, 0x06, 1]].concat().into()
    }

    #[test]
    fn unknown_fields_are_dropped_by_the_first_rules_and_refused_by_newer_ones() {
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
    fn newer_rules_can_be_taken_back_until_they_are_in_force() {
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

    /// Nobody can move.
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

    /// Two members want to play.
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
    fn the_setup_says_which_apps_there_are_and_who_lacks_one_stops() {
        assert_eq!(open(Chain::with(with_chess(1), list_chess)), Code::Ok);
        assert_eq!(open(Chain::new(with_chess(1))), Code::Bad, "no setup lists it");
        // By the first rules each agent went by its own program, and so they could differ.
        assert_eq!(open(Chain::with(with_chess(1), first_rules)), Code::Ok);
        let mut setup = setup::defaults();
        list_chess(&mut setup);
        let channel = *Chain::bare(Rules::default()).fold.channel();
        for (rules, lacks) in [
            (with_chess(1), false),
            (with_chess(2), true),
            (Rules::default(), true),
        ] {
            let missing = Fold::new(channel, rules).missing(&setup);
            let told = missing.map(|missing| missing.to_string()).unwrap_or_default();
            assert_eq!(told.contains("`settlement/chess`"), lacks, "{told}");
        }
    }
}
