"""Shared locks, semaphores and several locks at once, beyond the cases that all clients share."""

import json
import pickle

import pytest
from support import TIMEOUT, forward, refusal

import lockstead


def test_also_may_be_one_name_or_any_iterable(kind, result, name):
    for also in f"{name}/2", iter([f"{name}/2"]):
        lock = result(kind().lock(name, also=also))
        assert lock.names == [name, f"{name}/2"]
        result(lock.release())


def test_a_decorated_function_takes_the_same_terms_at_each_call(kind, client, name):
    @kind().locked(name, limit=4, permits=2, also=iter([f"{name}/2"]))
    def permits_taken():
        return client.get(f"{name}/2")["permits_taken"]

    assert permits_taken() == permits_taken() == 2


def test_work_under_several_locks_keeps_them_all(client, name):
    with client.lock(name, also=[f"{name}/2"], keep=600):
        pass
    with pytest.raises(lockstead.Held, match="the work was done") as held:
        client.lock(f"{name}/3", also=[f"{name}/2"], keep=600, wait=60)
    assert held.value.name == f"{name}/2"


@pytest.mark.parametrize(("fields", "seconds"), [({"max": 90_000}, 90), ({"max": "90000"}, 60), ({}, 60)])
def test_a_refused_keep_lasts_for_the_longest_ttl_or_else_for_its_own(proxy, name, fields, seconds):
    too_long = refusal(400, "invalid_ttl", allowed="an integer from 100 to 5000", **fields)
    proxy.answer = lambda asked: too_long if asked.body.get("ttl_ms", 0) > 90_000 else forward(asked).whole()
    lock = lockstead.Client(proxy.url, timeout=TIMEOUT).lock(name, ttl=60)
    with pytest.raises(lockstead.Refused, match=f"kept for {seconds} s instead"):
        lock.keep(600)


def test_a_full_semaphore_counts_its_holders_and_names_the_oldest(client, name):
    client.acquire_as(name, "first", limit=4, permits=3)
    client.acquire(name, limit=4)
    with pytest.raises(lockstead.Held, match=r"2 holders \(4 of 4 permits taken\); the oldest is ") as held:
        client.acquire(name, limit=4)
    copy = pickle.loads(pickle.dumps(held.value))
    assert (copy.name, copy.holder_count, copy.permits_taken) == (name, 2, 4)


@pytest.mark.parametrize("field", ["name", "holders", "holder_count", "permits_taken"])
def test_a_held_that_lacks_a_field_is_no_answer(proxy, client, name, field):
    def without_the_field(asked):
        said = forward(asked)
        if said.status == 409:
            body = json.loads(said.body)
            del body["error"][field]
            said = said._replace(body=json.dumps(body).encode())
        return said.whole()

    proxy.answer = without_the_field
    client.acquire(name)
    with pytest.raises(lockstead.Unavailable):
        lockstead.Client(proxy.url, timeout=0.5).acquire(name)
