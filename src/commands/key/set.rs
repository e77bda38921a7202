//! `lockstead key set`: other rights for an API key that programs are using.

use clap::Args;
use lockstead_client::api::{KeyBody, SetKeyBody};

use super::{find, scope_warning, warn_of_mistakes};
use crate::options::{Nodes, client};
use crate::output::{Failure, escaped, say};
use crate::runtime::until_signal;

#[derive(Args, Clone, Debug)]
pub(crate) struct SetKeyArgs {
    /// The key's name.
    name: String,
    /// What the key allows from now on, as for `key new`. This replaces all its scopes, so repeat those that it should
    /// keep. For the locks of a scope that is removed, the command acts like `key revoke`.
    #[arg(long, value_name = "VERB:NAMES")]
    allow: Vec<String>,
    /// The key's new limit, as for `key new`. If the key holds more locks, it keeps them, but gets no new ones.
    #[arg(long, value_name = "N")]
    locks_max: Option<u64>,
    /// Remove the key's limit.
    #[arg(long, conflicts_with = "locks_max")]
    no_locks_max: bool,
    #[command(flatten)]
    nodes: Nodes,
}

pub(super) async fn run(args: SetKeyArgs) -> Result<(), Failure> {
    let SetKeyArgs { name, allow, locks_max, no_locks_max, nodes } = args;
    let revoke = "To take all its scopes away, use `lockstead key revoke`";
    if allow.iter().any(String::is_empty) {
        return Err(Failure::usage(format!("--allow is empty, but a key needs a scope. {revoke}")));
    }
    if allow.is_empty() && locks_max.is_none() && !no_locks_max {
        return Err(Failure::usage(format!("give the key's new --allow, --locks-max or --no-locks-max. {revoke}")));
    }
    let client = client(&nodes)?;
    let mut rights = SetKeyBody {
        key: name,
        revision: 0,
        allow: Some(allow.clone()).filter(|allow| !allow.is_empty()),
        locks_max,
        no_locks_max: no_locks_max.then_some(true),
    };
    let before = until_signal(async {
        let unknown = || Failure::usage(format!("there is no key {:?}, or it was revoked", rights.key));
        let before = find(&client, &rights.key).await?.ok_or_else(unknown)?;
        refuse_slips(&before, &allow)?;
        rights.revision = before.revision;
        client.set_key(&rights).await?;
        Ok::<_, Failure>(before)
    })
    .await?;
    report(&before, &rights);
    warn_of_mistakes(&allow, &nodes);
    Ok(())
}

/// Refuses to replace a scope by one that looks like a mistake, because running programs would lose their locks.
pub(super) fn refuse_slips(before: &KeyBody, allow: &[String]) -> Result<(), Failure> {
    let removes_a_scope = before.allow.iter().any(|scope| !allow.contains(scope));
    let mut added = allow.iter().filter(|scope| !before.allow.contains(scope));
    match added.find_map(|scope| scope_warning(scope)) {
        Some(warning) if removes_a_scope => Err(Failure::usage(format!(
            "{warning}. The key was not changed. If you mean that scope, first add it to the key's other scopes"
        ))),
        _ => Ok(()),
    }
}

/// Says which rights the key has after a change, and which scopes it has lost.
pub(super) fn report(before: &KeyBody, rights: &SetKeyBody) {
    let allow = rights.allow.as_ref().unwrap_or(&before.allow);
    let locks_max = rights.locks_max.or(before.locks_max).filter(|_| rights.no_locks_max != Some(true));
    let limit = match locks_max {
        Some(max) => format!(", with --locks-max {max}"),
        None if before.locks_max.is_some() => ", and no longer has a --locks-max".to_owned(),
        None => String::new(),
    };
    say(&format!("key {} allows {}{limit}", before.key, escaped(&allow.join(", "))));
    let removed: Vec<_> = before.allow.iter().filter(|scope| !allow.contains(scope)).map(String::as_str).collect();
    if !removed.is_empty() {
        let removed = escaped(&removed.join(", "));
        say(&format!("removed {removed}. Locks that the key may no longer acquire end with their TTLs"));
    }
}
