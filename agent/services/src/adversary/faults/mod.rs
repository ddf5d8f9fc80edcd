//! Deliberate faults, to see that the episodes notice each of them.
//!
//! A fault of a rule is a wrapper around the module that has the rule: it changes what the module is given, or what it has
//! written. A fault of a member is one around its [`Pair`](payments::pair::Pair).
//!
//! | file | wraps |
//! |---|---|
//! | `clock` | the clock, and entries that are due |
//! | `money` | transfers, redemptions and payment channels |
//! | `relay` | metered sessions |
//! | `votes` | votes, and the listener's decision what to vote |
//! | `pair` | a member's side of a payment channel |

mod clock;
mod money;
mod pair;
mod relay;
mod votes;

use state::fold::{BlockCtx, Fold};
use state::modules::{OrgPrincipal, Rules};
use state::testing::Chain;
use state::wire::setup::Setup;
use state::wire::setup::asset::Source;

pub(super) use pair::FaultyPair;
pub(super) use votes::decide;

/// What is wrong in an episode on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// Nothing: every property must hold.
    Nothing,

    /// Clock, asset, votes: all certificates of an organisation speak for it, whatever role the setup names.
    AnyCertificate,

    /// Clock: one tick less than a majority makes a beat.
    FewerTicks,
    /// Clock: ticks of an organisation count after the setup has removed it from the tickers.
    RemovedTick,
    /// Clock: windows are shorter than their time.
    ShortWindow,
    /// Clock: entries run a beat too early.
    DueEarly,

    /// Asset: an order may have any number.
    OrderAgain,
    /// Asset: the setup has no say in how little can be redeemed.
    SmallRedemptions,
    /// Setup: votes can be left out before the contract has paid the last redemption.
    UnpaidIsForgotten,

    /// Settlement: a newer state restarts the window.
    WindowRestarts,
    /// Settlement: one state that is not newer refuses all that come with it.
    OldRefusesAll,
    /// Settlement: a sub-channel's state counts only with a newer ledger state.
    SubNeedsLedger,
    /// Settlement: the window of sub-channels ends earlier.
    ShortSubWindow,
    /// Settlement: version 0, which has no signatures, cannot start a dispute.
    ZeroNeedsSignatures,
    /// Settlement: a final state pays at once although it has locks.
    LockedPaysAtOnce,
    /// Settlement: balances are paid again with the locks.
    PaidTwice,
    /// Settlement: a closed payment channel can be opened again.
    ClosedIsForgotten,
    /// Settlement: a reveal at the expiry counts.
    LateReveal,

    /// Relay: one supplier can have several shares of a session.
    SameSupplier,
    /// Relay: a second claim replaces the first one, even when challenges are known.
    NewRoot,
    /// Relay: the sum of a claim need not be that of its requests.
    AnySum,
    /// Relay: only the first challenge to a claim counts.
    OneChallenge,
    /// Relay: a leaf may stand for a request of another session.
    AnySession,
    /// Relay: a request may have several leaves, under keys of the supplier's choice.
    AnyKey,
    /// Relay: a leaf answers any number.
    AnyNumber,
    /// Relay: an unanswered challenge costs the bond in sessions of older rules too.
    SilentBond,
    /// Relay: an unanswered challenge never costs the bond.
    SilentIsFree,
    /// Relay: the secret of a claim need not match the commitment.
    AnySecret,
    /// Relay: any leaf counts as the closest one.
    AnyClosest,
    /// Relay: a claim is paid in full, even above the share.
    PaysOverShare,
    /// Relay: a unit of each share stays reserved.
    ShareKept,
    /// Relay: a claim of any sum needs the whole bond.
    WholeBond,
    /// Relay: offers need no stake.
    FreeOffers,

    /// Votes: the threshold is rounded down.
    RoundedDown,
    /// Votes: without any voter everything passes.
    NobodyDecides,
    /// Votes: those of an earlier term count.
    OldTermCounts,
    /// Votes: an old vote counts again when its envelope is repeated.
    OldTurnCounts,
    /// Votes: organisations that have left the config keep their power.
    AwayInTotal,
    /// Votes: an organisation that comes back into the config continues its old term.
    ReturnsWithOldTerm,
    /// Votes: a removed voter starts with its first term again.
    TermIsForgotten,
    /// Votes: taking back a vote has no effect.
    TakeBackIgnored,
    /// Votes: after a change of voters only new votes are counted.
    NotCountedAgain,
    /// Votes: the clock stops before the next attempt may open.
    PauseIsNotDue,
    /// Votes: what is done can be voted for again.
    DoneIsForgotten,
    /// Votes: a signature for the outside contract counts only if its organisation sends it.
    LeaversAreSilent,
    /// Listener: a vote that may still be in transit is not taken back.
    InFlightIgnored,
    /// Listener: it does not vote again in a new term.
    VotesOnce,

    /// Pair: the leader signs a second state of one version.
    SignsTwice,
    /// Pair: more is signed after a final state.
    SignsAfterFinal,
    /// Pair: more is signed in a dispute.
    SignsInDispute,
    /// Pair: the leader accepts a refused state after it has signed the void.
    AcceptsRefused,
    /// Pair: a void replaces a state that ends the payment channel or settles a sub-channel.
    VoidsLast,
    /// Pair: the follower signs changes that it has not agreed to.
    SignsUnchecked,
    /// Pair: money is passed on under a lock that ends later than the one that pays for it.
    PassesOnLonger,
    /// Pair: money is passed on although the lock that pays for it is only in a half-signed state.
    PassesOnHalf,
    /// Pair: an incoming lock is given up although an older state that may count still has the outgoing one.
    SeesNewestLocks,
    /// Pair: a lock is settled when it is too late to claim the one that pays for it.
    SettlesTooLate,
    /// Pair: more is signed in a sub-channel after a state that settles it.
    SettledGoesOn,

    /// Money counts before the guard has the state.
    GuardIsBehind,
    /// The guard does not look at the channel when it gets a state, only when it is time.
    GuardWaits,
    /// The guard looks a beat later than it may.
    GuardLooksLate,
    /// The guard has no preimages.
    GuardLacksPreimages,
    /// The guard answers only with states of the sub-channels that it sees in the dispute.
    GuardAnswersInPart,
    /// A member accepts payments although it has seen no new block for too long.
    AcceptsOutdated,
    /// A member goes on with an old backup.
    RestoredGoesOn,
    /// An application goes on to sign requests for a supplier that serves none.
    SignsOn,
    /// An application counts as signed what a supplier says to have seen.
    BelievesSupplier,
    /// A supplier serves more sessions than its stake has bonds for.
    ServesUncovered,
    /// A supplier buys with the stake that it needs for its own claims.
    BuysWithBonds,
    /// A supplier serves requests whose leaves are too long to be shown.
    ServesLong,
    /// A supplier serves for less than its price.
    ServesCheap,
    /// A supplier claims requests that are not on its disk.
    ClaimsUnsynced,
    /// A supplier sends proofs without checking them first.
    ShowsUnchecked,
    /// A listener stores how far it has read before it has reported the events there.
    CursorFirst,
    /// An event that was taken back is not reported again when it happens after all.
    TakenBackIsKnown,
}

/// The setup of a block without the roles that it asks for.
fn without_roles(block: &BlockCtx<'_>) -> Setup {
    let mut setup = block.setup.clone();
    let issuers = setup
        .assets
        .iter_mut()
        .filter_map(|asset| match &mut asset.source {
            Some(Source::Issuer(issuer)) => Some(&mut issuer.organisation),
            _ => None,
        });
    for name in issuers.chain(&mut setup.tickers) {
        *name = OrgPrincipal::of(name, block.rules).organisation.to_owned();
    }
    setup
}

impl Fault {
    /// Makes a channel fold by rules with this fault.
    pub(super) fn plant(self, chain: &mut Chain) {
        if self == Self::Nothing {
            return;
        }
        let rules = Rules::default()
            .with(clock::FaultyAlarms(self))
            .with(clock::FaultyClock(self))
            .with(money::FaultyAssets(self))
            .with(money::FaultySetups(self))
            .with(money::FaultySettlement::new(self))
            .with(relay::FaultyRelays(self))
            .with(votes::FaultyResolutions(self));
        chain.fold = Fold::new(*chain.fold.channel(), rules);
        chain.asserts_money = false;
    }
}
