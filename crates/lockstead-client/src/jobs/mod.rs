//! Scheduled jobs: one [`run`], and the calls about their [`records`].

pub(crate) mod records;
pub(crate) mod run;
