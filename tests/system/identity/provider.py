"""A real OpenID provider on loopback: npm's `oidc-provider`, as provider.mjs sets it up."""

import base64
import http.client
import json
import secrets
import ssl
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Self

from tests.support.cluster import Certificates
from tests.support.expect import PATIENCE, eventually, require
from tests.support.jwts import Algorithm, Issuer, SigningKey
from tests.support.ports import LOOPBACK, free_port
from tests.support.product import under_test
from tests.support.tools import NODE, PYJWT, Npm
from tests.system.identity.nodes import PROJECT

OIDC_PROVIDER = NODE, Npm("oidc-provider@9.17.0")


class Provider:
    """Its one client is `PROJECT`. A test may change its `signing_keys` while it is down. The first of them signs."""

    def __init__(self, folder: Path, algorithm: Algorithm, lifetime_s: int) -> None:
        self.folder = folder
        self.lifetime_s = lifetime_s
        self.address = f"{LOOPBACK}:{free_port()}"
        self.url = f"https://{self.address}"
        self.certificates = Certificates(under_test().program, folder)
        self.client_secret = secrets.token_hex(16)
        self.signing_keys = [SigningKey(algorithm)]
        settings = {"iss": self.url, "jwks": f"{self.url}/jwks", "ca_file": self.certificates.ca, "claim": "client_id"}
        # Only its entry for the issuers file is used. The provider signs by itself.
        self.issuer = Issuer(folder, "oidc", **settings)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def start(self) -> None:
        settings = {
            "url": self.url,
            "certificate": str(self.certificates.of_nodes / "node.pem"),
            "audience": self.issuer.settings["audience"],
            "client_id": PROJECT,
            "client_secret": self.client_secret,
            "lifetime_s": self.lifetime_s,
            "signing_keys": [private_jwk(key) for key in self.signing_keys],
        }
        file = self.folder / "settings.json"
        file.write_text(json.dumps(settings))
        self.process = subprocess.Popen(["node", Path(__file__).with_suffix(".mjs"), file], stdin=subprocess.DEVNULL)
        try:
            eventually("the provider gives a JWT", self._is_up, PATIENCE)
        except BaseException:
            self.kill()
            raise

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def jwt(self) -> str:
        """A new access token, by the grant for client credentials."""
        credentials = base64.b64encode(f"{PROJECT}:{self.client_secret}".encode()).decode()
        headers = {"authorization": f"Basic {credentials}", "content-type": "application/x-www-form-urlencoded"}
        tls = ssl.create_default_context(cafile=self.certificates.ca)
        with closing(http.client.HTTPSConnection(self.address, timeout=PATIENCE, context=tls)) as connection:
            connection.request("POST", "/token", "grant_type=client_credentials", headers)
            response = connection.getresponse()
            text = response.read().decode()
        require(response.status == 200, f"the provider answered {response.status}: {text}")
        return json.loads(text)["access_token"]

    def _is_up(self) -> bool:
        require(self.process.poll() is None, f"the provider has exited with {self.process.returncode}")
        try:
            self.jwt()
        except ConnectionRefusedError:
            return False
        return True


def private_jwk(key: SigningKey) -> dict[str, object]:
    private = PYJWT.module("jwt").get_algorithm_by_name(key.algorithm).to_jwk(key.private, as_dict=True)
    private.pop("key_ops", None)
    return private | key.jwk
