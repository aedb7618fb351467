"""Fetch an update bundle from a file, a USB stick or a web server."""

import contextlib
import hashlib
import json
import os
import re
import select
import stat
import subprocess
import tempfile
import urllib.parse
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http import HTTPStatus
from pathlib import Path
from typing import Final

import urllib3

from gateway.appliance.flashing.disks import DiskError, ask_lsblk
from gateway.broker.store.space import NoRoomError, Room
from gateway.common.errors import reraised
from gateway.common.util import http_client
from gateway.common.util.tls_client import system_context
from gateway.common.util.units import size

SUFFIX: Final = ".raucb"
UPLOAD: Final = "the uploaded bundle"
BUNDLE_BYTES_MAX: Final = 1 << 30
_TIMEOUT_S: Final = 30.0
_STALL_S: Final = 300.0  # without data, after which reading is given up
_CHUNK_BYTES: Final = 1 << 20
_INDEX_BYTES_MAX: Final = 65_536

Progress = Callable[[int, int], None]
"""Gets bytes and of how many (0: not known)."""


class SourceError(Exception):
    """No update can be fetched from this source. The message is one line for the user."""


def is_web(source: str) -> bool:
    return source.startswith(("http://", "https://"))


def index_name(compatible: str) -> str:
    """Return the name of the index file that identifies the newest bundle on a web server."""
    return f"{compatible}.json"


def write_index(bundle: Path, compatible: str, version: str) -> Path:
    """Write the index beside the bundle. It is unsigned and untrusted; only the bundle is verified."""
    with bundle.open("rb") as source:
        checksum = hashlib.file_digest(source, "sha256").hexdigest()
    description = {"version": version, "bundle": bundle.name, "bytes": bundle.stat().st_size, "sha256": checksum}
    path = bundle.with_name(index_name(compatible))
    path.write_text(json.dumps(description, indent=1) + "\n")
    return path


def newest(url: str, compatible: str) -> tuple[str, str]:
    """Return the version and URL of the newest bundle for this board on a web server. Raises SourceError.

    ``url`` ends with .raucb for one bundle, else it is the folder of the index.
    """
    if url.endswith(SUFFIX):
        return "", url
    address = f"{url.rstrip('/')}/{index_name(compatible)}"
    with _open(address) as answer:
        text = _read(address, answer, _INDEX_BYTES_MAX)
    try:
        document = json.loads(text)
        bundle = urllib.parse.urljoin(address, document["bundle"])
        if not is_web(bundle):
            raise ValueError(f"bundle {bundle}: expected an HTTP or HTTPS URL")
        return str(document["version"]), bundle
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise SourceError(f"{address}: invalid update index: {type(error).__name__}: {error}") from None


def download(url: str, target: Path, progress: Progress, room: Room) -> None:
    """Download the whole file; a failed download leaves no partial file. Raises SourceError."""
    with _open(url) as answer:
        _store(url, lambda: _read(url, answer, _CHUNK_BYTES), answer.length_remaining or 0, target, progress, room)


def receive(descriptor: int, target: Path, progress: Progress, room: Room) -> None:
    """Copy a whole regular file, or read a pipe or socket to its end. Raises SourceError and OSError."""
    found = os.fstat(descriptor)
    is_file = stat.S_ISREG(found.st_mode)
    if is_file:
        os.lseek(descriptor, 0, os.SEEK_SET)

    def read() -> bytes:
        if not select.select([descriptor], [], [], _STALL_S)[0]:
            raise SourceError(f"{UPLOAD}: no data for {_STALL_S:.0f} s")
        return os.read(descriptor, _CHUNK_BYTES)

    _store(UPLOAD, read, found.st_size if is_file else 0, target, progress, room)


def _store(name: str, read: Callable[[], bytes], total: int, target: Path, progress: Progress, room: Room) -> None:
    part = target.with_name(target.name + ".part")
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        with part.open("wb") as out:
            room.require(target.parent, total)
            done = 0
            while chunk := read():
                done += len(chunk)
                if max(done, total) > BUNDLE_BYTES_MAX:
                    raise SourceError(f"{name}: larger than {size(BUNDLE_BYTES_MAX)}, so it is not a bundle")
                if done > total:
                    room.require(target.parent, len(chunk))
                out.write(chunk)
                progress(done, total)
            if total and done != total:
                raise SourceError(f"{name}: ended after {done} of {total} bytes")
        os.replace(part, target)
    except NoRoomError as error:
        raise SourceError(f"{name}: {error.strerror}") from None
    except OSError as error:
        raise SourceError(f"{target.parent}: {error.strerror or error}") from None
    finally:
        with contextlib.suppress(OSError):
            part.unlink(missing_ok=True)


@contextmanager
def stick(compatible: str) -> Iterator[Path]:
    """Mount a removable disk read-only, and yield its newest bundle for this board. Raises SourceError."""
    looked = []
    for device, mounts in removable():
        looked.append(device)
        with _mounted(device, mounts) as folder:
            found = on_stick(folder, compatible)
            if found is not None:
                yield found
                return
    where = f"searched {', '.join(looked)}" if looked else "no removable disk found"
    raise SourceError(f"no update for {compatible} on a USB stick: {where}")


def on_stick(folder: Path, compatible: str) -> Path | None:
    """Return the bundle with the highest version in its name, from the folder itself or a subfolder named forebay."""
    found = [
        path
        for place in (folder, folder / "forebay")
        for path in place.glob(f"*{SUFFIX}")
        if path.is_file()
        and path.name.startswith("forebay-")
        and path.name.endswith(f"-{compatible.removeprefix('forebay-')}{SUFFIX}")
    ]
    return max(found, key=_version, default=None)


def _version(path: Path) -> list[int]:
    return [int(part) if re.fullmatch("[0-9]{1,9}", part) else 0 for part in path.name.split("-")[1].split(".")]


def removable() -> list[tuple[str, list[str]]]:
    """List the file systems on removable disks, and where each is mounted. Raises SourceError.

    Of the disk that the system runs from, only the mounted ones count. Its other partitions are the second system slot
    and a pair's replicated partition, and an attempt to mount them puts the kernel's errors on the console.
    """
    with reraised(DiskError, as_=SourceError):
        found = ask_lsblk()
    searched = []
    for disk in found:
        if not disk.removable:
            continue
        is_boot_disk = "/" in disk.mounts
        searched += [(str(part.path), part.mounts) for part in disk.parts or [disk] if part.mounts or not is_boot_disk]
    return searched


@contextmanager
def _mounted(device: str, mounts: list[str]) -> Iterator[Path]:
    if mounts:
        yield Path(mounts[0])
        return
    with tempfile.TemporaryDirectory(prefix="forebay-stick-") as folder:
        words = ["mount", "-o", "ro,nosuid,nodev,noexec", device, folder]
        if subprocess.run(words, capture_output=True, check=False).returncode:
            yield Path(folder)  # no file system: an empty folder
            return
        try:
            yield Path(folder)
        finally:
            subprocess.run(["umount", folder], check=False)


def _open(url: str) -> urllib3.BaseHTTPResponse:
    """Open a URL. Raises SourceError."""
    try:
        answer = http_client.open_url(url, system_context(), _TIMEOUT_S, follows_redirects=True)
    except http_client.ERRORS as error:
        raise SourceError(f"{url}: {http_client.reason_of(error)}") from None
    if answer.status != HTTPStatus.OK:
        answer.close()
        raise SourceError(f"{url}: the server returned {answer.status} {answer.reason}")
    return answer


def _read(url: str, answer: urllib3.BaseHTTPResponse, count: int) -> bytes:
    """Read from a response. Raises SourceError."""
    try:
        return answer.read(count)
    except http_client.ERRORS as error:
        raise SourceError(f"{url}: {http_client.reason_of(error)}") from None
