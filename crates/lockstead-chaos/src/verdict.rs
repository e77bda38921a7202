//! From a command to its exit code.

use std::error::Error;
use std::fmt;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::args::{CheckArgs, CheckOptions, Command, RunArgs, TimingArgs};
use crate::checker::{self, Limits, Report, Verdict};
use crate::clock::secs;
use crate::history::History;
use crate::report::{Summary, page};
use crate::run::{HISTORY, run};
use crate::timing;

/// Does what the command line asks for, and says on stdout what came of it.
pub fn carry_out(command: Command) -> ExitCode {
    let done = match command {
        Command::Run(args) => do_run(&args),
        Command::Check(args) => do_check(&args),
        Command::Timing(args) => do_timing(&args),
    };
    match done {
        Ok(Verdict::Ok) => ExitCode::SUCCESS,
        Ok(Verdict::Violation) => ExitCode::from(1),
        Ok(Verdict::Undecided) => ExitCode::from(3),
        Err(error) => {
            say(io::stderr(), format_args!("lockstead-chaos: {error}"));
            ExitCode::from(3)
        }
    }
}

fn do_run(args: &RunArgs) -> Result<Verdict, Box<dyn Error>> {
    let (seed, out) = (args.seed(), out_dir(args.out.as_deref())?);
    let repeat = args.repeat(seed);
    say(io::stderr(), format_args!("{repeat}\noutput goes to {}", out.display()));
    let run = run(args, seed, &out)?;
    // The history first: it can be checked again, whatever happens to the checker.
    run.history.write(&out.join(HISTORY))?;
    let report = judge(&run.history, &args.check);
    let summary = Summary::new(&run, report, repeat);
    let json = serde_json::to_string_pretty(&summary)?;
    fs::write(out.join("summary.json"), &json)?;
    fs::write(out.join("report.html"), page(&run, &summary))?;
    if args.check.json {
        say(io::stdout(), format_args!("{json}"));
    } else {
        say(io::stdout(), format_args!("{summary}\nsee {}", out.join("report.html").display()));
    }
    Ok(summary.conclusion)
}

fn do_check(args: &CheckArgs) -> Result<Verdict, Box<dyn Error>> {
    let history = History::read(&args.history)?;
    let report = judge(&history, &args.options);
    let verdict = report.verdict();
    if args.options.json {
        let summary = serde_json::json!({"conclusion": verdict, "checked": report});
        say(io::stdout(), format_args!("{summary:#}"));
    } else {
        say(io::stdout(), format_args!("{report}verdict: {verdict}"));
    }
    Ok(verdict)
}

fn do_timing(args: &TimingArgs) -> Result<Verdict, Box<dyn Error>> {
    let out = out_dir(args.out.as_deref())?;
    say(io::stderr(), format_args!("output goes to {}", out.display()));
    let rows = timing::run(args, &out)?;
    let verdict = if rows.iter().all(|row| row.passed) { Verdict::Ok } else { Verdict::Violation };
    let lines: Vec<String> = rows.into_iter().map(|row| row.text).collect();
    say(io::stdout(), format_args!("{}\n{}\n\nverdict: {verdict}", timing::HEAD, lines.join("\n")));
    Ok(verdict)
}

/// Writes a line. The exit code says the verdict too, whoever reads.
fn say(mut to: impl Write, line: fmt::Arguments<'_>) {
    let _unheard = writeln!(to, "{line}");
}

fn judge(history: &History, options: &CheckOptions) -> Report {
    checker::check(
        history,
        &Limits { check_for: secs(options.check_seconds), noise_ms: options.noise_ms, ..Limits::default() },
    )
}

fn out_dir(wanted: Option<&Path>) -> io::Result<PathBuf> {
    match wanted {
        Some(dir) => {
            fs::create_dir_all(dir)?;
            std::path::absolute(dir)
        }
        None => Ok(tempfile::Builder::new().prefix("lockstead-chaos-").tempdir()?.keep()),
    }
}
