//! Builds the tree from parser events.

use std::collections::BTreeMap;
use std::path::Path;

use input::lookalike;
use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, StrInput, Tag};

use crate::{
    BYTES_MAX, DEPTH_MAX, Document, Entry, Map, NODE_BYTES, Node, RootKeys, Scalar, Value, YamlError,
    YamlFault,
};

/// Parses the first document of `text`. `file` is the file name shown in errors.
pub fn parse(file: &Path, text: &str) -> Result<Document, YamlError> {
    parse_with(file, text, RootKeys::Unique)
}

pub(crate) fn parse_with(file: &Path, text: &str, root_keys: RootKeys) -> Result<Document, YamlError> {
    let document = |root, second| Document {
        file: file.to_owned(),
        root,
        second,
    };
    let mut builder = Builder {
        file,
        text,
        root_keys,
        parser: Parser::new_from_str(text),
        anchors: BTreeMap::new(),
        path: Vec::new(),
        bytes_left: BYTES_MAX,
        parsed: Marker::new(0, 1, 0),
    };
    loop {
        match builder.next()? {
            (Event::StreamEnd, _) => return Ok(document(None, None)),
            (Event::DocumentStart(_), _) => break,
            _ => {}
        }
    }
    let (event, line) = builder.next()?;
    let root = builder.node(event, line)?;
    // Any event other than a second document or the end is a syntax error.
    builder.next()?;
    let second = match builder.next()? {
        (Event::DocumentStart(_), line) => Some(builder.next().map_or(line, |(_, line)| line)),
        _ => None,
    };
    Ok(document(Some(root), second))
}

struct Builder<'a> {
    file: &'a Path,
    text: &'a str,
    root_keys: RootKeys,
    parser: Parser<'a, StrInput<'a>>,
    /// Anchored nodes, keyed by the parser's anchor ID.
    anchors: BTreeMap<usize, Node>,
    /// The keys and list indexes that lead to the current node.
    path: Vec<String>,
    bytes_left: usize,
    /// The end of the last event.
    parsed: Marker,
}

impl<'a> Builder<'a> {
    fn next(&mut self) -> Result<(Event<'a>, usize), YamlError> {
        match self.parser.next_event() {
            None => Ok((Event::StreamEnd, 0)),
            Some(Ok((event, span))) => {
                if matches!(&event, Event::Scalar(text, ScalarStyle::Plain, ..) if lookalike::find(text).is_some())
                {
                    self.check_lookalikes(span.start, span.end.line(), |_| true)?;
                }
                self.parsed = span.end;
                Ok((event, span.start.line()))
            }
            Some(Err(error)) => {
                // A lookalike joins lines to one scalar, so the parser may fail some lines below it.
                let line = error.marker().line();
                self.check_lookalikes(self.parsed, line, ends_unquoted)?;
                Err(self.wrong(line, self.syntax(&error)))
            }
        }
    }

    /// Reports the first lookalike from `start` to the end of `last_line`. `is_syntax` receives the text before it in
    /// its line.
    fn check_lookalikes(
        &self,
        start: Marker,
        last_line: usize,
        is_syntax: fn(&str) -> bool,
    ) -> Result<(), YamlError> {
        let rest: String = self.text.chars().skip(start.index()).collect();
        for (line, text) in (start.line()..=last_line).zip(rest.lines()) {
            let value = text.trim_start_matches([' ', ':', '-', ',', '[', '{']);
            if let Some(found) = lookalike::find(value)
                && let before = &text[..text.len() - value.len() + found.offset]
                && is_syntax(before)
            {
                let skipped = if line == start.line() { start.col() } else { 0 };
                let column = skipped + before.chars().count() + 1;
                // The current path may be wrong because of the lookalike.
                return Err(YamlError {
                    path: String::new(),
                    ..self.wrong(line, YamlFault::Syntax(format!("column {column} is {found}")))
                });
            }
        }
        Ok(())
    }

    /// Adds the name of an unknown alias, which the parser does not give.
    fn syntax(&self, error: &ScanError) -> YamlFault {
        let mut there = self.text.chars().skip(error.marker().index());
        if error.info().contains("anchor") && there.next() == Some('*') {
            let name = there.take_while(|c| !c.is_whitespace() && !",[]{}".contains(*c));
            return YamlFault::UnknownAlias { name: name.collect() };
        }
        YamlFault::Syntax(error.info().to_owned())
    }

    fn wrong(&self, line: usize, fault: YamlFault) -> YamlError {
        YamlError {
            file: self.file.to_owned(),
            line: Some(line),
            path: self.path.concat(),
            fault,
        }
    }

    fn node(&mut self, event: Event<'a>, line: usize) -> Result<Node, YamlError> {
        self.take(line, NODE_BYTES)?;
        let (anchor, value) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                self.take(line, text.len())?;
                let quoted = is_quoted(style, tag.as_deref());
                let text = text.into_owned();
                (anchor, Value::Scalar(Scalar { text, quoted }))
            }
            Event::SequenceStart(anchor, _) => (anchor, Value::List(self.list()?)),
            Event::MappingStart(anchor, _) => (anchor, Value::Map(self.map()?)),
            Event::Alias(anchor) => return self.alias(anchor, line),
            _ => return Err(self.wrong(line, YamlFault::Syntax("expected a value".to_owned()))),
        };
        let node = Node { line, value };
        if anchor > 0 {
            let copy = self.copy(&node, line)?;
            self.anchors.insert(anchor, copy);
        }
        Ok(node)
    }

    fn list(&mut self) -> Result<Vec<Node>, YamlError> {
        let mut elements = Vec::new();
        loop {
            match self.next()? {
                (Event::SequenceEnd, _) => return Ok(elements),
                (event, line) => {
                    self.enter(format!("[{}]", elements.len()), line)?;
                    elements.push(self.node(event, line)?);
                    self.path.pop();
                }
            }
        }
    }

    fn map(&mut self) -> Result<Map, YamlError> {
        let (mut map, mut merged) = (MapBuilder::default(), None);
        let allows_repeats = self.path.is_empty() && self.root_keys == RootKeys::LastWins;
        loop {
            let (event, line) = self.next()?;
            if event == Event::MappingEnd {
                break;
            }
            let is_merge = is_merge_key(&event);
            let key = self.key(event, line)?;
            let dot = if self.path.is_empty() { "" } else { "." };
            self.enter(format!("{dot}{key}"), line)?;
            if let Some(first_line) = map.lines.insert(key.clone(), line) {
                if is_merge || !allows_repeats {
                    return Err(self.wrong(line, YamlFault::Duplicate { first_line }));
                }
                map.entries.retain(|entry| entry.key != key);
            }
            let value = self.entry_value(line)?;
            if is_merge {
                merged = Some(self.mergeable(value)?);
            } else {
                map.entries.push(Entry { key, line, value });
            }
            self.path.pop();
        }
        if let Some(merged) = merged {
            map.merge(merged);
        }
        Ok(Map { entries: map.entries })
    }

    fn key(&mut self, event: Event<'a>, line: usize) -> Result<String, YamlError> {
        if matches!(event, Event::Scalar(..) | Event::Alias(_))
            && let Value::Scalar(scalar) = self.node(event, line)?.value
        {
            return Ok(scalar.text);
        }
        Err(self.wrong(line, YamlFault::Key))
    }

    /// Parses the value of a map entry. The parser reports a missing value on the line of the next token.
    fn entry_value(&mut self, key_line: usize) -> Result<Node, YamlError> {
        let (event, line) = self.next()?;
        let missing = matches!(&event, Event::Scalar(text, ScalarStyle::Plain, ..) if text.is_empty());
        self.node(event, if missing { key_line } else { line })
    }

    /// Checks that a merge key may have this value.
    fn mergeable(&self, node: Node) -> Result<Node, YamlError> {
        let is_map = |node: &Node| matches!(node.value, Value::Map(_));
        let good = match &node.value {
            Value::List(elements) => elements.iter().all(is_map),
            _ => is_map(&node),
        };
        if good {
            Ok(node)
        } else {
            Err(self.wrong(node.line, YamlFault::Merge))
        }
    }

    fn enter(&mut self, step: String, line: usize) -> Result<(), YamlError> {
        self.path.push(step);
        if self.path.len() > DEPTH_MAX {
            return Err(self.wrong(line, YamlFault::TooDeep));
        }
        Ok(())
    }

    fn alias(&mut self, anchor: usize, line: usize) -> Result<Node, YamlError> {
        // Anchors are registered when their node is complete, so this alias is inside of its own anchor.
        let Some(node) = self.anchors.remove(&anchor) else {
            return Err(self.wrong(line, YamlFault::AliasOfItself));
        };
        let copy = self.copy(&node, line);
        self.anchors.insert(anchor, node);
        copy
    }

    fn copy(&mut self, node: &Node, line: usize) -> Result<Node, YamlError> {
        let size = Size::measure(node);
        self.take(line, size.bytes)?;
        if self.path.len() + size.depth > DEPTH_MAX {
            return Err(self.wrong(line, YamlFault::TooDeep));
        }
        Ok(node.clone())
    }

    fn take(&mut self, line: usize, bytes: usize) -> Result<(), YamlError> {
        match self.bytes_left.checked_sub(bytes) {
            Some(left) => self.bytes_left = left,
            None => return Err(self.wrong(line, YamlFault::TooLarge)),
        }
        Ok(())
    }
}

/// Whether quotes or a tag mark a scalar as a string.
fn is_quoted(style: ScalarStyle, tag: Option<&Tag>) -> bool {
    match tag {
        Some(tag) if tag.is_yaml_core_schema() => tag.suffix == "str",
        _ => style != ScalarStyle::Plain,
    }
}

/// Whether this part of a line ends outside of quotes and comments.
fn ends_unquoted(text: &str) -> bool {
    !text.contains('#') && text.matches(['"', '\'']).count().is_multiple_of(2)
}

fn is_merge_key(event: &Event<'_>) -> bool {
    matches!(event, Event::Scalar(text, ScalarStyle::Plain, ..) if text == "<<")
}

#[derive(Default)]
struct MapBuilder {
    entries: Vec<Entry>,
    /// The line number of each key.
    lines: BTreeMap<String, usize>,
}

impl MapBuilder {
    /// Merges in the entries of `source`, a map or a list of maps, without replacing existing keys.
    fn merge(&mut self, source: Node) {
        match source.value {
            Value::Map(map) => map.entries.into_iter().for_each(|entry| self.add_missing(entry)),
            Value::List(elements) => elements.into_iter().for_each(|element| self.merge(element)),
            Value::Scalar(_) => {}
        }
    }

    fn add_missing(&mut self, entry: Entry) {
        if !self.lines.contains_key(&entry.key) {
            self.lines.insert(entry.key.clone(), entry.line);
            self.entries.push(entry);
        }
    }
}

/// The size of a copy of a node.
#[derive(Clone, Copy)]
struct Size {
    bytes: usize,
    depth: usize,
}

impl Size {
    fn measure(node: &Node) -> Self {
        match &node.value {
            Value::Scalar(scalar) => Self {
                bytes: NODE_BYTES + scalar.text.len(),
                depth: 0,
            },
            Value::List(elements) => Self::around(elements.iter().map(Self::measure)),
            Value::Map(map) => Self::around(map.entries.iter().map(|entry| {
                let value = Self::measure(&entry.value);
                Self {
                    bytes: value.bytes + NODE_BYTES + entry.key.len(),
                    ..value
                }
            })),
        }
    }

    fn around(children: impl Iterator<Item = Self>) -> Self {
        children.fold(
            Self {
                bytes: NODE_BYTES,
                depth: 0,
            },
            |sum, child| Self {
                bytes: sum.bytes + child.bytes,
                depth: sum.depth.max(child.depth + 1),
            },
        )
    }
}
