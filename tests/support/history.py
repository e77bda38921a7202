"""The history of a load, for the checker of lockstead-chaos."""

import itertools
import json
import time


class History:
    """The format is that of `crates/lockstead-chaos/src/history`.

    What a guard says of itself goes in as the answer to a renewal that asks for nothing: it has the lock, for so much
    longer. It says so between `sent` and `received`, and the checker counts from `sent`, so it counts on no more than the
    guard did.
    """

    def __init__(self):
        self.begun, self.numbers = time.monotonic_ns(), itertools.count()
        self.records = [{"format": 1, "seed": 0, "nodes": 3, "tick_ms": 250}]

    def now_us(self):
        return (time.monotonic_ns() - self.begun) // 1_000

    def note(self, client, lock, sent_us, op, answer, received_us=None):
        call = {"record": "call", "id": next(self.numbers), "client": client, "lock": lock, "op": op, "answer": answer}
        # It may have asked any node, and some of them were down.
        call |= {"node": 0, "excuse": "node_killed", "sent_us": sent_us, "received_us": received_us or self.now_us()}
        self.records.append(call)

    def save(self, path):
        """Nobody has watched when there was a leader, so nothing counts as late."""
        leaderless = {"record": "leaderless", "begin_us": 0, "end_us": self.now_us()}
        path.write_text("".join(json.dumps(record) + "\n" for record in [*self.records, leaderless]))
