//! Escapes text that another party has written, so that it cannot erase, hide or imitate other output.
//!
//! Backslashes stay unchanged, so escaping twice gives the same result as escaping once.

/// Whether `character` can start a line, control a terminal or reorder the text around it.
pub fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Returns `text` as one line, with all control characters escaped.
pub fn line(text: &str) -> String {
    replace(text, |control| control.escape_default().to_string())
}

/// Like [`line()`], but keeps line feeds and tabs.
pub fn lines(text: &str) -> String {
    replace(text, |control| match control {
        '\n' | '\t' => control.to_string(),
        _ => control.escape_default().to_string(),
    })
}

/// Like [`lines`], but indents the continuation lines with a tab, so that none looks like a separate message.
pub fn message(text: &str) -> String {
    lines(text.trim_end_matches('\n')).replace('\n', "\n\t")
}

/// Escapes the control characters that JSON's strings may contain, without changing its value or layout.
pub fn json(json: &str) -> String {
    replace(json, |control| match control {
        '\n' | '\t' => control.to_string(),
        _ => format!("\\u{:04x}", u32::from(control)),
    })
}

fn replace(text: &str, replacement: impl Fn(char) -> String) -> String {
    // Without an early exit, the compiler can vectorize this loop.
    if text
        .bytes()
        .fold(true, |is_plain, byte| is_plain & matches!(byte, b' '..=b'~'))
    {
        return text.to_owned();
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_control(character) {
            escaped.push_str(&replacement(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_and_direction_characters_are_escaped_once() {
        let text = "a\n\tb\r\x1b[2J\u{9b}\u{202e}\\ é 支付";
        assert_eq!(line(text), r"a\n\tb\r\u{1b}[2J\u{9b}\u{202e}\ é 支付");
        assert_eq!(lines(text), "a\n\tb\\r\\u{1b}[2J\\u{9b}\\u{202e}\\ é 支付");
        assert_eq!(message("a\nwarning: b\r\n"), "a\n\twarning: b\\r");
        assert_eq!(line(&line(text)), line(text));
        assert_eq!(json("[\"\u{9b}\u{202e}é\"]"), r#"["\u009b\u202eé"]"#);
    }
}
