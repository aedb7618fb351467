"""An unmodified image in QEMU, with its cables and its faults.

Besides the plant port and the direct link it has a service port, so that SSH works whichever cable is cut.
"""

import contextlib
import itertools
import json
import os
import select
import shlex
import signal
import subprocess

from gateway.common.installation.pair import SERVING, STATUS
from tests.image.laptop import allow_ssh
from tests.image.machine import Machine, unpack
from tests.image.pair.network import ip
from tests.image.pair.progress import say

DISK_BYTES = 4_000_000_000
PLANT, LINK = "plant", "link"
PCI_SLOTS = {PLANT: 8, LINK: 9}  # which make them enp0s8 and enp0s9
DIAGNOSES = {
    "journal": "journalctl --no-pager -o short-precise -n 10000",
    "dmesg": "dmesg",
    "state": f"cat /proc/drbd /{STATUS} /settings/forebay-errors.txt; ip address; df; date",
}
_numbers = itertools.count(1)


class Box:
    def __init__(self, folder, built, letter, card):
        self.letter, self._number = letter, next(_numbers)
        self.name = f"{letter}{self._number}"
        self.folder = folder / self.name
        self.folder.mkdir()
        self.is_frozen = self.has_disk_errors = False
        self._last_status = self._shell = None
        self.machine = Machine(self.folder, "amd64", built.manifest)
        self.machine.cores, self.machine.reboots, self.machine.ports = 1, True, {}
        unpack(built.image, self.machine.disk)
        self.machine.grow(DISK_BYTES)
        self.machine.write("forebay.toml", card.encode())
        allow_ssh(self.machine)
        self._write_ssh_script()
        for port, slot in PCI_SLOTS.items():
            tap, mac = f"{port}-{self.name}", f"52:54:00:00:{self._number:02x}:{slot:02x}"
            ip(f"tuntap add {tap} mode tap")
            ip(f"link set {tap} arp off up")
            self.machine.extra += ["-netdev", f"tap,id={port},ifname={tap},script=no,downscript=no"]
            self.machine.extra += ["-device", f"virtio-net-pci,netdev={port},addr={slot},mac={mac},romfile="]
        self.attach()

    def _write_ssh_script(self):
        """The script works from any shell. Its commands share one connection, since a login takes seconds."""
        namespace = subprocess.check_output(["ip", "netns", "identify", str(os.getpid())], text=True).strip()
        options = ["BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "IdentitiesOnly=yes"]
        options += ["LogLevel=ERROR", "ConnectTimeout=60", "ServerAliveInterval=30"]
        options += ["ControlMaster=auto", "ControlPersist=600", f"ControlPath={self.folder}/ssh.sock"]
        words = ["ip", "netns", "exec", namespace, "ssh", "-F", "/dev/null", "-i", str(self.folder / "key")]
        words += [*(f"-o{option}" for option in options), "-p", str(self.machine.ports[22]), "root@127.0.0.1"]
        (self.folder / "ssh").write_text(f'#!/bin/sh\nexec {shlex.join(words)} "$@"\n')
        (self.folder / "ssh").chmod(0o700)

    def power_on(self):
        say(f"{self.name}: power on; log in with {self.folder}/ssh; console in {self.machine.log}")
        self.machine.start()

    def power_off(self):
        if self.machine.is_running():
            say(f"{self.name}: power off")
        self.machine.kill()
        self._close_shell()
        self.is_frozen = self.has_disk_errors = False

    def destroy(self):
        self.power_off()
        self.machine.disk.unlink(missing_ok=True)

    def attach(self):
        ip(f"link set {PLANT}-{self.name} master switch-{self.letter}")
        ip(f"link set {LINK}-{self.name} master direct")

    def detach(self, ports=(PLANT, LINK)):
        """Let the cables lead nowhere. The ports keep their carrier."""
        for port in ports:
            ip(f"link set {port}-{self.name} nomaster")

    def set_carrier(self, port, up):
        self.machine.qmp("set_link", {"name": port, "up": up})

    def freeze(self):
        """Unlike QEMU's own pause, a signal lets the guest's clock go on."""
        say(f"{self.name}: frozen")
        self.machine.send_signal(signal.SIGSTOP)
        self.is_frozen = True

    def thaw(self):
        self.machine.send_signal(signal.SIGCONT)
        self.is_frozen = False

    def fail_disk(self):
        """Fail every write, as a worn card does, until the power is cut."""
        say(f"{self.name}: the disk fails")
        rule = {"event": "write_aio", "iotype": "write"}
        faulty = {"driver": "blkdebug", "node-name": "faulty", "image": "medium-file", "inject-error": [rule]}
        self.machine.qmp("blockdev-add", faulty)
        self.machine.qmp("blockdev-reopen", {"options": [{"driver": "raw", "node-name": "medium", "file": "faulty"}]})
        self.has_disk_errors = True

    def written_bytes(self):
        (disk,) = (row for row in self.machine.qmp("query-blockstats") if row["device"] == "disk")
        return disk["stats"]["wr_bytes"]

    def attempt(self, line, timeout_s=60):
        """Run a command as root. As with ssh, the exit code is 255 if the box does not answer."""
        no_answer = subprocess.CompletedProcess(line, 255, "", "no answer")
        if self.is_frozen or not self.machine.is_running():
            return no_answer
        command = [self.folder / "ssh", line]
        try:
            return subprocess.run(
                command, stdin=subprocess.DEVNULL, capture_output=True, errors="replace", timeout=timeout_s
            )
        except subprocess.TimeoutExpired:
            return no_answer

    def run(self, line):
        done = self.attempt(line)
        assert done.returncode == 0, f"{self.name}: {done}"
        return done.stdout.strip()

    def _poll(self, builtins):
        """Return the line that a lasting shell prints, or "". A new process would cost the guest a second."""
        if self.is_frozen or not self.machine.is_running():
            return ""
        if self._shell is None:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
            self._shell = subprocess.Popen([self.folder / "ssh", "exec bash"], bufsize=0, **pipes)
        with contextlib.suppress(BrokenPipeError):
            self._shell.stdin.write(f"{builtins}\n".encode())
            if select.select([self._shell.stdout], [], [], 120)[0] and (line := self._shell.stdout.readline()):
                return line.decode().strip()
        self._close_shell()
        return ""

    def _close_shell(self):
        if self._shell is not None:
            with self._shell:
                self._shell.kill()
            self._shell = None

    def status(self):
        """Return the pair's status as this box sees it, or {} if it tells none."""
        status = json.loads(self._poll(f'text=; read -r text </{STATUS}; printf "%s\\n" "$text"') or "{}")
        if status and status != self._last_status:
            roles = f"{status['this']['role']}, the other {status['other']['role']}"
            say(f"{self.name}: {roles}: {status['state']} {status['reason']}")
        self._last_status = status
        return status

    def state(self):
        return self.status().get("state")

    def reason(self):
        return self.status().get("reason", "")

    def serves(self):
        return self._poll(f"test -e /{SERVING}; echo $?") == "0"

    def broker_run(self):
        """Return an id that changes with each start of the broker, or "" without an answer."""
        return self.attempt("systemctl show -P InvocationID forebay.service").stdout.strip()

    def save_diagnoses(self, label):
        for name, line in DIAGNOSES.items():
            done = self.attempt(line)
            (self.folder / f"{label}.{name}").write_text(done.stdout + done.stderr)
        say(f"{self.name}: saved {self.folder}/{label}.*")
