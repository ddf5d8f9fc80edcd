//! Nim, an example [`App`]. Two players take turns removing one to three stones from a heap. The last player to move
//! wins all funds of the payment channel.
//!
//! Each move assigns the funds to the mover, so a player who stops moving loses. The app's data is one byte: the number
//! of stones.

use super::App;
use super::states::other;
use crate::wire::settlement::{self as wire, AppState, Balances, LedgerState, Part};

/// A setup enables the app by listing `settlement/example-nim` among its modules.
pub const NAME: &str = "example-nim";
/// Maximum number of stones per move.
pub const TAKE_MAX: u8 = 3;

pub(super) struct Nim;

impl App for Nim {
    fn name(&self) -> &str {
        NAME
    }

    fn accepts(&self, from: &LedgerState, to: &LedgerState, mover: Part) -> bool {
        let has_turn = from.app.as_ref().is_some_and(|app| app.turn() == mover);
        has_turn && (1..=TAKE_MAX).any(|count| take(from, count).as_ref() == Some(to))
    }
}

/// Returns the `app` for the params of a new game. The leader moves first.
pub fn game(stones: u8) -> wire::App {
    let first = AppState {
        turn: Part::Leader.into(),
        moves_left: stones.into(),
        data: vec![stones].into(),
    };
    wire::App {
        name: NAME.to_owned(),
        first: Some(first),
        forced_moves: true,
    }
}

/// Returns the number of remaining stones.
pub fn stones(state: &LedgerState) -> Option<u8> {
    match state.app.as_ref()?.data[..] {
        [stones] => Some(stones),
        _ => None,
    }
}

/// Returns the state after the current player takes `count` stones, or `None` if the move is invalid.
pub fn take(from: &LedgerState, count: u8) -> Option<LedgerState> {
    let app = from.app.as_ref().filter(|_| (1..=TAKE_MAX).contains(&count))?;
    let next = AppState {
        turn: other(app.turn()).into(),
        moves_left: app.moves_left.checked_sub(1)?,
        data: vec![stones(from)?.checked_sub(count)?].into(),
    };
    let pot = from.balances.as_ref()?.sums()?;
    let mut balances = Balances::default();
    *balances.of_mut(next.turn()) = vec![0; pot.len()];
    *balances.of_mut(app.turn()) = pot;
    Some(LedgerState {
        version: from.version.checked_add(1)?,
        balances: Some(balances),
        r#final: next.moves_left == 0,
        app: Some(next),
        ..from.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::interface::Code;
    use crate::modules::settlement::states::MOVE;
    use crate::modules::settlement::testing::{Pair, W, alice, bob, each, submit};
    use crate::modules::{Rules, RulesVersion};
    use crate::testing::{Chain, list};
    use crate::wire::settlement::Move;
    use crate::wire::settlement::settlement_message::Kind;

    fn signed_game(rules: RulesVersion, is_listed: bool) -> (Chain, Pair) {
        let mut chain = Chain::with(Rules::default(), |setup| {
            rules.name_in(setup);
            if is_listed {
                list(setup, &format!("settlement/{NAME}"));
            }
        });
        for key in [alice(), bob()] {
            chain.issue(key.account(), 10);
        }
        let mut pair = Pair::new(&chain, [alice(), bob()]);
        pair.params.app = Some(game(5));
        (chain, pair)
    }

    fn force_move(chain: &mut Chain, pair: &Pair, part: Part, to: &LedgerState) -> Code {
        let state = pair.sign(MOVE, to);
        let forced = Move {
            id: pair.id(),
            part: part.into(),
            signature: [state.leader, state.follower][part as usize].clone(),
            state: state.body,
        };
        submit(chain, Kind::Move(forced))
    }

    #[test]
    fn game_needs_version_3_and_the_setup_entry() {
        for (rules, is_listed, expected) in [
            (RulesVersion::V1, false, Code::Bad),
            (RulesVersion::V2, true, Code::Bad),
            (RulesVersion::V3, false, Code::Bad),
            (RulesVersion::V3, true, Code::Ok),
        ] {
            let (mut chain, pair) = signed_game(rules, is_listed);
            assert_eq!(pair.open(&mut chain), expected, "{rules:?}");
        }
    }

    #[test]
    fn last_valid_move_wins_the_deposits() {
        let (mut chain, pair) = signed_game(RulesVersion::V3, true);
        assert_eq!(pair.open(&mut chain), Code::Ok);
        assert_eq!(
            pair.register(&mut chain, Some(Part::Leader), None, Vec::new()),
            Code::Ok
        );
        chain.wait_until(W + 1);
        let first = take(&pair.params.first_state(), 2).unwrap();
        assert_eq!(force_move(&mut chain, &pair, Part::Follower, &first), Code::Bad);
        let other_balances = LedgerState {
            balances: each(19, 1),
            ..first.clone()
        };
        assert_eq!(
            force_move(&mut chain, &pair, Part::Leader, &other_balances),
            Code::Bad
        );
        assert_eq!(force_move(&mut chain, &pair, Part::Leader, &first), Code::Ok);
        let last = take(&first, 3).unwrap();
        assert_eq!(force_move(&mut chain, &pair, Part::Follower, &last), Code::Ok);
        assert_eq!(
            [take(&first, 0), take(&first, 4), take(&last, 1)],
            [None, None, None]
        );
        chain.wait_until(2 * W + 2);
        assert_eq!(pair.conclude(&mut chain), Code::Ok);
        assert_eq!([alice(), bob()].map(|key| chain.balance(key.account())), [0, 20]);
    }
}
