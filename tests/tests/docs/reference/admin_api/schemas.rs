//! Derives JSON schemas from the source of the structs that the node serialises.

use serde_json::{Map, Value, json};

use crate::reference::{comment_above, read};

const SOURCES: [&str; 3] = [
    "orderer/src/api/admin/reply.rs",
    "node-api/src/participation/keys.rs",
    "node-api/src/participation/report.rs",
];

pub(super) fn all() -> Value {
    let mut schemas = json!({});
    for source in SOURCES.map(read) {
        for item in source.split("\n#[derive(").skip(1) {
            let (head, rest) = item.split_once('{').expect("a body");
            if let Some((attributes, name)) = head.split_once("struct ")
                && attributes.contains("Serialize")
            {
                let (body, _) = rest.split_once("\n}").expect("the end of the struct");
                schemas[schema_name(name)] = object(body, attributes.contains("camelCase"));
            }
        }
    }
    schemas.sort_all_objects();
    schemas
}

fn schema_name(rust: &str) -> &str {
    match rust.trim() {
        "ArchiveAcceptance" => "Archive",
        "BlockRange" => "Range",
        "ChannelEntry" => "ChannelLink",
        "ChannelInfo" => "Channel",
        "ErrorJson<'a>" => "Error",
        other => other,
    }
}

fn object(body: &str, is_camel_case: bool) -> Value {
    let (mut properties, mut required, mut above) = (Map::new(), Vec::new(), String::new());
    for line in body.trim().lines().map(str::trim) {
        if line.starts_with(['/', '#']) {
            above.extend([line, "\n"]);
            continue;
        }
        if above.contains("serde(flatten)") {
            above.clear();
            continue; // the fields that only other versions send
        }
        let (field, rust_type) = line.trim_start_matches("pub ").split_once(": ").expect("a field");
        let name = match above.split_once("rename = \"") {
            Some((_, rest)) => rest.split('"').next().expect("a name").to_owned(),
            None if is_camel_case => camel_case(field),
            None => field.to_owned(),
        };
        let is_required = !above.contains("skip_serializing_if");
        let mut schema = of_type(rust_type.trim_end_matches(','), is_required);
        schema["description"] = comment_above(&above).into();
        assert_ne!(schema["description"], "", "{line} has no doc comment");
        required.extend(is_required.then(|| name.clone()));
        properties.insert(name, schema);
        above.clear();
    }
    json!({"type": "object", "properties": properties, "required": required})
}

fn camel_case(field: &str) -> String {
    let mut words: Vec<_> = field.split('_').map(str::to_owned).collect();
    for word in &mut words[1..] {
        word[..1].make_ascii_uppercase();
    }
    words.concat()
}

fn of_type(rust: &str, is_required: bool) -> Value {
    let inside = |open: &str| rust.strip_prefix(open).and_then(|rest| rest.strip_suffix('>'));
    if let Some(inner) = inside("Option<") {
        let some = of_type(inner, true);
        return if is_required {
            json!({"anyOf": [some, {"type": "null"}]})
        } else {
            some
        };
    }
    if let Some(item) = inside("Vec<") {
        return json!({"type": "array", "items": of_type(item, true)});
    }
    match rust {
        "String" | "&'a str" | "CertificateKind" | "Relation" | "Status" => json!({"type": "string"}),
        "u64" => json!({"type": "integer", "format": "int64"}),
        "bool" => json!({"type": "boolean"}),
        other => link(schema_name(other)),
    }
}

pub(super) fn link(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// Returns whether `value` has the required fields of `schema`, the documented types, and no undocumented field.
pub(super) fn conforms(value: &Value, schema: &Value, document: &Value) -> bool {
    if let Some(link) = schema["$ref"].as_str() {
        return conforms(value, document.pointer(&link[1..]).expect("a schema"), document);
    }
    if let Some(choices) = schema["anyOf"].as_array() {
        return choices.iter().any(|choice| conforms(value, choice, document));
    }
    match (value, schema["type"].as_str().unwrap_or_default()) {
        (Value::Object(fields), "object") => {
            let mut required = schema["required"].as_array().expect("a list").iter();
            required.all(|name| fields.contains_key(super::text(name)))
                && fields
                    .iter()
                    .all(|(name, field)| conforms(field, &schema["properties"][name], document))
        }
        (Value::Array(items), "array") => items
            .iter()
            .all(|item| conforms(item, &schema["items"], document)),
        (Value::String(_), "string") | (Value::Bool(_), "boolean") | (Value::Null, "null") => true,
        (Value::Number(number), "integer") => number.is_u64(),
        _ => false,
    }
}
