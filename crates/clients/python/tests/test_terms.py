"""Shared locks, semaphores and several locks at once, beyond the cases that all clients share."""

import json
import pickle

import pytest
from support import forward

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


def test_a_full_semaphore_counts_its_holders_and_names_the_oldest(client, name):
    client.acquire_as(name, "first", limit=4, permits=3)
    client.acquire(name, limit=4)
    with pytest.raises(lockstead.Held, match=r"2 holders \(4 of 4 permits taken\); the oldest is ") as held:
        client.acquire(name, limit=4)
    copy = pickle.loads(pickle.dumps(held.value))
    assert (copy.name, copy.holder_count, copy.permits_taken) == (name, 2, 4)


def test_an_older_node_s_refusal_has_a_name_and_counts_too(proxy, client, name):
    def of_an_older_node(asked):
        said = forward(asked)
        if said.status == 409:
            error = {key: json.loads(said.body)["error"][key] for key in ("code", "message", "holders")}
            said = said._replace(body=json.dumps({"error": error}).encode())
        return said.whole()

    proxy.answer = of_an_older_node
    client.acquire(name)
    with pytest.raises(lockstead.Held, match=name) as held:
        lockstead.Client(proxy.url).acquire(name)
    assert (held.value.name, held.value.holder_count, held.value.permits_taken) == (name, 1, 1)
