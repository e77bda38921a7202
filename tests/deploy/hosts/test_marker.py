"""The marker file that the unit gives each node, with the package's sample configuration, which names none."""

from pathlib import Path

import pytest

from tests.deploy.hosts.administrator import HOSTS, attempt, holding, install_package, on_host, run
from tests.deploy.hosts.machines import HOST_TOOLS, Network
from tests.support.expect import eventually
from tests.support.manual import printed
from tests.support.product import LAST_RELEASE

pytestmark = [pytest.mark.full, pytest.mark.needs(*HOST_TOOLS)]

CONFIG = "/etc/lockstead/lockstead.toml"
MARKER = "/etc/lockstead/state/existing-cluster"
OWN_FOLDER = "/srv/lockstead"
DROP_IN = "/etc/systemd/system/lockstead.service.d/marker.conf"


def test_nodes_without_their_volumes_grant_no_held_lock(network: Network, package: Path) -> None:
    install_with_sample(network, package)
    start_all()
    expect_no_second_cluster()


@pytest.mark.needs(LAST_RELEASE)
def test_an_upgrade_protects_the_members_of_the_last_release(
    network: Network, package: Path, last_package: Path
) -> None:
    install_with_sample(network, last_package)
    start_all()
    with holding():
        # Without --force-confold, dpkg fails if it has a question about the edited configuration.
        install_package(HOSTS[0], package)
        run(f"PACKAGE={package}\n{printed('upgrading.md', 'Rolling upgrade')}")
    expect_no_second_cluster()


def test_a_first_start_fails_until_the_marker_has_a_writable_place(network: Network, package: Path) -> None:
    host = HOSTS[0]
    install_with_sample(network, package)
    # The unit can't give the node its certificates either, once the folder is read-only.
    on_host(host, "chown -R lockstead /etc/lockstead/tls; mount --bind -o ro /etc/lockstead /etc/lockstead")
    assert attempt(f"ssh root@{host} systemctl start lockstead").returncode == 1
    assert f"{MARKER} can't be created" in on_host(host, "cat /node.log")

    on_host(host, "umount /etc/lockstead")
    move_marker(host)
    on_host(host, "mount --bind -o ro /etc/lockstead /etc/lockstead")
    start_all()
    on_host(host, f"test -s {OWN_FOLDER}/marker")


def move_marker(host: str) -> None:
    on_host(host, f"""echo 'existing_cluster_file = "{OWN_FOLDER}/marker"' >>{CONFIG}""")
    on_host(host, f"install -d -o lockstead {OWN_FOLDER}")
    on_host(host, f"(echo [Service]; echo ReadWritePaths={OWN_FOLDER}) >{DROP_IN}; systemctl daemon-reload")


def install_with_sample(network: Network, package: Path) -> None:
    """Takes only the certificates from `setup`, and puts the hosts into the sample's `join`."""
    run("lockstead setup cluster " + " ".join(f"--node {host}" for host in HOSTS))
    join = ", ".join(f'"{host}:7401"' for host in HOSTS)
    for host in HOSTS:
        network.add(host)
        install_package(host, package)
        run(f"scp -r cluster/{host}/tls root@{host}:/etc/lockstead")
        on_host(host, f"sed -i 's/^join = .*/join = [{join}]/' {CONFIG}")


def start_all() -> None:
    for host in HOSTS:
        on_host(host, "systemctl start lockstead")
    for host in HOSTS:
        wait_for_log(host, "^ready: ")


def wait_for_log(host: str, pattern: str) -> None:
    search = f"ssh root@{host} \"grep -qE '{pattern}' /node.log\""
    eventually(f"{host} logs {pattern}", lambda: attempt(search).returncode == 0)


def expect_no_second_cluster() -> None:
    run("lockstead acquire deploy --ttl 10m")
    for host in HOSTS:
        on_host(host, "systemctl stop lockstead; mv /var/lib/lockstead /volume; rm /node.log")
    for host in HOSTS:
        # Outside a container, systemd shares the root at boot. That lets a service see later mounts.
        on_host(host, "mount --make-shared /; systemctl start lockstead")
    for host in HOSTS:
        wait_for_log(host, "forbids creating one|^ready: ")
    assert attempt("lockstead acquire deploy --timeout 2s").returncode == 69
    assert "would join a cluster" in on_host(HOSTS[0], f"lockstead serve --check --config {CONFIG}")

    for host in HOSTS:
        on_host(host, "mount --bind /volume /var/lib/lockstead")
    run("lockstead status --wait 1m")
    assert attempt("lockstead acquire deploy").returncode == 75
