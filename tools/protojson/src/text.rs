//! Parses and formats JSON.
//!
//! For duplicate keys, the last one wins. Only the first value of the input is read (`docs/spec/tools.md` §3.3).

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};

use super::TEXT_DEPTH_MAX;
use super::error::{JsonError, shortened};
use super::limits::VALUES_MAX;

/// A number with a fraction or an exponent is parsed as a float, which could round a larger one to another integer.
const FLOAT_MAX: f64 = 1e15;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Json {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    List(Vec<Json>),
    /// Sorted by key in byte order, which is also the output order.
    Object(BTreeMap<String, Json>),
    /// An already formatted value, without the indentation for its position in the document. The parser never produces
    /// this variant.
    Written(String),
}

impl Json {
    /// Describes the value for an error message.
    pub(super) fn described(&self) -> String {
        match self {
            Self::Null => "null".to_owned(),
            Self::Bool(value) => value.to_string(),
            Self::Number(text) | Self::Written(text) => shortened(text),
            Self::Text(text) => format!("the string {:?}", shortened(text)),
            Self::List(_) => "a list".to_owned(),
            Self::Object(_) => "an object".to_owned(),
        }
    }
}

/// Parses the first value of `text`.
pub(super) fn parse(text: &str) -> Result<Json, JsonError> {
    let mut parser = serde_json::Deserializer::from_str(text);
    // The library's limit of 128 levels is lower than `TEXT_DEPTH_MAX`.
    parser.disable_recursion_limit();
    let builder = Builder {
        depth: 0,
        values: &Cell::new(0),
    };
    let json = builder.deserialize(&mut parser);
    json.map_err(|error| JsonError::Syntax(input::json::explain(text, error).to_string()))
}

/// Builds a value within the limits on depth and on the number of values.
#[derive(Clone, Copy)]
struct Builder<'a> {
    depth: usize,
    values: &'a Cell<usize>,
}

impl Builder<'_> {
    fn below<E: de::Error>(self) -> Result<Self, E> {
        if self.depth == TEXT_DEPTH_MAX {
            return Err(E::custom(format!(
                "nested more than {TEXT_DEPTH_MAX} levels deep"
            )));
        }
        let depth = self.depth + 1;
        Ok(Self { depth, ..self })
    }
}

impl<'de> DeserializeSeed<'de> for Builder<'_> {
    type Value = Json;

    fn deserialize<D: de::Deserializer<'de>>(self, parser: D) -> Result<Json, D::Error> {
        if self.values.replace(self.values.get() + 1) == VALUES_MAX {
            return Err(de::Error::custom(format!("expected at most {VALUES_MAX} values")));
        }
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Builder<'_> {
    type Value = Json;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Json, E> {
        Ok(Json::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Json, E> {
        Ok(Json::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Json, E> {
        Ok(Json::Number(value.to_string()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Json, E> {
        Ok(Json::Number(value.to_string()))
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<Json, E> {
        if value.abs() > FLOAT_MAX {
            return Err(E::custom(
                "this number is too large to be read exactly; put it in quotes",
            ));
        }
        Ok(Json::Number(format!("{value:?}")))
    }

    fn visit_str<E>(self, value: &str) -> Result<Json, E> {
        Ok(Json::Text(value.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Json, A::Error> {
        let (below, mut items) = (self.below()?, Vec::new());
        while let Some(item) = list.next_element_seed(below)? {
            items.push(item);
        }
        Ok(Json::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Json, A::Error> {
        let (below, mut members) = (self.below()?, BTreeMap::new());
        while let Some(key) = object.next_key()? {
            members.insert(key, object.next_value_seed(below)?);
        }
        Ok(Json::Object(members))
    }
}

/// Writes `json` with tabs and sorted keys, and one line break at the end.
pub(super) fn write(json: &Json) -> String {
    write_nested(json) + "\n"
}

/// Formats `json` as the content of a [`Json::Written`].
pub(super) fn write_nested(json: &Json) -> String {
    let mut out = String::new();
    write_value(&mut out, json, 0);
    out.shrink_to_fit();
    out
}

fn write_value(out: &mut String, json: &Json, depth: usize) {
    match json {
        Json::Null => out.push_str("null"),
        Json::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Json::Number(text) => out.push_str(text),
        Json::Text(text) => write_text(out, text),
        Json::Written(text) => {
            for line in text.split_inclusive('\n') {
                out.push_str(line);
                if line.ends_with('\n') {
                    out.extend(std::iter::repeat_n('\t', depth));
                }
            }
        }
        Json::List(items) => write_lines(out, ['[', ']'], items, depth, |out, item| {
            write_value(out, item, depth + 1);
        }),
        Json::Object(members) => write_lines(out, ['{', '}'], members, depth, |out, (key, value)| {
            write_text(out, key);
            out.push_str(": ");
            write_value(out, value, depth + 1);
        }),
    }
}

fn write_lines<T>(
    out: &mut String,
    [open, close]: [char; 2],
    items: impl IntoIterator<Item = T>,
    depth: usize,
    write_item: impl Fn(&mut String, T),
) {
    let indent = |out: &mut String, tabs| {
        out.push('\n');
        out.extend(std::iter::repeat_n('\t', tabs));
    };
    out.push(open);
    let mut items = items.into_iter().peekable();
    let any = items.peek().is_some();
    while let Some(item) = items.next() {
        indent(out, depth + 1);
        write_item(out, item);
        if items.peek().is_some() {
            out.push(',');
        }
    }
    if any {
        indent(out, depth);
    }
    out.push(close);
}

/// Writes a string. Beyond what JSON requires, escapes the characters that could end a script or a line in a web page.
fn write_text(out: &mut String, text: &str) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\0'..'\u{20}' | '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                // Writing to a `String` cannot fail.
                let _ = write!(out, "\\u{:04x}", u32::from(c));
            }
            _ => out.push(c),
        }
    }
    out.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(text: &str) -> String {
        write(&parse(text).unwrap())
    }

    fn refusal(text: &str) -> String {
        parse(text).unwrap_err().to_string()
    }

    #[test]
    fn keys_are_sorted_and_last_duplicate_wins() {
        assert_eq!(
            round(r#"{"b":1,"a":[],"b":{}}"#),
            "{\n\t\"a\": [],\n\t\"b\": {}\n}\n"
        );
    }

    #[test]
    fn numbers_are_exact_or_rejected() {
        assert_eq!(round("[1, -2.50e+7]"), "[\n\t1,\n\t-25000000.0\n]\n");
        for exact in [
            "18446744073709551615",
            "-9223372036854775808",
            "999999999999999.0",
        ] {
            assert_eq!(round(exact), format!("{exact}\n"));
        }
        for inexact in ["9007199254740993.0", "18446744073709551616", "-1e16"] {
            assert!(
                refusal(inexact).contains("put it in quotes at line 1"),
                "{inexact}"
            );
        }
    }

    #[test]
    fn space_lookalikes_are_reported_outside_of_strings() {
        assert_eq!(
            refusal("{\n\u{a0}\"a\": 1}"),
            "key must be a string at line 2 column 1, found a no-break space (U+00A0); replace it with an ordinary \
             space, or delete it"
        );
        assert_eq!(round("\"\u{a0}\""), "\"\u{a0}\"\n");
    }

    #[test]
    fn input_after_first_value_is_ignored() {
        assert_eq!(round("true and {more"), "true\n");
    }

    #[test]
    fn surrogates_pair_up_or_are_rejected() {
        let text = |json| match parse(json) {
            Ok(Json::Text(text)) => text,
            other => panic!("{other:?}"),
        };
        assert_eq!(text(r#""\ud83d\ude00""#), "😀");
        for lone in [r#""\ud83d.""#, r#""\ude00""#, r#""\ud83d\u0041""#] {
            assert!(refusal(lone).contains("hex escape at line 1"), "{lone}");
        }
    }

    #[test]
    fn controls_and_html_are_escaped() {
        assert_eq!(
            round(r#""\u0001\u007f<&\u2028\/é""#),
            "\"\\u0001\u{7f}\\u003c\\u0026\\u2028/é\"\n"
        );
    }

    #[test]
    fn errors_give_line_and_column() {
        for (text, error) in [
            ("{\n \"e\": tru}", "expected ident at line 2 column 10"),
            ("{\"a\":", "EOF while parsing a value at line 1 column 5"),
            ("", "EOF while parsing a value at line 1 column 0"),
            (
                "\"a\tb\"",
                r"control character (\u0000-\u001F) found while parsing a string at line 1 column 3",
            ),
            ("-x", "invalid number at line 1 column 2"),
            (r#""\u12g4""#, "invalid escape at line 1 column 7"),
            ("{1:2}", "key must be a string at line 1 column 2"),
            ("[1 2]", "expected `,` or `]` at line 1 column 4"),
        ] {
            assert_eq!(refusal(text), error);
        }
    }

    #[test]
    fn number_of_values_is_bounded() {
        let list = |values: usize| format!("[{}null]", "null,".repeat(values - 2));
        assert!(parse(&list(VALUES_MAX)).is_ok());
        let error = refusal(&list(VALUES_MAX + 1));
        assert!(
            error.starts_with("expected at most 1000000 values at line 1"),
            "{error}"
        );
    }

    #[test]
    fn depth_is_bounded() {
        assert!(parse(&"[".repeat(1_000_000)).is_err());
        let deep = format!("{}{}", "[".repeat(TEXT_DEPTH_MAX), "]".repeat(TEXT_DEPTH_MAX));
        assert!(parse(&deep).is_ok());
    }
}
