//! The document that describes the interface, and the reference in docs/api.md, which is made from it.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use serde_json::Value;

use crate::wire::Server;

const BEGIN: &str = "This part is generated. A test compares it with what a node says.\n";

/// The schemas that have a section of their own, and its heading. Any other is described in the table that uses it.
const OBJECTS: [(&str, &str); 9] = [
    ("HolderBody", "Holder"),
    ("WaiterBody", "Waiter"),
    ("PastHold", "Past hold"),
    ("Blocker", "Blocker"),
    ("PauseBody", "Pause"),
    ("SequenceBody", "Sequence"),
    ("JobBody", "Job"),
    ("RunBody", "Run"),
    ("TopRow", "Contention"),
];

/// A shorter description is repeated, because reading it is quicker than following a link.
const LINKED_BYTES_MIN: usize = 80;

/// The writer of the reference. It remembers what it has described, and links to that instead of repeating it.
struct Reference<'a> {
    document: &'a Value,
    /// A link to the section that is being written.
    section: String,
    /// For each schema's name, a link to the section that has its fields.
    schemas: BTreeMap<&'a str, String>,
    /// For each field or parameter with its description, a link to the first section that has it.
    meanings: BTreeMap<(&'a str, &'a str), String>,
}

impl<'a> Reference<'a> {
    fn page(document: &'a Value) -> String {
        let mut writer = Self { document, section: String::new(), schemas: BTreeMap::new(), meanings: BTreeMap::new() };
        let mut page = String::new();
        for (title, call) in calls(document) {
            page.push_str(&writer.heading(&title));
            page.push_str(&writer.request(call));
            page.push_str(&writer.response(call));
        }
        page.push_str("\n## Objects\n");
        for (name, title) in OBJECTS {
            page.push_str(&writer.heading(title));
            page.push_str(&writer.table(&document["components"]["schemas"][name]));
        }
        page + &errors(document)
    }

    fn heading(&mut self, title: &str) -> String {
        self.section = link(title);
        format!("\n### {title}\n")
    }

    fn request(&mut self, call: &'a Value) -> String {
        let mut text = format!("\n{}\n", call["summary"].as_str().unwrap());
        for parameter in call["parameters"].as_array().into_iter().flatten() {
            let [name, place, about] = ["name", "in", "description"].map(|key| parameter[key].as_str().unwrap());
            writeln!(text, "\n`{name}` ({place}): {}", self.meaning(name, about)).unwrap();
        }
        let body = &call["requestBody"]["content"]["application/json"];
        if let Some(example) = body.get("example").filter(|example| *example != &serde_json::json!({})) {
            writeln!(text, "\n```json\n{example}\n```").unwrap();
        }
        match self.section_of(&body["schema"]) {
            Some(section) => format!("{text}\nThe request has the fields of {section}.\n"),
            None => text + &self.table(&body["schema"]),
        }
    }

    fn response(&mut self, call: &'a Value) -> String {
        let (media_type, body) = call["responses"]["200"]["content"].as_object().unwrap().iter().next().unwrap();
        let Some(example) = body.get("example") else {
            return format!("\nThe response is `{media_type}`.\n");
        };
        match self.section_of(&body["schema"]) {
            Some(section) if own_section(&body["schema"]).is_some() => {
                format!("\nThe response is a {section}:\n\n```json\n{example}\n```\n")
            }
            Some(section) => format!("\nThe response is that of {section}.\n"),
            None => format!("\nThe response:\n\n```json\n{example}\n```\n{}", self.table(&body["schema"])),
        }
    }

    fn table(&mut self, schema: &'a Value) -> String {
        let rows = self.rows(schema, "");
        if rows.is_empty() { rows } else { format!("\n| field | type | meaning |\n|---|---|---|\n{rows}") }
    }

    /// One row for each field of a schema, and of the objects in it that are not described elsewhere.
    fn rows(&mut self, schema: &'a Value, prefix: &str) -> String {
        let object = self.resolved(schema);
        let (Some(fields), None) = (object["properties"].as_object(), self.section_of(schema)) else {
            return String::new();
        };
        if let Some(name) = name_of(schema) {
            self.schemas.insert(name, self.section.clone());
        }
        let mut rows = String::new();
        for (name, field) in fields {
            let is_required = object["required"].as_array().into_iter().flatten().any(|required| required == name);
            let required = if prefix.is_empty() && is_required { ", required" } else { "" };
            let about = field["description"].as_str().or(self.resolved(field)["description"].as_str());
            let meaning = self.meaning(name, about.unwrap_or_default());
            writeln!(rows, "| `{prefix}{name}` | {}{required} | {meaning} |", self.kind(field)).unwrap();
            rows.push_str(&self.rows(field, &format!("{prefix}{name}.")));
            rows.push_str(&self.rows(&field["items"], &format!("{prefix}{name}[].")));
        }
        rows
    }

    fn meaning(&mut self, name: &'a str, about: &'a str) -> String {
        let first = self.meanings.entry((name, about)).or_insert_with(|| self.section.clone());
        if *first == self.section || about.len() < LINKED_BYTES_MIN {
            about.replace('\n', " ")
        } else {
            format!("As in {first}.")
        }
    }

    fn kind(&self, schema: &'a Value) -> String {
        if let Some(alternatives) = schema["anyOf"].as_array() {
            let kinds: Vec<_> = alternatives.iter().map(|alternative| self.kind(alternative)).collect();
            // Only the responses in a batch have more alternatives than a value and null.
            return if kinds.len() > 2 { "that call's response or error".to_owned() } else { kinds.join(" or ") };
        }
        if let Some(section) = self.section_of(schema) {
            return section;
        }
        let schema = self.resolved(schema);
        if let Some(values) = schema["oneOf"].as_array().or(schema["enum"].as_array()) {
            let value = |value: &Value| value["const"].as_str().or(value.as_str()).map(|text| format!("`{text}`"));
            return values.iter().filter_map(value).collect::<Vec<_>>().join(", ");
        }
        let kinds = schema["type"].as_array().map_or_else(|| vec![&schema["type"]], |kinds| kinds.iter().collect());
        let word = |kind: &Value| match (kind.as_str(), self.section_of(&schema["items"])) {
            (Some("array"), Some(section)) => format!("array of {section}"),
            (kind, _) => kind.unwrap_or("object").to_owned(),
        };
        kinds.into_iter().map(word).collect::<Vec<_>>().join(" or ")
    }

    /// A link to the fields of a schema, if it is one of `OBJECTS` or has been described already.
    fn section_of(&self, schema: &Value) -> Option<String> {
        own_section(schema).or_else(|| self.schemas.get(name_of(schema)?).cloned())
    }

    fn resolved(&self, schema: &'a Value) -> &'a Value {
        name_of(schema).map_or(without_null(schema), |name| &self.document["components"]["schemas"][name])
    }
}

/// A link to the section of a schema that is one of `OBJECTS`.
fn own_section(schema: &Value) -> Option<String> {
    let name = name_of(schema)?;
    OBJECTS.iter().find(|(object, _)| *object == name).map(|(_, title)| link(title))
}

/// The name of the schema that `schema` refers to.
fn name_of(schema: &Value) -> Option<&str> {
    without_null(schema)["$ref"].as_str()?.strip_prefix("#/components/schemas/")
}

/// Of a value that may be null, the other alternative.
fn without_null(schema: &Value) -> &Value {
    schema["anyOf"].get(0).unwrap_or(schema)
}

/// A link to a heading, with the anchor that the site gives it.
fn link(title: &str) -> String {
    let anchor = title.to_lowercase().replace(['`', '/', '{', '}'], "").replace(' ', "-");
    format!("[{title}](#{anchor})")
}

/// Each call with its heading.
fn calls(document: &Value) -> impl Iterator<Item = (String, &Value)> {
    document["paths"].as_object().unwrap().iter().flat_map(|(path, methods)| {
        let methods = methods.as_object().unwrap().iter();
        methods.map(move |(method, call)| (format!("`{} {path}`", method.to_uppercase()), call))
    })
}

fn errors(document: &Value) -> String {
    let mut codes = BTreeMap::new();
    for (status, response) in calls(document).flat_map(|(_, call)| call["responses"].as_object().unwrap()) {
        for (code, example) in response["content"]["application/json"]["examples"].as_object().into_iter().flatten() {
            codes.insert((status, code), example["value"]["error"]["message"].as_str().unwrap());
        }
    }
    let mut text = "\n## Errors\n\n| status | code | meaning |\n|---|---|---|\n".to_owned();
    for ((status, code), about) in codes {
        writeln!(text, "| {status} | `{code}` | {about} |").unwrap();
    }
    text
}

#[tokio::test]
async fn the_reference_says_what_the_node_says() {
    let server = Server::start(vec![]).await;
    let document: Value = serde_json::from_str(&server.get("/openapi.json").await.body).unwrap();
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/api.md");
    let text = std::fs::read_to_string(&page).unwrap();
    let (guide, found) = text.split_once(BEGIN).unwrap();
    let expected = Reference::page(&document);
    if found != expected {
        let update = "UPDATE_DOCS=1 cargo test --workspace reference";
        assert!(std::env::var_os("UPDATE_DOCS").is_some(), "docs/api.md is out of date. Run: {update}");
        std::fs::write(&page, format!("{guide}{BEGIN}{expected}")).unwrap();
    }
}
