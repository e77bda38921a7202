//! Warnings about cron expressions that are valid, but probably don't mean what their authors think.

/// The six fields: the unit of each, and how many values it has.
const UNITS: [(&str, u32); 6] =
    [("second", 60), ("minute", 60), ("hour", 24), ("day", 31), ("month", 12), ("weekday", 7)];
const DAY: usize = 3;
const WEEKDAY: usize = 5;

/// Returns a warning for each doubt about the six fields, from the second to the day of the week.
pub(super) fn doubts(fields: &[&str]) -> Vec<String> {
    let steps = fields.iter().zip(UNITS).filter_map(|(field, unit)| field.split(',').find_map(|part| step(part, unit)));
    steps.chain(quartz_weekday(fields)).chain(nth_weekday(fields)).collect()
}

/// A step starts again in each round of its field. So `*/90` is hourly, and `*/45` has gaps of 45 and 15 minutes.
fn step(part: &str, (unit, values): (&str, u32)) -> Option<String> {
    let (range, step) = part.split_once('/')?;
    let step: u32 = step.parse().ok()?;
    let is_whole = matches!(range, "*" | "0") || range == format!("0-{}", values - 1);
    let is_uneven = is_whole && step > values / 2 && step < values;
    (step > values || is_uneven || (step == values && unit == "day")).then(|| {
        format!(
            "{part:?} does not mean every {step} {unit}s: a step starts again after the field's {values} values, so \
             the job runs more often. `lockstead job next` shows when"
        )
    })
}

/// Quartz and AWS, whose expressions have a question mark, count Sunday as 1.
fn quartz_weekday(fields: &[&str]) -> Option<String> {
    let has_number =
        |part: &str| part.split(['#', '/']).next().is_some_and(|days| days.contains(|it: char| it.is_ascii_digit()));
    (fields[DAY] == "?" && fields[WEEKDAY].split(',').any(has_number)).then(|| {
        format!(
            "the weekday {:?} is read as in cron, where 1 is Monday. In Quartz and AWS, 1 is Sunday. Write names, such \
             as MON-FRI",
            fields[WEEKDAY]
        )
    })
}

/// A week of days beside a weekday is the usual try at "the first Monday". But either field may match.
fn nth_weekday(fields: &[&str]) -> Option<String> {
    let (first, last) = fields[DAY].split_once('-')?;
    let is_week = last.parse::<u32>().ok()?.checked_sub(first.parse().ok()?) == Some(6);
    (is_week && !fields[WEEKDAY].starts_with(['*', '?', '+'])).then(|| {
        format!(
            "the job runs on each of the days {}, and also on each weekday {}. To need both, write +{}",
            fields[DAY], fields[WEEKDAY], fields[WEEKDAY]
        )
    })
}

#[cfg(test)]
mod tests {
    use crate::jobs::timetable::Timetable;

    fn warnings(expression: &str) -> Vec<String> {
        Timetable::new(expression, "UTC").unwrap_or_else(|error| panic!("{expression}: {error}")).warnings()
    }

    #[test]
    fn an_expression_that_misleads_gets_one_warning() {
        for (expression, warning) in [
            ("*/90 * * * *", "every 90 minutes"),
            ("5,0-59/61 * * * *", "every 61 minutes"),
            ("*/45 * * * *", "every 45 minutes"),
            ("0 0/45 * * * ?", "every 45 minutes"),
            ("0-59/45 * * * *", "every 45 minutes"),
            ("*/120 * * * * *", "every 120 seconds"),
            ("0 */48 * * *", "every 48 hours"),
            ("0 0 */30 * *", "every 30 days"),
            ("0 0 1 */18 *", "every 18 months"),
            ("0 0 * * */14", "every 14 weekdays"),
            ("0 30 6 ? * 2-6", "1 is Monday"),
            ("0 0 4 ? * 6#3", "1 is Monday"),
            ("0 4 ? * MON,6L", "1 is Monday"),
            ("0 3 1-7 * MON", "write +MON"),
        ] {
            assert!(matches!(&warnings(expression)[..], [only] if only.contains(warning)), "{expression}");
        }
    }

    #[test]
    fn a_usual_expression_gets_none() {
        let steps = ["*/15 * * * *", "*/7 * * * *", "*/60 * * * *", "0 */24 * * *", "0 0 */2 * *", "0 0 1 */6 *"];
        let days = ["0 30 6 ? * MON-FRI", "0 0 4 ? * FRI#3", "0 0 4 1 * ?", "30 6 * * 1-5", "0 3 1-7 * +1", "@daily"];
        for expression in steps.into_iter().chain(days) {
            assert_eq!(warnings(expression), [""; 0], "{expression}");
        }
    }
}
