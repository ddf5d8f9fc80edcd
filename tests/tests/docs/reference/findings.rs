//! Lists the finding codes with their doc comments.

use std::fmt::Write as _;

pub(super) fn table() -> String {
    let source = super::read("tools/client/src/diagnostics/code.rs");
    let (_, list) = source.split_once("\ncodes! {").expect("the list of codes");
    let (list, _) = list.split_once("\n}").expect("the end of the list");
    let mut table = "| Code | Meaning |\n|---|---|\n".to_owned();
    for (at, indent) in list.match_indices("\n    ") {
        let (before, line) = list.split_at(at + indent.len());
        if line.starts_with(char::is_uppercase) {
            let (code, meaning) = (snake_case_name(line), super::comment_above(before));
            assert!(!meaning.is_empty(), "{code} has no doc comment");
            writeln!(table, "| `{code}` | {meaning} |").unwrap();
        }
    }
    table
}

fn snake_case_name(line: &str) -> String {
    let mut name = String::new();
    for letter in line.chars().take_while(char::is_ascii_alphanumeric) {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}
