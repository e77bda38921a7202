//! `lockstead get` for a file lock: its holder, or else the last one.

use std::path::Path;

use lockstead_client::api::HolderBody;
use lockstead_flock::Hold;
use serde_json::json;

use crate::holders::file_locks;
use crate::options::{Files, hint_at_name};
use crate::output::{Exit, Failure, quoted, say};
use crate::runtime::{print_json, print_text};

pub(super) async fn print_as_text(files: &Files, name: &str) -> Result<Exit, Failure> {
    file_locks::warn_if_missing(files);
    if let Some(hold) = file_locks::hold(files, name)? {
        print_text(&format!("{}\n  {}{}", quoted(name), file_locks::held_line(&hold), operation(files, &hold))).await?;
        return Ok(Exit::Done);
    }
    say(&not_held(files, name));
    // This goes to stderr, because scripts may take any output for a holder. Other programs leave no record.
    if let Some(last) = file_locks::last_hold(files, name)? {
        say(&format!(
            "last held through Lockstead by {}, fence {}{}",
            last.metadata,
            last.fence,
            operation(files, &last)
        ));
    } else if let Files::InDirectory(_) = files {
        hint_at_name(name, "list");
    }
    Ok(Exit::NothingHeld)
}

pub(super) async fn print_as_json(files: &Files, name: &str) -> Result<Exit, Failure> {
    file_locks::warn_if_missing(files);
    if let Some(hold) = file_locks::hold(files, name)? {
        let holder = with_fields(file_locks::holder_body(&hold), &hold);
        print_json(&json!({"name": name, "holders": [holder], "waiters": []})).await?;
        return Ok(Exit::Done);
    }
    let mut response = json!({"error": {"code": "not_held", "message": not_held(files, name)}});
    if let Some(last) = file_locks::last_hold(files, name)? {
        response["last_holder"] = json!(with_fields(file_locks::body(&last, last.metadata.owner_pid), &last));
    }
    print_json(&response).await?;
    Ok(Exit::NothingHeld)
}

fn not_held(files: &Files, name: &str) -> String {
    let is_missing = matches!(files, Files::AtPath) && !Path::new(name).exists();
    format!("{} is not held{}", quoted(name), if is_missing { ": there is no such file" } else { "" })
}

/// In a directory of locks, exec keeps the lock's name in this field.
fn operation(files: &Files, hold: &Hold) -> String {
    match (files, hold.metadata.op_id.as_str()) {
        (Files::InDirectory(_), _) | (_, "") => String::new(),
        (Files::AtPath, operation) => format!(", operation {}", quoted(operation)),
    }
}

/// Adds the fields of the metadata file under their own names.
fn with_fields(mut body: HolderBody, Hold { metadata, .. }: &Hold) -> HolderBody {
    let fields = [("owner_id", &metadata.owner_id), ("owner_kind", &metadata.owner_kind), ("op_id", &metadata.op_id)];
    let known = fields.into_iter().filter(|(_, value)| !value.is_empty());
    body.metadata.extend(known.map(|(key, value)| (key.to_owned(), value.clone())));
    body
}
