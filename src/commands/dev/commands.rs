//! The example commands that `lockstead dev` prints once its cluster is ready.

use std::env;
use std::path::Path;

use crate::output::shell_word;

/// Commands to paste into another shell. In bash all of them work, in this order. Nodes are given by id and URL.
/// With `certs`, the administrator makes a key first that can do nothing but use the lock `demo`.
pub(super) fn to_try(nodes: &[(u16, String)], leader: u16, leader_pid: u32, certs: Option<&Path>) -> String {
    // This can't fail here, because the nodes were started from the same path.
    let program = env::current_exe().unwrap_or_default();
    let directory = shell_word(program.parent().unwrap_or(&program));
    let urls: Vec<_> = nodes.iter().map(|(_, url)| url.as_str()).collect();
    // The examples use a follower's URL, because one of them kills the leader.
    let url = nodes.iter().find(|(id, _)| *id != leader).map_or(urls[0], |(_, url)| url);
    let urls = urls.join(",");
    let secure = certs.map_or_else(String::new, |certs| {
        let (ca, admin) = (shell_word(&certs.join("ca.pem")), shell_word(&certs.join("admin.pem")));
        format!(
            r"export LOCKSTEAD_CA={ca}

# As the administrator, make a key that can use the lock demo and nothing else.
export LOCKSTEAD_KEY=$(lockstead key new demo-$$ --allow acquire:demo --cert {admin})
lockstead acquire other   # refused
"
        )
    });
    let admin = certs.map_or_else(String::new, |certs| format!(" --cert {}", shell_word(&certs.join("admin.pem"))));
    // curl uses the certificate and not the API key, which other users could read in the list of processes.
    let curl = if certs.is_some() { format!(r#" --cacert "$LOCKSTEAD_CA"{admin}"#) } else { String::new() };
    let kill = if nodes.len() < 3 {
        String::new()
    } else {
        format!(
            r#"
# Kill the leader. Another node takes over, and locks stay held.
kill -9 {leader_pid}
lockstead exec demo -- echo "the cluster still works"
"#
        )
    };
    format!(
        r#"
The cluster is ready. Its web page is at {url}/ui
Paste these commands into another shell:

export PATH={directory}:"$PATH"
export LOCKSTEAD_ENDPOINTS={urls}
{secure}
# Run a command under a lock.
lockstead exec demo -- sh -c 'echo "working with fence $LOCKSTEAD_FENCE"'

# Take a lock, see who holds it, and release it.
LOCKSTEAD_TOKEN=$(lockstead acquire demo --ttl 5m) && export LOCKSTEAD_TOKEN
lockstead get demo
lockstead release demo
lockstead history demo

# See the cluster.
lockstead status{admin}
{kill}
# Take, see and release a lock by HTTP. Any node will do.
TOKEN=$(curl -s{curl} {url}/v1/locks/acquire -H 'content-type: application/json' \
  -d '{{"name": "demo", "ttl_ms": 300000}}' | sed 's/.*"token":"//; s/".*//')
curl -sw '\n'{curl} '{url}/v1/locks/get?name=demo'
curl -sw '\n'{curl} {url}/v1/locks/release -H 'content-type: application/json' -d @- <<END
{{"name": "demo", "token": "$TOKEN"}}
END

# The web page is at {url}/ui
"#
    )
}
