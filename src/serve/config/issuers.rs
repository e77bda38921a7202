//! The file of `--issuers-file`.

use std::path::Path;

use lockstead_server::{IssuerEntry, Issuers};
use serde::Deserialize;

use super::ServeOptions;
use super::file::{parse, read};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct IssuersFile {
    #[serde(default)]
    issuer: Vec<IssuerEntry>,
}

/// The issuers that the options name, if any.
pub(super) fn of(options: &ServeOptions) -> Result<Issuers, String> {
    let Some(file) = &options.issuers_file else { return Ok(Issuers::default()) };
    if options.tls_dir.is_none() {
        return Err("--issuers-file: only with --tls-dir, because a node without TLS lets everybody in".to_owned());
    }
    let issuers = read(file).and_then(|text| in_text(&text, file.parent().unwrap_or(file)));
    issuers.map_err(|why| format!("--issuers-file: {}: {why}", file.display()))
}

fn in_text(text: &str, folder: &Path) -> Result<Issuers, String> {
    let has_single_brackets = text.lines().any(|line| line.trim_start().starts_with("[issuer]"));
    let hint = if has_single_brackets { ". Begin each entry with [[issuer]], in double brackets" } else { "" };
    Issuers::new(parse::<IssuersFile>(text).map_err(|why| why + hint)?.issuer, folder)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const FILE: &str = "[[issuer]]\nname = \"gitlab\"\niss = \"https://git.example\"\naudience = \"locks\"\n\
                        jwks = \"https://git.example/keys\"\nclaim = \"project_id\"\nrequire = { ref_protected = \"true\" }\n";

    fn check(text: &str) -> Result<(), String> {
        in_text(text, Path::new("/nonexistent")).map(drop)
    }

    #[test]
    fn a_file_works_as_people_save_it() {
        for text in [FILE.to_owned(), format!("\u{FEFF}{FILE}"), FILE.replace('\n', " \r\n\r\n")] {
            assert_eq!(check(&text), Ok(()));
        }
        for claim in ["sub", "repository_id", "/kubernetes.io/namespace"] {
            assert_eq!(check(&FILE.replace("project_id", claim)), Ok(()));
        }
    }

    #[test]
    fn a_mistake_is_named() {
        let url = "https://git.example/keys";
        for (wrong, named) in [
            (String::new(), "[[issuer]]"),
            (FILE.repeat(2), "\"gitlab\": another entry has this name"),
            (FILE.replace("[[issuer]]", "[[issuers]]"), "line 1: unknown field `issuers`"),
            (FILE.replace("[[issuer]]", "[issuer]"), "in double brackets"),
            (FILE.replace("require", "requires"), "line 7: unknown field `requires`"),
            (FILE.replace("\"true\"", "true"), "line 7: invalid type: boolean"),
            (FILE.replace("audience = \"locks\"\n", ""), "missing field `audience`"),
            (FILE.replace("\"locks\"", "\"\""), "audience: it is empty"),
            (FILE.replace("\"locks\"", "“locks”"), "a typographic quote"),
            (FILE.replace("gitlab", "git.lab"), "name: allowed"),
            (FILE.replace("gitlab", "GitLab"), "name: allowed"),
            (FILE.replace("project_id", "project_path"), "claim: allowed"),
            (FILE.replace(url, "http://git.example/keys"), "jwks: allowed"),
            (FILE.replace(url, "keys.json"), "jwks: /nonexistent/keys.json: "),
            (FILE.replace(url, "/dev/null"), "jwks: /dev/null: it is not JSON"),
            (format!("{FILE}token_file = \"eyJhbGci.e30.c2ln\""), "token_file: give the name of a file"),
            (format!("{FILE}ca_file = \"ca.pem\""), "ca_file: /nonexistent/ca.pem: "),
            (format!("{FILE}token_file = \"/dev/zero\""), "token_file: /dev/zero: it is larger than 1 MiB"),
            (format!("{FILE}ca_file = \"ca.pem\"").replace(url, "keys.json"), "only for a jwks that begins with"),
        ] {
            let why = check(&wrong).unwrap_err();
            assert!(why.contains(named), "{named}: {why}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 1_000, ..ProptestConfig::default() })]

        #[test]
        fn a_damaged_file_is_read_or_refused_with_a_reason(start in 0..FILE.len(), len in 0..20_usize, new in "(?s).{0,6}") {
            let mut text = FILE.to_owned();
            text.replace_range(start..FILE.len().min(start + len), &new);
            if let Err(why) = check(&text) {
                prop_assert!(["line ", "issuer ", "it needs "].iter().any(|begin| why.starts_with(begin)), "{why}");
            }
        }
    }
}
