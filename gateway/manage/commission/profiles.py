"""Device profiles: the known publishing behaviour of Sparkplug device families.

Files in the data directory's ``profiles`` override built-in profiles of the same name. Files that do not match
``firmware_profiles/devices/schema.json`` are skipped.

Each section of a profile is a class here, with the keys of that schema. None means that a property is not known.
"""

import dataclasses
import datetime
import functools
import json
import re
from collections.abc import Iterable
from fnmatch import translate
from pathlib import Path
from typing import Any, Final, final

from gateway.common.settings import earlier_toml
from gateway.common.settings.kinds import quoted
from gateway.common.util import toml_file
from gateway.common.util.json_schema import check
from gateway.common.util.text import TextError
from gateway.manage.toml_text import inline

DEVICES: Final = Path(__file__).resolve().parents[3] / "firmware_profiles" / "devices"
FILE_BYTES_MAX: Final = 1 << 20
WEIGHTS: Final = {"topic": 8, "model": 4, "make": 2, "client_id": 1}  # score of a matching rule
EVIDENCE_KINDS: Final = ("measured", "documented", "unknown")
DECISIVE: Final = ("model", "make")  # a mismatch here rules the profile out


class ProfileError(Exception):
    """An invalid profile. The message has one line per fault, with the file, the key and the expected value."""

    def __init__(self, faults: list[str]) -> None:
        super().__init__("\n".join(faults))
        self.faults = faults


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Identity:
    vendor: str
    model: str
    firmware: str
    sparkplug: tuple[str, ...] = ()
    mqtt: tuple[str, ...] = ()
    state: str | None = None


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Rules:
    """Case-insensitive patterns with * and ? wildcards."""

    client_id: tuple[str, ...] = ()
    make: tuple[str, ...] = ()
    model: tuple[str, ...] = ()
    topic: tuple[str, ...] = ()  # group/edge node


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Habits:
    """What a product does by default, by which it is suggested for a node that names no make or model."""

    client_id: tuple[str, ...] = ()  # patterns
    controls: tuple[str, ...] | None = None  # "Node Control/" and "Node Info/" metrics of its NBIRTH


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Transport:
    qos: dict[str, int] = dataclasses.field(default_factory=dict)  # by message type
    qos_set_by: str | None = None
    keep_alive_s: int | None = None
    keep_alive_min_s: int | None = None
    clean: bool | None = None
    client_id_stable: bool | None = None
    will_qos: int | None = None


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Retry:
    resends: bool | None = None
    sets_dup: bool | None = None
    replay_order: str | None = None
    queue: str | None = None
    queue_limit: str | None = None
    drop_policy: str | None = None
    survives_reboot: bool | None = None


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Native:
    """The device's own store-and-forward support."""

    available: bool = False
    default_on: bool | None = None
    trigger: tuple[str, ...] = ()
    store: str | None = None
    limit: str | None = None
    drop_policy: str | None = None
    is_historical: bool | None = None
    original_timestamps: bool | None = None
    order: str | None = None
    flush: str | None = None
    covers_keep_alive: bool | None = None
    how: str | None = None


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Session:
    bdseq_persisted: bool | None = None
    bdseq_type: str | None = None
    bdseq_matches: bool | None = None
    seq_given: str | None = None
    seq_gaps_after_outage: bool | None = None
    rebirth: bool | None = None
    ndeath_on_rebirth: bool | None = None


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Codec:
    aliases: bool | None = None
    int8_16: str | None = None
    uint32: str | None = None


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    date: str
    method: str
    verdict: str
    confidence: str
    source: tuple[str, ...]
    expires_on_firmware_change: bool
    fallback: str
    firmware_seen: str | None = None
    notes: str | None = None

    @property
    def kind(self) -> str:
        """One of EVIDENCE_KINDS. What was read in a library's source counts as documented."""
        if self.method in ("probe", "measured"):
            return "measured"
        return "unknown" if self.method == "none" else "documented"


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Ncmd:
    """A node command that sets the QoS."""

    metric: str
    datatype: str
    value: int | bool | str


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Upgrade:
    possible: bool
    text: str
    verdict: str | None = None  # expected once it is set
    ncmd: Ncmd | None = None


@final
@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class Profile:
    name: str
    title: str
    identity: Identity
    match: Rules
    evidence: Evidence
    upgrade: Upgrade
    suggest: Habits = Habits()
    transport: Transport = Transport()
    retry: Retry = Retry()
    native: Native = Native()
    session: Session = Session()
    codec: Codec = Codec()
    path: Path | None = None  # where it was read

    @property
    def own(self) -> bool:
        """Return whether the operator supplied this profile."""
        return self.path is not None and self.path.parent != DEVICES

    def is_probe_of(self, node: str) -> bool:
        """Return whether this profile is the result of a probe that applies to the node."""
        return self.evidence.method == "probe" and fits(self.match.topic, node)

    def expired(self, firmware: str) -> bool:
        """Return whether the evidence is known to come from a different firmware version."""
        evidence = self.evidence
        return bool(
            evidence.expires_on_firmware_change
            and firmware
            and evidence.firmware_seen
            and evidence.firmware_seen != firmware
        )


_SECTIONS: Final[dict[str, type]] = {
    "identity": Identity,
    "match": Rules,
    "suggest": Habits,
    "transport": Transport,
    "retry": Retry,
    "native": Native,
    "session": Session,
    "codec": Codec,
    "evidence": Evidence,
    "upgrade": Upgrade,
}


@functools.cache
def schema() -> dict[str, Any]:
    return dict(json.loads((DEVICES / "schema.json").read_text(encoding="utf-8")))


def read(path: Path, is_stored: bool = False) -> Profile:
    """Read and validate a profile. Raises ProfileError."""
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
        if len(data) > FILE_BYTES_MAX:
            raise ProfileError([f"{path}: too large for a profile ({FILE_BYTES_MAX} bytes at most)"])
        values = toml_file.load(earlier_toml.brought_forward(data) if is_stored else data)
    except OSError as e:
        raise ProfileError([f"{path}: cannot be read: {e.strerror or e}"]) from None
    except TextError as e:
        raise ProfileError([f"{path}: {e}"]) from None
    evidence = values.get("evidence")
    if isinstance(evidence, dict) and type(evidence.get("date")) is datetime.date:
        evidence["date"] = evidence["date"].isoformat()
    faults = [f"{path}: {fault}" for fault in check(values, schema())]
    if not faults and values["name"] != path.stem:
        faults = [f"{path}: name: {quoted(values['name'])}: expected {quoted(path.stem)}, to match the file name"]
    if faults:
        raise ProfileError(faults)
    return parse(values, path)


def parse(values: dict[str, Any], path: Path | None = None) -> Profile:
    """Build a profile from validated values."""
    sections = {}
    for name in _SECTIONS.keys() & values.keys():
        fields = {key: tuple(value) if isinstance(value, list) else value for key, value in values[name].items()}
        if "ncmd" in fields:
            fields["ncmd"] = Ncmd(**values[name]["ncmd"])
        sections[name] = _SECTIONS[name](**fields)
    return Profile(name=values["name"], title=values["title"], path=path, **sections)


def load(own: Path | None = None) -> tuple[dict[str, Profile], list[str]]:
    """Return the profiles by name, and the errors of the skipped files."""
    found: dict[str, Profile] = {}
    faults: list[str] = []
    for folder in (DEVICES, own):
        if folder is None or not folder.is_dir():
            continue
        for path in sorted(folder.glob("*.toml")):
            try:
                profile = read(path, is_stored=True)
            except ProfileError as e:
                faults += e.faults
            else:
                found[profile.name] = profile
    return dict(sorted(found.items())), faults


@final
@dataclasses.dataclass(frozen=True, slots=True)
class Match:
    """A matching profile and the rules that matched."""

    profile: Profile
    by: tuple[str, ...]

    @property
    def score(self) -> int:
        return sum(WEIGHTS[kind] for kind in self.by)


def match(
    profiles: Iterable[Profile], *, client_id: str = "", make: str = "", model: str = "", topic: str = ""
) -> list[Match]:
    """Return the matching profiles, best first. ``topic`` is "group/edge node".

    One matching rule is enough, unless the device reports a different make or model. The operator's profiles win ties.
    """
    facts = {"topic": topic, "model": model, "make": make, "client_id": client_id}
    found: list[Match] = []
    for profile in profiles:
        by = []
        for kind, fact in facts.items():
            patterns: tuple[str, ...] = getattr(profile.match, kind)
            if not fact or not patterns:
                continue
            if fits(patterns, fact):
                by.append(kind)
            elif kind in DECISIVE:
                break
        else:
            if by:
                found.append(Match(profile, tuple(by)))
    return sorted(found, key=lambda match: (-match.score, not match.profile.own, match.profile.name))


def fits(patterns: Iterable[str], text: str) -> bool:
    return any(_pattern(pattern).match(text) for pattern in patterns)


@functools.lru_cache(1024)
def _pattern(text: str) -> re.Pattern[str]:
    return re.compile(translate(text.replace("[", "[[]")), re.IGNORECASE)


def as_toml(values: dict[str, Any]) -> str:
    """Format a profile as TOML, with nested tables inline."""
    lines = [f"{name} = {inline(value)}" for name, value in values.items() if not isinstance(value, dict)]
    for name, section in values.items():
        if isinstance(section, dict):
            lines += ["", f"[{name}]"]
            lines += [f"{key} = {inline(value)}" for key, value in section.items()]
    return "".join(line + "\n" for line in lines)
