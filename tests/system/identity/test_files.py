"""A bad issuers file stops a node at its start, and a good one works however an editor has saved it."""

import codecs
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.cluster import Certificates, Cluster
from tests.support.jwts import Issuer
from tests.support.ports import LOOPBACK, free_port
from tests.system.identity.nodes import PROJECT, Caller, add_key, lockstead, parts_in

ENTRY = """\
[[issuer]]
name = "ci"
iss = "https://ci.example.com"
audience = "locks.example.com"
jwks = "ci-jwks.json"
claim = "project_id"
"""
# Nothing listens there. A node that starts by mistake fetches from no other host.
URL = f"https://{LOOPBACK}:1/jwks"
FETCHING = ENTRY.replace("ci-jwks.json", URL)


def without(field: str) -> str:
    return "".join(line for line in ENTRY.splitlines(keepends=True) if not line.startswith(f"{field} ="))


def having(field: str, value: str) -> str:
    return f"{without(field)}{field} = {value}\n"


def two_entries(first: str, second: str) -> str:
    """`ci` and `west`, which differ only in their names and in these added lines."""
    return f"{ENTRY}{first}\n{having('name', '"west"')}{second}\n"


def on_gitlab(claim: str) -> str:
    return re.sub("iss = .*", 'iss = "https://gitlab.com"', having("claim", f'"{claim}"'))


MAIN, PUSH_TO_MAIN = 'require = { ref = "main" }', 'require = { ref = "main", event_name = "push" }'
PROPERTY = having("claim", '"repo_property_team_id"')
# Each has a word that the message must contain, besides the file's name.
BAD: dict[str, tuple[str | bytes, str]] = {
    **{f"no {field}": (without(field), field) for field in ("name", "iss", "audience", "jwks", "claim")},
    **{f"an empty {field}": (having(field, '""'), field) for field in ("name", "iss", "audience", "jwks", "claim")},
    "an empty file": ("", "[[issuer]]"),
    "no TOML": (ENTRY + "require: yes\n", "line 7"),
    "typographic quotes": (having("claim", "“sub”"), "line 6"),
    "UTF-16 without a byte order mark": (ENTRY.encode("utf-16-le"), "UTF-8"),
    "single brackets": (ENTRY.replace("[[issuer]]", "[issuer]"), "[[issuer]]"),
    "a misspelt table": (ENTRY.replace("[[issuer]]", "[[issuers]]"), "issuers"),
    "a misspelt field": (ENTRY + 'requires = { ref = "main" }\n', "requires"),
    "a field twice": (ENTRY + 'claim = "sub"\n', "line 7"),
    "a name twice": (ENTRY + ENTRY.replace("ci.example", "cd.example"), "name"),
    "a name with a dot": (having("name", '"ci.prod"'), "ci.prod"),
    "a name in upper case": (having("name", '"GitLab"'), "GitLab"),
    "a name that leaves no room for a value": (having("name", f'"{"x" * 63}"'), "name"),
    "a list of audiences": (having("audience", '["a", "b"]'), "line 6"),
    "a claim that strangers choose": (having("claim", '"ref"'), "claim"),
    "another pointer": (having("claim", '"/kubernetes.io/pod/name"'), "claim"),
    "a custom property": (PROPERTY, "repository_owner_id"),
    "a custom property as a pointer": (having("claim", '"/repo_property_team_id"'), "repository_owner_id"),
    "an owner's name, which can be given away": (PROPERTY + 'require = { repository_owner = "a" }', "owner_id"),
    "the user on GitHub": (having("claim", '"actor_id"') + MAIN, "repository_owner_id"),
    "the user on GitLab": (on_gitlab("user_id"), "namespace_id"),
    "a shared runner": (on_gitlab("runner_id"), "namespace_id"),
    "two clusters with one iss": (two_entries("", ""), "own audience"),
    "the wider entry first": (two_entries(MAIN, PUSH_TO_MAIN), '"west": it would never be used'),
    "the same claim as a pointer": (two_entries(MAIN, 'require = { "/ref" = "main" }'), 'earlier entry "ci"'),
    "a required boolean": (ENTRY + "require = { ref_protected = true }\n", "string"),
    "plain HTTP": (FETCHING.replace(URL, URL.replace("https", "http")), "https"),
    "a URL without a host": (having("jwks", '"https://"'), "jwks"),
    "a missing jwks file": (having("jwks", '"absent.json"'), "absent.json"),
    "a jwks file that is no key set": (having("jwks", '"text"'), "jwks"),
    "a missing ca_file": (FETCHING + 'ca_file = "absent.pem"\n', "absent.pem"),
    "a ca_file without a certificate": (FETCHING + 'ca_file = "text"\n', "ca_file"),
    "a missing token_file": (FETCHING + 'token_file = "absent.token"\n', "absent.token"),
}
GOOD = {
    "a jwks file": ENTRY,
    "an issuer that is down": FETCHING,
    "a custom property of one owner": PROPERTY + 'require = { repository_owner_id = "65" }',
    "a user of one group": on_gitlab("user_id") + 'require = { namespace_id = "65" }',
    "a user of another issuer": having("claim", '"user_id"'),
    "two clusters with their own audiences": ENTRY + having("audience", '"west"').replace('"ci"', '"west"'),
    "the narrower entry first": two_entries(PUSH_TO_MAIN, MAIN),
    "two branches": two_entries(MAIN, MAIN.replace("main", "next")),
}
SAVED: dict[str, Callable[[str], bytes]] = {
    "with a byte-order mark and CRLF": lambda text: codecs.BOM_UTF8 + text.replace("\n", "\r\n").encode(),
    "without a last newline": lambda text: text.rstrip().encode(),
    "indented, with blank lines": lambda text: "".join(f"\t{line}  \n\n" for line in text.splitlines()).encode(),
}


@pytest.fixture(scope="module")
def certificates(program: Path, tmp_path_factory: pytest.TempPathFactory) -> Certificates:
    return Certificates(program, tmp_path_factory.mktemp("files") / "certificates")


@pytest.fixture
def issuer(tmp_path: Path) -> Issuer:
    """That of `ENTRY`."""
    return Issuer(tmp_path, "ci", "ES256", claim="project_id")


def serve(folder: Path, *options: object) -> subprocess.CompletedProcess[str]:
    addresses = "--listen", f"{LOOPBACK}:{free_port()}", "--peer-listen", f"{LOOPBACK}:{free_port()}"
    return lockstead("serve", "--bootstrap", "--node-id=1", "--data-dir", folder / "data", *addresses, *options)


@pytest.mark.parametrize("case", BAD)
def test_a_bad_file_is_exit_2_with_the_cause(
    tmp_path: Path, certificates: Certificates, issuer: Issuer, case: str
) -> None:
    content, cause = BAD[case]
    issuer.issuers_file.write_bytes(content if isinstance(content, bytes) else content.encode())
    (tmp_path / "text").write_text("some text\n")
    for check in ["--check"], []:
        ran = serve(tmp_path, "--tls-dir", certificates.of_nodes, *issuer.options, *check)
        assert ran.returncode == 2, ran.stderr
        assert issuer.issuers_file.name in ran.stderr
        assert cause in ran.stderr.replace(str(issuer.issuers_file), "").replace("--issuers-file", "")


def test_a_missing_file_is_exit_2(tmp_path: Path, certificates: Certificates) -> None:
    ran = serve(tmp_path, "--tls-dir", certificates.of_nodes, "--issuers-file", tmp_path / "absent.toml", "--check")
    assert ran.returncode == 2
    assert "absent.toml" in ran.stderr


def test_issuers_need_tls(tmp_path: Path, issuer: Issuer) -> None:
    for check in ["--check"], []:
        ran = serve(tmp_path, *issuer.options, *check)
        assert ran.returncode == 2
        assert "--tls-dir" in ran.stderr


@pytest.mark.parametrize(
    "template",
    ["JWT", having("jwks", '"JWT"'), *(f'{FETCHING}{field} = "JWT"\n' for field in ("token_file", "token", "ca_file"))],
)
def test_the_error_hides_a_jwt_that_is_in_the_file_by_mistake(
    tmp_path: Path, certificates: Certificates, issuer: Issuer, template: str
) -> None:
    jwt = issuer.jwt("node")
    issuer.issuers_file.write_text(template.replace("JWT", jwt))
    ran = serve(tmp_path, "--tls-dir", certificates.of_nodes, *issuer.options, "--check")
    assert ran.returncode == 2
    assert parts_in(ran.stderr, jwt) == []


@pytest.mark.parametrize("text", GOOD.values(), ids=GOOD)
def test_a_good_file_passes_the_check(tmp_path: Path, certificates: Certificates, issuer: Issuer, text: str) -> None:
    issuer.issuers_file.write_text(text)
    ran = serve(tmp_path, "--tls-dir", certificates.of_nodes, *issuer.options, "--check")
    assert ran.returncode == 0, ran.stderr


def signs_in_as(cluster: Cluster, jwt: str) -> str:
    add_key(cluster, "ci.shop")
    return Caller(cluster.nodes[0], jwt).insist("/v1/whoami").body["key"]


@pytest.mark.parametrize("case", SAVED)
def test_files_work_as_editors_save_them(program: Path, tmp_path: Path, issuer: Issuer, case: str) -> None:
    issuer.issuers_file.write_bytes(SAVED[case](f"# Café\n{ENTRY}[issuer.require]\nref = 'größe' # exact\n"))
    issuer.jwks_file.write_bytes(SAVED[case](issuer.jwks_file.read_text() + "\n"))
    with Cluster(1, program, tmp_path / "cluster", speaks_tls=True, options=issuer.options) as cluster:
        assert signs_in_as(cluster, issuer.jwt(PROJECT, ref="größe")) == "ci.shop"
        assert Caller(cluster.nodes[0], issuer.jwt(PROJECT, ref="main")).whoami().status == 401


@pytest.mark.parametrize("source", ["variable", "config"])
def test_a_variable_or_the_config_file_names_the_file(
    program: Path, tmp_path: Path, issuer: Issuer, source: str
) -> None:
    config = tmp_path / "lockstead.toml"
    config.write_text(f'issuers_file = "{issuer.issuers_file}"\n')
    options = ["--config", config] if source == "config" else []
    variables = {"LOCKSTEAD_ISSUERS_FILE": issuer.issuers_file} if source == "variable" else {}
    with Cluster(
        1,
        program,
        tmp_path / "cluster",
        speaks_tls=True,
        options=options,
        prepare=lambda node: node.variables.update(variables),
    ) as cluster:
        assert signs_in_as(cluster, issuer.jwt(PROJECT)) == "ci.shop"
