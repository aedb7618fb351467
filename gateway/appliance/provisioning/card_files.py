"""Certificates, keys and other files that the card names. They are copied, since the broker cannot read the card."""

import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import Any, Final, NamedTuple

from gateway.appliance.provisioning.card import BYTES_MAX, SECRET, Card
from gateway.appliance.provisioning.network import CardError
from gateway.broker.imports import mosquitto_db
from gateway.broker.imports.table import ImportFileError
from gateway.broker.net.tls import TlsError, client_context
from gateway.common.auth import trust
from gateway.common.auth.passwords import is_hash
from gateway.common.settings.groups.uplink import FIELDS
from gateway.common.settings.kinds import FilePath
from gateway.common.settings.table import TABLE
from gateway.common.util.certificate_files import normalized
from gateway.common.util.files import locked, replace
from gateway.common.util.pem import PemError
from gateway.common.util.text import TextError, decode

FOLDER: Final = "certs"  # in the data folder
_MOUNTS: Final = ("/settings/", "/boot/")
_NOT_INPUTS: Final = ("data_dir", "listeners.unix")
_DATABASE: Final = "import.mosquitto_db"
DATABASE_BYTES_MAX: Final = 64 << 20
_FILE_KEYS: Final = {
    *(name for name, entry in TABLE.items() if isinstance(entry.kind, FilePath) and name not in _NOT_INPUTS),
    *(name for name, field in FIELDS.items() if isinstance(field.kind, FilePath)),
}
_DER_STARTS: Final = (b"\x30\x80", b"\x30\x81", b"\x30\x82", b"\x30\x83", b"\x30\x77\x02")  # the last: an EC key


class CardFile(NamedTuple):
    """A file that the card refers to. ``data`` is None if the file is missing; ``fault`` is set if it exists but is
    unusable.
    """

    name: str
    data: bytes | None
    fault: str = ""

    def is_secret(self, key: str) -> bool:
        by_name = SECRET in key or key.endswith(("creds", "webhook_file"))
        return self.data is not None and key != _DATABASE and (by_name or b"PRIVATE KEY" in self.data)

    def stored(self, data_dir: Path) -> Path:
        return data_dir / FOLDER / f"card-{self.name.replace('/', '-')}"


def named_in(values: Mapping[str, Any]) -> dict[str, str]:
    """Map each setting that refers to a file on the card to the file's name. Other absolute paths refer to files on the
    gateway itself.
    """
    found = {}
    for key, value in values.items():
        if key in _FILE_KEYS and isinstance(value, str) and value:
            name = next((value.removeprefix(mount) for mount in _MOUNTS if value.startswith(mount)), value)
            if not name.startswith("/"):
                found[key] = name.replace("\\", "/").removeprefix("./")
    return found


def read_files(folder: Path, card: Card) -> dict[str, CardFile]:
    """Read every file that the card names, by name."""
    database = named_in(card.settings).get(_DATABASE)
    return {name: _read(folder, name, name == database) for name in sorted(set(_names(card)))}


def _names(card: Card) -> Iterator[str]:
    for values in (card.settings, *card.uplinks, *card.outputs):
        yield from named_in(values).values()


def is_name(name: str) -> bool:
    """Return whether a relative path stays on the card."""
    return ".." not in PurePosixPath(name).parts and ":" not in name and name.isprintable() and name[:1] != "/"


def _read(folder: Path, name: str, is_database: bool) -> CardFile:
    limit = DATABASE_BYTES_MAX if is_database else BYTES_MAX
    if not is_name(name):
        return CardFile(name, None, "expected the name of a file beside forebay.toml")
    try:
        with (folder / name).open("rb") as file:
            data = file.read(limit + 1)
    except FileNotFoundError:
        return CardFile(name, None)
    except OSError as error:
        return CardFile(name, None, f"cannot be read: {error.strerror}")
    if len(data) > limit:
        return CardFile(name, None, f"expected {limit} bytes at most")
    if is_database:
        return CardFile(name, data)
    try:
        if data.startswith(_DER_STARTS):
            return CardFile(name, normalized(data).encode())
    except PemError as error:
        return CardFile(name, None, str(error))
    try:
        return CardFile(name, decode(data).encode())
    except TextError as error:
        return CardFile(name, None, str(error))


def store(values: Mapping[str, Any], files: Mapping[str, CardFile], data_dir: Path) -> dict[str, Any]:
    """Validate and copy the files that ``values`` name, and return the values with the copies' paths.

    A file that is no longer on the card keeps its earlier copy. Raises CardError and OSError.
    """
    paths, contents = {}, {}
    for key, name in named_in(values).items():
        file = files[name]
        if file.fault:
            raise CardError(f"{key}: {name}: {file.fault}")
        path = file.stored(data_dir)
        if file.data is None and not path.is_file():
            path = data_dir / name  # the broker's working directory
            if not path.is_file():
                raise CardError(f"{key}: {name}: there is no such file beside the setup file")
        paths[key], contents[key] = path, path.read_bytes() if file.data is None else file.data
    _check_tls(contents)
    _check_imports(values, contents)
    for key, path in paths.items():
        if not path.is_file() or path.read_bytes() != contents[key]:
            with locked(path):
                replace(path, contents[key])
    return {**values, **{key: str(path) for key, path in paths.items()}}


def _check_imports(values: Mapping[str, Any], contents: Mapping[str, bytes]) -> None:
    """Parse the mosquitto files, so that an invalid file never replaces a working one. If ``values`` has a ``name``
    key, it describes an uplink.
    """
    if _DATABASE in contents:
        try:
            mosquitto_db.parse(contents[_DATABASE])
        except ImportFileError as error:
            raise CardError(f"{_DATABASE}: {values[_DATABASE]}: {error}") from None
    if "password_file" in contents and "name" not in values:
        lines = [line.strip() for line in contents["password_file"].decode(errors="replace").splitlines()]
        entries = [line for line in lines if line and not line.startswith("#")]
        if entries and not any(is_hash(line.partition(":")[2]) for line in entries):
            raise CardError(f"password_file: {values['password_file']}: expected lines of NAME:HASH")


def _check_tls(contents: Mapping[str, bytes]) -> None:
    """Load CAs, and certificates with their keys, so that a wrong file never replaces a working one."""
    for key in sorted(contents.keys() & {"tls.client_ca", "tls.crl"}):
        if why := trust.lockout_by(key, contents[key], time.time_ns() // 1_000_000_000, trusts_clock=False):
            raise CardError(f"{key}: {why}")
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        for key, data in contents.items():
            (folder / key).write_bytes(data)
        try:
            for key in contents:
                if key.endswith("ca"):
                    client_context(folder / key, None, None)
                elif key.endswith("cert") and (partner := key.removesuffix("cert") + "key") in contents:
                    client_context(folder / key, folder / key, folder / partner)
        except TlsError as error:
            raise CardError(str(error).replace(f"{name}/", "")) from None
