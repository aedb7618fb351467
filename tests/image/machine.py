"""Runs an image in QEMU without KVM, with UEFI firmware and a disk that keeps flushed writes.

QEMU has no firmware for a Raspberry Pi 3, so the files it would load are read from the disk's boot partition at each
start.
"""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, final

from tests.support.process.waiting import wait_for

MIB = 1 << 20
BOOT_S = 900.0  # to the first answer, on a machine that has other work as well
FIRMWARE = {
    "amd64": (Path("/usr/share/OVMF/OVMF_CODE_4M.fd"), Path("/usr/share/OVMF/OVMF_VARS_4M.fd")),
    "arm64": (Path("/usr/share/AAVMF/AAVMF_CODE.fd"), Path("/usr/share/AAVMF/AAVMF_VARS.fd")),
}
COMMANDS = {
    "amd64": ["qemu-system-x86_64", "-machine", "q35", "-accel", "tcg,thread=multi", "-cpu", "qemu64"],
    "arm64": ["qemu-system-aarch64", "-machine", "virt", "-accel", "tcg,thread=multi", "-cpu", "cortex-a72"],
    "pi": ["qemu-system-aarch64", "-machine", "raspi3b", "-accel", "tcg,thread=multi"],
}
KINDS = {"x86-64": "amd64", "arm64": "arm64", "rpi": "pi"}  # of machine, for each board
SERIAL_PORTS = {"amd64": "ttyS0", "arm64": "ttyAMA0", "pi": "ttyS1"}  # that lead to the log
PI_TREE = "bcm2837-rpi-3-b.dtb"
PI_MAC = "b8:27:eb:00:00:01"  # a made-up one would not be taken for a cable


def free_port() -> int:
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        port: int = sock.getsockname()[1]
        return port


@final
class Machine:
    """A virtual machine with one disk and firmware variables that persist across starts.

    ``arch``: a key of COMMANDS; ``ports``: guest port -> port on loopback; ``parts``: names of the disk's partitions.
    """

    def __init__(self, folder: Path, arch: str, manifest: dict[str, Any]) -> None:
        self.disk = folder / "disk.img"
        self.log = folder / "console.log"
        self.ports = {1883: free_port(), 8883: free_port(), 8443: free_port()}
        self.extra: list[str] = []
        self.network: list[str] = []  # more options of QEMU's user network
        self.cores = int(os.environ.get("FOREBAY_CORES", "2"))
        self.address = ""  # that the ports lead to, if not the one from DHCP
        self.controller = ""  # a SCSI controller for the disk, in place of virtio
        self.reboots = False  # a reset starts it again, rather than ends it
        self.restricted = True  # it reaches nobody by itself; else whom this machine's network namespace reaches
        self.write_log: Path | None = None  # an empty file, in which QEMU logs each write and flush of the disk
        # Most tests also want the kernel's messages in the log. These options outlast an update of the image.
        self.kernel_options = [f"console={SERIAL_PORTS[arch]},115200"]
        self.has_serial_port = True
        self.tap = ""  # an interface of this machine that the cable leads to, in place of QEMU's user network
        self.usb_disk: Path | None = None  # to boot from
        self._arch = arch
        self._socket = folder / "console.sock"
        self._offsets: dict[str, int] = {part["name"]: part["start_mib"] * MIB for part in manifest["partitions"]}
        self.parts = [part["name"] for part in manifest["partitions"]]
        self._offsets.setdefault("settings", self._offsets["boot"])
        self._folder = folder
        if arch in FIRMWARE:
            shutil.copyfile(FIRMWARE[arch][1], folder / "firmware.vars")
        self._process: subprocess.Popen[bytes] | None = None

    def grow(self, size: int) -> None:
        """Enlarge the disk, as if the image had been written to a disk of that many bytes."""
        with open(self.disk, "r+b") as disk:
            disk.truncate(size)

    def read(self, name: str, partition: str = "settings") -> bytes:
        """A file of a FAT partition. Raises FileNotFoundError."""
        done = subprocess.run(["mcopy", "-n", "-i", self._fat(partition), f"::{name}", "-"], capture_output=True)
        if done.returncode:
            raise FileNotFoundError(name)
        return done.stdout

    def write(self, name: str, data: bytes, partition: str = "settings") -> None:
        """Put a file onto a FAT partition, as a person does with the card in a reader."""
        subprocess.run(["mcopy", "-o", "-i", self._fat(partition), "-", f"::{name}"], input=data, check=True)

    def offset(self, partition: str) -> int:
        """Return a partition's offset on the disk in bytes."""
        return self._offsets[partition]

    def sectors(self, partition: str) -> bytes:
        """Return all bytes of a partition that another one follows."""
        start = self.offset(partition)
        end = min(offset for offset in self._offsets.values() if offset > start)
        with self.disk.open("rb") as disk:
            disk.seek(start)
            return disk.read(end - start)

    def _fat(self, partition: str) -> str:
        return f"{self.disk}@@{self.offset(partition)}"

    def start(self) -> None:
        assert self._process is None
        hostfwds = [f"hostfwd=tcp:127.0.0.1:{own}-{self.address}:{port}" for port, own in self.ports.items()]
        forwards = ",".join([*hostfwds, *self.network])
        command = [*COMMANDS[self._arch], "-m", "1024", "-display", "none", "-nodefaults"]
        command += [] if self.reboots else ["-no-reboot"]
        # writeback gives the guest a write cache, and its flushes reach the file
        drive = f"file={self.disk},format=raw,cache=writeback,node-name=medium,file.node-name=medium-file"
        restrict = "on" if self.restricted else "off"
        user_network = f"user,id=net,restrict={restrict},{forwards}"
        command += ["-netdev", f"tap,id=net,ifname={self.tap},script=no,downscript=no" if self.tap else user_network]
        if self._arch == "pi":
            command += [*self._as_the_firmware(), "-drive", f"{drive},if=sd"]
            command += ["-device", f"usb-net,netdev=net,mac={PI_MAC}"]
            command += ["-serial", "null"]  # the console is the second one
        else:
            command += ["-smp", str(self.cores)]
            command += ["-drive", f"if=pflash,format=raw,readonly=on,file={FIRMWARE[self._arch][0]}"]
            command += ["-drive", f"if=pflash,format=raw,file={self._folder / 'firmware.vars'}"]
            command += self._logged_disk() if self.write_log else ["-drive", f"{drive},if=none,id=disk"]
            if self.controller:
                command += ["-device", self.controller, "-device", "scsi-hd,drive=disk"]
                command += ["-drive", f"file={self._loader_disk()},format=raw,readonly=on,if=none,id=loader"]
            command += ["-device", f"virtio-blk-pci,drive={'loader' if self.controller else 'disk'},bootindex=1"]
            if self.usb_disk:
                command += ["-device", "qemu-xhci", "-drive", f"file={self.usb_disk},format=raw,if=none,id=usb"]
                command += ["-device", "usb-storage,drive=usb,removable=on,bootindex=0"]
            if self.kernel_options:
                options = " ".join(self.kernel_options).replace(",", ",,")
                command += ["-smbios", f"type=11,value=io.systemd.boot.kernel-cmdline-extra={options}"]
            command += ["-device", "virtio-net-pci,netdev=net,romfile="]
            command += ["-object", "rng-random,id=rng,filename=/dev/urandom", "-device", "virtio-rng-pci,rng=rng"]
        command += [
            "-chardev",
            f"socket,id=console,path={self._socket},server=on,wait=off,logfile={self.log},logappend=on",
        ]
        command += ["-qmp", f"unix:{self._folder / 'qmp.sock'},server=on,wait=off"]
        command += ["-serial", "chardev:console"] if self.has_serial_port else []
        command += self.extra
        self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL)

    def _logged_disk(self) -> list[str]:
        """The guest gets only plain writes and flushes. The host need not sync, since the log has the flushes."""
        options = ["driver=blklogwrites", "node-name=disk"]
        for role, path in (("file", self.disk), ("log", self.write_log)):
            options += [f"{role}.driver=file", f"{role}.filename={path}", f"{role}.cache.no-flush=on"]
        words = ["-blockdev", ",".join(options)]
        # a merged request can have more buffers than QEMU can write to the log at once, and then fails
        for feature in ("discard", "write-zeroes", "request-merging"):
            words += ["-global", f"virtio-blk-device.{feature}=off"]
        return words

    def _loader_disk(self) -> Path:
        """Copy the boot partition to another disk, for firmware that has no driver for the main disk's controller.

        The copy has the same id, but is the second partition of its disk, so the initrd must find the real one.
        """
        table = json.loads(subprocess.run(["/sbin/sfdisk", "--json", self.disk], capture_output=True).stdout)
        boot, copy = table["partitiontable"]["partitions"][0], self._folder / "loader.img"
        with self.disk.open("rb") as source, copy.open("wb") as target:
            target.seek(source.seek(boot["start"] * 512))
            target.write(source.read(boot["size"] * 512) + bytes(MIB))
        fields = ", ".join(f"{key}={boot[key]}" for key in ("start", "size", "type", "uuid"))
        subprocess.run(["/sbin/sfdisk", "-q", copy], input=f"label: gpt\n{copy}2: {fields}\n", text=True, check=True)
        return copy

    def _as_the_firmware(self) -> list[str]:
        """Return the files that the Pi's firmware would load according to config.txt."""
        settings = self.read("config.txt", "boot").decode()
        told = dict(re.findall(r"^(\w+)[= ]([^\s]+)", settings, re.MULTILINE))
        loaded = {"-kernel": told["kernel"], "-initrd": told["initramfs"], "-dtb": PI_TREE}
        words = []
        for option, name in loaded.items():
            (self._folder / name).write_bytes(self.read(told["os_prefix"] + name, "boot"))
            words += [option, str(self._folder / name)]
        line = self.read(f"{told['os_prefix']}cmdline.txt", "boot").decode().strip()
        line = " ".join([line, *self.kernel_options])
        # QEMU's watchdog resets as soon as it is set up; two drivers race for its USB network, one of them wrong
        return [*words, "-append", f"{line} systemd.watchdog_sec=0 module_blacklist=cdc_subset"]

    def said(self) -> str:
        """Return the serial console output of all boots."""
        return self.log.read_text(errors="replace") if self.log.exists() else ""

    def wait_for(self, text: str, since: int = 0, timeout_s: float = BOOT_S) -> str:
        """Wait until the console shows ``text``, and return its output from ``since`` on."""
        wait_for(lambda: text in self.said()[since:] or not self.is_running(), self.said, timeout_s)
        found = self.said()[since:]
        assert text in found, f"it stopped before {text!r} was on the console, its end: {found[-3000:]}"
        return found

    def type(self, text: str) -> None:
        """Type at the serial console."""
        with socket.socket(socket.AF_UNIX) as sock:
            sock.connect(str(self._socket))
            sock.sendall(text.encode())
            time.sleep(1)  # what is sent before the socket closes may be thrown away

    def screen(self) -> str:
        """Take a screenshot of a machine with ``-device VGA``, and return its text as tesseract reads it."""
        picture = self._folder / "screen.png"
        self.qmp("screendump", {"filename": str(picture), "format": "png"})
        command = ["tesseract", str(picture), "-", "--psm", "6"]
        done = subprocess.run(command, capture_output=True, text=True, env={**os.environ, "OMP_THREAD_LIMIT": "1"})
        assert done.returncode == 0, done
        return done.stdout

    def press_power_button(self) -> None:
        self.qmp("system_powerdown")

    def qmp(self, command: str, arguments: dict[str, Any] | None = None) -> Any:
        """Run a command of QEMU's monitor, and return its result."""
        with socket.socket(socket.AF_UNIX) as sock, sock.makefile("rb") as lines:
            sock.settimeout(120)
            sock.connect(str(self._folder / "qmp.sock"))
            lines.readline()
            for request in ({"execute": "qmp_capabilities"}, {"execute": command, "arguments": arguments or {}}):
                sock.sendall(json.dumps(request).encode() + b"\n")
                answer = next(answer for answer in map(json.loads, lines) if "event" not in answer)
                assert "return" in answer, answer
            return answer["return"]

    def send_signal(self, number: int) -> None:
        assert self._process is not None
        self._process.send_signal(number)

    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def wait(self, timeout_s: float = 120) -> None:
        """Wait until the machine has powered off."""
        assert self._process is not None
        self._process.wait(timeout_s)
        self._process = None

    def kill(self) -> None:
        """Cut the power."""
        if self._process is not None:
            self._process.send_signal(signal.SIGKILL)
            self._process.wait()
            self._process = None


def unpack(image: Path, disk: Path) -> None:
    subprocess.run(["zstd", "-q", "-d", "-f", "--sparse", str(image), "-o", str(disk)], check=True)


@contextmanager
def machine(folder: Path, image: Path, arch: str, manifest: dict[str, Any]) -> Iterator[Machine]:
    """Provide a machine with its own disk, stopped at the end of the test."""
    folder.mkdir(parents=True, exist_ok=True)
    unpack(image, folder / "disk.img")
    found = Machine(folder, arch, manifest)
    try:
        yield found
    finally:
        found.kill()
        found.disk.unlink()
