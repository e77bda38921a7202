"""A program that follows the manual of 0.7.0. It needs a new cluster at LOCKSTEAD_ENDPOINTS."""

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

# A job runs once in its period.
runs = 0
with client.lock("job", schedule="@yearly"):
    runs += 1
with pytest.raises(lockstead.AlreadyDone), client.lock("job", schedule="@yearly"):
    runs += 1
assert runs == 1
