"""JWTs of a real OpenID provider sign in, through a change of its signing key and through its outage."""

import math
from pathlib import Path

import pytest

from tests.support.cluster import is_ready
from tests.support.expect import eventually
from tests.support.jwts import LEEWAY_S, Algorithm, SigningKey
from tests.system.identity.nodes import CATCHING_UP, UNAUTHENTICATED, Caller, keys_age_s, trusting
from tests.system.identity.provider import OIDC_PROVIDER, Provider

pytestmark = pytest.mark.needs(*OIDC_PROVIDER)
ALGORITHMS = "RS256", "ES256"
LOCK = "shop/deploy"


@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_an_access_token_takes_the_locks_of_its_key(tmp_path: Path, algorithm: Algorithm) -> None:
    with Provider(tmp_path / "provider", algorithm, 300) as provider, trusting(tmp_path, provider.issuer) as cluster:
        caller = Caller(cluster.nodes[0], provider.jwt())
        held = caller.ok("acquire", name=LOCK)
        [holder] = cluster.get(LOCK)["holders"]
        assert (holder["fence"], holder["key"]) == (held["fence"], "oidc.shop")
        assert caller.ask("/v1/locks/acquire", {"name": "bank/deploy"}).outcome == (403, "forbidden")


@pytest.mark.full
@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_a_new_signing_key_replaces_the_old_one_without_a_restart(tmp_path: Path, algorithm: Algorithm) -> None:
    with Provider(tmp_path / "provider", algorithm, 300) as provider, trusting(tmp_path, provider.issuer) as cluster:
        old = Caller(cluster.nodes[0], provider.jwt())
        held = old.ok("acquire", name=LOCK, ttl_ms=600_000)

        provider.kill()
        provider.signing_keys = [SigningKey(algorithm)]
        provider.start()

        new = Caller(cluster.nodes[0], provider.jwt())
        assert new.until_signed_in() == "oidc.shop"
        assert new.ok("renew", name=LOCK, token=held["token"])["fence"] == held["fence"]
        assert old.insist("/v1/whoami").outcome == UNAUTHENTICATED


@pytest.mark.full
@pytest.mark.parametrize("algorithm", ALGORITHMS)
def test_an_outage_stops_new_locks_and_ends_no_held_one(tmp_path: Path, algorithm: Algorithm) -> None:
    with (
        Provider(tmp_path / "provider", algorithm, 2) as provider,
        trusting(tmp_path, provider.issuer, size=3) as cluster,
    ):
        jwt = provider.jwt()
        restarted, survivor, _ = cluster.nodes
        holder = Caller(survivor, jwt)
        held = holder.ok("acquire", name=LOCK, ttl_ms=20_000)
        renewal = {"name": LOCK, "token": held["token"]}
        provider.kill()

        def renews_until_expired() -> bool:
            holder.ok("renew", **renewal)
            return holder.whoami().outcome == UNAUTHENTICATED

        eventually("the JWT expires", renews_until_expired, within=2 * LEEWAY_S)
        assert holder.ask("/v1/locks/acquire", {"name": "shop/other"}).outcome == UNAUTHENTICATED
        assert LEEWAY_S <= keys_age_s(survivor, provider.issuer) < math.inf

        restarted.lead()
        restarted.kill()
        cluster.heal()
        assert Caller(restarted, jwt).ask("/v1/locks/renew", renewal).outcome == CATCHING_UP
        assert keys_age_s(restarted, provider.issuer) == math.inf
        assert is_ready(restarted)
        assert holder.ok("renew", **renewal)["fence"] == held["fence"]
        holder.ok("release", **renewal)
        assert cluster.get(LOCK)["fences"] == []

        provider.start()
        # No JWT asks for this load: the node tries again by itself.
        eventually("the node has signing keys", lambda: keys_age_s(restarted, provider.issuer) < math.inf, within=30)
        assert Caller(restarted, provider.jwt()).ok("acquire", name=LOCK)["fence"] > held["fence"]
