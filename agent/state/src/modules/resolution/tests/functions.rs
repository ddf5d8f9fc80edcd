//! Resolution types of custom modules, and their failures.

use super::{THREE, both};
use crate::interface::{BlockCtx, Code, Message, Module, StateTx};
use crate::modules::Rules;
use crate::modules::resolution::testing::{channel, is_open, outcomes, set_voters, setup, short, vote};
use crate::modules::resolution::{ResolutionConfig, attempt};
use crate::testing::Chain;
use crate::wire::resolution::{Item, Outcome};

/// A module that stores notes approved by vote. Some notes fail to execute.
struct Notes;

const NOTES: &str = "notes";

impl Module for Notes {
    fn name(&self) -> &'static str {
        NOTES
    }

    fn apply(&self, _state: &mut StateTx<'_>, _message: &Message, _block: &BlockCtx<'_>) -> Code {
        Code::Bad
    }
}

fn with_notes() -> Rules {
    let mut rules = Rules::default().with(Notes);
    let note = ResolutionConfig::new(
        |body| !body.is_empty(),
        |state, resolution, _block| {
            let text = &resolution.body[..];
            let times: u64 = state.read(text).unwrap_or_default();
            state.write(text, &(times + 1));
            state.tell("Noted", &times);
            assert!(text != b"panic", "injected failure");
            if text == b"error" {
                return Err("injected failure".into());
            }
            Ok(())
        },
    );
    rules.register_resolution(NOTES, 1, "note", note).unwrap();
    rules
}

fn note(text: &'static str, attempt: u64) -> Item {
    Item {
        r#type: "note".to_owned(),
        body: text.into(),
        attempt,
        turn: attempt,
        ..Item::default()
    }
}

/// Creates a channel with the module active.
fn noting() -> Chain {
    let mut chain = channel(with_notes(), &THREE);
    let mut setup = setup(&chain, &[]);
    setup.modules.push(crate::wire::setup::Module {
        name: NOTES.to_owned(),
        version: 1,
    });
    assert_eq!(chain.activate(&setup), Code::Ok);
    chain
}

#[test]
fn custom_module_executes_a_passed_resolution() {
    let mut chain = noting();
    assert_eq!(both(&mut chain, &note("hello", 1)), [Code::Ok, Code::Ok]);
    assert_eq!(chain.read(|state| state.read_of::<u64>(NOTES, b"hello")), Some(1));
    assert_eq!(both(&mut chain, &note("", 1)), [Code::Bad, Code::Bad]);
}

#[test]
fn type_exists_only_while_its_module_is_active() {
    let mut chain = channel(with_notes(), &THREE);
    assert_eq!(
        both(&mut chain, &note("hello", 1)),
        [Code::Unknown, Code::Unknown]
    );
    let mut chain = noting();
    chain.send(vec![vote("bank", 1, vec![note("hello", 1)])]);
    set_voters(&mut chain, &[]); // the new setup also drops the module
    let approve = vote("north", 1, vec![short(&note("hello", 1))]);
    assert_eq!(chain.send(vec![approve]), [Code::Ok]);
    assert!(is_open(&chain, &note("hello", 1)), "nobody can carry it out");
}

#[test]
fn failed_function_is_rolled_back_recorded_and_retryable() {
    for (text, reason) in [
        ("error", "injected failure"),
        ("panic", "its function has panicked"),
    ] {
        let mut chain = noting();
        let items = vec![note("first", 1), note(text, 1), note("last", 1)];
        chain.send(["bank", "north"].map(|by| vote(by, 1, items.clone())).into());
        let noted = ["first", text, "last"].map(|text| {
            let read = |state: &StateTx<'_>| state.read_of::<u64>(NOTES, text.as_bytes());
            chain.read(read)
        });
        assert_eq!(noted, [Some(1), None, Some(1)]);
        let emitted = chain.events.iter().filter(|event| event.kind == "Noted");
        assert_eq!(emitted.count(), 2);
        let failed = (Outcome::Failed, 1, reason.to_owned());
        assert!(outcomes(&chain).contains(&failed), "{:?}", outcomes(&chain));
        let id = short(&note(text, 1)).id;
        let kept = chain.read(|state| attempt(state, &id));
        assert_eq!(kept.failure, reason);
        assert_eq!(both(&mut chain, &note(text, 2)), [Code::Early, Code::Early]);
        chain.wait_until(kept.next_from);
        assert_eq!(both(&mut chain, &note(text, 2)), [Code::Ok, Code::Ok]);
    }
}
