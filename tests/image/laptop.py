"""A stand-in for the user's computer, which runs the ``forebay`` command in a separate folder."""

import json
import os
import re
import shlex
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, final

from gateway.appliance.image.keys import find_signing
from gateway.appliance.image.signing import Signing
from tests.image.machine import BOOT_S, Machine, free_port

REPO = Path(__file__).parents[2]
READY = "Enter: refresh"  # on the console


@final
class Laptop:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._env = {name: value for name, value in os.environ.items() if not name.startswith("FOREBAY_")}
        self._env["XDG_CONFIG_HOME"] = str(folder / "config")

    def start(self, line: str) -> subprocess.Popen[str]:
        print(f"{time.strftime('%H:%M:%S')} forebay {line}", flush=True)
        return subprocess.Popen(
            [sys.executable, "-m", "gateway", *shlex.split(line)],
            cwd=self.folder,
            env=self._env,
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )

    def attempt(self, line: str) -> subprocess.CompletedProcess[str]:
        with self.start(line) as process:
            try:
                out, err = process.communicate(timeout=3 * BOOT_S)
            finally:
                process.kill()
        return subprocess.CompletedProcess(line, process.returncode, out, err)

    def run(self, line: str) -> str:
        done = self.attempt(line)
        assert done.returncode == 0, done
        return done.stdout

    def until(self, line: str, condition: Callable[[Any], object] = lambda _: True) -> Any:
        """Repeat a command with --json until the gateway answers and the result meets the condition."""
        end = time.monotonic() + 2 * BOOT_S
        while True:
            done = self.attempt(f"{line} --json")
            if done.returncode == 0 and condition(result := json.loads(done.stdout)):
                return result
            assert time.monotonic() < end, done
            time.sleep(5)

    def bundle(self, built: Path, board: str, keys: Signing | None = None) -> Path:
        """Create the update bundle of a build's folder here, where no other test run replaces it.

        It is signed with ``keys``, or else with those of the build.
        """
        keys = keys or find_signing(None, built.parent, print)
        out = self.folder / f"bundle-{keys.folder.name}"
        (out / board).mkdir(parents=True)
        (out / board / "slot").symlink_to(built / "slot")
        self.run(f"image bundle --board {board} --out {out} --signing {keys.folder} --tree {REPO}")
        (bundle,) = (out / board).glob("*.raucb")
        return bundle


def boot(gateway: Machine) -> str:
    """Switch the gateway on, and return what the console shows."""
    since = len(gateway.said())
    gateway.start()
    return gateway.wait_for(READY, since)


def log_in(gateway: Machine, since: int, admin: str, password: str) -> None:
    """Answer the console, which asks for a login before each action once an admin exists."""
    gateway.wait_for("admin user", since)
    gateway.type(f"{admin}\n")
    gateway.wait_for("admin password", since)
    gateway.type(f"{password}\n")


def shut_down(gateway: Machine, since: int, login: tuple[str, str] | None = None) -> None:
    """Shut down from the console."""
    gateway.wait_for(READY, since)
    gateway.type("r\n")
    if login:
        log_in(gateway, since, *login)
    gateway.wait_for("reboot? y/N", since)
    gateway.type("y\n")
    gateway.wait(BOOT_S)


def fingerprint_on(console: str) -> str:
    return str(re.findall(r"(?:[0-9A-F]{2}:){31}[0-9A-F]{2}", console)[-1])


def setup_code_on(console: str) -> str:
    return str(re.findall(r"setup code (\w{4}-\w{4}-\w{4})", console)[-1])


def allow_ssh(gateway: Machine) -> None:
    """Put a new public key on the card."""
    key = gateway.disk.with_name("key")
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    gateway.ports[22] = free_port()
    gateway.write("authorized_keys", key.with_suffix(".pub").read_bytes())


def ssh(gateway: Machine, line: str) -> str:
    """Run a command as root, once the server answers."""
    command = ["ssh", "-F", "/dev/null", "-o", "BatchMode=yes", "-o", "StrictHostKeyChecking=no"]
    command += ["-o", "UserKnownHostsFile=/dev/null", "-o", "IdentitiesOnly=yes", "-p", str(gateway.ports[22])]
    command += ["-i", str(gateway.disk.with_name("key")), "root@127.0.0.1", line]
    end = time.monotonic() + BOOT_S
    while (done := subprocess.run(command, capture_output=True, text=True)).returncode == 255:
        assert time.monotonic() < end, done
        time.sleep(2)
    assert done.returncode == 0, done
    return done.stdout
