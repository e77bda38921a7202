"""A proxy that spoils some requests at random, in the ways that proxies and networks do."""

import json
import threading
import time
from contextlib import suppress
from dataclasses import dataclass

from tests.support.link import Link
from tests.support.messages import Request

FAULTS = "delay", "deaf delay", "slow answer", "repeat", "drop", "lost answer", "cut answer"
RATE = 0.08
# Seconds. Clients send a second copy after one.
DELAYS = 0.2, 2.5


@dataclass
class Passage:
    """What became of one request. The fault "made up" marks the second copy of a "repeat"."""

    request: Request
    fault: str | None
    came_at: float
    answered_at: float = float("inf")
    answer: bytes = b""

    def operations(self):
        """The verb, the request and the answer of each."""
        fields, answer = self.request.fields, json.loads(self.answer or "{}")
        asked = fields.get("operations", [{self.request.path.rpartition("/")[2]: fields}])
        answers = [each["body"] for each in answer["answers"]] if "answers" in answer else [answer] * len(asked)
        return [(*next(iter(operation.items())), answer) for operation, answer in zip(asked, answers, strict=True)]

    def names(self, lock):
        return f'"{lock}"'.encode() in self.request.body.replace(b"\\/", b"/")

    def request_id_of(self, fence):
        """Of the acquire that it has brought this grant, if any."""
        grants = (
            body for verb, body, answer in self.operations() if verb == "acquire" and answer.get("fence") == fence
        )
        return next(grants, {}).get("request_id")

    def describe(self, lock):
        outcomes = [
            f"{verb} {answer.get('error', {}).get('code') or answer.get('fence', '')}"
            for verb, body, answer in self.operations()
            if lock in (body.get("name"), *body.get("names", []), *body.get("any_of", []))
        ]
        return f"{self.came_at:.2f} to {self.answered_at:.2f}, {self.fault or 'no fault'}: {', '.join(outcomes)}"


class FaultyLink(Link):
    def __init__(self, node, dice):
        self.dice, self.passages, self.faults, self.late_copies = dice, [], [], []
        super().__init__(node)
        self.rule = self.spoil

    def spoil(self, request):
        if self.dice.random() >= RATE:
            return self.ask(self.note(request, None))
        fault, seconds = self.dice.choice(FAULTS), self.dice.uniform(*DELAYS)
        self.faults.append(fault)
        passage, responses = self.note(request, fault), []
        match fault:
            # If the client has left meanwhile, the node sees that right behind the request, unless the proxy is deaf.
            case "delay" | "deaf delay":
                self.later(seconds, lambda: responses.append(self.ask(passage, fault == "deaf delay"))).join()
                return responses[0] if responses else None
            case "slow answer":
                response = self.ask(passage)
                time.sleep(seconds)
                return response
            case "repeat":
                self.later(seconds, lambda: self.ask(self.note(request, "made up"), is_deaf=True))
                return self.ask(passage)
            case "cut answer":
                return self.ask(passage).encode()[:-2]
            case "lost answer":
                self.ask(passage)
        return request.never_answer()

    def note(self, request, fault):
        passage = Passage(request, fault, time.monotonic())
        self.passages.append(passage)
        return passage

    def ask(self, passage, is_deaf=False):
        response = self.forward(passage.request, is_deaf)
        passage.answered_at, passage.answer = time.monotonic(), response.body
        return response

    def later(self, seconds, action):
        def act():
            with suppress(OSError):
                action()

        timer = threading.Timer(seconds, act)
        timer.start()
        self.late_copies.append(timer)
        return timer

    def settle(self):
        """Waits until no copy is on its way any more."""
        for timer in self.late_copies:
            timer.join()
