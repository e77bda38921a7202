//! Bytes from outside that are damaged or made up: mutations of valid ones, fed to a decoder in a process of its own.
//!
//! That process has little memory and little time, so a decoder that panics, reserves what a length claims, or never
//! ends, ends the process. The parent then says which seed it was; `LOCKSTEAD_MUTATIONS=SEED cargo test NAME` runs that
//! one alone, in the test's own process.

use std::any::type_name;
use std::ops::RangeInclusive;
use std::process::Command;

#[path = "scale.rs"]
mod scale;

/// The seeds that this process is to run: one, or `FIRST-LAST`.
const SEEDS: &str = "LOCKSTEAD_MUTATIONS";
/// Limits a process to 512 MiB of addresses and 2 minutes of processor time, and starts the program in it.
const LIMITED: &str = "ulimit -c 0; ulimit -v 524288; ulimit -t 120; exec \"$0\" \"$@\"";
/// Texts and numbers that decoders stumble over: lengths from 2^16 to 2^64 − 1 as bincode writes them, plain integers,
/// JSON and TOML.
const PIECES: [&[u8]; 14] = [
    &[251, 255, 255],
    &[252, 255, 255, 255, 127],
    &[253, 0, 0, 0, 0, 0, 1, 0, 0],
    &[253, 255, 255, 255, 255, 255, 255, 255, 255],
    &[255; 8],
    &[0; 8],
    &[0, 0, 0, 128],
    b"99999999999999999999",
    b"-1e999",
    b"\\ud800",
    b"\"",
    b"[",
    b"{\"a\":",
    b"a.",
];

/// Feeds `decode` with mutations of `valid`: 5,000, at full scale 100,000. It is to panic if what it decodes cannot be
/// encoded again, and on nothing else.
///
/// Only for unit tests, from the closure `decode` of which the test's name is read.
pub(crate) fn check_mutations<F: Fn(Vec<u8>)>(valid: &[Vec<u8>], decode: F) {
    if let Ok(seeds) = std::env::var(SEEDS) {
        return run(&seeds, valid, decode);
    }
    let (_, closure) = type_name::<F>().split_once("::").expect("a path that begins with the crate");
    let test = closure.split("::{{closure}}").next().expect("the path of the closure's function");
    let last = scale::scaled_len(5_000, 100_000);
    let program = std::env::current_exe().expect("the test binary");
    let output = Command::new("sh")
        .args(["-c", LIMITED])
        .arg(program)
        .args(["--exact", test, "--nocapture", "--test-threads=1"])
        .env(SEEDS, format!("1-{last}"))
        .output()
        .expect("a shell");
    let said = String::from_utf8_lossy(&output.stdout);
    let reached = said.lines().filter_map(|line| line.strip_prefix("seed ")).next_back().unwrap_or("none");
    assert!(
        output.status.success() && reached == last.to_string(),
        "{test} ended with {} at seed {reached} of {last}; {SEEDS}={reached} repeats it\n{}",
        output.status,
        String::from_utf8_lossy(&output.stderr),
    );
}

fn run(seeds: &str, valid: &[Vec<u8>], decode: impl Fn(Vec<u8>)) {
    let seed = |text: &str| text.parse::<u64>().expect("a seed is a number");
    let seeds: RangeInclusive<u64> = match seeds.split_once('-') {
        Some((first, last)) => seed(first)..=seed(last),
        None => seed(seeds)..=seed(seeds),
    };
    for seed in seeds {
        println!("seed {seed}");
        decode(mutated(valid, seed));
    }
}

fn mutated(valid: &[Vec<u8>], seed: u64) -> Vec<u8> {
    let mut dice = Dice(seed);
    let mut bytes = valid[dice.below(valid.len())].clone();
    for _ in 0..=dice.below(4) {
        let from = dice.below(bytes.len() + 1);
        let to = from + dice.below((bytes.len() - from).min(16) + 1);
        let piece = PIECES[dice.below(PIECES.len())];
        match dice.below(6) {
            0 => bytes.iter_mut().skip(from).take(1).for_each(|byte| *byte ^= 1 << dice.below(8)),
            1 => bytes.truncate(from),
            2 => {
                let other = &valid[dice.below(valid.len())];
                let start = dice.below(other.len() + 1);
                let end = start + dice.below(other.len() - start + 1);
                drop(bytes.splice(from..to, other[start..end].iter().copied()));
            }
            3 => drop(bytes.splice(from..to, piece.iter().copied())),
            4 => bytes.iter_mut().skip(from).zip(piece).for_each(|(byte, other)| *byte = *other),
            _ => drop(bytes.splice(from..to, piece.repeat(1 << dice.below(13)))),
        }
    }
    bytes
}

/// Numbers that a seed determines (`SplitMix64`).
struct Dice(u64);

impl Dice {
    /// A number from 0 to `end` − 1.
    fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ mixed >> 31) % end as u64).expect("it is below a size")
    }
}
