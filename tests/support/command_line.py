"""The driver of the command line. Each operation is one command, and a guard is `lockstead exec` with a job that waits."""

import json
import re
import signal
import subprocess
import tempfile
import threading
import time

from tests.support.commands import inherited_variables
from tests.support.expect import Answer, Like, Unexpected, readable, shorten

ERRORS = {2: "refused", 69: "unavailable", 75: "held", 76: "not_holder", 77: "refused"}
JOB_FAILED = 42
# A value that the command does not print. It passes every check.
NOT_SHOWN = Like("not shown", lambda _: True)
# The name of a pool's lock comes last, behind a tab.
SHOW_GRANT = 'printf "%s %s\\t%s\\n" "$LOCKSTEAD_FENCE" "$LOCKSTEAD_PERIOD" "${IS_POOL:+$LOCKSTEAD_NAME}"'
# A guard ends with the exit code on its input, or with 0.
GUARD = SHOW_GRANT + '; read -r code; exit "${code:-0}"'
WORK = 'echo "$LOCKSTEAD_NAME" >>"${LOCKSTEAD_WORK_LOG:-/dev/null}"; sleep "$1"; ' + SHOW_GRANT + '; exit "$2"'


class Command:
    """One run of the program."""

    def __init__(self, words, environment):
        self.errors = tempfile.TemporaryFile()  # noqa: SIM115 - it is read when the command has ended
        self.process = subprocess.Popen(
            words, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.errors
        )

    def first_line(self, within):
        """Empty if the command ends without one."""
        if not readable(self.process.stdout, within=within):
            raise Unexpected(f"expected a line from {shorten(self.process.args[1:])} within {within} s; none came")
        return self.process.stdout.readline()

    def has_ended(self, within):
        try:
            self.process.wait(within)
        except subprocess.TimeoutExpired:
            return False
        return True

    def finish(self, within, last_input=None):
        """Closes the input, which ends the job of a guard. Returns the exit code, the output and the messages."""
        try:
            output, _ = self.process.communicate(last_input, timeout=within)
        except subprocess.TimeoutExpired:
            raise Unexpected(f"expected {shorten(self.process.args[1:])} to end within {within} s") from None
        self.errors.seek(0)
        return self.process.returncode, output, self.errors.read().decode(errors="replace").strip()


class CommandLine:
    """Has the methods of `Driver`."""

    def __init__(self, command, endpoints, timeout=None, environment=None):
        self.program, self.timeout = command, timeout
        self.environment = {**inherited_variables(), "LOCKSTEAD_ENDPOINTS": endpoints, **(environment or {})}
        self.commands, self.guards, self.request, self.last_call_seconds = [], {}, None, 0

    def __call__(self, op, **request):
        begun = time.monotonic()
        self.begin(op, **request)
        answer = self.answer()
        self.last_call_seconds = time.monotonic() - begun
        return answer

    def begin(self, op, **request):
        self.request = {"op": op, **request}
        if op in ("held", "lost", "unlock"):
            return
        verb, *rest = words_of(op, request)
        timeout = [f"--timeout={duration(self.timeout)}"] if self.timeout else []
        self.commands.append(Command([*self.program, *verb.split(), *timeout, *rest], self.environment))
        if op == "cancel":
            threading.Timer(request["after"], self.commands[-1].process.terminate).start()

    def answer(self, within=90):
        op, name, command = self.request["op"], self.request.get("name"), self.commands[-1]
        if op == "held":
            return Answer(held=not self.guards[name].has_ended(within=0), valid_for=NOT_SHOWN)
        if op == "lost":
            return Answer(lost=self.guards[name].has_ended(self.request["within"]))
        if op == "lock" and (grant := command.first_line(within)):
            self.guards[name] = command
            return Answer(grant_of(grant), valid_for=NOT_SHOWN)
        if op == "unlock":
            code = str(JOB_FAILED).encode() if self.request.get("result") == "failed" else None
            return answer_of(op, *self.guards.pop(name).finish(within, code))
        if op == "cancel":
            command.has_ended(within)
        return answer_of(op, *command.finish(within))

    def last_words_without_client(self):
        return self("get", name="any").get("message", "")

    def end(self):
        """The guards go with `kill`."""

    def kill(self):
        for command in self.commands:
            command.process.kill()
            command.process.wait()
            for file in command.process.stdin, command.process.stdout, command.errors:
                file.close()


def duration(seconds):
    return f"{round(seconds * 1_000)}ms"


def words_of(op, request):
    options = [f"--{key}={duration(request[key])}" for key in ("ttl", "wait", "delay", "keep") if key in request]
    options += [f"--{key}={request[key]}" for key in ("owner", "token", "fence", "reason") if key in request]
    options += [f"--{key}={request[key]}" for key in ("limit", "permits", "schedule", "zone") if key in request]
    options += [f"--also={name}" for name in request.get("also", [])]
    options += ["--shared"] if request.get("shared") else []
    options += [f"--label={key}={value}" for key, value in request.get("labels", {}).items()]
    options += ["--holder-is-dead"] if request.get("holder_is_dead") else []
    name, shell = request.get("name", request.get("prefix")), ["sh", "-c"]
    if "any_of" in request:
        name, shell = f"--any-of={','.join(request['any_of'])}", ["env", "IS_POOL=1", *shell]
    match op:
        case "acquire" | "acquire_as":
            return ["acquire", *options, "--print=json", name]
        case "lock" | "cancel":
            return ["exec", *options, name, "--", *shell, GUARD]
        case "with":
            code = JOB_FAILED if request.get("fails") else 0
            return ["exec", *options, name, "--", *shell, WORK, "sh", str(request["work"]), str(code)]
        case "job":
            return ["job show", "--json", name]
        case "renew" | "release" | "get" | "list" | "break":
            return [op, *options, "--json", name]
    raise Unexpected(f"the command line has nothing like {op}")


def answer_of(op, code, output, message):
    printed = json.loads(output, object_hook=Answer) if output.startswith(b"{") else Answer()
    message = message or printed.get("error", {}).get("message", "")
    if code == 75:
        return Answer(error="held", message=message, **in_the_way(printed, message))
    if code in ERRORS:
        return Answer(error=ERRORS[code], message=message)
    if op == "cancel" and code in (128 + signal.SIGTERM, -signal.SIGTERM):
        return Answer(cancelled=True)
    match op, code:
        case "acquire" | "acquire_as", 0:
            return Answer(token=printed["token"], names=printed.get("names", [printed["name"]]))
        case "renew" | "release" | "unlock", 0:
            return Answer()
        case "with", 0:
            return Answer(grant_of(output))
        case "with", _ if code == JOB_FAILED:
            return Answer(failed=True)
        case "unlock", _ if code == JOB_FAILED:
            return Answer()
        case "job", 0:
            fences = {f"{end}_fence": (printed[f"last_{end}"] or {}).get("fence") for end in ("success", "failure")}
            return Answer(printed, found=True, **fences)
        case "job", 1:
            return Answer(found=False)
        case "get", 0:
            return Answer(printed, fences=fences_of(printed), waiters=len(printed["waiters"]))
        case "get", 1:
            return Answer(fences=[], waiters=0, holders=[], holder_count=0, permits_taken=0)
        case "list", 0:
            return Answer(names=[lock["name"] for lock in printed["locks"]], locks=printed["locks"])
        case "break", 0:
            return Answer(free_in=printed.get("free_in_ms", 0) / 1_000)
    raise Unexpected(f"expected a documented exit code for {op}; came {code}: {shorten(message)}")


def grant_of(line):
    grant, name = line.decode().removesuffix("\n").split("\t")
    fence, *period = grant.split()
    return {"fence": int(fence), "period": period[0] if period else None, "names": [name] if name else NOT_SHOWN}


def fences_of(lock):
    return [holder["fence"] for holder in lock["holders"]]


def in_the_way(printed, message):
    """`exec` prints no JSON. It shows only the oldest holder, and no fence for work that is done."""
    if printed:
        return {"name": printed["error"].get("name"), "fences": fences_of(printed["error"])}
    if done := re.search(r"is already done for the period (\S+): .* with fence (\d+)", message):
        return {"already_done": True, "period": done[1], "success_fence": int(done[2])}
    fences = [] if "the oldest: " in message else [int(fence) for fence in re.findall(r", fence (\d+)", message)]
    plain_name = re.search(r'"([^"\\]*)" is not free', message)
    return {"name": plain_name[1] if plain_name else NOT_SHOWN, "fences": fences or NOT_SHOWN}
