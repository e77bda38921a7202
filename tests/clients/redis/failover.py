"""A lock of redis-py outlives the leader. Run by test_python.py, with the leader's pid as the argument."""

import os
import signal
import sys

import lockstead
import pytest
import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry

# redis-py repeats a command that was answered with LOADING.
client = redis.Redis("127.0.0.1", int(os.environ["REDIS_PORT"]), retry=Retry(ConstantBackoff(0.1), 10))
native = lockstead.Client()

lock = client.lock("failover", timeout=600)
assert lock.acquire(blocking=False)
fence = client.execute_command("LOCKSTEAD.FENCE", lock.name, lock.local.token)

os.kill(int(sys.argv[1]), signal.SIGKILL)

# A write, so it shows that there is a new leader.
native.acquire("after-failover", wait=60)
assert lock.owned()
assert not client.lock("failover", timeout=600).acquire(blocking=False)
with pytest.raises(lockstead.Held):
    native.acquire("failover")
lock.reacquire()
assert client.execute_command("LOCKSTEAD.FENCE", lock.name, lock.local.token) == fence

lock.release()
with native.lock("failover") as held:
    assert held.fence > fence
    assert not lock.acquire(blocking=False)
