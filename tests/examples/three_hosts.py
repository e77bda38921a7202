#!/usr/bin/env python3
"""Runs the commands of docs/deploy.md as they are printed, on three hosts with systemd and host names. It needs root.

Then a holder must keep its lock while DNS is down and the leader is killed, and the cluster must come back from a cold
start, and create no second one without its data. Run it by `.ci/full three-hosts`.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "conformance"))

from blocks import BLOCK, ROOT
from driver import PROGRAM
from expect import Unexpected, eventually
from machines import Network

HOSTS = ["n1.example", "n2.example", "n3.example"]
TTL_SECONDS = 10
CHECK = "lockstead serve --check --config /etc/lockstead/lockstead.toml"
AS_ADMIN = ". cluster/admin/env.sh; "


def printed(heading: str) -> str:
    """The first block under a heading of the page."""
    return BLOCK.search((ROOT / "docs/deploy.md").read_text().partition(f"# {heading}\n")[2])[3]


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


def install(network: Network, lockstead: Path) -> None:
    for host in HOSTS:
        unpacked = network.boot(host) / "tarball"
        (unpacked / "deploy").mkdir(parents=True)
        shutil.copy(lockstead, unpacked / "lockstead")
        shutil.copy(ROOT / "deploy/lockstead.service", unpacked / "deploy")
        run(f"ssh root@{host} 'cd /tarball && sh -e' <<'END'\n{printed('Install on a host with systemd')}END")


def set_up(_: Network) -> None:
    print(run(printed("Three hosts")))


def rolling_restart(_: Network) -> None:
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


def dns_outage(network: Network) -> None:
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


def cold_start(_: Network) -> None:
    each = f"for host in {' '.join(HOSTS)}; do ssh $host"
    run(f"{each} systemctl stop lockstead; done; {each} systemctl start lockstead; done; {AS_ADMIN}lockstead list")
    run(f"{each} rm -r /var/lib/lockstead/node; done")
    eventually("systemd shows the loss", lambda: "LOST" in run("ssh n1.example systemctl show -P StatusText lockstead"))
    run(f"{each} systemctl stop lockstead; done")
    # Not even a new copy of the files allows a second cluster.
    run(printed("Three hosts").partition("\n")[2].replace("lockstead status", ""))
    run(f"{each} grep -q forbids.creating.one /node.log; done")


def inside(lockstead: Path, folder: Path, cgroup: Path) -> bool:
    network = Network(folder, cgroup)
    (network.programs / "lockstead").symlink_to(lockstead)
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("LOCKSTEAD_")}
    os.environ.clear()
    os.environ.update(inherited, PATH=f"{network.programs}:{inherited['PATH']}")
    os.chdir(folder)
    install(network, lockstead)
    has_failed = False
    for step in set_up, rolling_restart, dns_outage, cold_start:
        try:
            step(network)
            print(f"three hosts: {step.__name__}: passed", flush=True)
        except (Unexpected, subprocess.TimeoutExpired) as error:
            has_failed = True
            print(f"three hosts: {step.__name__}: FAILED: {error}", flush=True)
            subprocess.run(["tail", "-n", "15", *(f"{host}/node.log" for host in HOSTS)], check=False)
    return has_failed


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--bin", type=Path, default=PROGRAM, help="the program [default: %(default)s]")
    parser.add_argument("--inside", type=Path, nargs=2, help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.inside and os.getpid() == 1:
        return inside(args.bin, *args.inside)
    # The hosts' cgroups lie below this process's own.
    mounted = run("findmnt --noheadings --first-only --types cgroup2 --output TARGET").strip()
    own = re.search(r"(?m)^0::/(.*)", Path("/proc/self/cgroup").read_text())[1]
    cgroup = Path(tempfile.mkdtemp(prefix="lockstead-hosts-", dir=Path(mounted, own)))
    try:
        with tempfile.TemporaryDirectory(prefix="lockstead-hosts-") as folder:
            # All processes end with the first one of the new PID namespace.
            unshare = ["unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc", sys.executable, "-B"]
            script = [Path(__file__).resolve(), "--bin", args.bin.resolve(), "--inside", folder, cgroup]
            return subprocess.run(unshare + script, stdin=subprocess.DEVNULL, check=False).returncode
    finally:
        for group, _, _ in os.walk(cgroup, topdown=False):
            os.rmdir(group)


if __name__ == "__main__":
    sys.exit(main())
