"""Nodes that trust issuers, and the programs that call them with a JWT."""

import base64
import http.client
import json
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from ssl import SSLContext, create_default_context
from typing import Any

from tests.support.cluster import Cluster, Node
from tests.support.expect import PATIENCE, Answer, eventually, require
from tests.support.jwts import Issuer
from tests.support.metrics import metrics_of
from tests.support.product import under_test

# A node loads an issuer's signing keys at most once in this time.
LOAD_INTERVAL_S = 10
# Each issuer has a key for this value of its claim. The key may acquire the locks below `shop/`.
PROJECT = "shop"
UNAUTHENTICATED = 401, "unauthenticated"
CATCHING_UP = 503, "catching_up"
OK = 200, None


@contextmanager
def trusting(
    folder: Path,
    *issuers: Issuer,
    size: int = 1,
    options: Sequence[str] = (),
    variables: Mapping[str, object] | None = None,
) -> Iterator[Cluster]:
    """A cluster that lists these issuers, and has the key of `PROJECT` for each."""
    listed = folder / "issuers.toml"
    listed.write_text("\n".join(issuer.entry for issuer in issuers))
    with Cluster(
        size,
        under_test().program,
        folder / "cluster",
        speaks_tls=True,
        speaks_redis=True,
        options=["--issuers-file", str(listed), *options],
        prepare=lambda node: node.variables.update(variables or {}),
    ) as cluster:
        for issuer in issuers:
            add_key(cluster, issuer.key_name(PROJECT))
        yield cluster


def add_key(cluster: Cluster, name: str, allow: str = f"acquire:{PROJECT}/*") -> None:
    """Makes a key that JWTs can stand for."""
    cluster.certificates.new_key(cluster.endpoints, name, allow, "--no-secret")


def keys_age_s(node: Node, issuer: Issuer) -> float:
    return metrics_of(node)[f'lockstead_issuer_keys_age_seconds{{issuer="{issuer.name}"}}']


def without_certificate(node: Node) -> SSLContext:
    """The administrator's certificate would take precedence over a JWT."""
    return create_default_context(cafile=node.certificates.ca)


def command_variables(node: Node, **added: object) -> dict[str, str]:
    """The variables of a command that has only the `added` ones to sign in with."""
    foreign = "LOCKSTEAD_CERT", "ACTIONS_ID_TOKEN_"
    usual = {name: value for name, value in node.environment().items() if not name.startswith(foreign)}
    return {name: str(value) for name, value in (usual | added).items()}


def lockstead(*words: object, variables: Mapping[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    command = [under_test().program, *map(str, words)]
    return subprocess.run(
        command, check=False, env=variables, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE
    )


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def as_part(fields: Mapping[str, object]) -> str:
    """The header or the payload of a JWT."""
    return base64url(json.dumps(fields, separators=(",", ":")).encode())


def parts_in(text: str, *jwts: str) -> list[str]:
    """The headers, payloads and signatures that the text shows. Very short ones could be there by chance."""
    return [part for jwt in jwts for part in jwt.split(".") if len(part) >= 16 and part in text]


@dataclass(frozen=True)
class Response:
    status: int
    text: str

    @property
    def body(self) -> Answer:
        return json.loads(self.text, object_hook=Answer)

    @property
    def outcome(self) -> tuple[int, str | None]:
        """The status, and the code of an error."""
        return self.status, self.body["error"]["code"] if self.status >= 400 else None

    @property
    def message(self) -> str:
        return self.body["error"]["message"]


class Caller:
    """A program that sends one JWT to one node. No response that it gets may quote the JWT."""

    def __init__(self, node: Node, jwt: str) -> None:
        self.node = node
        self.jwt = jwt
        self.authorization = f"Bearer {jwt}"

    @contextmanager
    def open(self, path: str, body: object = None, method: str | None = None) -> Iterator[http.client.HTTPResponse]:
        """A string is sent as it is, and another body as JSON. By default, a request without a body is a GET."""
        text = body if body is None or isinstance(body, str) else json.dumps(body)
        headers = {"authorization": self.authorization, "content-type": "application/json"}
        tls = without_certificate(self.node)
        with closing(http.client.HTTPSConnection(self.node.address, timeout=PATIENCE, context=tls)) as connection:
            connection.request(method or ("GET" if body is None else "POST"), path, text, headers)
            yield connection.getresponse()

    def ask(self, path: str, body: object = None, method: str | None = None) -> Response:
        """The response to one request. A stream of events need not end, so it is not read."""
        with self.open(path, body, method) as response:
            is_stream = response.getheader("content-type") == "text/event-stream"
            text = "" if is_stream else response.read().decode(errors="replace")
        require(not parts_in(f"{response.headers}{text}", self.jwt), f"the response quotes the JWT: {text}")
        return Response(response.status, text)

    def insist(self, path: str, body: object = None, method: str | None = None) -> Response:
        """Repeats the request after a 503, as clients do."""

        def decided() -> Response | None:
            response = self.ask(path, body, method)
            return None if response.status == 503 else response

        return eventually(f"node {self.node.id} answers {path} with another status than 503", decided, PATIENCE)

    def ok(self, call: str, **body: Any) -> Answer:
        """Insists on a call of `/v1/locks`, which must succeed."""
        response = self.insist(f"/v1/locks/{call}", body)
        require(response.status == 200, f"{call} {body}: {response}")
        return response.body

    def whoami(self) -> Response:
        return self.ask("/v1/whoami")

    def until_signed_in(self) -> str:
        """Waits until the node has loaded the JWT's signing key. Returns the name of the key that it stands for."""
        eventually("the JWT signs in", lambda: self.whoami().status == 200, within=3 * LOAD_INTERVAL_S)
        return self.whoami().body["key"]

    def until_expired(self, within: float = PATIENCE) -> None:
        eventually("the JWT expires", lambda: self.whoami().outcome == UNAUTHENTICATED, within)
