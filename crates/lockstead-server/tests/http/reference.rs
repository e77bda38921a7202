//! The document that describes the interface, and the reference in docs/api.md, which is made from it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use serde_json::Value;

use crate::wire::Server;

const BEGIN: &str = "This part is generated. A test compares it with what a node says.\n";

/// One row for each field of a schema, and of what lies in it.
fn fields(document: &Value, schema: &Value, prefix: &str, rows: &mut String) {
    let schema = resolved(document, schema);
    let required: Vec<_> = schema["required"].as_array().into_iter().flatten().collect();
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let inner = resolved(document, field);
        let must = if prefix.is_empty() && required.contains(&&Value::from(name.as_str())) { ", required" } else { "" };
        let null = if field["anyOf"].is_array() { " or null" } else { "" };
        let about = [field, inner].into_iter().find_map(|schema| schema["description"].as_str()).unwrap_or_default();
        let _infallible =
            writeln!(rows, "| `{prefix}{name}` | {}{null}{must} | {} |", kind(inner), about.replace('\n', " "));
        let (below, items) = (format!("{prefix}{name}."), format!("{prefix}{name}[]."));
        fields(document, inner, &below, rows);
        fields(document, &inner["items"], &items, rows);
    }
}

/// What a schema refers to; of a value that may be null, the other alternative.
fn resolved<'a>(document: &'a Value, schema: &'a Value) -> &'a Value {
    let schema = schema["anyOf"].get(0).unwrap_or(schema);
    let name = schema["$ref"].as_str().and_then(|path| path.strip_prefix("#/components/schemas/"));
    name.map_or(schema, |name| &document["components"]["schemas"][name])
}

fn kind(schema: &Value) -> String {
    let one_of = schema["oneOf"].as_array().or(schema["enum"].as_array());
    if let Some(values) = one_of {
        let value = |value: &Value| value["const"].as_str().or(value.as_str()).map(|text| format!("`{text}`"));
        return values.iter().filter_map(value).collect::<Vec<_>>().join(", ");
    }
    let kinds = schema["type"].as_array().map_or_else(|| vec![&schema["type"]], |kinds| kinds.iter().collect());
    kinds.iter().map(|kind| kind.as_str().unwrap_or("object")).collect::<Vec<_>>().join(" or ")
}

fn table(document: &Value, content: &Value) -> String {
    let mut rows = String::new();
    fields(document, &content["schema"], "", &mut rows);
    if rows.is_empty() { rows } else { format!("\n| field | type | meaning |\n|---|---|---|\n{rows}") }
}

/// `answers` knows by which call each kind of answer was described.
fn call(document: &Value, title: &str, said: &Value, answers: &mut BTreeMap<String, String>) -> String {
    let mut page = format!("\n### `{title}`\n\n{}\n", said["summary"].as_str().unwrap());
    for parameter in said["parameters"].as_array().into_iter().flatten() {
        let (name, place) = (parameter["name"].as_str().unwrap(), parameter["in"].as_str().unwrap());
        let _infallible = write!(page, "\n`{name}` ({place}): {}\n", parameter["description"].as_str().unwrap());
    }
    let body = &said["requestBody"]["content"]["application/json"];
    if let Some(example) = body.get("example").filter(|example| *example != &serde_json::json!({})) {
        let _infallible = write!(page, "\n```json\n{example}\n```\n");
    }
    page.push_str(&table(document, body));
    let (media_type, answer) = said["responses"]["200"]["content"].as_object().unwrap().iter().next().unwrap();
    let known = answers.get(&answer["schema"].to_string());
    let _infallible = match (answer.get("example"), known) {
        (Some(_), Some(title)) => write!(page, "\nThe response is the same as that of `{title}`.\n"),
        (Some(example), None) => {
            write!(page, "\nThe response:\n\n```json\n{example}\n```\n{}", table(document, answer))
        }
        (None, _) => write!(page, "\nThe response is `{media_type}`.\n"),
    };
    answers.entry(answer["schema"].to_string()).or_insert_with(|| title.to_owned());
    page
}

fn reference(document: &Value) -> String {
    let (mut page, mut codes, mut answers) = (String::new(), BTreeMap::new(), BTreeMap::new());
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, said) in methods.as_object().unwrap() {
            let title = format!("{} {path}", method.to_uppercase());
            page.push_str(&call(document, &title, said, &mut answers));
            for (status, response) in said["responses"].as_object().unwrap() {
                for (code, example) in
                    response["content"]["application/json"]["examples"].as_object().into_iter().flatten()
                {
                    codes.insert((status.clone(), code.clone()), example["value"]["error"]["message"].clone());
                }
            }
        }
    }
    page.push_str("\n### Errors\n\n| status | code | meaning |\n|---|---|---|\n");
    for ((status, code), about) in codes {
        let _infallible = writeln!(page, "| {status} | `{code}` | {} |", about.as_str().unwrap());
    }
    page
}

#[tokio::test]
async fn the_reference_says_what_the_node_says() {
    let server = Server::start(vec![]).await;
    let document: Value = serde_json::from_str(&server.get("/openapi.json").await.body).unwrap();
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/api.md");
    let text = std::fs::read_to_string(&page).unwrap();
    let (guide, found) = text.split_once(BEGIN).unwrap();
    let expected = reference(&document);
    if found != expected {
        let update = "UPDATE_DOCS=1 cargo test --workspace reference";
        assert!(std::env::var_os("UPDATE_DOCS").is_some(), "docs/api.md is out of date. Run: {update}");
        std::fs::write(&page, format!("{guide}{BEGIN}{expected}")).unwrap();
    }
}
