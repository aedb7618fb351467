"""Run commands in a guest through an agent that its initrd provides on a virtio port.

An appliance has no login. The initrd copies the agent into /etc at boot, so the image itself stays unchanged.
"""

import json
import socket
import stat
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple, final

from gateway.appliance.image.initrd import CpioEntry, newc

HANDOVER = "exec switch_root"
IN_GUEST = r"""
import json, os, subprocess, time
port = os.open("/dev/virtio-ports/agent", os.O_RDWR)
lines = os.fdopen(os.dup(port), "rb")
while True:
    line = lines.readline()
    try:
        asked = json.loads(line)
    except ValueError:
        time.sleep(0 if line else 1)
        continue
    said = {"number": asked["number"], "code": 0, "out": "", "err": ""}
    if asked["run"]:  # else it was only asked whether it is there, and may find many such questions after a start
        done = subprocess.run(["/bin/sh", "-c", asked["run"]], stdin=subprocess.DEVNULL, capture_output=True, text=True)
        said |= {"code": done.returncode, "out": done.stdout[-20000:], "err": done.stderr[-8000:]}
    data = b"\n" + json.dumps(said).encode() + b"\n"
    while data:
        data = data[os.write(port, data):]
"""
UNIT = """[Unit]
Description=Commands of the tests
DefaultDependencies=no
After=systemd-remount-fs.service
StartLimitIntervalSec=0
[Service]
ExecStart=/opt/forebay/bin/python3 /etc/agent/agent.py
Restart=always
RestartSec=1
[Install]
WantedBy=sysinit.target
"""


class Done(NamedTuple):
    """The result of one command."""

    code: int
    out: str
    err: str


def with_agent(initrd: bytes, init: str, units: Mapping[str, str], files: Mapping[str, str] | None = None) -> bytes:
    """Return the initrd with the agent added. ``init`` is the initrd's script.

    ``units`` go to /etc/systemd/system, ``files`` to /etc/agent.
    """
    assert init.count(HANDOVER) == 1
    own = {f"agent/{name}": text for name, text in (files or {}).items()}
    own |= {"agent/agent.py": IN_GUEST, "systemd/system/test-agent.service": UNIT}
    own |= {f"systemd/system/{name}": text for name, text in units.items()}
    folders = {"systemd/system/sysinit.target.wants"}
    for name in own:
        folders |= {str(folder) for folder in Path(name).parents if str(folder) != "."}
    folders |= {"systemd", "systemd/system"}
    script = init.replace(HANDOVER, f"cp -a /agent/. /root/etc/\n{HANDOVER}")
    entries = [CpioEntry("init", stat.S_IFREG | 0o755, script.encode()), CpioEntry("agent", stat.S_IFDIR | 0o755)]
    entries += [CpioEntry(f"agent/{name}", stat.S_IFDIR | 0o755) for name in sorted(folders)]
    entries += [CpioEntry(f"agent/{name}", stat.S_IFREG | 0o644, text.encode()) for name, text in own.items()]
    link = "agent/systemd/system/sysinit.target.wants/test-agent.service"
    entries.append(CpioEntry(link, stat.S_IFLNK | 0o777, b"/etc/systemd/system/test-agent.service"))
    return initrd + bytes(-len(initrd) % 4) + newc(entries)


@final
class Agent:
    """The host side of the agent. ``path`` is the socket of its port."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._number = 0
        self._link: socket.socket | None = None

    def options(self) -> list[str]:
        """Return the QEMU options."""
        return [
            "-chardev",
            f"socket,id=agent,path={self._path},server=on,wait=off",
            "-device",
            "virtio-serial-pci",
            "-device",
            "virtserialport,chardev=agent,name=agent",
        ]

    def close(self) -> None:
        """Close the connection after the machine has stopped."""
        if self._link is not None:
            self._link.close()
            self._link = None

    def start(self, command: str) -> None:
        """Start a command without waiting for it."""
        self._send(command)

    def run(self, command: str, timeout_s: float = 300) -> Done:
        """Run a command and return its result, retrying while the machine is still booting.

        Raises TimeoutError.
        """
        end, asked_at = time.monotonic() + timeout_s, 0.0
        self._number += 1
        heard = b""
        while True:
            if time.monotonic() >= end:
                raise TimeoutError(f"no answer to {command!r} within {timeout_s:.0f} s")
            if not asked_at:
                self._send("")
                asked_at = time.monotonic()
            heard += self._receive()
            *lines, heard = heard.split(b"\n")
            for line in lines:
                answer = _answer(line)
                if answer is not None and answer["number"] == self._number:
                    if asked_at > 0:
                        asked_at = -1.0
                        self._number += 1
                        self._send(command)
                    else:
                        return Done(answer["code"], answer["out"], answer["err"])
            if asked_at > 0 and time.monotonic() > asked_at + 5:
                asked_at = 0.0

    def _send(self, command: str) -> None:
        self._open().sendall(json.dumps({"number": self._number, "run": command}).encode() + b"\n")

    def _receive(self) -> bytes:
        try:
            return self._open().recv(65536)
        except TimeoutError:
            return b""

    def _open(self) -> socket.socket:
        """Connect, waiting for a machine that is still starting."""
        end = time.monotonic() + 30
        while self._link is None:
            link = socket.socket(socket.AF_UNIX)
            try:
                link.connect(str(self._path))
            except FileNotFoundError, ConnectionRefusedError:
                link.close()
                if time.monotonic() > end:
                    raise
                time.sleep(0.2)
            else:
                link.settimeout(1)
                self._link = link
        return self._link


def _answer(line: bytes) -> dict[str, Any] | None:
    try:
        found = json.loads(line)
    except ValueError:
        return None
    return found if isinstance(found, dict) and "code" in found else None
