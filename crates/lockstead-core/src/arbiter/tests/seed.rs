//! The seed of the random histories: fixed, unless `LOCKSTEAD_TEST_SEED` names another.

use std::ffi::OsStr;

use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner, contextualize_config};

const VARIABLE: &str = "LOCKSTEAD_TEST_SEED";
const SEED_DEFAULT: u64 = 1;

/// Runs `test` on `cases` values of `strategy`, or on as many as `PROPTEST_CASES` says. A failure ends with the
/// smallest value that was found, and with the seed.
pub(super) fn check_random<S: Strategy>(cases: u32, strategy: &S, test: impl Fn(S::Value)) {
    let seed = parse(std::env::var_os(VARIABLE).as_deref()).unwrap_or_else(|error| panic!("{error}"));
    // The test harness shows this line even if the panic is in a strategy, where the runner does not catch it.
    println!("{VARIABLE}={seed}");
    let config = contextualize_config(ProptestConfig { cases, failure_persistence: None, ..ProptestConfig::default() });
    let result = TestRunner::new(ProptestConfig { rng_seed: RngSeed::Fixed(seed), ..config }).run(strategy, |value| {
        test(value);
        Ok(())
    });
    if let Err(failure) = result {
        panic!("{failure}\nTo repeat this failure, run the test with {VARIABLE}={seed}");
    }
}

fn parse(value: Option<&OsStr>) -> Result<u64, String> {
    let Some(text) = value.map(OsStr::to_string_lossy) else { return Ok(SEED_DEFAULT) };
    text.parse().map_err(|_| format!("{VARIABLE} must be a number from 0 to {}, but it is {text:?}", u64::MAX))
}

#[test]
fn a_seed_is_a_number_and_has_a_default() {
    assert_eq!(parse(None), Ok(SEED_DEFAULT));
    assert_eq!(parse(Some("42".as_ref())), Ok(42));
    for text in ["", "seven", "-1", "18446744073709551616"] {
        let error = format!("LOCKSTEAD_TEST_SEED must be a number from 0 to 18446744073709551615, but it is {text:?}");
        assert_eq!(parse(Some(text.as_ref())), Err(error));
    }
}
