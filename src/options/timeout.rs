//! The hint for a `--timeout` that was probably meant as `--wait` or `--max-time`, as in flock(1) and timeout(1).

pub(crate) const HINT: &str =
    "--timeout only limits how long to try to reach a cluster. To wait for the lock, use --wait";
