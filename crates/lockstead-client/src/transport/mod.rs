//! HTTP. The [`exchange`] sends one request, and never repeats it. Tries that are under way together queue in
//! [`lanes`], and go as [`batches`].

pub(crate) mod batch_reply;
pub(crate) mod batch_request;
pub(crate) mod batches;
pub(crate) mod body;
pub(crate) mod credentials;
pub(crate) mod diagnosis;
pub(crate) mod exchange;
pub(crate) mod lanes;
