"""The command line gets its JWTs from an imitation of GitHub's token endpoint."""

import copy
import json
import secrets
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.cluster import Cluster, Node, Waiter
from tests.support.expect import PATIENCE, eventually
from tests.support.jwts import LEEWAY_S, Issuer, SigningKey
from tests.support.metrics import metrics_of
from tests.system.identity.nodes import PROJECT, Caller, add_key, command_variables, lockstead, parts_in, trusting
from tests.system.identity.servers import Exchange, Route, Server, replying

# It has characters that a query must escape.
AUDIENCE = "https://locks.example.com/?team=a+b&site=#1"
URL, BEARER = "ACTIONS_ID_TOKEN_REQUEST_URL", "ACTIONS_ID_TOKEN_REQUEST_TOKEN"
FETCH_INTERVAL_S = 60
# A poll that began in time outlasts its JWT by up to this long.
POLL_S = 5


class GitHub:
    """The endpoint of one job. Nodes accept its JWTs for `lifetime_s`, and `given` lists them."""

    def __init__(self, server: Server, issuer: Issuer, cluster: Cluster) -> None:
        self.server = server
        self.issuer = issuer
        self.repository = PROJECT
        self.lifetime_s = 300
        self.given: list[str] = []
        # Further claims of the next JWTs.
        self.claims: dict[str, object] = {}
        self.bearer = issuer.jwt("runner", aud="github")
        job = {URL: f"{server.url}/token?api-version=2.0", BEARER: self.bearer, "SSL_CERT_FILE": server.ca}
        self.variables = command_variables(cluster.nodes[0], LOCKSTEAD_GITHUB_AUDIENCE=AUDIENCE, **job)
        server.routes["/token"] = self._give_jwt

    def run(self, *words: object) -> subprocess.CompletedProcess[str]:
        """Runs a command of the job. Whatever happens, the command must print no JWT."""
        ran = lockstead(*words, variables=self.variables)
        assert parts_in(ran.stdout + ran.stderr, self.bearer, *self.given) == []
        return ran

    def _give_jwt(self, exchange: Exchange) -> None:
        scheme, _, bearer = exchange.headers.get("authorization", "").partition(" ")
        query = exchange.seen.query
        if (scheme.lower(), bearer) != ("bearer", self.bearer) or query.get("api-version") != ["2.0"]:
            exchange.reply("", 401)
            return
        [audience] = query["audience"]
        claims = {"aud": audience, "jti": secrets.token_hex(8), "iat": int(time.time())} | self.claims
        jwt = self.issuer.jwt(self.repository, self.lifetime_s - LEEWAY_S, **claims)
        self.given.append(jwt)
        exchange.reply(json.dumps({"count": len(jwt), "value": jwt}), content_type="application/json")


@pytest.fixture(scope="module")
def issuer(tmp_path_factory: pytest.TempPathFactory) -> Issuer:
    return Issuer(tmp_path_factory.mktemp("issuer"), "github", audience=AUDIENCE, claim="repository_id")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory, issuer: Issuer) -> Iterator[Cluster]:
    with trusting(tmp_path_factory.mktemp("github"), issuer) as started:
        yield started


@pytest.fixture
def github(tmp_path: Path, issuer: Issuer, cluster: Cluster) -> Iterator[GitHub]:
    with Server(tmp_path / "server") as server:
        yield GitHub(server, issuer, cluster)


@pytest.fixture
def lock() -> str:
    return f"shop/{secrets.token_hex(4)}"


@contextmanager
def running_job(program: Path, github: GitHub, *options: str) -> Iterator[subprocess.Popen[str]]:
    """`exec` with a job that prints its fencing token, and then succeeds when its stdin ends."""
    command = [program, "exec", *options, "--", "sh", "-c", 'echo "$LOCKSTEAD_FENCE"; cat']
    pipe = subprocess.PIPE
    with subprocess.Popen(command, env=github.variables, stdin=pipe, stdout=pipe, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def history(cluster: Cluster, lock: str) -> list[tuple[str, str]]:
    return [(past["key"], past["why"]) for past in cluster.ask(f"/v1/locks/history?name={lock}")["holds"]]


def test_acquire_signs_in_with_one_fetch(cluster: Cluster, github: GitHub, lock: str) -> None:
    ran = github.run("acquire", lock)
    assert ran.returncode == 0, ran.stderr
    assert [holder["key"] for holder in cluster.get(lock)["holders"]] == ["github.shop"]
    assert [request.query["audience"] for request in github.server.requests] == [[AUDIENCE]]


def test_exec_signs_in_and_gives_its_job_no_jwt(cluster: Cluster, github: GitHub, lock: str) -> None:
    ran = github.run("exec", lock, "--", "env", "-u", BEARER)
    assert (ran.returncode, ran.stderr) == (0, "")
    assert "LOCKSTEAD_FENCE=" in ran.stdout
    assert history(cluster, lock) == [("github.shop", "released")]
    assert len(github.given) == 1


def test_the_commands_of_a_pipeline_share_a_hold_with_different_jwts(
    cluster: Cluster, github: GitHub, lock: str
) -> None:
    for verb, *rest in ["acquire"], ["exec", "--", "true"], ["release"]:
        ran = github.run(verb, lock, "--owner", "run-7", *rest)
        assert ran.returncode == 0, ran.stderr
    assert history(cluster, lock) == [("github.shop", "released")]
    assert len(set(github.given)) == 3


@pytest.mark.parametrize("variable", ["LOCKSTEAD_KEY", "LOCKSTEAD_KEY_FILE", "LOCKSTEAD_CERT"])
def test_a_key_wins_over_the_audience(
    tmp_path: Path, cluster: Cluster, github: GitHub, lock: str, variable: str
) -> None:
    secret = cluster.certificates.new_key(cluster.endpoints, variable.lower(), "acquire:*")
    (tmp_path / "key").write_text(secret)
    values = {"LOCKSTEAD_KEY_FILE": tmp_path / "key", "LOCKSTEAD_CERT": cluster.certificates.admin}
    github.variables[variable] = str(values.get(variable, secret))
    ran = github.run("exec", lock, "--", "true")
    assert ran.returncode == 0, ran.stderr
    [(key, _)] = history(cluster, lock)
    assert key != "github.shop"
    assert github.server.connection_count == 0


def test_an_empty_key_does_not_win(cluster: Cluster, github: GitHub, lock: str) -> None:
    """GitHub turns a secret that was deleted into an empty variable."""
    github.variables["LOCKSTEAD_KEY"] = ""
    ran = github.run("exec", lock, "--", "true")
    assert ran.returncode == 0, ran.stderr
    assert history(cluster, lock) == [("github.shop", "released")]


def test_a_file_lock_needs_no_jwt(tmp_path: Path, github: GitHub) -> None:
    ran = github.run("exec", "--file", tmp_path / "build.lock", "--", "true")
    assert ran.returncode == 0, ran.stderr
    assert github.server.connection_count == 0


@pytest.mark.parametrize("variable", [URL, BEARER])
@pytest.mark.parametrize("command", [["acquire"], ["exec", "--", "echo", "started"]], ids=["acquire", "exec"])
def test_a_missing_variable_points_to_the_permission(
    github: GitHub, lock: str, command: list[str], variable: str
) -> None:
    del github.variables[variable]
    ran = github.run(command[0], lock, *command[1:])
    assert (ran.returncode, ran.stdout) == (2, "")
    assert variable in ran.stderr
    assert "id-token: write" in ran.stderr


def test_the_bearer_is_never_sent_without_tls(github: GitHub, lock: str) -> None:
    github.variables[URL] = github.variables[URL].replace("https://", "http://")
    ran = github.run("acquire", lock, "--timeout=200ms")
    assert ran.returncode in (2, 69)
    assert "http" in ran.stderr
    assert github.server.connection_count == 0


def echo_bearer(exchange: Exchange) -> None:
    exchange.reply(f"bad credentials: {exchange.headers['authorization']}", 403)


# Each has a word that the message must contain.
FAILURES: dict[str, tuple[Route, str]] = {
    "a refusal": (echo_bearer, "403"),
    "an error": (replying("", 500), "500"),
    "a redirect": (replying("", 302, location="/moved"), "302"),
    "no JSON": (replying("<html>"), "JWT"),
    "no value": (replying('{"count": 0}'), "JWT"),
    "a value that is no JWT": (replying('{"value": "a\\nb"}'), "JWT"),
}


def assert_fails_clearly(github: GitHub, lock: str, cause: str) -> None:
    ran = github.run("exec", lock, "--timeout=200ms", "--", "echo", "started")
    assert ran.returncode in (69, 77), ran.stderr
    assert ran.stdout == ""
    assert "GitHub" in ran.stderr
    assert cause in ran.stderr


@pytest.mark.parametrize("case", FAILURES)
def test_a_failing_endpoint_gives_a_clear_error(github: GitHub, lock: str, case: str) -> None:
    github.server.routes["/token"], cause = FAILURES[case]
    assert_fails_clearly(github, lock, cause)
    assert [request.path for request in github.server.requests] == ["/token"]


def test_a_failed_first_fetch_is_tried_again(github: GitHub, lock: str) -> None:
    routes = iter([replying("", 503), github.server.routes["/token"]])
    github.server.routes["/token"] = lambda exchange: next(routes)(exchange)
    ran = github.run("acquire", lock)
    assert (ran.returncode, len(github.server.requests)) == (0, 2), ran.stderr


def test_a_dead_endpoint_gives_a_clear_error(github: GitHub, lock: str) -> None:
    github.server.end()
    assert_fails_clearly(github, lock, "refused")


def test_an_untrusted_endpoint_gets_no_request(cluster: Cluster, github: GitHub, lock: str) -> None:
    github.variables["SSL_CERT_FILE"] = str(cluster.certificates.ca)
    assert_fails_clearly(github, lock, "certificate")
    assert github.server.requests == []


@pytest.mark.parametrize("command", [["acquire"], ["exec", "--", "true"]], ids=["acquire", "exec"])
def test_a_401_causes_no_further_fetch_and_no_loop(
    cluster: Cluster, github: GitHub, lock: str, command: list[str]
) -> None:
    def refusals() -> float:
        return sum(count for series, count in metrics_of(cluster.nodes[0]).items() if '="401"' in series)

    github.repository = "stranger"
    before = refusals()
    ran = github.run(command[0], lock, "--wait=forever", *command[1:])
    assert ran.returncode == 77
    assert "github.stranger" in ran.stderr
    assert len(github.server.requests) == 1
    assert 1 <= refusals() - before <= 3


@pytest.mark.parametrize("is_step", [False, pytest.param(True, marks=pytest.mark.full)], ids=["lock", "step"])
def test_exec_keeps_its_lock_with_an_expired_jwt_and_a_dead_endpoint(
    program: Path, cluster: Cluster, github: GitHub, lock: str, is_step: bool
) -> None:
    owner = ["--owner=run-7"] if is_step else []
    if is_step:
        assert github.run("acquire", lock, *owner, "--ttl=10m").returncode == 0
    github.lifetime_s = 7
    with running_job(program, github, lock, *owner, "--ttl=6s") as job:
        fence = int(job.stdout.readline())
        github.server.end()
        Caller(cluster.nodes[0], github.given[-1]).until_expired()
        until_renewed(cluster, lock)
        assert cluster.get(lock)["fences"] == [fence]
        job.stdin.close()
        assert job.wait(PATIENCE) == 0
    if is_step:
        look = Caller(cluster.nodes[0], github.issuer.jwt(PROJECT)).ok("step", name=lock, owner="run-7")
        assert look["steps"] == 0
    else:
        assert history(cluster, lock) == [("github.shop", "released")]


def until_renewed(cluster: Cluster, lock: str) -> None:
    left_ms = [cluster.get(lock)["holders"][0]["expires_in_ms"]]

    def has_more_time() -> bool:
        left_ms.extend(holder["expires_in_ms"] for holder in cluster.get(lock)["holders"])
        return left_ms[-1] > left_ms[-2]

    eventually(f"{lock} is renewed", has_more_time)


@pytest.mark.full
@pytest.mark.parametrize("trouble", ["a failed fetch", "a refused JWT", "an unknown signing key"])
def test_exec_keeps_its_last_jwt(program: Path, cluster: Cluster, github: GitHub, lock: str, trouble: str) -> None:
    github.lifetime_s = 10
    with running_job(program, github, lock, "--ttl=6s") as job:
        fence = int(job.stdout.readline())
        if trouble == "a failed fetch":
            github.server.routes["/token"] = replying("", 500)
        elif trouble == "a refused JWT":
            github.claims["aud"] = "another"
        else:
            github.issuer = copy.copy(github.issuer)
            github.issuer.key = SigningKey()
        eventually("a second fetch", lambda: len(github.server.requests) > 1, within=2 * FETCH_INTERVAL_S)
        until_renewed(cluster, lock)
        until_renewed(cluster, lock)
        assert cluster.get(lock)["fences"] == [fence]
        job.stdin.close()
        assert job.wait(PATIENCE) == 0
    assert history(cluster, lock) == [("github.shop", "released")]


@pytest.mark.full
def test_exec_waits_through_three_jwts_and_keeps_its_place(
    program: Path, cluster: Cluster, github: GitHub, lock: str
) -> None:
    github.lifetime_s = FETCH_INTERVAL_S + 15
    held = cluster.hold(lock)
    with running_job(program, github, lock, "--wait=forever") as job:
        cluster.until_place_is_safe(lock, 1)
        later = Waiter(cluster, lock, releases=True)
        eventually("the third JWT", lambda: len(github.given) == 3, within=3 * FETCH_INTERVAL_S)
        Caller(cluster.nodes[0], github.given[1]).until_expired()
        cluster.until_waiting(lock, 2)
        cluster.release(held)
        fence = int(job.stdout.readline())
        job.stdin.close()
        assert job.wait(PATIENCE) == 0
    assert held["fence"] < fence < later.grant()["fence"]
    assert len(github.server.requests) == 3


@pytest.mark.full
def test_an_outdated_node_and_a_silent_one_keep_no_waiter_from_its_next_jwt(
    program: Path, tmp_path: Path, issuer: Issuer, lock: str
) -> None:
    outdated = Issuer(tmp_path, issuer.name, audience="the earlier one")

    def prepare(node: Node) -> None:
        node.options += (outdated if node.id == 2 else issuer).options

    with (
        Cluster(3, program, tmp_path / "cluster", speaks_tls=True, prepare=prepare) as cluster,
        Server(tmp_path / "server") as server,
    ):
        add_key(cluster, issuer.key_name(PROJECT))
        cluster.nodes[0].lead()
        cluster.nodes[2].stop()
        github = GitHub(server, issuer, cluster)
        github.variables["LOCKSTEAD_ENDPOINTS"] = cluster.endpoints
        github.lifetime_s = FETCH_INTERVAL_S + 15
        held = cluster.hold(lock)
        with running_job(program, github, lock, "--wait=forever") as job:
            cluster.until_waiting(lock, 1)
            Caller(cluster.nodes[0], github.given[0]).until_expired(within=2 * FETCH_INTERVAL_S)
            with pytest.raises(subprocess.TimeoutExpired):
                job.wait(2 * POLL_S)
            cluster.release(held)
            assert int(job.stdout.readline()) > held["fence"]
            job.stdin.close()
            assert job.wait(PATIENCE) == 0
