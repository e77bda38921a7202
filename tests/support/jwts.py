"""JWTs for tests: signing keys, and an issuer that nodes can be told to trust.

issuer = Issuer(tmp_path / "issuer")
with Cluster(3, program, tmp_path / "cluster", speaks_tls=True, options=issuer.options) as cluster:
    cluster.certificates.new_key(cluster.endpoints, issuer.key_name("shop"), "acquire:*", "--no-secret")
    jwt = issuer.jwt("shop")
"""

import json
import secrets
import ssl
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, Literal

from tests.support.cluster import Certificates, Cluster, Node
from tests.support.ports import LOOPBACK, free_port
from tests.support.tools import PYJWT

type Algorithm = Literal["RS256", "ES256"]

# A node accepts a JWT for this long after its `exp`.
LEEWAY_S = 60


class SigningKey:
    """A new key pair. `jwk` is its public half."""

    def __init__(self, algorithm: Algorithm = "RS256", kid: str | None = None) -> None:
        self.algorithm = algorithm
        self.kid = kid or secrets.token_hex(8)
        if algorithm == "RS256":
            rsa = PYJWT.module("cryptography.hazmat.primitives.asymmetric.rsa")
            self.private = rsa.generate_private_key(public_exponent=65_537, key_size=2_048)
        else:
            ec = PYJWT.module("cryptography.hazmat.primitives.asymmetric.ec")
            self.private = ec.generate_private_key(ec.SECP256R1())
        public = PYJWT.module("jwt").get_algorithm_by_name(algorithm).to_jwk(self.private.public_key(), as_dict=True)
        public.pop("key_ops", None)
        self.jwk: dict[str, Any] = public | {"kid": self.kid, "alg": algorithm, "use": "sig"}

    def sign(self, claims: Mapping[str, object], **header: object) -> str:
        """A JWT with exactly these claims, even if they make no sense."""
        payload = json.dumps(claims, separators=(",", ":")).encode()
        jwt = PYJWT.module("jwt")
        key = jwt.Key.load(self.private, self.algorithm)
        return jwt.PyJWS().encode(payload, key, self.algorithm, {"kid": self.kid} | header)


def key_set(*keys: SigningKey) -> str:
    """The text of a `jwks` file."""
    return json.dumps({"keys": [key.jwk for key in keys]})


class Issuer:
    """An issuer whose files are in a folder: `jwks_file`, and `issuers_file`, which lists only this issuer.

    The `settings` replace or add to those of its entry, such as `jwks="https://…"` or `require={"ref": "main"}`.
    """

    def __init__(self, folder: Path, name: str = "test", algorithm: Algorithm = "RS256", **settings: Any) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.name = name
        self.key = SigningKey(algorithm)
        self.jwks_file = folder / f"{name}-jwks.json"
        self.issuers_file = folder / f"{name}-issuers.toml"
        self.settings: dict[str, Any] = {
            "name": name,
            "iss": f"https://{name}.example.com",
            "audience": "locks.example.com",
            "jwks": self.jwks_file,
            "claim": "sub",
        } | settings
        self.jwks_file.write_text(key_set(self.key))
        self.issuers_file.write_text(self.entry)

    @property
    def entry(self) -> str:
        """Its part of an issuers file. Join several to list several issuers."""
        return "[[issuer]]\n" + "".join(f"{name} = {as_toml(value)}\n" for name, value in self.settings.items())

    @property
    def options(self) -> list[str]:
        """The options of `serve` that make a node trust it."""
        return ["--issuers-file", str(self.issuers_file)]

    def key_name(self, value: str) -> str:
        """The API key that `jwt(value)` stands for."""
        return f"{self.name}.{value}"

    def jwt(self, value: str, expires_in_s: int = 3_600, **claims: object) -> str:
        """A JWT whose deciding claim has this value. Nodes accept it for `expires_in_s + LEEWAY_S` seconds.

        The `claims` replace or add to the usual ones, such as `aud="another"`. None leaves one out.
        """
        usual = {
            "iss": self.settings["iss"],
            "aud": self.settings["audience"],
            "exp": int(time.time()) + expires_in_s,
            "sub": value,
            self.settings["claim"]: value,
        }
        return self.key.sign({name: each for name, each in (usual | claims).items() if each is not None})


class JwksServer(ThreadingHTTPServer):
    """Serves a `jwks` file over https, with the certificate of a node."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.server.file.read_bytes()
            self.send_response(200)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    def __init__(self, file: Path, port: int, certificates: Certificates) -> None:
        super().__init__((LOOPBACK, port), self.Handler)
        self.file = file
        context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        context.load_cert_chain(certificates.of_nodes / "node.pem")
        self.socket = context.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()


class TrustingCluster(Cluster):
    """A cluster with TLS that trusts `issuer`, and fetches its signing key from `jwks_server`."""

    def __init__(
        self,
        size: int,
        binary: Path,
        folder: Path,
        options: Sequence[str] = (),
        prepare: Callable[[Node], None] | None = None,
    ) -> None:
        of_issuer = folder.with_name(f"{folder.name}-issuer")
        certificates = Certificates(binary, of_issuer)
        port = free_port()
        self.issuer = Issuer(of_issuer, jwks=f"https://{LOOPBACK}:{port}/jwks", ca_file=certificates.ca)
        self.jwks_server = JwksServer(self.issuer.jwks_file, port, certificates)
        options = [*options, *self.issuer.options]
        super().__init__(size, binary, folder, speaks_tls=True, options=options, prepare=prepare)

    def end(self) -> None:
        super().end()
        self.jwks_server.close()


def as_toml(value: object) -> str:
    """A dictionary as an inline table, and anything else as a string."""
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{as_toml(name)} = {as_toml(each)}" for name, each in value.items()) + " }"
    return json.dumps(str(value), ensure_ascii=False)
