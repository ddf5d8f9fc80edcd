//! Converts a message to JSON (`docs/spec/tools.md` §3.2).

use std::collections::BTreeMap;

use bytes::Bytes;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage as _, Value,
};
use prost_types::Timestamp;

use super::depth::Depth;
use super::error::{JsonError, Reason};
use super::limits::{self, OutputBudget};
use super::opaque::{FieldView, View};
use super::text::{self, Json};
use super::timestamp;
use super::{Options, any, base64, schema};

#[derive(Clone, Copy, Debug)]
pub(super) struct Show<'a> {
    pub(super) options: Options,
    pub(super) output: &'a OutputBudget,
}

impl Show<'_> {
    /// Decodes `bytes` as a message of type `kind` and converts it to JSON.
    pub(super) fn bytes(
        self,
        kind: MessageDescriptor,
        bytes: Bytes,
        view: View,
        depth: Depth,
    ) -> Result<Json, JsonError> {
        let type_name = kind.full_name().to_owned();
        self.output.check(&type_name)?;
        limits::check_fields(&kind, &bytes).map_err(|error| limits::exceeded(&type_name, error))?;
        let message = DynamicMessage::decode(kind, bytes)
            .map_err(|source| Reason::NotProtobuf { type_name, source })?;
        self.message(&message, view, depth)
    }

    pub(super) fn message(
        self,
        message: &DynamicMessage,
        view: View,
        depth: Depth,
    ) -> Result<Json, JsonError> {
        let kind = message.descriptor();
        match kind.full_name() {
            schema::TIMESTAMP => return timestamp(message),
            schema::ANY => return any::show(self, message, depth),
            _ => {}
        }
        let mut members = BTreeMap::new();
        for field in kind.fields() {
            let is_left_out = field.containing_oneof().is_some() || schema::is_ours(&field);
            if is_left_out && !message.has_field(&field) {
                continue;
            }
            let shown = self.field(message, &field, view, depth);
            members.insert(
                field.name().to_owned(),
                shown.map_err(|error| error.below(field.name()))?,
            );
        }
        Ok(Json::Object(members))
    }

    fn field(
        self,
        message: &DynamicMessage,
        field: &FieldDescriptor,
        view: View,
        depth: Depth,
    ) -> Result<Json, JsonError> {
        if field.supports_presence() && !message.has_field(field) {
            return Ok(Json::Null);
        }
        let value = message.get_field(field);
        let field_view = view.field(message, field);
        match &*value {
            Value::List(items) => self.list(items, depth, |item| match (field_view, item) {
                (FieldView::Holds, Value::Bytes(bytes)) => self.held(message, field, bytes, view, depth),
                (FieldView::Is(below), item) => self.value(&field.kind(), item, below, depth),
                _ => Err(Reason::Unsupported.into()),
            }),
            Value::Map(entries) => self.map(field, entries, field_view, depth),
            // Empty bytes are never decoded, regardless of the sibling fields.
            Value::Bytes(bytes) if field_view == FieldView::Holds && bytes.is_empty() => Ok(Json::Null),
            Value::Bytes(bytes) if field_view == FieldView::Holds => {
                self.held(message, field, bytes, view, depth)
            }
            one => match field_view {
                FieldView::Is(below) => self.value(&field.kind(), one, below, depth),
                _ => Err(Reason::Unsupported.into()),
            },
        }
    }

    fn list(
        self,
        items: &[Value],
        depth: Depth,
        show: impl Fn(&Value) -> Result<Json, JsonError>,
    ) -> Result<Json, JsonError> {
        let items = items.iter().enumerate();
        let shown = items.map(|(index, item)| {
            self.item(item, depth, &show)
                .map_err(|error| error.below(&index.to_string()))
        });
        shown.collect::<Result<_, _>>().map(Json::List)
    }

    /// Converts an item of a list or map and formats it immediately, because the formatted text uses much less memory
    /// than the JSON tree.
    fn item(
        self,
        item: &Value,
        depth: Depth,
        show: impl Fn(&Value) -> Result<Json, JsonError>,
    ) -> Result<Json, JsonError> {
        if let Value::Message(message) = item {
            self.output.check(message.descriptor().full_name())?;
        }
        let before = self.output.used.get();
        let written = text::write_nested(&show(item)?);
        // Each enclosing message indents by two tabs at most.
        let indentation = written.lines().count() * 2 * (depth.level() + 1);
        self.output.used.set(before + written.len() + indentation);
        Ok(Json::Written(written))
    }

    fn map(
        self,
        field: &FieldDescriptor,
        entries: &std::collections::HashMap<MapKey, Value>,
        field_view: FieldView,
        depth: Depth,
    ) -> Result<Json, JsonError> {
        let Kind::Message(entry) = field.kind() else {
            return Err(Reason::Unsupported.into());
        };
        let kind = entry.map_entry_value_field().kind();
        // Sort the entries, so that the reported error is deterministic.
        let sorted: BTreeMap<&MapKey, &Value> = entries.iter().collect();
        let mut members = BTreeMap::new();
        for (key, value) in sorted {
            let key = key.as_str().ok_or(Reason::Unsupported)?;
            let shown = self
                .options
                .entry_view(field_view, key)
                .map_err(JsonError::from)
                .and_then(|below| {
                    let options = self.options.for_entry(field_view, below);
                    let show = Self { options, ..self };
                    show.item(value, depth, |value| show.value(&kind, value, below, depth))
                });
            members.insert(key.to_owned(), shown.map_err(|error| error.below(key))?);
        }
        Ok(Json::Object(members))
    }

    /// Converts the message in an opaque field. In lenient mode, falls back to base64 on failure.
    fn held(
        self,
        message: &DynamicMessage,
        field: &FieldDescriptor,
        bytes: &Bytes,
        view: View,
        depth: Depth,
    ) -> Result<Json, JsonError> {
        let before = self.output.used.get();
        let shown = view
            .held(message, field)
            .map_err(JsonError::from)
            .and_then(|name| {
                let depth = depth.inside()?;
                self.bytes(schema::built_in(name)?, bytes.clone(), view.inside(), depth)
            });
        let is_plain_payload = || {
            field.full_name() == "common.Payload.data"
                && view
                    .held(message, field)
                    .ok()
                    .and_then(|name| DynamicMessage::decode(schema::built_in(name).ok()?, bytes.clone()).ok())
                    .is_some_and(|held| is_protobuf_by_chance(&held))
        };
        if self.options.lenient && (shown.is_err() || is_plain_payload()) {
            self.output.used.set(before);
            return Ok(Json::Text(base64::encode(bytes)));
        }
        shown
    }

    fn value(self, kind: &Kind, value: &Value, view: View, depth: Depth) -> Result<Json, JsonError> {
        Ok(match (value, kind) {
            (Value::Bool(value), _) => Json::Bool(*value),
            (Value::I32(value), _) => Json::Number(value.to_string()),
            (Value::U32(value), _) => Json::Number(value.to_string()),
            // Use strings, because many JSON parsers keep only 53 bits.
            (Value::I64(value), _) => Json::Text(value.to_string()),
            (Value::U64(value), _) => Json::Text(value.to_string()),
            (Value::String(text), _) => Json::Text(text.clone()),
            (Value::Bytes(bytes), _) => Json::Text(base64::encode(bytes)),
            (Value::EnumNumber(number), Kind::Enum(names)) => names.get_value(*number).map_or_else(
                || Json::Number(number.to_string()),
                |known| Json::Text(known.name().to_owned()),
            ),
            (Value::Message(message), _) => return self.message(message, view, depth.below()?),
            _ => return Err(Reason::Unsupported.into()),
        })
    }
}

fn timestamp(message: &DynamicMessage) -> Result<Json, JsonError> {
    let seconds = message.get_field_by_name("seconds");
    let nanos = message.get_field_by_name("nanos");
    let time = Timestamp {
        seconds: seconds.as_deref().and_then(Value::as_i64).unwrap_or_default(),
        nanos: nanos.as_deref().and_then(Value::as_i32).unwrap_or_default(),
    };
    let Timestamp { seconds, nanos } = time;
    let text = timestamp::format(time).ok_or(Reason::Time { seconds, nanos })?;
    Ok(Json::Text(text))
}

/// Recognises a plain payload such as "hi", which decodes to fields that the JSON would omit. A real transaction has
/// nested messages, and its sender must not be able to hide them by adding an unknown field.
fn is_protobuf_by_chance(message: &DynamicMessage) -> bool {
    message.unknown_fields().next().is_some()
        && message
            .fields()
            .all(|(field, _)| !matches!(field.kind(), Kind::Message(_)))
}
