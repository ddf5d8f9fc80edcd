//! Checks that the code shown in `docs/services` appears verbatim in the examples.

fn check((page, text): (&str, &str), (example, source): (&str, &str)) {
    let blocks = text.split("```rust\n").skip(1);
    let shown: Vec<&str> = blocks.filter_map(|rest| rest.split("```").next()).collect();
    assert!(
        !shown.is_empty(),
        "docs/services/{page} shows nothing of {example}"
    );
    for code in shown {
        assert!(
            source.contains(code),
            "examples/{example} has no such lines; copy them again into docs/services/{page}:\n{code}"
        );
    }
}

#[test]
fn docs_show_the_compiled_module_example() {
    let page = include_str!("../../../docs/services/modules.md");
    let example = include_str!("../examples/notes.rs");
    check(("modules.md", page), ("notes.rs", example));
}

#[test]
fn docs_show_the_compiled_listener_example() {
    let page = include_str!("../../../docs/services/votes.md");
    let example = include_str!("../examples/parcels.rs");
    check(("votes.md", page), ("parcels.rs", example));
}
