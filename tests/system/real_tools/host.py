"""A host for one shell script, with its own users, sudoers, sshd and processes. It needs root.

It lives in namespaces, and sees this machine's /usr and /etc through read-only overlays. Its files are in a tmpfs on
/run. All its processes end with the script.
"""

import os
import subprocess
from enum import StrEnum
from pathlib import Path

from tests.support.expect import PATIENCE, Unexpected
from tests.support.tools import AS_ROOT, SSHD, Debian, Unpacked

SUDO = Unpacked("sudo")
HOST_TOOLS = AS_ROOT, SSHD, SUDO, Debian("mount", "pgrep=procps", "ssh=openssh-client")


class Locker(StrEnum):
    FLOCK = "flock"
    FILE = "file"
    CLUSTER = "cluster"


EXEC_OPTIONS = '--wait "$WAIT"s ${MAX_TIME:+--max-time "$MAX_TIME"} ${DRAIN:+--drain "$DRAIN"} --'
LOCK_COMMANDS = {
    Locker.FLOCK: 'flock --conflict-exit-code 75 --wait "$WAIT" "$LOCK" ${MAX_TIME:+timeout "$MAX_TIME"}',
    Locker.FILE: f'lockstead exec --file "$LOCK" {EXEC_OPTIONS}',
    Locker.CLUSTER: f'lockstead exec "$LOCK" {EXEC_OPTIONS}',
}
# The wait is shorter than Ansible's ControlPersist, so a master that keeps the lock fails the test.
LOCK_DEFAULTS = ': "${LOCK:=/run/work/job.lock}" "${WAIT:=45}"'
HELPERS = {
    "await": 'until [ -e "$1" ]; do sleep 0.02; done',
    "lock-state": "WAIT=0 locked true 2>/dev/null; case $? in 0) echo free ;; 75) echo held ;; *) exit 1 ;; esac",
    "count": 'echo "$(pgrep --count --runstates D,R,S --exact "$1") $1"',
}

SSHD_CONFIG = """ListenAddress 127.0.0.1
HostKey /run/home/root/.ssh/id_ed25519
AuthenticationMethods publickey
Subsystem sftp internal-sftp
"""
# The default key exchange takes much more CPU.
SSH_CONFIG = """HostName 127.0.0.1
BatchMode yes
KexAlgorithms curve25519-sha256
"""
PASSWD = """root:*:0:0::/run/home/root:/bin/sh
sshd:*:100:65534::/run/sshd:/usr/sbin/nologin
ann:*:1000:1000::/run/home/ann:/bin/sh
"""
SUDOERS = """Defaults use_pty, !fqdn, !syslog, secure_path=/run/bin:/usr/bin, env_keep+=LOCKSTEAD_ENDPOINTS
ann ALL=(ALL) NOPASSWD: ALL
"""
ETC = {
    "ansible/ansible.cfg": "",
    "gitconfig": "[user]\nname = Ann\nemail = ann@example.test\n[init]\ndefaultBranch = main\n",
    "group": "root:x:0:\nann:x:1000:\n",
    "hosts": "127.0.0.1 localhost\n",
    "nsswitch.conf": "passwd: files\ngroup: files\nshadow: files\nhosts: files\n",
    "pam.d/sudo": "auth required pam_permit.so\naccount required pam_permit.so\nsession required pam_permit.so\n",
    "passwd": PASSWD,
    "shadow": "",
    "ssh/ssh_config": SSH_CONFIG,
    "ssh/sshd_config": SSHD_CONFIG,
    "sudoers": SUDOERS,
}
# This shell stays as PID 1, and reaps the orphans.
BOOT = """
program=$1 packages=$2 script=$3
umask 022
hostname localhost
mount --no-mtab -t tmpfs -o mode=755 tmpfs /run
cp -r --no-preserve=mode bin etc /run
cd /run
chmod +x bin/*
touch bin/lockstead
mount --bind -o ro "$program" bin/lockstead
mount -t overlay -o "lowerdir=$packages:/usr" overlay /usr
mount -t overlay -o lowerdir=/run/etc:/etc overlay /etc

mkdir -p sshd work home/root/.ssh
mkdir -m 1777 tmp
cd home/root/.ssh
ssh-keygen -q -t ed25519 -N '' -f id_ed25519
cp id_ed25519.pub authorized_keys
echo "* $(cat id_ed25519.pub)" >known_hosts
cp -r /run/home/root /run/home/ann
chown -R ann:ann /run/home/ann /run/work
/usr/sbin/sshd -E /run/sshd.log
await /run/sshd.pid

cd /run/work
setpriv --reuid "$USER" --regid "$USER" --clear-groups sh -ec "$script" || echo "the script failed with $?"
"""


class Host:
    """Create it in a private network, because its sshd takes port 22. For ssh, every host name leads to that sshd."""

    def __init__(self, program: Path, folder: Path, locker: Locker, endpoints: str) -> None:
        self.program = program
        self.folder = folder
        self.variables = {
            "LANG": "C.UTF-8",
            "LOCKER": locker.value,
            "LOCKSTEAD_ENDPOINTS": endpoints,
            "PATH": f"/run/bin:/usr/bin:{os.environ['PATH']}",
            "TMPDIR": "/run/tmp",
        }
        helpers = HELPERS | {"locked": f'{LOCK_DEFAULTS}\nexec {LOCK_COMMANDS[locker]} "$@"'}
        files = {f"bin/{name}": f"#!/bin/sh\n{script}\n" for name, script in helpers.items()}
        files |= {f"etc/{name}": text for name, text in ETC.items()}
        for name, text in files.items():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            (folder / name).write_text(text)

    def run(self, script: str, user: str) -> list[str]:
        """Runs a script under `sh -e`. Returns the lines of its stdout and stderr, and one more if it has failed."""
        namespaces = "setpriv", "--pdeathsig=KILL", "unshare", "--uts", "--pid", "--mount-proc", "--kill-child"
        packages = f"{SSHD.folder}/usr:{SUDO.folder}/usr"
        log = self.folder / "output"
        try:
            with log.open("a") as output:
                subprocess.run(
                    [*namespaces, "sh", "-ec", BOOT, "boot", self.program, packages, script],
                    cwd=self.folder,
                    env=self.variables | {"USER": user, "HOME": f"/run/home/{user}"},
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    start_new_session=True,
                    timeout=2 * PATIENCE,
                    check=True,
                )
        except subprocess.TimeoutExpired:
            raise Unexpected("the script did not end") from None
        finally:
            # Pytest shows this only if the test fails.
            print(log.read_text())
        return log.read_text().splitlines()
