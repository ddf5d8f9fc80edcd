//! Deliberate faults, used to verify that the episodes detect each of them.
//!
//! A faulty rule is a wrapper around the module that implements the rule, and changes the module's input or its writes.
//! A faulty member is a wrapper around its [`Pair`](payments::pair::Pair).
//!
//! | file | wraps |
//! |---|---|
//! | `clock` | the clock and scheduled entries |
//! | `money` | transfers, redemptions and payment channels |
//! | `relay` | metered sessions |
//! | `votes` | votes, and the listener's voting decision |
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

/// The fault that is injected into an episode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// No fault: every property must hold.
    Nothing,

    /// Clock, asset, votes: any certificate of an organisation can act for it, regardless of the role in the setup.
    AnyCertificate,

    /// Clock: a beat starts when the ticks are one short of a majority.
    FewerTicks,
    /// Clock: an organisation's ticks still count after the setup has removed it from the tickers.
    RemovedTick,
    /// Clock: windows are shorter than configured.
    ShortWindow,
    /// Clock: entries run a beat too early.
    DueEarly,

    /// Asset: an order may have any number.
    OrderAgain,
    /// Asset: the setup's minimum redemption is ignored.
    SmallRedemptions,
    /// Setup: the votes module can be removed before the contract has paid the last redemption.
    UnpaidIsForgotten,

    /// Settlement: a newer state restarts the window.
    WindowRestarts,
    /// Settlement: one outdated state causes all states in the same message to be rejected.
    OldRefusesAll,
    /// Settlement: a sub-channel's state counts only with a newer ledger state.
    SubNeedsLedger,
    /// Settlement: the dispute window ends earlier for sub-channels.
    ShortSubWindow,
    /// Settlement: version 0, which has no signatures, cannot start a dispute.
    ZeroNeedsSignatures,
    /// Settlement: a final state pays out immediately although it has locks.
    LockedPaysAtOnce,
    /// Settlement: balances are paid a second time when the locks are paid out.
    PaidTwice,
    /// Settlement: a closed payment channel can be opened again.
    ClosedIsForgotten,
    /// Settlement: a preimage revealed at the expiry beat still counts.
    LateReveal,

    /// Relay: one supplier can have several shares of a session.
    SameSupplier,
    /// Relay: a second claim replaces the first one, even after challenges are known.
    NewRoot,
    /// Relay: the sum of a claim need not match its requests.
    AnySum,
    /// Relay: only the first challenge to a claim counts.
    OneChallenge,
    /// Relay: a leaf may represent a request from another session.
    AnySession,
    /// Relay: a request may have several leaves, under keys of the supplier's choice.
    AnyKey,
    /// Relay: a leaf answers a challenge for any number.
    AnyNumber,
    /// Relay: an unanswered challenge forfeits the bond even in sessions opened under older rules.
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
    /// Relay: every claim requires the full bond, regardless of its amount.
    WholeBond,
    /// Relay: offers need no stake.
    FreeOffers,

    /// Votes: the threshold is rounded down.
    RoundedDown,
    /// Votes: without any voters, every resolution passes.
    PassesWithoutVoters,
    /// Votes: votes from an earlier term count.
    OldTermCounts,
    /// Votes: an old vote counts again when its envelope is replayed.
    OldTurnCounts,
    /// Votes: organisations that have left the config keep their power.
    AwayInTotal,
    /// Votes: an organisation that rejoins the config continues its old term.
    ReturnsWithOldTerm,
    /// Votes: a voter's term number is reset after the voter is removed.
    TermIsForgotten,
    /// Votes: withdrawing a vote has no effect.
    TakeBackIgnored,
    /// Votes: after a change of voters only new votes are counted.
    NotCountedAgain,
    /// Votes: the clock stops before the next attempt may open.
    ClockStopsBeforeRetry,
    /// Votes: an executed resolution can be voted for again.
    DoneIsForgotten,
    /// Votes: a signature for the external contract counts only if its own organisation sends it.
    LeaversAreSilent,
    /// Listener: a vote that may still be in flight is not withdrawn.
    InFlightIgnored,
    /// Listener: votes are not repeated in a new term.
    VotesOnce,

    /// Pair: the leader signs two states with the same version.
    SignsTwice,
    /// Pair: further states are signed after a final state.
    SignsAfterFinal,
    /// Pair: further states are signed during a dispute.
    SignsInDispute,
    /// Pair: the leader accepts a refused state after it has signed the void.
    AcceptsRefused,
    /// Pair: a void replaces a state that ends the payment channel or settles a sub-channel.
    VoidsLast,
    /// Pair: the follower signs changes that it has not agreed to.
    SignsUnchecked,
    /// Pair: a payment is forwarded under a lock that expires after the incoming lock.
    PassesOnLonger,
    /// Pair: a payment is forwarded although the incoming lock is only in a half-signed state.
    PassesOnHalf,
    /// Pair: an incoming lock is released although an older, still valid state has the outgoing lock.
    SeesNewestLocks,
    /// Pair: an outgoing lock is settled when it is too late to claim the incoming lock.
    SettlesTooLate,
    /// Pair: further states are signed in a sub-channel after it is settled.
    SignsAfterSettlement,

    /// A payment counts before the guard has the state.
    GuardIsBehind,
    /// The guard checks the channel only on schedule, not when it receives a state.
    GuardWaits,
    /// The guard checks the channel one beat too late.
    GuardChecksLate,
    /// The guard has no preimages.
    GuardLacksPreimages,
    /// The guard responds only with states of the sub-channels that it sees in the dispute.
    GuardRespondsPartially,
    /// A member accepts payments although it has seen no new block for too long.
    AcceptsOutdated,
    /// A member continues from an old backup.
    RestoredMemberContinues,
    /// An application keeps signing requests for a supplier that serves none.
    SignsOn,
    /// An application trusts a supplier's count of signed requests.
    BelievesSupplier,
    /// A supplier serves more sessions than its stake has bonds for.
    ServesUncovered,
    /// A supplier buys with the stake that it needs for its own claims.
    BuysWithBonds,
    /// A supplier serves requests whose leaves are too long to be proved.
    ServesLong,
    /// A supplier serves requests for less than its minimum price.
    ServesCheap,
    /// A supplier claims requests that are not on its disk.
    ClaimsUnsynced,
    /// A supplier sends proofs without checking them first.
    ShowsUnchecked,
    /// A listener stores its cursor before reporting the events that precede the cursor.
    CursorFirst,
    /// A withdrawn event is not reported again if it occurs after all.
    TakenBackIsKnown,
}

/// Returns the setup of a block without its role requirements.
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
    /// Injects this fault into a channel's rules.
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
