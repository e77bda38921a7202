"""The same random commands, pipelines, transactions and scripts, sent to Lockstead and to a real Redis 7.0.

Each reply must be equal, or a refusal of Lockstead's, or one of the differences that `twins.py` lists. After each step
both must have the same keys.
"""

import os
import random
from contextlib import closing

import pytest

from tests.clients.redis.random_commands import KEYS, OTHER_WEIGHTS, WEIGHTS, Commands
from tests.clients.redis.resp import Connection
from tests.clients.redis.twins import Mismatch, Tally, Twins
from tests.support.cluster import Cluster
from tests.support.real_redis import REDIS_TOOLS, real_redis

pytestmark = pytest.mark.needs(REDIS_TOOLS)

ROUNDS, STEPS_PER_ROUND = 24, 40
REFUSED_SHARE_MAX = 0.15
# Each of these must get an equal reply that is not an error.
COMMANDS = {*WEIGHTS, *OTHER_WEIGHTS, "WATCH", "UNWATCH", "MULTI", "EXEC", "DISCARD"} - {"unsupported"}
COMMANDS |= {"SUBSCRIBE", "UNSUBSCRIBE", "PSUBSCRIBE", "PUNSUBSCRIBE"}


@pytest.fixture
def lockstead_ports(program, tmp_path):
    """The Redis ports of three nodes. The last one has no default TTL."""

    def set_default_ttl(node):
        if node.id != 3:
            node.options += ["--redis-default-ttl", "1h"]

    with Cluster(3, program, tmp_path / "cluster", speaks_redis=True, prepare=set_default_ttl) as cluster:
        yield [port for _, port in cluster.redis_addresses]


@pytest.fixture
def redis_port(tmp_path):
    with real_redis(tmp_path) as port:
        with closing(Connection(port)) as connection:
            assert b"redis_version:7.0." in connection.ask("INFO", "server"), "Lockstead claims to be Redis 7.0"
        yield port


def test_the_replies_are_those_of_redis(lockstead_ports, redis_port):
    compare(range(1, 1 + ROUNDS), lockstead_ports, redis_port)


@pytest.mark.full
def test_the_replies_are_those_of_redis_with_fresh_seeds(lockstead_ports, redis_port, fresh_seed):
    """A number in LOCKSTEAD_TEST_SCALE makes the search longer."""
    scale = os.environ.get("LOCKSTEAD_TEST_SCALE", "")
    rounds = 2 * ROUNDS * (int(scale) if scale.isdigit() else 1)
    compare(range(fresh_seed, fresh_seed + rounds), lockstead_ports, redis_port)


def transaction(twins, commands, dice):
    """Between WATCH and EXEC, either connection may change the watched keys."""
    own, other = dice.sample([0, 1], 2)
    if dice.random() < 0.7:
        twins.run(own, [["WATCH", *commands.keys()]])
    for _ in range(dice.choice([0, 1, 1, 2])):
        twins.run(dice.choice([own, other, other]), [commands.about_keys()])
    if dice.random() < 0.1:
        twins.run(own, [["UNWATCH"]])
    queued = [dice.choice([commands.any, commands.about_keys])() for _ in range(dice.randint(0, 3))]
    if commands.seldom():
        queued.append(dice.choice([["MULTI"], ["WATCH", "a"], ["UNWATCH"]]))
    end = ["DISCARD" if dice.random() < 0.1 else "EXEC"]
    if dice.random() < 0.7:
        twins.run(own, [["MULTI"], *queued, end])
    else:
        twins.run(own, [["MULTI"], *queued])
        twins.run(other, [commands.about_keys()])
        twins.run(own, [end])


def step(twins, commands, dice):
    client = dice.randrange(2)
    kinds = {"command": 20, "pipeline": 12, "transaction": 15, "script": 15, "calculations": 15, "subscriptions": 3}
    kinds |= {"stray": 1, "expiry": 0.3}
    match dice.choices(list(kinds), kinds.values())[0]:
        case "command":
            twins.run(client, [commands.any()])
        case "pipeline":
            makers = dice.choices([commands.any, commands.script], [9, 1], k=dice.randint(2, 12))
            twins.run(client, [make() for make in makers])
        case "transaction":
            transaction(twins, commands, dice)
        case "script":
            twins.run(client, [commands.script()])
        case "calculations":
            twins.run(client, [commands.calculation() for _ in range(6)])
        case "subscriptions":
            twins.subscribe([commands.subscription() for _ in range(dice.randint(1, 6))])
        case "stray":
            twins.run(client, [[dice.choice(["EXEC", "DISCARD", "UNWATCH"])]])
        case "expiry":
            twins.let_expire(client, dice.choice(KEYS), dice.choice([1, 50, 100]))
    twins.compare_keys()


def play(seed, lockstead_ports, redis_port, tally):
    """One round. It starts with empty servers, so its seed alone replays it."""
    dice = random.Random(seed)
    port, protocol = lockstead_ports[seed % len(lockstead_ports)], 2 + seed % 2
    with closing(Twins(port, redis_port, protocol, tally)) as twins:
        try:
            for _ in range(STEPS_PER_ROUND):
                step(twins, Commands(dice), dice)
        except (Mismatch, OSError) as error:
            raise Mismatch("\n".join([*twins.transcript[-12:], f"in RESP{protocol}: {error}"])) from error


def compare(seeds, lockstead_ports, redis_port):
    """Plays a round for each seed. It also fails if the rounds have shown too little."""
    tally = Tally()
    for seed in seeds:
        try:
            play(seed, lockstead_ports, redis_port, tally)
        except Mismatch as mismatch:
            mismatch.add_note(f"To replay this round, run: LOCKSTEAD_TEST_SEED={seed} pytest {__file__} -k fresh_seeds")
            raise
    refused = tally.refusals.total()
    print(f"{len(seeds)} rounds, {tally.commands} commands, {refused} refused, allowed: {dict(tally.differences)}")
    for refusal, count in tally.refusals.most_common():
        print(f"{count:8} {refusal}")
    assert refused <= tally.commands * REFUSED_SHARE_MAX, "Lockstead has refused too many commands"
    missing = COMMANDS - tally.succeeded
    assert not missing, f"these never succeeded on both servers: {', '.join(sorted(missing))}"
