"""The commands of docs/deploy.md as they are printed, on hosts with systemd and host names. Each test gets new hosts."""

import re
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from tests.deploy.hosts.administrator import (
    HOSTS,
    TTL_SECONDS,
    attempt,
    commands_in,
    holding,
    install_package,
    on_host,
    run,
)
from tests.deploy.hosts.machines import HOST_TOOLS, NAME_SERVER, Network
from tests.support.expect import eventually
from tests.support.jwts import Issuer
from tests.support.manual import printed
from tests.support.product import under_test
from tests.support.tools import Debian

pytestmark = [pytest.mark.full, pytest.mark.needs(*HOST_TOOLS)]

SINGLE = "single.example"
UMASKS = ["022", "027", "077", "002"]
CHECK = "lockstead serve --check --config /etc/lockstead/lockstead.toml"
SYSTEM_CAS = "/etc/ssl/certs/ca-certificates.crt"


def expect(condition: object, what: str) -> None:
    assert condition, f"expected: {what}"


def install(network: Network, host: str, package: Path | None, umask: str) -> None:
    """Boots a host, and installs the package. Without one, it installs the files of the tarball."""
    home = network.add(host, umask) / "root"
    assert on_host(host, "umask") == f"0{umask}\n"
    if package:
        install_package(host, package)
    else:
        shutil.copytree(under_test().tree / "deploy", home / "deploy")
        shutil.copy(under_test().program, home / "lockstead")
        on_host(host, printed("deploy.md", "Install on a host with systemd"))


def expect_private_key(when: str) -> None:
    stranger = "setpriv --reuid 4242 --regid 4242 --clear-groups"
    said = on_host(SINGLE, f"{stranger} cat /etc/lockstead/tls/node.pem 2>&1 || true")
    expect("denied" in said, f"other users can't read the key {when}")


@pytest.mark.parametrize("umask", UMASKS)
@pytest.mark.parametrize("source", ["package", "tarball"])
def test_a_node_starts_and_takes_renewed_certificates_under_any_umask(
    network: Network, package: Path, source: str, umask: str
) -> None:
    install(network, SINGLE, package if source == "package" else None, umask)
    said = run(f"umask {umask}; lockstead setup single --node {SINGLE}")
    run(commands_in(said, "scp"))
    expect_private_key("after the copy")
    expect(on_host(SINGLE, CHECK).startswith("ok: "), "the check foresees the rights that the unit gives")
    run(commands_in(said, "ssh"))
    run(". single/admin/env.sh; lockstead exec job -- true")
    expect_private_key("after the start")

    # Release 0.4.0 made the folder with this mode, and scp gives it to the host's.
    said = run(f"chmod 700 single/{SINGLE}/tls; umask {umask}; lockstead cert renew single")
    run(commands_in(said, "(?:scp|ssh)"))
    eventually("the renewal", lambda: "now using the new certificates" in on_host(SINGLE, "cat /node.log"))
    on_host(SINGLE, f"{CHECK}; systemctl restart lockstead")
    expect_private_key("after a renewal")


def test_the_check_foresees_the_rights_of_the_node_before_its_first_start(network: Network) -> None:
    install(network, SINGLE, None, "022")
    run(commands_in(run(f"lockstead setup single --node {SINGLE}"), "scp"))
    drop_in = "/etc/systemd/system/lockstead.service.d/user.conf"
    key = "/etc/lockstead/tls/node.pem"
    for change, expected in [
        # The unit leaves the files of other groups alone.
        (f"chown 4242:4242 {key}", r"node.pem: permission denied for the user lockstead .*\nexit 2"),
        (f"printf '[Service]\\nUser=root\\n' >{drop_in}", r"ok: .*\nexit 0"),
        (f"printf '[Service]\\nSupplementaryGroups=4242\\n' >{drop_in}; chmod 640 {key}", r"ok: .*\nexit 0"),
        # The node may be meant for this user, or for root.
        (
            f"rm {drop_in}; install -d -o 4242 /var/lib/lockstead",
            r"(?s)(?=.*tls: permission denied).*only as root: .*\nexit 0",
        ),
        ("chown -R 4242 /etc/lockstead", r"ok: .*\nexit 0"),
        ("install -d -o root /etc/lockstead/state", r"(?s)(?=.*state: permission denied).*only as root: .*\nexit 0"),
    ]:
        said = on_host(SINGLE, f"{change}; set +e; {CHECK} 2>&1; echo exit $?")
        expect(re.search(expected, said), f"after `{change}`, the check says {expected}, and not:\n{said}")


@pytest.fixture
def issuer(tmp_path: Path) -> Issuer:
    """It may have to fetch a library, so ask for it before the network, which has no route."""
    return Issuer(tmp_path, jwks="https://issuer.example/test-jwks.json")


@pytest.mark.needs(Debian("openssl"))
def test_a_node_reads_an_issuers_file_of_root_and_fetches_the_signing_keys(
    issuer: Issuer, network: Network, package: Path, tmp_path: Path
) -> None:
    install(network, SINGLE, package, "077")
    said = run(f"lockstead setup cluster --node {SINGLE}")
    run(commands_in(said, "scp"))
    network.dns.addresses["issuer.example"] = NAME_SERVER
    run("lockstead cert new public --node issuer.example")
    server = f"openssl s_server -quiet -WWW -accept {NAME_SERVER}:443 -cert public/issuer.example/node.pem"
    network.sandbox.start(*server.split(), cwd=tmp_path)

    run(f"cat {issuer.issuers_file} | ssh root@{SINGLE} 'cat >/etc/lockstead/issuers.toml'")
    run(f"cat public/ca.pem | ssh root@{SINGLE} 'umask 022; mkdir -p /etc/ssl/certs; cat >{SYSTEM_CAS}'")
    on_host(SINGLE, """echo 'issuers_file = "/etc/lockstead/issuers.toml"' >>/etc/lockstead/lockstead.toml""")
    expect(on_host(SINGLE, CHECK).startswith("ok: "), "the check foresees the rights that the unit gives")
    run(commands_in(said, "ssh"))
    run(f"lockstead key new {issuer.key_name('shop')} --no-secret --allow acquire:job")
    (tmp_path / "jwt").write_text(issuer.jwt("shop"))
    run("unset LOCKSTEAD_CERT; lockstead exec job --key-file jwt --timeout 1m -- true")


def test_the_unit_retries_a_configuration_error_and_nobody_waits_for_that(network: Network, package: Path) -> None:
    install(network, SINGLE, package, "022")
    run(commands_in(run(f"lockstead setup cluster --node {SINGLE}"), "(?:scp|ssh)"))
    on_host(SINGLE, "mv /etc/lockstead/tls/node.pem .")
    # The last two find the unit between two tries.
    for verb in "restart", "start", "restart":
        assert attempt(f"ssh root@{SINGLE} timeout 30 systemctl {verb} lockstead").returncode == 1

    network.power_off(SINGLE)
    network.boot(SINGLE)
    eventually(
        "the boot ends", lambda: attempt(f"ssh root@{SINGLE} systemctl is-active multi-user.target").returncode == 0
    )
    eventually("exit code 2", lambda: on_host(SINGLE, "systemctl show -P ExecMainStatus lockstead") == "2\n")
    on_host(SINGLE, "mv node.pem /etc/lockstead/tls")
    run("lockstead exec job --timeout 1m -- true")


def test_the_check_judges_the_directory_of_the_unit(network: Network, package: Path) -> None:
    install(network, SINGLE, package, "022")
    run(commands_in(run(f"lockstead setup cluster --node {SINGLE}"), "(?:scp|ssh)"))
    before = on_host(SINGLE, CHECK)
    on_host(SINGLE, "sed -i s,/var/lib/lockstead,/var/elsewhere, /etc/lockstead/lockstead.toml")
    checked = attempt(f"ssh root@{SINGLE} {CHECK}")
    assert checked.stdout == before
    assert "/var/elsewhere" in checked.stderr
    on_host(SINGLE, "systemctl restart lockstead; grep /var/elsewhere /node.log; test ! -e /var/elsewhere")


def set_up(network: Network, package: Path) -> None:
    for host, source, umask in zip(HOSTS, [package, package, None], UMASKS, strict=False):
        install(network, host, source, umask)
    print(run(printed("deploy.md", "Three hosts")))


def test_the_printed_commands_set_up_three_hosts(network: Network, package: Path) -> None:
    set_up(network, package)


def test_a_holder_keeps_its_lock_through_a_rolling_restart(network: Network, package: Path) -> None:
    set_up(network, package)
    with holding():
        run(printed("deploy.md", "Stop and restart"))
        for host in HOSTS:
            expect(run(f"ssh {host} grep -c ^ready: /node.log") == "2\n", f"{host} was restarted, and is ready")
    run("ssh n1.example chmod 600 /etc/lockstead/lockstead.toml")
    expect("denied" in run(f"ssh n1.example {CHECK} 2>&1 || true"), "root checks what the service's user can read")
    run("ssh n1.example chmod 644 /etc/lockstead/lockstead.toml")
    # A key that is copied as a new file belongs to root.
    run("lockstead cert renew cluster; ssh n1.example rm -r /etc/lockstead/tls")
    run("scp -r cluster/n1.example/tls n1.example:/etc/lockstead; ssh n1.example systemctl reload lockstead")
    eventually("the new certificate", lambda: "now using the new certificates" in run("ssh n1.example cat /node.log"))


def test_a_holder_keeps_its_lock_while_dns_is_down_and_the_leader_is_killed(network: Network, package: Path) -> None:
    set_up(network, package)
    # The nodes must not depend on the addresses that they looked up to create the cluster.
    run(printed("deploy.md", "Stop and restart"))
    leader = run("lockstead member list")
    leader = next(host for host in HOSTS if re.search(rf"(?m)^(?=.*leader).*{host}", leader))
    # ssh can't look the name up either.
    leader = network.dns.addresses[leader]
    with holding() as holder:
        network.dns.is_down = True
        expect("would wait" in run(f"ssh {leader} {CHECK} 2>&1 || true"), "a check fails while DNS is down")
        run(f"ssh {leader} 'systemctl kill --signal KILL lockstead && systemctl stop lockstead'")
        with suppress(subprocess.TimeoutExpired):
            holder.wait(timeout=2 * TTL_SECONDS)
        network.dns.is_down = False
        run(f"ssh {leader} systemctl start lockstead")
        expect(holder.poll() is None, f"the holder keeps its lock without DNS; it exits with {holder.poll()}")


def test_the_cluster_survives_a_cold_start_and_creates_no_second_one_without_its_data(
    network: Network, package: Path
) -> None:
    set_up(network, package)
    each = f"for host in {' '.join(HOSTS)}; do ssh $host"
    run(f"{each} systemctl stop lockstead; done; {each} systemctl start lockstead; done; lockstead list")
    run(f"{each} rm -r /var/lib/lockstead/node; done")
    eventually("systemd shows the loss", lambda: "LOST" in run("ssh n1.example systemctl show -P StatusText lockstead"))
    run(f"{each} systemctl stop lockstead; done")
    # Not even a new copy of the files allows a second cluster.
    run(printed("deploy.md", "Three hosts").partition("\n")[2].partition("lockstead status")[0])
    run(f"{each} grep -q forbids.creating.one /node.log; done")
