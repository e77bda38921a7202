//! The web page at `/ui`. Its files are in the crate's `ui/` folder, and are built into the program. They hold no data:
//! the page uses the API like any other client.

use axum::http::header::{self, HeaderName};
use axum::response::Redirect;
use axum::routing::get;

use crate::http::router::Routes;
use crate::node::Node;

/// The page may load its own files and call its own node. Nothing may frame it, and no string may become HTML.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// The path and the text of each of these files in `ui/`.
macro_rules! files {
    ($($name:literal),* $(,)?) => {
        &[$((concat!("/ui/", $name), include_str!(concat!("../../../ui/", $name)))),*]
    };
}

const INDEX: (&str, &str) = ("/ui", include_str!("../../../ui/index.html"));
const FILES: &[(&str, &str)] = files![
    "access.js",
    "activity.js",
    "api.js",
    "app.js",
    "attention.js",
    "break.js",
    "cache.js",
    "chains.js",
    "chart.js",
    "cluster.js",
    "connection.js",
    "dialog.js",
    "dom.js",
    "endings.js",
    "focus.js",
    "format.js",
    "hold-tables.js",
    "holder-search.js",
    "holders.js",
    "icon.svg",
    "job-state.js",
    "job.js",
    "jobs.js",
    "listing.js",
    "live.js",
    "lock-table.js",
    "lock.js",
    "locks.js",
    "members.js",
    "metrics.js",
    "nav.js",
    "notes.js",
    "overview.js",
    "paging.js",
    "pause.js",
    "poll.js",
    "queues.js",
    "quorum.js",
    "reads.js",
    "routes.js",
    "runs.js",
    "search.js",
    "sign-in.js",
    "style.css",
    "text.js",
    "tiles.js",
    "timeline.js",
    "top.js",
    "trouble.js",
    "widgets.js",
];

pub(super) fn add<N: Node>(routes: &mut Routes<N>) {
    for &(path, text) in FILES.iter().chain([&INDEX]) {
        routes.add_file(path, get(async move || (headers(path), text)));
    }
    // The page names its files and the API by relative URLs, so that it works behind a proxy with a path prefix.
    routes.add_file("/ui/", get(async || Redirect::temporary("../ui")));
}

fn headers(path: &str) -> [(HeaderName, &'static str); 5] {
    let media_type = match path.rsplit_once('.') {
        Some((_, "js")) => "text/javascript; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    };
    [
        (header::CONTENT_TYPE, media_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        // Browsers must revalidate the files, because an upgrade changes them.
        (header::CACHE_CONTROL, "no-cache"),
    ]
}
