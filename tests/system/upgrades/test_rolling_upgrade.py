"""Takes three nodes under load from the last release to this version, back, and forth again, and then finishes.

If this version has a higher level, finishing must shut the old version out. Otherwise the old version must still run.
With --last-release both versions are the same, so a failure shows a fault that needs no upgrade.
"""

import json
import secrets
import tarfile
import urllib.error
import urllib.request
from itertools import product
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, Node
from tests.support.expect import PATIENCE, eventually, require
from tests.support.ports import LOOPBACK
from tests.support.product import LAST_RELEASE, ROOT
from tests.system.upgrades.load import Load
from tests.system.upgrades.old_pipeline import OldPipeline
from tests.system.upgrades.stored import TTL_MS

# The lowest level at which this version decides requests.
FLOOR = 6
# The files of a release whose level is one lower.
FILES_BELOW_THE_FLOOR = ROOT / "tests/releases/72ba891f/files.tar.gz"
# Slow elections for slow debug builds, and a log so short that snapshots are taken all the time.
OPTIONS = ["--election-ms=1500", "--snapshot-entries=50", "--snapshot-bytes=4096", "--tail-bytes-max=4096"]
# Holds that the old version grants, and that must outlast the upgrade.
TERMS = [
    {"name": "terms/shared", "mode": "shared"},
    {"name": "terms/shared", "mode": "shared"},
    {"name": "terms/semaphore", "limit": 4, "permits": 2},
    {"names": ["terms/one", "terms/two"]},
    {"name": "terms/job", "schedule": "0 3 * * *"},
]


@pytest.mark.needs(LAST_RELEASE)
@pytest.mark.parametrize("scheme", ["http", "https"])
def test_a_cluster_under_load_loses_nothing_in_an_upgrade_and_a_rollback(scheme, program, tmp_path):
    old = LAST_RELEASE.program
    options = [*OPTIONS, f"--redis-listen={LOOPBACK}:0"]
    with Cluster(3, old, tmp_path / "cluster", speaks_tls=scheme == "https", options=options) as cluster:
        print(Upgrade(old, program, cluster.nodes, tmp_path).run())


@pytest.mark.needs(LAST_RELEASE)
@pytest.mark.parametrize("way_out", ["finish", "lead"])
def test_a_rollout_stops_at_its_first_node_while_the_cluster_is_below_the_floor(way_out, program, tmp_path):
    old = LAST_RELEASE.program
    if program == old:
        pytest.skip("the last release has a lower floor")
    restore = restore_below_the_floor(tmp_path)

    def prepare(node):
        node.options += restore if node.id == 1 else []

    with Cluster(3, old, tmp_path / "cluster", options=OPTIONS, prepare=prepare) as cluster:
        first, second, third = cluster.nodes
        first.lead()
        grants = [cluster.hold("before", TTL_MS)]
        start_rollout(third, program)
        # The new node makes up the quorum for this grant.
        second.shut_down()
        grants.append(cluster.hold("meanwhile", TTL_MS))
        second.start()
        second.ok("/readyz")

        # It can still go back, and the old version then has all that it stored.
        restart_as(third, old)
        third.lead()
        renew_at_each(cluster.nodes, grants)
        first.lead()
        start_rollout(third, program)
        assert first.ok("/v1/admin/upgrade")["level"] == FLOOR - 1

        if way_out == "finish":
            third.output(program, "upgrade", "finish", f"--timeout={PATIENCE}s")
        else:
            first.ok("/v1/admin/leader", {"to": third.id})

        def is_raised():
            return all(node.ok("/v1/admin/upgrade")["level"] >= FLOOR for node in cluster.nodes)

        eventually("all nodes have reached the floor", is_raised, PATIENCE)
        for node in cluster.nodes:
            node.lead()
            renew_at_each(cluster.nodes, grants)


@pytest.mark.needs(LAST_RELEASE)
def test_below_the_floor_a_refused_key_apply_keeps_the_old_secret(program, tmp_path):
    options = restore_below_the_floor(tmp_path)
    with Cluster(1, LAST_RELEASE.program, tmp_path / "cluster", speaks_tls=True, options=options) as cluster:
        [node] = cluster.nodes
        node.output(program, "key", "new", "app", "--allow=read:a")
        before = node.ok("/v1/admin/keys")["keys"]
        secret = tmp_path / "secret"
        secret.write_text(f"lsk_{secrets.token_hex(32)}")
        ran = node.run(program, "key", "apply", "app", f"--secret-file={secret}", "--allow=read:b")
        assert ran.returncode == 77, ran
        assert "lockstead upgrade finish" in ran.stderr
        assert node.ok("/v1/admin/keys")["keys"] == before


def restart_as(node: Node, binary: Path) -> None:
    node.shut_down()
    node.binary = binary
    node.start()


def start_rollout(node: Node, binary: Path) -> None:
    """Upgrades a follower, which must then refuse requests and say what to do."""
    restart_as(node, binary)
    eventually("the new node says what to do", lambda: "upgrade finish" in refusal(node, "/readyz"), PATIENCE)
    assert "upgrade finish" in refusal(node, "/v1/locks/get?name=before")


def renew_at_each(nodes: list[Node], grants: list[dict[str, object]]) -> None:
    for node in nodes:
        node.ok("/readyz")
        for grant in grants:
            node.ok("/v1/locks/renew", {"name": grant["name"], "token": grant["token"]})


def refusal(node: Node, path: str) -> str:
    """The body of a 503, or else nothing."""
    try:
        urllib.request.urlopen(node.url + path, timeout=PATIENCE).close()
    except urllib.error.HTTPError as error:
        return error.read().decode() if error.code == 503 else ""
    except OSError:
        pass
    return ""


def restore_below_the_floor(folder: Path) -> list[str]:
    """The options with which a node of the last release creates a cluster at the level of an older backup."""
    with tarfile.open(FILES_BELOW_THE_FLOOR) as files:
        files.extract("backup", folder)
    # This machine's clock may be behind the one that made the backup.
    return [f"--restore={folder / 'backup'}", "--holders-are-dead", "--keys=drop", f"--fence-floor={1 << 52}"]


class Upgrade:
    def __init__(self, old, new, nodes, folder):
        self.old, self.new = old, new
        self.nodes = nodes
        self.folder = folder
        self.pipeline = OldPipeline(nodes, old)

    def run(self):
        first, second, third = self.nodes
        with Load(self.nodes, self.old) as load, self.pipeline:
            load.check()
            fences = self.take_on_terms()
            level, old_level_max = self.level(), first.ok("/v1/admin/upgrade")["level_max"]
            self.restart(load, [first, second], self.new)
            newest = first.ok("/v1/admin/upgrade")["level_max"]
            if newest > old_level_max:
                self.finish_is_refused(third, level)
            for node in first, third:
                self.failure_is_recorded(node)
            self.restart(load, [third], self.new)
            self.restart(load, self.nodes, self.old)
            self.restart(load, self.nodes, self.new)
            require(self.level() == level, "the level rose without `upgrade finish`")
            first.output(self.new, "upgrade", "finish", f"--timeout={PATIENCE}s")
            eventually(f"the level is {newest}", lambda: self.level() == newest, PATIENCE)
            if newest > old_level_max:
                self.old_binary_is_refused()
                self.each_leads(load)
                load.check_chain()
            else:
                self.restart(load, [third], self.old)
                self.restart(load, [third], self.new)
            self.old_command_line_shows(fences)
            first.output(self.old, "status")
            load.stored.check_keys(json.loads(first.output(self.old, "key", "list", "--json")))
            backup = json.loads(first.output(self.old, "backup", "save", self.folder / "backup", "--json"))
            # One job is in `TERMS`, one has missed a period, and two have failed under `exec`.
            require(backup["jobs"] == len(load.stored.jobs) + 4, f"the backup lacks a job's record: {backup}")
            # One sequence number is the pipeline's.
            notes = len(load.stored.pauses), len(load.stored.sequences) + 1
            require((backup["pauses"], backup["sequences"]) == notes, f"the backup lacks notes on locks: {backup}")
            self.old_command_line_takes_a_pause()
            self.pipeline.finish()
            load.until_job_renews()
            for grant in load.kept:
                load.renew(grant)
        return f"level {level} to {newest}, {len(load.fences) - 1} contended grants, {len(load.kept)} locks kept"

    def restart(self, load, nodes, binary):
        for node in nodes:
            node.shut_down()
            if node.id == 1:
                self.purge_logs(load)
            node.binary = binary
            node.start()
            node.ok("/readyz")
            self.each_leads(load)
            load.check_chain()
            self.pipeline.check()

    def purge_logs(self, load):
        """Makes the first node, which is down, need a snapshot that the other version wrote."""
        others = self.nodes[1:]
        needed = max(node.ok("/v1/admin/cluster")["last_log"] for node in others) + 1

        def purged():
            load.until_granted(5)
            return all(node.ok("/v1/admin/snapshot", {})["purged_to"] > needed for node in others)

        eventually("the logs are purged", purged, PATIENCE)

    def each_leads(self, load):
        for node in self.nodes:
            node.lead()
            load.check()

    def level(self):
        return json.loads(self.nodes[0].output(self.new, "upgrade", "status", "--json"))["level"]

    def finish_is_refused(self, old_node, level):
        for leader, asked in product((old_node, self.nodes[0]), repeat=2):
            leader.lead()
            ran = asked.run(self.new, "upgrade", "finish")
            require(ran.returncode != 0 and f"node {old_node.id}" in ran.stderr, f"finish with an old member: {ran}")
        require(self.level() == level, "a refused `upgrade finish` changed the level")

    def take_on_terms(self):
        """Returns the fences of each lock's holders."""
        fences = {}
        for body in TERMS:
            lasting = body | {"ttl_ms": TTL_MS, "request_id": secrets.token_hex(16)}
            grant = self.nodes[0].ok("/v1/locks/acquire", lasting)
            for name in grant.get("names", [grant["name"]]):
                fences.setdefault(name, []).append(grant["fence"])
        return fences

    def old_command_line_shows(self, fences):
        listed = self.nodes[0].output(self.old, "list", "terms/").split("\n\n")
        blocks = {block.splitlines()[0]: block for block in listed}
        for name, expected in fences.items():
            for shown in blocks.get(name, ""), self.nodes[0].output(self.old, "get", name):
                require(all(f"fence {fence}" in shown for fence in expected), f"{name}, {expected}: {shown!r}")

    def old_command_line_takes_a_pause(self):
        """Exit code 75 is the one after which the old `--repeat` goes on."""
        node, job = self.nodes[0], ["paused", "--schedule", "@daily", "--zone", "UTC"]
        node.ok("/v1/jobs/declare", {"name": "paused", "schedule": "@daily"})
        node.output(self.new, "job", "pause", "paused", "--reason", "moving")
        require("paused" in node.output(self.old, "job", "list"), "the old `job list` lacks a declared job")
        codes = [node.run(self.old, "exec", *job, *more, "--", "false").returncode for more in ([], ["--skip-ok"])]
        require(codes == [75, 0], f"the old `exec` ended with {codes} for a paused job")

    def failure_is_recorded(self, node):
        ran = node.run(self.new, "exec", f"failing/{node.id}", "--schedule", "@daily", "--zone", "UTC", "--", "false")
        record = json.loads(node.output(self.new, "job", "show", f"failing/{node.id}", "--json"))
        codes = ran.returncode, record["last_start"].get("exit_code")
        require(codes == (1, 1), f"a failure before the upgrade's end: {ran}, {record}")

    def old_binary_is_refused(self):
        member = self.nodes[2]
        restart_as(member, self.old)
        member.must_exit(2)
        require("newer version" in member.log.read_text().splitlines()[-1], "the old binary gave another reason")
        member.binary = self.new
        member.start()
        member.ok("/readyz")
        newcomer = Node(4, self.old, self.folder, member.certificates)
        newcomer.options += [*OPTIONS, "--join", ",".join(node.address for node in self.nodes)]
        newcomer.start()
        try:
            newcomer.must_exit(13)
        finally:
            newcomer.kill()
        require(len(member.ok("/v1/admin/cluster")["members"]) == len(self.nodes), "the old binary became a member")
