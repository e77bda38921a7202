"""The Redisson clients of a chaos run: re-entrant locks, unlocks with a latch key, and a watchdog for several locks.

Their leases go to the checker, like those of the other Redis clients. They check the count of a lock themselves: a
command that was answered has counted exactly once, and any other at most once.
"""

import secrets
import time
from collections import Counter
from dataclasses import dataclass

from tests.support.expect import Unexpected, eventually
from tests.support.redis_clients import RedisClient, Reply, renewal

# The scripts of Redisson 4 (Apache License 2.0), from its classes RedissonLock and LockTask.
LOCK = """
if ((redis.call('exists', KEYS[1]) == 0) or (redis.call('hexists', KEYS[1], ARGV[2]) == 1)) then
  redis.call('hincrby', KEYS[1], ARGV[2], 1); redis.call('pexpire', KEYS[1], ARGV[1]); return nil;
end;
return redis.call('pttl', KEYS[1]);"""
UNLOCK = """
local val = redis.call('get', KEYS[3]); if val ~= false then return tonumber(val); end;
if (redis.call('hexists', KEYS[1], ARGV[3]) == 0) then return nil; end;
local counter = redis.call('hincrby', KEYS[1], ARGV[3], -1);
if (counter > 0) then
  redis.call('pexpire', KEYS[1], ARGV[2]); redis.call('set', KEYS[3], 0, 'px', ARGV[5]); return 0;
else
  redis.call('del', KEYS[1]); redis.call(ARGV[4], KEYS[2], ARGV[1]); redis.call('set', KEYS[3], 1, 'px', ARGV[5]);
  return 1;
end;"""
RENEW = """
local result = {}
for i = 1, #KEYS, 1 do
  if (redis.call('hexists', KEYS[i], ARGV[i + 1]) == 1) then
    redis.call('pexpire', KEYS[i], ARGV[1]); table.insert(result, 1);
  else table.insert(result, 0); end;
end;
return result;"""
TTLS_MS = 1_000, 2_000, 5_000
# A latch outlasts all tries of its unlock.
PATIENCE_SECONDS, LATCH_TTL_MS = 60, 120_000


@dataclass
class Hold:
    """Each has a field of its own, so a late command of an earlier hold can't change its count."""

    lock: str
    field: str
    fence: int
    ttl_ms: int
    count: int = 1


class RedissonClient(RedisClient):
    """Each method that changes a hold returns whether the client goes on with it."""

    def work(self, locks: list[str], until: float) -> Counter[str]:
        while time.monotonic() < until:
            time.sleep(self.dice.uniform(0, 0.3))
            ttl_ms = self.dice.choice(TTLS_MS)
            # The common locks are seldom free. With some that only these clients take, the watchdog gets several.
            wanted = self.dice.sample(locks, 4) + [f"{lock}/redisson" for lock in self.dice.sample(locks, 2)]
            holds = [hold for lock in wanted if (hold := self.enter(lock, ttl_ms))]
            for _ in range(self.dice.randrange(8)):
                if not holds:
                    break
                time.sleep(self.dice.uniform(0, 0.2))
                hold, action = self.dice.choice(holds), self.dice.choice([self.reenter, self.reenter, self.unlock])
                if not action(hold):
                    holds.remove(hold)
                if holds and self.dice.random() < 0.5:
                    holds = self.renew(holds)
            for hold in holds:
                while self.unlock(hold):
                    pass
        return self.seen

    def try_lock(self, lock: str, value: str, ttl_ms: int) -> Reply:
        """The reply that `SET NX` would give."""
        reply = self.ask("EVAL", LOCK, 1, lock, ttl_ms, value)
        return "ok" if reply == "nil" else "unknown" if reply == "unknown" else "nil"

    def enter(self, lock: str, ttl_ms: int) -> Hold | None:
        field = f"{secrets.token_hex(16)}:{self.number}"
        if not (taken := self.take(lock, field, ttl_ms)):
            return None
        fence, lease = taken
        hold = Hold(lock, field, fence, ttl_ms)
        granted = {"kind": "granted", "token": field, "renewed": False, **terms_of(hold)}
        op = {"kind": "acquire", "ttl_ms": ttl_ms}
        self.history.note(self.number, lock, lease.sent_us, op, granted, lease.received_us)
        return hold

    def reenter(self, hold: Hold) -> bool:
        """If the hold has expired, the script takes the lock anew with the same reply. Only the fence shows that."""
        sent_us = self.history.now_us()
        reply = self.connections.ask_exactly("EVAL", LOCK, 1, hold.lock, hold.ttl_ms, hold.field)
        if reply == "unknown":
            self.seen["re-entrance unknown"] += 1
            self.has_count(hold, hold.count, hold.count + 1)
            # The command may still arrive, so the lock is left to expire.
            return False
        if reply == "unavailable":
            return self.has_count(hold, hold.count)
        if reply != "nil":
            return self.note_lost(hold, sent_us)
        hold.count += 1
        if is_held := self.has_count(hold, hold.count):
            self.note_renewed(hold, sent_us, "re-entered")
        return is_held

    def unlock(self, hold: Hold) -> bool:
        """Sends the script until it is answered. Its latch key must keep it from counting twice."""
        latch = f"redisson_unlock_latch:{{{hold.lock}}}:{secrets.token_hex(16)}"
        keys = hold.lock, f"redisson_lock__channel:{{{hold.lock}}}", latch
        sent_us = self.history.now_us()
        reply, tries = self.insist("EVAL", UNLOCK, 3, *keys, 0, hold.ttl_ms, hold.field, "PUBLISH", LATCH_TTL_MS)
        if tries == 1:
            self.ask("DEL", latch)
        else:
            # An earlier try may still arrive, so the latch stays.
            self.seen["unlock repeated"] += 1
        if reply in ("nil", "other type"):
            return self.note_lost(hold, sent_us)
        hold.count -= 1
        if reply != int(hold.count == 0):
            raise Unexpected(f"expected {hold} after an unlock at {sent_us} us; came {reply} after {tries} tries")
        if hold.count > 0:
            self.note_renewed(hold, sent_us, "counted down")
            return self.has_count(hold, hold.count)
        self.seen["released"] += 1
        op = {"kind": "release", "token": hold.field}
        self.history.note(self.number, hold.lock, sent_us, op, {"kind": "released"})
        return False

    def renew(self, holds: list[Hold]) -> list[Hold]:
        """The watchdog's script, for holds with the same TTL. Returns those that are not known to be lost."""
        locks, fields = [hold.lock for hold in holds], [hold.field for hold in holds]
        sent_us = self.history.now_us()
        replies = self.ask("EVAL", RENEW, len(holds), *locks, holds[0].ttl_ms, *fields)
        if not isinstance(replies, list):
            self.seen[f"watchdog: {replies}"] += 1
            return holds
        self.seen["watchdog: several locks"] += len(holds) > 1
        for hold, reply in zip(holds, replies, strict=True):
            if reply == 1:
                self.note_renewed(hold, sent_us, "renewed")
            else:
                self.note_lost(hold, sent_us)
        return [hold for hold, reply in zip(holds, replies, strict=True) if reply == 1]

    def has_count(self, hold: Hold, *expected: int) -> bool:
        """Whether the hold still exists. Its fence is read last, to show that the count was that of this hold."""
        count, _ = self.insist("HGET", hold.lock, hold.field)
        sent_us = self.history.now_us()
        if self.insist("LOCKSTEAD.FENCE", hold.lock, hold.field)[0] != hold.fence:
            return self.note_lost(hold, sent_us)
        if count not in expected:
            raise Unexpected(f"expected a count among {expected} for {hold} at {sent_us} us; came {count}")
        self.seen["counts checked"] += 1
        return True

    def insist(self, *words: object) -> tuple[Reply, int]:
        """A definite reply, and how many tries it took."""
        replies: list[Reply] = []

        def is_answered() -> bool:
            replies.append(self.ask(*words))
            return replies[-1] != "unknown"

        eventually(f"a node answers {words[0]}", is_answered, within=PATIENCE_SECONDS)
        return replies[-1], len(replies)

    def note_renewed(self, hold: Hold, sent_us: int, how: str) -> None:
        self.seen[how] += 1
        answer = {"kind": "renewed", **terms_of(hold)}
        self.history.note(self.number, hold.lock, sent_us, renewal(hold.field, hold.ttl_ms), answer)

    def note_lost(self, hold: Hold, sent_us: int) -> bool:
        """The checker decides whether the hold could have expired by then."""
        self.seen["lost"] += 1
        self.history.note(self.number, hold.lock, sent_us, renewal(hold.field, hold.ttl_ms), {"kind": "not_holder"})
        return False


def terms_of(hold: Hold) -> dict[str, int]:
    return {"fence": hold.fence, "ttl_ms": hold.ttl_ms, "expires_in_ms": hold.ttl_ms, "waited_ms": 0}
