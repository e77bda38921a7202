"""Virtual machines under qemu's software emulation, on a bridge that has no route out."""

import base64
import http.client
import json
import socket
import ssl
import subprocess
from pathlib import Path

from tests.deploy.machines.image import GUEST
from tests.support.commands import run
from tests.support.expect import Answer, eventually, require
from tests.support.sandbox import SANDBOX_TOOLS, Sandbox
from tests.support.tools import Debian

MACHINE_TOOLS = (
    *SANDBOX_TOOLS,
    Debian("qemu-system-x86_64=qemu-system-x86", "mmdebstrap", "depmod=kmod", "debugfs=e2fsprogs", "mkfs.xfs=xfsprogs"),
    Debian("gcc", "strip=binutils", "systemctl=systemd"),
    GUEST,
)
# In seconds. Only a failure takes this long, even if three machines share a core.
PATIENCE = 240
END = "END-OF-OUTPUT"


class Machine:
    """A machine with a root disk and a data disk. A power cut loses all that its kernel has not sent to them."""

    def __init__(self, sandbox: Sandbox, number: int, root_image: Path, file_system: str, folder: Path) -> None:
        self.sandbox = sandbox
        self.address = f"192.0.2.{number}"
        self.tap = f"tap{number}"
        self.mac = f"02:00:00:00:01:{number:02}"
        self.folder = folder
        folder.mkdir()
        run("cp", "--sparse=always", root_image, folder / "root.img")
        run("truncate", "--size=600M", folder / "data.img")
        run(f"mkfs.{file_system}", "-q", folder / "data.img")
        run("sh", "-ec", f"ip tuntap add {self.tap} mode tap; ip link set {self.tap} up master lan")

    def power_on(self) -> None:
        """Returns at once, so that several machines can boot together. `until_booted` must follow."""
        (shell, shell_in_qemu), (monitor, monitor_in_qemu) = socket.socketpair(), socket.socketpair()
        kernel_options = f"console=ttyS0 quiet net.ifnames=0 mitigations=off cryptomgr.notests address={self.address}"
        # With `unsafe`, qemu doesn't sync the host's disk. The host keeps running, so that loses nothing.
        options = f"""-accel tcg -cpu max -m 768 -nodefaults -no-user-config -display none -device virtio-rng-pci
            -drive file=root.img,format=raw,if=virtio,cache=unsafe -drive file=data.img,format=raw,if=virtio,cache=unsafe
            -nic tap,ifname={self.tap},script=no,downscript=no,model=virtio-net-pci,mac={self.mac}
            -serial file:console -chardev socket,id=shell,fd={shell_in_qemu.fileno()} -serial chardev:shell
            -chardev socket,id=monitor,fd={monitor_in_qemu.fileno()} -mon chardev=monitor,mode=control"""
        kernel = "-kernel", GUEST.folder / "vmlinuz", "-initrd", GUEST.folder / "initrd", "-append", kernel_options
        with shell, monitor, shell_in_qemu, monitor_in_qemu:
            passed = shell_in_qemu.fileno(), monitor_in_qemu.fileno()
            command = "qemu-system-x86_64", *options.split(), *kernel
            self.qemu = self.sandbox.start(*command, cwd=self.folder, pass_fds=passed)
            for ours in shell, monitor:
                ours.settimeout(PATIENCE)
            self.shell, self.monitor = shell.makefile("rwb"), monitor.makefile("rwb")

    def until_booted(self) -> None:
        self._tell_qemu("qmp_capabilities")
        self._output()

    def cut_power(self) -> None:
        self.qemu.kill()

    def restore_power(self) -> None:
        self.qemu.wait(PATIENCE)
        self.shell.close()
        self.monitor.close()
        self.power_on()

    def pause(self) -> None:
        """The guest's clocks stand still too, so it never learns of the pause."""
        self._tell_qemu("stop")

    def resume(self) -> None:
        self._tell_qemu("cont")

    def sh(self, commands: str) -> str:
        """Runs commands that must succeed as root, and returns their output."""
        self.shell.write(f"(set -e\n{commands}\n) </dev/null; echo {END} $?\n".encode())
        self.shell.flush()
        return self._output(commands)

    def copy_in(self, folder: Path, to: str) -> None:
        """For a few small files, because they go through the serial port."""
        packed = base64.b64encode(subprocess.check_output(["tar", "-czC", folder, "."])).decode()
        self.sh(f"mkdir -p {to}; echo {packed} | base64 -d | tar -xzmC {to}")

    def _output(self, commands: str = "the boot") -> str:
        output = ""
        while END not in output:
            line = self.shell.readline()
            require(line, f"{self.address} has ended during: {commands}")
            output += line.decode(errors="replace")
        output, _, status = output.partition(END)
        require(status.strip() == "0", f"exit code {status.strip()} on {self.address}: {commands}\n{output}")
        return output.strip()

    def _tell_qemu(self, command: str) -> None:
        self.monitor.write(json.dumps({"execute": command}).encode())
        self.monitor.flush()
        while "return" not in (reply := json.loads(self.monitor.readline())):
            require("error" not in reply, reply)


class Api:
    """One connection to a machine's node, as the administrator. It stays open, because handshakes are slow here."""

    def __init__(self, machine: Machine, tls: ssl.SSLContext, timeout: float = 20) -> None:
        self.address = machine.address
        self.connection = http.client.HTTPSConnection(machine.address, 7401, timeout=timeout, context=tls)

    def send(self, path: str, **body: object) -> None:
        method, text = ("POST", json.dumps(body)) if body else ("GET", None)
        self.connection.request(method, path, text, {"content-type": "application/json"})

    def receive(self) -> tuple[int, Answer | str]:
        response = self.connection.getresponse()
        text = response.read().decode()
        return response.status, json.loads(text, object_hook=Answer) if text.startswith("{") else text

    def attempt(self, path: str, **body: object) -> Answer | str | None:
        """The response if its status is 200. Otherwise the request may or may not have taken effect."""
        try:
            self.send(path, **body)
            status, answer = self.receive()
        except OSError, http.client.HTTPException:
            self.connection.close()
            return None
        return answer if status == 200 else None

    def insist(self, path: str, **body: object) -> Answer | str:
        return eventually(f"{self.address} answers {path} with 200", lambda: self.attempt(path, **body), PATIENCE)
