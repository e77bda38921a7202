#!/usr/bin/env python3
"""Sends the same random commands, pipelines, transactions and scripts to Lockstead and to a real Redis 7.0.

    tests/redis/compare.py --seconds 300

Each reply must be equal, or a refusal of Lockstead's, or one of the differences that `twins.py` lists. After each step
both must have the same keys. It starts three nodes, and a Redis from Debian's package redis-tools.
"""

import argparse
import itertools
import random
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from pathlib import Path

from tests.support.cluster import Node, is_ready
from tests.support.ports import LOOPBACK, free_port
from tests.support.driver import PROGRAM
from tests.support.expect import eventually
from tests.clients.redis.random_commands import KEYS, OTHER_WEIGHTS, WEIGHTS, Commands
from tests.clients.redis.resp import Connection
from tests.clients.redis.twins import Mismatch, Tally, Twins

ROUNDS, STEPS_PER_ROUND = 24, 40
REFUSED_SHARE_MAX = 0.15
# Each of these must get an equal reply that is not an error.
COMMANDS = {*WEIGHTS, *OTHER_WEIGHTS, "WATCH", "UNWATCH", "MULTI", "EXEC", "DISCARD"} - {"unsupported"}
COMMANDS |= {"SUBSCRIBE", "UNSUBSCRIBE", "PSUBSCRIBE", "PUNSUBSCRIBE"}


def start_lockstead(program, folder, stack):
    """Returns the Redis ports of three nodes. The last one has no default TTL."""
    nodes = [Node(number, program, folder, None) for number in (1, 2, 3)]
    ports = [free_port() for _ in nodes]
    for node, port in zip(nodes, ports, strict=True):
        node.command += ["--join", ",".join(node.address for node in nodes), "--redis-listen", f"{LOOPBACK}:{port}"]
        node.command += [] if node is nodes[-1] else ["--redis-default-ttl", "1h"]
        node.start()
        stack.callback(node.kill)
    eventually("the nodes are ready", lambda: all(map(is_ready, nodes)), within=60)
    return ports


def start_redis(folder, stack):
    """The server is `redis-check-rdb` under another name. Its own package would start one at boot."""
    program, port, log = folder / "redis-server", free_port(), folder / "redis.log"
    program.symlink_to(shutil.which("redis-check-rdb") or sys.exit("install the package redis-tools"))
    log.touch()
    options = ["--bind", LOOPBACK, "--port", str(port), "--save", "", "--dir", folder, "--logfile", log]
    stack.callback(stack.enter_context(subprocess.Popen([program, *options])).kill)
    eventually("Redis is ready", lambda: "Ready to accept connections" in log.read_text())
    with closing(Connection(port)) as connection:
        if b"redis_version:7.0." not in connection.ask("INFO", "server"):
            sys.exit("Lockstead claims to be Redis 7.0, and the installed Redis has another version")
    return port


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


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seed", type=int, default=random.randrange(10**9), help="of the first round [default: any]")
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--rounds", type=int, default=ROUNDS, metavar="N", help="how many [default: %(default)s]")
    length.add_argument("--seconds", type=float, metavar="N", help="go on for this long instead")
    parser.add_argument("--bin", type=Path, default=PROGRAM, help="the program [default: %(default)s]")
    parser.add_argument("--verbose", action="store_true", help="also list the refusals")
    args = parser.parse_args()
    print(f"compare: seed {args.seed}", flush=True)
    tally = Tally()
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="lockstead-compare-")))
        ports = start_lockstead(args.bin.absolute(), folder, stack), start_redis(folder, stack)
        begun = time.monotonic()
        for rounds, seed in enumerate(itertools.count(args.seed), start=1):
            try:
                play(seed, *ports, tally)
            except Mismatch as mismatch:
                replay = shlex.join([sys.argv[0], "--bin", str(args.bin), "--seed", str(seed), "--rounds", "1"])
                return f"{mismatch}\ncompare: to replay this, run: {replay}"
            if time.monotonic() - begun >= args.seconds if args.seconds else rounds >= args.rounds:
                break
    return judge(tally, rounds, args.verbose)


def judge(tally, rounds, is_verbose):
    """Prints the figures. Returns why they show too little, if they do."""
    refused = tally.refusals.total()
    print(f"compare: {rounds} rounds, {tally.commands} commands, {refused} refused, allowed: {dict(tally.differences)}")
    for refusal, count in tally.refusals.most_common() if is_verbose else []:
        print(f"{count:8} {refusal}")
    if rounds < ROUNDS:
        print(f"compare: with fewer than {ROUNDS} rounds, the share of refusals and the coverage are not checked")
    elif refused > tally.commands * REFUSED_SHARE_MAX:
        return f"compare: Lockstead has refused more than {REFUSED_SHARE_MAX:.0%} of the commands"
    elif missing := COMMANDS - tally.succeeded:
        return f"compare: these never succeeded on both servers: {', '.join(sorted(missing))}"
    return None


if __name__ == "__main__":
    sys.exit(main())
