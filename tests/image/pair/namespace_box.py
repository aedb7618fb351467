"""One box of a pair at native speed, inside a network namespace: namespace_box.py FOLDER LETTER.

The supervisor, keepalived and the gateway are real. A folder that both boxes share stands for DRBD, so the time for
e2fsck, the mounts and systemd is missing.
"""

import contextlib
import os
import select
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

from gateway import __version__
from gateway.appliance.pair import election
from gateway.appliance.pair.box import Box, say
from gateway.appliance.pair.link import ends_of
from gateway.appliance.pair.rules import Disk, Link, Mirror
from gateway.appliance.pair.supervisor import Supervisor
from gateway.appliance.provisioning import applying, pair_section
from gateway.appliance.provisioning.effects import Places, hold_listeners
from gateway.common.installation.pair import RUNTIME
from gateway.common.settings.file import stamp
from gateway.common.util.files import replace
from tests.support.process.pidfd import pidfd_open, pidfd_send_signal

NOTICE_S = 3.0  # at most, until DRBD drops a silent peer: ping-int and ping-timeout
# Like systemd, hand over a socket that listens already.
ACTIVATE = 'LISTEN_PID=$$ LISTEN_FDS=1 exec "$@" 3<&0 </dev/null'


class NamespaceBox(Box):
    def __init__(self, top, letter):
        self.root = top / letter
        self.other = top / ("b" if letter == "a" else "a")
        self.places = Places(self.root / "fat", self.root / "own", top / "etc/forebay.toml", top / "data")
        self.folder = self.places.own / pair_section.FOLDER
        for folder in (self.folder, self.places.data, self.root / RUNTIME):
            folder.mkdir(parents=True, exist_ok=True)
        (self.places.own / "machine-id").write_text(letter * 32)
        self.provision()
        self.section = pair_section.stored(self.places.own)
        self.ends = ends_of(self.section)

    def provision(self):
        now_ms = time.time_ns() // 1_000_000
        assert applying.apply(self.places, contextlib.nullcontext, now_ms, stamp(), hosts=["a", "b"]).errors == []
        hold_listeners(self.places, self.root / "socket.conf")

    def mirror(self):
        replace(self.root / "alive", str(time.monotonic()).encode(), lasting=False)
        alive = self.other / "alive"
        if alive.exists() and time.monotonic() - float(alive.read_text()) < NOTICE_S:
            return Mirror(Link.CONNECTED, Disk.WHOLE, Disk.WHOLE, (self.other / "primary").exists())
        return Mirror(Link.DIALING, Disk.WHOLE)

    def start(self, in_doubt, peer_hostname):
        (self.root / "primary").touch()
        self.provision()
        command = [sys.executable, "-m", "gateway", "run", "--config", self.places.settings]
        with socket.create_server(("0.0.0.0", 1883)) as listener:  # the broker dies with the supervisor's group
            broker = subprocess.Popen(
                ["sh", "-c", ACTIVATE, "sh", *command], stdin=listener, process_group=os.getppid()
            )
        (self.root / "primary").write_text(str(broker.pid))

    def stop(self):
        broker = pidfd_open(int((self.root / "primary").read_text()))
        pidfd_send_signal(broker, signal.SIGTERM)
        select.select([broker], [], [])
        (self.root / "primary").unlink()
        say("the gateway has stopped")

    def reboot(self, reason):
        sys.exit(reason)

    def create_volume(self):
        return "shared"

    def copied_percent(self):
        return 0

    def volume_bytes(self):
        return 1

    def partition_bytes(self):
        return 1

    def has_cable(self):
        return True

    def join(self):
        pass

    def defect(self):
        return ""

    def broker_answers(self):
        return True

    def take_failure(self):
        return ""

    def is_disk_hung(self, now):
        return False

    def follow_clock(self, active):
        """Both boxes have this machine's clock."""


def main(top, letter):
    box = NamespaceBox(Path(top), letter)
    runtime = box.root / RUNTIME
    election.configure(box.section, runtime)
    files = ["--use-file", runtime / election.CONFIG, "--pid", runtime / "pid", "--vrrp_pid", runtime / "vrrp.pid"]
    subprocess.Popen(["keepalived", "--dont-fork", "--vrrp", "--log-console", "--no-syslog", *files])
    Supervisor(box, __version__, letter).run(lambda: None)


if __name__ == "__main__":
    main(*sys.argv[1:])
