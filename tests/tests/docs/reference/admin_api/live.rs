//! Runs the example of each operation against a real node, in order.

use std::fs;

use serde_json::Value;
use tests::fixture::page::{Shell, Step};
use tests::fixture::ports;

use super::schemas::{conforms, link};
use super::{DIRECTORY, openapi, operations};
use crate::reference::read;

#[test]
fn real_node_responds_as_documented() {
    let directory = tempfile::tempdir().expect("a directory");
    let addresses = ["FIRST_NODE", "FIRST_ADMIN", "SECOND_NODE", "SECOND_ADMIN"]
        .map(|name| (name, format!("127.0.0.1:{}", ports::free())));
    let mut shell = Shell::start(directory.path(), &addresses);
    let mut run = |command: String| {
        shell.step(&Step {
            command,
            output: None,
        })
    };
    run(read(&format!("{DIRECTORY}/node.sh")));
    let document = openapi();
    let mut call = |curl: &str, status: &str, schema: Option<&str>| {
        let printed = run(format!(
            "{curl} -sS --output response --write-out '%{{http_code}}\\n'"
        ));
        let body = fs::read(directory.path().join("response")).expect("a response");
        let shown = String::from_utf8_lossy(&body);
        assert_eq!(printed.lines().last(), Some(status), "{curl}: {shown}");
        let response: Value = serde_json::from_slice(&body).unwrap_or_default();
        assert!(
            schema.is_none_or(|name| conforms(&response, &link(name), &document)),
            "{curl}: {shown}"
        );
        response
    };
    for operation in operations() {
        let (example, schema) = (&operation.example, operation.response.as_deref());
        let command = format!("prepare {}\n{}", operation.slug(), operation.curl);
        let response = call(&command, &operation.status.to_string(), schema);
        assert!(
            schema.is_none_or(|name| conforms(example, &link(name), &document)),
            "{example}"
        );
        assert!(
            has_fields_of(&response, example),
            "{response} does not resemble {example}"
        );
        if operation.errors.contains_key("404") {
            call(
                &operation.curl.replace("mychannel", "unknown"),
                "404",
                Some("Error"),
            );
        }
    }
}

/// Values are not compared, because addresses, certificates and the progress of an election vary.
fn has_fields_of(response: &Value, example: &Value) -> bool {
    match example {
        Value::Object(fields) => fields
            .iter()
            .all(|(name, field)| has_fields_of(&response[name], field)),
        Value::Array(items) if !items.is_empty() => has_fields_of(&response[0], &items[0]),
        _ => std::mem::discriminant(response) == std::mem::discriminant(example),
    }
}
