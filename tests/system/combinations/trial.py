"""One row in action. The test leads exec and its job through the row, and notes what happens for rules.py."""

import socket
from contextlib import suppress
from dataclasses import dataclass

from tests.support.expect import Unexpected, eventually, readable
from tests.system.combinations import plan
from tests.system.combinations.factors import INTERRUPTIONS, STOPPED
from tests.system.combinations.launch import DAEMON
from tests.system.combinations.puppet import PATIENCE_S, Gone, Puppet

# The time that exec gets to do something wrong, such as killing a job that cleans up. A correct exec passes with any.
WATCH_S = 0.2
LEFTOVER_NAMES = {"child": "step", "daemon": DAEMON, "agent": "ssh-agent", "shared-daemon": "gpg-agent"}


@dataclass
class Run:
    command: Puppet
    leftover: Puppet | None = None
    input: bytes | None = None
    # The signal that exec was sent during this run.
    signal: str | None = None
    # None if the command was gone before it came to its ending.
    ending: str | None = None
    has_unfinished_work: bool = False
    was_unlocked: bool = False
    overlapped: bool = False


def until(what, probe):
    return eventually(what, probe, within=PATIENCE_S)


class Trial:
    def __init__(self, row, locks, grant, folder, stack):
        self.row, self.locks, self.stack = row, locks, stack
        self.exec, self.runs = None, []
        # The owner's grant, and whether it was still held when exec and all its processes had ended.
        self.grant = grant
        self.hold_has_survived = False
        # The signal that exec was sent while no command ran.
        self.idle_signal = None
        # The wait that did not end, if any.
        self.stuck = None
        self.survivors, self.locks_left = [], []
        self.listener = stack.enter_context(socket.socket(socket.AF_UNIX))
        self.listener.bind(str(folder / "socket"))
        self.listener.listen()
        stack.callback(locks.release)
        if grant and row["owner"] == "released":
            locks.cluster.release(grant)
        if row["rival"]:
            locks.take()

    def lead(self, launch):
        self.exec = launch
        try:
            while (step := until("exec starts the command or ends", self.next_step)) != self.finish:
                with suppress(Gone):
                    step()
            self.finish()
        except (Unexpected, TimeoutError) as error:
            self.stuck = str(error)

    def next_step(self):
        if readable(self.listener, within=0):
            return self.lead_run
        if self.exec.has_ended():
            return self.finish
        if self.idle_signal or any(run.signal in INTERRUPTIONS for run in self.runs):
            return None
        if self.locks.taken and self.exec_waits():
            return self.locks.release if self.row["rival"] == "yields" else self.end_idle_exec
        return self.end_idle_exec if self.timer_is_idle() else None

    def exec_waits(self):
        if plan.has_timer(self.row):
            # On a busy machine, each short period can be over before exec gets into the queue.
            return self.locks.has_waiter() or "is not free" in self.exec.stderr()
        return self.row["wait"] and self.locks.has_waiter()

    def timer_is_idle(self):
        """Whether --repeat has done all that is due, and will start no run in which the test could end it."""
        due = plan.runs_due(self.row)
        if not plan.has_timer(self.row) or (plan.has_short_periods(self.row) and due):
            return False
        return sum(bool(hold["period"]) for hold in self.locks.history()) >= max(1, due)

    def end_idle_exec(self):
        self.idle_signal = self.row["signal"] if self.row["signal"] in INTERRUPTIONS else "SIGTERM"
        self.exec.send(self.idle_signal)

    def lead_run(self):
        row, run = self.row, Run(Puppet(self.listener, self.stack))
        run.overlapped = any(process.is_alive() for earlier in self.runs for process in self.workers(earlier))
        self.runs.append(run)
        number, due = len(self.runs), plan.runs_due(row)
        if number > due + 3:
            raise Unexpected("exec starts the command again and again")
        self.check_lock(run)
        if row["warning"]:
            until("the early warning is printed", self.exec.stderr)
        run.input = self.read_input(run.command)
        if row["repeat"] and number > due:
            self.send_signal(run, "SIGTERM")
            self.end_run(run, "succeeds")
            return
        if row["leftover"]:
            run.command.ask(f"start {row['leftover']} {LEFTOVER_NAMES[row['leftover']]}")
            until("the leftover starts", lambda: readable(self.listener, within=0) or not run.command.is_alive())
            if not run.command.is_alive():
                return
            run.leftover = Puppet(self.listener, self.stack)
        if row["signal"] and number == plan.signalled_run(row):
            self.send_signal(run, row["signal"])
        if run.signal == "SIGKILL":
            self.until_stopped(run)
        elif run.input != self.exec.input:
            # Like `sh -s` and `psql`, the command succeeds if it finds nothing to do.
            self.end_run(run, "succeeds")
        elif row["ending"] == "fails-once":
            self.end_run(run, "fails" if number == 1 else "succeeds")
        else:
            self.end_run(run, row["ending"])

    def workers(self, run):
        """The processes that must have the lock for as long as they live."""
        return [run.command, run.leftover] if run.leftover and plan.leftover_is_work(self.row) else [run.command]

    def check_lock(self, run):
        """The lock is checked first, so a process that responds afterwards has surely run without it."""
        names = self.locks.names if plan.holds_several(self.row) else [run.command.lock_name]
        if not all(self.locks.is_held(name, run.command.fence) for name in names):
            run.was_unlocked |= any(process.is_alive() for process in self.workers(run))

    def read_input(self, command):
        if self.row["stdin"] in ("unread-pipe", "idle-pipe", "idle-socket"):
            return b""
        if self.row["stdin"] == "terminal":
            self.exec.writer.write(self.exec.input)
            return bytes.fromhex(command.ask("read-line"))
        if self.row["stdin"] == "late-pipe" and len(self.runs) == 1:
            self.exec.feed()
        return bytes.fromhex(command.ask("read-all"))

    def send_signal(self, run, name):
        run.signal = name
        self.exec.send(name)
        if name == "SIGKILL":
            return
        arriving = "SIGINT" if name == "ctrl-c" else name
        reaches_all = name == "SIGTERM" or (name in INTERRUPTIONS and self.row["leftover"] == "child")
        targets = self.workers(run) if reaches_all else [run.command]
        until(f"{name} reaches the job", lambda: all(arriving in process.signals() for process in targets))
        run.command.ends_within(WATCH_S)

    def end_run(self, run, ending):
        self.check_lock(run)
        if "SIGTERM" in run.command.signals() and run.signal != "SIGTERM":
            # exec is stopping the job already.
            self.until_stopped(run)
            return
        run.ending = ending
        if ending == "loses-lock":
            self.locks.take_away(run.command.lock_name, run.command.fence)
        if ending in STOPPED:
            self.until_stopped(run)
            return
        run.command.tell({"succeeds": "exit 0", "fails": "exit 3", "killed": "die"}[ending])
        if run.leftover:
            self.end_leftover(run)

    def end_leftover(self, run):
        """Work never finishes within a short --drain, and always within a long one."""
        is_last = len(self.runs) >= plan.runs_due(self.row)
        may_linger = self.row["endpoints"] == "file" and is_last and run.signal not in INTERRUPTIONS
        if not plan.leftover_is_work(self.row):
            self.allow_stop(run, run.leftover)
        elif self.row["drain"] == "100ms" and not may_linger:
            run.has_unfinished_work = True
            self.until_stopped(run)
        else:
            run.has_unfinished_work = run.leftover.ends_within(WATCH_S)
            self.check_lock(run)
            run.leftover.tell("exit 0")

    def allow_stop(self, run, process):
        """With the short --grace the job ignores SIGTERM. So it does after the test's own, or it would end at once."""
        if not self.row["grace"] and run.signal != "SIGTERM":
            process.tell("exit-at-sigterm")

    def until_stopped(self, run):
        def is_stopped():
            if run.ending != "loses-lock":
                self.check_lock(run)
            return not any(process.is_alive() for process in self.workers(run))

        for process in filter(None, [run.command, run.leftover]):
            self.allow_stop(run, process)
        until("exec stops the job", is_stopped)

    def release_for_owner(self):
        """Waits for the second process of exec first, because that must not release the hold either."""

        def has_only_leftovers():
            processes = self.exec.processes()
            return len(processes) == sum(run.leftover.is_alive() for run in self.runs if run.leftover)

        until("the processes of exec end", has_only_leftovers)
        self.hold_has_survived = all(self.locks.is_held(name, self.grant["fence"]) for name in self.locks.names)
        self.locks.cluster.release(self.grant)

    def finish(self):
        """Notes what exec has left behind."""
        if self.grant:
            self.release_for_owner()
        # The second process of exec may still be cleaning up after a signal, or watching a file lock's leftovers.
        was_killed = self.exec.process.returncode < 0
        lingers = self.row["endpoints"] == "file" and self.row["leftover"]
        if not (was_killed or self.idle_signal or lingers or self.locks.taken):
            self.locks_left = self.locks.left()
        self.locks.release()
        if was_killed or plan.spares_leftover(self.row):
            until("the lock is released", lambda: not self.locks.left())
        self.survivors = [run for run in self.runs if run.leftover and run.leftover.is_alive()]
        for run in self.survivors:
            run.leftover.tell("exit 0")
        until("no process is left", lambda: not self.exec.processes())
        until("no lock is left", lambda: not self.locks.left())
