"""Check a card file on any machine, by provisioning a temporary gateway from it."""

import contextlib
import dataclasses
import difflib
import re
import shutil
import tempfile
import time
from pathlib import Path

from gateway.appliance.provisioning import card as cards
from gateway.appliance.provisioning import pair_section
from gateway.appliance.provisioning.applying import Outcome, apply
from gateway.appliance.provisioning.card_files import is_name, read_files
from gateway.appliance.provisioning.effects import Places
from gateway.appliance.provisioning.network import MANAGEMENT, MQTT
from gateway.common.settings.groups.collector import is_sparkplug
from gateway.common.settings.products import PRODUCTS
from gateway.common.settings.table import TABLE
from gateway.common.util import toml_file
from gateway.common.util.text import TextError

_SETTINGS = {key.partition(".")[0] for key in TABLE}
_CARD_ONLY = {
    "hostname",
    "ssh_keys",
    "serial_console",
    "lock_publishers",
    "network",
    "wifi",
    "pair",
    "user",
    "settings",
} - _SETTINGS
_EXAMPLE_USER = b"# [[user]]"  # as in the card that an image comes with
_CARD_LINE = re.compile(rb"(^|[\r\n])[^\w#]{0,3}(hostname\W*=|\[+(network|wifi|pair|user|settings)\])|\A{\\rtf")


def is_card(path: Path) -> bool:
    """Return whether the file has keys that only a card can have, as opposed to a settings file."""
    try:
        data = read_card(path)
    except OSError:
        return False
    try:
        table = toml_file.load(data)
    except TextError:  # guess, so that the card's reader names the cause
        narrow = data.replace(b"\0", b"")
        return _CARD_LINE.search(narrow) is not None or _EXAMPLE_USER in narrow
    collectors = table.get("collector")
    with_password = isinstance(collectors, list) and any(isinstance(c, dict) and cards.SECRET in c for c in collectors)
    lacks_header = bool(table.keys() - _SETTINGS) and _EXAMPLE_USER in data.replace(b"\0", b"")
    return with_password or lacks_header or any(_is_cards(key.lower()) for key in table)


def _is_cards(key: str) -> bool:
    """Return whether a top-level key, which may be misspelt, is more similar to a card section than to any setting."""
    near = difflib.get_close_matches(key, _CARD_ONLY | _SETTINGS, 1, 0.8)
    return bool(near) and near[0] in _CARD_ONLY


def read_card(path: Path) -> bytes:
    """Read a card file, up to one byte beyond its size limit. Raises OSError."""
    with path.open("rb") as file:
        return file.read(cards.BYTES_MAX + 1)


def companions(path: Path) -> list[str]:
    """Return the names of the files beside the card file that it refers to. Raises OSError."""
    files = read_files(path.parent, cards.parse(read_card(path)))
    return [name for name in files if is_name(name) and (path.parent / name).is_file()]


def warnings(path: Path) -> list[str]:
    """Return warnings for entries that are valid but probably not intended. Raises OSError."""
    card, found = cards.parse(read_card(path)), []
    if path.suffix.lower() == ".txt":
        found.append(f"a gateway reads this file only under the name {cards.FILE}: remove the ending {path.suffix}")
    for service, effect in ((MANAGEMENT, "the web UI and forebay login work"), (MQTT, "clients can connect")):
        if card.networks and all(
            network.allow is not None and service not in network.allow for network in card.networks
        ):
            found.append(
                f'network.allow: no entry has "{service}", so {effect} only on a port without an entry, if there is one'
            )
    return found + [
        f"collector {collector.name}: {collector.product} gets Sparkplug as binary data without metric names; "
        'for JSON, collect "uns/#" instead and set decoded.enabled = true in [settings]'
        for collector in card.collectors
        if not PRODUCTS[collector.product].decodes_sparkplug
        and any(map(is_sparkplug, collector.topics))
        and not collector.options.get("values")
    ]


def problems(path: Path) -> list[str]:
    """Return the errors that a freshly flashed gateway would write to forebay-errors.txt. Raises OSError."""
    return trial(path).errors


def trial(path: Path) -> Outcome:
    """Provision a temporary gateway from the card. Raises OSError."""
    with tempfile.TemporaryDirectory(prefix="forebay-card-") as name:
        top = Path(name)
        places = Places(top / "card", top / "own", top / "etc" / cards.FILE, top / "data")
        for folder in (places.fat, places.own, places.own / pair_section.FOLDER, places.data):
            folder.mkdir()
        (places.own / "machine-id").write_text("0" * 32)
        (places.fat / cards.FILE).write_bytes(read_card(path))
        for companion in companions(path):
            (places.fat / companion).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path.parent / companion, places.fat / companion)
        # A real certificate needs an optional package, but TLS listeners are valid only if the settings name one.
        places.settings.parent.mkdir()
        places.settings.write_text(
            f'data_dir = "{places.data.as_posix()}"\n\n[tls]\ncert = "own.crt"\nkey = "own.key"\n', encoding="utf-8"
        )
        outcome = apply(places, contextlib.nullcontext, time.time_ns() // 1_000_000, "check", lasts=False)
    errors = [line.replace(f"{places.settings}: ", "") for line in outcome.errors]
    return dataclasses.replace(outcome, errors=errors)
