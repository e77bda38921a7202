"""The commands of docs/deploy.md as they are printed, on hosts with systemd and host names. Each test gets new hosts."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import chdir, contextmanager, suppress
from pathlib import Path

import pytest

from tests.deploy.hosts.machines import Network, new_network
from tests.support.examples.blocks import BLOCK
from tests.support.expect import Unexpected, eventually
from tests.support.product import under_test
from tests.support.sandbox import SANDBOX_TOOLS
from tests.support.tools import Debian

HOST_PROGRAMS = Debian(
    "/usr/lib/openssh/sftp-server=openssh-sftp-server", "pgrep=procps", "scp=openssh-client", "systemctl=systemd"
)
pytestmark = [pytest.mark.full, pytest.mark.needs(*SANDBOX_TOOLS, HOST_PROGRAMS)]

HOSTS = ["n1.example", "n2.example", "n3.example"]
SINGLE = "single.example"
UMASKS = ["022", "027", "077", "002"]
# The files that dpkg unpacks, and then the package's own script. A host's /usr is read-only, so dpkg can't run there.
PACKAGE = """install -m 755 lockstead /usr/local/bin
install -m 644 deploy/lockstead.service /etc/systemd/system
install -D -m 644 deploy/lockstead.toml /etc/lockstead/lockstead.toml
sh deploy/packaging/deb/postinst configure
"""
TTL_SECONDS = 10
CHECK = "lockstead serve --check --config /etc/lockstead/lockstead.toml"
AS_ADMIN = ". cluster/admin/env.sh; "


@pytest.fixture
def network(program: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Network]:
    with new_network(tmp_path) as network, chdir(tmp_path):
        (network.programs / "lockstead").symlink_to(program)
        monkeypatch.setenv("PATH", str(network.programs), prepend=os.pathsep)
        yield network
    # pytest shows this only if the test has failed.
    for log in sorted(tmp_path.glob("*/node.log")):
        print(f"--- {log.parent.name}", *log.read_text().splitlines()[-15:], sep="\n")


def printed(heading: str) -> str:
    """The first block under a heading of the page."""
    return BLOCK.search((under_test().tree / "docs/deploy.md").read_text().partition(f"# {heading}\n")[2])[3]


def run(commands: str) -> str:
    ran = subprocess.run(["bash", "-ec", commands], capture_output=True, text=True, timeout=120, check=False)
    if ran.returncode:
        raise Unexpected(f"expected exit code 0, came {ran.returncode}:\n{commands}\n{ran.stdout}{ran.stderr}")
    return ran.stdout


def expect(condition: object, what: str) -> None:
    if not condition:
        raise Unexpected(f"expected: {what}")


@contextmanager
def holding() -> Iterator[subprocess.Popen[str]]:
    """A job runs under a lock from the beginning to the end of the block."""
    command = f"{AS_ADMIN}exec lockstead exec job --ttl {TTL_SECONDS}s -- sh -c 'echo held; read line'"
    with subprocess.Popen(["bash", "-c", command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as holder:
        expect(holder.stdout.readline() == "held\n", "the holder gets its lock")
        yield holder
        holder.communicate("end\n", timeout=60)
        expect(holder.returncode == 0, f"the holder keeps its lock; it exits with {holder.returncode}")


def on_host(host: str, commands: str) -> str:
    return run(f"ssh root@{host} 'cd /tarball && sh -e' <<'END'\n{commands}\nEND")


def install(network: Network, host: str, source: str, umask: str) -> None:
    """Boots a host, and installs from the `package` or the `tarball`."""
    unpacked = network.boot(host) / "tarball"
    shutil.copytree(under_test().tree / "deploy", unpacked / "deploy")
    shutil.copy(under_test().program, unpacked / "lockstead")
    on_host(host, f"echo {umask} >/etc/umask")
    on_host(host, PACKAGE if source == "package" else printed("Install on a host with systemd"))


def commands_in(output: str, program: str) -> str:
    """The commands of one program among those that `setup` or `cert` has printed."""
    return "\n".join(re.findall(rf"(?m)^  ({program} .*)", output))


def expect_private_key(when: str) -> None:
    stranger = "setpriv --reuid 4242 --regid 4242 --clear-groups"
    said = on_host(SINGLE, f"{stranger} cat /etc/lockstead/tls/node.pem 2>&1 || true")
    expect("denied" in said, f"other users can't read the key {when}")


@pytest.mark.parametrize("umask", UMASKS)
@pytest.mark.parametrize("source", ["package", "tarball"])
def test_a_node_starts_and_takes_renewed_certificates_under_any_umask(
    network: Network, source: str, umask: str
) -> None:
    install(network, SINGLE, source, umask)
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
    install(network, SINGLE, "tarball", "022")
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


def set_up(network: Network) -> None:
    for host, source, umask in zip(HOSTS, ["package", "package", "tarball"], UMASKS, strict=False):
        install(network, host, source, umask)
    print(run(printed("Three hosts")))


def test_the_printed_commands_set_up_three_hosts(network: Network) -> None:
    set_up(network)


def test_a_holder_keeps_its_lock_through_a_rolling_restart(network: Network) -> None:
    set_up(network)
    with holding():
        run(printed("Stop and restart"))
        for host in HOSTS:
            expect(run(f"ssh {host} grep -c ^ready: /node.log") == "2\n", f"{host} was restarted, and is ready")
    run("ssh n1.example chmod 600 /etc/lockstead/lockstead.toml")
    expect("denied" in run(f"ssh n1.example {CHECK} 2>&1 || true"), "root checks what the service's user can read")
    run("ssh n1.example chmod 644 /etc/lockstead/lockstead.toml")
    # A key that is copied as a new file belongs to root.
    run("lockstead cert renew cluster; ssh n1.example rm -r /etc/lockstead/tls")
    run("scp -r cluster/n1.example/tls n1.example:/etc/lockstead; ssh n1.example systemctl reload lockstead")
    eventually("the new certificate", lambda: "now using the new certificates" in run("ssh n1.example cat /node.log"))


def test_a_holder_keeps_its_lock_while_dns_is_down_and_the_leader_is_killed(network: Network) -> None:
    set_up(network)
    # The nodes must not depend on the addresses that they looked up to create the cluster.
    run(printed("Stop and restart"))
    leader = run(f"{AS_ADMIN}lockstead member list")
    leader = next(host for host in HOSTS if re.search(rf"(?m)^(?=.*leader).*{host}", leader))
    with holding() as holder:
        network.dns.is_down = True
        expect("would wait" in run(f"ssh {leader} {CHECK} 2>&1 || true"), "a check fails while DNS is down")
        run(f"ssh {leader} 'systemctl kill --signal KILL lockstead && systemctl stop lockstead'")
        with suppress(subprocess.TimeoutExpired):
            holder.wait(timeout=2 * TTL_SECONDS)
        network.dns.is_down = False
        run(f"ssh {leader} systemctl start lockstead")
        expect(holder.poll() is None, f"the holder keeps its lock without DNS; it exits with {holder.poll()}")


def test_the_cluster_survives_a_cold_start_and_creates_no_second_one_without_its_data(network: Network) -> None:
    set_up(network)
    each = f"for host in {' '.join(HOSTS)}; do ssh $host"
    run(f"{each} systemctl stop lockstead; done; {each} systemctl start lockstead; done; {AS_ADMIN}lockstead list")
    run(f"{each} rm -r /var/lib/lockstead/node; done")
    eventually("systemd shows the loss", lambda: "LOST" in run("ssh n1.example systemctl show -P StatusText lockstead"))
    run(f"{each} systemctl stop lockstead; done")
    # Not even a new copy of the files allows a second cluster.
    run(printed("Three hosts").partition("\n")[2].replace("lockstead status", ""))
    run(f"{each} grep -q forbids.creating.one /node.log; done")
