"""Use a new gateway while QEMU logs its block writes, and note when each thing was asked for and confirmed."""

import json
import random
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import NamedTuple

from tests.image.laptop import Laptop, allow_ssh, boot, fingerprint_on, ssh
from tests.image.machine import BOOT_S, Machine
from tests.image.replay.write_log import copy_disk
from tests.support.mqtt.wire import Wire
from tests.support.mqtt.wire_format import WireError

USER, PASSWORD = "admin", "correct horse"
CARD = f'hostname = "line-4"\nuser = {{ name = "{USER}", role = "admin", password = "{PASSWORD}" }}\n'
COLLECTOR = "historian"
MARKER = re.compile(rb"<message (\d+)>")
FAULTY = "without fdatasync"  # the last phase
# The facts that the recording changes, with their first values
FIRST = {"session": False, "quota_mib": None, "plc": False, "slot": "a", "confirmed": False}


class Change(NamedTuple):
    fact: str
    value: object
    asked: int
    confirmed: int


@dataclass
class Story:
    """What the clients saw. All times are positions in the log of writes."""

    phases: dict[str, int] = field(default_factory=dict)  # the begin of each
    acknowledged: list[int] = field(default_factory=list)  # for each message
    changes: list[Change] = field(default_factory=list)

    def phase_at(self, position: int) -> str:
        return [name for name, begin in self.phases.items() if begin <= position][-1]

    def messages_at(self, position: int) -> set[int]:
        return {number for number, acknowledged in enumerate(self.acknowledged) if acknowledged <= position}

    def allowed_at(self, position: int, fact: str) -> list[object]:
        """Return the last confirmed value, and that of a change which was under way."""
        allowed = [FIRST[fact]]
        for change in self.changes:
            if change.fact == fact and change.asked <= position:
                allowed = [change.value] if change.confirmed <= position else [*allowed, change.value]
        return allowed


class Recording:
    """The files of a recording: the disk before it, the log of writes, and the story."""

    def __init__(self, folder: Path) -> None:
        self.before, self.log, self.story_file = folder / "before.img", folder / "writes.log", folder / "story.json"

    def story(self) -> Story:
        saved = json.loads(self.story_file.read_text())
        return Story(saved["phases"], saved["acknowledged"], [Change(*change) for change in saved["changes"]])


def connect(gateway: Machine, client_id: str, clean: bool = True) -> Wire:
    """Connect as the admin, as soon as the broker answers."""
    end = time.monotonic() + BOOT_S
    login = {"username": USER, "password": PASSWORD, "timeout": 60}
    while True:
        try:  # without a client id, since a late attempt would take the session over
            Wire.connect(gateway.ports[1883], "", **login).close()
            return Wire.connect(gateway.ports[1883], client_id, clean=clean, **login)
        except (OSError, WireError) as error:
            if not gateway.is_running() or time.monotonic() > end:
                raise AssertionError(f"the broker does not answer: {gateway.said()[-3000:]}") from error
            time.sleep(1)


class Recorder:
    def __init__(self, gateway: Machine, recording: Recording) -> None:
        self._gateway, self._recording = gateway, recording
        self._laptop = Laptop(gateway.disk.parent)
        self._story = Story()

    def first_boot(self) -> None:
        self._gateway.grow(4 << 30)
        self._gateway.write("forebay.toml", CARD.encode())
        self.subscribe(self.switch_on())

    def switch_on(self) -> str:
        """Begin the recording, and return what the console shows."""
        gateway = self._gateway
        allow_ssh(gateway)
        copy_disk(gateway.disk, self._recording.before)
        self._recording.log.write_bytes(b"")
        gateway.write_log, gateway.reboots = self._recording.log, True
        self._begin("first boot")
        return boot(gateway)

    def subscribe(self, console: str) -> None:
        gateway, fingerprint = self._gateway, fingerprint_on(console)
        (self._laptop.folder / "pw").write_text(PASSWORD)
        login = f"--fingerprint {fingerprint} --user {USER} --password-file pw"
        self._laptop.until(f"login 127.0.0.1:{gateway.ports[8443]} --name line {login}")
        with self._change("session", True), connect(gateway, COLLECTOR, clean=False) as wire:
            wire.subscribe("line/#", qos=1)
        self._publish(20)

    def backlog(self) -> None:
        self._begin("backlog")
        self._publish(60)

    def checkpoints(self) -> None:
        """SQLite takes the journal's records after each MiB, and at once with a commit of over 256 KiB."""
        self._begin("checkpoints")
        for _ in range(2):
            self._publish(40, 30_000)
            self._publish(1, 300_000)
        self._publish(10)

    def settings_and_users(self) -> None:
        self._begin("settings and users")
        for fact, value, command in (
            ("quota_mib", 300, "config set store.max_bytes=300MiB"),
            ("plc", True, "user add plc --role device --password-file pw"),
            ("quota_mib", 400, "config set store.max_bytes=400MiB"),
            ("plc", False, "user remove plc"),
        ):
            with self._change(fact, value):
                self._laptop.run(f"--gateway line {command}")
            self._publish(3)

    def update(self, bundle: Path) -> None:
        self._begin("update")
        with self._change("slot", "b"):
            self._laptop.run(f"--gateway line update install {bundle}")
        self._publish(3)
        self._begin("trial boot")
        with self._change("confirmed", True):
            self._laptop.run("--gateway line reboot --yes")
            status = self._laptop.until("--gateway line update status", lambda status: status["ended"])
        assert (status["slot"], status["ended"][-1]["outcome"]) == ("b", "confirmed"), status
        self._publish(10)

    def without_fdatasync(self) -> None:
        """Restart the broker with a fault that the replay must find. It syncs its journal with ``os.fdatasync``."""
        fault = "mkdir /run/fault && echo 'import os; os.fdatasync = lambda _: None' >/run/fault/sitecustomize.py"
        site = "site=$(echo /opt/forebay/lib/python3*/site-packages)"
        add_it = "mount -t overlay -o lowerdir=/run/fault:$site overlay $site"  # the root is read-only
        self._begin("restart")
        ssh(self._gateway, f"{fault} && {site} && {add_it} && systemctl restart forebay.service")
        self._begin(FAULTY)
        self._publish(20)
        ssh(self._gateway, "sync")  # cuts lie before flushes, so there must be one

    def finish(self) -> None:
        self._gateway.kill()
        assert "I/O error" not in self._gateway.said()
        self._recording.story_file.write_text(json.dumps(asdict(self._story)))

    def _now(self) -> int:
        return self._recording.log.stat().st_size

    def _begin(self, phase: str) -> None:
        print(f"{time.strftime('%H:%M:%S')} {phase}", flush=True)
        self._story.phases[phase] = self._now()

    @contextmanager
    def _change(self, fact: str, value: object) -> Iterator[None]:
        asked = self._now()
        yield
        self._story.changes.append(Change(fact, value, asked, self._now()))

    def _publish(self, count: int, size: int = 50) -> None:
        with connect(self._gateway, "machine") as wire:
            for _ in range(count):
                number = len(self._story.acknowledged)
                wire.publish_done("line/1", b"<message %d>" % number + random.Random(number).randbytes(size), qos=1)
                self._story.acknowledged.append(self._now())
