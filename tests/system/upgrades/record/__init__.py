"""The recorder of a release, whose output tests/rust/cli/releases replays.

A function `store_…` puts state into the cluster. It returns the requests that show that state after a restart.

Invariants:
1. A response is the same on any date. A TTL counts only while a cluster runs, so a day outlasts a replay.
2. No such request is granted a new hold, because its token and its fencing token would differ in a replay.
3. The requests run in order. A history is read before a hold in it ends, because a new end has a new time.
"""
