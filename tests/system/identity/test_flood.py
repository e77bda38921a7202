"""A flood of bad JWTs is passed on neither to the issuer nor to the holders."""

import http.client
import secrets
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing
from itertools import pairwise
from pathlib import Path

import pytest

from tests.support.cluster import Node
from tests.support.expect import PATIENCE
from tests.support.jwts import Issuer
from tests.system.identity.nodes import (
    LOAD_INTERVAL_S,
    PROJECT,
    Caller,
    as_part,
    base64url,
    trusting,
    without_certificate,
)
from tests.system.identity.servers import Server, replying

CONNECTIONS = 10
BURSTS_PER_S = 10
# With these three numbers, the flood has 1,000 JWTs a second.
JWTS_PER_BURST = 10
TTL_MS = 8_000
RENEWAL_INTERVAL_S = 0.2


def bad_jwts(valid: str) -> list[str]:
    """Half have an unknown `kid`, and half a wrong signature. No two are alike, so that no cache helps the node."""
    header, payload, signature = valid.split(".")
    jwts = []
    for _ in range(JWTS_PER_BURST // 2):
        jwts.append(f"{as_part({'alg': 'RS256', 'kid': secrets.token_hex(8)})}.{payload}.{signature}")
        # A number above the modulus would be refused without the costly arithmetic.
        jwts.append(f"{header}.{payload}.{base64url(b'\1' + secrets.token_bytes(255))}")
    return jwts


def flood(node: Node, valid: str, seconds: int) -> Counter[int]:
    """Sends bursts over one connection, and counts the statuses. It catches up after a delay, and reconnects after a 503."""
    statuses: Counter[int] = Counter()
    tls = without_certificate(node)
    with closing(http.client.HTTPSConnection(node.address, timeout=PATIENCE, context=tls)) as connection:
        began_at = time.monotonic()
        for burst in range(seconds * BURSTS_PER_S):
            time.sleep(max(0, began_at + burst / BURSTS_PER_S - time.monotonic()))
            for jwt in bad_jwts(valid):
                connection.request("GET", "/v1/locks/get?name=shop/a", headers={"authorization": f"Bearer {jwt}"})
                response = connection.getresponse()
                response.read()
                statuses[response.status] += 1
    return statuses


@pytest.mark.parametrize(
    ("seconds", "issuer_status"),
    [(4, 200), pytest.param(25, 200, marks=pytest.mark.full), pytest.param(25, 500, marks=pytest.mark.full)],
)
def test_a_flood_causes_few_fetches_and_costs_no_lock(tmp_path: Path, seconds: int, issuer_status: int) -> None:
    with Server(tmp_path / "server") as server:
        issuer = Issuer(tmp_path, jwks=f"{server.url}/jwks", ca_file=server.ca)
        server.routes["/jwks"] = replying(issuer.jwks_file.read_text())
        with trusting(tmp_path, issuer) as cluster, ThreadPoolExecutor(CONNECTIONS) as pool:
            [node] = cluster.nodes
            known = issuer.jwt(PROJECT)
            jwt_of_holder = {
                "shop/known": lambda: known,
                "shop/new": lambda: issuer.jwt(PROJECT, jti=secrets.token_hex(8)),
                "shop/new-and-expired": lambda: issuer.jwt(PROJECT, -3_600, jti=secrets.token_hex(8)),
            }
            holds = [Caller(node, known).ok("acquire", name=name, ttl_ms=TTL_MS) for name in jwt_of_holder]
            server.routes["/jwks"] = replying(issuer.jwks_file.read_text(), issuer_status)

            floods = [pool.submit(flood, node, known, seconds) for _ in range(CONNECTIONS)]
            is_flooded = True
            while is_flooded:
                is_flooded = bool(wait(floods, RENEWAL_INTERVAL_S).not_done)
                for held in holds:
                    Caller(node, jwt_of_holder[held["name"]]()).ok("renew", name=held["name"], token=held["token"])

    statuses = sum((each.result() for each in floods), Counter())
    assert statuses[401] + statuses[503] == 1_000 * seconds, statuses
    fetched_at = [request.arrived_at for request in server.requests]
    assert len(fetched_at) > seconds // LOAD_INTERVAL_S
    # The way to the server takes longer for some fetches than for others.
    assert all(later - earlier > LOAD_INTERVAL_S - 1 for earlier, later in pairwise(fetched_at)), fetched_at
