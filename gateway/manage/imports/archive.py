"""The archive that carries imported settings and their files to a remote gateway.

It is an uncompressed ZIP file. Its member ``settings.json`` maps dotted names to values, in which each path is
replaced by the name of another member.
"""

import json
import os
import re
import zipfile
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, BinaryIO, Final, NamedTuple

from gateway.broker.imports.table import ImportFileError
from gateway.common.settings.table import TABLE

DATABASE: Final = "import.mosquitto_db"  # the setting that names mosquitto's persistence file
BYTES_MAX: Final = 1 << 30  # of an archive; the upload enforces it
_INDEX: Final = "settings.json"
_MEMBER: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,69}")
# The settings whose values are paths, and such keys in the rows of [[realm]] and [[uplink]].
_FILES: Final = ("password_file", "tls.cert", "tls.key", "tls.client_ca", "tls.crl", DATABASE)
_ROW_FILES: Final = {"realm": ("password_file",), "uplink": ("ca", "cert", "key")}


class Archive(NamedTuple):
    values: dict[str, Any]
    files: dict[str, bytes]  # by member name


def with_files(values: Mapping[str, Any], rename: Callable[[str], str]) -> dict[str, Any]:
    """Return the settings with the name of each file replaced."""

    def renamed(table: Mapping[str, Any], keys: tuple[str, ...]) -> dict[str, Any]:
        return {**table, **{key: rename(table[key]) for key in keys if table.get(key)}}

    rows = {name: [renamed(row, keys) for row in values[name]] for name, keys in _ROW_FILES.items() if name in values}
    return renamed(values, _FILES) | rows


def write(out: BinaryIO, values: Mapping[str, Any]) -> None:
    """Write the settings and the files that they name. Raises OSError."""
    members: dict[str, str] = {}
    with zipfile.ZipFile(out, "w", strict_timestamps=False) as archive:

        def add(path: str) -> str:
            if path not in members:
                members[path] = f"{len(members)}-{re.sub(r'[^A-Za-z0-9._-]', '-', os.path.basename(path))[-60:]}"
                archive.write(Path(path), members[path])
            return members[path]

        archive.writestr(_INDEX, json.dumps(with_files(values, add)))


def read(file: BinaryIO) -> Archive:
    """Read an archive into memory. Raises ImportFileError."""
    files: dict[str, bytes] = {}
    try:
        with zipfile.ZipFile(file) as archive:
            members = archive.infolist()
            if any(
                member.compress_type or member.flag_bits & 1 or not _MEMBER.fullmatch(member.filename)
                for member in members
            ):
                raise ValueError("expected plain file names, without compression or encryption")
            if sum(member.file_size for member in members) > file.seek(0, os.SEEK_END):
                raise ValueError("its members overlap")

            def take(name: str) -> str:
                files[name] = archive.read(name)
                return name

            values = dict(json.loads(archive.read(_INDEX)))
            for name, value in values.items():
                if name not in TABLE:
                    raise ValueError(f"{name} is not a setting of this version")
                TABLE[name].kind.parse(value)  # raises for an invalid value
            return Archive(with_files(values, take), files)
    except (zipfile.BadZipFile, EOFError, KeyError, ValueError, TypeError, RecursionError) as error:
        raise ImportFileError(f"not a valid import archive: {str(error) or 'a setting is invalid'}") from None
