//! The fence of a path: a number that rises with every hold, kept in the files that are locked.
//!
//! A file begins with one line of fixed width, written by one write, so that a killed process leaves the old number or
//! the new one. It is not synced: after a power cut the wall clock is ahead of what was lost. A file with other contents
//! belongs to somebody else and is left alone.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// The highest fence, 2^53 − 1: it survives JSON and languages whose only number is a double.
pub const FENCE_MAX: u64 = (1 << 53) - 1;

const MARK: &str = "fence=";
const DIGITS: usize = 20;
const LINE_BYTES: usize = MARK.len() + DIGITS + 1;
/// A longer file is not the result of a merge.
const MERGED_BYTES_MAX: usize = 4_096;
const CONFLICT_MARKERS: [&str; 4] = ["<<<", "|||", "===", ">>>"];

/// Raises the fence kept in `files`, all locked by the caller, above each of theirs, to the wall clock at least; `None`
/// if no higher one is left.
pub(crate) fn raise(files: &[&File], wall_us: u64) -> io::Result<Option<u64>> {
    let mut last = 0;
    for file in files {
        last = last.max(parse(&read(file)?).unwrap_or(0));
    }
    let next = last.saturating_add(1).max(wall_us);
    if next > FENCE_MAX {
        return Ok(None);
    }
    for file in files {
        write(file, next)?;
    }
    Ok(Some(next))
}

/// The fence in a file; 0 if none can be read.
pub(crate) fn last(file: &File) -> u64 {
    read(file).ok().and_then(|line| parse(&line)).unwrap_or(0)
}

/// Whether a fence may be written there: the file is empty, or holds one. A power cut can leave zeros of one.
pub(crate) fn may_hold_one(file: &File) -> io::Result<bool> {
    let contents = read(file)?;
    let is_blank = contents.len() <= LINE_BYTES && contents.iter().all(|byte| *byte == 0);
    Ok(is_blank || parse(&contents).is_some())
}

/// Undoes what a merge or an editor has done to a fence: of several, the highest stays. Returns `false`, and changes
/// nothing, if the file has anything but fences, conflict markers and white space.
pub(crate) fn repair(file: &File) -> io::Result<bool> {
    let length = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
    if length > MERGED_BYTES_MAX {
        return Ok(false);
    }
    let mut contents = vec![0; length];
    file.read_exact_at(&mut contents, 0)?;
    let text = String::from_utf8_lossy(&contents);
    let mut highest = 0;
    for line in text.trim_start_matches('\u{feff}').lines().map(str::trim) {
        match parse(format!("{line}\n").as_bytes()) {
            Some(fence) => highest = highest.max(fence),
            None if line.is_empty() || CONFLICT_MARKERS.iter().any(|marker| line.starts_with(marker)) => {}
            None => return Ok(false),
        }
    }
    // Empty lines replace the rest first, so that a process that is killed here leaves a file that can be repaired.
    file.write_all_at(format!("{:\n<length$}", line_of(highest)).as_bytes(), 0)?;
    file.set_len(LINE_BYTES as u64).map(|()| true)
}

/// What the file holds, as far as it takes to see whether that is a fence and nothing else.
fn read(file: &File) -> io::Result<Vec<u8>> {
    let mut contents = Vec::new();
    let mut chunk = [0; LINE_BYTES + 1];
    while contents.len() < chunk.len() {
        match file.read_at(&mut chunk, contents.len() as u64) {
            Ok(0) => break,
            Ok(bytes) => contents.extend_from_slice(&chunk[..bytes]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(contents)
}

fn parse(line: &[u8]) -> Option<u64> {
    let digits = std::str::from_utf8(line).ok()?.strip_prefix(MARK)?.strip_suffix('\n')?;
    let is_whole = digits.len() == DIGITS && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_whole { digits.parse().ok() } else { None }
}

fn write(file: &File, fence: u64) -> io::Result<()> {
    file.write_all_at(line_of(fence).as_bytes(), 0)
}

fn line_of(fence: u64) -> String {
    format!("{MARK}{fence:0DIGITS$}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The fence that follows what two files hold.
    fn check(contents: [&str; 2], wall_us: u64, expected: Option<u64>) {
        let files = contents.map(|text| {
            let file = tempfile::tempfile().unwrap();
            file.write_all_at(text.as_bytes(), 0).unwrap();
            file
        });
        let raised = raise(&[&files[0], &files[1]], wall_us).unwrap();
        assert_eq!(raised, expected, "{contents:?}");
        for file in files {
            assert!(raised.is_none() || parse(&read(&file).unwrap()) == raised, "{contents:?}");
        }
    }

    #[test]
    fn a_fence_rises_from_the_higher_of_two_files_and_reaches_the_wall_clock() {
        check(["", ""], 1_000, Some(1_000));
        check(["fence=00000000000000002000\n", ""], 1_000, Some(2_001));
        check(["", "fence=00000000000000002000\n"], 1_000, Some(2_001));
        check(["fence=00000000000000002000\n", "fence=00000000000000003000\n"], 1_000, Some(3_001));
        check(["fence=00000000000000002000\n", ""], 5_000, Some(5_000));
    }

    #[test]
    fn only_a_blank_file_or_one_with_a_fence_is_written_to() {
        let may_hold_one = |text: &str| {
            let file = tempfile::tempfile().unwrap();
            file.write_all_at(text.as_bytes(), 0).unwrap();
            super::may_hold_one(&file).unwrap()
        };
        for text in ["", "fence=00000000000000002000\n", "\0\0\0", &"\0".repeat(LINE_BYTES)] {
            assert!(may_hold_one(text), "{text:?}");
        }
        for text in [
            "db_host=10.0.0.1\n",
            "fence=",
            "fence=12\n",
            "fence=0000000000000000200x\n",
            "fence=+0000000000000002000\n",
            "fence=00000000000000002000\nand more",
            "ä",
            &"\0".repeat(LINE_BYTES + 1),
        ] {
            assert!(!may_hold_one(text), "{text:?}");
        }
    }

    #[test]
    fn at_the_highest_fence_nothing_is_granted() {
        check([&format!("fence={:020}\n", FENCE_MAX - 1), ""], 1_000, Some(FENCE_MAX));
        check([&format!("fence={FENCE_MAX:020}\n"), ""], 1_000, None);
        check(["fence=18446744073709551615\n", ""], 1_000, None);
        check(["", ""], u64::MAX, None);
    }
}
