//! The HTTP server.

pub(crate) mod access;
pub(crate) mod body;
pub(crate) mod browser;
pub(crate) mod connection;
pub(crate) mod leader_headers;
pub(crate) mod pager;
pub(crate) mod response;
pub(crate) mod router;
pub(crate) mod routes;
pub(crate) mod service;
pub(crate) mod starting;
pub(crate) mod state;
pub(crate) mod streams;
