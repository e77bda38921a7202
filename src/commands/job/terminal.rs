//! Scheduled jobs on a terminal: trouble first, and times relative to now.

use lockstead_client::api::{JobBody, RunBody};
use lockstead_core::units::in_words;

use super::{is_declaration, next_run, state};
use crate::holders::labels::result_text;
use crate::output::{Cell, Column, Screen, Tone, ago, counted, escaped, facts, from_now, in_seconds, listing, quoted};

const LOCK_PAUSED: &str = "lock paused";
const COLUMNS: [Column; 6] = [
    Column::essential("job"),
    Column::essential("state"),
    Column::optional("last success", 4),
    Column::optional("last failure", 2),
    Column::optional("next run", 3),
    Column::optional("schedule", 1),
];

/// One row for each job, and the totals.
pub(super) fn overview(screen: Screen, jobs: &[JobBody]) -> String {
    let mut jobs: Vec<_> = jobs.iter().collect();
    jobs.sort_by_key(|job| (!job.overdue, tone(job)));
    let row = |job: &&JobBody| {
        let started = |run: &Option<RunBody>| run.as_ref().map(|run| ago(&run.started_at));
        let [success, failure, next] =
            [started(&job.last_success), started(&job.last_failure), next_run(job).map(from_now)]
                .map(|text| text.unwrap_or_else(|| "-".to_owned()).into());
        [
            Cell::name(&job.name),
            Cell::new(tone(job), full_state(job)),
            success,
            failure,
            next,
            escaped(&job.schedule).into(),
        ]
    };
    // The totals repeat the trouble, because the top of a long list has scrolled away.
    let troubles = [
        (Tone::Trouble, "overdue"),
        (Tone::Trouble, "failed"),
        (Tone::Warning, "paused"),
        (Tone::Warning, LOCK_PAUSED),
    ];
    let troubles = troubles.into_iter().filter_map(|(tone, word)| {
        let count = jobs.iter().filter(|job| state_words(job).contains(&word)).count();
        (count > 0).then(|| screen.paint(tone, &format!("{count} {word}")))
    });
    let totals: Vec<_> = [counted(jobs.len(), "job")].into_iter().chain(troubles).collect();
    let rows: Vec<_> = jobs.iter().map(row).collect();
    format!("{}\n{}", listing(screen, COLUMNS, &rows), screen.wrap(&totals.join(", ")))
}

/// All that is known about one job.
pub(super) fn description(screen: Screen, job: &JobBody) -> String {
    let moment = |time: &str| format!("{} ({})", from_now(time), in_seconds(time));
    let pause = job.paused.as_ref().map(|pause| {
        let by = pause.by.as_ref().map_or_default(|key| format!(" by {}", escaped(key)));
        format!("{}{by}: {}", ago(&pause.at), quoted(&pause.reason))
    });
    let last_start = Some(&job.last_start).filter(|run| !is_declaration(run));
    let rows = [
        ("state", Some(screen.paint(tone(job), &full_state(job)))),
        ("paused", pause),
        ("schedule", Some(escaped(&format!("{} ({})", job.schedule, job.zone)))),
        ("next run", next_run(job).map(moment)),
        ("overdue from", job.overdue_at.as_deref().map(moment)),
        ("overdue after", job.overdue_after_ms.map(in_words)),
        ("last start", last_start.map(|run| format!("{}, fence {}", run_line(run), run.fence.0))),
        ("last success", Some(job.last_success.as_ref().map_or_else(|| "never".to_owned(), run_line))),
        ("last failure", job.last_failure.as_ref().map(run_line)),
        ("done period", job.done_period.as_deref().map(in_seconds)),
    ];
    let rows = rows.map(|(name, value)| (name, value.unwrap_or_default()));
    format!("{}\n{}", screen.paint(Tone::Heading, &quoted(&job.name)), facts(screen, rows))
}

/// All that applies to a job. Piped output has one state, which hides a failure behind a retry.
fn state_words(job: &JobBody) -> Vec<&'static str> {
    let all = [
        (job.overdue, "overdue"),
        (job.failed, "failed"),
        (job.paused.is_some(), "paused"),
        (job.lock_paused.is_some(), LOCK_PAUSED),
        (job.running, "running"),
    ];
    let words: Vec<_> = all.into_iter().filter_map(|(applies, word)| applies.then_some(word)).collect();
    if words.is_empty() { vec![state(job)] } else { words }
}

fn full_state(job: &JobBody) -> String {
    state_words(job).join(", ")
}

fn tone(job: &JobBody) -> Tone {
    if job.overdue || job.failed {
        Tone::Trouble
    } else if job.paused.is_some() || job.lock_paused.is_some() {
        Tone::Warning
    } else {
        Tone::Plain
    }
}

fn run_line(run: &RunBody) -> String {
    let host = run.host.as_ref().map(|host| format!(" on {}", escaped(host)));
    let took = run.duration_ms.map(|ms| format!(", took {}", in_words(ms)));
    let result = run.result.as_deref().map(|result| format!(", {}", result_text(result, run.exit_code)));
    let rest: String = [host, took, result].into_iter().flatten().collect();
    format!("{} ({}){rest}", ago(&run.started_at), in_seconds(&run.started_at))
}
