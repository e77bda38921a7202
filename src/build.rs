//! Sets `cfg(posix_form)`, with which the program makes no calls that only Linux has: see `src/system/platform`. Also writes
//! the tables of Unicode for `src/output/escapes.rs`.

use std::error::Error;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::{env, fs};

use regex_syntax::hir::{Class, HirKind};

/// Selects the POSIX form on Linux too, so that it can be tested there.
const VARIABLE: &str = "LOCKSTEAD_TEST_POSIX_FORM";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rustc-check-cfg=cfg(posix_form)");
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    if env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") || env::var_os(VARIABLE).is_some() {
        println!("cargo::rustc-cfg=posix_form");
    }
    let folder = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    fs::write(folder.join("emoji.txt"), emoji_sequences().join("\n"))?;
    fs::write(folder.join("ignorable.rs"), format!("{:?}", ignorable_ranges()?))?;
    Ok(())
}

/// Unicode's recommended emoji that have several characters.
///
/// The program doesn't link the crate, because its tables have 5,000 pointers that the loader would patch at each start.
fn emoji_sequences() -> Vec<&'static str> {
    let all = emojis::iter().flat_map(|emoji| emoji.skin_tones().map_or_else(|| vec![emoji], Iterator::collect));
    all.map(emojis::Emoji::as_str).filter(|emoji| emoji.chars().count() > 1).collect()
}

fn ignorable_ranges() -> Result<Vec<RangeInclusive<char>>, Box<dyn Error>> {
    match regex_syntax::parse(r"\p{Default_Ignorable_Code_Point}")?.kind() {
        HirKind::Class(Class::Unicode(class)) => Ok(class.iter().map(|range| range.start()..=range.end()).collect()),
        _ => Err("a property is not a class of characters".into()),
    }
}
