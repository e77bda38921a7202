"""The rules that every row must keep. Each yields what is wrong."""

import signal

from tests.system.combinations import plan
from tests.system.combinations.factors import ALL_NEED, INTERRUPTIONS, NEEDS, STOPPED, STREAMS, UNSTARTABLE, meets

EXIT_CODES = {
    "succeeds": 0,
    "fails": 3,
    "killed": 137,
    "hangs": 124,
    "loses-lock": 76,
    "not-executable": 126,
    "not-found": 127,
}


def broken_rules(trial):
    """Pairs of a rule and what is wrong."""
    if trial.stuck:
        return [("exec takes each step, and ends", trial.stuck)]
    rules = [a_wrong_pair_is_refused_at_once] if plan.is_refused(trial.row) else RULES
    return [(rule.__name__.replace("_", " "), wrong) for rule in rules for wrong in rule(trial, trial.row)]


def a_wrong_pair_is_refused_at_once(trial, row):
    if trial.runs or trial.exec.process.returncode != 2 or not trial.exec.stderr():
        yield f"exit code {trial.exec.process.returncode} after {len(trial.runs)} runs"
    if not plan.is_refused(row | {"owner": None}) and "--owner" not in trial.exec.stderr():
        yield "the refusal doesn't name --owner"


def the_command_never_runs_without_the_lock(trial, row):
    for number, run in enumerate(trial.runs, 1):
        if run.was_unlocked:
            yield f"run {number} was alive while its lock was not held"
        if run.overlapped:
            yield f"run {number} started while an earlier one was alive"
    fences = [run.command.fence for run in trial.runs]
    if not row["owner"] and len(set(fences)) < len(fences):
        yield f"two runs had the same fencing token: {fences}"


def a_step_neither_takes_nor_releases_a_lock(trial, row):
    if not row["owner"]:
        return
    fences = {run.command.fence for run in trial.runs}
    # The rival's holds have no owner.
    fences |= {hold["fence"] for hold in trial.locks.history() if hold["owner"]}
    if fences != {trial.grant["fence"]}:
        yield f"the fencing tokens were {fences}, but the owner's is {trial.grant['fence']}"
    was_ended_by_test = row["owner"] == "released" or any(run.ending == "loses-lock" for run in trial.runs)
    if not was_ended_by_test and not trial.hold_has_survived:
        yield "the owner's hold has ended"


def a_success_had_a_whole_run(trial, row):
    # --repeat without a schedule goes on after the end of a stream.
    may_lack_input = row["repeat"] and not row["schedule"] and row["stdin"] in STREAMS
    for number, run in enumerate(trial.runs, 1):
        if run.ending == "succeeds" and run.input != trial.exec.input and not (may_lack_input and number > 1):
            yield f"run {number} read {run.input!r} instead of {trial.exec.input!r}"
    later = trial.runs[1:] if may_lack_input else []
    excused = {run.command.fence for run in later if run.ending == "succeeds" and run.signal not in INTERRUPTIONS}
    if false := trial.locks.successes() - whole_runs(trial, row) - excused:
        yield f"a success is recorded for the fencing tokens {false}"


def a_whole_run_is_recorded(trial, row):
    if (row["schedule"] or row["keep"]) and (missing := whole_runs(trial, row) - trial.locks.successes()):
        yield f"no success is recorded for the fencing tokens {missing}"


def a_command_that_exited_with_0_is_not_retried(trial, row):
    if not plan.repeats(row) and any(run.ending == "succeeds" for run in trial.runs[:-1]):
        yield f"the runs were {[run.ending for run in trial.runs]}"


def the_command_runs_as_often_as_asked(trial, row):
    due = plan.runs_due(row)
    if due and plan.repeats(row) and row["signal"] not in INTERRUPTIONS:
        due += 1
    if len(trial.runs) != due:
        yield f"{len(trial.runs)} runs instead of {due}"


def a_signal_reaches_the_job_which_may_clean_up(trial, _row):
    for number, run in enumerate(trial.runs, 1):
        if run.signal not in (None, "SIGKILL") and not run.ending:
            yield f"run {number} was stopped after {run.signal}"


def nothing_is_stopped_without_a_reason(trial, row):
    for number, run in enumerate(trial.runs, 1):
        if not run.signal and not run.ending:
            yield f"run {number} was stopped"
        if run.has_unfinished_work and row["drain"] != "100ms":
            yield f"the {row['leftover']} of run {number} was not awaited"
        if run.leftover and plan.spares_leftover(row) and run not in trial.survivors:
            yield f"the {row['leftover']} of run {number} was stopped, but should live on"


def no_lock_or_process_is_left(trial, row):
    if trial.locks_left:
        yield f"{trial.locks_left} was still held when exec ended"
    if any(hold["why"] == "expired" for hold in trial.locks.history()):
        yield "a lock was left to expire"
    for run in trial.survivors:
        may_linger = row["endpoints"] == "file" and run.ending not in STOPPED and run.signal not in INTERRUPTIONS
        if not may_linger and not plan.spares_leftover(row):
            yield f"the {row['leftover']} has outlived exec"


def the_exit_code_fits(trial, row):
    if (code := trial.exec.process.returncode) not in (fitting := exit_codes(trial, row)):
        yield f"{code} instead of one of {sorted(fitting)}"


def no_factor_is_masked(trial, row):
    """A check of the test itself: a factor that has all it needs must have had its effect."""
    effects = {
        "retries": len(trial.runs) > 1,
        "repeat": len(trial.runs) > 1,
        "signal": any(run.signal == row["signal"] for run in trial.runs),
        "max-time": any(run.ending == "hangs" for run in trial.runs),
        "stdin": any(run.input == trial.exec.input for run in trial.runs),
        "leftover": any(run.leftover for run in trial.runs),
        "leave": trial.survivors,
        "keep": trial.locks.successes(),
    }
    for factor, had_effect in effects.items():
        if row[factor] and meets(row, ALL_NEED + NEEDS.get(factor, [])) and not had_effect:
            yield f"{factor} had no effect"


RULES = [
    the_command_never_runs_without_the_lock,
    a_step_neither_takes_nor_releases_a_lock,
    a_success_had_a_whole_run,
    a_whole_run_is_recorded,
    a_command_that_exited_with_0_is_not_retried,
    the_command_runs_as_often_as_asked,
    a_signal_reaches_the_job_which_may_clean_up,
    nothing_is_stopped_without_a_reason,
    no_lock_or_process_is_left,
    the_exit_code_fits,
    no_factor_is_masked,
]


def whole_runs(trial, row):
    return {
        run.command.fence
        for run in trial.runs
        if exit_code_of(run, row) == 0 and run.signal not in INTERRUPTIONS and run.input == trial.exec.input
    }


def exit_code_of(run, row):
    if run.ending == "succeeds" and run.has_unfinished_work and row["schedule"]:
        return 143
    return EXIT_CODES.get(run.ending, -signal.SIGKILL)


def exit_codes(trial, row):
    """The exit codes that fit what has happened. A negative one is the signal that killed exec."""
    last = trial.runs[-1] if trial.runs else None
    is_used_up = last and plan.has_timer(row) and row["stdin"] in STREAMS and last.signal not in INTERRUPTIONS
    if trial.idle_signal:
        codes = {"SIGTERM": {143}, "SIGINT": {130, -2}, "ctrl-c": {-2}, "SIGQUIT": {131}, "SIGKILL": {-9}}
        fitting = {0} if plan.has_timer(row) and trial.idle_signal == "SIGTERM" else codes[trial.idle_signal]
        # The signal may also arrive while exec is still ending a run, or is starting one that can't be run.
        if last:
            unconfirmed = {76} if exit_code_of(last, row) == 0 else set()
            return fitting | {exit_code_of(last, row)} | unconfirmed | ({2} if is_used_up else set())
        if row["rival"] != "stays" and row["ending"] in UNSTARTABLE:
            return fitting | codes[trial.idle_signal] | {EXIT_CODES[row["ending"]]}
        return fitting
    if row["obstacle"] == "newer-build":
        return {0 if row["skip-ok"] else 79}
    if row["owner"] == "released":
        return {76}
    if row["rival"] == "stays":
        # --skip-ok must not hide a pause, or a rival that runs no period or no higher sequence number.
        has_number = row["sequence"] or row["newest"]
        does_the_work = row["obstacle"] == ("number" if has_number else None) and not row["schedule"]
        return {0 if row["skip-ok"] and does_the_work else 75}
    if last:
        return {exit_code_of(last, row) or (2 if is_used_up else 0)}
    return {EXIT_CODES[row["ending"]]} if row["ending"] in UNSTARTABLE else set()
