"""A program that follows the manual of 0.8.0. It needs a new cluster at LOCKSTEAD_ENDPOINTS."""

import lockstead
import pytest

client = lockstead.Client()

# A held lock is refused.
with client.lock("kept", ttl=5) as kept:
    with pytest.raises(lockstead.Held), client.lock("kept"):
        pass

    # A broken lock is lost. A waiter gets it when its TTL is over.
    with pytest.raises(lockstead.NotHolder), client.lock("broken", ttl=5) as broken:  # noqa: PT012
        client.break_lock("broken", broken.fence, "test")
        with client.lock("broken", wait=60) as waiter:
            lost_reason = broken.lost_reason
    assert waiter.fence > broken.fence
    assert lost_reason == "not_holder"

    # The first lock is older than its TTL by now, so only renewals have kept it.
    assert kept.held

# A released lock is free at once.
with client.lock("kept") as again:
    assert again.fence > kept.fence

# An owner enters its lock again, and holds it until its last guard ends.
with client.lock("owned", owner="web-3") as outer:
    with client.lock("owned", owner="web-3") as inner:
        assert inner.fence == outer.fence
    with pytest.raises(lockstead.Held), client.lock("owned"):
        pass
with client.lock("owned"):
    pass

# Without a guard, one release ends all uses of an owner's hold.
client.acquire_as("leader", "web-3")
client.release("leader", client.acquire_as("leader", "web-3"))
with client.lock("leader"):
    pass

# A job runs once in its period.
runs = 0
with client.lock("job", schedule="@yearly"):
    runs += 1
with pytest.raises(lockstead.AlreadyDone), client.lock("job", schedule="@yearly"):
    runs += 1
assert runs == 1
