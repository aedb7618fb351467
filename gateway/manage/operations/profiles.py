"""Sparkplug device profiles."""

import dataclasses
import json
import re
import tempfile
import tomllib
import zlib
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any, Final, NotRequired, TypedDict

from gateway.common.auth.tokens import OPERATOR, READ_ONLY
from gateway.common.control import commands
from gateway.common.errors import RefusedError, UsageError, reraised
from gateway.common.settings import earlier_toml
from gateway.common.util import toml_file
from gateway.common.util.files import locked, remove_durably, replace
from gateway.common.util.json_schema import check
from gateway.manage.commission import profiles
from gateway.manage.commission.probe_verdict import name_of
from gateway.manage.commission.profiles import Profile, ProfileError
from gateway.manage.gateway import Gateway
from gateway.manage.operation import operation

FOLDER: Final = "profiles"  # in the data folder
CUSTOM_MAX: Final = 1000
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}")


class ProfileRow(TypedDict):
    name: str
    title: str
    verdict: str
    confidence: str
    evidence: str  # measured, documented or unknown
    qos1_can_be_set: bool
    stores: bool
    fallback: str
    own: bool
    probed: bool  # a probe has written it, for one node
    path: str
    by: NotRequired[Sequence[str]]  # the facts that matched


class ProfileFile(TypedDict):
    profile: dict[str, Any]  # the values of the TOML document
    text: str


class StoredProfile(TypedDict):
    name: str
    path: str


@operation("GET", "/profiles", READ_ONLY)
def list_(gateway: Gateway) -> list[ProfileRow]:
    """List the built-in and custom profiles."""
    return [_brief(profile) for profile in known(gateway).values()]


@operation("GET", "/profile", READ_ONLY)
def show(gateway: Gateway, name: str) -> ProfileFile:
    """Return a profile's values and the text of its file."""
    found = known(gateway)
    names = _meant_by(name, found)
    if len(names) != 1:
        raise UsageError(f"{name} is not a profile: expected one of {', '.join(names or found)}")
    profile = found[names[0]]
    assert profile.path is not None
    values = json.loads(json.dumps(dataclasses.asdict(profile), default=str))
    return {"profile": values, "text": toml_file.text_of(earlier_toml.brought_forward(profile.path.read_bytes()))}


@operation("POST", "/profile", OPERATOR)
def add(gateway: Gateway, name: str, text: str) -> StoredProfile:
    """Validate and store a custom profile (TOML), replacing one of the same name. It applies immediately."""
    path = _path(gateway, name)
    with tempfile.TemporaryDirectory() as folder:
        draft = Path(folder) / path.name
        draft.write_text(text, encoding="utf-8")
        try:
            profiles.read(draft)
        except ProfileError as error:
            raise UsageError("; ".join(error.faults).replace(f"{folder}/", "")) from None
    with locked(path):
        if not path.exists() and len(list(path.parent.iterdir())) >= CUSTOM_MAX:
            raise RefusedError(f"{path.parent}: has {CUSTOM_MAX} profiles; remove one first")
        replace(path, text.encode())
    return {"name": name, "path": str(path)}


@operation("POST", "/sparkplug/probe/result", OPERATOR)
def record_probe(gateway: Gateway, node: str, text: str) -> StoredProfile:
    """Install the profile (TOML) that a probe wrote for a node, in place of the result of an earlier probe.

    An upgrade command in the earlier profile is kept. No other profile is replaced.
    """
    with reraised((tomllib.TOMLDecodeError, RecursionError), as_=UsageError, about="text: expected a profile in TOML"):
        values = tomllib.loads(text)
    if faults := check(values, profiles.schema()):
        raise UsageError(f"text: {faults[0]}")
    found, topics = known(gateway), tuple(values.get("match", {}).get("topic", ()))
    earlier = [profile for profile in found.values() if profile.own and profile.evidence.method == "probe"]
    earlier = [profile for profile in earlier if topics and profile.match.topic == topics]
    name = earlier[0].name if earlier else name_of(node)[:90].rstrip("-")
    if not earlier and (name in found or _path(gateway, name).exists()):
        name += f"-{zlib.crc32(node.encode(errors='replace')):08x}"
    upgrade = earlier[0].upgrade if earlier else None
    if upgrade is not None and upgrade.ncmd is not None:
        values["upgrade"] = {"possible": True, "text": upgrade.text, "ncmd": dataclasses.asdict(upgrade.ncmd)}
    return add.function(gateway, name, profiles.as_toml(values | {"name": name}))


@operation("POST", "/sparkplug/profile", OPERATOR)
def use(gateway: Gateway, node: str, profile: str) -> dict[str, str]:
    """Choose the profile of a node's product. With an empty `profile`, the node is matched by its birth again."""
    if profile:
        names = _meant_by(profile, known(gateway))
        if len(names) != 1:
            advice = f"expected one of {', '.join(names)}" if names else "forebay profile list shows them"
            raise UsageError(f"{profile} is not a profile: {advice}")
        profile = names[0]
    gateway.ask(commands.sparkplug_note, node=node, profile=profile)
    return {"node": node, "profile": profile}


@operation("DELETE", "/profile", OPERATOR)
def remove(gateway: Gateway, name: str) -> dict[str, str | bool]:
    """Remove a custom profile."""
    path = _path(gateway, name)
    if not path.exists():
        raise UsageError(f"{name} is not a custom profile")
    remove_durably(path)
    return {"name": name, "removed": True}


@operation("GET", "/profiles/match", READ_ONLY)
def match(
    gateway: Gateway, node: str = "", client_id: str = "", make: str = "", model: str = "", topic: str = ""
) -> list[ProfileRow]:
    """Find the profiles that match a known node or the given facts, best first."""
    facts = {"client_id": client_id, "make": make, "model": model, "topic": _node(topic)}
    if node:
        row = next((row for row in gateway.ask(commands.sparkplug_nodes) if row["node"] == node), None)
        if row is None:
            raise RefusedError(f"{node} is not a known node")
        live = {"client_id": row["client_id"], "make": row["make"], "model": row["model"], "topic": node}
        facts = {name: value or live[name] for name, value in facts.items()}
    if not any(facts.values()):
        raise UsageError("nothing to match: expected GROUP/NODE, --client-id, --make, --model or --topic")
    return [{**_brief(match.profile), "by": match.by} for match in profiles.match(known(gateway).values(), **facts)]


def known(gateway: Gateway) -> dict[str, Profile]:
    """Load all profiles, and warn about invalid ones."""
    found, faults = profiles.load(gateway.data_dir / FOLDER)
    for fault in faults:
        gateway.warn(f"{fault}: ignored")
    return found


def _meant_by(name: str, names: Collection[str]) -> list[str]:
    """Return the profiles that a name can stand for. It may lack its maker's prefix."""
    if name in names:
        return [name]
    return [known_name for known_name in names if known_name.endswith(f"-{name}")]


def _path(gateway: Gateway, name: str) -> Path:
    if not _NAME.fullmatch(name):
        raise UsageError(f"{name!r}: expected a profile name of 1 to 100 letters, digits and . _ -")
    return gateway.data_dir / FOLDER / f"{name}.toml"


def _node(topic: str) -> str:
    """Extract GROUP/NODE from a Sparkplug topic. Input already in that form is returned unchanged."""
    parts = topic.split("/")
    if len(parts) >= 4 and parts[0].startswith("sp"):
        return f"{parts[1]}/{parts[3]}"
    if topic and len(parts) != 2:
        raise UsageError(f"--topic {topic}: expected spBv1.0/GROUP/TYPE/NODE or GROUP/NODE")
    return topic


def _brief(profile: Profile) -> ProfileRow:
    return {
        "name": profile.name,
        "title": profile.title,
        "verdict": profile.evidence.verdict,
        "confidence": profile.evidence.confidence,
        "evidence": profile.evidence.kind,
        "qos1_can_be_set": profile.upgrade.possible,
        "stores": profile.native.available,
        "fallback": profile.evidence.fallback,
        "own": profile.own,
        "probed": profile.evidence.method == "probe",
        "path": str(profile.path),
    }
