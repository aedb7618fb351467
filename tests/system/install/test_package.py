"""Install, sandbox, upgrade, break, remove and purge the Debian package on a clean Debian under a real systemd.

Building the package twice and bootstrapping Debian takes minutes, so this runs only with FOREBAY_PACKAGE=1, or with
FOREBAY_PACKAGE set to the colon-separated paths of two packages, versions 1.0.0 and 1.0.1.
"""

import contextlib
import gzip
import json
import os
import shutil
import subprocess
import sys
import urllib.request
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.appliance.systemd_container import Machine, debian, missing
from tests.support.mqtt import wire_format as mqtt
from tests.support.mqtt.wire import Wire
from tests.support.process.harness import REPO, free_port
from tests.support.process.waiting import wait_for
from tests.system.install.clients import FOREVER, Knocking, Queue

WHY = missing() or ("" if os.environ.get("FOREBAY_PACKAGE") else "takes minutes: FOREBAY_PACKAGE=1 runs it")
pytestmark = [pytest.mark.skipif(bool(WHY), reason=WHY), pytest.mark.timeout(2700)]

BUILD = REPO / "build" / "deb"
ARCHIVE = BUILD / "debian.tar"
PYTHON = "/opt/forebay/bin/python3"
QUIET = {"DEBIAN_FRONTEND": "noninteractive"}


def built(version: str) -> Path:
    line = [sys.executable, str(REPO / "tools" / "deb.py"), "--version", version]
    done = subprocess.run(line, stdout=subprocess.PIPE, text=True, check=True)
    return Path(done.stdout.splitlines()[-1])


@pytest.fixture(scope="module")
def packages() -> tuple[Path, Path]:
    given = os.environ["FOREBAY_PACKAGE"].split(":")
    if len(given) == 2:
        return Path(given[0]), Path(given[1])
    return built("1.0.0"), built("1.0.1")


@pytest.fixture(scope="module")
def port() -> int:
    return free_port()


@pytest.fixture(scope="module")
def page() -> int:
    return free_port()


@pytest.fixture(scope="module")
def disk(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A block device with a small ext4 file system."""
    image = tmp_path_factory.mktemp("disk") / "data.img"
    with image.open("wb") as out:
        out.truncate(192 << 20)
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-m", "0", str(image)], check=True)
    device = subprocess.run(
        ["losetup", "--find", "--show", str(image)], stdout=subprocess.PIPE, text=True, check=True
    ).stdout.strip()
    yield device
    subprocess.run(["losetup", "--detach", device], check=True)


@pytest.fixture(scope="module")
def machine(
    tmp_path_factory: pytest.TempPathFactory, packages: tuple[Path, Path], port: int, page: int, disk: str
) -> Iterator[Machine]:
    if not ARCHIVE.exists():
        debian(ARCHIVE, packages[0])
    root = tmp_path_factory.mktemp("machine") / "root"
    root.mkdir()
    subprocess.run(["tar", "-xf", str(ARCHIVE), "-C", str(root)], check=True)
    for package in packages:
        shutil.copy(package, root / "root")
    shutil.copytree(
        REPO / "tests", root / "root" / "tests", ignore=shutil.ignore_patterns("node_modules", "__pycache__")
    )
    (root / "etc/forebay").mkdir()
    (root / "etc/forebay/forebay.toml").write_text(
        f'data_dir = "/var/lib/forebay"\nlisten = ["127.0.0.1:{port}"]\n'
        f'store.min_free_bytes = "1MiB"\n\n[http]\nlisten = ["127.0.0.1:{page}"]\n'
    )
    with Machine(root, disk) as booted:
        yield booted


def test_package_installs_and_its_service_runs(machine: Machine, packages: tuple[Path, Path], port: int) -> None:
    machine.run("dpkg", "-i", f"/root/{packages[0].name}", env=QUIET)
    assert machine.asks("systemctl", "is-active", "forebay.service") == "active"
    Wire.connect(port).close()
    assert machine.asks("id", "-u", "forebay") == "5883"
    state = json.loads(machine.asks("forebay", "service", "status", "--json"))
    assert state["text"] == f"listening on 127.0.0.1:{port}"
    assert state["listeners"] == [{"address": f"127.0.0.1:{port}", "held": True}]
    assert "compiled" in machine.run("journalctl", "-u", "forebay.service", "-o", "cat")
    page = gzip.decompress((machine.root / "usr/share/man/man1/forebay.1.gz").read_bytes()).decode()
    assert page.startswith(".TH FOREBAY 1 ") and ".SH COMMANDS" in page


def test_broker_and_web_ui_run_inside_the_systemd_sandbox(machine: Machine, port: int, page: int) -> None:
    broker = machine.asks("systemctl", "show", "-P", "MainPID", "forebay.service")
    pages = machine.asks("cat", f"/proc/{broker}/task/{broker}/children").split()
    assert len(pages) == 1, "the status page does not run"
    for name, pid in (("broker", broker), ("page", pages[0])):
        state = machine.run("cat", f"/proc/{pid}/status")
        for line in ("NoNewPrivs:\t1", "Seccomp:\t2", "CapEff:\t0000000000000000", "CapBnd:\t0000000000000000"):
            assert line in state, (name, line)
        assert "Uid:\t5883" in state
    wait_for(lambda: is_healthy(page), "the web process does not answer")


def is_healthy(page):
    with contextlib.suppress(OSError), urllib.request.urlopen(f"http://127.0.0.1:{page}/healthz") as response:
        return response.status == 200


def test_an_idle_broker_and_its_web_process_take_at_most_120_mb(machine: Machine) -> None:
    broker = machine.asks("systemctl", "show", "-P", "MainPID", "forebay.service")
    pids = [broker, *machine.asks("cat", f"/proc/{broker}/task/{broker}/children").split()]
    kib = [int(machine.asks("grep", "VmRSS", f"/proc/{pid}/status").split()[1]) for pid in pids]
    print(f"RSS in KiB: {kib}")
    assert len(kib) == 2 and sum(kib) * 1024 <= 120e6


def test_the_support_bundle_has_the_stacks_of_the_broker_in_its_sandbox(machine: Machine) -> None:
    machine.run("forebay", "support-bundle", "/root/support.zip")
    stacks = json.loads(zipfile.ZipFile(machine.root / "root/support.zip").read("stacks.json"))
    assert "MainThread" in [thread["name"] for thread in stacks["threads"]] and stacks["tasks"]


def test_users_and_boot_id_work_in_the_sandbox(machine: Machine, port: int) -> None:
    """Password hashing through cffi, the control socket and files written by root all work inside the sandbox."""
    machine.run("forebay", "user", "add", "ana", env={"FOREBAY_PASSWORD": "secret"})
    assert machine.asks("stat", "-c", "%U %a", "/var/lib/forebay/passwd") == "forebay 600"
    Wire.connect(port, "a", 5, username="ana", password="secret").close()
    Wire.connect(port, "a", 5, username="ana", password="wrong", code=0x86).close()
    machine.run("forebay", "user", "remove", "ana", "--yes", check=False)
    machine.run("rm", "-f", "/var/lib/forebay/passwd")
    machine.run("systemctl", "restart", "forebay.service")
    boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    assert boot in machine.run(PYTHON, "-c", METAS)


METAS = """
import sqlite3
print(sqlite3.connect("/var/lib/forebay/forebay.db").execute("SELECT * FROM meta").fetchall())
"""


def test_upgrade_keeps_sessions_and_refuses_no_connection(
    machine: Machine, packages: tuple[Path, Path], port: int
) -> None:
    queue = Queue(port)
    queue.open()
    queue.publish(b"before the upgrade")
    with Knocking(port) as knocking:
        machine.run("dpkg", "-i", f"/root/{packages[1].name}", env=QUIET)
        came_in = knocking.came_in
        wait_for(lambda: knocking.came_in >= came_in + 5, "nobody comes in after the upgrade")
    queue.publish(b"after the upgrade")
    queue.check()
    print(f"upgrade: longest wait {knocking.longest_s:.2f} s, {knocking.came_in} came in, {len(knocking.cut)} cut off")
    assert knocking.refused == []
    assert len(knocking.cut) <= 1, knocking.cut
    assert machine.asks("dpkg-query", "-W", "-f", "${Version}", "forebay") == "1.0.1"


def test_service_recovers_from_system_faults(machine: Machine, port: int, disk: str) -> None:
    """The faults are kill -9, a frozen process, a full disk, and then a file system error."""
    machine.run("mkdir", "-p", "/etc/systemd/system/forebay.service.d")
    drop_in = machine.root / "etc/systemd/system/forebay.service.d/soon.conf"
    drop_in.write_text("[Service]\nWatchdogSec=6s\nTimeoutAbortSec=2s\n")
    machine.run("systemctl", "daemon-reload")
    machine.run("systemctl", "restart", "forebay.service")
    faults = ("env", "-C", "/root", PYTHON, "-m", "tests.support.appliance.faults", "--port", str(port))
    print(machine.run(*faults, "kill", "freeze", "full"))
    told = machine.run(*faults, "readonly")
    machine.reboot(lambda: subprocess.run(["e2fsck", "-fy", disk], capture_output=True, check=False))
    machine.run(*faults, "check", "--expect", told.splitlines()[0])


def test_package_removal_keeps_the_data_and_purge_asks_first(
    machine: Machine, packages: tuple[Path, Path], port: int
) -> None:
    database = machine.root / "etc/forebay/forebay.toml"
    machine.run("dpkg", "--remove", "forebay", env=QUIET)
    assert machine.asks("systemctl", "is-active", "forebay.service") != "active"
    with pytest.raises(ConnectionRefusedError):
        Wire.connect(port)
    assert not (machine.root / "opt/forebay").exists()
    assert database.exists()
    assert machine.asks("ls", "/var/lib/forebay/forebay.db")
    machine.run("dpkg", "--purge", "forebay", env=QUIET)
    assert database.exists(), "a purge without an answer deleted it"
    machine.run("dpkg", "-i", f"/root/{packages[1].name}", env=QUIET)
    with Wire.connect(port, "faults-reader", 5, clean=False, props=FOREVER) as wire:
        assert wire.connack is not None and wire.connack["present"] == 1, "the session is gone"
        wire.send(mqtt.disconnect(5))
    machine.run("sh", "-c", "echo forebay forebay/purge_data boolean true | debconf-set-selections")
    machine.run("dpkg", "--purge", "forebay", env=QUIET)
    assert not (machine.root / "etc/forebay").exists()
    assert machine.asks("ls", "-A", "/var/lib/forebay") == ""
    left = machine.run("find", "/etc/systemd", "/lib/systemd", "/var/lib/systemd", "-name", "forebay*")
    assert left.replace("/etc/systemd/system/forebay.service.d\n", "") == ""
