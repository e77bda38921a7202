"""Cases about what a program gives its client: a keep, endpoints, and a file with a key."""

import secrets
import socket
import textwrap

import pytest

from tests.clients.conformance.cases import trusting
from tests.clients.conformance.registry import case, not_for
from tests.support.cluster import Certificates
from tests.support.expect import FENCE, TOKEN, above, containing, expect
from tests.support.ports import free_port


@case
def a_keep_that_the_cluster_will_not_grant_is_refused_before_the_work(t):
    log, lock = t.file("work", b""), t.lock()
    client = t.client(LOCKSTEAD_WORK_LOG=str(log))
    expect(client("with", name=f"{lock}/short", work=0, keep=600), fence=FENCE)
    for _ in "first", "again":
        seen = client("with", name=lock, work=0, keep=6 * 86_400)
        expect({"runs": log.read_text().splitlines()}, runs=[f"{lock}/short"])
        expect(seen, error="refused", message=containing("keep", "--ttl-max-ms"))
        expect(t.cluster.get(lock), fences=[])


@case
def of_three_hosts_one_does_the_work_that_is_kept(t):
    log, lock = t.file("work", b""), t.lock()
    hosts = [t.client(LOCKSTEAD_WORK_LOG=str(log)) for _ in range(3)]
    for host in hosts:
        host.begin("with", name=lock, work=0.5, wait=100, keep=600)
    errors = sorted(host.answer().get("error", "") for host in hosts)
    expect({"errors": errors, "runs": log.read_text().splitlines()}, errors=["", "held", "held"], runs=[lock])


@case
def endpoints_may_be_spelt_in_any_usual_way(t):
    url, nobody = t.link().url, f"http://127.0.0.1:{free_port()}"
    spellings = [
        f" {url}/ ",
        f",{nobody}, ,{url}//,",
        f"{nobody} {nobody}\n\t{url}\r\n",
        url.replace("http://127.0.0.1", "HTTP://LocalHost"),
        url.removeprefix("http://"),
    ]
    for endpoints in spellings:
        expect(t.client(endpoints)("get", name=t.lock()) | {"endpoints": endpoints}, fences=[])


@case
@not_for("rust", because="it does not read LOCKSTEAD_ENDPOINTS")
def an_empty_variable_of_endpoints_is_an_error_that_names_it(t):
    for endpoints in "", " \r\n", ",":
        said = t.last_words_without_client(endpoints)
        expect({"said": said}, said=containing("lockstead_endpoints"))


@case
def an_endpoint_may_be_an_ipv6_address(t):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("this machine has no IPv6")
    expect(t.client(t.link(listens_at="::1").url)("acquire", name=t.lock()), token=TOKEN)


@case
def the_path_of_an_endpoint_goes_before_every_path(t):
    link, lock = t.link(prefix="/Team/locks"), t.lock()
    client, held = t.client(f"{link.url}/"), t.cluster.hold(lock)
    expect(client("get", name=lock), fences=[held["fence"]])
    expect(client("list", prefix=lock), names=[lock])
    link.requests.clear()
    client.begin("with", name=lock, work=0, wait=100, keep=600)
    t.cluster.until_waiting(lock, 1)
    t.cluster.release(held)
    expect(client.answer(), fence=above(held["fence"]))
    strays = [request.path for request in link.requests if not request.path.startswith("/Team/locks/")]
    expect({"without_prefix": strays}, without_prefix=[])


@case
def the_password_in_an_endpoint_is_never_shown(t):
    said = t.last_words_without_client(t.link().url.replace("//", "//user:hunter2@"))
    expect({"said": said, "shown": "hunter2" in said}, shown=False)


@case
def a_key_may_come_from_a_file_that_was_saved_on_windows(t):
    environment = trusting(t)
    file = t.file("key", f"\ufeff {environment['LOCKSTEAD_KEY']} \r\n".encode())
    environment |= {"LOCKSTEAD_KEY": "", "LOCKSTEAD_KEY_FILE": str(file)}
    expect(t.client(t.secured.endpoints, **environment)("acquire", name=t.lock()), token=TOKEN)


@case
def a_key_may_be_in_quotes(t):
    environment = trusting(t)
    quoted = f'"{environment["LOCKSTEAD_KEY"]}"'
    file = t.file("key", f"{quoted}\n".encode())
    for number, given in enumerate([{"LOCKSTEAD_KEY": "", "LOCKSTEAD_KEY_FILE": str(file)}, {"LOCKSTEAD_KEY": quoted}]):
        client = t.client(t.secured.endpoints, **environment | given)
        expect(client("acquire", name=f"{t.lock()}/{number}"), token=TOKEN)


@case
def a_key_in_place_of_its_file_is_refused_and_never_shown(t):
    secret = secrets.token_hex(32)
    for path in f"lsk_{secret}", f" lsk_{secret}\r\n", f'"lsk_{secret}"', f"\ufefflsk_{secret}":
        said = t.last_words_without_client(t.secured.endpoints, **trusting(t, key=""), LOCKSTEAD_KEY_FILE=path)
        expect({"said": said, "shown": secret[:16] in said}, said=containing("file"), shown=False)


@case
def a_ca_that_was_saved_on_windows_is_trusted_alone_and_in_a_bundle(t):
    certificates = t.secured.certificates
    other = Certificates(certificates.binary, t.file("ca.pem", b"").with_name("other")).ca.read_text()
    saved = f"\ufeff{certificates.ca.read_text()}".replace("\n", "\r\n")
    for number, text in enumerate([saved, other + saved, saved + other]):
        environment = trusting(t) | {"LOCKSTEAD_CA": str(t.file(f"ca-{number}.pem", text.encode()))}
        expect(t.client(t.secured.endpoints, **environment)("acquire", name=f"{t.lock()}/{number}"), token=TOKEN)


@case
@not_for("java", because="the JDK refuses such a file")
def a_ca_that_is_commented_out_does_not_spoil_its_bundle(t):
    pem = t.secured.certificates.ca.read_text()
    file = t.file("ca.pem", (textwrap.indent(pem, "# ") + pem).encode())
    environment = trusting(t) | {"LOCKSTEAD_CA": str(file)}
    expect(t.client(t.secured.endpoints, **environment)("acquire", name=t.lock()), token=TOKEN)


@case
def a_ca_file_in_utf16_works_or_is_an_error_that_names_it(t):
    file = t.file("ca.pem", t.secured.certificates.ca.read_text().encode("utf-16"))
    environment = trusting(t) | {"LOCKSTEAD_CA": str(file)}
    if t.language in ("cli", "rust"):
        expect(t.client(t.secured.endpoints, **environment)("acquire", name=t.lock()), token=TOKEN)
    else:
        said = t.last_words_without_client(t.secured.endpoints, **environment)
        expect({"said": said, "cause": said}, said=containing(str(file).lower()), cause=containing("utf-8"))


@case
def a_key_file_in_utf16_works_or_is_an_error_that_names_it(t):
    key = trusting(t)["LOCKSTEAD_KEY"]
    file = t.file("key", f"{key}\r\n".encode("utf-16"))
    environment = trusting(t, key="") | {"LOCKSTEAD_KEY_FILE": str(file)}
    if t.language in ("cli", "rust"):
        expect(t.client(t.secured.endpoints, **environment)("acquire", name=t.lock()), token=TOKEN)
    else:
        said = t.last_words_without_client(t.secured.endpoints, **environment)
        expect({"said": said, "cause": said}, said=containing(str(file).lower()), cause=containing("utf-8"))


@case
def a_key_file_that_is_missing_empty_or_huge_is_an_error_that_names_it(t):
    empty, huge = t.file("empty", b"\r\n"), t.file("huge", b"lsk_" + b"secret" * 500_000)
    for file in empty.with_name("missing"), empty, huge:
        said = t.last_words_without_client(t.secured.endpoints, **trusting(t, key=""), LOCKSTEAD_KEY_FILE=str(file))
        expect({"said": said, "shown": "secretsecret" in said}, said=containing(str(file).lower()), shown=False)


@case
@not_for("cli", because="its key file wins over LOCKSTEAD_KEY")
def a_key_in_the_environment_works_whatever_the_key_file_is(t):
    other = t.file("key", b"lsk_wrong")
    for file in other, other.with_name("missing"):
        client = t.client(t.secured.endpoints, **trusting(t), LOCKSTEAD_KEY_FILE=str(file))
        expect(client("acquire", name=f"{t.lock()}/{file.name}"), token=TOKEN)


@case
@not_for("cli", because="its key file wins over LOCKSTEAD_KEY")
def the_key_file_does_not_stand_in_for_a_key_in_the_environment(t):
    file = t.file("key", trusting(t)["LOCKSTEAD_KEY"].encode())
    client = t.client(t.secured.endpoints, **trusting(t, key="lsk_wrong"), LOCKSTEAD_KEY_FILE=str(file))
    expect(client("acquire", name=t.lock()), error="refused")


@case
@not_for("cli", because="it refuses any key with http")
def the_key_file_of_the_environment_is_ignored_with_http(t):
    link, file = t.link(), t.file("key", b"lsk_secret")
    for each in file, file.with_name("missing"):
        client = t.client(link.url, LOCKSTEAD_KEY_FILE=str(each))
        expect(client("acquire", name=f"{t.lock()}/{each.name}"), token=TOKEN)
    expect({"keys_sent": sum("authorization" in request.headers for request in link.requests)}, keys_sent=0)
