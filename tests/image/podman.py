"""Run the container archive ``FOREBAY_ARCHIVE`` under podman."""

import json
import os
import re
import subprocess
from pathlib import Path

from tests.support.process.harness import free_port
from tests.support.process.waiting import wait_for

ARCHIVE = Path(os.environ.get("FOREBAY_ARCHIVE", ""))
IS_NATIVE = ARCHIVE.name.endswith({"x86_64": "amd64", "aarch64": "arm64"}.get(os.uname().machine, "") + ".tar.zst")
NAME = f"forebay-test-{os.getpid()}"
WAIT_S = 900


def podman(*words: object, check: bool = True) -> str:
    done = subprocess.run(["podman", "--runtime", "runc", *map(str, words)], capture_output=True, text=True)
    assert not check or done.returncode == 0, done
    return done.stdout + done.stderr


class Container:
    def __init__(self) -> None:
        self.image = re.findall(r"Loaded image.*: (\S+)", podman("load", "--input", ARCHIVE))[0]
        self.mqtt, self.tls, self.https = free_port(), free_port(), free_port()

    def start(self, *options: str) -> str:
        """Start a new container on loopback ports, and return its log once it serves."""
        ports = {"LISTEN": self.mqtt, "LISTENERS_TLS": self.tls, "HTTP_LISTEN_TLS": self.https}
        podman(
            "run",
            "--detach",
            "--name",
            NAME,
            "--pull=never",
            "--network=host",
            "--read-only",
            "--read-only-tmpfs=false",
            "--cap-drop=all",
            "--security-opt=no-new-privileges",
            "--env=QEMU_CPU",  # as tools/container has chosen it
            "--ulimit=nofile=4096:4096",
            "--ulimit=nproc=4096:4096",
            *(f"--env=FOREBAY_{key}=127.0.0.1:{port}" for key, port in ports.items()),
            *options,
            self.image,
        )
        wait_for(lambda: "status page and metrics at" in self.log() or not self.state()["Running"], "it starts", WAIT_S)
        assert self.state()["Running"], self.log()
        return self.log()

    def log(self) -> str:
        return podman("logs", NAME)

    def state(self) -> dict:
        return json.loads(podman("inspect", NAME))[0]["State"]
