"""Plan the restore of a whole gateway into another data folder, or with another settings file.

Nothing then returns to its original path, where another gateway may live. The restored settings name the new paths.
"""

import os
import tempfile
from collections.abc import Iterator, Mapping, MutableMapping, MutableSequence
from pathlib import Path
from typing import Any, Final

import tomlkit

from gateway.appliance.backups import named_paths
from gateway.broker.store.db.connection import DATABASE
from gateway.broker_access.backup import HISTORY_PREFIX, BackupError, Manifest, chunks, opened
from gateway.broker_access.restore import Relocation
from gateway.common.changes import records
from gateway.common.settings import earlier_toml
from gateway.common.settings.table import Settings, SettingsError, SettingsOrigins, load
from gateway.common.util import toml_file
from gateway.common.util.text import TextError

SETTINGS: Final = "forebay.toml"  # in the new data folder, unless another file is named
OTHER_FILES: Final = "files"  # there, for the files from outside the old data folder; their paths continue below it


def settings_member(manifest: Manifest) -> str | None:
    """Return the name of the backup's settings file, if it has one."""
    origin = _origin(manifest)
    for name, member in manifest.members.items():
        path = Path(member.path)
        is_state = any(path.is_relative_to(origin / folder) for folder in ("profiles", records.FOLDER))
        if path.suffix == ".toml" and path.name != "access.toml" and not is_state:
            return name
    return None


def is_same_place(one: Path, other: Path) -> bool:
    return os.path.realpath(one) == os.path.realpath(other)


def plan(file: Path, data_dir: Path, config: Path | None) -> Relocation:
    """``config`` is the new settings file. Raises BackupError."""
    data_dir = data_dir.absolute()
    with opened(file) as (tar, manifest):
        origin, settings = _origin(manifest), settings_member(manifest)
        paths = {name: Path(one.path) for name, one in manifest.members.items() if not name.startswith(HISTORY_PREFIX)}
        is_moved = not is_same_place(origin, data_dir)
        places = {name: _moved(path, origin, data_dir) for name, path in paths.items()} if is_moved else {}
        if settings is None:
            return Relocation(places, {})
        if config is not None:
            places[settings] = config.absolute()
        elif is_moved:
            places[settings] = data_dir / SETTINGS
        if not is_moved:
            return Relocation(places, {})
        content = b"".join(chunks(file, tar, settings, manifest.members[settings]))
    try:
        text = toml_file.text_of(earlier_toml.brought_forward(content))
        old = _settings_in(text)
        named = set(named_paths(old)) - {old.data_dir, old.sources.config}
        new_paths = {path: new for path in named if (new := _named_anew(path, paths, places, origin, data_dir))}
    except (SettingsError, TextError) as error:
        raise BackupError(f"{file}: its settings cannot be moved: {error}; --data-only restores the database") from None
    document = tomlkit.parse(text)
    _replace_paths(document, new_paths)
    document["data_dir"] = str(data_dir)
    return Relocation(places, {settings: document.as_string().encode()})


def _settings_in(text: str) -> Settings:
    with tempfile.TemporaryDirectory() as folder:
        copy = Path(folder, SETTINGS)
        copy.write_text(text, encoding="utf-8")
        return load(SettingsOrigins(copy), {})


def _origin(manifest: Manifest) -> Path:
    return Path(manifest.members[DATABASE].path).parent


def _moved(path: Path, origin: Path, data_dir: Path) -> Path:
    path, origin = Path(os.path.normpath(path)), Path(os.path.normpath(origin))
    if path.is_relative_to(origin):
        return data_dir / path.relative_to(origin)
    return data_dir / OTHER_FILES / path.relative_to(path.anchor)


def _named_anew(
    named: Path, paths: Mapping[str, Path], places: Mapping[str, Path], origin: Path, data_dir: Path
) -> Path | None:
    """Return the new place of a path in the settings. A relative path began in the old gateway's working directory."""
    ending = named.parts
    if found := [name for name, path in paths.items() if ending and path.parts[-len(ending) :] == ending]:
        return places[min(found, key=lambda name: len(paths[name].parts))]
    return _moved(named, origin, data_dir) if named.is_relative_to(origin) else None  # such as a socket


def _replace_paths(table: Any, new_paths: Mapping[Path, Path]) -> None:
    for key, value in list(_items(table)):
        if isinstance(value, str) and Path(value) in new_paths:
            table[key] = str(new_paths[Path(value)])
        else:
            _replace_paths(value, new_paths)


def _items(value: object) -> Iterator[tuple[Any, Any]]:
    if isinstance(value, MutableMapping):
        yield from value.items()
    elif isinstance(value, MutableSequence):
        yield from enumerate(value)
