//! Generates the admin API's reference from `operations.json` and the node's response types.
//!
//! A unit test of the node compares the operations with its router, and `live` runs their examples.

mod live;
mod schemas;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Deserialize;
use serde_json::{Value, json};

const DIRECTORY: &str = "tests/tests/docs/reference/admin_api";

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Operation {
    summary: String,
    description: String,
    method: String,
    path: String,
    query: Vec<String>,
    /// The form key of the uploaded file.
    file_part: Option<String>,
    /// The schema of a JSON request body.
    body: Option<String>,
    curl: String,
    status: u16,
    /// The schema of a JSON response.
    response: Option<String>,
    example: Value,
    errors: BTreeMap<String, String>,
}

fn operations() -> Vec<Operation> {
    let text = super::read(&format!("{DIRECTORY}/operations.json"));
    serde_json::from_str(&text).expect("valid operations")
}

fn parameter(name: &str, location: &str) -> Value {
    let (kind, description) = match name {
        "channel" => ("string", "The name of the channel."),
        "block" => ("string", "A block number, `oldest`, `newest` or `config`."),
        "at" => ("string", "A trusted block, as `NUMBER@HASH`."),
        "olderThanSeconds" => ("integer", "Overrides `FileLedger.Retain`."),
        "before" => ("integer", "Only blocks with lower numbers are deleted."),
        "discardEnvelopes" => ("boolean", "If `true`, the saved envelopes are deleted too."),
        "lastCopy" => (
            "boolean",
            "If `true`, blocks that have no other copy are deleted too.",
        ),
        _ => panic!("the parameter {name} has no description"),
    };
    let required = location == "path";
    json!({"name": name, "in": location, "required": required, "description": description, "schema": {"type": kind}})
}

impl Operation {
    fn slug(&self) -> String {
        self.summary.to_lowercase().replace(' ', "-")
    }

    fn parameters(&self) -> Vec<Value> {
        let path = self.path.split(['{', '}']).skip(1).step_by(2);
        let query = self.query.iter().map(|name| parameter(name, "query"));
        path.map(|name| parameter(name, "path")).chain(query).collect()
    }

    fn request_content(&self) -> Option<Value> {
        let Some(part) = self.file_part.as_deref() else {
            return self.body.as_deref().map(json_content);
        };
        let schema = json!({"type": "object", "required": [part], "properties": {part: binary()}});
        Some(json!({"multipart/form-data": {"schema": schema}}))
    }

    fn responses(&self) -> Value {
        let mut success = json!({"description": "Success."});
        if let Some(schema) = &self.response {
            success["content"] = json_content(schema);
            success["content"]["application/json"]["example"] = self.example.clone();
        } else if self.status != 204 {
            success["content"] = json!({"application/octet-stream": {"schema": binary()}});
        }
        let error = |cause: &str| json!({"description": cause, "content": json_content("Error")});
        let mut responses = json!({
            "default": error("An invalid request or an internal error."),
            "403": error("The client is another user without a certificate, or a web page of another origin."),
            "503": error("`ChannelParticipation.Enabled` is false."),
        });
        responses[self.status.to_string()] = success;
        for (status, cause) in &self.errors {
            let general = responses[status]["description"].as_str();
            let cause = general.map_or_else(|| cause.clone(), |general| format!("{cause} Or: {general}"));
            responses[status] = error(&cause);
        }
        responses
    }

    fn write_section(&self, page: &mut String) {
        let Self {
            summary,
            method,
            path,
            description,
            status,
            ..
        } = self;
        writeln!(page, "\n### {summary}\n\n`{method} {path}`\n\n{description}\n").unwrap();
        // The channel in the path needs no explanation.
        for parameter in self
            .parameters()
            .iter()
            .filter(|parameter| parameter["name"] != "channel")
        {
            let [name, location, meaning] = ["name", "in", "description"].map(|key| text(&parameter[key]));
            writeln!(page, "- `{name}` ({location}): {meaning}").unwrap();
        }
        let result = self
            .response
            .as_deref()
            .map_or_else(|| "Success".to_owned(), type_link);
        writeln!(page, "- Status {status}: {result}.").unwrap();
        for (status, cause) in &self.errors {
            writeln!(page, "- Status {status}: {cause}").unwrap();
        }
        writeln!(page, "\n```sh\n{}\n```", self.curl).unwrap();
        if self.response.is_some() {
            writeln!(page, "\n```json\n{:#}\n```", self.example).unwrap();
        }
    }
}

fn binary() -> Value {
    json!({"type": "string", "format": "binary"})
}

fn json_content(schema: &str) -> Value {
    json!({"application/json": {"schema": schemas::link(schema)}})
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

pub(super) fn openapi() -> Value {
    let mut paths = json!({});
    for operation in operations() {
        let entry = &mut paths[&operation.path][operation.method.to_lowercase()];
        *entry = json!({
            "operationId": operation.slug(),
            "summary": operation.summary,
            "description": operation.description,
            "parameters": operation.parameters(),
            "responses": operation.responses(),
        });
        if let Some(content) = operation.request_content() {
            entry["requestBody"] = json!({"required": true, "content": content});
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Ordain admin API", "version": "1"},
        "servers": [{"url": "https://127.0.0.1:9443"}, {"url": "http://127.0.0.1:9443"}],
        "security": [{"clientCertificate": []}, {}],
        "paths": paths,
        "components": {"schemas": schemas::all(), "securitySchemes": {"clientCertificate": {"type": "mutualTLS"}}},
    })
}

pub(super) fn sections() -> String {
    let mut page = "## Operations\n".to_owned();
    for operation in &operations() {
        operation.write_section(&mut page);
    }
    page.push_str("\n## Types\n");
    for (name, schema) in schemas::all().as_object().expect("schemas") {
        writeln!(
            page,
            "\n### {name}\n\n| Field | Type | Description |\n|---|---|---|"
        )
        .unwrap();
        let required = schema["required"].as_array().expect("a list");
        for (field, schema) in schema["properties"].as_object().expect("fields") {
            let optional = if required.contains(&json!(field)) {
                ""
            } else {
                ", optional"
            };
            let (kind, description) = (type_name(schema), text(&schema["description"]));
            writeln!(page, "| `{field}` | {kind}{optional} | {description} |").unwrap();
        }
    }
    page
}

fn type_name(schema: &Value) -> String {
    match (schema["type"].as_str(), schema["$ref"].as_str()) {
        (Some("array"), _) => format!("list of {}", type_name(&schema["items"])),
        (Some(kind), _) => kind.to_owned(),
        (None, Some(link)) => type_link(link.rsplit('/').next().expect("a name")),
        (None, None) => format!("{} or null", type_name(&schema["anyOf"][0])),
    }
}

fn type_link(name: &str) -> String {
    format!("[{name}](#{})", name.to_lowercase())
}
