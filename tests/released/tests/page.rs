//! Checks that the code in `docs/build-on-ordain.md` and `docs/services/extensions.md` appears verbatim in the programs.

const PAGES: &str = concat!(
    include_str!("../../../docs/build-on-ordain.md"),
    include_str!("../../../docs/services/extensions.md"),
);
const PROGRAMS: &[&str] = &[
    include_str!("../programs/application.rs"),
    include_str!("../programs/arbitrator.rs"),
    include_str!("../programs/consenter.rs"),
    include_str!("../programs/game.rs"),
    include_str!("../programs/genesis.rs"),
    include_str!("../programs/listener.rs"),
    include_str!("../programs/log.rs"),
    include_str!("../programs/multi_ledger.rs"),
    include_str!("../programs/relay_server.rs"),
    include_str!("../programs/relays.rs"),
    include_str!("../programs/resolver.rs"),
    include_str!("../programs/session_tree.rs"),
    include_str!("../programs/watcher.rs"),
];

#[test]
fn the_pages_show_the_programs_that_are_compiled() {
    let blocks = PAGES.split("```rust\n").skip(1);
    let shown: Vec<_> = blocks.filter_map(|rest| rest.split("```").next()).collect();
    for program in PROGRAMS {
        assert!(
            shown.iter().any(|code| program.contains(code)),
            "the pages have no excerpt of:\n{program}"
        );
    }
    for code in shown {
        let is_there = PROGRAMS.iter().any(|program| program.contains(code));
        assert!(
            is_there,
            "no program has these lines; update the excerpt in the page:\n{code}"
        );
    }
}
